//! The surroundings of a shard: its clients' sockets, its data lanes, and its messages to control and to sibling shards.
//! Implements [`broker::Effects`].

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use broker::retained::RetainedSearch;
use broker::routing::routes::{Destination, GroupCount, Interest, RouteDemand};
use broker::sessions::handoff::holders::HolderChange;
use broker::{
    AllowedPackets, ByteChain, ClientNames, Completion, ConnId, ConnectionEffects, ConnectionEndCause, DropReason,
    Event, InterestChange, NodeEffects, ObserverEffects, PeerEffects, PostponedMessage, Pressure, Profile, Rewritable,
    Rewritten, RouteSyncScope, Stamp, StorageEffects, Ticket, delayed,
};
use cluster::bus::lane::{FrameSink, KIND_MIN, Lane, LaneLimits};
use cluster::{Incarnation, NodeId, Now, Origin, Records};
use mqtt::packet::SubscriptionOptions;
use mqtt::session::OutputBuffer;
use mqtt::{Epoch, Message, MessageRef, Version};

use crate::control::{Control, RETAINED};
use crate::rule::Rule;

/// Frame kind of a forwarded message on a data lane.
pub const FORWARD: u8 = KIND_MIN;
/// Frame kind of the replicas.
pub const REPLICA: u8 = KIND_MIN + 2;
/// Limits of a data lane.
pub const LANE_LIMITS: LaneLimits = LaneLimits { buffer_bytes_max: 4 << 20, frame_bytes_max: 16 << 20 };

/// Bytes between shards, which the trace shows in short form.
pub struct TracedBytes(pub Vec<u8>);

impl std::fmt::Debug for TracedBytes {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let client = broker::handoff_client_id(&self.0).unwrap_or_default();
        let kind = self.0.get(3 + client.len() + 8).copied().unwrap_or_default();
        let word = ["?", "ask", "whole", "settled", "late", "ask for", "offer", "declined"]
            .get(usize::from(kind))
            .unwrap_or(&"?");
        write!(f, "{client} {word}, {} bytes", self.0.len())
    }
}

/// Messages of a shard to control, in order. Each stands for an effect of the broker's shard.
#[derive(Debug)]
pub enum ControlMessage {
    Route { filter: String, demand: Option<RouteDemand> },
    Members { key: String, count: GroupCount },
    Lasting { key: String, on: bool },
    Holders(HolderChange),
    Claim { client: String, stamp: Option<Stamp> },
    Handoff { peer: Destination, bytes: TracedBytes },
    SyncRoutes { extent: RouteSyncScope, ticket: Ticket },
    AskExclusive { client: Arc<str>, filters: Vec<Arc<str>>, ticket: Ticket },
    GiveBack { filter: String, ticket: Ticket },
}

/// The node's end of a client's connection, from CONNECT on.
pub struct Socket {
    pub attempt: u64,
    pub version: Version,
    /// The order key of the records of its client.
    pub order_key: u64,
    /// Received bytes that the shard has not processed.
    pub input: Vec<u8>,
    pub out: OutputBuffer,
    pub paused: bool,
    pub flow: crate::flow::Flow,
    /// Its next PUBLISH has waited for a buffer since then, and is refused after so many milliseconds.
    pub blocked_since: Option<u64>,
    pub quorum_wait: Option<std::time::Duration>,
    pub ended: Option<ConnectionEndCause>,
}

/// The data lane from this shard to a peer.
pub struct LaneOut {
    pub peer: NodeId,
    pub lane: Lane,
    pub stream: Option<u64>,
    pub dialling: bool,
    pub retry_at: u64,
}

impl LaneOut {
    /// Adapts the lane to the current run of the peer's process.
    pub fn renew(&mut self, run: Incarnation) {
        if self.lane.update_peer_incarnation(run) == Ordering::Greater {
            self.stream = None;
        }
    }
}

/// The data lane from a peer's shard to this one.
pub struct LaneIn {
    pub incarnation: Incarnation,
    pub lane: Lane,
    pub stream: Option<u64>,
}

