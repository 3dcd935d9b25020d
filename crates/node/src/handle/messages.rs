//! The retained and the delayed messages.

use config::Settings;
use mqtt::Message;
use parking_lot::RwLockReadGuard;
use tokio::sync::oneshot;
use tokio::task::spawn_blocking;

use super::Node;
use crate::control::message::RecordCommand;
use crate::delayed::{Key, LOG_LIMIT, copies};
use crate::retained::RetainedStore;

impl Node {
    /// Locks the retained messages for reading. Shards that retain a message wait until the guard is dropped.
    pub fn retained(&self) -> RwLockReadGuard<'_, RetainedStore> {
        self.shared.retained.read()
    }

    /// Retains messages in the whole cluster. Once they are on disk, answers with the topics of the refused ones.
    pub fn write_retained(&self, messages: Vec<Message>) -> oneshot::Receiver<Vec<String>> {
        self.control.ask(|reply| RecordCommand::WriteRetained { messages, reply })
    }

    /// Deletes retained messages in the whole cluster, and returns how many of them existed.
    pub async fn delete_retained(&self, topics: Vec<String>) -> u64 {
        self.ask_control(|reply| RecordCommand::DeleteRetained { topics, reply }).await
    }

    /// Applies the settings of the retainer, when its plugin is loaded or unloaded.
    pub async fn configure_retainer(&self, settings: &Settings) {
        self.shared.retained.write().set_rules(settings.retainer.clone());
        self.configure_shards(settings).await;
    }

    pub fn delayed_count(&self) -> u64 {
        self.shared.delayed.count()
    }

    /// True if the Raft log has copies of the delayed messages.
    pub fn has_delayed_copies(&self) -> bool {
        self.shared.delayed.has_copies
    }

    /// Reads delayed messages from the disk, the next one first.
    pub async fn list_delayed(&self, skip: usize, limit: usize) -> Vec<(Key, Message)> {
        let delayed = self.shared.delayed.clone();
        let Ok(read) = spawn_blocking(move || delayed.list_waiting(skip, limit)).await else { return Vec::new() };
        read.inspect_err(|error| tracing::error!(%error, "delayed messages cannot be read")).unwrap_or_default()
    }

    /// Deletes a delayed message. Returns false if this node has none with that key.
    pub async fn delete_delayed(&self, key: Key) -> bool {
        // Nothing may wait between the two removals, or the restore after a start could bring the message back from its copy.
        let (delayed, is_divided) = (self.shared.delayed.clone(), copies::is_divided(&self.shards[0]).await);
        let is_deleted = matches!(spawn_blocking(move || delayed.delete(key)).await, Ok(Ok(true)));
        if is_deleted {
            // The timeout is ignored: without a quorum, the copy of the message in the Raft log is removed later.
            let removed = copies::remove_copies(&self.shards[0], vec![key], is_divided);
            let _ = tokio::time::timeout(LOG_LIMIT, removed).await;
        }
        is_deleted
    }

    /// Applies the settings of delayed messages, when their module is loaded or unloaded.
    pub async fn configure_delayed(&self, settings: &Settings) {
        self.shared.delayed.set_limit(settings.modules.max_delayed_messages);
        self.configure_shards(settings).await;
    }
}
