//! The retained and the delayed messages.

use config::Settings;
use control::delayed::{DelayedDriver, DueBatch};
use mqtt::{Epoch, Message};
use parking_lot::RwLockReadGuard;
use platform::Clock;
use platform::task::spawn_blocking;
use tokio::sync::oneshot;

use super::{Node, PublishReceipt, Publisher};
use crate::control::message::RecordCommand;
use crate::delayed::Key;
use crate::retained::RetainedStore;
use crate::shard::message::{FullQueuePolicy, ShardCommand};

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

    /// Reads a batch of delayed messages from a key on, and the key of the next batch. Returns `None` if the disk fails.
    pub async fn scan_delayed(&self, first: Key) -> Option<(Vec<(Key, Message)>, Option<Key>)> {
        let (batch, next) = self.read_from(first).await?;
        Some((batch.keys.into_iter().zip(batch.messages).collect(), (next != Key::MAX).then_some(next)))
    }

    /// Like [`Node::list_delayed`] for one tenant. Also returns the number of all its delayed messages on this node.
    pub async fn page_of_delayed(&self, tenant: String, skip: usize, limit: usize) -> (Vec<(Key, Message)>, usize) {
        self.shared.delayed.read(move |store| store.page_of_tenant(&tenant, skip, limit)).await.unwrap_or_default()
    }

    /// Returns the delayed message with this key, if this node has it.
    pub async fn find_delayed(&self, key: Key) -> Option<Message> {
        self.shared.delayed.read(move |store| store.message_with_key(key)).await?
    }

    /// Deletes a delayed message. Returns false if this node has none with that key.
    pub async fn delete_delayed(&self, key: Key) -> bool {
        let delayed = self.shared.delayed.clone();
        let delete = async move { matches!(spawn_blocking(move || delayed.delete(key)).await, Ok(Ok(true))) };
        control::delayed::delete(self, key, delete).await
    }

    /// Applies the settings of delayed messages, when their module is loaded or unloaded.
    pub async fn configure_delayed(&self, settings: &Settings) {
        self.shared.delayed.set_limit(settings.modules.max_delayed_messages);
        self.configure_shards(settings).await;
    }
}

impl DelayedDriver for Node {
    type Receipt = PublishReceipt;

    fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        platform::task::spawn_local(task);
    }

    async fn until_enabled(&self) {
        let _ = self.live_settings().wait_for(|settings| settings.modules.delayed).await;
    }

    fn has_copies(&self) -> bool {
        self.has_delayed_copies()
    }

    fn is_banned(&self, client: &str) -> bool {
        self.shared.access_control.lists().is_client_id_banned(client, Clock::epoch().0 / 1_000)
    }

    async fn next_stamp(&self) -> broker::Stamp {
        self.shared.clock.stamp()
    }

    fn first_key(&self) -> Key {
        *self.shared.delayed.first.lock()
    }

    async fn until_earlier_key(&self) {
        self.shared.delayed.is_sooner.notified().await;
    }

    async fn take_due(&self) -> Option<DueBatch> {
        self.shared.delayed.read(|store| store.take_due(Clock::epoch())).await
    }

    async fn read_from(&self, first: Key) -> Option<(DueBatch, Key)> {
        self.shared.delayed.wait_for_pending_writes().await?;
        self.shared.delayed.read(move |store| store.read_due(first, Epoch(u64::MAX))).await
    }

    async fn missing_keys(&self, keys: Vec<Key>) -> Option<Vec<Key>> {
        self.shared.delayed.wait_for_pending_writes().await?;
        self.shared.delayed.read(|store| store.missing_keys(keys)).await
    }

    async fn restore(&self, messages: Vec<(Key, Message)>) -> Option<()> {
        self.shared.delayed.restore(messages).await
    }

    async fn remove(&self, keys: Vec<Key>) {
        self.shared.delayed.remove(&keys).await;
    }

    async fn publish(&self, shard: usize, mut messages: Vec<Message>) -> Option<PublishReceipt> {
        messages.retain(|it| !self.shared.deleted_tenants.is_deleted_since(it.view().topic, it.view().created.0));
        let publisher = Publisher { shard: self.shards[shard].clone() };
        let receipt = publisher.publish(messages, FullQueuePolicy::Accepted).await.ok()?;
        publisher.shard.ask(ShardCommand::Barrier).await.ok().map(|()| receipt)
    }

    async fn is_confirmed(&self, receipt: PublishReceipt) -> bool {
        receipt.confirmed().await
    }
}
