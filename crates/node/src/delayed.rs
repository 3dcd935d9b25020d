//! Delayed messages (`$delayed/SECONDS/TOPIC`). They wait on this node's disk, not in memory, and are read in the order in which
//! they are due. [`control::delayed`] publishes them.

mod tenant_counts;

use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use broker::Stamp;
use broker::delayed::key;
pub use broker::delayed::{Key, due_time};
use control::delayed::{DueBatch, needs_sync};
use mqtt::{Epoch, Message, MessageRef};
use parking_lot::Mutex;
use store::{Space, Store, StoreError};
use tokio::sync::{Notify, oneshot};

use platform::disk::{Callback, Change, Disk, RecordWrite};
use tenant_counts::{DelayedTotal, TenantCounts};

/// The delayed messages of this node. Their keys are big-endian on disk, so that the records are in the order in which they are due.
pub struct DelayedStore {
    /// True if the messages are also copied to the Raft log. The node then keeps them when it joins a cluster.
    pub has_copies: bool,
    store: Store,
    space: Space,
    disk: Disk,
    /// Maximum number of stored delayed messages.
    messages_max: AtomicU64,
    /// Number of messages that are on disk or being written.
    count: AtomicU64,
    tenants: TenantCounts,
    /// Lower bound of the stored keys. Scans start here, to skip deleted records that the store has not purged yet.
    pub(crate) first: Mutex<Key>,
    /// Notified when a message is due before all others.
    pub(crate) is_sooner: Notify,
}

impl DelayedStore {
    /// Opens the messages on disk.
    pub fn open(store: &Store, disk: Disk, messages_max: Option<u64>) -> Result<DelayedStore, StoreError> {
        let space = store.space("delayed")?;
        let (mut count, tenants) = (0, TenantCounts::default());
        for record in store.scan(&space)? {
            tenants.change_stored(&record?.1, 1);
            count += 1;
        }
        let (count, first) = (AtomicU64::new(count), Mutex::new(0));
        Ok(DelayedStore {
            has_copies: false,
            store: store.clone(),
            space,
            disk,
            messages_max: AtomicU64::new(messages_max.unwrap_or(u64::MAX)),
            count,
            tenants,
            first,
            is_sooner: Notify::new(),
        })
    }

    /// Sets the maximum number of stored delayed messages; `None`: no limit.
    pub fn set_limit(&self, messages_max: Option<u64>) {
        self.messages_max.store(messages_max.unwrap_or(u64::MAX), Ordering::Relaxed);
    }

    /// Returns the number of stored delayed messages.
    pub fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// Returns how many more delayed messages can be stored.
    pub fn remaining_capacity(&self) -> u64 {
        self.messages_max.load(Ordering::Relaxed).saturating_sub(self.count())
    }

    /// Returns how many more messages a tenant can store. It gets half of the capacity that the others leave.
    pub(crate) fn capacity_of(&self, tenant: &str) -> u64 {
        self.remaining_capacity().saturating_sub(self.tenants.of(tenant)).div_ceil(2)
    }

    pub(crate) fn totals_of_tenants(&self) -> impl Iterator<Item = (Box<str>, DelayedTotal)> {
        self.tenants.all().into_iter()
    }

    /// Takes a message that is about to be removed out of the count of its tenant.
    fn discount(&self, key: Key) -> Result<(), StoreError> {
        if let Some(message) = self.message_with_key(key)? {
            self.tenants.change(&message.view(), -1);
        }
        Ok(())
    }

    /// Stores a message until it is due. It is committed with the next job of the disk thread, so the caller has to wait for that
    /// thread: see [`DelayedStore::needs_sync`]. Returns `false` if the store is full.
    pub fn write(self: &Arc<Self>, message: &MessageRef<'_>, due: Epoch, stamp: Stamp) -> bool {
        let one_more = |count| (count < self.messages_max.load(Ordering::Relaxed)).then_some(count + 1);
        if self.count.try_update(Ordering::Relaxed, Ordering::Relaxed, one_more).is_err() {
            return false;
        }
        self.tenants.change(message, 1);
        let key = key(due, stamp);
        let mut value = Vec::with_capacity(message.encoded_bytes());
        message.encode(&mut value);
        let delayed = Arc::clone(self);
        let change = Change::Put { key: key.to_be_bytes().into(), value: value.into() };
        let done: Option<Callback> = Some(Box::new(move || delayed.update_earliest_key(key)));
        self.disk.queue(RecordWrite { space: self.space.clone(), change, done });
        true
    }

