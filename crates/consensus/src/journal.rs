//! The journal of a replica: numbered records that are only appended. A checkpoint is a `Begin`, pieces of an image, and an `End`.
//! Turns may lie between them. The last complete checkpoint and the turns behind its `Begin` are the replica.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;
use raft::eraftpb::{Entry, HardState};
use serde::{Deserialize, Serialize};

use crate::codec::{self, Raw};
use crate::frame::RaftEntry;
use crate::id::{GroupId, ReplicaId};
use crate::ledger::Ledger;
use crate::log::{Log, Replicas};
use crate::notes::Notes;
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

#[derive(Deserialize)]
struct Noted<'a>(#[serde(borrow)] Record<'a>, #[serde(deserialize_with = "codec::or_default")] Notes);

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
    /// Bytes of all turns so far.
    pub all_turn_bytes: usize,
    /// Bytes of the records before the latest `Begin`, until they go.
    earlier_bytes: usize,
}

impl Journal {
    pub fn append(&mut self, record: &Record<'_>, out: &mut Vec<Effect>) {
        self.append_sharing(record, &[], out);
    }

    /// The same with notes behind the record.
    pub fn append_noting(&mut self, record: &Record<'_>, notes: &Notes, out: &mut Vec<Effect>) {
        self.push(record, vec![codec::encode(&(record, notes)).into()], out);
    }

    /// The same for a record that has these entries. Their data is not copied.
    pub fn append_sharing(&mut self, record: &Record<'_>, entries: &[Entry], out: &mut Vec<Effect>) {
        let shared = entries.iter().map(|entry| &entry.data).filter(|data| data.len() >= SHARED_BYTES_MIN);
        self.push(record, codec::encode_sharing(record, shared), out);
    }

    fn push(&mut self, record: &Record<'_>, pieces: Vec<Bytes>, out: &mut Vec<Effect>) {
        let number = self.records.end;
        self.count(number, record, pieces.iter().map(|piece| piece.len()).sum());
        self.records.end += 1;
        out.push(Effect::Append(number, pieces));
    }

    fn count(&mut self, number: u64, record: &Record<'_>, bytes: usize) {
        match record {
            Record::Turn(_) => {
                self.turn_bytes += bytes;
                self.all_turn_bytes += bytes;
            }
            Record::Begin(..) => {
                self.earlier_bytes = self.bytes();
                (self.begin, self.image_bytes, self.turn_bytes) = (number, 0, bytes);
            }
            Record::Piece(_) => self.image_bytes += bytes,
            Record::End => self.unsynced_checkpoint = Some(self.begin..number + 1),
        }
    }

    /// Bytes of the records that exist.
    pub fn bytes(&self) -> usize {
        self.earlier_bytes + self.image_bytes + self.turn_bytes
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
            if checkpoint.start == self.begin {
                self.earlier_bytes = 0;
            }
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
    /// See [`Recovery::copied`].
    pub(crate) is_copy: bool,
    pub(crate) notes: Notes,
}

impl<M: Machine> Recovery<M> {
    /// `machine` is empty.
    pub fn new(machine: M) -> Recovery<M> {
        let (journal, complete, begun, is_damaged, is_torn, is_copy, notes) = Default::default();
        Recovery { machine, journal, complete, begun, is_damaged, is_torn, is_copy, notes }
    }

    /// Takes the next record that exists. Returns false if a later version has written it: the node must not start then.
    pub fn record(&mut self, number: u64, bytes: &[u8]) -> bool {
        if self.journal.records.is_empty() {
            self.journal.records.start = number;
        } else if self.journal.records.end != number {
            self.damaged();
        }
        self.journal.records.end = number + 1;
        let Some(Noted(record, notes)) = codec::decode(bytes) else {
            self.damaged();
            return bytes.first() <= Some(&crate::FORMAT);
        };
        self.journal.count(number, &record, bytes.len());
        // No moment has the time 0 since 1970.
        if notes.written.unix > 0 {
            self.notes = notes;
        }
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

    /// The files are not those that were written. If they are a backup, they lack entries that the replica has confirmed.
    pub fn copied(&mut self) {
        self.is_copy = true;
    }
}
