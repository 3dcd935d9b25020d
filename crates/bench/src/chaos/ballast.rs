//! A client that sends large messages to itself, one at a time, so that faults meet checkpoints and journal files that are written
//! over. Its messages are not checked.

use super::Run;
use super::client::Session;
use super::workload::BALLAST;
use crate::wire::{Ack, Packet, PublishTemplate, ack, subscribe};

const TOPIC: &str = "ballast";
const PAYLOAD_BYTES: usize = 200_000;

/// The number of its latest message. Only that one has a successor: each connection begins with another one.
#[derive(Default)]
pub(super) struct Ballast(u8);

impl Ballast {
    fn send_next(&mut self, out: &mut Vec<u8>) {
        self.0 = self.0.wrapping_add(1);
        PublishTemplate::new(BALLAST.version, TOPIC, 1, false, &vec![self.0; PAYLOAD_BYTES]).write(out, 1);
    }
}

impl Session for Ballast {
    fn receive(&mut self, _: &Run, packet: Packet<'_>, out: &mut Vec<u8>) {
        match packet {
            Packet::ConnAck { .. } => subscribe(out, BALLAST.version, 1, &[TOPIC], 1),
            Packet::SubAck { .. } => self.send_next(out),
            Packet::Publish { id, payload, .. } => {
                ack(out, Ack::PubAck, id);
                if payload.first() == Some(&self.0) {
                    self.send_next(out);
                }
            }
            _ => {}
        }
    }
}
