//! A node without a replica of a placed group proposes to the leader, and follows the output of one replica, its upstream. The
//! user of the group carries that output. This file keeps the position that the node has reached, and confirms its proposals.

use super::Group;
use crate::frame::Status;
use crate::id::GroupId;
use crate::{Continuity, Machine, NodeKey, Now, Position};

/// A replica on another node, as a possible upstream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaView {
    pub node: NodeKey,
    pub applied: u64,
    pub is_in_own_rack: bool,
    pub is_leader: bool,
    pub is_voter: bool,
    /// True if the replica follows a leader, and is likely to go on.
    pub is_healthy: bool,
}

impl<M: Machine, T> Group<M, T> {
    /// The position of this node's replica, with the proposals of `node`. `None` in the middle of an entry, and while the
    /// replica cannot serve.
    pub fn position_of(&self, node: NodeKey, now: Now) -> Option<Position> {
        self.own_position(node).filter(|_| self.progress.is_none() && self.can_serve(None, now))
    }

    /// True if this node's replica is of the current history, and not behind what a guest has `followed`.
    pub fn can_serve(&self, followed: Option<Position>, now: Now) -> bool {
        let is_far_enough = |own: Position| followed.is_none_or(|followed| !own.is_before(&followed));
        self.own_position(self.setup.node).is_some_and(is_far_enough)
            && !self.is_superseded(now)
            && !self.is_bootstrapping()
    }

    /// The last position of which this node has got the output.
    pub fn followed(&self) -> Option<Position> {
        if self.placed.is_served { self.placed.followed } else { self.own_position(self.setup.node) }
    }

    /// Reports that this node has got the output of its upstream up to a position, and confirms the proposals before it.
    pub fn follow(&mut self, position: Position, now: Now) -> Continuity {
        let earlier = self.placed.followed;
        let is_valid = self.placed.is_served
            && Some(position.history) == self.latest_history()
            && position.index.max(position.admitted) < u64::MAX / 2
            && earlier.is_none_or(|earlier| !position.is_before(&earlier));
        if !is_valid {
            return Continuity::Refused;
        }
        self.placed.followed = Some(position);
        self.proposals.confirm(if position.run == self.setup.run { position.admitted } else { 0 }, now.at);
        if earlier.is_some_and(|earlier| earlier.has_same_history(&position)) {
            self.proposals.append_salvaged();
            return Continuity::Continued;
        }
        self.proposals.push_salvaged();
        self.proposals.resend();
        if earlier.is_some() { Continuity::Replaced } else { Continuity::Continued }
    }

    /// Lets this node's own replica feed it from now on, if that replica is between two entries and far enough.
    pub fn follow_own_replica(&mut self, now: Now) -> Continuity {
        let continuity =
            self.position_of(self.setup.node, now).map_or(Continuity::Refused, |own| self.follow(own, now));
        if continuity != Continuity::Refused {
            (self.placed.is_served, self.placed.followed) = (false, None);
        }
        continuity
    }

    /// Lets another replica feed this node, while its own one lags. Returns false in the middle of an entry.
    pub fn leave_own_replica(&mut self) -> bool {
        if self.setup.is_placed && self.progress.is_none() {
            (self.placed.followed, self.placed.is_served) = (self.followed(), true);
        }
        self.placed.is_served
    }

    /// The replicas of the current history on the other nodes that answer.
    pub fn replica_views(&self, now: Now) -> impl Iterator<Item = ReplicaView> {
        let (latest, replicas, leader) = (self.latest_history(), self.known_replicas(), self.leader(now));
        let view = move |status: &Status| {
            let node = status.replica.node();
            let is_voter = replicas.is_some_and(|replicas| replicas.voters.contains(&status.replica));
            let stays = !status.is_stopping && (is_voter || self.placed.target.nodes.contains(&node));
            ReplicaView {
                node,
                applied: status.applied.1,
                is_in_own_rack: status.rack.is_some() && status.rack == self.setup.rack,
                is_leader: leader == Some(node),
                is_voter,
                is_healthy: stays && status.has_leader && !status.is_stuck && !status.placed.is_leaving,
            }
        };
        self.peers.recent_statuses(now.at).filter(move |it| it.group.is_some() && it.group == latest).map(view)
    }

    /// The number of waiting proposals that may be sent to the leader of a history.
    pub(super) fn sendable_proposals(&self, history: GroupId) -> usize {
        let has_begun = self.proposals.is_first_proposal_applied();
        match self.placed.followed {
            _ if !self.placed.is_served => usize::MAX,
            // The numbers of the proposals are valid in one history.
            Some(followed) if followed.history != history => 0,
            Some(_) if has_begun => usize::MAX,
            // An upstream has output for a process only once its first proposal is applied.
            Some(_) => 1,
            None => usize::from(!has_begun && self.proposals.salvaged.is_empty()),
        }
    }

    /// Frees the disk of a guest from an abandoned snapshot.
    pub(super) fn clear_remains(&mut self, now: Now) {
        if self.is_guest() && self.journal.is_used && self.incoming.is_none() && self.leader(now).is_some() {
            self.clear_journal();
        }
    }
}
