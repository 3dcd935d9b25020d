//! The other nodes: their membership state in the cluster, and their last status.

use std::collections::BTreeMap;

use crate::NodeKey;
use crate::frame::Status;
use crate::id::{GroupId, ReplicaId};
use crate::timing::{FRESH_MS, SPARSE_FRESH_MS};

/// The membership state of another node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberState {
    Running,
    /// A member that has stopped or cannot be reached.
    Down,
    /// A member whose process has ended while this node was connected to it.
    Ended,
    /// The node was removed after a long absence. It may still run on the other side of a network split, and return.
    Absent,
    /// The node has left, was forced out, or has lost its disk. It never returns.
    Gone,
}

impl MemberState {
    pub fn is_member(self) -> bool {
        matches!(self, MemberState::Running | MemberState::Down | MemberState::Ended)
    }
}

/// The other nodes, sorted by key. They are in a vector, because each turn iterates over all of them several times.
#[derive(Default)]
pub(crate) struct Peers(Vec<Peer>);

struct Peer {
    node: NodeKey,
    standing: MemberState,
    status: Option<Status>,
    /// The time at which the last status arrived. Without a status, the time since which the node is known.
    heard_at: u64,
    known_since: u64,
    /// The time at which the stop that the last status announces was first heard of.
    stopping_since: Option<u64>,
    /// The time before which all of the peer's proposals are applied, as last reported for the local Raft history
    /// ([`Status::settled`]).
    settled: Option<u64>,
    /// The highest difference so far between that time and the monotonic clock of this node.
    clock_offset: Option<u64>,
}

impl Peers {
    pub fn set(&mut self, nodes: impl Iterator<Item = (NodeKey, MemberState)>, now: u64) {
        let peer = |(node, standing)| {
            let (status, heard_at) = self.get(node).map_or((None, now), |old| (old.status, old.heard_at));
            let known_since = self.get(node).map_or(now, |old| old.known_since);
            let clock_offset = self.clock_offset(node);
            Peer {
                node,
                standing,
                status,
                heard_at,
                known_since,
                stopping_since: self.stopping_since(node),
                clock_offset,
                settled: self.proposals_applied_until(node),
            }
        };
        self.0 = nodes.collect::<BTreeMap<_, _>>().into_iter().map(peer).collect();
    }

    fn get(&self, node: NodeKey) -> Option<&Peer> {
        self.0.iter().find(|peer| peer.node == node)
    }

    /// Stores the status of a node. Returns true if there was no recent status from that node before.
    pub fn record_status(&mut self, node: NodeKey, status: Status, now: u64) -> bool {
        let is_new = self.status(node, now).is_none();
        if let Some(peer) = self.0.iter_mut().find(|peer| peer.node == node) {
            (peer.status, peer.heard_at) = (Some(status), now);
            peer.stopping_since = peer.stopping_since.or(Some(now)).filter(|_| status.is_stopping);
        }
        is_new
    }

    pub fn set_proposals_applied_until(&mut self, node: NodeKey, unix: u64, now: u64) {
        for peer in self.0.iter_mut().filter(|peer| peer.node == node) {
            (peer.settled, peer.clock_offset) = (Some(unix), peer.clock_offset.max(unix.checked_sub(now)));
        }
    }

    pub fn stopping_since(&self, node: NodeKey) -> Option<u64> {
        self.get(node)?.stopping_since
    }

    pub fn clock_offset(&self, node: NodeKey) -> Option<u64> {
        self.get(node)?.clock_offset
    }

    pub fn proposals_applied_until(&self, node: NodeKey) -> Option<u64> {
        self.get(node)?.settled
    }

