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
    /// Nodes that the leader does not hear.
    pub lost: Vec<NodeKey>,
    /// Lost nodes that cannot return.
    pub forgotten: Vec<NodeKey>,
}

/// See [`crate::Position`].
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct LogTime {
    pub time: u64,
    pub unix: u64,
}

/// Its bytes are a [`crate::codec::Raw`] in frames and entries.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Proposal<B> {
    pub node: NodeKey,
    /// Grows with each start of the node.
    pub run: u64,
    /// Counts from 1 in each run.
    pub number: u64,
    pub seen: u64,
    pub bytes: B,
}

impl<'a> Proposal<Raw<'a>> {
    /// Opens an entry and names its [`crate::Position::rules`]. Its number 0 is never the next one, so earlier versions skip it.
    /// `settled` has the encoded times of [`crate::Machine::lose`] for the lost and the forgotten nodes.
    pub fn naming(rules: u8, settled: &'a [u8]) -> Self {
        Proposal { node: NodeKey::NONE, run: 0, number: 0, seen: rules.into(), bytes: Raw(settled) }
    }

    pub fn named_rules(&self) -> Option<u8> {
        self.seen.try_into().ok().filter(|_| self.number == 0)
    }
}

impl<B> Proposal<B> {
    /// The same proposal, with its bytes in another form.
    pub fn with<C>(&self, bytes: C) -> Proposal<C> {
        let &Proposal { node, run, number, seen, .. } = self;
        Proposal { node, run, number, seen, bytes }
    }
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Ledger {
    /// Of the last entry.
    pub time: LogTime,
    pub origins: BTreeMap<NodeKey, Origin>,
}

/// The last proposal of a node.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Origin {
    run: u64,
    number: u64,
    /// An entry has named the node as lost since.
    pub is_lost: bool,
}

impl Ledger {
    /// Counts a proposal if it is the next one of its node.
    pub fn admit<B>(&mut self, &Proposal { node, run, number, .. }: &Proposal<B>) -> bool {
        let is_outdated = self.origins.get(&node).is_some_and(|origin| origin.run > run);
        let is_next = !is_outdated && number == self.count(node, run) + 1;
        if is_next {
            self.origins.insert(node, Origin { run, number, is_lost: false });
        }
        is_next
    }

    /// Makes a proposal the next one of its node.
    pub fn expect<B>(&mut self, &Proposal { node, run, number, .. }: &Proposal<B>) {
        self.origins
            .extend(number.checked_sub(1).map(|number| (node, Origin { run, number, is_lost: false })));
    }

    /// False if an earlier ledger has a later proposal of some node.
    pub fn includes(&self, earlier: &Ledger) -> bool {
        let includes = |(node, old): (&NodeKey, &Origin)| {
            self.origins.get(node).is_none_or(|new| (new.run, new.number) >= (old.run, old.number))
        };
        earlier.origins.iter().all(includes)
    }

    /// The number of proposals of one run that were admitted.
    pub fn count(&self, node: NodeKey, run: u64) -> u64 {
        self.origins.get(&node).filter(|origin| origin.run == run).map_or(0, |origin| origin.number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeats_gaps_and_proposals_of_earlier_runs_are_not_admitted() {
        let (mut ledger, node) = (Ledger::default(), NodeKey::of([1; 16]));
        let offered = [(5, 2), (5, 1), (5, 1), (5, 3), (5, 2), (6, 2), (6, 1), (5, 3), (5, 1), (6, 2)];
        let admitted = offered
            .into_iter()
            .filter(|&(run, number)| ledger.admit(&Proposal { node, run, number, seen: 0, bytes: () }));
        assert_eq!(admitted.collect::<Vec<_>>(), [(5, 1), (5, 2), (6, 1), (6, 2)]);
    }
}
