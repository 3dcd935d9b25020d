//! The surroundings of a shard: its clients' sockets, its data lanes, and its messages to control and to sibling shards.
//! Implements [`broker::Effects`].

use std::sync::Arc;

use broker::access::{Operation, WillQuery};
use broker::replica::SessionGroup;
use broker::retained::RetainedSearch;
use broker::routing::routes::{Change, Destination, Interest};
use broker::sessions::handoff::holders::HolderChange;
use broker::streams::readers::Demand;
use broker::{
    AllowedPackets, ByteChain, Completion, ConnId, ConnectionEffects, ConnectionEndCause, Event, InterestChange,
    NodeEffects, ObserverEffects, PeerEffects, Pressure, RetainedWait, RouteSyncScope, Stamp, StorageEffects, Ticket,
    delayed,
};
use cluster::{Incarnation, Now};
use control::{Control, Driver, ShardInput, ShardNotification};
use mqtt::session::OutputBuffer;
use mqtt::{Epoch, Message, MessageRef, Version};

use crate::control_io::ControlIo;
use crate::lanes::{LaneId, Lanes};
use crate::rule::Rule;

/// The first ticket that holds back the output of a connection. The tickets of the broker are lower.
pub const OUTPUT_HOLD: Ticket = Ticket(1 << 63);

/// A message of another thread to a shard.
#[derive(Debug)]
pub enum ShardMessage {
    Control(ShardInput),
    /// The next version of the routing table.
    Routes(Vec<Change>),
    /// The stream of a data lane, and the process of the peer at its other end.
    Lane(LaneId, Incarnation, u64),
    Forward {
        from: Destination,
        bytes: Vec<u8>,
    },
    Stored(Ticket),
    Notices(broker::replica::Notices),
    DisconnectAll,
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

/// The output of a connection waits for the routes.
pub struct OutputHold {
    pub ticket: Ticket,
    pub attempt: u64,
}

/// Sockets, lanes and outgoing messages of one shard.
pub struct ShardIo {
    pub destination: Destination,
    /// By connection number; free numbers are reused.
    pub sockets: Vec<Option<Socket>>,
    pub lanes: Lanes,
    pub interest: Interest,
    pub to_control: Vec<ShardNotification>,
    pub output_holds: Vec<OutputHold>,
    last_hold: Ticket,
    /// Frames for sibling shards.
    pub to_siblings: Vec<(u16, Vec<u8>)>,
    /// The answers that the shard gets when its writes are on disk.
    pub storing: Vec<ShardMessage>,
    /// Retained messages that the shard has written, for the trace.
    pub retained: Vec<(Message, Option<Stamp>)>,
    /// New delayed messages.
    pub delayed: Vec<(delayed::Key, Message)>,
    pub memory: std::rc::Rc<crate::memory::MemoryGauge>,
    /// The open queries to an ACL back end. A scenario answers them.
    pub acl_queries: Vec<(WillQuery, Vec<(Operation, String)>)>,
    pub rule: Option<Rule>,
    pub stream_readers: Option<futures_channel::mpsc::UnboundedSender<Demand>>,
    pub actions: crate::actions::Actions,
    /// The group, the number and the time of each batch that the shard has sent, and that is not confirmed yet.
    pub unconfirmed: Vec<(SessionGroup, u64, u64)>,
    /// Forwarded frames that a full lane has refused.
    pub refused: u64,
    pub needs_receipts: bool,
}

impl ShardIo {
    pub fn new(destination: Destination) -> Self {
        Self {
            destination,
            sockets: Vec::new(),
            lanes: Lanes::default(),
            interest: Interest::new(3),
            output_holds: Vec::new(),
            last_hold: OUTPUT_HOLD,
            to_control: Vec::new(),
            to_siblings: Vec::new(),
            unconfirmed: Vec::new(),
            retained: Vec::new(),
            storing: Vec::new(),
            delayed: Vec::new(),
            memory: Default::default(),
            acl_queries: Vec::new(),
            rule: None,
            stream_readers: None,
            actions: Default::default(),
            refused: 0,
            needs_receipts: false,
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

    fn hold_output(&mut self, conn: ConnId) -> Ticket {
        self.last_hold.0 += 1;
        let (ticket, attempt) = (self.last_hold, self.socket(conn).attempt);
        self.output_holds.push(OutputHold { ticket, attempt });
        ticket
    }

    pub(crate) fn socket(&mut self, conn: ConnId) -> &mut Socket {
        let socket = self.sockets.get_mut(conn.0 as usize).and_then(Option::as_mut);
        socket.expect("a shard names only connections that it was given and that have not ended")
    }
}

/// Executes the effects of a shard during one input.
pub struct ShardEffects<'a> {
    pub now: Now,
    pub io: &'a mut ShardIo,
    pub control: &'a mut Control<ControlIo>,
}

impl ShardEffects<'_> {
    fn route_sync_scope(&self, wanted: RouteSyncScope) -> Option<RouteSyncScope> {
        control::route_sync_scope(wanted, self.control.has_peers(), self.control.driver().seen.len())
    }
}

impl NodeEffects for ShardEffects<'_> {
    broker::stubs!(has_complete_acl, is_banned, is_publisher_banned, is_tenant_deleted_since, login_condition);
    broker::stubs!(count_login, limited_zone, admit_subscription, log_resume, report_cut_off);
    broker::stubs!(log_dropped_will, accepts_client_messages);

