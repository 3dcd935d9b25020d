//! Data lanes between the shards of this node and its peers. Each side connects its own lanes.
//!
//! Some nodes cannot connect to a peer: the peer's name resolves only on its side, or a firewall allows only one direction.
//! If a lane stays disconnected while the peer is up, this node asks the peer to open the connection. If the peer cannot
//! connect either, an alarm reports that messages are waiting.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker::routing::routes::{Change, Destination};
use cluster::bus::handshake::Peer;
use cluster::{NodeId, NodeName};
use mqtt::Now;
use net::wire::Wire;

use super::Control;
use super::effects::ClusterEffects;
use super::message::ControlMessage;
use super::peers::LaneState;
use super::wire_ids::CAST_CONNECT_LANE;
use crate::shard::message::{
    IncomingLaneConnection, OutgoingLaneConnection, PeerChange, ShardMessage, send_to_all_shards,
};

/// Delay before a data lane reconnects after it has lost its connection.
const RECONNECT_AFTER: Duration = Duration::from_millis(100);
/// Delay before the next connection attempt after a failed one.
const RETRY_AFTER: Duration = Duration::from_millis(300);
/// Milliseconds that a data lane is disconnected before the peer is asked to connect; also the interval of such requests.
const ASK_AFTER_MS: u64 = 1_000;
/// Milliseconds that a data lane is disconnected before the alarm is activated.
const ALARM_AFTER_MS: u64 = 8_000;
/// Name of the alarm about a disconnected data lane.
const ALARM: &str = "data_lane_down";
/// Name of the alarm about delayed delivery to a peer. The alarm is activated at a lag of `LAG_MS` milliseconds and
/// deactivated below half of that.
const LAG_ALARM: &str = "data_lane_lag";
const LAG_MS: u64 = 5_000;
/// Maximum number of data lane connections that this node opens at the same time for a peer that cannot connect to it.
const PEER_LANES_MAX: usize = 256;

impl ClusterEffects {
    /// Handles a peer that has come up: connects the data lane of each shard to it.
    pub(super) fn handle_peer_up(&mut self, node: NodeId, name: &NodeName) {
        let (now, shards) = (self.clock.now(), self.shards.len());
        let peer = self.peer(node);
        peer.is_up = true;
        peer.name = Some(name.clone());
        peer.lanes = vec![LaneState::disconnected_since(now); shards];
        let destination = peer.destination;
        self.peers.update_has_peers_flag();
        let key = super::node_key(&name.to_string());
        self.interest.queue_change(Change::NodeKey { destination, key });
        self.holders.set_node_key(destination, key);
        send_to_all_shards(&self.shards, || ShardMessage::Peer(PeerChange::Named(destination, name.to_string())));
        for shard in 0..shards {
            self.dial_lane(node, name.clone(), shard, Duration::ZERO);
        }
    }

    pub(super) fn handle_peer_down(&mut self, node: NodeId) {
        if let Some(peer) = self.peers.get_mut(node) {
            peer.is_up = false;
        }
        self.peers.update_has_peers_flag();
    }

    /// Sends a liveness probe to a silent peer on all data lanes.
    pub(super) fn probe_liveness(&mut self, node: NodeId) {
        let peer = self.peer(node).destination;
        send_to_all_shards(&self.shards, || ShardMessage::AskAlive { peer });
    }

    /// Connects the data lane of a shard to a peer, after a pause. The outcome comes as [`ControlMessage::LaneOut`].
    fn dial_lane(&self, node: NodeId, name: NodeName, shard: usize, pause: Duration) {
        let (dialer, control) = (self.dialer.clone(), self.control.clone());
        tokio::task::spawn_local(async move {
            tokio::time::sleep(pause).await;
            control.send(dialer.dial_lane(node, name, shard).await);
        });
    }

    /// Passes a new outgoing connection to the shard that owns the data lane, or retries if `made` is `None`.
    pub(super) fn handle_outgoing_lane(
        &mut self,
        node: NodeId,
        shard: usize,
        made: Option<Box<OutgoingLaneConnection>>,
        is_running: bool,
    ) {
        let Some(peer) = self.peers.get_mut(node) else { return };
        let (destination, name) = (peer.destination, peer.name.clone());
        let Some(lane) = peer.lanes.get_mut(shard) else { return };
        match (made, name) {
            (Some(made), _) if is_running => {
                *lane = LaneState::Connected;
                self.shards[shard].sender.send(ShardMessage::LaneOut { peer: destination, made });
            }
            // Retry, unless the peer has connected the lane in the meantime.
            (None, Some(name)) if is_running && peer.is_up && *lane != LaneState::Connected => {
                self.dial_lane(node, name, shard, RETRY_AFTER);
            }
            _ => {}
        }
    }

