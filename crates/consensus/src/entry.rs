//! Applies a committed Raft log entry to the state machine, both during recovery and in normal operation.

use std::collections::VecDeque;
use std::iter::from_fn;
use std::ops::Range;

use raft::eraftpb::Entry;

use crate::codec::Raw;
use crate::id::GroupId;
use crate::journal::Journal;
use crate::ledger::{EntryHead, LogTime, Proposal, ProposalLedger};
use crate::log::Log;
use crate::{Effect, EntryInfo, JournaledBytes, Machine, NodeKey, codec};

pub(crate) struct EntryApplier<'a, M> {
    pub machine: &'a mut M,
    pub ledger: &'a mut ProposalLedger,
    pub log: &'a mut Log,
    pub journal: &'a mut Journal,
    pub out: &'a mut Vec<Effect>,
    pub own: Option<LocalProcess>,
    pub history: GroupId,
}

/// Identifies the current process of this node, in order to recognize its own proposals in Raft log entries.
#[derive(Clone, Copy)]
pub(crate) struct LocalProcess {
    pub node: NodeKey,
    pub run: u64,
    /// True once a proposal of this process is applied.
    pub has_begun: bool,
    /// True if another replica tells this node about the entries, and confirms its proposals.
    pub is_served: bool,
    /// The last term in which this process was the leader.
    pub term: u64,
}

/// The remaining work of a partly applied Raft log entry. The proposal ledger already counts all proposals of the entry.
pub(crate) struct ApplyProgress {
    position: EntryInfo,
    steps: VecDeque<ApplyStep>,
    /// The sequence number of this process's last proposal that has been applied so far.
    pub confirmed: Option<u64>,
}

enum ApplyStep {
    Lose(NodeKey, Option<u64>),
    /// Applies one proposal. `own` is the number of the proposal, if it comes from this process.
    Apply {
        node: NodeKey,
        seen: u64,
        bytes: Range<usize>,
        own: Option<u64>,
    },
}

impl<M: Machine> EntryApplier<'_, M> {
    /// Applies a whole entry, and returns [`ApplyProgress::confirmed`]. The state machine must have an unlimited work
    /// budget.
    pub fn apply(mut self, entry: &Entry) -> Option<u64> {
        let mut progress = self.begin(entry)?;
        assert!(self.resume(entry, &mut progress), "a machine without a limit does not pause");
        progress.confirmed
    }

    /// Begins to apply an entry. Returns `None` for the first entry of a leader, which is empty.
    pub fn begin(&mut self, entry: &Entry) -> Option<ApplyProgress> {
        let EntryApplier { machine, ledger, log, journal, own, history, .. } = self;
        let (EntryHead { time, lost, forgotten }, proposals) = parse(entry)?;
        let (mut proposals, mut steps) = (proposals.peekable(), VecDeque::new());
        ledger.time = LogTime { time: time.time.max(ledger.time.time), ..time };
        let position = EntryInfo {
            index: entry.index,
            time: ledger.time.time,
            unix: ledger.time.unix,
            own: own.filter(|own| own.has_begun && !own.is_served).map(|own| own.node),
            is_author: own.is_some_and(|own| own.term == entry.term),
            machine_version: proposals.peek().and_then(Proposal::machine_version).unwrap_or(0),
            new_blobs: journal.next_blob_address(),
            history: history.digest(),
        };
        let mut settled = proposals.peek().filter(|first| first.number == 0).map_or(&[][..], |first| first.bytes.0);
        if position.machine_version < machine.applied_version() {
            log.archive.withheld = entry.index;
        }
        machine.begin(position);
        for Proposal { node, run, number, seen, bytes: Raw(bytes) } in proposals.filter(|p| ledger.admit(p)) {
            steps.extend((number == 1).then_some(ApplyStep::Lose(node, None)));
            let start = JournaledBytes { bytes: &entry.data, address: 0 }.address_of(bytes) as usize;
            let own = own.filter(|own| (own.node, own.run) == (node, run) && !own.is_served).map(|_| number);
            steps.push_back(ApplyStep::Apply { node, seen, bytes: start..start + bytes.len(), own });
        }
        for node in lost.iter().chain(&forgotten) {
            ledger.origins.entry(*node).and_modify(|origin| origin.is_lost = true);
            steps.push_back(ApplyStep::Lose(*node, codec::take(&mut settled).flatten()));
        }
        ledger.origins.retain(|node, _| !forgotten.contains(node));
        Some(ApplyProgress { position, steps, confirmed: None })
    }

    /// Continues to apply an entry. Returns false if the work budget of the state machine ends first.
    pub fn resume(&mut self, entry: &Entry, ApplyProgress { position, steps, confirmed }: &mut ApplyProgress) -> bool {
        let EntryApplier { machine, log, journal, out, .. } = self;
        let data = log.location(entry.index).data;
        position.new_blobs = journal.next_blob_address();
        while let Some(step) = steps.front() {
            let is_done = match step {
                ApplyStep::Lose(node, settled) => machine.apply_node_loss(*node, *settled, *position),
                ApplyStep::Apply { node, seen, bytes, own } => {
                    if own.is_some() {
                        (position.own, *confirmed) = (Some(*node), *own);
                    }
                    let proposal =
                        JournaledBytes { bytes: &entry.data[bytes.clone()], address: data + bytes.start as u64 };
                    machine.apply(*node, *seen, proposal, *position)
                }
            };
            steps.pop_front_if(|_| is_done);
            if !steps.is_empty() && !machine.has_budget() {
                journal.append_blobs(machine.take_blobs(), out);
                return false;
            }
        }
        let is_done = machine.finish(*position);
        journal.append_blobs(machine.take_blobs(), out);
        is_done
    }
}

/// Makes the ledger of applied proposals accept the proposals of an entry, although earlier proposals were lost.
pub(crate) fn skip_proposal_gaps(entry: &Entry, ledger: &mut ProposalLedger) {
    let proposals: Vec<_> = parse(entry).into_iter().flat_map(|(_, proposals)| proposals).collect();
    proposals.iter().rev().for_each(|proposal| ledger.expect_next(proposal));
}

pub(crate) fn has_proposal(entry: &Entry, matches: impl Fn(&[u8]) -> bool) -> bool {
    let mut proposals = parse(entry).into_iter().flat_map(|(_, proposals)| proposals);
    proposals.any(|proposal| proposal.number > 0 && matches(proposal.bytes.0))
}

fn parse(entry: &Entry) -> Option<(EntryHead, impl Iterator<Item = Proposal<Raw<'_>>>)> {
    let mut bytes = &entry.data[..];
    Some((codec::take(&mut bytes)?, from_fn(move || codec::take(&mut bytes))))
}
