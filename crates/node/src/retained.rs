//! The retained messages of the node: the broker's store in memory, with each write on disk as well
//! (decisions/sessions.md#retained-messages-go-to-a-log-first).

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use broker::Stamp;
use broker::retained::{RetainRefusal, Retained, RetainedSearch, RetainedTotal, counted_bytes};
use cluster::maps::{BucketDigests, Origin};
use cluster::{Records, VisitRecords};
use config::Retainer;
use mqtt::{Epoch, Message, MessageRef};
use parking_lot::RwLock;
use platform::Clock;
use platform::disk::{Change, Disk, RecordWrite, RetainedChange, RetainedInMemory, RetainedLog};
use store::{ChangeLog, Space, Store, StoreError};

use crate::tenants::{Limit, TenantMeter};

/// The name of the key space in the record store, and of the directory of the change log.
const NAME: &str = "retained";

/// Retained messages in memory and on disk. A change is only queued for the disk: the caller must call
/// [`Disk::commit_retained`] or [`Disk::when_written`] after its last change.
pub struct RetainedStore {
    retained: Retained,
    /// Number of messages, for readers that must not wait for a writer.
    count: Arc<AtomicU64>,
    disk: Disk,
    space: Space,
    clock: Arc<Clock>,
}

impl RetainedStore {
    /// Opens the messages on disk. `seen` is called with each stamp.
    pub fn open(
        data_dir: &Path,
        store: &Store,
        disk: Disk,
        clock: Arc<Clock>,
        rules: Retainer,
        mut seen: impl FnMut(Stamp),
    ) -> Result<Arc<RwLock<RetainedStore>>, StoreError> {
        let (space, retained) = (store.space(NAME)?, Retained::new(rules));
        let mut this =
            RetainedStore { retained, count: Arc::default(), disk: disk.clone(), space: space.clone(), clock };
        for record in store.scan(&space)? {
            let (key, value) = record?;
            this.restore(&key, &value);
        }
        let (salt, mut oldest) = (u64::from_be_bytes(platform::random::bytes()), None);
        let files = ChangeLog::open(&data_dir.join(NAME), store, &space, salt, |key, value| {
            oldest = this.restore(key, value).into_iter().chain(oldest).min();
        })?;
        let epoch = Clock::epoch();
        this.scan(None, &mut |_, stamp, _| {
            this.clock.observe(stamp, epoch);
            seen(stamp);
            true
        });
        this.update_count();
        let this = Arc::new(RwLock::new(this));
        disk.attach_retained_log(RetainedLog::new(files, oldest, space, this.clone()));
        Ok(this)
    }

    /// Applies a record from disk, unless a newer one is loaded. Returns its timestamp. A tombstone consists of only a
    /// timestamp.
    fn restore(&mut self, key: &[u8], value: &[u8]) -> Option<Stamp> {
        let (stamp, body) = value.split_at_checked(16)?;
        let stamp = Stamp::decode(stamp)?;
        self.purge_tombstones();
        match Message::from_bytes(body) {
            Ok(message) if message.topic_bytes() == key => self.retained.put(&message, stamp),
            _ => self.retained.delete(std::str::from_utf8(key).ok()?, stamp),
        };
        Some(stamp)
    }

    /// Replaces the settings for retained messages.
    pub fn set_rules(&mut self, rules: Retainer) {
        self.retained.set_rules(rules);
    }

    /// Makes space for another tombstone: purges the oldest ones, on disk too.
    fn purge_tombstones(&mut self) {
        while let Some(topic) = self.retained.excess_tombstone() {
            Records::purge(self, topic.as_bytes());
        }
    }

    /// Writes a client's message. Returns its timestamp, which is later than the topic's last one even if the clock was set
    /// back.
    pub fn write(&mut self, message: &Message) -> Result<Stamp, RetainRefusal> {
        self.purge_tombstones();
        let stamp = self.retained.write(message, self.clock.stamp())?;
        self.write_to_disk(stamp, to_retained_change(message));
        Ok(stamp)
    }