/// Collects the frames that a lane receives.
#[derive(Default)]
pub struct Frames {
    pub forwarded: Vec<Vec<u8>>,
    pub replica: Vec<Vec<u8>>,
}

impl FrameSink for Frames {
    fn frame(&mut self, kind: u8, body: &[u8]) {
        match kind {
            FORWARD => self.forwarded.push(body.to_vec()),
            REPLICA => self.replica.push(body.to_vec()),
            _ => {}
        }
    }
}

/// Sockets, lanes and outgoing messages of one shard.
pub struct ShardIo {
    pub destination: Destination,
    /// By connection number; free numbers are reused.
    pub sockets: Vec<Option<Socket>>,
    /// By the peer's slot.
    pub lanes_out: BTreeMap<u16, LaneOut>,
    /// By the peer and the number of its shard.
    pub lanes_in: BTreeMap<(NodeId, u16), LaneIn>,
    pub to_control: Vec<ControlMessage>,
    /// Frames for sibling shards.
    pub to_siblings: Vec<(u16, Vec<u8>)>,
    /// Tickets of retained and delayed messages that are being written to disk.
    pub storing: Vec<Ticket>,
    /// Retained messages that the shard has written, for the trace.
    pub retained: Vec<(Message, Option<Stamp>)>,
    /// New delayed messages.
    pub delayed: Vec<(delayed::Key, Message)>,
    pub memory: std::rc::Rc<crate::memory::MemoryGauge>,
    pub rule: Option<Rule>,
    pub actions: crate::actions::Actions,
    /// Forwarded frames that a full lane has refused.
    pub refused: u64,
}

impl ShardIo {
    pub fn new(destination: Destination) -> Self {
        Self {
            destination,
            sockets: Vec::new(),
            lanes_out: BTreeMap::new(),
            lanes_in: BTreeMap::new(),
            to_control: Vec::new(),
            to_siblings: Vec::new(),
            retained: Vec::new(),
            storing: Vec::new(),
            delayed: Vec::new(),
            memory: Default::default(),
            rule: None,
            actions: Default::default(),
            refused: 0,
        }
    }

    /// Adds a connection under the first free number.
    pub fn add_socket(&mut self, socket: Socket) -> ConnId {
        let at = self.sockets.iter().position(Option::is_none).unwrap_or(self.sockets.len());
        if at == self.sockets.len() {
            self.sockets.push(None);
        }
        self.sockets[at] = Some(socket);
        ConnId(at as u32)
    }

    /// Finds the connection that a client opened with this attempt.
    pub fn conn_of(&self, attempt: u64) -> Option<ConnId> {
        let at = self.sockets.iter().position(|s| s.as_ref().is_some_and(|s| s.attempt == attempt))?;
        Some(ConnId(at as u32))
    }

    fn socket(&mut self, conn: ConnId) -> &mut Socket {
        let socket = self.sockets.get_mut(conn.0 as usize).and_then(Option::as_mut);
        socket.expect("a shard names only connections that it was given and that have not ended")
    }
}

/// Executes the effects of a shard during one input.
pub struct ShardEffects<'a> {
    pub now: Now,
    pub io: &'a mut ShardIo,
    pub control: &'a mut Control,
    pub node: &'a mut cluster::Node,
}

impl NodeEffects for ShardEffects<'_> {
    fn epoch(&self) -> Epoch {
        Epoch(self.now.unix)
    }

    fn next_stamp(&mut self) -> Stamp {
        self.control.clock.next_stamp(self.node.identity().id, None, self.now)
    }

    fn pressure(&self) -> Pressure {
        self.io.memory.budget().pressure()
    }

    fn accepts_client_messages(&self) -> bool {
        true
    }

    fn accepts_offer(&self, bytes: u64) -> bool {
        self.io.memory.budget().accepts_offer(bytes)
    }
}

