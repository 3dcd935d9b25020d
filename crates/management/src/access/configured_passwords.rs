//! Decides whether a password in the configuration replaces the stored one: only a change of its line does
//! (decisions/access.md#passwords-in-the-configuration).
//!
//! A file of the node has the hashes of its own lines. A record of the cluster has those of the lines that were in force.

use std::collections::BTreeMap;
use std::path::PathBuf;

use auth::passwords::{quick_hash, verify};
use node::{Node, RecordKind};
use platform::atomic_file::write_atomically;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::{Mutex, MutexGuard};

use super::accounts::derived_id;
use crate::refusal::run_blocking;

const FILE: &str = "configured_passwords";
const HISTORIES: RecordKind = RecordKind("configured_password");
/// Maximum number of passwords in a [`History`].
const PASSWORDS_MAX: usize = 16;

static TURN: Mutex<()> = Mutex::const_new(());

/// The passwords that this node has last read in its configuration. Only one exists at a time.
pub(super) struct SeenPasswords {
    file: PathBuf,
    /// By [`Line::id`]. A removed line stays, since it may return with another password.
    hashes: BTreeMap<String, String>,
    has_changed: bool,
    _turn: MutexGuard<'static, ()>,
}

impl SeenPasswords {
    pub async fn load(node: &Node) -> SeenPasswords {
        let (_turn, file) = (TURN.lock().await, node.settings().node.data_dir.join(FILE));
        let path = file.clone();
        let read = run_blocking(move || serde_json::from_slice(&std::fs::read(path).ok()?).ok()).await;
        SeenPasswords { file, hashes: read.ok().flatten().unwrap_or_default(), has_changed: false, _turn }
    }

    /// True if the line had this password when it was last seen.
    pub fn was(&self, line: &Line<'_>, password: &str) -> bool {
        self.hashes.get(&line.id).is_some_and(|hash| verify(hash, password.as_bytes()))
    }

    /// Notes the password of a line, and compares it with the previous one.
    pub fn see(&mut self, line: &Line<'_>) -> LineState {
        let state = match self.hashes.get(&line.id) {
            Some(hash) if verify(hash, line.password.as_bytes()) => return LineState::Unchanged,
            Some(_) => LineState::Changed,
            None => LineState::New,
        };
        self.hashes.insert(line.id.clone(), quick_hash(line.password));
        self.has_changed = true;
        state
    }

    /// Call this after the lines are applied, so that a crash loses no change.
    pub async fn save(self) {
        if !self.has_changed {
            return;
        }
        let (file, text) = (self.file.clone(), json!(self.hashes).to_string());
        if let Ok(Err(error)) = run_blocking(move || write_atomically(&file, text.as_bytes())).await {
            tracing::warn!(file = %self.file.display(), %error, "the next change of a configured password may be missed");
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LineState {
    New,
    Unchanged,
    Changed,
}

/// The configured passwords that a user or an account has had.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct History {
    /// Their hashes, the newest first.
    passwords: Vec<String>,
    /// A digest of the stored hash of the newest one. A password from the API has another.
    stored: String,
    /// True if a line has created the user.
    is_created: bool,
}

/// A password that the configuration gives to a user or an account.
pub(super) struct Line<'a> {
    node: &'a Node,
    id: String,
    password: &'a str,
    history: History,
}

impl<'a> Line<'a> {
    /// `role` is the kind of the line, such as `username`. It is part of stored keys.
    pub fn new(node: &'a Node, role: &str, name: &str, password: &'a str) -> Line<'a> {
        let id = format!("{role}:{}", derived_id(name));
        let history = node.records(HISTORIES).get(&id).and_then(|it| serde_json::from_slice(&it).ok());
        Line { node, id, password, history: history.unwrap_or_default() }
    }

    /// True if the password replaces another one, whose hash is `stored`.
    pub fn replaces(&self, state: LineState, stored: &str) -> bool {
        match state {
            LineState::Unchanged => false,
            // Another node may have applied the same change, before a change by the API.
            LineState::Changed => self.age() != Some(0),
            // Containers get a new file together with an empty data directory.
            LineState::New => {
                self.history.is_created && self.age().is_none() && self.history.stored == derived_id(stored)
            }
        }
    }

    /// True if the line of another node has replaced this password.
    pub fn is_outdated(&self) -> bool {
        self.age() > Some(0)
    }

    pub fn was_in_force(&self) -> bool {
        self.age().is_some()
    }

    pub fn has_created_user(&self) -> bool {
        self.history.is_created
    }

    /// True if `stored` is a hash of the password.
    pub async fn matches(&self, stored: &str) -> bool {
        if self.age() == Some(0) && self.history.stored == derived_id(stored) {
            return true;
        }
        let (hash, password) = (stored.to_owned(), self.password.to_owned());
        run_blocking(move || verify(&hash, password.as_bytes())).await.unwrap_or(false)
    }

    /// Tells the cluster that the password is in force, with the hash `stored`.
    pub async fn record(&self, stored: &str) {
        self.write(History { stored: derived_id(stored), ..self.history.clone() }).await;
    }

    /// Like [`Line::record`], for a user that the line creates.
    pub async fn record_creation(&self, stored: &str) {
        self.write(History { stored: derived_id(stored), is_created: true, ..self.history.clone() }).await;
    }

    pub async fn delete_record(&self) {
        self.node.write_records_low_priority(vec![(HISTORIES.key(&self.id), None)]).await;
    }

    async fn write(&self, mut history: History) {
        if self.age() != Some(0) {
            history.passwords.insert(0, quick_hash(self.password));
            history.passwords.truncate(PASSWORDS_MAX);
        }
        if history != self.history {
            let value = json!(history).to_string().into_bytes();
            self.node.write_records_low_priority(vec![(HISTORIES.key(&self.id), Some(value))]).await;
        }
    }

    /// Returns the number of configured passwords that came after this one, or `None` if it was never in force.
    fn age(&self) -> Option<usize> {
        self.history.passwords.iter().position(|hash| verify(hash, self.password.as_bytes()))
    }
}