    fn epoch(&self) -> Epoch {
        Epoch(self.now.unix)
    }

    fn steady_epoch(&self) -> Epoch {
        Epoch(self.now.at + self.control.driver().life.clock_offset)
    }

    fn next_stamp(&mut self) -> Stamp {
        self.control.driver_mut().stamp()
    }

    fn pressure(&self) -> Pressure {
        self.io.memory.budget().pressure()
    }

    fn ask_about_will(&mut self, query: WillQuery, _: broker::Profile<'_>, wanted: Vec<(Operation, String)>) {
        self.io.acl_queries.push((query, wanted));
    }

    fn accepts_offer(&self, bytes: u64) -> bool {
        self.control.driver().accepts_offer(bytes)
    }
}

impl ConnectionEffects for ShardEffects<'_> {
    broker::stubs!(try_consume_quota);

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

    fn hold_until_routed(&mut self, conn: ConnId) {
        if let Some(extent) = self.route_sync_scope(RouteSyncScope::Cluster) {
            let ticket = self.io.hold_output(conn);
            self.io.to_control.push(ShardNotification::Routes { extent, ticket });
        }
    }

    fn resume(&mut self, conn: ConnId) {
        self.io.socket(conn).paused = false;
        self.io.socket(conn).flow.passing = None;
    }

    fn is_being_read(&self, conn: ConnId, _: mqtt::Now) -> bool {
        let socket = self.io.sockets[conn.0 as usize].as_ref();
        socket.is_some_and(|it| !it.paused && it.flow.passing.is_none() && !it.flow.awaits_memory)
            && self.accepts_client_messages()
    }
}

impl PeerEffects for ShardEffects<'_> {
    broker::stubs!(report_dropped_for_peer);

    fn interest(&self) -> &Interest {
        &self.io.interest
    }

    fn forward(&mut self, destination: Destination, frame: [&[u8]; 2]) {
        if !destination.is_peer() {
            assert!(destination != self.io.destination, "a shard does not forward to itself");
            return self.io.to_siblings.push((destination.number(), frame.concat()));
        }
        self.io.refused += u64::from(!self.io.lanes.push(destination, frame));
    }

    fn forward_shared(&mut self, destination: Destination, head: &[u8], message: &Message) {
        self.forward(destination, [head, message.as_bytes()]);
    }

    fn holders_changed(&mut self, change: HolderChange) {
        self.io.to_control.push(ShardNotification::Holders(change));
    }

    fn interest_changed(&mut self, change: InterestChange<'_>) {
        self.io.to_control.push(change.into());
    }

    fn await_route_sync(&mut self, extent: RouteSyncScope, ticket: Ticket) -> Completion {
        let Some(extent) = self.route_sync_scope(extent) else { return Completion::Over };
        self.io.to_control.push(ShardNotification::Routes { extent, ticket });
        Completion::Later
    }

    fn announce_owner(&mut self, client: &Arc<str>, owner: &[u8]) {
        self.io.to_control.push(ShardNotification::Owner { client: Arc::clone(client), owner: owner.into() });
    }

    fn claim_client_id(&mut self, client: &Arc<str>, stamp: Option<Stamp>) {
        self.io.to_control.push(ShardNotification::Claim { client: client.clone(), stamp });
    }

    fn request_exclusive(&mut self, client: &Arc<str>, filters: &[Arc<str>], ticket: Ticket) {
        let (client, filters) = (Arc::clone(client), filters.to_vec());
        self.io.to_control.push(ShardNotification::AskExclusive { client, filters, ticket });
    }

    fn release_exclusive(&mut self, filter: &str, ticket: Ticket) {
        self.io.to_control.push(ShardNotification::GiveBack { filter: filter.into(), ticket });
    }

    fn send_handoff(&mut self, peer: Destination, client: &str, bytes: &[u8]) {
        assert_eq!(broker::handoff_client_id(bytes), Some(client), "the bytes name the client");
        self.io.to_control.push(ShardNotification::Handoff { peer, bytes: bytes.to_vec().into() });
    }

    fn send_session(&mut self, peer: Destination, client: &str, session: ByteChain) {
        self.send_handoff(peer, client, &session.to_vec());
    }
}

