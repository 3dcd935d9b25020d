//! The contents of entries, and the part of the replicated state that belongs to this crate: the last proposal of each node, so
//! that a repeated one is not applied again.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::NodeKey;
use crate::codec::Raw;

/// The beginning of an entry. [`Proposal`]s follow.
#[derive(Serialize, Deserialize)]
pub(crate) struct EntryHead {
    pub time: LogTime,
    /// Nodes from which the leader receives nothing.
    pub lost: Vec<NodeKey>,
    /// Lost nodes that cannot return.
    pub forgotten: Vec<NodeKey>,
}

/// The logical time and the wall-clock time of an entry, see [`crate::EntryInfo`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogTime {
    pub time: u64,
    pub unix: u64,
}

/// One proposal of a node. In frames and entries, `B` is [`crate::codec::Raw`].
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Proposal<B> {
    pub node: NodeKey,
    /// Identifies the proposing process. The number increases with each start of the node.
    pub run: u64,
    /// The sequence number of the proposal, which starts at 1 in each process.
    pub number: u64,
    pub seen: u64,
    pub bytes: B,
}

impl<'a> Proposal<Raw<'a>> {
    /// A pseudo-proposal that begins an entry and names its state machine version ([`crate::EntryInfo::machine_version`]). It has the
    /// number 0, so earlier releases skip it. `settled` has the encoded times that [`crate::Machine::apply_node_loss`] gets
    /// for the lost and the removed nodes.
    pub fn version_marker(machine_version: u8, settled: &'a [u8]) -> Self {
        Proposal { node: NodeKey::NONE, run: 0, number: 0, seen: machine_version.into(), bytes: Raw(settled) }
    }

    pub fn machine_version(&self) -> Option<u8> {
        self.seen.try_into().ok().filter(|_| self.number == 0)
    }
}

impl<B> Proposal<B> {
    /// The same proposal, with its bytes in another form.
    pub fn with_bytes<C>(&self, bytes: C) -> Proposal<C> {
        let &Proposal { node, run, number, seen, .. } = self;
        Proposal { node, run, number, seen, bytes }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProposalLedger {
    /// The time of the last entry.
    pub time: LogTime,
    pub origins: BTreeMap<NodeKey, LastProposal>,
}

/// The last proposal of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastProposal {
    run: u64,
    number: u64,
    /// True if a later entry has declared the node lost.
    pub is_lost: bool,
}

impl ProposalLedger {
    /// Accepts a proposal, and returns true, if it is the next in the sequence of its node.
    pub fn admit<B>(&mut self, &Proposal { node, run, number, .. }: &Proposal<B>) -> bool {
        let is_outdated = self.origins.get(&node).is_some_and(|origin| origin.run > run);
        let is_next = !is_outdated && number == self.admitted_count(node, run) + 1;
        if is_next {
            self.origins.insert(node, LastProposal { run, number, is_lost: false });
        }
        is_next
    }

    /// Adjusts the ledger so that this proposal is the next in the sequence of its node.
    pub fn expect_next<B>(&mut self, &Proposal { node, run, number, .. }: &Proposal<B>) {
        self.origins.extend(number.checked_sub(1).map(|number| (node, LastProposal { run, number, is_lost: false })));
    }

    /// True if this ledger is at least as far as `earlier` for every node that both know.
    pub fn includes(&self, earlier: &ProposalLedger) -> bool {
        let includes = |(node, old): (&NodeKey, &LastProposal)| {
            self.origins.get(node).is_none_or(|new| (new.run, new.number) >= (old.run, old.number))
        };
        earlier.origins.iter().all(includes)
    }

    /// The ledger with which the subgroups of a divided log begin: each known process has made its empty first proposal.
    pub fn with_first_proposals(&self) -> ProposalLedger {
        let first = |(node, last): (&NodeKey, &LastProposal)| (*node, LastProposal { number: 1, ..*last });
        ProposalLedger { time: self.time, origins: self.origins.iter().map(first).collect() }
    }

    /// The latest process of a node, and the number of its accepted proposals.
    pub fn last_of(&self, node: NodeKey) -> (u64, u64) {
        self.origins.get(&node).map_or((0, 0), |origin| (origin.run, origin.number))
    }

    /// The number of proposals that were accepted from one process (`run`) of a node.
    pub fn admitted_count(&self, node: NodeKey, run: u64) -> u64 {
        self.origins.get(&node).filter(|origin| origin.run == run).map_or(0, |origin| origin.number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeats_gaps_and_proposals_of_earlier_runs_are_not_admitted() {
        let (mut ledger, node) = (ProposalLedger::default(), NodeKey::from_uuid([1; 16]));
        let offered = [(5, 2), (5, 1), (5, 1), (5, 3), (5, 2), (6, 2), (6, 1), (5, 3), (5, 1), (6, 2)];
        let admitted = offered
            .into_iter()
            .filter(|&(run, number)| ledger.admit(&Proposal { node, run, number, seen: 0, bytes: () }));
        assert_eq!(admitted.collect::<Vec<_>>(), [(5, 1), (5, 2), (6, 1), (6, 2)]);
    }
}
