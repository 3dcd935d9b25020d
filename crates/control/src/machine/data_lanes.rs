//! Data lanes between the shards of this node and its peers. Each side connects its own lanes.
//!
//! Some nodes cannot connect to a peer: the peer's name resolves only on its side, or a firewall allows only one direction.
//! If a lane stays disconnected while the peer is up, this node asks the peer to open the connection. If the peer cannot
//! connect either, an alarm reports that messages are waiting.

use std::collections::BTreeSet;
use std::time::Duration;

use broker::routing::routes::{Change, Destination};
use cluster::{Event, NodeId, NodeName};

use super::driver::Effect;
use super::peers::LaneState;
use super::tables::Tables;
use super::{Control, Driver};
use crate::messages::{ShardInput, node_key};
use crate::wire_ids::CAST_CONNECT_LANE;

/// Delay before a data lane reconnects after it has lost its connection.
const RECONNECT_AFTER: Duration = Duration::from_millis(100);
/// Delay before the next connection attempt after a failed one.
const RETRY_AFTER: Duration = Duration::from_millis(300);
/// Milliseconds that a data lane is disconnected before the peer is asked to connect; also the interval of such requests.
const ASK_AFTER_MS: u64 = 1_000;
/// Maximum number of data lane connections that this node opens at the same time for a peer that cannot connect to it.
const PEER_LANES_MAX: usize = 256;

impl<D: Driver> Tables<D> {
    pub(super) fn handle_event(&mut self, event: &Event) {
        match *event {
            Event::Up { id, ref name, .. } => self.handle_peer_up(id, name),
            Event::Down { id, .. } => {
                self.peers.get_mut(id).into_iter().for_each(|peer| peer.is_up = false);
                self.announce_has_peers();
            }
            Event::Left { id, .. } => self.forget_node(id),
            Event::Quiet(id) => {
                let peer = self.peer(id).destination;
                self.tell_shards(&ShardInput::AskAlive(peer));
            }
            _ => {}
        }
    }

    pub(super) fn announce_has_peers(&mut self) {
        self.driver.execute(Effect::HasPeers(self.peers.running().next().is_some()));
    }

    /// Handles a peer that has come up: connects the data lane of each shard to it.
    fn handle_peer_up(&mut self, node: NodeId, name: &NodeName) {
        let lanes = vec![LaneState::disconnected_since(self.now()); self.shards];
        let peer = self.peer(node);
        (peer.is_up, peer.name, peer.lanes) = (true, Some(name.clone()), lanes);
        let (destination, key) = (peer.destination, node_key(name.as_str()));
        self.announce_has_peers();
        self.queue_route(Change::NodeKey { destination, key });
        self.holders.set_node_key(destination, key);
        self.tell_shards(&ShardInput::Named(destination, name.to_string(), node));
        for shard in 0..self.shards {
            self.driver.execute(Effect::DialLane { node, name: name.clone(), shard, pause: Duration::ZERO });
        }
    }

    /// Opens the connection for a data lane of a peer that cannot connect to this node. `body` contains the lane number.
    pub(super) fn dial_reverse_lane(&mut self, node: NodeId, body: &[u8]) {
        let (Ok(lane), Some(peer)) = (body.try_into().map(u16::from_be_bytes), self.peers.get_mut(node)) else {
            return;
        };
        let Some(name) = peer.name.clone().filter(|_| peer.is_up) else { return };
        // One attempt for each lane at a time, however often the peer asks.
        if peer.connecting_back.len() < PEER_LANES_MAX && peer.connecting_back.insert(lane) {
            self.driver.execute(Effect::DialReverseLane { node, name, lane });
        }
    }
}

impl<D: Driver> Control<D> {
    /// The peers that are up.
    pub fn running_peers(&self) -> impl Iterator<Item = (Destination, &NodeName)> {
        self.fx.peers.running().filter_map(|peer| Some((peer.destination, peer.name.as_ref()?)))
    }

    pub fn has_peers(&self) -> bool {
        self.running_peers().next().is_some()
    }

