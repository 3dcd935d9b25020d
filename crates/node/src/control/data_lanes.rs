//! Data lanes between the shards of this node and its peers. Each side connects its own lanes.
//!
//! Some nodes cannot connect to a peer: the peer's name resolves only on its side, or a firewall allows connections one way. If a
//! lane stays without a connection while the peer is up, this node asks the peer to make it. If the peer cannot either, an alarm
//! reports that messages wait.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use broker::routes::{Change, Destination};
use cluster::bus::handshake::Peer;
use cluster::{NodeId, NodeName};
use mqtt::Now;
use net::wire::Wire;

use super::Control;
use super::effects::NodeFx;
use super::message::ControlMessage;
use super::peers::LaneState;
use super::wire_ids::CAST_CONNECT_LANE;
use crate::shard::message::{LaneIn, LaneOut, PeerChange, ShardMessage, to_all};

/// Pause before a lane that has lost its connection is connected again.
const RECONNECT_AFTER: Duration = Duration::from_millis(100);
/// Pause after a failed attempt.
const RETRY_AFTER: Duration = Duration::from_millis(300);
/// Milliseconds without a connection after which the peer is asked to connect, and between two such requests.
const ASK_AFTER_MS: u64 = 1_000;
/// Milliseconds without a connection after which the alarm is activated.
const ALARM_AFTER_MS: u64 = 8_000;
/// Name of the alarm.
const ALARM: &str = "data_lane_down";
/// Name of the alarm about a peer that messages reach late, and the milliseconds of delay at which it begins. It ends at half of
/// them.
const LAG_ALARM: &str = "data_lane_lag";
const LAG_MS: u64 = 5_000;
/// Most lanes of one peer for which this node makes a connection at a time.
const PEER_LANES_MAX: usize = 256;

impl NodeFx {
    /// A peer is up: connects the data lane of each shard to it.
    pub(super) fn peer_up(&mut self, node: NodeId, name: &NodeName) {
        let (now, shards) = (self.clock.now(), self.shards.len());
        let peer = self.peer(node);
        peer.is_up = true;
        peer.name = Some(name.clone());
        peer.lanes = vec![LaneState::missing(now); shards];
        let destination = peer.destination;
        self.peers.note_up();
        let key = super::node_key(&name.to_string());
        self.interest.change(Change::NodeKey { destination, key });
        self.holders.set_node_key(destination, key);
        to_all(&self.shards, || ShardMessage::Peer(PeerChange::Named(destination, name.to_string())));
        for shard in 0..shards {
            self.dial_lane(node, name.clone(), shard, Duration::ZERO);
        }
    }

    pub(super) fn peer_down(&mut self, node: NodeId) {
        if let Some(peer) = self.peers.get_mut(node) {
            peer.is_up = false;
        }
        self.peers.note_up();
    }

    /// Asks a silent peer on all data lanes whether it is alive.
    pub(super) fn ask_alive(&mut self, node: NodeId) {
        let peer = self.peer(node).destination;
        to_all(&self.shards, || ShardMessage::AskAlive { peer });
    }

    /// Connects the data lane of a shard to a peer, after a pause. The outcome comes as [`ControlMessage::LaneOut`].
    fn dial_lane(&self, node: NodeId, name: NodeName, shard: usize, pause: Duration) {
        let (dialer, control) = (self.dialer.clone(), self.control.clone());
        tokio::task::spawn_local(async move {
            tokio::time::sleep(pause).await;
            control.send(dialer.dial_lane(node, name, shard).await);
        });
    }

