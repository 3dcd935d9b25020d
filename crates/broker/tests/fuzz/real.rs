//! The real broker: one or two shards, with drivers for two client programs.

mod driver;
mod packets;

use std::cell::RefCell;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use broker::access::AllowAll;
use broker::retained::Retained;
use broker::routing::routes::Destination;
use broker::{ConnId, ConnInfo, PacketInput, Settings, Shard, ShardConfig, Stamp, Zone};
use config::DefaultPriority;
use mqtt::codec::{PACKET_BYTES_MAX, frame};
use mqtt::packet::{AckKind, Connect};
use mqtt::session::OutputBuffer;
use mqtt::{Now, Packet, Reason, Version};

use crate::model::SessionView;
use crate::op::{ConnectOptions, Op, PublishOptions, Rules};
use driver::{Driver, Node};
use packets::{Receiver, answer, encoded, hello};

/// The start of both clocks.
pub const START: u64 = 1_000_000;

/// A shard and its driver.
pub struct Machine {
    pub shard: Shard,
    pub driver: Driver,
}

pub struct Real {
    /// The client id `b` is at home on the last shard.
    pub machines: Vec<Machine>,
    node: Rc<RefCell<Node>>,
    is_late: bool,
    /// The zones of the two programs' listeners.
    zones: [Arc<Zone>; 2],
    /// The connection of each program, and its shard.
    lines: [Option<(usize, ConnId, Version)>; 2],
    conns: u32,
    /// The receiving side of each program.
    receivers: [Receiver; 2],
    /// Acknowledgements that each program still has to send.
    owed: [Vec<(AckKind, u16)>; 2],
    pub out: [Vec<String>; 2],
}

impl Real {
    pub fn new(rules: &Rules, seed: u64) -> Real {
        let zone = |mount: &str| Zone {
            max_inflight: Some(rules.inflight_max).filter(|max| *max > 0),
            max_mqueue_len: Some(rules.queue_max).filter(|max| *max > 0),
            mqueue_store_qos0: rules.store_qos0,
            mqueue_priorities: rules.priorities.iter().map(|(topic, n)| ((*topic).to_owned(), *n)).collect(),
            mqueue_default_priority: match rules.others_first {
                true => DefaultPriority::Highest,
                false => DefaultPriority::Lowest,
            },
            max_awaiting_rel: Some(rules.awaiting_rel_max).filter(|max| *max > 0),
            max_topic_alias: rules.alias_max,
            max_packet_size: None,
            await_rel_timeout: Some(Duration::from_millis(rules.await_rel_ms)).filter(|time| !time.is_zero()),
            upgrade_qos: rules.upgrade_qos,
            ignore_loop_deliver: rules.ignore_loop,
            session_expiry_interval: Duration::from_secs(rules.session_expiry.into()),
            mountpoint: (!mount.is_empty()).then(|| mount.to_owned()),
            ..Zone::default()
        };
        let node = Node { retained: Retained::default(), now: START, stamps: 0 };
        let node = Rc::new(RefCell::new(node));
        let machine = |n| Machine {
            shard: Shard::new(ShardConfig {
                destination: Destination::shard(n as u16),
                node_key: 1,
                seed: seed + n as u64,
                settings: Settings {
                    shared_ack: rules.shared_ack,
                    session_owner: rules.session_owner,
                    ..Settings::default()
                },
                access: Box::new(AllowAll),
            }),
            driver: Driver::new(n, rules.shards, node.clone()),
        };
        Real {
            machines: (0..rules.shards).map(machine).collect(),
            node,
            is_late: rules.is_late,
            zones: rules.mounts.map(|mount| Arc::new(zone(mount))),
            lines: [None; 2],
            conns: 0,
            receivers: Default::default(),
            owed: Default::default(),
            out: Default::default(),
        }
    }

    /// Replaces `Op::Answer` by an acknowledgement. `None`: no packet waits for one.
    pub fn resolve(&mut self, op: Op) -> Option<Op> {
        let Op::Answer { at, nth } = op else { return Some(op) };
        let owed = &mut self.owed[at];
        if owed.is_empty() {
            return None;
        }
        let (kind, packet_id) = owed.remove(nth % owed.len());
        Some(Op::Ack { at, kind, packet_id, error: false })
    }