    /// Hands the connection of a peer's data lane to a shard.
    pub(super) fn handle_incoming_lane(&mut self, peer: &Peer, lane: u16, wire: Wire, rest: Vec<u8>) {
        let destination = self.peer(peer.id).destination;
        let shard = usize::from(lane) % self.shards.len();
        let lane_in = IncomingLaneConnection {
            peer: destination,
            node: peer.id,
            incarnation: peer.incarnation,
            lane,
            wire,
            rest,
        };
        self.shards[shard].sender.send(ShardMessage::LaneIn(Box::new(lane_in)));
    }

    /// Opens the connection for a data lane of a peer that cannot connect to this node. `body` contains the lane number.
    pub(super) fn dial_reverse_lane(&mut self, node: NodeId, body: &[u8]) {
        let (Ok(lane), Some(peer)) = (body.try_into().map(u16::from_be_bytes), self.peers.get_mut(node)) else {
            return;
        };
        let Some(name) = peer.name.clone().filter(|_| peer.is_up) else { return };
        // One attempt for each lane at a time, however often the peer asks.
        if peer.connecting_back.len() >= PEER_LANES_MAX || !peer.connecting_back.insert(lane) {
            return;
        }
        let (dialling, control) = (self.dialer.clone().dial_reverse_lane(name, lane), self.control.clone());
        tokio::task::spawn_local(async move {
            let made = dialling.await.map(Box::new);
            control.send(ControlMessage::PeerLaneDialled { node, lane, made });
        });
    }

    /// Returns the peers that are up and have had a data lane without a connection for at least `for_ms`.
    fn peers_with_missing_lanes(&self, now: Now, for_ms: u64) -> BTreeSet<NodeName> {
        let is_missing =
            |lane: &LaneState| matches!(lane, LaneState::Missing { since, .. } if now.since(*since) >= for_ms);
        let peers = self.peers.running().filter(|peer| peer.lanes.iter().any(is_missing));
        peers.filter_map(|peer| peer.name.clone()).collect()
    }
}

impl Control {
    /// Reconnects a data lane of this node that has lost its connection.
    pub(super) fn reconnect_lane(&mut self, shard: usize, destination: Destination) {
        let Some(id) = self.fx.peers.node_at(destination) else { return };
        let now = self.fx.clock.now();
        if let Some(lane) = self.fx.peers.get_mut(id).and_then(|peer| peer.lanes.get_mut(shard)) {
            *lane = LaneState::disconnected_since(now);
        }
        if let Some(member) = self.node.member(id)
            && self.node.is_running(id)
        {
            self.fx.dial_lane(id, member.name.clone(), shard, RECONNECT_AFTER);
        }
    }

    /// Handles the result of an attempt to open a data lane connection on behalf of a peer.
    pub(super) fn handle_reverse_lane_dialled(&mut self, node: NodeId, lane: u16, made: Option<Box<ControlMessage>>) {
        if let Some(peer) = self.fx.peers.get_mut(node) {
            peer.connecting_back.remove(&lane);
        }
        if let Some(message) = made {
            self.handle(*message);
        }
    }

    /// Asks peers to open the data lanes that this node cannot open, and updates the alarm. Call it several times a second.
    pub(super) fn supervise_lanes(&mut self) {
        let now = self.fx.clock.now();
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
        let unreached = self.fx.peers_with_missing_lanes(now, ALARM_AFTER_MS);
        let Some(first) = unreached.first() else {
            self.alarms.deactivate(ALARM);
            return;
        };
        let names: Vec<String> = unreached.iter().map(NodeName::to_string).collect();
        let message = format!(
            "Messages for {first} wait: neither this node nor that one can connect to the other. `emqx_ctl cluster doctor {first}` says why"
        );
        self.alarms.activate(ALARM, serde_json::json!({ "nodes": names }), message);
    }

    /// Updates the alarm about running members whose data lanes lag.
    pub(super) fn update_lag_alarm(&mut self, lags: &[(Destination, u64)]) {
        let up: BTreeMap<Destination, &NodeName> =
            self.fx.peers.running().filter_map(|peer| Some((peer.destination, peer.name.as_ref()?))).collect();
        let lags = lags.iter().filter_map(|(destination, ms)| Some((*ms, *up.get(destination)?)));
        let Some((ms, name)) = lags.max().filter(|(ms, _)| *ms >= LAG_MS / 2) else {
            self.alarms.deactivate(LAG_ALARM);
            return;
        };
        if ms >= LAG_MS {
            let message = format!(
                "Messages for {name} wait for {} s: that node or the network is too slow. `emqx_ctl cluster doctor {name}` says more",
                ms / 1_000
            );
            let details = serde_json::json!({ "node": name.to_string(), "milliseconds": ms });
            self.alarms.activate(LAG_ALARM, details, message);
        }
    }

    /// Returns the running members to which a data lane of this node is missing, for `cluster doctor`.
    pub(super) fn members_with_missing_lanes(&self) -> Vec<String> {
        self.fx
            .peers_with_missing_lanes(self.fx.clock.now(), 2 * ASK_AFTER_MS)
            .iter()
            .map(NodeName::to_string)
            .collect()
    }
}