    /// Writes a will with its existing timestamp. Returns `None` if the topic already has a later write.
    pub fn write_at(&mut self, message: &Message, stamp: Stamp) -> Result<Option<Stamp>, RetainRefusal> {
        self.clock.observe(stamp, Clock::epoch());
        self.purge_tombstones();
        let is_written = self.retained.write_at(message, stamp)?;
        Ok(is_written.then_some(stamp).inspect(|stamp| self.write_to_disk(*stamp, to_retained_change(message))))
    }

    /// Returns the number and size of the messages of a tenant.
    pub fn total_of(&self, tenant: &str) -> RetainedTotal {
        self.retained.total_of(tenant)
    }

    /// True if the tenant has at most `bytes_max` with these messages. Messages that add no bytes always fit.
    pub(crate) fn fits<'a>(
        &self,
        tenant: &str,
        messages: impl Iterator<Item = MessageRef<'a>>,
        bytes_max: u64,
    ) -> bool {
        let growth = messages.filter(|message| !message.payload.is_empty()).map(|message| {
            let replaced = self.retained.find(message.topic).map_or(0, |old| counted_bytes(&old.view()));
            counted_bytes(&message).saturating_sub(replaced)
        });
        growth.sum::<u64>() <= bytes_max.saturating_sub(self.total_of(tenant).bytes)
    }

    /// True if a message fits into the limit of its tenant. The meter records a refusal.
    pub(crate) fn admits(&self, tenant: &str, meter: &TenantMeter, message: &MessageRef<'_>) -> bool {
        let fits =
            meter.limits().max_retained_bytes.is_none_or(|max| self.fits(tenant, std::iter::once(*message), max));
        if !fits {
            meter.record_hit(Limit::RetainedBytes);
        }
        fits
    }

    /// Returns the stamp of the last write or deletion of a topic.
    pub fn stamp_of(&self, topic: &str) -> Option<Stamp> {
        self.retained.stamp(topic)
    }

    /// Stores a retained message that another node has written and has forwarded to this node's subscribers.
    pub fn apply_forwarded(&mut self, message: &Message, stamp: Stamp) {
        self.clock.observe(stamp, Clock::epoch());
        self.purge_tombstones();
        if self.retained.put(message, stamp) {
            self.write_to_disk(stamp, to_retained_change(message));
        }
    }

    /// Deletes the message of a topic. Returns the stamp of the deletion; `None` if there is no message.
    pub fn delete(&mut self, topic: &str) -> Option<Stamp> {
        self.retained.find(topic)?;
        let stamp = self.clock.stamp().advanced_past(self.retained.stamp(topic)?);
        self.purge_tombstones();
        self.retained.delete(topic, stamp);
        self.write_to_disk(stamp, RetainedChange::Tombstone(topic.into()));
        Some(stamp)
    }

    /// Deletes at most `limit` expired messages. Returns their topics and the timestamps of the deletions. Each timestamp is
    /// the lowest after that of the message, so that any later write of another node wins.
    pub fn expire(&mut self, epoch: Epoch, limit: usize) -> Vec<(String, Stamp)> {
        let node = self.clock.stamp().node;
        let expired = self.retained.expired_topics(epoch.0, limit).into_iter().map(|topic| {
            let stamp = Stamp { time: 0, node }.advanced_past(self.retained.stamp(&topic).unwrap_or_default());
            (topic, stamp)
        });
        let expired: Vec<(String, Stamp)> = expired.collect();
        for (topic, stamp) in &expired {
            self.purge_tombstones();
            self.retained.delete(topic, *stamp);
            self.write_to_disk(*stamp, RetainedChange::Tombstone(topic.as_str().into()));
        }
        expired
    }

    /// Collects the retained messages that match a search. See [`Retained::matches`].
    pub fn matches(&self, search: &mut RetainedSearch<'_>, epoch: Epoch, into: &mut Vec<Message>) -> bool {
        self.retained.matches(search, epoch.0, into)
    }

    /// Returns the messages, for reading.
    pub fn in_memory(&self) -> &Retained {
        &self.retained
    }

    /// Returns the number of messages as a value that can be read without a lock on this store.
    pub fn shared_counter(&self) -> Arc<AtomicU64> {
        self.count.clone()
    }

    fn update_count(&self) {
        self.count.store(self.retained.len() as u64, Ordering::Relaxed);
    }

    /// Returns the number of messages.
    pub fn len(&self) -> usize {
        self.retained.len()
    }

    /// True if there are no messages.
    pub fn is_empty(&self) -> bool {
        self.retained.is_empty()
    }

    /// True if there is a message that the node has not published itself.
    pub fn has_messages_of_clients(&self) -> bool {
        self.retained.iter().any(|(message, _)| !message.view().topic.starts_with("$SYS/"))
    }

    /// Returns up to `limit` messages whose topics sort after `topic`, in topic order.
    pub fn messages_after(&self, topic: Option<&str>, limit: usize) -> Vec<Message> {
        self.retained.iter_after(topic).take(limit).map(|(message, _)| message.clone()).collect()
    }

    /// Returns the topics that have a message, in order, without the first `skip`.
    pub fn topics_from(&self, skip: usize) -> impl Iterator<Item = &str> {
        self.retained.iter_from(skip).map(|message| message.view().topic)
    }

    /// Returns the message of a topic, and when it expires.
    pub fn find(&self, topic: &str) -> Option<(Message, Option<u64>)> {
        self.retained.find_with_expiry(topic).map(|(message, expires_at)| (message.clone(), expires_at))
    }

    /// Deletes all messages and tombstones, on disk too. The caller has made a backup.
    pub fn wipe(&mut self) {
        self.scan(None, &mut |key, _, _| {
            self.remove_record(key);
            true
        });
        self.disk.clear_retained_log();
        self.retained.wipe();
        self.update_count();
    }

    /// Queues a change for the disk that was already applied in memory.
    fn write_to_disk(&self, stamp: Stamp, change: RetainedChange) {
        self.update_count();
        self.disk.queue_retained(stamp, change);
    }

    /// Removes a record from the store. A tombstone that is still in the change log reappears after a crash and is purged
    /// again.
    fn remove_record(&self, key: &[u8]) {
        let change = Change::Remove { key: key.into() };
        self.disk.write(RecordWrite { space: self.space.clone(), change, done: None });
    }
}

