//! The session of a subscriber. It subscribes once, and keeps its QoS 2 state between connections.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use super::Run;
use super::checker::Event;
use super::client::Session;
use super::workload::{ARCHIVE, Message, SUBSCRIBERS};
use crate::wire::{Ack, Packet, ack, subscribe};

pub(super) struct Subscriber {
    index: usize,
    is_subscribed: bool,
    /// Identifiers of QoS 2 messages that wait for their PUBREL.
    unreleased: BTreeSet<u16>,
}

impl Subscriber {
    pub fn new(index: usize) -> Subscriber {
        Subscriber { index, is_subscribed: false, unreleased: BTreeSet::new() }
    }
}

impl Session for Subscriber {
    fn is_prompt(&self) -> bool {
        self.index == ARCHIVE
    }

    fn is_away(&self, run: &Run) -> bool {
        self.index == ARCHIVE && run.is_archive_away.load(Ordering::Relaxed)
    }

    fn receive(&mut self, run: &Run, packet: Packet<'_>, out: &mut Vec<u8>) {
        let spec = &SUBSCRIBERS[self.index];
        let client_id = spec.login.client_id;
        match packet {
            Packet::ConnAck { session_present, .. } if !session_present || !self.is_subscribed => {
                *self = Subscriber::new(self.index);
                let share = spec.group.map(|group| format!("$share/{group}/")).unwrap_or_default();
                subscribe(out, spec.login.version, 1, &[&(share + spec.filter)], spec.qos);
            }
            Packet::SubAck { reasons, .. } if reasons == [spec.qos] => {
                self.is_subscribed = true;
                run.history.record(client_id, Event::Subscribed);
            }
            Packet::Publish { qos, id, dup, topic, payload, .. } => {
                let Some(message) = Message::parse(topic, payload) else {
                    return run.history.record(client_id, Event::Corrupt);
                };
                run.history.note(client_id, &format!("<- Publish {id} dup={dup} {message:?}"));
                // The identifier alone marks a repetition until its PUBREL. [MQTT-4.3.3-10]
                if qos < 2 || self.unreleased.insert(id) {
                    run.history.record(client_id, Event::Delivered { subscriber: self.index, message, qos });
                }
                if qos > 0 {
                    ack(out, if qos == 2 { Ack::PubRec } else { Ack::PubAck }, id);
                }
            }
            Packet::Ack { kind: Ack::PubRel, id, .. } => {
                run.history.note(client_id, &format!("<- PubRel {id}"));
                self.unreleased.remove(&id);
                ack(out, Ack::PubComp, id);
            }
            _ => {}
        }
    }
}