    /// Publishes several messages in one read, which the shard handles together.
    pub fn publish_at_once(&mut self, at: usize, topic: &'static str, qos: u8, payloads: &[&str]) {
        let Some((shard, conn, version)) = self.lines[at] else { return };
        let options = PublishOptions { qos, ..PublishOptions::default() };
        let publish = |packet_id| Op::Publish { at, topic, packet_id, options };
        let bytes: Vec<u8> =
            (1..).zip(payloads).flat_map(|(id, payload)| encoded(&publish(id), version, payload)).collect();
        let first = frame(&bytes, PACKET_BYTES_MAX as usize).unwrap().unwrap();
        let packet = Packet::decode_from_client(version, &first).unwrap();
        let (now, Machine { shard, driver }) = (self.now(), &mut self.machines[shard]);
        let input = PacketInput { bytes: &bytes, packet: first.length };
        assert_eq!(shard.handle_packets(conn, packet, input, now, driver), bytes.len() - first.length);
    }

    pub fn step(&mut self, op: &Op, payload: &str) {
        self.out = Default::default();
        let now = self.now();
        match *op {
            Op::Connect { at, id, options } => {
                self.lose(at);
                self.settle();
                self.connect(at, id, &options);
            }
            Op::Lose { at } => self.lose(at),
            Op::Malformed { at } => {
                if let Some((shard, conn, _)) = self.lines[at] {
                    let Machine { shard, driver } = &mut self.machines[shard];
                    shard.handle_malformed_packet(conn, Reason::MalformedPacket, now, driver);
                }
            }
            Op::Wait { ms } => self.wait(ms),
            Op::Forward { from } => drop(self.hand(from)),
            Op::ConnectAgain { at }
            | Op::Subscribe { at, .. }
            | Op::Unsubscribe { at, .. }
            | Op::Publish { at, .. }
            | Op::Ack { at, .. }
            | Op::Answer { at, .. }
            | Op::Ping { at }
            | Op::Disconnect { at, .. } => {
                if let Some((shard, conn, version)) = self.lines[at] {
                    let bytes = encoded(op, version, payload);
                    let whole = frame(&bytes, PACKET_BYTES_MAX as usize).unwrap().unwrap();
                    let Machine { shard, driver } = &mut self.machines[shard];
                    match Packet::decode_from_client(version, &whole) {
                        Ok(packet) => shard.handle_packet(conn, packet, now, driver),
                        Err(reason) => shard.handle_malformed_packet(conn, reason, now, driver),
                    }
                }
            }
        }
        self.settle();
        self.take_out();
    }

    /// Delivers everything between the shards until nothing is in flight.
    fn settle(&mut self) {
        let now = self.now();
        let mut moved = true;
        while std::mem::take(&mut moved) {
            for n in 0..self.machines.len() {
                for change in std::mem::take(&mut self.machines[n].driver.interest_changes) {
                    // A shard does not see the changes of its own subscriptions in `Interest`.
                    let others = self.machines.iter_mut().enumerate().filter(|(other, _)| *other != n);
                    others.for_each(|(_, m)| m.driver.interest.apply(&change));
                }
                let Machine { shard, driver } = &mut self.machines[n];
                for ticket in std::mem::take(&mut driver.tickets) {
                    shard.on_routes_synced(ticket, now, driver);
                    moved = true;
                }
                for (ticket, filters) in std::mem::take(&mut driver.exclusive_requests) {
                    let every_other: Vec<bool> = (0..filters).map(|nth| nth % 2 == 0).collect();
                    shard.on_exclusive_answered(ticket, &every_other, now, driver);
                    moved = true;
                }
                moved |= !self.is_late && self.hand(n);
            }
        }
    }

    /// Delivers the frames of one shard to the other. Returns false if there are none.
    fn hand(&mut self, from: usize) -> bool {
        let Some(machine) = self.machines.get_mut(from) else { return false };
        let is_here = |(destination, _): &mut (Destination, Vec<u8>)| !destination.is_peer();
        let frames: Vec<_> = machine.driver.frames.extract_if(.., is_here).collect();
        for (destination, frame) in &frames {
            let Machine { shard, driver } = &mut self.machines[usize::from(destination.number())];
            shard.handle_forwarded(Destination::shard(from as u16), frame, driver);
        }
        !frames.is_empty()
    }

    /// Delivers a frame from a peer.
    pub fn forwarded(&mut self, peer: Destination, frame: &[u8]) {
        let Machine { shard, driver } = &mut self.machines[0];
        shard.handle_forwarded(peer, frame, driver);
    }

    /// Delivers a handoff message from a peer.
    pub fn receive_handoff(&mut self, peer: Destination, bytes: &[u8]) {
        let now = self.now();
        let Machine { shard, driver } = &mut self.machines[0];
        shard.handle_handoff(peer, bytes, now, driver);
    }