    /// True if the acknowledgement of a message waits for a sync, because the Raft log has a copy. Others wait for their commit.
    pub fn needs_sync(&self, message: &MessageRef<'_>) -> bool {
        self.has_copies && needs_sync(message.qos)
    }

    /// Lists stored delayed messages in the order in which they are due.
    pub fn list_waiting(&self, skip: usize, limit: usize) -> Result<Vec<(Key, Message)>, StoreError> {
        let from = *self.first.lock();
        let mut found = Vec::new();
        for record in self.store.scan_from(&self.space, &from.to_be_bytes())?.skip(skip).take(limit) {
            let (key, value) = record?;
            if let (Ok(key), Ok(message)) = ((*key).try_into(), Message::from_bytes(&value)) {
                found.push((Key::from_be_bytes(key), message));
            }
        }
        Ok(found)
    }

    /// Returns a part of the messages of a tenant, and the number of all of them.
    pub(crate) fn page_of_tenant(
        &self,
        tenant: &str,
        skip: usize,
        limit: usize,
    ) -> Result<(Vec<(Key, Message)>, usize), StoreError> {
        let from = *self.first.lock();
        let (mut found, mut count) = (Vec::new(), 0);
        for record in self.store.scan_from(&self.space, &from.to_be_bytes())? {
            let (key, value) = record?;
            if let (Ok(key), Ok(message)) = ((*key).try_into(), Message::from_bytes(&value))
                && mqtt::tenant::of(message.view().topic) == Some(tenant)
            {
                if count >= skip && found.len() < limit {
                    found.push((Key::from_be_bytes(key), message));
                }
                count += 1;
            }
        }
        Ok((found, count))
    }

    pub(crate) fn message_with_key(&self, key: Key) -> Result<Option<Message>, StoreError> {
        let bytes = key.to_be_bytes();
        let next = self.store.scan_from(&self.space, &bytes)?.next().transpose()?;
        Ok(next.filter(|(found, _)| **found == bytes).and_then(|(_, value)| Message::from_bytes(&value).ok()))
    }

    /// Deletes a message. Returns `false` if there is none with that key.
    pub fn delete(&self, key: Key) -> Result<bool, StoreError> {
        let is_there = self.contains_key(key)?;
        if is_there {
            self.discount(key)?;
            self.write_change(Change::Remove { key: key.to_be_bytes().into() }, None);
            self.decrease_count(1);
        }
        Ok(is_there)
    }

    fn contains_key(&self, key: Key) -> Result<bool, StoreError> {
        let bytes = key.to_be_bytes();
        let next = self.store.scan_from(&self.space, &bytes)?.next().transpose()?;
        Ok(next.is_some_and(|(found, _)| *found == bytes))
    }

    /// Copies all messages to a file. Each entry is a length, a key and a message.
    pub fn back_up(&self, path: &Path) -> std::io::Result<()> {
        let file = std::fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
        let mut file = std::io::BufWriter::new(file);
        for record in self.store.scan(&self.space).map_err(std::io::Error::other)? {
            let (key, value) = record.map_err(std::io::Error::other)?;
            file.write_all(&((key.len() + value.len()) as u32).to_be_bytes())?;
            file.write_all(&key)?;
            file.write_all(&value)?;
        }
        file.into_inner()?.sync_all()
    }

    /// Deletes all messages. The caller has made a backup.
    pub fn wipe(&self) -> Result<(), StoreError> {
        self.tenants.clear();
        for record in self.store.scan(&self.space)? {
            self.write_change(Change::Remove { key: record?.0 }, None);
            self.decrease_count(1);
        }
        Ok(())
    }

    /// Wakes the scheduler if the newly stored message is due before all others. The record must be readable on disk.
    fn update_earliest_key(&self, key: Key) {
        let mut first = self.first.lock();
        if key < *first {
            *first = key;
            self.is_sooner.notify_one();
        }
    }

