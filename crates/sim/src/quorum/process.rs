//! A running node: one shard, its connections, and the replica.

use std::sync::Arc;

use broker::access::AllowAll;
use broker::replicated::{Records, Replica};
use broker::retained::Search;
use broker::routes::{Destination, Interest};
use broker::{
    Cause, ConnId, ConnInfo, DropReason, Effects, Event, Extent, Input, InterestChange, SessionDurability,
    Settings, Shard, ShardConfig, Stamp, Ticket, Wait, Zone,
};
use mqtt::session::OutputBuffer;
use mqtt::{Epoch, Message, Now, Packet, Version};

use super::history::History;
use super::rows::Rule;
use super::sender::Sender;
use crate::shard_io::Socket;

pub(super) struct Process {
    pub shard: Shard,
    pub replica: Replica,
    pub io: Io,
    pub sender: Option<Sender>,
    pub is_stopping: bool,
    /// Proposals of an import that are not applied yet.
    pub importing: usize,
    zone: Arc<Zone>,
}

pub(super) struct Io {
    pub epoch: Epoch,
    pub interest: Interest,
    /// Sorted by their attempts, which are the numbers of their connections.
    pub sockets: Vec<Socket>,
    /// Connections that were ended for the sake of the log.
    pub dismissed: Vec<u64>,
    rule: Option<Rule>,
}

impl Process {
    pub fn new(replica: Replica, session_durability: SessionDurability, seed: u64) -> Process {
        let settings = Settings { registry: false, retains: false, ..Settings::default() };
        let config = ShardConfig {
            destination: Destination::shard(0),
            node_key: 1,
            seed,
            settings,
            access: Box::new(AllowAll),
        };
        let zone = Zone {
            session_durability,
            session_quorum_wait: std::time::Duration::from_millis(1_000 + seed % 2_000),
            max_mqueue_len: None,
            max_inflight: Some(4),
            ..Zone::default()
        };
        let io = Io {
            epoch: Epoch(0),
            interest: Interest::new(seed),
            sockets: Vec::new(),
            dismissed: Vec::new(),
            rule: None,
        };
        Process {
            shard: Shard::new(config),
            replica,
            io,
            sender: None,
            is_stopping: false,
            importing: 0,
            zone: Arc::new(zone),
        }
    }

    pub fn add_rule(&mut self, bytes_max: u64, seed: u64) {
        let buffer = self.sender.insert(Sender::new(bytes_max, seed)).buffer.clone();
        self.io.rule = Some(Rule { buffer, records: Records::default(), last_id: seed });
        self.shard.select(Rule::selection());
    }

    pub fn accept(&mut self, attempt: u64, version: Version, input: Vec<u8>) {
        let socket =
            Socket { attempt, version, input, out: OutputBuffer::default(), paused: false, ended: false };
        let at = self.io.sockets.partition_point(|socket| socket.attempt < attempt);
        self.io.sockets.insert(at, socket);
    }

    /// Hands the next packet or burst of any connection to the shard. Returns false if there is none.
    pub fn read(&mut self, has_bursts: bool, history: &mut History, now: Now) -> bool {
        let mut sockets = self.io.sockets.iter_mut();
        let Some(socket) = sockets.find(|s| !s.paused && !s.ended && !s.input.is_empty()) else {
            return false;
        };
        let (conn, input) = (ConnId(socket.attempt as u32), std::mem::take(&mut socket.input));
        let frame =
            mqtt::codec::frame(&input, usize::MAX).ok().flatten().expect("clients send whole packets");
        let mut used = frame.length;
        match Packet::decode(socket.version, &frame).expect("their packets are sound") {
            Packet::Connect(connect) => {
                let (peer, zone) = (([127, 0, 0, 1], 1).into(), Arc::clone(&self.zone));
                let (assigned, grant, proof, will_verdict) = Default::default();
                let info = ConnInfo {
                    client_id: connect.client_id.into(),
                    assigned,
                    peer,
                    listener: broker::Endpoint::named(""),
                    zone,
                    grant,
                    proof,
                    will_verdict,
                };
                self.shard.connect(conn, &connect, info, now, &mut self.io);
            }
            packet => {
                if let Packet::Publish(publish) = &packet {
                    self.check_buffer(conn, publish.payload, history);
                }
                let bytes = if has_bursts { &input } else { &input[..used] };
                let input = Input { bytes, packet: used };
                let refused = self.shard.stats().durable_refused;
                used += self.shard.packets(conn, packet, input, now, &mut self.io);
                let version = self.io.socket(conn).version;
                if version.is_v5() && self.shard.stats().durable_refused > refused {
                    for_each_payload(version, &bytes[..used], |payload| history.refuse(payload));
                }
                if self.sender.is_none() {
                    for_each_payload(self.io.socket(conn).version, &bytes[..used], |payload| {
                        history.pass_without_rule(payload)
                    });
                }
            }
        }
        self.io.socket(conn).input = input[used..].to_vec();
        true
    }

