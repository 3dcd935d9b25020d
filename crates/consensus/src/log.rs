//! The latest entries in memory, where Raft reads them. The journal is only read at a start.

use std::collections::VecDeque;

use raft::eraftpb::{ConfState, Entry, EntryType, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};
use serde::{Deserialize, Serialize};

use crate::id::ReplicaId;

/// The replicas of a group.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Replicas {
    pub voters: Vec<ReplicaId>,
    pub learners: Vec<ReplicaId>,
}

impl Replicas {
    pub fn all(&self) -> impl Iterator<Item = ReplicaId> {
        self.voters.iter().chain(&self.learners).copied()
    }

    pub fn to_raft(&self) -> ConfState {
        ConfState::from((self.voters.iter().map(|id| id.0), self.learners.iter().map(|id| id.0)))
    }

    pub fn from_raft(state: &ConfState) -> Replicas {
        let [voters, learners] = [&state.voters, &state.learners].map(|ids| {
            let mut ids: Vec<ReplicaId> = ids.iter().copied().map(ReplicaId).collect();
            ids.sort_unstable();
            ids
        });
        Replicas { voters, learners }
    }
}

#[derive(Clone, Default)]
pub(crate) struct Log {
    /// Index and term of the entry before the first one.
    base: (u64, u64),
    entries: VecDeque<Entry>,
    bytes: usize,
    /// As of the last entry that was applied.
    pub replicas: Replicas,
    /// As last written to the journal.
    pub state: HardState,
}

impl Log {
    /// A log that goes on behind a committed entry.
    pub fn after(index: u64, term: u64, replicas: Replicas) -> Log {
        let state = HardState { term, commit: index, ..HardState::default() };
        Log { base: (index, term), replicas, state, ..Log::default() }
    }

    pub fn last(&self) -> u64 {
        self.base.0 + self.entries.len() as u64
    }

    /// Adds an entry in place of those from its index on. Returns false if it does not fit.
    pub fn append(&mut self, entry: Entry) -> bool {
        if !(self.base.0 + 1..=self.last() + 1).contains(&entry.index) {
            return false;
        }
        while let Some(replaced) = self.entries.pop_back_if(|last| last.index >= entry.index) {
            self.bytes -= size(&replaced);
        }
        self.bytes += size(&entry);
        self.entries.push_back(entry);
        true
    }

    /// True if an entry changes the replicas.
    pub fn has_changes(&self) -> bool {
        self.entries.iter().any(|entry| entry.entry_type != EntryType::EntryNormal)
    }

    /// The entries behind an index.
    pub fn since(&self, index: u64) -> impl DoubleEndedIterator<Item = &Entry> {
        self.entries.range((index.saturating_sub(self.base.0) as usize).min(self.entries.len())..)
    }

    /// Drops entries up to `applied` while all have more bytes than `kept`.
    pub fn trim(&mut self, applied: u64, kept: usize) {
        while self.bytes > kept
            && let Some(first) = self.entries.pop_front_if(|first| first.index <= applied)
        {
            self.bytes -= size(&first);
            self.base = (first.index, first.term);
        }
    }
}

fn size(entry: &Entry) -> usize {
    size_of::<Entry>() + entry.data.len()
}

impl Storage for Log {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.state.clone(), self.replicas.to_raft()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        _: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.base.0 {
            return Err(StorageError::Compacted.into());
        }
        let (max, mut bytes) = (max_size.into().unwrap_or(u64::MAX), 0);
        let fits = |entry: &&Entry| {
            bytes += size(entry) as u64;
            entry.index < high && (entry.index == low || bytes <= max)
        };
        Ok(self.since(low - 1).take_while(fits).cloned().collect())
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        match index.checked_sub(self.base.0) {
            None => Err(StorageError::Compacted.into()),
            Some(0) => Ok(self.base.1),
            Some(n) => Ok(self.entries.get(n as usize - 1).ok_or(StorageError::Unavailable)?.term),
        }
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.base.0 + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last())
    }

    /// Snapshots are too large for one message: `group/snapshots.rs` sends them.
    fn snapshot(&self, _: u64, _: u64) -> raft::Result<Snapshot> {
        Err(StorageError::SnapshotTemporarilyUnavailable.into())
    }
}
