//! A committed entry on its way into the machine, at a start and afterwards.

use std::iter::from_fn;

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

impl<M: Machine> Applier<'_, M> {
    /// Returns the number of the last proposal of this process in the entry.
    pub fn apply(self, entry: &Entry) -> Option<u64> {
        let Applier { machine, ledger, log, journal, out, own } = self;
        // The first entry of a leader is empty.
        let (EntryHead { time, lost, forgotten }, proposals) = parse(entry)?;
        let (mut proposals, mut confirmed) = (proposals.peekable(), None);
        ledger.time = LogTime { time: time.time.max(ledger.time.time), ..time };
        let mut position = Position {
            index: entry.index,
            time: ledger.time.time,
            unix: ledger.time.unix,
            own: own.filter(|own| own.has_begun).map(|own| own.node),
            is_author: own.is_some_and(|own| own.term == entry.term),
            rules: proposals.peek().and_then(Proposal::named_rules).unwrap_or(0),
            new_blobs: journal.next_blob(),
        };
        if position.rules < machine.rules() {
            log.archive.withheld = entry.index;
        }
        machine.begin(position);
        let whole = Written { bytes: &entry.data, address: log.location(entry.index).data };
        for Proposal { node, run, number, seen, bytes: Raw(bytes) } in proposals.filter(|p| ledger.admit(p)) {
            if number == 1 {
                machine.lose(node, position);
            }
            if own.is_some_and(|own| (own.node, own.run) == (node, run)) {
                (position.own, confirmed) = (Some(node), Some(number));
            }
            machine.apply(node, seen, Written { bytes, address: whole.address_of(bytes) }, position);
        }
        for node in lost.iter().chain(&forgotten) {
            ledger.origins.entry(*node).and_modify(|origin| origin.is_lost = true);
            machine.lose(*node, position);
        }
        ledger.origins.retain(|node, _| !forgotten.contains(node));
        journal.append_blobs(machine.finish(position), out);
        confirmed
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
