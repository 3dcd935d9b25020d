//! The checkpoints with which the subgroups of an ended log begin (decisions/replication.md#the-division-and-its-journals). Each subgroup continues
//! the journal of that log.

use std::cmp::Reverse;

use crate::blob::merge_extents;
use crate::id::{GroupId, ReplicaId};
use crate::journal::{CheckpointHeader, SnapshotHead};
use crate::ledger::ProposalLedger;
use crate::lineage::{Lineage, LogEnd, LogPrefix};
use crate::log::{Log, Replicas};
use crate::notes::JournalNotes;
use crate::{CheckpointStep, Image, LiveBlobSet};

/// The progress of a node toward the end of its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Open,
    /// The log has ended. This node has yet to apply the last entry, or to sync its journal.
    Pending,
    /// The replica has applied the last entry, and its journal is complete.
    Reached,
    /// The node lacked the last entry, and has dropped its state.
    Missed,
}

/// The state of an ended log, without that of its machine.
#[derive(Clone)]
pub struct Division {
    pub(crate) end: LogEnd,
    pub(crate) replica: ReplicaId,
    pub(crate) replicas: Replicas,
    pub(crate) ledger: ProposalLedger,
    pub(crate) notes: JournalNotes,
    pub(crate) address: u64,
    /// The journal records from this address on may still be read.
    pub(crate) kept: u64,
}

impl Division {
    pub fn end(&self) -> &LogEnd {
        &self.end
    }

    /// The end of the journal. The journal of each subgroup has to end at the same address.
    pub fn address(&self) -> u64 {
        self.address
    }

    /// The steps that write the first checkpoint of a subgroup, whose state is `image`.
    pub fn checkpoint<I: Image>(&self, subgroup: usize, image: I) -> impl Iterator<Item = CheckpointStep> + use<I> {
        debug_assert!(self.kept <= self.address, "a subgroup keeps only records that the journal has");
        let (mut image, mut live, before) = (Some(image), LiveBlobSet::default(), self.kept);
        let rest = std::iter::from_fn(move || {
            let piece = image.as_mut()?.next_piece(&mut live);
            image.take_if(|_| piece.is_none());
            let end = || CheckpointStep::End { before, live: merge_extents(live.extents()) };
            Some(piece.map_or_else(end, CheckpointStep::Piece))
        });
        std::iter::once(CheckpointStep::Begin(self.header(subgroup))).chain(rest)
    }

    fn header(&self, subgroup: usize) -> Vec<u8> {
        let (LogPrefix(undivided, (term, index)), voters) = (self.end.last, &self.replicas.voters);
        // The founder is the first to ask for votes, so the subgroups get different leaders.
        let founder = voters.get(subgroup % voters.len().max(1)).map_or(undivided.founder, |id| id.node());
        let group = GroupId { founded_at: Reverse(self.ledger.time.unix), founder, ..undivided };
        let head = SnapshotHead { group, index, term, replicas: self.replicas.clone(), ledger: self.ledger.clone() };
        let log = Log::empty_after(index, term, self.replicas.clone());
        let header = CheckpointHeader {
            lineage: Lineage { ancestors: vec![self.end.last], ..Lineage::default() },
            notes: self.notes.clone(),
            origin: Some(self.end.clone()),
            ..CheckpointHeader::new(self.address, head, self.replica, &log)
        };
        header.encode()
    }
}
