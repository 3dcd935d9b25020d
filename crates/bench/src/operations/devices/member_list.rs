//! All devices of one thread: their reactions to the broker, and their reconnects.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::ops::Range;
use std::time::Duration;

use super::device::{Device, Stamp, State, WILL};
use crate::connections::{Callbacks, Connections};
use crate::histogram::Histogram;
use crate::wire::{self, Ack, Packet, PublishTemplate};

/// A device reconnects after so many milliseconds; its number chooses among them.
const RECONNECT_MS: Range<u64> = 100..1000;
/// A device gives up a connection on which it gets no answer for so long.
const ANSWER_LIMIT: Duration = Duration::from_secs(45);
const PROBE: &[u8] = b"probe";

#[derive(Default)]
pub(super) struct MemberList {
    /// The first `residents` stay connected and publish. The others are absent most of the time.
    pub devices: Vec<Device>,
    pub residents: usize,
    /// The indices of the addresses for new connections.
    pub addresses: Range<usize>,
    pub latency: Histogram,
    by_connection: HashMap<usize, usize>,
    /// The time of each planned connection, and its device.
    dials: BTreeSet<(u64, usize)>,
}

impl MemberList {
    pub fn new(devices: Vec<Device>, residents: usize, addresses: Range<usize>) -> MemberList {
        MemberList { devices, residents, addresses, ..MemberList::default() }
    }

    pub fn arrive(&mut self, index: usize) {
        self.devices[index].state = State::Dialing;
        self.dials.insert((0, index));
    }

    pub fn leave(&mut self, connections: &mut Connections, index: usize) {
        if let State::Online(id) | State::Greeting(id) = std::mem::take(&mut self.devices[index].state) {
            wire::disconnect(connections.out(id));
            connections.close(id);
            self.by_connection.remove(&id);
        }
    }

    pub fn dial_due(&mut self, connections: &mut Connections) -> io::Result<()> {
        while let Some(&(at, index)) = self.dials.first()
            && at <= connections.now()
        {
            self.dials.pop_first();
            let turn = index + self.devices[index].counts.failed_connects as usize;
            self.by_connection.insert(connections.dial(self.addresses.start + turn % self.addresses.len())?, index);
        }
        Ok(())
    }

    fn publisher_of(&self, receiver: usize) -> usize {
        (receiver + 1) % self.residents
    }

    /// Returns false if the publisher for this receiver is offline, or its window is full.
    pub fn publish(&mut self, connections: &mut Connections, receiver: usize) -> bool {
        let publisher = self.publisher_of(receiver);
        self.check_answer(connections, publisher);
        let Some(id) = self.devices[publisher].outlet() else { return false };
        let stamp = Stamp { receiver, number: self.devices[receiver].ledger.add(), sent_at: connections.now() };
        let topic = self.devices[receiver].name.clone();
        self.devices[publisher].publish(connections.version(), &topic, stamp, connections.out(id));
        true
    }

    pub fn probe(&self, connections: &mut Connections, receiver: usize) {
        let device = &self.devices[receiver];
        if let Some(id) = self.devices[self.publisher_of(receiver)].outlet()
            && !device.is_reachable
        {
            PublishTemplate::new(connections.version(), &device.name, 0, false, PROBE).write(connections.out(id), 0);
        }
    }

    pub fn ping(&mut self, connections: &mut Connections, index: usize) {
        if let State::Online(id) = self.devices[index].state {
            wire::ping(connections.out(id));
            self.devices[index].waits_since.get_or_insert(connections.now());
        }
    }

    /// Reconnects if the broker is silent, as after the loss of its host.
    pub fn check_answer(&mut self, connections: &mut Connections, index: usize) {
        let device = &self.devices[index];
        if let State::Online(id) | State::Greeting(id) = device.state
            && device.waits_since.is_some_and(|since| Duration::from_nanos(connections.now() - since) > ANSWER_LIMIT)
        {
            eprintln!("{} got no answer for {ANSWER_LIMIT:?}", device.name);
            self.hang_up(connections, id);
        }
    }

    fn hang_up(&mut self, connections: &mut Connections, id: usize) {
        connections.close(id);
        self.closed(connections, id, "");
    }

    fn receive(&mut self, index: usize, payload: &[u8], now: u64) {
        let device = &mut self.devices[index];
        match payload {
            PROBE => device.is_reachable = true,
            WILL => device.counts.wills += 1,
            _ => match Stamp::decode(payload) {
                Some(stamp) if stamp.receiver == index && device.ledger.arrive(stamp.number).is_some() => {
                    self.latency.record(now.saturating_sub(stamp.sent_at));
                }
                _ => device.counts.foreign += 1,
            },
        }
    }
}

impl Callbacks for MemberList {
    fn opened(&mut self, connections: &mut Connections, id: usize) {
        let index = self.by_connection[&id];
        let device = &mut self.devices[index];
        (device.state, device.waits_since) = (State::Greeting(id), Some(connections.now()));
        let will = (index < self.residents).then(|| device.will());
        device.connect(connections.version(), will, connections.out(id));
    }

    fn packet(&mut self, connections: &mut Connections, id: usize, packet: Packet<'_>) {
        let Some(&index) = self.by_connection.get(&id) else { return };
        let device = &mut self.devices[index];
        device.waits_since = None;
        match packet {
            Packet::ConnAck { reason: 0, session_present } => {
                device.state = State::Online(id);
                device.counts.sessions_lost += u64::from(device.has_session && !session_present);
                device.has_session &= session_present;
                device.resume(connections.version(), connections.out(id));
            }
            Packet::SubAck { reasons: [1], .. } => device.has_session = true,
            Packet::ConnAck { .. } | Packet::SubAck { .. } | Packet::Disconnect { .. } => self.hang_up(connections, id),
            Packet::Ack { id: packet_id, reason, .. } => {
                let position = device.unacknowledged.iter().position(|sent| sent.packet_id == packet_id);
                match position.and_then(|at| device.unacknowledged.remove(at)) {
                    Some(_) if reason >= 0x80 => device.counts.refused += 1,
                    Some(sent) => self.devices[sent.stamp.receiver].ledger.acknowledge(sent.stamp.number),
                    None => device.counts.foreign += 1,
                }
            }
            Packet::Publish { qos, id: packet_id, payload, .. } => {
                if qos > 0 {
                    wire::ack(connections.out(id), Ack::PubAck, packet_id);
                }
                self.receive(index, payload, connections.read_at());
            }
            _ => {}
        }
    }

    fn closed(&mut self, connections: &mut Connections, id: usize, _: &str) {
        let Some(index) = self.by_connection.remove(&id) else { return };
        let device = &mut self.devices[index];
        match std::mem::replace(&mut device.state, State::Dialing) {
            State::Online(_) => device.counts.reconnects += 1,
            _ => device.counts.failed_connects += 1,
        }
        let delay = RECONNECT_MS.start + index as u64 * 557 % (RECONNECT_MS.end - RECONNECT_MS.start);
        self.dials.insert((connections.now() + delay * 1_000_000, index));
    }
}