    fn decrease_count(&self, count: u64) {
        // Saturate at 0: a wipe may remove messages that are being published, and then both subtract them.
        let fewer = |before: u64| Some(before.saturating_sub(count));
        let _ = self.count.try_update(Ordering::Relaxed, Ordering::Relaxed, fewer);
    }

    fn write_change(&self, change: Change, then: Option<Callback>) {
        self.disk.write(RecordWrite { space: self.space.clone(), change, done: then });
    }

    /// Stores messages regardless of the limit.
    pub(crate) async fn restore(&self, messages: Vec<(Key, Message)>) -> Option<()> {
        self.count.fetch_add(messages.len() as u64, Ordering::Relaxed);
        for (key, message) in &messages {
            self.tenants.change(&message.view(), 1);
            self.write_change(Change::Put { key: key.to_be_bytes().into(), value: message.as_bytes().into() }, None);
        }
        self.wait_for_pending_writes().await?;
        messages.iter().for_each(|(key, _)| self.update_earliest_key(*key));
        Some(())
    }

    pub(crate) async fn wait_for_pending_writes(&self) -> Option<()> {
        let (done, written) = oneshot::channel();
        self.disk.when_written(Box::new(move || _ = done.send(())));
        written.await.ok()
    }

    /// Reads on another thread: a slow disk must not block the control thread, which serves the links to the peers.
    pub(crate) async fn read<T: Send + 'static>(
        self: &Arc<Self>,
        read: impl FnOnce(&DelayedStore) -> Result<T, StoreError> + Send + 'static,
    ) -> Option<T> {
        let delayed = Arc::clone(self);
        let result = platform::task::spawn_blocking(move || read(&delayed)).await.ok()?;
        result.inspect_err(|error| tracing::error!(%error, "delayed messages cannot be read, trying again")).ok()
    }

    pub(crate) fn missing_keys(&self, keys: Vec<Key>) -> Result<Vec<Key>, StoreError> {
        keys.into_iter().filter_map(|key| self.contains_key(key).map(|has| (!has).then_some(key)).transpose()).collect()
    }

    /// Reads the messages that are due, in their order.
    pub(crate) fn take_due(&self, now: Epoch) -> Result<DueBatch, StoreError> {
        // Reset the lower bound of the keys. Records that are stored during the scan lower it again.
        let from = std::mem::replace(&mut *self.first.lock(), Key::MAX);
        let read = self.read_due(from, now);
        let mut first = self.first.lock();
        *first = read.as_ref().map_or(from, |(_, next)| *next).min(*first);
        read.map(|(batch, _)| batch)
    }

    pub(crate) fn read_due(&self, from: Key, now: Epoch) -> Result<(DueBatch, Key), StoreError> {
        let decode =
            |key: &[u8]| Key::from_be_bytes(key.try_into().expect("every key of this space was made by `write`"));
        let from = from.to_be_bytes();
        let records = self.store.scan_from(&self.space, &from)?;
        DueBatch::read(records.map(|record| record.map(|(key, value)| (decode(&key), value))), now)
    }

    /// Removes the records of a batch, and waits until the removal is on disk. Until then a scan would read them again.
    pub(crate) async fn remove(self: &Arc<Self>, keys: &[Key]) {
        if !self.tenants.is_empty() {
            let keys = keys.to_vec();
            self.read(move |store| keys.into_iter().try_for_each(|key| store.discount(key))).await;
        }
        let (done, removed) = oneshot::channel();
        let mut then: Option<Callback> = Some(Box::new(move || {
            let _ = done.send(());
        }));
        for (n, key) in keys.iter().enumerate() {
            let is_last = n + 1 == keys.len();
            self.write_change(Change::Remove { key: key.to_be_bytes().into() }, then.take_if(|_| is_last));
        }
        let _ = removed.await;
        self.decrease_count(keys.len() as u64);
    }
}

#[cfg(test)]
mod tests {
    use mqtt::{Properties, QoS};

    use super::*;

