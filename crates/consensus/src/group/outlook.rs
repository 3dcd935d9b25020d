//! Tells whether a waiting proposal is likely to be committed (decisions/replication.md#one-of-two-nodes-goes-on-alone). The caller decides from this
//! how long its clients wait.

use super::Group;
use crate::log::Replicas;
use crate::{Machine, NodeKey, Now};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CommitOutlook {
    /// Too few voters answer, or disks fail. Another node may do better.
    #[default]
    NoQuorum,
    /// Enough voters answer. A proposal waits only for disks, an election or a snapshot.
    Reachable,
    /// This node is about to continue without its peer in a two-node cluster.
    GoingAlone,
    /// This node runs without its peer in a two-node cluster, and its Raft log gets no further proposal from that peer.
    Alone,
}

impl<M: Machine, T> Group<M, T> {
    pub fn commit_outlook(&self, now: Now) -> CommitOutlook {
        if !self.placed.is_served && (!self.capacity.is_writable || self.unfit_snapshot.is_some()) {
            CommitOutlook::NoQuorum
        } else if self.countdown.is_some() && !self.is_disk_stuck(now) {
            CommitOutlook::GoingAlone
        } else if self.is_alone() && !self.is_superseded(now) {
            CommitOutlook::Alone
        } else if self.is_superseded(now) || self.heir_since.is_some() || self.reaches_quorum(now) {
            CommitOutlook::Reachable
        } else {
            CommitOutlook::NoQuorum
        }
    }

    /// True if this node is the only voter, and no other node runs.
    pub fn is_only_node(&self) -> bool {
        self.peers.running().next().is_none() && self.known_replicas().is_some_and(|it| it.voters == [self.replica])
    }

    /// The number of members that are down, and whose place other nodes have taken (decisions/cluster.md#retiring-members-and-replicants).
    pub fn retiring_count(&self, now: Now) -> usize {
        self.peers.members().filter(|node| self.is_retiring(*node, now)).count()
    }

    /// True if this node is in the leader's Raft history, and only waits for its own disk or for a snapshot before it
    /// follows.
    pub fn is_catching_up(&self, now: Now) -> bool {
        let is_busy = self.is_disk_stuck(now) || self.incoming.is_some() || self.checkpoints.is_required();
        is_busy && self.capacity.is_writable && !self.placed.is_served && !self.is_superseded(now)
    }

    fn reaches_quorum(&self, now: Now) -> bool {
        let Some(Replicas { voters, .. }) = self.known_replicas() else { return false };
        // During an election, a node with a slow disk still names the leader of the last term.
        let term = self.engine.as_ref().map_or(0, |engine| engine.term());
        let is_election = || self.peers.recent_statuses(now.at).all(|status| status.last.0 < term);
        if self.cannot_follow_leader(now) && !is_election() {
            return self.is_catching_up(now);
        }
        let heard = || self.peers.recent_statuses(now.at).filter(|status| voters.contains(&status.replica));
        let failing = heard().filter(|status| status.is_failing).count();
        // A running node that has sent no status of a placed group yet still writes the journals of the division.
        let is_late = |node: &NodeKey| self.setup.is_placed && self.peers.last_status(*node).is_none();
        let late = || self.peers.running().filter(is_late).filter(|node| voters.iter().any(|id| id.node() == *node));
        // With a known leader, count all voters: a follower need not hear the voters that its leader hears.
        let answering = match self.leader(now) {
            Some(_) => voters.len(),
            None => heard().count() + late().count() + usize::from(voters.contains(&self.replica)),
        };
        2 * (answering - failing) > voters.len()
    }
}