    /// Refuses a PUBLISH whose buffer is blocked, as a node does at the end of its wait. Every second connection skips that, like a
    /// message that reaches the rule by `republish`.
    fn check_buffer(&mut self, conn: ConnId, payload: &[u8], history: &mut History) {
        let Some(sender) = &self.sender else { return };
        let (blockage, is_direct) = (self.shard.blockage(&sender.buffer), conn.0.is_multiple_of(2));
        self.shard.refuse_next_publish(blockage.filter(|_| is_direct));
        history.counts.full_buffers += u64::from(blockage == Some(DropReason::BufferFull));
        if blockage.is_some_and(|reason| is_direct || reason != DropReason::NoQuorum)
            && self.io.socket(conn).version.is_v5()
        {
            history.refuse(payload);
        }
    }
}

fn for_each_payload(version: Version, mut packets: &[u8], mut take: impl FnMut(&[u8])) {
    while let Ok(Some(frame)) = mqtt::codec::frame(packets, usize::MAX) {
        if let Ok(Packet::Publish(publish)) = Packet::decode(version, &frame) {
            take(publish.payload);
        }
        packets = &packets[frame.length..];
    }
}

impl Io {
    pub fn find(&mut self, attempt: u64) -> Option<&mut Socket> {
        self.sockets.iter_mut().find(|socket| socket.attempt == attempt)
    }

    fn socket(&mut self, conn: ConnId) -> &mut Socket {
        self.find(conn.0.into()).expect("a shard names only connections that have not ended")
    }
}

/// The shard has no other destinations, and no retained messages.
impl Effects for Io {
    fn epoch(&self) -> Epoch {
        self.epoch
    }

    fn interest(&self) -> &Interest {
        &self.interest
    }

    fn out(&mut self, conn: ConnId) -> &mut OutputBuffer {
        &mut self.socket(conn).out
    }

    fn close(&mut self, conn: ConnId, cause: Cause) {
        self.dismissed.extend((cause == Cause::NoQuorum).then_some(u64::from(conn.0)));
        assert!(!std::mem::replace(&mut self.socket(conn).ended, true), "a connection is closed once");
    }

    fn pause(&mut self, conn: ConnId) {
        self.socket(conn).paused = true;
    }

    fn resume(&mut self, conn: ConnId) {
        self.socket(conn).paused = false;
    }

    fn routes(&mut self, _: Extent, _: Ticket) -> Wait {
        Wait::Over
    }

    fn stamp(&mut self) -> Stamp {
        Stamp::default()
    }

    fn retain(&mut self, _: &Message, _: Ticket) -> (Wait, Option<Stamp>) {
        (Wait::Over, None)
    }

    fn retained(&mut self, _: &mut Search<'_>, _: &mut Vec<Message>) -> bool {
        false
    }

    fn event(&mut self, event: Event<'_>) {
        self.rule.iter_mut().for_each(|rule| rule.observe(&event));
    }

    fn records(&mut self, take: impl FnMut(&mut Records)) {
        self.rule.iter_mut().map(|rule| &mut rule.records).for_each(take);
    }

    fn forward(&mut self, _: Destination, _: [&[u8]; 2]) {}
    fn interest_changed(&mut self, _: InterestChange<'_>) {}
    fn claim(&mut self, _: &Arc<str>, _: Option<Stamp>) {}
    fn ask_exclusive(&mut self, _: &Arc<str>, _: &[Arc<str>], _: Ticket) {}
    fn give_back(&mut self, _: &str, _: Ticket) {}
    fn send_handoff(&mut self, _: Destination, _: &str, _: &[u8]) {}
    fn retained_by_peer(&mut self, _: &Message, _: Stamp) {}
}
