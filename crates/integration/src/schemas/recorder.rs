//! The observer that hands each birth and death of Sparkplug to the records. It always runs.

use std::collections::HashMap;
use std::hash::BuildHasher;
use std::sync::Arc;

use broker::replica::Records;
use broker::{Event, EventKind, Profile, Selector, SelectorScope};
use mqtt::{Epoch, MessageRef, QoS};
use node::{AckHold, Observer};
use schemas::sparkplug::{NAMESPACE, Topic};

use super::Schemas;
use super::births::Arrival;
use super::history::Received;

pub(super) struct Recorder {
    schemas: Arc<Schemas>,
    /// It has no records, and only asks for a hold.
    request: Records,
    awaits_hold: bool,
    /// The bits of `seq` that have come in the millisecond `now`, by a hash of the edge node.
    recent: HashMap<u64, u64>,
    now: Epoch,
}

impl Recorder {
    pub(super) fn new(schemas: &Arc<Schemas>) -> Recorder {
        Recorder {
            schemas: schemas.clone(),
            request: Records::default(),
            awaits_hold: false,
            recent: HashMap::new(),
            now: Epoch(0),
        }
    }

    /// The bits of `seq` that an edge node has sent in this millisecond.
    fn recent(&mut self, topic: Topic<'_>, now: Epoch) -> &mut u64 {
        if std::mem::replace(&mut self.now, now) != now {
            self.recent.clear();
        }
        let edge_node = self.recent.hasher().hash_one(topic.edge_node());
        self.recent.entry(edge_node).or_default()
    }

    fn take(&mut self, topic: Topic<'_>, message: &MessageRef<'_>, publisher: &[u8], now: Epoch) {
        let earlier = *self.recent(topic, now);
        let (births, payload) = (&self.schemas.births, message.payload);
        if topic.is_birth() {
            if let Err(why) = births.record(topic, payload, publisher, Arrival { at: message.created, earlier }) {
                self.schemas.count_unrecorded_birth(message.topic, &why);
            }
        } else if topic.is_death() {
            let bd_seq = rules::bd_seq(payload).filter(|_| !topic.is_of_device());
            births.end(topic, Arrival { at: now, earlier }, |births| births.is_ended_by(bd_seq));
        } else {
            *self.recent(topic, now) |= Received::new(now, payload).seq_bits;
        }
    }

    /// A denied birth ends the one before it only if the same client has published that, so a stranger erases no names.
    fn take_denied(&mut self, client: Profile<'_>, topic: &str, now: Epoch) {
        let mounted = [client.mountpoint(), topic].concat();
        let Some(topic) = Topic::of_original(&mounted).filter(Topic::is_birth) else { return };
        let arrival = Arrival { at: now, earlier: *self.recent(topic, now) };
        self.schemas.births.end(topic, arrival, |births| {
            let is_own = births.publisher == client.id().as_bytes();
            if is_own {
                self.schemas.count_unrecorded_birth(&mounted, "the ACL denies it");
            }
            is_own
        });
    }
}

impl Clone for Recorder {
    fn clone(&self) -> Recorder {
        Recorder::new(&self.schemas)
    }
}

/// Each look-up of a topic asks this. That of Sparkplug has at least 16 bytes and a `B`, which one instruction finds among 16 bytes.
fn is_sparkplug(topic: &str) -> bool {
    let has_b = |bytes: &[u8; 16]| bytes.iter().fold(false, |found, byte| found | (*byte == b'B'));
    let (bytes, (chunks, _)) = (topic.as_bytes(), topic.as_bytes().as_chunks());
    bytes.last_chunk().is_some_and(|last| has_b(last) || chunks.iter().any(has_b)) && has_namespace(topic)
}

#[inline(never)]
fn has_namespace(topic: &str) -> bool {
    topic.contains(NAMESPACE)
}

impl Observer for Recorder {
    fn selector(&self) -> Selector {
        Selector::new(&[EventKind::Published, EventKind::OverLimit], SelectorScope::TopicTest(is_sparkplug))
            .and(&[EventKind::Denied], SelectorScope::All)
    }

    fn on_event(&mut self, event: &Event<'_>, now: Epoch) {
        let message = match *event {
            // The data behind a birth has its aliases, also if no subscriber gets that birth.
            Event::Published { message, .. } | Event::OverLimit { message } => message,
            Event::Denied { client, operation, topic } if operation.is_publish() => {
                return self.take_denied(client, topic, now);
            }
            _ => return,
        };
        let Some(topic) = Topic::of_original(message.topic) else { return };
        let publisher = event.client_and_message().0.map_or(message.publisher_id(), |it| it.client_id.as_bytes());
        self.take(topic, message, publisher, now);
        // A bridge does not repeat a birth or a death that was acknowledged.
        let is_acknowledged =
            matches!(event, Event::Published { client: Some(_), .. }) && message.qos > QoS::AtMostOnce;
        self.awaits_hold |= is_acknowledged && (topic.is_birth() || topic.is_death());
        self.request.wants_hold = self.awaits_hold;
    }

    fn pending_records(&mut self) -> Option<&mut Records> {
        self.awaits_hold.then_some(&mut self.request)
    }

    fn on_ack_hold(&mut self, hold: &Arc<AckHold>) {
        if std::mem::take(&mut self.awaits_hold) {
            self.schemas.births.hold(hold);
        }
    }

    fn end_turn(&mut self) {
        self.awaits_hold = false;
    }
}
