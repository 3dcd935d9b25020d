//! The write-ahead log of retained messages (decisions/sessions.md#retained-messages-go-to-a-log-first). The disk thread appends each change to this
//! log. A *checkpoint* copies the changed records from memory to the record store, and then deletes their part of the log.
//!
//! There is no list of changed records. Only the oldest timestamp of the changes is kept: all records with that or a later
//! timestamp count as changed.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use cluster::{Records, Stamp};
use mqtt::Message;
use parking_lot::{Mutex, RwLock};
use store::{ChangeLog, Record, Space, StoreError};

/// A checkpoint begins when the log exceeds this size plus twice the size of the messages in memory. So a checkpoint writes
/// at most half as many message bytes as were appended to the log.
const LOG_BYTES: u64 = 64 << 20;
/// Bytes of records that a checkpoint scans while it holds the read lock once.
const STEP_BYTES: usize = 64 << 10;
/// Pause of a checkpoint after an error.
const RETRY_AFTER: Duration = Duration::from_secs(60);

/// The retained messages in memory. Each change is applied to them first and then queued, under the same lock.
pub trait RetainedInMemory: Records + Send + Sync {
    /// Returns the size of all messages.
    fn bytes(&self) -> usize;
}

/// The new state of a topic.
pub enum RetainedChange {
    /// The new retained message. It shares its buffer with the copy in memory.
    Message(Message),
    /// The topic of a deleted message.
    Tombstone(Box<str>),
}

impl RetainedChange {
    /// Returns the key of the record, and the part of its value that follows the timestamp.
    fn key_and_body(&self) -> (&[u8], &[u8]) {
        match self {
            RetainedChange::Message(message) => (message.topic_bytes(), message.as_bytes()),
            RetainedChange::Tombstone(topic) => (topic.as_bytes(), &[]),
        }
    }

    /// Returns the bytes of memory that this change uses in a queue.
    fn bytes(&self) -> usize {
        let (key, body) = self.key_and_body();
        size_of::<(Stamp, RetainedChange)>() + key.len().max(body.len())
    }
}

/// Changes that are not in the log yet.
#[derive(Default)]
struct PendingChanges {
    /// True if the retained log must be emptied before these changes are appended.
    clears: bool,
    changes: Vec<(Stamp, RetainedChange)>,
    bytes: usize,
}

/// The changes that the disk thread has not taken yet.
#[derive(Default)]
pub(super) struct RetainedChangeQueue {
    pending: Mutex<PendingChanges>,
    /// A copy of `pending.bytes` that can be read without the lock.
    bytes: AtomicUsize,
}

impl RetainedChangeQueue {
    pub(super) fn push(&self, stamp: Stamp, change: RetainedChange) {
        let mut pending = self.pending.lock();
        pending.bytes += change.bytes();
        pending.changes.push((stamp, change));
        self.bytes.store(pending.bytes, Ordering::Relaxed);
    }

    pub(super) fn clear_log(&self) {
        *self.pending.lock() = PendingChanges { clears: true, ..PendingChanges::default() };
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }
}

/// The log of retained messages, and its checkpoints.
pub struct RetainedLog {
    files: ChangeLog,
    space: Space,
    memory: Arc<RwLock<dyn RetainedInMemory>>,
    taken: PendingChanges,
    /// The oldest timestamp of the changes since the last successful sync. `unsynced_bytes` is their size.
    unsynced_since: Option<Stamp>,
    unsynced_bytes: usize,
    /// The last sync has failed.
    may_be_lost: bool,
    /// The oldest timestamp in the active (unsealed) log file.
    unsealed_since: Option<Stamp>,
    checkpoint: Option<RecordScan>,
    /// Bytes appended to the log since the last checkpoint step. The next step copies this many extra bytes, to keep up.
    appended_bytes: usize,
    paused_until: Instant,
}

/// A resumable scan, in key order, of the records whose timestamp is `since` or later.
#[derive(Clone)]
struct RecordScan {
    since: Stamp,
    after: Option<Box<[u8]>>,
    is_complete: bool,
}

