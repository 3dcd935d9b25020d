//! A replicant has no lasting disk, so the cores alone must be a quorum (ADR 0109).

use super::Group;
use crate::{Machine, NodeKey, Now};

impl<M: Machine, T> Group<M, T> {
    /// The replicants that get no vote. The others fill up the voters, but stay fewer than the cores. All may vote while no core stays.
    pub(super) fn surplus_replicants(&self, now: Now) -> Vec<NodeKey> {
        let role = |node| match self.peers.last_status(node) {
            Some(status) => (!status.placed.is_leaving).then_some(status.tail.is_replicant),
            None if node == self.setup.node => (!self.placed.is_leaving).then_some(self.setup.is_replicant),
            None => self.voter_nodes().any(|voter| voter == node).then_some(false),
        };
        let all = || self.peers.members().chain([self.setup.node]);
        let cores = || all().filter(|node| role(*node) == Some(false) && !self.is_retiring(*node, now));
        let stays = |node| self.is_up(node) && !self.has_announced_stop(node);
        let mut replicants: Vec<NodeKey> = all().filter(|node| role(*node) == Some(true)).collect();
        if replicants.is_empty() || !cores().any(stays) {
            return Vec::new();
        }
        let voting = self.setup.voters.saturating_sub(cores().count()).min(cores().count() - 1);
        replicants.sort_unstable_by_key(|node| (!stays(*node), *node));
        replicants.split_off(voting.min(replicants.len()))
    }
}