fn to_retained_change(message: &Message) -> RetainedChange {
    match message.payload() {
        [] => RetainedChange::Tombstone(message.view().topic.into()),
        _ => RetainedChange::Message(message.clone()),
    }
}

impl RetainedInMemory for RetainedStore {
    fn bytes(&self) -> usize {
        self.retained.bytes()
    }
}

impl Records for RetainedStore {
    fn stamp(&self, key: &[u8]) -> Option<Stamp> {
        Records::stamp(&self.retained, key)
    }

    fn apply(&mut self, key: &[u8], stamp: Stamp, value: Option<&[u8]>, origin: Origin) {
        // No topic is this long, and the change log could not store it.
        if key.len() > usize::from(u16::MAX) {
            return;
        }
        self.clock.observe(stamp, Clock::epoch());
        self.purge_tombstones();
        self.retained.apply(key, stamp, value, origin);
        let Ok(topic) = std::str::from_utf8(key) else { return };
        let change = match self.retained.find(topic) {
            Some(message) => RetainedChange::Message(message.clone()),
            None => RetainedChange::Tombstone(topic.into()),
        };
        self.write_to_disk(stamp, change);
    }

    fn read(&self, key: &[u8], visit: &mut dyn FnMut(Stamp, Option<&[u8]>)) {
        Records::read(&self.retained, key, visit);
    }

    fn scan(&self, after: Option<&[u8]>, visit: &mut VisitRecords<'_>) {
        Records::scan(&self.retained, after, visit);
    }

    fn purge(&mut self, key: &[u8]) {
        self.retained.purge(key);
        self.remove_record(key);
    }

    fn buckets(&self) -> &BucketDigests {
        self.retained.buckets()
    }
}

#[cfg(test)]
mod tests;
