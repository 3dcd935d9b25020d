//! The password that a cluster makes for the default user of the dashboard, if no setting names one (decisions/management.md#the-first-password).

use std::path::{Path, PathBuf};

use node::{Node, RecordKind};
use platform::atomic_file::write_atomically;
use serde_json::json;

use super::accounts::random_secret;
use crate::refusal::run_blocking;

/// Each node makes a record if it has none. The ids sort by age, and the oldest counts. So a node that makes one just before it
/// gets the records of its cluster changes nothing.
pub const FIRST_PASSWORDS: RecordKind = RecordKind("first_password1");

fn file(data_dir: &Path) -> PathBuf {
    data_dir.join("dashboard_password")
}

/// Returns the password from the private file of a node; `None` if the default user has another one.
pub fn read_first_password(data_dir: &Path) -> Option<String> {
    std::fs::read_to_string(file(data_dir)).ok().map(|text| text.trim_end().to_owned())
}

/// Returns the password of the cluster, which is made if there is none.
pub(super) async fn of_cluster(node: &Node) -> String {
    let known = node.records(FIRST_PASSWORDS).all().values().next().and_then(|it| serde_json::from_slice(it).ok());
    if let Some(password) = known {
        remove(node, 1).await;
        return password;
    }
    let (id, password) = (format!("{:015}-{}", platform::Clock::epoch().0, node.name()), new_password());
    let record = (FIRST_PASSWORDS.key(&id), Some(json!(password).to_string().into_bytes()));
    node.write_records_low_priority(vec![record]).await;
    password
}

/// Removes all records but the `kept` oldest ones.
pub(super) async fn remove(node: &Node, kept: usize) {
    let all = node.records(FIRST_PASSWORDS).all();
    let removed: Vec<_> = all.keys().skip(kept).map(|id| (FIRST_PASSWORDS.key(id), None)).collect();
    if !removed.is_empty() {
        node.write_records_low_priority(removed).await;
    }
}

/// Returns 100 random bits in four groups. The hyphens satisfy the rule that a password has two kinds of characters.
pub fn new_password() -> String {
    let letters = random_secret();
    [0, 5, 10, 15].map(|at| &letters[at..at + 5]).join("-")
}

/// Writes the file if the password has this hash, and removes it otherwise.
pub(super) async fn update_file(node: &Node, password: String, hash: String) {
    let data_dir = node.settings().node.data_dir.clone();
    let update = move || {
        let is_in_force = !password.is_empty() && auth::passwords::verify(&hash, password.as_bytes());
        match (read_first_password(&data_dir), is_in_force) {
            (Some(_), false) => std::fs::remove_file(file(&data_dir)),
            (old, true) if old.as_ref() != Some(&password) => {
                write_atomically(&file(&data_dir), format!("{password}\n").as_bytes())
            }
            _ => Ok(()),
        }
    };
    if let Ok(Err(error)) = run_blocking(update).await {
        tracing::warn!(%error, "the file dashboard_password of the data directory is out of date");
    }
}
