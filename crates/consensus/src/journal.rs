//! The journal of a replica, in format 2 (decisions/replication.md#queued-messages-stay-in-the-journal): append-only records, and a separate
//! checkpoint. A replica consists of the checkpoint, the blobs that it names, and the records after its address. `recovery.rs` reads them.

use std::collections::VecDeque;

use bytes::Bytes;
use raft::eraftpb::{Entry, HardState};
use serde::{Deserialize, Serialize};

use crate::archive::Archive;
use crate::frame::RaftEntry;
use crate::id::{GroupId, ReplicaId};
use crate::ledger::ProposalLedger;
use crate::lineage::{Lineage, LogEnd, UncommittedTail, Usage};
use crate::log::{Log, Replicas};
use crate::notes::JournalNotes;
use crate::timing::{QUIET_MS, STUCK_MS, TIMES_FRESH_MS};
use crate::{Effect, codec};

/// The first byte of a checkpoint.
pub(crate) const FORMAT: u8 = 2;
/// Size of the header before the bytes of a record. The driver stores the length and the checksum there.
pub const RECORD_HEADER_BYTES: u64 = 20;
/// Record types, stored in the first byte of a record: a [`RaftRecord`] with optional [`JournalNotes`], blobs outside any
/// entry, or the [`Usage::Served`] marker, which earlier versions skip.
pub(crate) const TURN: u8 = 0;
const BLOBS: u8 = 1;
pub(crate) const USED: u8 = 2;
/// Minimum size of an entry that is written by reference. Smaller entries are faster to copy.
const SHARED_BYTES_MIN: usize = 512;

/// One Raft write to the journal: the hard state, and new entries.
#[derive(Serialize, Deserialize)]
pub(crate) struct RaftRecord<'a> {
    pub state: StoredHardState,
    #[serde(borrow)]
    pub entries: Vec<RaftEntry<'a>>,
}

impl<'a> RaftRecord<'a> {
    /// Decodes a Raft record and its optional notes. Returns `None` for other record types.
    pub fn decode(record: &'a [u8]) -> Option<(RaftRecord<'a>, Option<JournalNotes>)> {
        let mut bytes = record.strip_prefix(&[TURN])?;
        Some((codec::take(&mut bytes)?, codec::take(&mut bytes)))
    }
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct StoredHardState {
    pub replica: ReplicaId,
    pub term: u64,
    pub vote: u64,
    pub commit: u64,
}

impl StoredHardState {
    pub fn new(replica: ReplicaId, &HardState { term, vote, commit, .. }: &HardState) -> StoredHardState {
        StoredHardState { replica, term, vote, commit }
    }
}

/// The addresses of an entry: of its record, of the next record, and of its data.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct EntryLocation {
    pub record: u64,
    pub end: u64,
    pub data: u64,
}

/// The metadata of a snapshot: everything except the image of the state machine.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct SnapshotHead {
    pub group: GroupId,
    /// Index and term of the last entry that the image includes.
    pub index: u64,
    pub term: u64,
    pub replicas: Replicas,
    pub ledger: ProposalLedger,
}

/// The first piece of a checkpoint. The pieces of the image follow.
#[derive(Serialize, Deserialize)]
pub(crate) struct CheckpointHeader<'a> {
    /// The address of the first record that is later than the checkpoint.
    pub address: u64,
    pub head: SnapshotHead,
    pub lineage: Lineage,
    pub notes: JournalNotes,
    pub archive: Archive,
    /// The Raft hard state, with the entries that are not applied yet.
    #[serde(borrow)]
    pub turn: RaftRecord<'a>,
    pub locations: Vec<EntryLocation>,
    #[serde(deserialize_with = "codec::or_default")]
    pub usage: Usage,
    /// The end of the log of which this group is a subgroup.
    #[serde(deserialize_with = "codec::or_default")]
    pub origin: Option<LogEnd>,
    #[serde(deserialize_with = "codec::or_default")]
    pub tail: UncommittedTail,
}

impl<'a> CheckpointHeader<'a> {
    pub fn new(address: u64, head: SnapshotHead, replica: ReplicaId, log: &'a Log) -> CheckpointHeader<'a> {
        let (entries, locations) =
            log.located_entries_after(head.index).map(|(e, at)| (RaftEntry::from(e), *at)).unzip();
        let (turn, (lineage, notes, usage, origin, tail)) =
            (RaftRecord { state: StoredHardState::new(replica, &log.state), entries }, Default::default());
        let archive = log.archive.clone();
        CheckpointHeader { address, head, lineage, notes, archive, turn, locations, usage, origin, tail }
    }

    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![FORMAT];
        codec::put(&mut bytes, self);
        bytes
    }
}

/// The write side of the journal: assigns addresses, and tracks disk syncs.
#[derive(Default)]
pub(crate) struct Journal {
    /// The address of the next record.
    pub end: u64,
    /// True if the journal has records or a checkpoint.
    pub is_used: bool,
    /// The records before this address are on disk.
    synced: u64,
    /// Pending syncs: the address of each, and the time at which it was requested.
    syncs: VecDeque<(u64, u64)>,
    /// The start time of a sync that has ended since the last turn.
    ended: Option<u64>,
    /// The time at which the last sync ended, and the durations of the last syncs in milliseconds.
    progress_at: u64,
    times: [Option<u64>; 4],
    tickets: u64,
}

