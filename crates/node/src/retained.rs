//! The retained messages of the node: the broker's store in memory, with each write on disk as well.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use broker::Stamp;
use broker::retained::{Refused, Retained, Search};
use cluster::replica::{Buckets, Origin};
use cluster::{Records, VisitRecords};
use config::Retainer;
use mqtt::{Epoch, Message};
use platform::Clock;
use platform::disk::{Callback, Change, Disk, Write};
use store::{Space, Store, StoreError};

/// Retained messages in memory and on disk.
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
        store: &Store,
        disk: Disk,
        clock: Arc<Clock>,
        rules: Retainer,
        mut seen: impl FnMut(Stamp),
    ) -> Result<RetainedStore, StoreError> {
        let space = store.space("retained")?;
        let mut this =
            RetainedStore { retained: Retained::new(rules), count: Arc::default(), disk, space, clock };
        for record in store.scan(&this.space)? {
            let (key, value) = record?;
            let Some((stamp, body)) = value.split_at_checked(16) else { continue };
            let Some(stamp) = Stamp::decode(stamp) else { continue };
            let message = (!body.is_empty()).then_some(body);
            this.purge_tombstones();
            Records::apply(&mut this.retained, &key, stamp, message, Origin::Local);
            this.clock.observe(stamp, Clock::epoch());
            seen(stamp);
        }
        this.update_count();
        Ok(this)
    }

    /// Replaces the settings.
    pub fn set_rules(&mut self, rules: Retainer) {
        self.retained.set_rules(rules);
    }

    /// Makes space for another tombstone: purges the oldest ones, on disk too.
    fn purge_tombstones(&mut self) {
        while let Some(topic) = self.retained.one_deletion_too_many() {
            Records::purge(self, topic.as_bytes());
        }
    }

    /// Writes a client's message. Returns its stamp, which is later than the present one even if the clock was set back. `then`
    /// is called when the message is on disk.
    pub fn write(&mut self, message: &Message, then: Option<Callback>) -> Result<Stamp, Refused> {
        let view = message.view();
        if !view.payload.is_empty() {
            self.retained.admits(&view)?;
        }
        let stamp = self.next_stamp(view.topic);
        self.put(message, stamp, then);
        Ok(stamp)
    }

    /// Applies a write of another node that has arrived with the message to clients of this node.
    pub fn apply_forwarded(&mut self, message: &Message, stamp: Stamp) {
        self.clock.observe(stamp, Clock::epoch());
        self.put(message, stamp, None);
    }

    /// Writes a message in memory and on disk, unless a later one is there.
    fn put(&mut self, message: &Message, stamp: Stamp, then: Option<Callback>) {
        self.purge_tombstones();
        if self.retained.put(message, stamp) {
            let view = message.view();
            let change = if view.payload.is_empty() {
                tombstone(view.topic, stamp)
            } else {
                Change::Message { stamp, message: message.clone() }
            };
            self.write_to_disk(change, then);
        }
    }

    fn next_stamp(&self, topic: &str) -> Stamp {
        self.clock.stamp().after(self.retained.stamp(topic).unwrap_or_default())
    }

    /// Deletes the message of a topic. Returns the stamp of the deletion; `None` if there is no message.
    pub fn delete(&mut self, topic: &str) -> Option<Stamp> {
        self.retained.find(topic)?;
        let stamp = self.next_stamp(topic);
        self.purge_tombstones();
        self.retained.delete(topic, stamp);
        self.write_to_disk(tombstone(topic, stamp), None);
        Some(stamp)
    }

    /// Deletes at most `limit` expired messages. Returns their topics and the stamps of the deletions. Each stamp is the lowest
    /// after that of the message, so that any later write of another node wins.
    pub fn expire(&mut self, epoch: Epoch, limit: usize) -> Vec<(String, Stamp)> {
        let node = self.clock.stamp().node;
        let expired = self.retained.expired(epoch.0, limit).into_iter().map(|topic| {
            let stamp = Stamp { time: 0, node }.after(self.retained.stamp(&topic).unwrap_or_default());
            (topic, stamp)
        });
        let expired: Vec<(String, Stamp)> = expired.collect();
        for (topic, stamp) in &expired {
            self.purge_tombstones();
            self.retained.delete(topic, *stamp);
            self.write_to_disk(tombstone(topic, *stamp), None);
        }
        expired
    }

    /// See [`Retained::matches`].
    pub fn matches(&self, search: &mut Search<'_>, epoch: Epoch, into: &mut Vec<Message>) -> bool {
        self.retained.matches(search, epoch.0, into)
    }

    /// Returns the number of messages as a value that can be read without a lock on this store.
    pub fn count(&self) -> Arc<AtomicU64> {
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

    /// Returns up to `limit` messages behind a topic, in the order of topics.
    pub fn after(&self, topic: Option<&str>, limit: usize) -> Vec<Message> {
        self.retained.after(topic).take(limit).map(|(message, _)| message.clone()).collect()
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
        let mut keys = Vec::new();
        Records::scan(&self.retained, None, &mut |key, _, _| {
            keys.push(Box::from(key));
            true
        });
        for key in keys {
            self.write_to_disk(Change::Remove { key }, None);
        }
        self.retained.wipe();
        self.update_count();
    }

    /// Writes a change that was made in memory before.
    fn write_to_disk(&self, change: Change, then: Option<Callback>) {
        self.update_count();
        self.disk.write(Write { space: self.space.clone(), change, done: then });
    }
}

