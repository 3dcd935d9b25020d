//! Requests to load, unload or reload a plugin or module or to change settings, and their results.

use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use crate::settings::history::Edits;
use crate::settings::report::{Fault, Outcome};

/// Changes that may wait for an earlier one. Further requests wait in their connections.
const WAITING_MAX: usize = 16;

/// Requests changes from any thread.
pub struct PluginsHandle(mpsc::Sender<Request>);

pub enum Request {
    /// Changes the plugin in a row of the table.
    Plugin(usize, ModuleChange, oneshot::Sender<ModuleChanged>),
    Settings(SettingsJob, oneshot::Sender<Outcome>),
}

/// The part of one node in a change of settings.
#[derive(Clone, Serialize, Deserialize)]
pub enum SettingsJob {
    /// Reads all files again.
    Reload(Mode),
    /// Tries edits of the cluster's values, and changes nothing.
    Check(Edits),
    /// Applies the cluster's values. Fails if that is not possible for the keys of these edits.
    Confirm(Edits),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    DryRun,
    Apply,
}

impl From<bool> for Mode {
    /// Converts the field `dry_run`.
    fn from(dry_run: bool) -> Mode {
        if dry_run { Mode::DryRun } else { Mode::Apply }
    }
}

impl PluginsHandle {
    /// Returns the handle, and the requests for the task that makes the changes.
    pub fn new() -> (PluginsHandle, mpsc::Receiver<Request>) {
        let (sender, requests) = mpsc::channel(WAITING_MAX);
        (PluginsHandle(sender), requests)
    }

    /// Returns when the change is in force. It is completed even if the caller gives up.
    pub async fn change(&self, row: usize, change: ModuleChange) -> ModuleChanged {
        let (reply, answer) = oneshot::channel();
        let _ = self.0.send(Request::Plugin(row, change, reply)).await;
        answer.await.unwrap_or_else(|_| ModuleChanged::refused("failed", "the node stops"))
    }

    /// The same for settings.
    pub async fn settings(&self, job: SettingsJob) -> Outcome {
        let (reply, answer) = oneshot::channel();
        let _ = self.0.send(Request::Settings(job, reply)).await;
        answer.await.unwrap_or_else(|_| Err(Fault::only("the node stops")))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ModuleList {
    Modules,
    Plugins,
}

impl ModuleList {
    /// The word in paths.
    pub fn word(self) -> &'static str {
        match self {
            ModuleList::Modules => "modules",
            ModuleList::Plugins => "plugins",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum ModuleChange {
    Load,
    Unload,
    /// Reads its files again.
    Reload,
}

impl ModuleChange {
    pub fn parse(word: &str) -> Option<ModuleChange> {
        [ModuleChange::Load, ModuleChange::Unload, ModuleChange::Reload]
            .into_iter()
            .find(|c| c.word() == word)
    }

    /// The verb in paths and on the command line.
    pub fn word(self) -> &'static str {
        match self {
            ModuleChange::Load => "load",
            ModuleChange::Unload => "unload",
            ModuleChange::Reload => "reload",
        }
    }
}

/// The result of a change on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ModuleChanged {
    Now,
    /// From nodes of earlier releases only: the change counts from their next start.
    AtNextStart,
    /// Nothing has changed. `error` is `not_found`, `already_started`, `not_started` or another word.
    Refused {
        error: String,
        message: String,
    },
}

impl ModuleChanged {
    pub fn refused(error: &str, message: impl Into<String>) -> ModuleChanged {
        ModuleChanged::Refused { error: error.to_owned(), message: message.into() }
    }
}