impl RetainedLog {
    /// `memory` must hold the records of both `space` and `files`. `oldest` is the oldest timestamp in `files`.
    pub fn new(
        files: ChangeLog,
        oldest: Option<Stamp>,
        space: Space,
        memory: Arc<RwLock<dyn RetainedInMemory>>,
    ) -> RetainedLog {
        RetainedLog {
            // Sealed files are left over from an interrupted checkpoint, which is resumed.
            checkpoint: files.has_sealed().then(|| RecordScan::since(oldest.unwrap_or_default())),
            unsealed_since: oldest.filter(|_| files.bytes() > 0),
            // The process may have been killed before a sync.
            unsynced_since: oldest,
            files,
            space,
            memory,
            taken: PendingChanges::default(),
            unsynced_bytes: 0,
            may_be_lost: false,
            appended_bytes: 0,
            paused_until: Instant::now(),
        }
    }

    /// Takes the queued changes for [`RetainedLog::append`].
    pub(super) fn take_queued_changes(&mut self, queue: &RetainedChangeQueue) {
        let mut pending = queue.pending.lock();
        if pending.clears || !self.has_changes_to_append() {
            std::mem::swap(&mut self.taken, &mut *pending);
        } else {
            self.taken.changes.append(&mut pending.changes);
            self.taken.bytes += pending.bytes;
        }
        pending.reset();
        queue.bytes.store(0, Ordering::Relaxed);
    }

    pub(super) fn has_changes_to_append(&self) -> bool {
        self.taken.clears || !self.taken.changes.is_empty()
    }

    /// Returns the number of changes that wait for [`RetainedLog::append`].
    pub(super) fn pending_change_count(&self) -> usize {
        self.taken.changes.len()
    }

    /// Keeps only the last change of each topic while the disk fails. Returns the remaining bytes.
    pub(super) fn compact(&mut self) -> usize {
        keep_last_per_key(&mut self.taken.changes, |(_, change)| change.key_and_body().0.to_vec());
        self.taken.bytes = self.taken.changes.iter().map(|(_, change)| change.bytes()).sum();
        self.taken.bytes
    }

    /// Appends the changes that were taken. After an error they wait for the next call.
    pub(super) fn append(&mut self) -> Result<(), StoreError> {
        if self.taken.clears {
            self.files.clear()?;
            (self.checkpoint, self.unsealed_since) = (None, None);
            self.unsynced_since = Some(Stamp::default());
        }
        self.files.append(self.taken.changes.iter().map(|(stamp, change)| {
            let (key, body) = change.key_and_body();
            (key, stamp.encode(), body)
        }))?;
        let oldest = self.taken.changes.iter().map(|(stamp, _)| *stamp).min();
        self.unsynced_since = older_stamp(self.unsynced_since, oldest);
        self.unsealed_since = older_stamp(self.unsealed_since, oldest);
        self.unsynced_bytes += self.taken.bytes;
        self.appended_bytes += self.taken.bytes;
        self.taken.reset();
        Ok(())
    }

    pub(super) fn unsynced_bytes(&self) -> usize {
        self.unsynced_bytes
    }

    pub(super) fn needs_sync(&self) -> bool {
        self.unsynced_since.is_some() || self.checkpoint.as_ref().is_some_and(|walk| walk.is_complete)
    }

    /// Syncs the log. A failed sync may have lost pages, so the next sync first appends the affected records again.
    pub(super) fn sync(&mut self) -> Result<(), StoreError> {
        let Some(since) = self.unsynced_since else { return Ok(()) };
        if std::mem::replace(&mut self.may_be_lost, true) {
            let mut walk = RecordScan::since(since);
            self.unsealed_since = older_stamp(self.unsealed_since, Some(since));
            while !walk.is_complete {
                let records = walk.next_records(&*self.memory.read());
                self.files.append(records.iter().map(|(key, value)| (&**key, [], &**value)))?;
            }
        }
        self.files.sync()?;
        (self.unsynced_since, self.unsynced_bytes, self.may_be_lost) = (None, 0, false);
        Ok(())
    }

