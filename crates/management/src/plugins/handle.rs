//! Requests to load, unload or reload a plugin or module or to change settings, and their results.

use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use crate::settings::history::Edits;
use crate::settings::report::{Fault, Outcome};

/// Maximum number of queued change requests. Further requests wait in their HTTP connections.
const WAITING_MAX: usize = 16;

/// A handle through which any thread can request changes of plugins and settings.
pub struct PluginsHandle(mpsc::Sender<Request>);

pub enum Request {
    /// Loads, unloads or reloads the plugin with this index in the plugin table.
    Plugin(usize, ModuleChange, oneshot::Sender<ModuleChangeResult>),
    Settings(SettingsJob, oneshot::Sender<Outcome>),
}

/// The work that one node does for a change of settings.
#[derive(Clone, Serialize, Deserialize)]
pub enum SettingsJob {
    /// Reloads all configuration files.
    Reload(ApplyMode),
    /// Validates edits of the cluster-wide settings, and changes nothing.
    Check(Edits),
    /// Applies the cluster-wide settings. Fails if that is not possible for the keys of these edits.
    Confirm(Edits),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ApplyMode {
    DryRun,
    Apply,
}

impl From<bool> for ApplyMode {
    /// Converts the field `dry_run`.
    fn from(dry_run: bool) -> ApplyMode {
        if dry_run { ApplyMode::DryRun } else { ApplyMode::Apply }
    }
}

impl PluginsHandle {
    /// Returns the handle, and the requests for the task that makes the changes.
    pub fn new() -> (PluginsHandle, mpsc::Receiver<Request>) {
        let (sender, requests) = mpsc::channel(WAITING_MAX);
        (PluginsHandle(sender), requests)
    }

    /// Loads, unloads or reloads a plugin, and waits until that is done. The change completes even if the caller is
    /// cancelled.
    pub async fn change(&self, row: usize, change: ModuleChange) -> ModuleChangeResult {
        let (reply, answer) = oneshot::channel();
        let _ = self.0.send(Request::Plugin(row, change, reply)).await;
        answer.await.unwrap_or_else(|_| ModuleChangeResult::refused("failed", "the node stops"))
    }

    /// Runs a settings job, and waits until it is done. The job completes even if the caller is cancelled.
    pub async fn run_settings_job(&self, job: SettingsJob) -> Outcome {
        let (reply, answer) = oneshot::channel();
        let _ = self.0.send(Request::Settings(job, reply)).await;
        answer.await.unwrap_or_else(|_| Err(Fault::list_of_one("the node stops")))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ModuleList {
    Modules,
    Plugins,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ModuleChange {
    Load,
    Unload,
    /// Reloads the files of the plugin or module.
    Reload,
}

impl ModuleChange {
    pub fn parse(word: &str) -> Option<ModuleChange> {
        [ModuleChange::Load, ModuleChange::Unload, ModuleChange::Reload].into_iter().find(|c| c.word() == word)
    }

    /// Returns the verb for this change in REST paths and on the command line.
    pub fn word(self) -> &'static str {
        match self {
            ModuleChange::Load => "load",
            ModuleChange::Unload => "unload",
            ModuleChange::Reload => "reload",
        }
    }
}

/// The result of a load, unload or reload on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ModuleChangeResult {
    Now,
    /// Nothing has changed. `error` is `not_found`, `already_started`, `not_started` or another word.
    Refused {
        error: String,
        message: String,
    },
}

impl ModuleChangeResult {
    pub fn refused(error: &str, message: impl Into<String>) -> ModuleChangeResult {
        ModuleChangeResult::Refused { error: error.to_owned(), message: message.into() }
    }
}