    /// The membership state of a node. An unknown node counts as absent: it may have joined on the other side of a network
    /// split.
    pub fn member_state(&self, node: NodeKey) -> MemberState {
        self.get(node).map_or(MemberState::Absent, |peer| peer.standing)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn is_member(&self, node: NodeKey) -> bool {
        self.get(node).is_some_and(Peer::is_member)
    }

    pub fn members(&self) -> impl Iterator<Item = NodeKey> {
        self.0.iter().filter(|peer| peer.is_member()).map(|peer| peer.node)
    }

    pub fn running(&self) -> impl Iterator<Item = NodeKey> {
        self.0.iter().filter(|peer| peer.standing == MemberState::Running).map(|peer| peer.node)
    }

    pub fn absent(&self) -> impl Iterator<Item = NodeKey> {
        self.0.iter().filter(|peer| peer.standing == MemberState::Absent).map(|peer| peer.node)
    }

    /// The status of a running node, if it is recent.
    pub fn status(&self, node: NodeKey, now: u64) -> Option<&Status> {
        self.get(node)?.recent_status(now)
    }

    /// The last status of a node that this process has got, however old.
    pub fn last_status(&self, node: NodeKey) -> Option<&Status> {
        self.get(node)?.status.as_ref()
    }

    pub fn recent_statuses(&self, now: u64) -> impl Iterator<Item = &Status> {
        self.0.iter().filter_map(move |peer| peer.recent_status(now))
    }

    /// True if the reliable peers with such a status are a majority of `voters`.
    pub fn are_quorum(&self, voters: &[ReplicaId], counts: impl Fn(&Status) -> bool, now: u64) -> bool {
        let reliable = self.recent_statuses(now).filter(|it| it.is_reliable());
        2 * reliable.filter(|it| voters.contains(&it.replica) && counts(it)).count() > voters.len()
    }

    /// The last status of each running node, however old.
    pub fn statuses_of_running(&self) -> impl Iterator<Item = &Status> {
        let running = self.0.iter().filter(|peer| peer.standing == MemberState::Running);
        running.filter_map(|peer| peer.status.as_ref())
    }

    /// The last entry of a group that all members are known to have applied, if they count.
    pub fn applied_by_all(&self, group: GroupId, counts: impl Fn(NodeKey) -> bool) -> u64 {
        let applied = |peer: &Peer| peer.status.filter(|s| s.group == Some(group)).map_or(0, |s| s.applied.1);
        self.0.iter().filter(|peer| peer.is_member() && counts(peer.node)).map(applied).min().unwrap_or(u64::MAX)
    }

    /// The last entry of a group that all running nodes which follow that group are known to have applied.
    pub fn applied_by_running(&self, group: GroupId) -> u64 {
        let following = self.statuses_of_running().filter(|status| status.group == Some(group) && !status.is_stuck);
        following.map(|status| status.applied.1).min().unwrap_or(u64::MAX)
    }

    /// True if a running member has joined after the last status of a node.
    pub fn has_newcomer_since(&self, node: NodeKey) -> bool {
        let heard_at = self.get(node).map_or(u64::MAX, |peer| peer.heard_at);
        self.0.iter().any(|peer| peer.standing == MemberState::Running && peer.known_since > heard_at)
    }

    /// Milliseconds since the last status of a node.
    pub fn silence_ms(&self, node: NodeKey, now: u64) -> u64 {
        self.get(node).map_or(u64::MAX, |peer| now.saturating_sub(peer.heard_at))
    }

    /// True if a replica of another node is permanently gone.
    pub fn is_gone(&self, replica: ReplicaId, now: u64) -> bool {
        let node = replica.node();
        self.member_state(node) == MemberState::Gone || self.status(node, now).is_some_and(|s| s.replica != replica)
    }
}

impl Peer {
    fn is_member(&self) -> bool {
        self.standing.is_member()
    }

    fn recent_status(&self, now: u64) -> Option<&Status> {
        let status = self.status.as_ref().filter(|_| self.standing == MemberState::Running)?;
        (now < self.heard_at + if status.placed.is_sparse { SPARSE_FRESH_MS } else { FRESH_MS }).then_some(status)
    }
}
