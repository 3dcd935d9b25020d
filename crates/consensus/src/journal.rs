//! The journal of a replica: numbered records that are only appended. A checkpoint is a `Begin`, pieces of an image, and an `End`.
//! Turns may lie between them. The last complete checkpoint and the turns behind its `Begin` are the replica.

use std::collections::VecDeque;
use std::ops::Range;

use raft::eraftpb::{Entry, HardState};
use serde::{Deserialize, Serialize};

use crate::codec::{self, Raw};
use crate::frame::RaftEntry;
use crate::id::{GroupId, ReplicaId};
use crate::ledger::Ledger;
use crate::log::{Log, Replicas};
use crate::{Effect, Machine};

/// A disk counts as stuck when a sync has taken so long.
const STUCK_MS: u64 = 2_000;
/// Entries with fewer bytes are quicker to copy than to share.
const SHARED_BYTES_MIN: usize = 512;

#[derive(Serialize, Deserialize)]
pub(crate) enum Record<'a> {
    Turn(#[serde(borrow)] Turn<'a>),
    /// With the entries that are not applied yet.
    Begin(Head, Turn<'a>),
    Piece(Raw<'a>),
    End,
}

/// The state of Raft, and new entries.
#[derive(Serialize, Deserialize)]
pub(crate) struct Turn<'a> {
    replica: ReplicaId,
    term: u64,
    vote: u64,
    commit: u64,
    #[serde(borrow)]
    entries: Vec<RaftEntry<'a>>,
}

impl<'a> Turn<'a> {
    pub fn new(replica: ReplicaId, state: &HardState, entries: impl Iterator<Item = &'a Entry>) -> Turn<'a> {
        let entries = entries.map(RaftEntry::from).collect();
        Turn { replica, term: state.term, vote: state.vote, commit: state.commit, entries }
    }
}

/// Everything that a checkpoint or a snapshot has beside the image of the machine.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Head {
    pub group: GroupId,
    /// Of the last entry that the image includes.
    pub index: u64,
    pub term: u64,
    pub replicas: Replicas,
    pub ledger: Ledger,
}

/// The writing side.
#[derive(Default)]
pub(crate) struct Journal {
    /// The records that exist.
    pub records: Range<u64>,
    /// The records before this one are on disk.
    synced: u64,
    /// Syncs under way, with the times at which they were asked for.
    syncs: VecDeque<(u64, u64)>,
    /// The `Begin` of the latest checkpoint.
    begin: u64,
    /// The records of a complete checkpoint that is not on disk yet. Older ones go when it is.
    unsynced_checkpoint: Option<Range<u64>>,
    /// Bytes of the latest image, and of the turns since it began.
    pub image_bytes: usize,
    pub turn_bytes: usize,
}

impl Journal {
    pub fn append(&mut self, record: &Record<'_>, out: &mut Vec<Effect>) {
        self.append_sharing(record, &[], out);
    }

    /// The same for a record that has these entries. Their data is not copied.
    pub fn append_sharing(&mut self, record: &Record<'_>, entries: &[Entry], out: &mut Vec<Effect>) {
        let shared = entries.iter().map(|entry| &entry.data).filter(|data| data.len() >= SHARED_BYTES_MIN);
        let (number, pieces) = (self.records.end, codec::encode_sharing(record, shared));
        self.count(number, record, pieces.iter().map(|piece| piece.len()).sum());
        self.records.end += 1;
        out.push(Effect::Append(number, pieces));
    }

    fn count(&mut self, number: u64, record: &Record<'_>, bytes: usize) {
        match record {
            Record::Turn(_) => self.turn_bytes += bytes,
            Record::Begin(..) => (self.begin, self.image_bytes, self.turn_bytes) = (number, 0, bytes),
            Record::Piece(_) => self.image_bytes += bytes,
            Record::End => self.unsynced_checkpoint = Some(self.begin..number + 1),
        }
    }

    /// Asks for a sync. Returns its number.
    pub fn sync(&mut self, now: u64, out: &mut Vec<Effect>) -> u64 {
        self.syncs.push_back((self.records.end, now));
        out.push(Effect::Sync(self.records.end));
        self.records.end
    }

    pub fn synced(&mut self, number: u64, out: &mut Vec<Effect>) {
        self.synced = self.synced.max(number);
        self.syncs.retain(|(sync, _)| *sync > number);
        if let Some(checkpoint) = self.unsynced_checkpoint.take_if(|records| records.end <= number) {
            self.trim(checkpoint.start, out);
        }
    }

    fn trim(&mut self, first: u64, out: &mut Vec<Effect>) {
        if first > self.records.start {
            out.push(Effect::Trim(first));
            self.records.start = first;
        }
    }

    /// Removes all records.
    pub fn clear(&mut self, out: &mut Vec<Effect>) {
        self.trim(self.records.end, out);
        *self = Journal { records: self.records.clone(), ..Journal::default() };
    }

    pub fn is_synced(&self, number: u64) -> bool {
        self.synced >= number
    }

    pub fn is_stuck(&self, now: u64) -> bool {
        self.syncs.front().is_some_and(|(_, since)| now >= since + STUCK_MS)
    }
}

/// A replica as its journal describes it.
pub(crate) struct Stored<L> {
    pub head: Head,
    pub replica: ReplicaId,
    pub log: Log,
    pub loader: L,
}

impl<L> Stored<L> {
    /// Returns false if the turn does not fit the earlier ones.
    fn add(&mut self, turn: &Turn<'_>) -> bool {
        let fits = turn.entries.iter().all(|entry| self.log.append(entry.into()));
        let commit = turn.commit.clamp(self.head.index, self.log.last());
        if fits {
            self.log.state = HardState { term: turn.term, vote: turn.vote, commit, ..HardState::default() };
            self.replica = turn.replica;
        }
        fits
    }
}

/// Reads the journal at a start.
pub struct Recovery<M: Machine> {
    pub(crate) machine: M,
    pub(crate) journal: Journal,
    pub(crate) complete: Option<Stored<M::Loader>>,
    begun: Option<Stored<M::Loader>>,
    /// Records are missing behind the complete checkpoint.
    pub(crate) is_damaged: bool,
    /// The last write was incomplete.
    pub(crate) is_torn: bool,
}

impl<M: Machine> Recovery<M> {
    /// `machine` is empty.
    pub fn new(machine: M) -> Recovery<M> {
        let journal = Journal::default();
        Recovery { machine, journal, complete: None, begun: None, is_damaged: false, is_torn: false }
    }

    /// Takes the next record that exists. Returns false if a later version has written it: the node must not start then.
    pub fn record(&mut self, number: u64, bytes: &[u8]) -> bool {
        if self.journal.records.is_empty() {
            self.journal.records.start = number;
        } else if self.journal.records.end != number {
            self.damaged();
        }
        self.journal.records.end = number + 1;
        let Some(record) = codec::decode(bytes) else {
            self.damaged();
            return bytes.first() <= Some(&crate::FORMAT);
        };
        self.journal.count(number, &record, bytes.len());
        match record {
            Record::Turn(turn) => {
                self.begun.take_if(|begun| !begun.add(&turn));
                self.is_damaged = self.is_damaged || self.complete.as_mut().is_none_or(|all| !all.add(&turn));
            }
            Record::Begin(head, turn) => {
                let log = Log::after(head.index, head.term, head.replicas.clone());
                let mut begun = Stored { head, replica: turn.replica, log, loader: self.machine.loader() };
                self.begun = begun.add(&turn).then_some(begun);
            }
            Record::Piece(piece) => drop(self.begun.take_if(|begun| !M::load(&mut begun.loader, piece.0))),
            Record::End => match self.begun.take() {
                Some(begun) => (self.complete, self.is_damaged) = (Some(begun), false),
                None => (self.journal.unsynced_checkpoint, self.is_damaged) = (None, true),
            },
        }
        true
    }

    /// Records may be missing behind those taken so far.
    fn damaged(&mut self) {
        (self.is_damaged, self.begun) = (true, None);
    }

    /// The last write is incomplete. A power cut does that, but so does damage to a write that was synced.
    pub fn torn(&mut self) {
        self.is_torn = true;
    }
}