impl Journal {
    pub fn ending_at(end: u64) -> Journal {
        Journal { end, is_used: end > 0, ..Journal::default() }
    }

    /// Writes a [`RaftRecord`] without copying large entries. Returns the locations of the entries.
    pub fn append_raft_record(
        &mut self,
        state: StoredHardState,
        entries: &[Entry],
        out: &mut Vec<Effect>,
    ) -> Vec<EntryLocation> {
        debug_assert!(entries.is_sorted_by(|a, b| a.index + 1 == b.index), "the entries of a record have no gaps");
        let (record, mut pieces, mut open) = (self.end, Vec::new(), Vec::with_capacity(128));
        let (mut open_at, mut locations) = (record + RECORD_HEADER_BYTES, Vec::with_capacity(entries.len()));
        codec::put(&mut open, &(TURN, state, entries.len()));
        for entry in entries {
            let RaftEntry { index, term, is_change, data } = entry.into();
            codec::put(&mut open, &(index, term, is_change, data.0.len()));
            locations.push(EntryLocation { record, end: 0, data: open_at + open.len() as u64 });
            if is_change || data.0.len() < SHARED_BYTES_MIN {
                open.extend_from_slice(data.0);
            } else {
                open_at += (open.len() + data.0.len()) as u64;
                pieces.extend([std::mem::take(&mut open).into(), entry.data.clone()]);
            }
        }
        pieces.push(open.into());
        self.push(pieces, out);
        locations.iter_mut().for_each(|location| location.end = self.end);
        locations
    }

    pub fn append_notes(&mut self, state: StoredHardState, notes: &JournalNotes, out: &mut Vec<Effect>) {
        let mut record = vec![TURN];
        codec::put(&mut record, &(RaftRecord { state, entries: Vec::new() }, notes));
        self.push(vec![record.into()], out);
    }

    pub fn append_history_used_marker(&mut self, out: &mut Vec<Effect>) {
        self.push(vec![Bytes::from_static(&[USED])], out);
    }

    /// The address that the bytes of the next [`Journal::append_blobs`] get.
    pub fn next_blob_address(&self) -> u64 {
        self.end + RECORD_HEADER_BYTES + 1
    }

    pub fn append_blobs(&mut self, bytes: Vec<u8>, out: &mut Vec<Effect>) {
        if !bytes.is_empty() {
            self.push(vec![Bytes::from_static(&[BLOBS]), bytes.into()], out);
        }
    }

    fn push(&mut self, pieces: Vec<Bytes>, out: &mut Vec<Effect>) {
        let address = self.end;
        self.end += RECORD_HEADER_BYTES + pieces.iter().map(|piece| piece.len() as u64).sum::<u64>();
        self.is_used = true;
        out.push(Effect::Append(address, pieces));
    }

    /// Asks for a sync. Returns the address up to which it reaches.
    pub fn sync(&mut self, now: u64, out: &mut Vec<Effect>) -> u64 {
        self.syncs.push_back((self.end, now));
        out.push(Effect::Sync(self.end));
        self.end
    }

    /// Asks for a sync, unless an earlier sync already covers `address`.
    pub fn sync_up_to(&mut self, address: u64, now: u64, out: &mut Vec<Effect>) {
        debug_assert!(address <= self.end, "a sync covers only written records");
        if self.syncs.back().map_or(self.synced, |(last, _)| *last) < address {
            self.sync(now, out);
        }
    }

    pub fn mark_synced(&mut self, address: u64) {
        debug_assert!(address <= self.end, "the driver confirms only syncs of this journal");
        self.synced = self.synced.max(address);
        if let Some((_, since)) = self.syncs.front().filter(|(sync, _)| *sync <= address) {
            self.ended.get_or_insert(self.progress_at.max(*since));
        }
        self.syncs.retain(|(sync, _)| *sync > address);
    }

    /// Records the duration of a sync that has ended. Called in each turn.
    pub fn record_sync_duration(&mut self, now: u64) {
        if let Some(began) = self.ended.take() {
            (self.times[0], self.progress_at) = (Some(now.saturating_sub(began)), now);
            self.times.rotate_left(1);
        }
    }

    /// The shortest and the longest time of the last syncs.
    pub fn sync_times(&self, now: u64) -> Option<(u64, u64)> {
        let (shortest, longest) = self.times.into_iter().min().flatten().zip(self.times.into_iter().max().flatten())?;
        (now < self.progress_at + TIMES_FRESH_MS).then_some((shortest, longest))
    }

    /// Returns a new request id, with which the driver answers an effect.
    pub fn next_ticket(&mut self) -> u64 {
        self.tickets += 1;
        self.tickets
    }

    pub fn is_synced(&self, address: u64) -> bool {
        self.synced >= address
    }

    pub fn is_quiet(&self, now: u64) -> bool {
        self.syncs.is_empty() && now >= self.progress_at + QUIET_MS
    }

    pub fn is_stuck(&self, now: u64) -> bool {
        let last_end = if self.ended.is_some() { now } else { self.progress_at };
        self.syncs.front().is_some_and(|&(_, since)| now >= last_end.clamp(since, since + STUCK_MS) + STUCK_MS)
    }
}
