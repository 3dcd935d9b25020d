//! The hot path without sockets, to count instructions and allocations. Bytes of publishers go into the shards, and bytes for
//! subscribers come out, all in memory. Each run does exactly the same.

use std::net::SocketAddr;
use std::sync::Arc;

use broker::access::rules::{ClientMatcher, Conditions, Operations, Rule, Rules, Topics};
use broker::access::{AllowAll, ReadCheck, Verdict};
use broker::routing::routes::{Change, Destination, Interest};
use broker::{
    ByteChain, Completion, ConnId, ConnInfo, ConnectionEffects, ConnectionEndCause, Event, InterestChange, NodeEffects,
    ObserverEffects, PacketInput, PeerEffects, Pressure, RouteSyncScope, Settings, Shard, ShardConfig, Stamp,
    StorageEffects, Ticket, Zone,
};
use mqtt::packet::Packet;
use mqtt::session::OutputBuffer;
use mqtt::{Epoch, Message, Now, Version};

use crate::wire::{self, Ack, Connect, PublishTemplate};

/// Messages that a publisher sends at once.
const BATCH: usize = 32;

/// A kind of traffic.
#[derive(Clone, Copy, Debug)]
pub struct Case {
    /// Name in the table of instruction counts.
    pub name: &'static str,
    /// Number of clients that publish, each to a topic of its own.
    pub publishers: usize,
    /// Number of clients that subscribe: to all topics, or in pairs to one each.
    pub subscribers: usize,
    /// QoS of messages and subscriptions.
    pub qos: u8,
    /// Publishers and subscribers are on different nodes.
    pub across: bool,
    /// Each message arrives in a read of its own.
    pub single: bool,
    /// The subscribers are a shared group, so each message goes to one of them.
    pub shared: bool,
    /// Each publisher has a subscriber of its own.
    pub paired: bool,
    /// The time at which the ACL decides about reading.
    pub read_check: ReadCheck,
}

const fn case(name: &'static str, publishers: usize, subscribers: usize, qos: u8, across: bool) -> Case {
    Case {
        name,
        publishers,
        subscribers,
        qos,
        across,
        single: false,
        shared: false,
        paired: false,
        read_check: ReadCheck::Subscribe,
    }
}

const fn single(name: &'static str, subscribers: usize, across: bool) -> Case {
    Case { single: true, ..case(name, 1, subscribers, 0, across) }
}

/// Devices that send one message each in turn.
const fn fleet(name: &'static str, devices: usize, subscribers: usize, qos: u8) -> Case {
    Case { single: true, paired: subscribers > 1, ..case(name, devices, subscribers, qos, false) }
}

impl Case {
    /// Number of clients that get each message.
    pub fn receivers(&self) -> usize {
        if self.shared || self.paired { 1 } else { self.subscribers }
    }
}

/// All cases.
pub const CASES: &[Case] = &[
    case("1-1-q0", 1, 1, 0, false),
    case("1-1-q1", 1, 1, 1, false),
    case("1-1-q2", 1, 1, 2, false),
    case("1-100-q0", 1, 100, 0, false),
    case("1-100-q1", 1, 100, 1, false),
    case("1-100-q2", 1, 100, 2, false),
    case("100-1-q0", 100, 1, 0, false),
    case("100-1-q1", 100, 1, 1, false),
    case("100-1-q2", 100, 1, 2, false),
    single("1-1-q0-single", 1, false),
    single("1-100-q0-single", 100, false),
    Case { read_check: ReadCheck::Delivery, ..single("1-100-q0-single-acl", 100, false) },
    Case { read_check: ReadCheck::Delivery, ..case("1-100-q1-acl", 1, 100, 1, false) },
    single("across-q0-single", 1, true),
    case("across-q0", 1, 1, 0, true),
    case("across-q1", 1, 1, 1, true),
    case("across-q2", 1, 1, 2, true),
    Case { shared: true, ..case("shared-q1", 50, 10, 1, false) },
    fleet("devices-q0", 2_000, 2_000, 0),
    fleet("devices-q1", 2_000, 2_000, 1),
    fleet("devices-in-q1", 4_000, 1, 1),
    fleet("devices-100000-q0", 100_000, 1, 0),
];

/// Stores the effects of a shard in memory.
struct MemoryEffects {
    interest: Interest,
    /// Output by connection.
    outs: Vec<OutputBuffer>,
    /// Connections with new output.
    touched: Vec<u32>,
    is_touched: Vec<bool>,
    /// Frames for the other node, one after the other.
    forwards: Vec<u8>,
    /// End of each frame in `forwards`.
    ends: Vec<usize>,
    stamps: u64,
}

