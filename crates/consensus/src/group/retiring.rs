//! A member that is down *retires* when other nodes have taken its place (decisions/cluster.md#retiring-members-and-replicants). It loses its votes,
//! and a group without a quorum does not wait for it. It counts again as soon as it runs.

use super::Group;
use crate::id::ReplicaId;
use crate::timing::REPLACE_MS;
use crate::{Machine, MemberState, NodeKey, Now};

impl<M: Machine, T> Group<M, T> {
    /// True if a member is down, and either a node has joined since, or at least as many cores have ended as run.
    /// A replicant retires as soon as it has ended.
    pub(super) fn is_retiring(&self, node: NodeKey, now: Now) -> bool {
        let is_replaced = |node| {
            let is_before_own_time = self.began_empty && self.peers.last_status(node).is_none();
            self.heard.is_retired(node) || is_before_own_time || self.peers.has_newcomer_since(node)
        };
        // A node that is only silent may run behind a split.
        let has_ended = |node| {
            let is_dead = self.peers.member_state(node) == MemberState::Ended
                && self.peers.silence_ms(node, now.at) >= REPLACE_MS;
            is_dead || self.has_announced_stop(node) || is_replaced(node)
        };
        let is_core = |node: &NodeKey| !self.is_disposable(*node);
        let ended = || self.peers.members().filter(is_core).filter(|it| !self.is_up(*it) && has_ended(*it)).count();
        let is_dispensable = || !is_core(&node) || ended() > self.peers.running().filter(is_core).count();
        !self.is_up(node) && (is_replaced(node) || (has_ended(node) && is_dispensable()))
    }

    /// Notes the retiring members that have no vote. Only a replica that follows a leader knows that.
    pub(super) fn note_retired_members(&mut self, now: Now) {
        let is_due = |node: &NodeKey| {
            self.is_retiring(*node, now) && !self.heard.is_retired(*node) && self.voter_nodes().all(|it| it != *node)
        };
        let due = self.peers.members().find(is_due);
        if let Some(node) = due.filter(|_| self.proposals.is_first_proposal_applied() && self.leader(now).is_some()) {
            self.heard.retire(ReplicaId::new(node, &mut self.dice), self.machine.applied_version());
        }
    }
}
