//! Exports and imports of the data that all nodes of a cluster have. Neither holds a file in memory (decisions/migration.md#exports).

pub mod backups;
mod entries;
mod export;
pub mod exports;
pub mod import;
mod json_file;
pub mod reader;
pub mod setting_files;
pub mod spool;
mod tenants;
#[cfg(test)]
mod tests;
pub mod upload;
mod writer;

pub use tenants::TenantChoice;

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use node::Node;
use parking_lot::{Mutex, MutexGuard};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::OwnedMutexGuard;

use crate::refusal::run_blocking;
use crate::transfer::exports::Exports;
use crate::{Code, Refusal, Requester, Result};

/// The field of an export with the data that EMQ X does not have, and ignores.
const OWN: &str = "flockmq";

/// Maximum time that an export or import waits for the previous one to end.
const TURN_TIMEOUT: Duration = Duration::from_secs(10);

/// `GET /data/progress`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Progress {
    /// `export`, `import`, or nothing.
    pub job: Option<String>,
    /// True during the first pass of an import, which writes nothing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_checking: bool,
    /// Entries that are done.
    pub done: u64,
    /// All entries, as far as they are known.
    pub total: u64,
}

/// Returns the refusal with a one-word error code of EMQ X 4.4.
pub fn refusal(error: &str, message: impl Display) -> Refusal {
    let code = match error {
        "unsupported_version" => Code::Word,
        "bad_parameter" => Code::BadParameter,
        _ => Code::Unnumbered,
    };
    // The HTTP ports show only the word, as in 4.4, so the explanation is added in the field `cause`.
    let cause = ["import_failed", "bad_json"].contains(&error).then(|| message.to_string());
    cause.into_iter().fold(Refusal::new(code, error, message.to_string()), |it, cause| it.with_field("cause", cause))
}

pub fn failed(why: impl Display) -> Refusal {
    refusal("failed", why)
}

pub fn import_failed(why: impl Display) -> Refusal {
    refusal("import_failed", why)
}

/// Whether a transfer has the accounts of operators, and the settings about them. An API key must not reach those.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Accounts {
    Included,
    Excluded,
}

impl Accounts {
    pub fn of(requester: &Requester) -> Accounts {
        if requester.is_api_key { Accounts::Excluded } else { Accounts::Included }
    }

    pub fn allows_setting(self, key: &str) -> bool {
        self == Accounts::Included || !crate::settings::edits::reaches_accounts(key)
    }
}

/// Runs exports and imports, one at a time.
#[derive(Clone)]
pub struct Transfer {
    pub exports: Exports,
    /// Locked while the shared files are exchanged with the cluster. True if the node has not loaded a changed one yet.
    pub has_unread_files: Arc<tokio::sync::Mutex<bool>>,
    node: Arc<Node>,
    turn: Arc<tokio::sync::Mutex<()>>,
    progress: Arc<Mutex<Progress>>,
}

/// The one export or import that runs. Its methods block for a long time.
pub struct Job {
    node: Arc<Node>,
    exports: Exports,
    progress: Arc<Mutex<Progress>>,
    _turn: OwnedMutexGuard<()>,
}

impl Transfer {
    pub fn new(node: Arc<Node>) -> Transfer {
        let mut exports = Exports::new(node.settings().node.data_dir.clone());
        exports.has_archives = emqx5::is_on(&node.settings());
        Transfer { exports, has_unread_files: Arc::default(), node, turn: Arc::default(), progress: Arc::default() }
    }

    /// Returns the progress of the running export or import.
    pub fn progress(&self) -> Progress {
        self.progress.lock().clone()
    }

    /// Writes a file on a thread for blocking work. That continues even if the caller is cancelled.
    pub async fn write<T: Send + 'static>(&self, work: impl FnOnce(&Job) -> Result<T> + Send + 'static) -> Result<T> {
        let job = self.begin("export").await?;
        run_blocking(move || work(&job)).await?
    }

    async fn begin(&self, name: &str) -> Result<Job> {
        let job = tokio::time::timeout(TURN_TIMEOUT, self.wait_for_turn(name)).await;
        job.map_err(|_| refusal("busy", "another export or import is running"))
    }

    async fn wait_for_turn(&self, name: &str) -> Job {
        let _turn = self.turn.clone().lock_owned().await;
        self.progress.lock().job = Some(name.to_owned());
        Job { node: self.node.clone(), exports: self.exports.clone(), progress: self.progress.clone(), _turn }
    }
}

impl Job {
    fn begin_pass(&self, total: u64) -> MutexGuard<'_, Progress> {
        let mut progress = self.progress.lock();
        (progress.done, progress.total) = (0, total);
        progress
    }

    fn advance(&self, entries: usize) {
        let mut progress = self.progress.lock();
        progress.done += entries as u64;
        progress.total = progress.total.max(progress.done);
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        *self.progress.lock() = Progress::default();
    }
}