impl NodeEffects for MemoryEffects {
    broker::stubs!(has_complete_acl, is_banned, is_publisher_banned, is_tenant_deleted_since, ask_about_will);
    broker::stubs!(login_condition, count_login, limited_zone, admit_subscription);
    broker::stubs!(log_resume, report_cut_off, log_dropped_will, accepts_client_messages);

    fn epoch(&self) -> Epoch {
        Epoch(1_800_000_000_000)
    }

    fn next_stamp(&mut self) -> Stamp {
        self.stamps += 1;
        Stamp { time: self.stamps, node: 1 }
    }

    fn pressure(&self) -> Pressure {
        Pressure::None
    }

    fn accepts_offer(&self, _: u64) -> bool {
        true
    }
}

impl ConnectionEffects for MemoryEffects {
    broker::stubs!(hold_until_routed, try_consume_quota, pause, hold_back_input, resume);
    broker::stubs!(is_being_read);

    #[inline(always)]
    fn out(&mut self, conn: ConnId) -> &mut OutputBuffer {
        let at = conn.0 as usize;
        if !self.is_touched[at] {
            self.is_touched[at] = true;
            self.touched.push(conn.0);
        }
        &mut self.outs[at]
    }

    fn close(&mut self, conn: ConnId, cause: ConnectionEndCause) {
        panic!("connection {conn:?} is ended: {cause:?}");
    }
}

impl PeerEffects for MemoryEffects {
    broker::stubs!(announce_owner, report_dropped_for_peer, holders_changed, claim_client_id, release_exclusive);

    fn interest(&self) -> &Interest {
        &self.interest
    }

    fn forward(&mut self, _: Destination, frame: [&[u8]; 2]) {
        frame.iter().for_each(|piece| self.forwards.extend_from_slice(piece));
        self.ends.push(self.forwards.len());
    }

    fn forward_shared(&mut self, destination: Destination, head: &[u8], message: &Message) {
        self.forward(destination, [head, message.as_bytes()]);
    }

    fn interest_changed(&mut self, _: InterestChange<'_>) {}

    fn await_route_sync(&mut self, _: RouteSyncScope, _: Ticket) -> Completion {
        Completion::Over
    }

    fn request_exclusive(&mut self, _: &Arc<str>, _: &[Arc<str>], _: Ticket) {}

    fn send_handoff(&mut self, _: Destination, _: &str, _: &[u8]) {}

    fn send_session(&mut self, peer: Destination, client: &str, session: ByteChain) {
        self.send_handoff(peer, client, &session.to_vec());
    }
}

impl StorageEffects for MemoryEffects {
    broker::stubs!(store_delayed);

    fn retain(
        &mut self,
        _: &Message,
        _: Option<Stamp>,
        _: Ticket,
        _: broker::RetainedWait,
    ) -> (Completion, Option<Stamp>) {
        (Completion::Over, None)
    }

    fn retained_stamp(&self, _: &str) -> Option<Stamp> {
        None
    }

    fn retained_by_peer(&mut self, _: &Message, _: Stamp) {}

    fn search_retained(&mut self, _: &mut broker::retained::RetainedSearch<'_>, _: &mut Vec<Message>) -> bool {
        false
    }
}

impl ObserverEffects for MemoryEffects {
    broker::stubs!(rewrite, auto_subscriptions, is_server_made_filter, feature_message, next_follow_up);
    broker::stubs!(drain_records, pass_ticket_to_observers, review, review_skipped);

    fn report_event(&mut self, _: Event<'_>) {}
}

struct Node {
    shard: Shard,
    effects: MemoryEffects,
}

impl Node {
    fn new(number: u64, clients: usize) -> Node {
        let shard = Shard::new(ShardConfig {
            destination: Destination::shard(0),
            node_key: number + 1,
            seed: number + 77,
            settings: Settings::default(),
            access: Box::new(AllowAll),
        });
        let effects = MemoryEffects {
            interest: Interest::new(5),
            outs: (0..clients).map(|_| OutputBuffer::default()).collect(),
            touched: Vec::new(),
            is_touched: vec![false; clients],
            forwards: Vec::new(),
            ends: Vec::new(),
            stamps: 0,
        };
        Node { shard, effects }
    }

