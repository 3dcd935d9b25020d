//! Requests to load, unload or reload a plugin or module, and their results.

use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

/// Changes that may wait for an earlier one. Further requests wait in their connections.
const WAITING_MAX: usize = 16;

/// Requests changes from any thread.
pub struct PluginsHandle(mpsc::Sender<Request>);

/// A request to change the plugin in a row of the table.
pub struct Request(pub usize, pub ModuleChange, pub oneshot::Sender<ModuleChanged>);

impl PluginsHandle {
    /// Returns the handle, and the requests for the task that makes the changes.
    pub fn new() -> (PluginsHandle, mpsc::Receiver<Request>) {
        let (sender, requests) = mpsc::channel(WAITING_MAX);
        (PluginsHandle(sender), requests)
    }

    /// Returns when the change is in force. It is completed even if the caller gives up.
    pub async fn change(&self, row: usize, change: ModuleChange) -> ModuleChanged {
        let (reply, answer) = oneshot::channel();
        let _ = self.0.send(Request(row, change, reply)).await;
        answer.await.unwrap_or_else(|_| ModuleChanged::refused("failed", "the node stops"))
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
