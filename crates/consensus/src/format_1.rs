//! Converts a journal of format 1, which has numbered records. A checkpoint there is a `Begin`, the pieces of an image with
//! all message bodies, and an `End`. The replica is the last complete checkpoint plus the Raft writes after its `Begin`.

use raft::eraftpb::Entry;
use serde::Deserialize;

use crate::codec::{self, Raw};
use crate::id::ReplicaId;
use crate::journal::{CheckpointHeader, EntryLocation, Journal, RaftRecord, SnapshotHead, StoredHardState};
use crate::log::Log;
use crate::{CheckpointStep, Effect, Image, JournaledBytes, LiveBlobSet, Machine, Recovery};

#[derive(Deserialize)]
enum Format1Record<'a> {
    Turn(#[serde(borrow)] RaftRecord<'a>),
    /// The start of a checkpoint, with the entries that are not applied yet.
    Begin(SnapshotHead, RaftRecord<'a>),
    Piece(Raw<'a>),
    End,
}

struct Format1Replica {
    head: SnapshotHead,
    replica: ReplicaId,
    log: Log,
    pieces: Vec<Vec<u8>>,
}

impl Format1Replica {
    /// Adds the entries of one Raft write. Returns false if they do not follow the earlier entries.
    fn add(&mut self, turn: &RaftRecord<'_>) -> bool {
        self.replica = turn.state.replica;
        self.log.append_record(turn, std::iter::repeat(EntryLocation::default()))
    }
}

#[derive(Default)]
pub struct Format1Converter {
    next: Option<u64>,
    complete: Option<Format1Replica>,
    begun: Option<Format1Replica>,
    /// True if records are missing after the last complete checkpoint.
    is_damaged: bool,
}

impl Format1Converter {
    /// Adds the next record that was found in the old journal.
    pub fn add_record(&mut self, number: u64, bytes: &[u8]) {
        let record = codec::decode(bytes);
        if self.next.replace(number + 1).is_some_and(|next| next != number) || record.is_none() {
            (self.is_damaged, self.begun) = (true, None);
        }
        match record {
            Some(Format1Record::Turn(turn)) => {
                self.begun.take_if(|begun| !begun.add(&turn));
                self.is_damaged = self.is_damaged || self.complete.as_mut().is_none_or(|all| !all.add(&turn));
            }
            Some(Format1Record::Begin(head, turn)) => {
                let log = Log::empty_after(head.index, head.term, head.replicas.clone());
                let mut begun = Format1Replica { head, replica: turn.state.replica, log, pieces: Vec::new() };
                self.begun = begun.add(&turn).then_some(begun);
            }
            Some(Format1Record::Piece(piece)) => {
                self.begun.iter_mut().for_each(|begun| begun.pieces.push(piece.0.into()))
            }
            Some(Format1Record::End) => match self.begun.take() {
                Some(begun) => (self.complete, self.is_damaged) = (Some(begun), false),
                None => self.is_damaged = true,
            },
            None => {}
        }
    }

    /// True if `other`, a journal in the new format 2, may have entries that neither this old journal nor another node has.
    pub fn differs_from<M: Machine>(&self, other: &Recovery<M>) -> bool {
        other.stored.as_ref().is_some_and(|other| {
            other.log.replicas.voters == [other.replica]
                || self.complete.as_ref().is_none_or(|own| own.head.group != other.group)
        })
    }

    /// Returns the writes that store the same replica in format 2, or `None` if no checkpoint is intact. `machine` must be
    /// empty. `may_be_outdated` means that the last write is incomplete, or that the files are a copy.
    pub fn finish<M: Machine>(self, mut machine: M, may_be_outdated: bool) -> Option<Vec<Effect>> {
        let Format1Replica { head, replica, log, pieces } = self.complete?;
        let has_others = log.replicas.all().count() > 1 || log.has_membership_changes();
        // No node has the replica id 0, so a damaged or outdated replica takes a new id at its start.
        let replica = if self.is_damaged || (may_be_outdated && has_others) { ReplicaId(0) } else { replica };
        let (mut journal, mut loader, mut out) = (Journal::default(), machine.loader(), Vec::new());
        for piece in pieces {
            M::load_format_1(&mut loader, JournaledBytes { bytes: &piece, address: journal.next_blob_address() })
                .then_some(())?;
            journal.append_blobs(piece, &mut out);
        }
        machine.install(loader);
        let empty = Log::empty_after(head.index, head.term, head.replicas.clone());
        let opening = CheckpointHeader::new(journal.end, head, replica, &empty).encode();
        let entries: Vec<Entry> = log.entries_after(0).cloned().collect();
        for some in entries.chunks(1).chain([&[][..]]) {
            journal.append_raft_record(StoredHardState::new(replica, &log.state), some, &mut out);
        }
        let mut image = machine.image();
        let pieces = std::iter::from_fn(|| image.next_piece(&mut LiveBlobSet::default())).map(CheckpointStep::Piece);
        let end = CheckpointStep::End { before: 0, live: Vec::new() };
        let steps = [CheckpointStep::Begin(opening)].into_iter().chain(pieces).chain([end]);
        out.extend(steps.map(|step| Effect::Checkpoint(0, step)));
        Some(out)
    }
}