    /// A peer claims a client id.
    pub fn peer_claim(&mut self, peer: Destination, client: &str) {
        let now = self.now();
        let Machine { shard, driver } = &mut self.machines[0];
        shard.handle_peer_claim(peer, &client.into(), Stamp { time: 1, node: 1 }, now, driver);
    }

    fn lose(&mut self, at: usize) {
        let now = self.now();
        if let Some((shard, conn, _)) = self.lines[at].take() {
            let Machine { shard, driver } = &mut self.machines[shard];
            shard.handle_connection_closed(conn, now, driver);
            driver.outs.remove(&conn);
        }
    }

    fn connect(&mut self, at: usize, id: &str, options: &ConnectOptions) {
        self.conns += 1;
        let conn = ConnId(self.conns);
        let version = if options.v5 { Version::V5 } else { Version::V311 };
        let home = if id == "b" { self.machines.len() - 1 } else { 0 };
        self.lines[at] = Some((home, conn, version));
        self.owed[at].clear();
        self.receivers[at] = Receiver::new(options);
        let info = ConnInfo {
            client_id: id.to_owned(),
            assigned: false,
            peer: SocketAddr::from(([127, 0, 0, 1], 5000)),
            listener: broker::Endpoint::from_listener_id("mqtt:tcp:external"),
            zone: self.zones[at].clone(),
            grant: None,
            proof: None,
        };
        let bytes = hello(id, options);
        let whole = frame(&bytes, PACKET_BYTES_MAX as usize).unwrap().unwrap();
        let connect = Connect::decode(whole.body).unwrap();
        let now = self.now();
        // The other program may have the client id: its output is read first.
        let Machine { shard, driver } = &mut self.machines[home];
        shard.handle_connect(conn, &connect, info, now, now, driver);
    }

    fn wait(&mut self, ms: u64) {
        let until = self.now().0 + ms;
        let wish = |m: &Machine| m.shard.wake_at().filter(|at| at.0 <= until);
        while let Some((at, n)) = self.machines.iter().enumerate().filter_map(|(n, m)| Some((wish(m)?, n))).min() {
            let now = self.now().max(at);
            self.node.borrow_mut().now = now.0;
            let Machine { shard, driver } = &mut self.machines[n];
            shard.expire(now, driver);
            self.settle();
        }
        self.node.borrow_mut().now = until;
    }

    /// The current time.
    pub fn now(&self) -> Now {
        Now(self.node.borrow().now)
    }

    /// Reads the output of both connections as lines.
    pub fn take_out(&mut self) {
        for at in 0..2 {
            let Some((shard, conn, version)) = self.lines[at] else { continue };
            let driver = &mut self.machines[shard].driver;
            let bytes = driver.outs.get_mut(&conn).map(OutputBuffer::take_bytes).unwrap_or_default();
            let mut rest = &bytes[..];
            while let Some(whole) = frame(rest, PACKET_BYTES_MAX as usize).unwrap() {
                rest = &rest[whole.length..];
                let packet = Packet::decode(version, &whole).unwrap();
                self.owed[at].extend(answer(&packet));
                self.out[at].push(self.receivers[at].line(&packet, whole.length));
            }
            assert!(rest.is_empty(), "a packet is truncated");
            if let Some((_, cause)) = driver.closed.iter().find(|(c, _)| *c == conn) {
                self.out[at].push(format!("CLOSED {cause:?}"));
                self.lines[at] = None;
                driver.outs.remove(&conn);
            }
        }
    }

    pub fn shown(&self) -> Vec<SessionView> {
        let mut all: Vec<SessionView> = self
            .machines
            .iter()
            .flat_map(|m| m.shard.directory().clients())
            .map(|c| SessionView {
                connected: c.connected,
                subscriptions: c.subscriptions,
                inflight: c.inflight,
                queue: c.mqueue_len,
                awaiting_rel: c.awaiting_rel,
                id: c.client_id,
            })
            .collect();
        all.sort_by(|a, b| a.id.cmp(&b.id));
        all
    }

    /// Checks the gauges against the list of sessions.
    pub fn check_gauges(&self, all: &[SessionView]) {
        let gauges = self.machines.iter().map(|m| m.shard.gauges());
        let gauges =
            gauges.fold([0; 3], |sum, g| [sum[0] + g.sessions, sum[1] + g.connections, sum[2] + g.subscriptions]);
        let connected = all.iter().filter(|s| s.connected).count();
        let subscriptions = all.iter().map(|s| s.subscriptions).sum::<usize>();
        assert_eq!(
            gauges,
            [all.len() as u64, connected as u64, subscriptions as u64],
            "gauges agree with the list of sessions"
        );
    }
}
