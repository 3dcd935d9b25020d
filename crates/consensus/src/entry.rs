//! A committed entry on its way into the machine, at a start and afterwards.

use std::collections::VecDeque;
use std::iter::from_fn;
use std::ops::Range;

use raft::eraftpb::Entry;

use crate::codec::Raw;
use crate::journal::Journal;
use crate::ledger::{EntryHead, Ledger, LogTime, Proposal};
use crate::log::Log;
use crate::{Effect, Machine, NodeKey, Position, Written, codec};

pub(crate) struct Applier<'a, M> {
    pub machine: &'a mut M,
    pub ledger: &'a mut Ledger,
    pub log: &'a mut Log,
    pub journal: &'a mut Journal,
    pub out: &'a mut Vec<Effect>,
    pub own: Option<Process>,
}

/// The running process of this node.
#[derive(Clone, Copy)]
pub(crate) struct Process {
    pub node: NodeKey,
    pub run: u64,
    /// One of its proposals is applied.
    pub has_begun: bool,
    /// The last term in which it has led.
    pub term: u64,
}

/// The rest of an entry that the machine has begun. The ledger has all of it already.
pub(crate) struct Progress {
    position: Position,
    steps: VecDeque<Step>,
    /// The number of the last proposal of this process so far.
    pub confirmed: Option<u64>,
}

enum Step {
    Lose(NodeKey, Option<u64>),
    /// `own` is its number, if it is from this process.
    Apply {
        node: NodeKey,
        seen: u64,
        bytes: Range<usize>,
        own: Option<u64>,
    },
}

impl<M: Machine> Applier<'_, M> {
    /// Applies a whole entry, and returns [`Progress::confirmed`]. The machine must have no limit.
    pub fn apply(mut self, entry: &Entry) -> Option<u64> {
        let mut progress = self.begin(entry)?;
        assert!(self.resume(entry, &mut progress), "a machine without a limit does not pause");
        progress.confirmed
    }

    /// `None` for the first entry of a leader, which is empty.
    pub fn begin(&mut self, entry: &Entry) -> Option<Progress> {
        let Applier { machine, ledger, log, journal, own, .. } = self;
        let (EntryHead { time, lost, forgotten }, proposals) = parse(entry)?;
        let (mut proposals, mut steps) = (proposals.peekable(), VecDeque::new());
        ledger.time = LogTime { time: time.time.max(ledger.time.time), ..time };
        let position = Position {
            index: entry.index,
            time: ledger.time.time,
            unix: ledger.time.unix,
            own: own.filter(|own| own.has_begun).map(|own| own.node),
            is_author: own.is_some_and(|own| own.term == entry.term),
            rules: proposals.peek().and_then(Proposal::named_rules).unwrap_or(0),
            new_blobs: journal.next_blob(),
        };
        let mut settled =
            proposals.peek().filter(|first| first.number == 0).map_or(&[][..], |first| first.bytes.0);
        if position.rules < machine.rules() {
            log.archive.withheld = entry.index;
        }
        machine.begin(position);
        for Proposal { node, run, number, seen, bytes: Raw(bytes) } in proposals.filter(|p| ledger.admit(p)) {
            steps.extend((number == 1).then_some(Step::Lose(node, None)));
            let start = Written { bytes: &entry.data, address: 0 }.address_of(bytes) as usize;
            let own = own.filter(|own| (own.node, own.run) == (node, run)).map(|_| number);
            steps.push_back(Step::Apply { node, seen, bytes: start..start + bytes.len(), own });
        }
        for node in lost.iter().chain(&forgotten) {
            ledger.origins.entry(*node).and_modify(|origin| origin.is_lost = true);
            steps.push_back(Step::Lose(*node, codec::take(&mut settled).flatten()));
        }
        ledger.origins.retain(|node, _| !forgotten.contains(node));
        Some(Progress { position, steps, confirmed: None })
    }

    /// Returns false if the budget of the machine has ended before the entry.
    pub fn resume(&mut self, entry: &Entry, Progress { position, steps, confirmed }: &mut Progress) -> bool {
        let Applier { machine, log, journal, out, .. } = self;
        let data = log.location(entry.index).data;
        position.new_blobs = journal.next_blob();
        while let Some(step) = steps.front() {
            let is_done = match step {
                Step::Lose(node, settled) => machine.lose(*node, *settled, *position),
                Step::Apply { node, seen, bytes, own } => {
                    if own.is_some() {
                        (position.own, *confirmed) = (Some(*node), *own);
                    }
                    let proposal =
                        Written { bytes: &entry.data[bytes.clone()], address: data + bytes.start as u64 };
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

/// Lets a ledger admit the proposals of an entry although earlier ones are lost.
pub(crate) fn forgive_gaps(entry: &Entry, ledger: &mut Ledger) {
    let proposals: Vec<_> = parse(entry).into_iter().flat_map(|(_, proposals)| proposals).collect();
    proposals.iter().rev().for_each(|proposal| ledger.expect(proposal));
}

fn parse(entry: &Entry) -> Option<(EntryHead, impl Iterator<Item = Proposal<Raw<'_>>>)> {
    let mut bytes = &entry.data[..];
    Some((codec::take(&mut bytes)?, from_fn(move || codec::take(&mut bytes))))
}