impl StorageEffects for ShardEffects<'_> {
    fn retain(
        &mut self,
        message: &Message,
        at: Option<Stamp>,
        ticket: Ticket,
        wait: RetainedWait,
    ) -> (Completion, Option<Stamp>) {
        let view = message.view();
        let stamp = at.unwrap_or_else(|| self.next_stamp());
        let store = &mut self.control.driver_mut().store;
        let written = match at {
            Some(_) => store.retained.write_at(message, stamp).map(|is_written| is_written.then_some(stamp)),
            None => store.retained.write(message, stamp).map(Some),
        };
        let Ok(Some(stamp)) = written else { return (Completion::Over, None) };
        store.write_to_disk(message, stamp);
        let waiter = match wait {
            RetainedWait::Receipt(limit) if view.qos > mqtt::QoS::AtMostOnce => Some((ticket, limit)),
            _ => None,
        };
        if self.control.has_peers() || waiter.is_some() {
            self.io.to_control.push(ShardNotification::Retained { topic: view.topic.into(), stamp, waiter });
        }
        self.io.retained.push((message.clone(), Some(stamp)));
        if view.qos == mqtt::QoS::AtMostOnce {
            return (Completion::Over, Some(stamp));
        }
        self.io.storing.extend(waiter.is_none().then_some(ShardMessage::Stored(ticket)));
        (Completion::Later, Some(stamp))
    }

    fn needs_receipts(&self) -> bool {
        self.io.needs_receipts
    }

    fn retained_stamp(&self, topic: &str) -> Option<Stamp> {
        self.control.driver().store.retained.stamp(topic)
    }

    fn retained_by_peer(&mut self, message: &Message, stamp: Stamp) {
        let store = &mut self.control.driver_mut().store;
        if store.retained.put(message, stamp) {
            store.write_to_disk(message, stamp);
        }
    }

    fn search_retained(&mut self, search: &mut RetainedSearch<'_>, into: &mut Vec<Message>) -> bool {
        self.control.driver().store.retained.matches(search, self.now.unix, into)
    }

    fn read_stream(&mut self, demand: Demand) {
        if let Some(readers) = &self.io.stream_readers {
            _ = readers.unbounded_send(demand);
        }
    }

    fn store_delayed(&mut self, message: &MessageRef<'_>, due: Epoch, stamp: Stamp, ticket: Ticket) -> bool {
        self.io.delayed.push((delayed::key(due, stamp), message.to_message()));
        self.io.storing.push(ShardMessage::Stored(ticket));
        true
    }
}

impl ObserverEffects for ShardEffects<'_> {
    broker::stubs!(rewrite, auto_subscriptions, is_server_made_filter, feature_message, pass_ticket_to_observers);
    broker::stubs!(review, review_skipped);

    fn report_event(&mut self, event: Event<'_>) {
        self.io.rule.iter_mut().for_each(|rule| rule.observe(&event));
        self.io.actions.observe(&event);
    }

    fn next_follow_up(&mut self, _: Option<ConnId>) -> Option<Message> {
        self.io.actions.republished.pop_front()
    }

    fn drain_records(&mut self, take: impl FnMut(&mut broker::replica::Records)) {
        let of_actions = Some(&mut self.io.actions.records).filter(|records| !records.is_empty());
        self.io.rule.iter_mut().map(|rule| &mut rule.records).chain(of_actions).for_each(take);
    }
}