    fn connect(&mut self, conn: ConnId, id: &str, acl_read_check: ReadCheck) {
        let mut bytes = Vec::new();
        let options = Connect::new(wire::Version::V4, id);
        wire::connect(&mut bytes, &options);
        let frame = mqtt::frame(&bytes, bytes.len()).ok().flatten().expect("the CONNECT is complete");
        let Ok(Packet::Connect(connect)) = Packet::decode(Version::V311, &frame) else {
            panic!("the CONNECT is valid");
        };
        let zone = Zone { max_inflight: Some(100), acl_read_check, ..Zone::default() };
        let info = ConnInfo {
            client_id: id.to_owned(),
            assigned: false,
            peer: SocketAddr::from(([127, 0, 0, 1], 5000)),
            listener: broker::Endpoint::from_listener_id("mqtt:tcp:external"),
            zone: Arc::new(zone),
            grant: None,
            proof: None,
        };
        self.shard.handle_connect(conn, &connect, info, Now(0), Now(0), &mut self.effects);
    }
}

/// Returns an ACL whose last rule allows the deliveries of the cases.
fn read_rules() -> Rules {
    let rule = |(verdict, operations, filter): (Verdict, Operations, &str)| {
        let (clients, conditions) = (ClientMatcher::All, Conditions::default());
        Rule { verdict, clients, operations, conditions, topics: vec![Topics::parse(filter)] }
    };
    let all = [
        (Verdict::Allow, Operations::Publish, "#"),
        (Verdict::Deny, Operations::Subscribe, "site/secret/#"),
        (Verdict::Allow, Operations::Subscribe, "devices/%c/#"),
        (Verdict::Allow, Operations::Subscribe, "site/#"),
    ];
    Rules(all.map(rule).into())
}

/// Processes bytes of a client: framing, decoding, routing, and encoding for all receivers. callgrind counts this function.
#[inline(never)]
fn process_bytes(node: &mut Node, conn: ConnId, bytes: &[u8]) {
    feed(node, conn, std::hint::black_box(bytes));
}

/// The same without being counted.
#[inline(always)]
fn feed(node: &mut Node, conn: ConnId, mut bytes: &[u8]) {
    while let Ok(Some(frame)) = mqtt::frame(bytes, 1 << 20) {
        let Ok(packet) = Packet::decode_from_client(Version::V311, &frame) else { panic!("the packet is valid") };
        let input = PacketInput { bytes, packet: frame.length };
        let used = node.shard.handle_packets(conn, packet, input, Now(1000), &mut node.effects);
        bytes = &bytes[frame.length + used..];
    }
}

/// Processes a frame of another node. callgrind counts this function.
#[inline(never)]
fn process_frame(node: &mut Node, frame: &[u8]) {
    node.shard.handle_forwarded(Destination::peer(0), frame, &mut node.effects);
}

/// The clients and nodes of a case.
pub struct Cluster {
    nodes: Vec<Node>,
    case: Case,
    process: fn(&mut Node, ConnId, &[u8]),
    templates: Vec<PublishTemplate>,
    next_id: u16,
    delivered: u64,
    buffer: Vec<u8>,
    replies: Vec<(usize, ConnId, Vec<u8>)>,
    answering: Vec<(usize, ConnId, Vec<u8>)>,
    spare: Vec<Vec<u8>>,
}

impl Cluster {
    /// Creates the nodes, and connects and subscribes all clients.
    pub fn new(case: Case) -> Cluster {
        let clients = case.publishers + case.subscribers;
        let mut nodes = vec![Node::new(0, clients)];
        if case.across {
            nodes.push(Node::new(1, clients));
        }
        let far = nodes.len() - 1;
        if case.read_check != ReadCheck::Subscribe {
            nodes[far].shard.set_access(Box::new(read_rules()));
        }
        let topic = |n: usize| format!("site/{n}/temperature");
        let filter = if case.publishers > 1 { "site/+/temperature".to_owned() } else { topic(0) };
        for n in 0..case.publishers {
            nodes[0].connect(ConnId(n as u32), &format!("publisher-{n}"), case.read_check);
        }
        for n in case.publishers..clients {
            let conn = ConnId(n as u32);
            nodes[far].connect(conn, &format!("subscriber-{n}"), case.read_check);
            let mut bytes = Vec::new();
            let shared = if case.shared { "$share/group/" } else { "" };
            let filter = if case.paired { topic(n - case.publishers) } else { filter.clone() };
            wire::subscribe(&mut bytes, wire::Version::V4, 1, &[&format!("{shared}{filter}")], case.qos);
            feed(&mut nodes[far], conn, &bytes);
        }
        if case.across {
            let (destination, filter) = (Destination::peer(1), filter.as_str().into());
            nodes[0].effects.interest.apply(&Change::Add { destination, filter });
        }
        let payload = [b'x'; 100];
        let template = |n| PublishTemplate::new(wire::Version::V4, &topic(n), case.qos, false, &payload);
        let templates = (0..case.publishers).map(template).collect();
        let mut cluster = Cluster {
            nodes,
            case,
            process: feed,
            templates,
            next_id: 1,
            delivered: 0,
            buffer: Vec::new(),
            replies: Vec::new(),
            answering: Vec::new(),
            spare: Vec::new(),
        };
        cluster.exchange();
        // The first message of a client looks up its subscribers, and the later ones do not.
        cluster.run(1);
        (cluster.delivered, cluster.process) = (0, process_bytes);
        cluster
    }

