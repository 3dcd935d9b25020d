//! Sessions on disk (`mqtt.session_durability = local`): the session log of each shard, and the return of the sessions at the next start.
//!
//! Each run of the node begins new logs, as the number of shards may change. The logs of the last run count until all their sessions
//! are in the new ones, which a mark says. So a node that ends while it starts loses none.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker::{LogEntry, StoredSession, StoredSessions};
use parking_lot::Mutex;
use platform::disk::{Callback, Change, Disk, Write};
use store::{Space, Store, StoreError};
use tokio::sync::oneshot;

/// In place of a shard's number: the logs of this run have all sessions of earlier ones.
const COMPLETE: u16 = u16::MAX;
/// Interval at which a start checks whether the disk refuses the sessions.
const STUCK_CHECK_EVERY: Duration = Duration::from_millis(50);

/// A record has the run, the shard and the number of the entry as its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Key {
    run: u64,
    shard: u16,
    entry: u64,
}

impl Key {
    fn encode(self) -> Box<[u8]> {
        [&self.run.to_be_bytes()[..], &self.shard.to_be_bytes(), &self.entry.to_be_bytes()].concat().into()
    }

    fn decode(bytes: &[u8]) -> Option<Key> {
        let (run, rest) = bytes.split_first_chunk()?;
        let (shard, entry) = rest.split_first_chunk()?;
        Some(Key {
            run: u64::from_be_bytes(*run),
            shard: u16::from_be_bytes(*shard),
            entry: u64::from_be_bytes(entry.try_into().ok()?),
        })
    }
}

/// The logs of this run.
pub struct SessionLogs {
    space: Space,
    disk: Disk,
    run: u64,
    /// For each shard the first entry that was not removed.
    first: Vec<AtomicU64>,
    /// Records of earlier runs.
    old: Mutex<Vec<Box<[u8]>>>,
}

impl SessionLogs {
    /// Opens the logs. Also returns the sessions of the last run.
    ///
    /// # Errors
    /// The store cannot be read.
    pub fn open(
        store: &Store,
        disk: Disk,
        shards: usize,
    ) -> Result<(SessionLogs, Vec<StoredSession>), StoreError> {
        let space = store.space("sessions")?;
        let (mut old, mut last) = (Vec::new(), 0);
        let mut logs: BTreeMap<(u64, u16), StoredSessions> = BTreeMap::new();
        let (mut complete, mut damaged) = (0, 0);
        for record in store.scan(&space)? {
            let (key, value) = record?;
            match Key::decode(&key) {
                Some(Key { run, shard: COMPLETE, .. }) => (complete, last) = (run, run),
                Some(Key { run, shard, .. }) => {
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
            // The session log of a publisher may have a packet identifier whose message has not reached the session log of a subscriber.
            sessions.iter_mut().for_each(StoredSession::forget_unreleased);
        }
        let first = (0..shards).map(|_| AtomicU64::new(0)).collect();
        Ok((SessionLogs { space, disk, run: last + 1, first, old: Mutex::new(old) }, sessions))
    }

    /// Writes the next entry of a shard's log.
    pub fn write(&self, shard: usize, entry: LogEntry) {
        let key = |entry| Key { run: self.run, shard: shard as u16, entry }.encode();
        let change = Change::Put { key: key(entry.number), value: entry.bytes.into() };
        self.change(change);
        let first = self.first[shard].swap(entry.first_needed, Ordering::Relaxed);
        for outdated in first..entry.first_needed {
            self.change(Change::Remove { key: key(outdated) });
        }
    }

    /// Calls `done` when everything written so far is on disk.
    pub fn when_stored(&self, done: Callback) {
        self.disk.sync(done);
    }

    /// Returns whether there are logs of earlier runs.
    pub fn has_old(&self) -> bool {
        !self.old.lock().is_empty()
    }

    /// All sessions of earlier runs are in the logs of this one. Removes the old logs when that is on disk.
    ///
    /// A full disk does not hold up the start: the mark then waits behind the sessions, and before all that clients add. The old
    /// logs stay until the next start.
    pub async fn complete(&self) {
        let (done, mut stored) = oneshot::channel();
        self.when_stored(Box::new(move || {
            let _ = done.send(());
        }));
        let mut is_stored = false;
        while !is_stored && !self.disk.is_stuck() {
            is_stored = tokio::time::timeout(STUCK_CHECK_EVERY, &mut stored).await.is_ok();
        }
        let key = Key { run: self.run, shard: COMPLETE, entry: 0 }.encode();
        self.change(Change::Put { key, value: Box::default() });
        for key in std::mem::take(&mut *self.old.lock()).into_iter().filter(|_| is_stored) {
            self.change(Change::Remove { key });
        }
    }

    fn change(&self, change: Change) {
        self.disk.write(Write { space: self.space.clone(), change, done: None });
    }
}