/// Returns the record of a deleted message: its stamp, without a message.
fn tombstone(topic: &str, stamp: Stamp) -> Change {
    Change::Put { key: topic.as_bytes().into(), value: stamp.encode().into() }
}

impl Records for RetainedStore {
    fn stamp(&self, key: &[u8]) -> Option<Stamp> {
        Records::stamp(&self.retained, key)
    }

    fn apply(&mut self, key: &[u8], stamp: Stamp, value: Option<&[u8]>, origin: Origin) {
        self.clock.observe(stamp, Clock::epoch());
        self.purge_tombstones();
        self.retained.apply(key, stamp, value, origin);
        let Ok(topic) = std::str::from_utf8(key) else { return };
        let change = match self.retained.find(topic) {
            Some(message) => Change::Message { stamp, message: message.clone() },
            None => tombstone(topic, stamp),
        };
        self.write_to_disk(change, None);
    }

    fn read(&self, key: &[u8], visit: &mut dyn FnMut(Stamp, Option<&[u8]>)) {
        Records::read(&self.retained, key, visit);
    }

    fn scan(&self, after: Option<&[u8]>, visit: &mut VisitRecords<'_>) {
        Records::scan(&self.retained, after, visit);
    }

    fn purge(&mut self, key: &[u8]) {
        self.retained.purge(key);
        self.write_to_disk(Change::Remove { key: key.into() }, None);
    }

    fn buckets(&self) -> &Buckets {
        self.retained.buckets()
    }
}

#[cfg(test)]
mod tests {
    use mqtt::{MessageRef, Properties, QoS};

    use super::*;

    fn message(payload: &str, expiry: Option<u32>) -> Message {
        let view = MessageRef {
            topic: "t",
            payload: payload.as_bytes(),
            properties: Properties::NONE,
            qos: QoS::AtLeastOnce,
            retain: true,
            created: Clock::epoch(),
            expiry,
            publisher: b"p",
        };
        view.to_message()
    }

    #[test]
    fn a_write_has_a_later_stamp_than_the_present_message_even_if_the_clock_was_set_back() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = Store::open(dir.path()).expect("opens");
        let thread = platform::disk::start(store.clone()).expect("starts");
        let clock = Arc::new(Clock::new(cluster::NodeId([1; 16])));
        let mut held = RetainedStore::open(&store, thread.disk(), clock.clone(), Retainer::default(), |_| {})
            .expect("opens");
        // The stamp of a clock that was hours ahead.
        let ahead = Stamp { time: clock.stamp().time + (10_000_000 << 16), node: 7 };
        held.apply(b"t", ahead, Some(message("old", None).as_bytes()), Origin::Local);
        let stamp = held.write(&message("new", None), None).expect("taken");
        assert!(stamp > ahead);
        assert_eq!(held.retained.find("t").map(Message::payload), Some(&b"new"[..]));
        // A write of a peer arrives twice: with the message to clients of this node, and by replication.
        let theirs = Stamp { time: stamp.time + 1, node: 7 };
        held.apply_forwarded(&message("theirs", None), theirs);
        held.apply_forwarded(&message("late", None), stamp);
        assert_eq!(held.retained.find("t").map(Message::payload), Some(&b"theirs"[..]));
        assert_eq!(Records::stamp(&held, b"t"), Some(theirs));
        assert!(held.delete("t").is_some_and(|deleted| deleted > theirs) && held.is_empty());
        thread.stop();
    }

    #[test]
    fn the_deletion_of_an_expired_message_loses_to_any_later_write() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = Store::open(dir.path()).expect("opens");
        let thread = platform::disk::start(store.clone()).expect("starts");
        let clock = Arc::new(Clock::new(cluster::NodeId([1; 16])));
        let mut held =
            RetainedStore::open(&store, thread.disk(), clock, Retainer::default(), |_| {}).expect("opens");
        let written = held.write(&message("short", Some(1)), None).expect("taken");
        let later = Epoch(Clock::epoch().0 + 2_000);
        let expired = held.expire(later, 10);
        assert_eq!(expired, [("t".to_owned(), Stamp { time: written.time + 1, node: written.node })]);
        // Another node has written a message in the meantime.
        let elsewhere = Stamp { time: written.time + 2, node: 0 };
        held.apply(b"t", elsewhere, Some(message("new", None).as_bytes()), Origin::Local);
        assert_eq!(held.retained.find("t").map(Message::payload), Some(&b"new"[..]));
        thread.stop();
    }
}