    pub(super) fn is_checkpoint_due(&self) -> bool {
        let is_long = |excess: u64| excess >= 2 * self.memory.read().bytes() as u64;
        self.checkpoint.is_none()
            && self.unsynced_since.is_none()
            && self.files.bytes().checked_sub(LOG_BYTES).is_some_and(is_long)
            && self.paused_until <= Instant::now()
    }

    /// Begins a checkpoint of the whole log. The log must already be synced.
    pub(super) fn begin_checkpoint(&mut self) {
        self.paused_until = Instant::now();
        if self.unsealed_since.is_none() {
            return;
        }
        if let Err(error) = self.files.seal() {
            return self.pause_checkpoint(&error);
        }
        let since = older_stamp(self.unsealed_since.take(), self.checkpoint.as_ref().map(|walk| walk.since));
        (self.checkpoint, self.appended_bytes) = (since.map(RecordScan::since), 0);
    }

    /// Returns whether a checkpoint has records to copy now.
    pub(super) fn is_checkpoint_copying(&self) -> bool {
        self.checkpoint.as_ref().is_some_and(|walk| !walk.is_complete) && self.paused_until <= Instant::now()
    }

    /// Hands the next records of the checkpoint to `commit`.
    pub(super) fn copy_next_records(&mut self, mut commit: impl FnMut(&Space, Vec<Record>) -> Result<(), StoreError>) {
        for _ in 0..=std::mem::take(&mut self.appended_bytes).min(LOG_BYTES as usize) / STEP_BYTES {
            let Some(mut walk) = self.checkpoint.clone().filter(|walk| !walk.is_complete) else { return };
            let records = walk.next_records(&*self.memory.read());
            if let Err(error) = commit(&self.space, records) {
                return self.pause_checkpoint(&error);
            }
            self.checkpoint = Some(walk);
        }
    }

    /// Ends a checkpoint that has copied all its records. The record store must already be synced.
    pub(super) fn end_checkpoint(&mut self) {
        if self.checkpoint.take_if(|walk| walk.is_complete).is_some()
            && let Err(error) = self.files.remove_sealed()
        {
            self.pause_checkpoint(&error);
        }
    }

    fn pause_checkpoint(&mut self, error: &StoreError) {
        tracing::warn!(%error, "the log of retained messages cannot be shortened now");
        self.paused_until = Instant::now() + RETRY_AFTER;
    }
}

impl PendingChanges {
    /// Clears the changes, and frees the spare capacity left after a load peak.
    fn reset(&mut self) {
        self.changes.clear();
        self.changes.shrink_to(1024);
        (self.clears, self.bytes) = (false, 0);
    }
}

impl RecordScan {
    fn since(since: Stamp) -> RecordScan {
        RecordScan { since, after: None, is_complete: false }
    }

    /// Returns the next records of the scan, encoded for the record store.
    fn next_records(&mut self, memory: &dyn RetainedInMemory) -> Vec<Record> {
        let (mut records, mut bytes) = (Vec::new(), 0);
        memory.scan(self.after.take().as_deref(), &mut |key, stamp, body| {
            let body = body.unwrap_or_default();
            if stamp >= self.since {
                records.push((key.into(), [&stamp.encode()[..], body].concat().into()));
            }
            bytes += key.len() + size_of::<Stamp>() + body.len();
            self.after = (bytes >= STEP_BYTES).then(|| key.into());
            self.after.is_none()
        });
        self.is_complete = self.after.is_none();
        records
    }
}

fn older_stamp(one: Option<Stamp>, other: Option<Stamp>) -> Option<Stamp> {
    one.into_iter().chain(other).min()
}

/// Keeps only the last item of each key.
pub(super) fn keep_last_per_key<T, K: std::hash::Hash + Eq>(items: &mut Vec<T>, key: impl Fn(&T) -> K) {
    let mut seen = HashSet::new();
    let mut is_last: Vec<bool> = items.iter().rev().map(|item| seen.insert(key(item))).collect();
    items.retain(|_| is_last.pop().unwrap_or(true));
}
