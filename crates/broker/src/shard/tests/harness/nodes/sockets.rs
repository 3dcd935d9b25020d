//! The connections between clients and shards. A shard reads and writes them as `node/shard/worker.rs` does.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use mqtt::codec::frame;
use mqtt::packet::{AckKind, Packet};
use mqtt::{Now, Version};

use super::super::Machine;
use super::client;
use super::world::World;
use crate::shard::deliver::OUTPUT_HIGH_BYTES;
use crate::{AllowedPackets, ConnId, ConnInfo, PacketInput};

/// Bytes that the kernels buffer for a client which does not read.
const BUFFER_BYTES: usize = 256 << 10;

#[derive(Default)]
pub(super) struct Sockets {
    all: BTreeMap<ConnId, Socket>,
    /// The connections with input, and those whose output may have to be written.
    readable: BTreeSet<ConnId>,
    writable: BTreeSet<ConnId>,
    opened: u32,
}

struct Socket {
    /// The position of its machine.
    at: usize,
    version: Version,
    /// `Some` until the shard has got the CONNECT.
    info: Option<ConnInfo>,
    input: Vec<u8>,
    /// The packets that the client has not read, with their lengths, and the sum of those.
    output: VecDeque<(client::Packet, usize)>,
    output_bytes: usize,
    /// Writes to the disk for which the output waits.
    holds: usize,
    /// The client has closed its side.
    is_dropped: bool,
    state: State,
}

#[derive(Clone, Copy, PartialEq)]
enum State {
    Open,
    /// The shard has ended the connection, and its last output is not written yet.
    Closing,
    Closed,
}

/// The side of the clients.
impl Sockets {
    pub fn open(&mut self, at: usize, version: Version, info: ConnInfo) -> ConnId {
        self.opened += 1;
        let (input, output, output_bytes, holds, is_dropped) = Default::default();
        let socket = Socket {
            at,
            version,
            info: Some(info),
            input,
            output,
            output_bytes,
            holds,
            is_dropped,
            state: State::Open,
        };
        self.all.insert(ConnId(self.opened), socket);
        ConnId(self.opened)
    }

    pub fn send(&mut self, conn: ConnId, bytes: &[u8]) {
        self.socket(conn).input.extend(bytes);
        self.readable.insert(conn);
    }

    pub fn drop_connection(&mut self, conn: ConnId) {
        self.socket(conn).is_dropped = true;
        self.readable.insert(conn);
    }

    pub fn has_packet(&self, conn: ConnId) -> bool {
        !self.all[&conn].output.is_empty() || self.all[&conn].state == State::Closed
    }

    pub fn receive(&mut self, conn: ConnId) -> client::Packet {
        self.writable.insert(conn);
        let socket = self.socket(conn);
        let (packet, length) = socket.output.pop_front().unwrap_or((client::Packet::Closed, 0));
        socket.output_bytes -= length;
        packet
    }

    fn socket(&mut self, conn: ConnId) -> &mut Socket {
        self.all.get_mut(&conn).expect("a connection exists until its client has dropped it")
    }
}

/// The side of the nodes.
impl Sockets {
    pub fn hold_output(&mut self, conn: ConnId) {
        self.all.get_mut(&conn).into_iter().for_each(|socket| socket.holds += 1);
    }

    pub fn release_output(&mut self, conn: ConnId) {
        self.all.get_mut(&conn).into_iter().for_each(|socket| socket.holds -= 1);
        self.writable.insert(conn);
    }

    /// Ends the connections of these machines, without their last output.
    pub fn close_all(&mut self, machines: Range<usize>) {
        let own = self.all.values_mut().filter(|socket| machines.contains(&socket.at));
        own.for_each(|socket| socket.state = State::Closed);
    }
}

