//! The other nodes: their standing in the cluster, and what they have last said of themselves.

use std::collections::BTreeMap;

use crate::NodeKey;
use crate::frame::Status;
use crate::id::{GroupId, ReplicaId};

/// Age up to which a status counts, in milliseconds.
const FRESH_MS: u64 = 1_000;

/// The relation of another node to the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    Running,
    /// A member that has stopped or cannot be reached.
    Down,
    /// A member whose process has ended while this node was connected to it.
    Ended,
    /// Removed after a long absence. It may still run behind a network split, and return.
    Absent,
    /// It has left, was forced out, or has lost its disk. It never returns.
    Gone,
}

impl Standing {
    pub fn is_member(self) -> bool {
        matches!(self, Standing::Running | Standing::Down | Standing::Ended)
    }
}

/// Sorted by node. Each turn goes through all of them several times.
#[derive(Default)]
pub(crate) struct Peers(Vec<Peer>);

struct Peer {
    node: NodeKey,
    standing: Standing,
    status: Option<Status>,
    /// The time of the status; without one, the time since which the node is known.
    heard_at: u64,
    /// The last [`Status::settled`] that was about the history of this node.
    settled: Option<u64>,
}

impl Peers {
    pub fn set(&mut self, nodes: impl Iterator<Item = (NodeKey, Standing)>, now: u64) {
        let peer = |(node, standing)| {
            let (status, heard_at) = self.get(node).map_or((None, now), |old| (old.status, old.heard_at));
            Peer { node, standing, status, heard_at, settled: self.settled(node) }
        };
        self.0 = nodes.collect::<BTreeMap<_, _>>().into_iter().map(peer).collect();
    }

    fn get(&self, node: NodeKey) -> Option<&Peer> {
        self.0.iter().find(|peer| peer.node == node)
    }

    /// Returns true if the node had not been heard for a while.
    pub fn hear(&mut self, node: NodeKey, status: Status, now: u64) -> bool {
        let is_new = self.status(node, now).is_none();
        if let Some(peer) = self.0.iter_mut().find(|peer| peer.node == node) {
            (peer.status, peer.heard_at) = (Some(status), now);
        }
        is_new
    }

    pub fn settle(&mut self, node: NodeKey, unix: u64) {
        self.0.iter_mut().filter(|peer| peer.node == node).for_each(|peer| peer.settled = Some(unix));
    }

    pub fn settled(&self, node: NodeKey) -> Option<u64> {
        self.get(node)?.settled
    }

    /// A node that is not known here may have joined behind a network split.
    pub fn standing(&self, node: NodeKey) -> Standing {
        self.get(node).map_or(Standing::Absent, |peer| peer.standing)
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
        self.0.iter().filter(|peer| peer.standing == Standing::Running).map(|peer| peer.node)
    }

    pub fn absent(&self) -> impl Iterator<Item = NodeKey> {
        self.0.iter().filter(|peer| peer.standing == Standing::Absent).map(|peer| peer.node)
    }

    /// The status of a running node, if it is recent.
    pub fn status(&self, node: NodeKey, now: u64) -> Option<&Status> {
        self.get(node)?.recent(now)
    }

    /// The last status of a node that this process has got, however old.
    pub fn last_status(&self, node: NodeKey) -> Option<&Status> {
        self.get(node)?.status.as_ref()
    }

    pub fn statuses(&self, now: u64) -> impl Iterator<Item = &Status> {
        self.0.iter().filter_map(move |peer| peer.recent(now))
    }

    /// The last status of each running node, however old.
    pub fn of_running(&self) -> impl Iterator<Item = &Status> {
        let running = self.0.iter().filter(|peer| peer.standing == Standing::Running);
        running.filter_map(|peer| peer.status.as_ref())
    }

    /// The last entry of a group that all members are known to have applied.
    pub fn applied_by_all(&self, group: GroupId) -> u64 {
        let applied = |peer: &Peer| peer.status.filter(|s| s.group == Some(group)).map_or(0, |s| s.applied.1);
        self.0.iter().filter(|peer| peer.is_member()).map(applied).min().unwrap_or(u64::MAX)
    }

    /// The same of the running nodes that take entries of the group.
    pub fn applied_by_running(&self, group: GroupId) -> u64 {
        let following = self.of_running().filter(|status| status.group == Some(group) && !status.is_stuck);
        following.map(|status| status.applied.1).min().unwrap_or(u64::MAX)
    }

    /// Milliseconds since the last status of a node.
    pub fn silence(&self, node: NodeKey, now: u64) -> u64 {
        self.get(node).map_or(u64::MAX, |peer| now.saturating_sub(peer.heard_at))
    }

    /// True if a replica of another node never returns.
    pub fn is_gone(&self, replica: ReplicaId, now: u64) -> bool {
        let node = replica.node();
        self.standing(node) == Standing::Gone || self.status(node, now).is_some_and(|s| s.replica != replica)
    }
}

impl Peer {
    fn is_member(&self) -> bool {
        self.standing.is_member()
    }

    fn recent(&self, now: u64) -> Option<&Status> {
        self.status.as_ref().filter(|_| self.standing == Standing::Running && now < self.heard_at + FRESH_MS)
    }
}