    fn message(topic: &str) -> MessageRef<'_> {
        MessageRef {
            topic,
            payload: b"x",
            properties: Properties::NONE,
            qos: QoS::AtLeastOnce,
            retain: false,
            created: Epoch(1),
            expiry: None,
            publisher: b"p",
        }
    }

    fn topics(batch: &DueBatch) -> Vec<String> {
        batch.messages.iter().map(|m| m.view().topic.to_owned()).collect()
    }

    #[tokio::test]
    async fn messages_that_are_due_are_read_in_order_and_the_others_stay() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = Store::open(dir.path()).expect("opens");
        let thread = platform::disk::start(store.clone()).expect("starts");
        let delayed = Arc::new(DelayedStore::open(&store, thread.disk(), Some(4)).expect("opens"));
        let mut stamps = 0;
        let mut write = async |topic: &str, due: u64| {
            stamps += 1;
            let is_accepted = delayed.write(&message(topic), Epoch(due), Stamp { time: stamps, node: 0 });
            delayed.wait_for_pending_writes().await.is_some() && is_accepted
        };
        for (topic, due) in [("c", 300), ("a", 100), ("b", 100), ("d", 400)] {
            assert!(write(topic, due).await);
        }
        assert!(!write("e", 1).await, "the limit is reached");
        let batch = delayed.take_due(Epoch(300)).expect("reads");
        assert_eq!(topics(&batch), ["a", "b", "c"]);
        assert_eq!(due_time(*delayed.first.lock()), Epoch(400));
        delayed.remove(&batch.keys).await;
        // A message that is stored late, but due before all others, is read as well.
        assert!(write("late", 50).await);
        assert_eq!(topics(&delayed.take_due(Epoch(300)).expect("reads")), ["late"]);
        assert_eq!(delayed.count(), 2);

        let waiting = delayed.list_waiting(0, 5).expect("reads");
        assert_eq!(waiting.iter().map(|(_, m)| m.view().topic).collect::<Vec<_>>(), ["d"]);
        assert!(!delayed.delete(7).expect("reads"));

        // A message that was read but not removed is still there after a restart.
        let again = DelayedStore::open(&store, thread.disk(), None).expect("opens");
        assert_eq!(again.count(), 2);
        assert_eq!(topics(&again.take_due(Epoch(400)).expect("reads")), ["late", "d"]);
        again.wipe().expect("reads");
        thread.stop();
        assert_eq!((again.count(), store.scan(&again.space).expect("reads").count()), (0, 0));
    }

    #[test]
    fn a_message_with_a_copy_is_synced_before_its_acknowledgement() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = Store::open(dir.path()).expect("opens");
        let thread = platform::disk::start(store.clone()).expect("starts");
        let delayed =
            DelayedStore { has_copies: true, ..DelayedStore::open(&store, thread.disk(), None).expect("opens") };
        let (delayed, (done, stored)) = (Arc::new(delayed), std::sync::mpsc::channel());
        for n in 1..=3 {
            let (disk, done) = (thread.disk(), done.clone());
            let then = Box::new(move || _ = done.send(disk.sync_times().counts.iter().sum::<u64>()));
            assert!(
                delayed.write(&message("t"), Epoch(9), Stamp { time: n, node: 0 }) && delayed.needs_sync(&message("t"))
            );
            thread.disk().sync(then);
            assert!(stored.recv().expect("it is stored") >= n);
            assert_eq!(delayed.list_waiting(0, 9).expect("reads").len() as u64, n);
        }
        thread.stop();
    }

    #[tokio::test]
    async fn many_messages_that_are_due_together_are_read_in_batches() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = Store::open(dir.path()).expect("opens");
        let thread = platform::disk::start(store.clone()).expect("starts");
        let delayed = Arc::new(DelayedStore::open(&store, thread.disk(), None).expect("opens"));
        for n in 0..600 {
            assert!(delayed.write(&message("t"), Epoch(9), Stamp { time: n, node: 0 }));
        }
        // This commits all writes.
        thread.stop();
        let sizes = [(); 4].map(|()| delayed.take_due(Epoch(9)).expect("reads").keys.len());
        assert_eq!(sizes, [256, 256, 88, 0]);
        assert_eq!(*delayed.first.lock(), Key::MAX);
    }
}
