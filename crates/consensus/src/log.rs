//! The log as Raft reads it. The latest entries are in memory, and older ones in the [`Archive`].

use std::collections::{BTreeSet, VecDeque};

use raft::eraftpb::{ConfState, Entry, EntryType, HardState, Snapshot};
use raft::{GetEntriesContext, RaftState, Storage, StorageError};
use serde::{Deserialize, Serialize};

use crate::NodeKey;
use crate::archive::Archive;
use crate::id::ReplicaId;
use crate::journal::{EntryLocation, RaftRecord, StoredHardState};
use crate::plan::Change;

/// The replicas of a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Replicas {
    pub voters: Vec<ReplicaId>,
    pub learners: Vec<ReplicaId>,
}

impl Replicas {
    pub fn all(&self) -> impl Iterator<Item = ReplicaId> {
        self.voters.iter().chain(&self.learners).copied()
    }

    pub fn has_node(&self, node: NodeKey) -> bool {
        self.all().any(|id| id.node() == node)
    }

    /// True if there is a voter, and no id is 0 or occurs twice.
    pub fn are_valid(&self) -> bool {
        let mut seen = BTreeSet::from([ReplicaId(0)]);
        !self.voters.is_empty() && self.all().all(|id| seen.insert(id))
    }

    /// Applies a membership change as Raft does: a change that would remove the last voter is ignored.
    pub fn apply(&mut self, change: Change) {
        let (Change::Learner(id) | Change::Voter(id) | Change::Remove(id)) = change;
        if self.voters == [id] {
            return;
        }
        for (list, kind) in [(&mut self.voters, Change::Voter(id)), (&mut self.learners, Change::Learner(id))] {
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
    /// The index of the applied entries on disk.
    pub archive: Archive,
    /// The entries in memory, which follow the index `unloaded`, and their size in bytes.
    entries: VecDeque<(Entry, EntryLocation)>,
    unloaded: u64,
    bytes: u64,
    /// Ranges of archived entries that were read back from disk for lagging replicas.
    pub restored: Vec<Vec<Entry>>,
    /// The membership as of the last applied entry.
    pub replicas: Replicas,
    /// The Raft hard state as last written to the journal.
    pub state: HardState,
}

impl Log {
    /// An empty log that continues after a committed entry.
    pub fn empty_after(index: u64, term: u64, replicas: Replicas) -> Log {
        Log::new(Archive::empty_after(index, term), replicas)
    }

    pub fn new(archive: Archive, replicas: Replicas) -> Log {
        let state = HardState { term: archive.term(archive.last), commit: archive.last, ..HardState::default() };
        Log { unloaded: archive.last, archive, replicas, state, ..Log::default() }
    }

    pub fn last(&self) -> u64 {
        self.unloaded + self.entries.len() as u64
    }

    /// Appends an entry, and drops any entries from its index on. Returns false if it would leave a gap or replace an
    /// applied entry.
    pub fn append(&mut self, entry: Entry, at: EntryLocation) -> bool {
        if !(self.archive.last + 1..=self.last() + 1).contains(&entry.index) {
            return false;
        }
        while let Some((replaced, _)) = self.entries.pop_back_if(|(last, _)| last.index >= entry.index) {
            self.bytes -= entry_bytes(&replaced);
        }
        self.bytes += entry_bytes(&entry);
        self.entries.push_back((entry, at));
        true
    }

    /// Appends the entries and the hard state of a journal record. Returns false if they do not follow the earlier entries.
    pub fn append_record(&mut self, turn: &RaftRecord<'_>, locations: impl IntoIterator<Item = EntryLocation>) -> bool {
        let fits = turn.entries.iter().zip(locations).all(|(entry, at)| self.append(entry.into(), at));
        if fits {
            let StoredHardState { term, vote, commit, .. } = turn.state;
            let commit = commit.clamp(self.archive.last, self.last());
            self.state = HardState { term, vote, commit, ..HardState::default() };
        }
        fits
    }

    /// True if an entry in memory changes the replicas.
    pub fn has_membership_changes(&self) -> bool {
        self.entries_after(0).any(|entry| entry.entry_type != EntryType::EntryNormal)
    }

    /// The entries in memory after `index`.
    pub fn entries_after(&self, index: u64) -> impl DoubleEndedIterator<Item = &Entry> {
        self.located_entries_after(index).map(|(entry, _)| entry)
    }

    pub fn located_entries_after(&self, index: u64) -> impl DoubleEndedIterator<Item = &(Entry, EntryLocation)> {
        self.entries.range((index.saturating_sub(self.unloaded) as usize).min(self.entries.len())..)
    }

    /// The journal addresses of an entry that is in memory.
    pub fn location(&self, index: u64) -> EntryLocation {
        self.entries[(index - self.unloaded - 1) as usize].1
    }

    /// The address of the first entry.
    pub fn first_record(&self) -> Option<u64> {
        let unapplied = || self.located_entries_after(self.archive.last).next().map(|(_, at)| at.record);
        self.archive.record_range().map(|records| records.start).or_else(unapplied)
    }

    pub fn archive_up_to(&mut self, applied: u64, span_bytes: u64) {
        debug_assert!(self.unloaded <= self.archive.last, "an entry stays in memory until it is archived");
        for index in self.archive.last..applied {
            let (entry, at) = &self.entries[(index - self.unloaded) as usize];
            self.archive.push(entry, *at, span_bytes);
        }
    }

    /// Drops entries up to `applied` from memory if the archive has dropped them, or while memory holds more than `kept`
    /// bytes.
    pub fn unload(&mut self, applied: u64, kept: u64) {
        while (self.bytes > kept || self.unloaded < self.archive.base)
            && let Some((first, _)) = self.entries.pop_front_if(|(first, _)| first.index <= applied)
        {
            (self.bytes, self.unloaded) = (self.bytes - entry_bytes(&first), first.index);
        }
        debug_assert!(self.entries.is_empty() == (self.bytes == 0), "the size counts the entries in memory");
    }

    /// True if the entry with this index is only on disk, and not in memory.
    pub fn is_unloaded(&self, index: u64) -> bool {
        (self.archive.base + 1..=self.unloaded).contains(&index)
    }

    /// The entries from `index` on that were read from disk for other replicas.
    pub fn restored_from(&self, index: u64) -> Option<&[Entry]> {
        self.restored.iter().find_map(|span| span_entries_from(span, index))
    }
}

/// The entries of a span from `index` on, or `None` if the span does not have that entry.
pub(crate) fn span_entries_from(span: &[Entry], index: u64) -> Option<&[Entry]> {
    span.get(index.checked_sub(span.first()?.index)? as usize..).filter(|rest| !rest.is_empty())
}

fn entry_bytes(entry: &Entry) -> u64 {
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
            bytes += entry_bytes(entry);
            entry.index < high && (entry.index == low || bytes <= max)
        };
        if self.is_unloaded(low) {
            let restored = self.restored_from(low).ok_or(StorageError::LogTemporarilyUnavailable)?;
            return Ok(restored.iter().take_while(fits).cloned().collect());
        }
        Ok(self.entries_after(low - 1).take_while(fits).cloned().collect())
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