    /// Hands a new connection to the shard whose lane it is, or tries again after a failure (`None`).
    pub(super) fn lane_out(
        &mut self,
        node: NodeId,
        shard: usize,
        made: Option<Box<LaneOut>>,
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
            // The peer may have made the connection meanwhile.
            (None, Some(name)) if is_running && peer.is_up && *lane != LaneState::Connected => {
                self.dial_lane(node, name, shard, RETRY_AFTER);
            }
            _ => {}
        }
    }

    /// Hands the connection of a peer's data lane to a shard.
    pub(super) fn lane_in(&mut self, peer: &Peer, lane: u16, wire: Wire, rest: Vec<u8>) {
        let destination = self.peer(peer.id).destination;
        let shard = usize::from(lane) % self.shards.len();
        let lane_in =
            LaneIn { peer: destination, node: peer.id, incarnation: peer.incarnation, lane, wire, rest };
        self.shards[shard].sender.send(ShardMessage::LaneIn(Box::new(lane_in)));
    }

    /// Connects a data lane of a peer that cannot connect to this node. The body of its cast is the number of the lane.
    pub(super) fn connect_peer_lane(&mut self, node: NodeId, body: &[u8]) {
        let (Ok(lane), Some(peer)) = (body.try_into().map(u16::from_be_bytes), self.peers.get_mut(node))
        else {
            return;
        };
        let Some(name) = peer.name.clone().filter(|_| peer.is_up) else { return };
        // One attempt for each lane at a time, however often the peer asks.
        if peer.connecting_back.len() >= PEER_LANES_MAX || !peer.connecting_back.insert(lane) {
            return;
        }
        let (dialling, control) = (self.dialer.clone().dial_peer_lane(name, lane), self.control.clone());
        tokio::task::spawn_local(async move {
            let made = dialling.await.map(Box::new);
            control.send(ControlMessage::PeerLaneDialled { node, lane, made });
        });
    }

    /// Returns the peers that are up and have had a data lane without a connection for at least `for_ms`.
    fn unreached(&self, now: Now, for_ms: u64) -> BTreeSet<NodeName> {
        let is_missing = |lane: &LaneState| matches!(lane, LaneState::Missing { since, .. } if now.since(*since) >= for_ms);
        let peers = self.peers.up().filter(|peer| peer.lanes.iter().any(is_missing));
        peers.filter_map(|peer| peer.name.clone()).collect()
    }
}

impl Control {
    /// A data lane of this node has lost its connection: makes another one.
    pub(super) fn lane_lost(&mut self, shard: usize, destination: Destination) {
        let Some(id) = self.fx.peers.node_at(destination) else { return };
        let now = self.fx.clock.now();
        if let Some(lane) = self.fx.peers.get_mut(id).and_then(|peer| peer.lanes.get_mut(shard)) {
            *lane = LaneState::missing(now);
        }
        if let Some(member) = self.node.member(id)
            && self.node.is_running(id)
        {
            self.fx.dial_lane(id, member.name.clone(), shard, RECONNECT_AFTER);
        }
    }

    /// An attempt to connect a data lane of a peer has ended.
    pub(super) fn peer_lane_dialled(&mut self, node: NodeId, lane: u16, made: Option<Box<ControlMessage>>) {
        if let Some(peer) = self.fx.peers.get_mut(node) {
            peer.connecting_back.remove(&lane);
        }
        if let Some(message) = made {
            self.handle(*message);
        }
    }

    /// Asks peers to make the connections that this node cannot make, and updates the alarm. To be called several times a second.
    pub(super) fn supervise_lanes(&mut self) {
        let now = self.fx.clock.now();
        for (node, peer) in self.fx.peers.up_mut() {
            for (shard, lane) in peer.lanes.iter_mut().enumerate() {
                if let LaneState::Missing { asked_at, .. } = lane
                    && now.since(*asked_at) >= ASK_AFTER_MS
                {
                    *asked_at = now;
                    // This fails if the peer is down, or if its link is full. In the latter case it is asked again.
                    let _ = self.node.cast(*node, CAST_CONNECT_LANE, &(shard as u16).to_be_bytes());
                }
            }
        }
        let unreached = self.fx.unreached(now, ALARM_AFTER_MS);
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

    /// Updates the alarm about running members that messages reach late.
    pub(super) fn report_lags(&mut self, lags: &[(Destination, u64)]) {
        let up: BTreeMap<Destination, &NodeName> =
            self.fx.peers.up().filter_map(|peer| Some((peer.destination, peer.name.as_ref()?))).collect();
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
    pub(super) fn unreached(&self) -> Vec<String> {
        self.fx.unreached(self.fx.clock.now(), 2 * ASK_AFTER_MS).iter().map(NodeName::to_string).collect()
    }
}