impl ConnectionEffects for ShardEffects<'_> {
    fn out(&mut self, conn: ConnId) -> &mut OutputBuffer {
        &mut self.io.socket(conn).out
    }

    fn close(&mut self, conn: ConnId, cause: ConnectionEndCause) {
        assert!(self.io.socket(conn).ended.replace(cause).is_none(), "a connection is closed once");
    }

    fn pause(&mut self, conn: ConnId) {
        self.io.socket(conn).paused = true;
    }

    fn hold_back_input(&mut self, conn: ConnId, but: AllowedPackets) {
        self.io.socket(conn).flow.passing = Some(but);
    }

    fn let_pings_pass(&mut self, conn: ConnId) {
        self.io.socket(conn).flow.let_pings_pass();
    }

    fn hold_until_routed(&mut self, _: ConnId) {}

    fn hold_until_stored(&mut self, _: ConnId) {}

    fn resume(&mut self, conn: ConnId) {
        self.io.socket(conn).paused = false;
        self.io.socket(conn).flow.passing = None;
    }

    fn try_consume_quota(&mut self, _: ConnId) -> bool {
        true
    }

    fn is_being_read(&self, conn: ConnId, _: mqtt::Now) -> bool {
        let socket = self.io.sockets[conn.0 as usize].as_ref();
        socket.is_some_and(|it| !it.paused && it.flow.passing.is_none()) && self.accepts_client_messages()
    }
}

impl PeerEffects for ShardEffects<'_> {
    fn interest(&self) -> &Interest {
        &self.control.interest
    }

    fn forward(&mut self, destination: Destination, frame: [&[u8]; 2]) {
        if !destination.is_peer() {
            assert!(destination != self.io.destination, "a shard does not forward to itself");
            return self.io.to_siblings.push((destination.number(), frame.concat()));
        }
        let Some(out) = self.io.lanes_out.get_mut(&destination.number()) else { return self.io.refused += 1 };
        let length = frame[0].len() + frame[1].len();
        if !out.lane.has_capacity_for(length) && !self.control.serving.contains_key(&out.peer) {
            out.stream = None;
            out.lane.disconnected();
        }
        while !out.lane.has_capacity_for(length) && out.lane.drop_oldest().is_some() {}
        self.io.refused += u64::from(out.lane.push_pieces(FORWARD, frame).is_err());
    }

    fn forward_shared(&mut self, destination: Destination, head: &[u8], message: &Message) {
        self.forward(destination, [head, message.as_bytes()]);
    }

    fn report_dropped_for_peer(&mut self, _: Destination, _: DropReason, _: u64) {}

    fn holders_changed(&mut self, change: HolderChange) {
        self.io.to_control.push(ControlMessage::Holders(change));
    }

    fn interest_changed(&mut self, change: InterestChange<'_>) {
        self.io.to_control.push(match change {
            InterestChange::Add(filter) => {
                ControlMessage::Route { filter: filter.to_string(), demand: Some(RouteDemand::All) }
            }
            InterestChange::AddQos0(filter) => {
                ControlMessage::Route { filter: filter.to_string(), demand: Some(RouteDemand::Qos0) }
            }
            InterestChange::Remove(filter) => ControlMessage::Route { filter: filter.to_string(), demand: None },
            InterestChange::Members(key, count) => ControlMessage::Members { key: key.to_owned(), count },
            InterestChange::Persistent(key, on) => ControlMessage::Lasting { key: key.to_owned(), on },
        });
    }

    fn await_route_sync(&mut self, extent: RouteSyncScope, ticket: Ticket) -> Completion {
        self.io.to_control.push(ControlMessage::SyncRoutes { extent, ticket });
        Completion::Later
    }

    fn claim_client_id(&mut self, client: &Arc<str>, stamp: Option<Stamp>) {
        self.io.to_control.push(ControlMessage::Claim { client: client.to_string(), stamp });
    }

    fn request_exclusive(&mut self, client: &Arc<str>, filters: &[Arc<str>], ticket: Ticket) {
        let (client, filters) = (Arc::clone(client), filters.to_vec());
        self.io.to_control.push(ControlMessage::AskExclusive { client, filters, ticket });
    }

    fn release_exclusive(&mut self, filter: &str, ticket: Ticket) {
        self.io.to_control.push(ControlMessage::GiveBack { filter: filter.to_owned(), ticket });
    }

    fn send_handoff(&mut self, peer: Destination, client: &str, bytes: &[u8]) {
        assert_eq!(broker::handoff_client_id(bytes), Some(client), "the bytes name the client");
        self.io.to_control.push(ControlMessage::Handoff { peer, bytes: TracedBytes(bytes.to_vec()) });
    }

    fn send_session(&mut self, peer: Destination, client: &str, session: ByteChain) {
        self.send_handoff(peer, client, &session.to_vec());
    }
}