    pub fn destination_of(&self, node: NodeId) -> Option<Destination> {
        self.fx.peers.get(node).map(|peer| peer.destination)
    }

    fn is_running_member(&self, node: NodeId) -> bool {
        self.node.member(node).is_some() && self.node.is_running(node)
    }

    /// Takes a new connection for the data lane of a shard. Returns the peer's destination if the shard is to get it.
    pub fn lane_connected(&mut self, node: NodeId, shard: usize) -> Option<Destination> {
        let is_running = self.is_running_member(node);
        let peer = self.fx.peers.get_mut(node).filter(|_| is_running)?;
        *peer.lanes.get_mut(shard)? = LaneState::Connected;
        Some(peer.destination)
    }

    /// Repeats a failed dial, unless the peer has connected the lane in the meantime.
    pub fn lane_failed(&mut self, node: NodeId, shard: usize) {
        if let Some(peer) = self.fx.peers.get(node).filter(|peer| peer.is_up && self.is_running_member(node))
            && let (Some(name), Some(LaneState::Missing { .. })) = (peer.name.clone(), peer.lanes.get(shard))
        {
            self.fx.driver.execute(Effect::DialLane { node, name, shard, pause: RETRY_AFTER });
        }
    }

    /// Returns the shard for a peer's data lane, and the destination of the peer. Only members may have lanes.
    pub fn accept_lane(&mut self, node: NodeId, lane: u16) -> Option<(usize, Destination)> {
        self.node.member(node)?;
        Some((usize::from(lane) % self.fx.shards, self.fx.peer(node).destination))
    }

    /// Ends an attempt to connect a data lane on behalf of a peer.
    pub fn reverse_lane_dialled(&mut self, node: NodeId, lane: u16) {
        if let Some(peer) = self.fx.peers.get_mut(node) {
            peer.connecting_back.remove(&lane);
        }
    }

    /// Reconnects a data lane of this node that has lost its connection.
    pub(super) fn reconnect_lane(&mut self, shard: usize, destination: Destination) {
        let (Some(node), now) = (self.fx.peers.node_at(destination), self.fx.now()) else { return };
        if let Some(lane) = self.fx.peers.get_mut(node).and_then(|peer| peer.lanes.get_mut(shard)) {
            *lane = LaneState::disconnected_since(now);
        }
        if let Some(member) = self.node.member(node).filter(|_| self.node.is_running(node)) {
            self.fx.driver.execute(Effect::DialLane { node, name: member.name.clone(), shard, pause: RECONNECT_AFTER });
        }
    }

    /// Asks peers to open the data lanes that this node cannot open.
    pub(super) fn ask_for_missing_lanes(&mut self) {
        let now = self.fx.now();
        for (node, peer) in self.fx.peers.running_mut() {
            for (shard, lane) in peer.lanes.iter_mut().enumerate() {
                if let LaneState::Missing { asked_at, .. } = lane
                    && now.since(*asked_at) >= ASK_AFTER_MS
                {
                    *asked_at = now;
                    // Sending fails if the peer is down or its link is full. If the link is full, the request is repeated
                    // later.
                    let _ = self.node.cast(*node, CAST_CONNECT_LANE, &(shard as u16).to_be_bytes());
                }
            }
        }
    }

    /// Returns the peers that are up and have had a data lane without a connection for at least `for_ms`.
    pub fn peers_with_missing_lanes(&self, for_ms: u64) -> BTreeSet<NodeName> {
        let now = self.fx.now();
        let is_missing =
            |lane: &LaneState| matches!(lane, LaneState::Missing { since, .. } if now.since(*since) >= for_ms);
        let peers = self.fx.peers.running().filter(|peer| peer.lanes.iter().any(is_missing));
        peers.filter_map(|peer| peer.name.clone()).collect()
    }

    /// Returns the running members that have not connected a missing lane on request either, for `cluster doctor`.
    pub fn unreached_peers(&self) -> Vec<String> {
        self.peers_with_missing_lanes(2 * ASK_AFTER_MS).iter().map(NodeName::to_string).collect()
    }
}
