//! Sessions on disk (`mqtt.session_durability = local`): the session log of each shard, and the restore at the next start.
//!
//! Each start of the node creates new logs, because the number of shards may change. The previous logs stay valid until a
//! completion marker says that all their sessions are in the new logs. So a crash during startup loses no session.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker::{ImportedSession, LogEntry, StoredSession, StoredSessions};
use mqtt::Epoch;
use parking_lot::Mutex;
use platform::disk::{Callback, Change, Disk, RecordWrite};
use store::{Space, Store, StoreError};
use tokio::sync::oneshot;

/// Special shard number of the completion marker, which says that the new logs contain all sessions of the older logs.
const COMPLETE: u16 = u16::MAX;
/// The number of the start for the log of imported sessions. It precedes all real starts, and needs no completion marker.
const IMPORT_RUN: u64 = 0;
/// Interval at which the startup checks whether the disk is stuck and cannot store the sessions.
const STUCK_CHECK_EVERY: Duration = Duration::from_millis(50);

/// The key of a session log record: the number of the node's start, the shard, and the number of the entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SessionLogKey {
    run: u64,
    shard: u16,
    entry: u64,
}

impl SessionLogKey {
    fn encode(self) -> Box<[u8]> {
        [&self.run.to_be_bytes()[..], &self.shard.to_be_bytes(), &self.entry.to_be_bytes()].concat().into()
    }

    fn decode(bytes: &[u8]) -> Option<SessionLogKey> {
        let (run, rest) = bytes.split_first_chunk()?;
        let (shard, entry) = rest.split_first_chunk()?;
        Some(SessionLogKey {
            run: u64::from_be_bytes(*run),
            shard: u16::from_be_bytes(*shard),
            entry: u64::from_be_bytes(entry.try_into().ok()?),
        })
    }
}

/// The session logs that all shards have written since the node started.
pub struct SessionLogs {
    space: Space,
    disk: Disk,
    run: u64,
    /// For each shard, the number of the oldest log entry that was not removed.
    first: Vec<AtomicU64>,
    /// Keys of the records that were written before the node's last restart.
    old: Mutex<Vec<Box<[u8]>>>,
    has_imported_sessions: bool,
}

impl SessionLogs {
    /// Opens the session logs. Also returns the sessions that were stored before the restart.
    ///
    /// # Errors
    /// Fails if the store cannot be read.
    pub fn open(store: &Store, disk: Disk, shards: usize) -> Result<(SessionLogs, Vec<StoredSession>), StoreError> {
        let space = store.space("sessions")?;
        let (mut old, mut last) = (Vec::new(), 0);
        let mut logs: BTreeMap<(u64, u16), StoredSessions> = BTreeMap::new();
        let (mut complete, mut damaged) = (IMPORT_RUN, 0);
        for record in store.scan(&space)? {
            let (key, value) = record?;
            match SessionLogKey::decode(&key) {
                Some(SessionLogKey { run, shard: COMPLETE, .. }) => (complete, last) = (run, run),
                Some(SessionLogKey { run, shard, .. }) => {
                    last = run;
                    damaged += u32::from(!logs.entry((run, shard)).or_default().apply(&value));
                }
                None => damaged += 1,
            }
            old.push(key);
        }
        if damaged > 0 {
            tracing::error!(
                damaged,
                "some entries about stored sessions are damaged: messages or subscriptions may be missing"
            );
        }
        let of_last = logs.into_iter().filter(|((run, _), _)| *run == complete);
        let mut sessions: Vec<StoredSession> = of_last.flat_map(|(_, log)| log.into_sessions()).collect();
        if shards > 1 {
            // Forget QoS 2 packet ids that await PUBREL: the publisher's session log may have the id of a message that had
            // not reached a subscriber's session log yet.
            sessions.iter_mut().for_each(StoredSession::forget_awaiting_pubrel_ids);
        }
        let first = (0..shards).map(|_| AtomicU64::new(0)).collect();
        let has_imported_sessions = complete == IMPORT_RUN && !sessions.is_empty();
        Ok((SessionLogs { space, disk, run: last + 1, first, old: Mutex::new(old), has_imported_sessions }, sessions))
    }

    /// Stores the sessions of another broker for the first start of a node. `sync` waits until the disk has all writes.
    ///
    /// # Errors
    /// A text for the operator: the store has session logs already, or cannot be written.
    pub fn import(
        store: &Store,
        disk: Disk,
        sessions: &[ImportedSession],
        now: Epoch,
        sync: impl Fn(&Disk) -> Result<(), String>,
    ) -> Result<(), String> {
        let (logs, _) = SessionLogs::open(store, disk, 1).map_err(|error| error.to_string())?;
        if logs.has_logs_from_before_restart() {
            return Err("This node has stored sessions already.".into());
        }
        let (logs, mut number) = (SessionLogs { run: IMPORT_RUN, ..logs }, 0);
        ImportedSession::encode_all(sessions, now, |bytes| {
            logs.write(0, LogEntry { number, bytes, first_needed: 0 });
            number += 1;
            sync(&logs.disk)
        })
    }

    /// Returns whether the sessions of [`SessionLogs::open`] come from [`SessionLogs::import`].
    pub fn has_imported_sessions(&self) -> bool {
        self.has_imported_sessions
    }

    /// Writes the next entry of a shard's log.
    pub fn write(&self, shard: usize, entry: LogEntry) {
        let key = |entry| SessionLogKey { run: self.run, shard: shard as u16, entry }.encode();
        let change = Change::Put { key: key(entry.number), value: entry.bytes.into() };
        self.write_change(change);
        let first = self.first[shard].swap(entry.first_needed, Ordering::Relaxed);
        for outdated in first..entry.first_needed {
            self.write_change(Change::Remove { key: key(outdated) });
        }
    }

    /// Calls `done` when everything written so far is on disk.
    pub fn when_stored(&self, done: Callback) {
        self.disk.sync(done);
    }

    /// Returns whether session logs from before the last restart still exist.
    pub fn has_logs_from_before_restart(&self) -> bool {
        !self.old.lock().is_empty()
    }

    /// Records that the new logs contain all restored sessions. Removes the old logs once the new logs are on disk.
    ///
    /// A full disk does not block the startup: the marker is then queued after the restored sessions and before all new
    /// changes of clients. The old logs stay until the next start.
    pub async fn mark_restore_complete(&self) {
        let (done, mut stored) = oneshot::channel();
        self.when_stored(Box::new(move || {
            let _ = done.send(());
        }));
        let mut is_stored = false;
        while !is_stored && !self.disk.is_stuck() {
            is_stored = tokio::time::timeout(STUCK_CHECK_EVERY, &mut stored).await.is_ok();
        }
        let key = SessionLogKey { run: self.run, shard: COMPLETE, entry: 0 }.encode();
        self.write_change(Change::Put { key, value: Box::default() });
        for key in std::mem::take(&mut *self.old.lock()).into_iter().filter(|_| is_stored) {
            self.write_change(Change::Remove { key });
        }
    }

    fn write_change(&self, change: Change) {
        self.disk.write(RecordWrite { space: self.space.clone(), change, done: None });
    }
}