impl StorageEffects for ShardEffects<'_> {
    fn retain(&mut self, message: &Message, at: Option<Stamp>, ticket: Ticket) -> (Completion, Option<Stamp>) {
        let view = message.view();
        let (key, value) = (view.topic.as_bytes(), (!view.payload.is_empty()).then_some(message.as_bytes()));
        match at {
            Some(_) if self.retained_stamp(view.topic) >= at => return (Completion::Over, None),
            Some(stamp) => {
                self.control.store.apply(key, stamp, value, Origin::Local);
                self.node.announce_map_record(RETAINED, key, stamp, self.control);
            }
            None => self.node.write_map_record(RETAINED, key, value, self.now, self.control),
        }
        let stamp = self.retained_stamp(view.topic);
        self.io.storing.push(ticket);
        self.io.retained.push((message.clone(), stamp));
        (Completion::Later, stamp)
    }

    fn retained_stamp(&self, topic: &str) -> Option<Stamp> {
        self.control.store.retained.stamp(topic)
    }

    fn retained_by_peer(&mut self, message: &Message, stamp: Stamp) {
        let view = message.view();
        if self.control.store.retained.stamp(view.topic).is_none_or(|held| held < stamp) {
            let value = (!view.payload.is_empty()).then_some(message.as_bytes());
            self.control.store.apply(view.topic.as_bytes(), stamp, value, Origin::Peer);
        }
    }

    fn search_retained(&mut self, search: &mut RetainedSearch<'_>, into: &mut Vec<Message>) -> bool {
        self.control.store.retained.matches(search, self.now.unix, into)
    }

    fn store_delayed(&mut self, message: &MessageRef<'_>, due: Epoch, stamp: Stamp, ticket: Ticket) -> bool {
        self.io.delayed.push((delayed::key(due, stamp), message.to_message()));
        self.io.storing.push(ticket);
        true
    }

    fn await_sessions_stored(&mut self, _: Ticket) -> Completion {
        Completion::Over
    }
}

impl ObserverEffects for ShardEffects<'_> {
    fn report_event(&mut self, event: Event<'_>) {
        self.io.rule.iter_mut().for_each(|rule| rule.observe(&event));
        self.io.actions.observe(&event);
    }

    fn rewrite(&self, _: Rewritable<'_>, _: ClientNames<'_>) -> Rewritten {
        Ok(None)
    }

    fn auto_subscriptions(&self, _: Profile<'_>) -> Vec<(String, SubscriptionOptions)> {
        Vec::new()
    }

    fn is_server_made_filter(&self, _: &str, _: ClientNames<'_>) -> bool {
        false
    }

    fn feature_message(&mut self, _: u64, _: &MessageRef<'_>) {}

    fn next_follow_up(&mut self, _: Option<ConnId>) -> Option<Message> {
        self.io.actions.republished.pop_front()
    }

    fn drain_records(&mut self, take: impl FnMut(&mut broker::replica::Records)) {
        let of_actions = Some(&mut self.io.actions.records).filter(|records| !records.is_empty());
        self.io.rule.iter_mut().map(|rule| &mut rule.records).chain(of_actions).for_each(take);
    }

    fn pass_ticket_to_observers(&mut self, _: Ticket) {}

    fn review(&mut self, _: Profile<'_>, _: &MessageRef<'_>, _: impl FnOnce() -> PostponedMessage) -> bool {
        false
    }

    fn review_skipped(&mut self, _: Option<Profile<'_>>, _: &MessageRef<'_>) {}
}
