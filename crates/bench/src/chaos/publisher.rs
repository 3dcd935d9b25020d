//! The session of a publisher: a window of numbered messages, which it sends again after a reconnect.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use super::Run;
use super::checker::Event;
use super::client::Session;
use super::workload::{self, BULK, Message, PublisherSpec};
use crate::wire::{Ack, Packet, PublishTemplate, ack};

const WINDOW: usize = 12;
/// Messages that are sent together.
const BURST: u32 = 3;
/// Packet identifiers are reused soon, so that stale QoS 2 state in the broker shows as a lost message.
const PACKET_ID_MAX: u16 = 20;
const DUP: u8 = 0x08;

pub(super) struct Publisher {
    spec: &'static PublisherSpec,
    next: Message,
    packet_id: u16,
    window: Vec<Exchange>,
    interval: Duration,
    due_at: Instant,
}

struct Exchange {
    id: u16,
    message: Message,
    awaits: Ack,
}

impl Publisher {
    pub fn new(index: usize, interval: Duration) -> Publisher {
        let spec = workload::publisher(index).expect("the index is that of a client");
        let next = Message { publisher: index, number: 0 };
        Publisher { spec, next, packet_id: 0, window: Vec::new(), interval, due_at: Instant::now() }
    }

    fn write(&self, exchange: &Exchange, out: &mut Vec<u8>) {
        let (topic, payload) = (exchange.message.topic(), exchange.message.payload());
        PublishTemplate::new(self.spec.login.version, &topic, self.spec.qos, false, payload.as_bytes())
            .write(out, exchange.id);
    }

    /// Sends the window again, in its order and with its identifiers. [MQTT-4.4.0-1]
    fn resend(&self, out: &mut Vec<u8>) {
        for exchange in &self.window {
            if exchange.awaits == Ack::PubComp {
                ack(out, Ack::PubRel, exchange.id);
            } else {
                let start = out.len();
                self.write(exchange, out);
                out[start] |= DUP;
            }
        }
    }

    /// Returns whether one more message may be published, and counts it if it is a large one.
    fn take_turn(&self, run: &Run) -> bool {
        self.next.publisher != BULK
            || run.bulk_left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok()
    }

    fn free_packet_id(&mut self) -> u16 {
        loop {
            self.packet_id = self.packet_id % PACKET_ID_MAX + 1;
            if self.window.iter().all(|exchange| exchange.id != self.packet_id) {
                return self.packet_id;
            }
        }
    }
}

impl Session for Publisher {
    fn receive(&mut self, run: &Run, packet: Packet<'_>, out: &mut Vec<u8>) {
        let client_id = self.spec.login.client_id;
        match packet {
            Packet::ConnAck { session_present: true, .. } => self.resend(out),
            Packet::ConnAck { .. } => self.window.clear(),
            Packet::Ack { kind, id, reason } => {
                let Some(at) = self.window.iter().position(|one| one.id == id && one.awaits == kind) else {
                    return run.history.note(client_id, &format!("unexpected {packet:?}"));
                };
                let (message, is_accepted) = (self.window[at].message, reason < 0x80);
                run.history.note(client_id, &format!("<- {kind:?} {id} {reason:#x} {message:?}"));
                if kind != Ack::PubComp {
                    let event = if is_accepted { Event::Acknowledged(message) } else { Event::Refused };
                    run.history.record(client_id, event);
                }
                if kind == Ack::PubRec && is_accepted {
                    self.window[at].awaits = Ack::PubComp;
                    ack(out, Ack::PubRel, id);
                } else {
                    self.window.remove(at);
                }
            }
            _ => {}
        }
    }

    fn is_prompt(&self) -> bool {
        self.next.publisher == BULK
    }

    fn poll(&mut self, run: &Run, out: &mut Vec<u8>) {
        let now = Instant::now();
        if !run.is_publishing.load(Ordering::Relaxed) {
            self.due_at = now;
            return;
        }
        while self.due_at <= now {
            self.due_at += self.interval * BURST;
            for _ in 0..(WINDOW - self.window.len()).min(BURST as usize) {
                if !self.take_turn(run) {
                    break;
                }
                let awaits = if self.spec.qos == 2 { Ack::PubRec } else { Ack::PubAck };
                let exchange = Exchange { id: self.free_packet_id(), message: self.next, awaits };
                run.history.record(self.spec.login.client_id, Event::Published(self.next));
                self.write(&exchange, out);
                self.window.push(exchange);
                self.next.number += 1;
            }
        }
    }
}
