//! The log as Raft reads it. The latest entries are in memory, and older ones in the [`Archive`].

use std::collections::VecDeque;

use raft::eraftpb::{ConfState, Entry, EntryType, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};
use serde::{Deserialize, Serialize};

use crate::archive::Archive;
use crate::id::ReplicaId;
use crate::journal::{Location, State, Turn};
use crate::plan::Change;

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

    /// Does what Raft does with a change: it refuses to take the last vote.
    pub fn apply(&mut self, change: Change) {
        let (Change::Learner(id) | Change::Voter(id) | Change::Remove(id)) = change;
        if self.voters == [id] {
            return;
        }
        for (list, kind) in [(&mut self.voters, Change::Voter(id)), (&mut self.learners, Change::Learner(id))]
        {
            list.retain(|other| *other != id);
            list.extend((change == kind).then_some(id));
            list.sort_unstable();
        }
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
    /// The entries that are applied.
    pub archive: Archive,
    /// The entries behind the index `unloaded`, and their bytes.
    entries: VecDeque<(Entry, Location)>,
    unloaded: u64,
    bytes: u64,
    /// Spans of the archive that were read for other replicas.
    pub restored: Vec<Vec<Entry>>,
    /// As of the last entry that was applied.
    pub replicas: Replicas,
    /// As last written to the journal.
    pub state: HardState,
}

impl Log {
    /// A log that goes on behind a committed entry.
    pub fn after(index: u64, term: u64, replicas: Replicas) -> Log {
        Log::new(Archive::after(index, term), replicas)
    }

    pub fn new(archive: Archive, replicas: Replicas) -> Log {
        let state =
            HardState { term: archive.term(archive.last), commit: archive.last, ..HardState::default() };
        Log { unloaded: archive.last, archive, replicas, state, ..Log::default() }
    }

    pub fn last(&self) -> u64 {
        self.unloaded + self.entries.len() as u64
    }

    /// Adds an entry in place of those from its index on. Returns false if it does not fit.
    pub fn append(&mut self, entry: Entry, at: Location) -> bool {
        if !(self.archive.last + 1..=self.last() + 1).contains(&entry.index) {
            return false;
        }
        while let Some((replaced, _)) = self.entries.pop_back_if(|(last, _)| last.index >= entry.index) {
            self.bytes -= size(&replaced);
        }
        self.bytes += size(&entry);
        self.entries.push_back((entry, at));
        true
    }

    /// The same for a turn from the journal.
    pub fn add(&mut self, turn: &Turn<'_>, locations: impl IntoIterator<Item = Location>) -> bool {
        let fits = turn.entries.iter().zip(locations).all(|(entry, at)| self.append(entry.into(), at));
        if fits {
            let State { term, vote, commit, .. } = turn.state;
            let commit = commit.clamp(self.archive.last, self.last());
            self.state = HardState { term, vote, commit, ..HardState::default() };
        }
        fits
    }

    /// True if an entry in memory changes the replicas.
    pub fn has_changes(&self) -> bool {
        self.since(0).any(|entry| entry.entry_type != EntryType::EntryNormal)
    }

    /// The entries in memory behind an index.
    pub fn since(&self, index: u64) -> impl DoubleEndedIterator<Item = &Entry> {
        self.located_since(index).map(|(entry, _)| entry)
    }

    pub fn located_since(&self, index: u64) -> impl DoubleEndedIterator<Item = &(Entry, Location)> {
        self.entries.range((index.saturating_sub(self.unloaded) as usize).min(self.entries.len())..)
    }

    /// Of an entry in memory.
    pub fn location(&self, index: u64) -> Location {
        self.entries[(index - self.unloaded - 1) as usize].1
    }

    /// The address of the first entry.
    pub fn first_record(&self) -> Option<u64> {
        let unapplied = || self.located_since(self.archive.last).next().map(|(_, at)| at.record);
        self.archive.records().map(|records| records.start).or_else(unapplied)
    }

    pub fn archive_up_to(&mut self, applied: u64, span_bytes: u64) {
        for index in self.archive.last..applied {
            let (entry, at) = &self.entries[(index - self.unloaded) as usize];
            self.archive.push(entry, *at, span_bytes);
        }
    }

    /// Drops entries up to `applied` from memory: those that the archive has forgotten, and others while all have more bytes than `kept`.
    pub fn unload(&mut self, applied: u64, kept: u64) {
        while (self.bytes > kept || self.unloaded < self.archive.base)
            && let Some((first, _)) = self.entries.pop_front_if(|(first, _)| first.index <= applied)
        {
            (self.bytes, self.unloaded) = (self.bytes - size(&first), first.index);
        }
    }

    /// True if only the archive has an entry.
    pub fn is_unloaded(&self, index: u64) -> bool {
        (self.archive.base + 1..=self.unloaded).contains(&index)
    }

    /// The restored entries from an index on.
    pub fn restored_from(&self, index: u64) -> Option<&[Entry]> {
        self.restored.iter().find_map(|span| rest_of(span, index))
    }
}

/// `None` if the span does not have the entry.
pub(crate) fn rest_of(span: &[Entry], index: u64) -> Option<&[Entry]> {
    span.get(index.checked_sub(span.first()?.index)? as usize..).filter(|rest| !rest.is_empty())
}

fn size(entry: &Entry) -> u64 {
    (size_of::<Entry>() + entry.data.len()) as u64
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
        if low <= self.archive.base {
            return Err(StorageError::Compacted.into());
        }
        let (max, mut bytes) = (max_size.into().unwrap_or(u64::MAX), 0);
        let fits = |entry: &&Entry| {
            bytes += size(entry);
            entry.index < high && (entry.index == low || bytes <= max)
        };
        if self.is_unloaded(low) {
            let restored = self.restored_from(low).ok_or(StorageError::LogTemporarilyUnavailable)?;
            return Ok(restored.iter().take_while(fits).cloned().collect());
        }
        Ok(self.since(low - 1).take_while(fits).cloned().collect())
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        match index.checked_sub(self.unloaded + 1) {
            _ if index < self.archive.base => Err(StorageError::Compacted.into()),
            None => Ok(self.archive.term(index)),
            Some(n) => Ok(self.entries.get(n as usize).ok_or(StorageError::Unavailable)?.0.term),
        }
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.archive.base + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last())
    }

    /// Snapshots are too large for one message: `group/snapshots.rs` sends them.
    fn snapshot(&self, _: u64, _: u64) -> raft::Result<Snapshot> {
        Err(StorageError::SnapshotTemporarilyUnavailable.into())
    }
}
