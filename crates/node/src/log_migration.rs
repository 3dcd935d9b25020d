//! The session logs in the store, which `local` wrote up to release 0.6 and an import still writes. A start moves their sessions into
//! the Raft log, and deletes them (decisions/replication.md#one-durable-engine).
//!
//! Each start of those releases wrote new logs, one for each shard. They count once a marker says that they are complete.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker::{ImportedSession, StoredSession, StoredSessions};
use consensus::codec;
use mqtt::Epoch;
use platform::disk::{Change, Disk, RecordWrite};
use store::{Space, Store, StoreError};
use tokio::sync::oneshot;

/// Special shard number of the completion marker, which says that the logs of its run contain all sessions of the older logs.
const COMPLETE: u16 = u16::MAX;
/// Special shard number of the records that list the client ids whose migration is finished.
const FINISHED: u16 = u16::MAX - 1;
/// The number of the start for the log of imported sessions. It precedes all real starts, and needs no completion marker.
const IMPORT_RUN: u64 = 0;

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

/// The stored session logs of a node.
pub struct SessionLogs {
    space: Space,
    disk: Disk,
    /// The run whose logs count, and the last one that has any record.
    complete: u64,
    last: u64,
    /// The keys of all records.
    keys: Vec<Box<[u8]>>,
    /// The number of records with finished client ids. The first one is empty, and says that the migration has begun.
    finished_records: u64,
    /// The sessions whose migration is not finished.
    pub(crate) sessions: Vec<StoredSession>,
}

impl SessionLogs {
    /// Reads the session logs.
    ///
    /// # Errors
    /// Fails if the store cannot be read.
    pub fn open(store: &Store, disk: Disk, shards: usize) -> Result<SessionLogs, StoreError> {
        let space = store.space("sessions")?;
        let mut logs: BTreeMap<(u64, u16), StoredSessions> = BTreeMap::new();
        let mut finished: BTreeMap<u64, Vec<Vec<String>>> = BTreeMap::new();
        let (mut keys, mut complete, mut last, mut damaged) = (Vec::new(), IMPORT_RUN, 0, 0);
        for record in store.scan(&space)? {
            let (bytes, value) = record?;
            let key = SessionLogKey::decode(&bytes);
            match key {
                Some(SessionLogKey { run, shard: COMPLETE, .. }) => complete = run,
                Some(SessionLogKey { run, shard: FINISHED, .. }) => {
                    finished.entry(run).or_default().push(codec::take(&mut &value[..]).unwrap_or_default())
                }
                Some(SessionLogKey { run, shard, .. }) => {
                    damaged += u32::from(!logs.entry((run, shard)).or_default().apply(&value))
                }
                None => damaged += 1,
            }
            last = key.map_or(last, |key| key.run);
            keys.push(bytes);
        }
        if damaged > 0 {
            tracing::error!(
                damaged,
                "some entries about stored sessions are damaged: messages or subscriptions may be missing"
            );
        }
        let finished = finished.remove(&complete).unwrap_or_default();
        let (finished_records, finished) = (finished.len() as u64, BTreeSet::from_iter(finished.into_iter().flatten()));
        let all = logs.into_iter().filter(|((run, _), _)| *run == complete).flat_map(|(_, log)| log.into_sessions());
        let mut sessions = Vec::from_iter(all.filter(|session| !finished.contains(session.client_id())));
        if shards > 1 {
            // Forget QoS 2 packet ids that await PUBREL: the publisher's session log may have the id of a message that had
            // not reached a subscriber's session log yet.
            sessions.iter_mut().for_each(StoredSession::forget_awaiting_pubrel_ids);
        }
        Ok(SessionLogs { space, disk, complete, last, keys, finished_records, sessions })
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
        let mut logs = SessionLogs::open(store, disk, 1).map_err(|error| error.to_string())?;
        if !logs.keys.is_empty() {
            return Err("This node has stored sessions already.".into());
        }
        ImportedSession::encode_all(sessions, now, |bytes| {
            logs.put(SessionLogKey { run: IMPORT_RUN, shard: 0, entry: logs.keys.len() as u64 }, bytes);
            sync(&logs.disk)
        })
    }

    /// True if the logs have a session that is still to be migrated.
    pub fn has_sessions(&self) -> bool {
        !self.sessions.is_empty()
    }

    /// True if an earlier start has begun the migration.
    pub(crate) fn has_begun(&self) -> bool {
        self.finished_records > 0
    }

    /// Records that no later start may restore these sessions, and waits until the disk has that.
    pub(crate) async fn record_finished(&mut self, ids: &[Arc<str>]) {
        let mut value = Vec::new();
        codec::put(&mut value, &Vec::from_iter(ids.iter().map(|id| &**id)));
        self.put(SessionLogKey { run: self.complete, shard: FINISHED, entry: self.finished_records }, value);
        self.finished_records += 1;
        let (done, synced) = oneshot::channel();
        self.disk.sync(Box::new(move || _ = done.send(())));
        _ = synced.await;
    }

    /// Deletes all records. The marker of an empty run is written first and removed last, so that a part of them never counts.
    pub(crate) fn delete(mut self) {
        if !self.keys.is_empty() {
            self.put(SessionLogKey { run: self.last + 1, shard: COMPLETE, entry: 0 }, Vec::new());
        }
        for key in std::mem::take(&mut self.keys) {
            self.write(Change::Remove { key });
        }
    }

    fn put(&mut self, key: SessionLogKey, value: Vec<u8>) {
        self.keys.push(key.encode());
        self.write(Change::Put { key: key.encode(), value: value.into() });
    }

    fn write(&self, change: Change) {
        self.disk.write(RecordWrite { space: self.space.clone(), change, done: None });
    }
}