impl World {
    /// Gives the shards the packets of their clients. Returns whether there were any.
    pub fn read_sockets(&mut self) -> bool {
        self.note_closed();
        let (now, Sockets { all, readable, .. }, mut moved) = (Now(self.harness.now), &mut self.sockets, false);
        readable.retain(|conn| {
            let socket = all.get_mut(conn).expect("a connection with input exists");
            let m = &mut self.harness.machines[socket.at];
            if self.hosts[m.node].is_frozen {
                return true;
            }
            if socket.info.is_some() && !self.hosts[m.node].admits_clients(now.0) {
                socket.state = State::Closed;
            }
            moved |= socket.read(*conn, m, now);
            let is_open = socket.state == State::Open && !m.driver.closed.iter().any(|(closed, _)| closed == conn);
            if is_open && !socket.input.is_empty() {
                return true;
            }
            if socket.is_dropped {
                if is_open {
                    m.shard.on_connection_closed(*conn, now, &mut m.driver);
                    m.driver.paused.retain(|paused| paused != conn);
                    moved = true;
                }
                m.driver.outs.remove(conn);
                all.remove(conn);
            }
            false
        });
        moved
    }

    fn note_closed(&mut self) {
        for m in &mut self.harness.machines {
            self.sockets.writable.append(&mut m.driver.written);
            for (conn, _) in m.driver.closed.drain(..) {
                self.sockets.all.get_mut(&conn).into_iter().for_each(|socket| socket.state = State::Closing);
                self.sockets.writable.insert(conn);
            }
        }
    }

    /// Gives the clients the output of the shards. Returns whether a shard has got capacity by that.
    pub fn write_sockets(&mut self) -> bool {
        self.note_closed();
        let mut moved = false;
        for conn in std::mem::take(&mut self.sockets.writable) {
            let Some(socket) = self.sockets.all.get_mut(&conn) else { continue };
            let m = &mut self.harness.machines[socket.at];
            if self.hosts[m.node].is_frozen {
                self.sockets.writable.insert(conn);
            } else if socket.state != State::Closed && socket.holds == 0 {
                moved |= socket.write(conn, m);
            }
        }
        moved
    }
}

impl Socket {
    /// Returns whether the shard has got a packet.
    fn read(&mut self, conn: ConnId, Machine { shard, driver, .. }: &mut Machine, now: Now) -> bool {
        let mut used = 0;
        while used < self.input.len() && self.state == State::Open && self.holds == 0 {
            let bytes = &self.input[used..];
            let frame = frame(bytes, bytes.len()).unwrap().expect("clients send whole packets");
            let packet = Packet::decode(self.version, &frame).unwrap();
            let is_held_back = driver.held_back.get(&conn).is_some_and(|passing| !passes(&packet, *passing));
            if is_held_back || driver.paused.contains(&conn) || driver.closed.iter().any(|(c, _)| *c == conn) {
                break;
            }
            used += frame.length;
            match (packet, self.info.take()) {
                (Packet::Connect(connect), Some(info)) => shard.connect(conn, &connect, info, now, driver),
                (packet, _) => {
                    used += shard.handle_packets(conn, packet, PacketInput { bytes, packet: frame.length }, now, driver)
                }
            }
        }
        self.input.drain(..used);
        used > 0
    }

    /// Returns whether the shard has got capacity.
    fn write(&mut self, conn: ConnId, Machine { shard, driver, .. }: &mut Machine) -> bool {
        if self.state == State::Open && self.output_bytes >= BUFFER_BYTES {
            return false;
        }
        let bytes = driver.outs.get_mut(&conn).map(|out| out.take_bytes()).unwrap_or_default();
        let mut rest = &bytes[..];
        while let Some(frame) = frame(rest, rest.len().max(1)).unwrap() {
            rest = &rest[frame.length..];
            self.output.push_back((Packet::decode(self.version, &frame).unwrap().into(), frame.length));
        }
        self.output_bytes += bytes.len();
        if self.state == State::Closing {
            self.state = State::Closed;
            driver.outs.remove(&conn);
            return false;
        }
        let was_full = bytes.len() >= OUTPUT_HIGH_BYTES / 2;
        if was_full {
            shard.on_writable(conn, driver);
        }
        was_full
    }
}

fn passes(packet: &Packet<'_>, passing: AllowedPackets) -> bool {
    match packet {
        Packet::Subscribe(_) => passing == AllowedPackets::Subscriptions,
        Packet::Publish(_) => passing != AllowedPackets::Subscriptions,
        Packet::Pingreq => passing == AllowedPackets::MessagesAndPings,
        Packet::Ack(ack) => passing != AllowedPackets::Subscriptions && ack.kind != AckKind::Pubrel,
        _ => false,
    }
}
