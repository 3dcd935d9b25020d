//! A replicant has no lasting disk, so it gets no vote (decisions/cluster.md#retiring-members-and-replicants).

use super::Group;
use crate::{Machine, NodeKey, Now};

impl<M: Machine, T> Group<M, T> {
    /// The members that get no vote: all replicants, unless the cluster has no core at all.
    pub(super) fn surplus_replicants(&self, now: Now) -> Vec<NodeKey> {
        let role = |node| match self.peers.last_status(node) {
            Some(status) => (!status.placed.is_leaving).then_some(status.tail.is_replicant),
            None if node == self.setup.node => (!self.placed.is_leaving).then_some(self.setup.is_replicant),
            None if self.voter_nodes().any(|voter| voter == node) => Some(false),
            // A replicant may have no journal, and leaves the count of silent cores to the other cores.
            None => (self.heard.is_replicant(node) || self.setup.is_replicant).then_some(true),
        };
        let all = || self.peers.members().chain([self.setup.node]);
        let has_core = || all().any(|node| role(node) == Some(false) && !self.is_retiring(node, now));
        let replicants: Vec<NodeKey> = all().filter(|node| role(*node) == Some(true)).collect();
        if replicants.is_empty() || has_core() { replicants } else { Vec::new() }
    }

    /// True if another node has said that it is a replicant, and has no vote.
    pub(super) fn is_disposable(&self, node: NodeKey) -> bool {
        self.peers.last_status(node).is_some_and(|status| status.tail.is_replicant)
            && self.voter_nodes().all(|voter| voter != node)
    }

    /// True if this one of two cores reaches most replicants, and none of them follows the other core. So one side of a split goes on.
    pub(super) fn has_most_replicants(&self, now: Now) -> bool {
        let heard = || self.peers.recent_statuses(now.at).filter(|status| self.is_disposable(status.replica.node()));
        let silent = self.awaited_nodes(now).into_iter().filter(|node| self.is_disposable(*node)).count();
        heard().all(|status| !status.has_leader && status.group <= self.id())
            && (silent == 0 || heard().count() > silent)
    }
}