    /// Sends at least this number of messages and handles all acknowledgements. Returns the number of deliveries.
    pub fn run(&mut self, messages: usize) -> u64 {
        let before = self.delivered;
        let is_fleet = self.case.single && self.case.publishers > 1;
        let (mut sent, in_a_row) = (0, if is_fleet { 1 } else { BATCH });
        while sent < messages {
            for n in 0..self.case.publishers {
                self.buffer.clear();
                for _ in 0..in_a_row {
                    self.templates[n].write(&mut self.buffer, self.next_id);
                    self.next_id = self.next_id % 60_000 + 1;
                    if self.case.single {
                        (self.process)(&mut self.nodes[0], ConnId(n as u32), &self.buffer);
                        self.buffer.clear();
                    }
                }
                (self.process)(&mut self.nodes[0], ConnId(n as u32), &self.buffer);
                sent += in_a_row;
                self.exchange();
            }
        }
        let delivered = self.delivered - before;
        assert_eq!(delivered, (sent * self.case.receivers()) as u64, "every message arrives once");
        delivered
    }

    /// Delivers the output of the shards, and gives them the clients' answers, until there is no more output.
    fn exchange(&mut self) {
        loop {
            self.forward();
            self.collect_answers();
            if self.replies.is_empty() {
                return;
            }
            std::mem::swap(&mut self.replies, &mut self.answering);
            for (node, conn, bytes) in self.answering.drain(..) {
                (self.process)(&mut self.nodes[node], conn, &bytes);
                self.spare.push(bytes);
            }
        }
    }

    fn forward(&mut self) {
        let [near, far] = self.nodes.as_mut_slice() else { return };
        let mut start = 0;
        for &end in &near.effects.ends {
            process_frame(far, &near.effects.forwards[start..end]);
            start = end;
        }
        near.effects.ends.clear();
        near.effects.forwards.clear();
    }

    fn collect_answers(&mut self) {
        for (at, node) in self.nodes.iter_mut().enumerate() {
            while let Some(conn) = node.effects.touched.pop() {
                node.effects.is_touched[conn as usize] = false;
                let out = &mut node.effects.outs[conn as usize];
                let Some(bytes) = out.as_contiguous_slice() else { panic!("small packets are in one piece") };
                let mut reply = self.spare.pop().unwrap_or_default();
                reply.clear();
                self.delivered += answer(bytes, &mut reply);
                if reply.is_empty() {
                    self.spare.push(reply);
                } else {
                    self.replies.push((at, ConnId(conn), reply));
                }
                // The driver of a shard does the same after a write that took everything.
                let buffer = out.reclaim_buffer();
                out.lend_buffer(buffer);
            }
        }
    }
}

/// Appends a client's answers to these bytes. Returns the number of messages in them.
fn answer(mut bytes: &[u8], reply: &mut Vec<u8>) -> u64 {
    let mut messages = 0;
    while let Ok(Some((packet, used))) = wire::split(bytes, wire::Version::V4) {
        match packet {
            wire::Packet::Publish { qos, id, .. } => {
                messages += 1;
                match qos {
                    1 => wire::ack(reply, Ack::PubAck, id),
                    2 => wire::ack(reply, Ack::PubRec, id),
                    _ => {}
                }
            }
            wire::Packet::Ack { kind: Ack::PubRec, id, .. } => wire::ack(reply, Ack::PubRel, id),
            wire::Packet::Ack { kind: Ack::PubRel, id, .. } => wire::ack(reply, Ack::PubComp, id),
            _ => {}
        }
        bytes = &bytes[used..];
    }
    messages
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_case_delivers_each_message_once() {
        for case in CASES {
            let mut cluster = Cluster::new(*case);
            assert!(cluster.run(100) >= 100, "{}", case.name);
            assert!(cluster.run(100) >= 100, "{}", case.name);
        }
    }
}
