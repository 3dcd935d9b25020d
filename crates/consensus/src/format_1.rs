//! Converts a journal of format 1. That has numbered records, among which a checkpoint is a `Begin`, pieces of an image with all
//! bodies, and an `End`. Its last complete checkpoint and the turns behind the `Begin` are the replica.

use raft::eraftpb::Entry;
use serde::Deserialize;

use crate::codec::{self, Raw};
use crate::id::ReplicaId;
use crate::journal::{Head, Journal, Location, Opening, State, Turn};
use crate::log::Log;
use crate::{Checkpoint, Effect, Image, Live, Machine, Recovery, Written};

#[derive(Deserialize)]
enum Record<'a> {
    Turn(#[serde(borrow)] Turn<'a>),
    /// With the entries that are not applied yet.
    Begin(Head, Turn<'a>),
    Piece(Raw<'a>),
    End,
}

struct Stored {
    head: Head,
    replica: ReplicaId,
    log: Log,
    pieces: Vec<Vec<u8>>,
}

impl Stored {
    /// Returns false if the turn does not fit the earlier ones.
    fn add(&mut self, turn: &Turn<'_>) -> bool {
        self.replica = turn.state.replica;
        self.log.add(turn, std::iter::repeat(Location::default()))
    }
}

#[derive(Default)]
pub struct Conversion {
    next: Option<u64>,
    complete: Option<Stored>,
    begun: Option<Stored>,
    /// Records are missing behind the complete checkpoint.
    is_damaged: bool,
}

impl Conversion {
    /// Takes the next record that exists.
    pub fn record(&mut self, number: u64, bytes: &[u8]) {
        let record = codec::decode(bytes);
        if self.next.replace(number + 1).is_some_and(|next| next != number) || record.is_none() {
            (self.is_damaged, self.begun) = (true, None);
        }
        match record {
            Some(Record::Turn(turn)) => {
                self.begun.take_if(|begun| !begun.add(&turn));
                self.is_damaged = self.is_damaged || self.complete.as_mut().is_none_or(|all| !all.add(&turn));
            }
            Some(Record::Begin(head, turn)) => {
                let log = Log::after(head.index, head.term, head.replicas.clone());
                let mut begun = Stored { head, replica: turn.state.replica, log, pieces: Vec::new() };
                self.begun = begun.add(&turn).then_some(begun);
            }
            Some(Record::Piece(piece)) => {
                self.begun.iter_mut().for_each(|begun| begun.pieces.push(piece.0.into()))
            }
            Some(Record::End) => match self.begun.take() {
                Some(begun) => (self.complete, self.is_damaged) = (Some(begun), false),
                None => self.is_damaged = true,
            },
            None => {}
        }
    }

    /// True if a journal of format 2 may have entries that neither this one nor another node has.
    pub fn differs_from<M: Machine>(&self, other: &Recovery<M>) -> bool {
        other.stored.as_ref().is_some_and(|other| {
            other.log.replicas.voters == [other.replica]
                || self.complete.as_ref().is_none_or(|own| own.head.group != other.group)
        })
    }

    /// The records and the checkpoint of the same replica in format 2. `machine` is empty. `may_be_outdated`: the last write is
    /// incomplete, or the files are a copy. `None`: no checkpoint is intact.
    pub fn finish<M: Machine>(self, mut machine: M, may_be_outdated: bool) -> Option<Vec<Effect>> {
        let Stored { head, replica, log, pieces } = self.complete?;
        let has_others = log.replicas.all().count() > 1 || log.has_changes();
        // No node has this id, so the replica takes a new one.
        let replica = if self.is_damaged || (may_be_outdated && has_others) { ReplicaId(0) } else { replica };
        let (mut journal, mut loader, mut out) = (Journal::default(), machine.loader(), Vec::new());
        for piece in pieces {
            M::load_format_1(&mut loader, Written { bytes: &piece, address: journal.next_blob() })
                .then_some(())?;
            journal.append_blobs(piece, &mut out);
        }
        machine.install(loader);
        let empty = Log::after(head.index, head.term, head.replicas.clone());
        let opening = Opening::new(journal.end, head, replica, &empty).encode();
        let entries: Vec<Entry> = log.since(0).cloned().collect();
        for some in entries.chunks(1).chain([&[][..]]) {
            journal.append_turn(State::new(replica, &log.state), some, &mut out);
        }
        let mut image = machine.image();
        let pieces = std::iter::from_fn(|| image.next_piece(&mut Live::default())).map(Checkpoint::Piece);
        let end = Checkpoint::End { before: 0, live: Vec::new() };
        let steps = [Checkpoint::Begin(opening)].into_iter().chain(pieces).chain([end]);
        out.extend(steps.map(|step| Effect::Checkpoint(0, step)));
        Some(out)
    }
}
