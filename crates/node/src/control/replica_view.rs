//! Tells the replica of the sessions who this node is, and how the others stand.

use std::collections::HashSet;

use broker::replicated::standings;
use cluster::NodeId;
use cluster::bus::handshake::Peer;
use cluster::member::State;
use consensus::NodeKey;

use super::Control;
use super::wire_ids::{ACCESS, CAN_REPLICATE};
use crate::replica::{Other, ReplicaMessage, View};
use crate::shard::message::ShardMessage;

#[derive(Default)]
pub(super) struct ReplicaView {
    /// `None` while the node changes its cluster.
    told: Option<View>,
    /// Nodes whose last link was that of a version without replicated sessions.
    old: HashSet<NodeId>,
}

impl ReplicaView {
    pub fn note_link(&mut self, peer: &Peer) {
        if peer.capabilities & CAN_REPLICATE == 0 {
            self.old.insert(peer.id)
        } else {
            self.old.remove(&peer.id)
        };
    }
}

impl Control {
    /// `may_differ`: the members may have changed.
    pub(super) fn update_replica_view(&mut self, may_differ: bool) {
        let ReplicaView { told, old } = &mut self.replica_view;
        // A node that joins must not take itself for a cluster of one.
        if self.node.awaits_map(ACCESS) {
            *told = None;
            return;
        }
        if told.is_some() && !may_differ {
            return;
        }
        let identity = self.node.identity();
        let others = standings(&self.node).map(|(member, standing)| Other {
            key: NodeKey::of(member.id.0),
            name: member.name.to_string(),
            standing,
            destination: self.fx.peers.get_mut(member.id).map(|peer| peer.destination),
            is_old: member.state == State::Member && old.contains(&member.id),
        });
        let (own, name) = (NodeKey::of(identity.id.0), identity.name.to_string());
        let view = View { own, name, incarnation: identity.incarnation, others: others.collect() };
        if told.as_ref() != Some(&view) {
            let view = Box::new(told.insert(view).clone());
            self.fx.shards[0].sender.send(ShardMessage::Replica(ReplicaMessage::View(view)));
        }
    }
}
