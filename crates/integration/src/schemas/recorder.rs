//! The observer that hands each birth of Sparkplug to the records. It always runs.

use std::sync::Arc;

use broker::replica::Records;
use broker::{Event, EventKind, Selector, SelectorScope};
use mqtt::{Epoch, QoS};
use node::{AckHold, Observer};
use schemas::sparkplug::Topic;

use super::Schemas;

pub(super) struct Recorder {
    schemas: Arc<Schemas>,
    /// It has no records, and only asks for a hold.
    request: Records,
    awaits_hold: bool,
}

impl Recorder {
    pub(super) fn new(schemas: &Arc<Schemas>) -> Recorder {
        Recorder { schemas: schemas.clone(), request: Records::default(), awaits_hold: false }
    }
}

impl Clone for Recorder {
    fn clone(&self) -> Recorder {
        Recorder::new(&self.schemas)
    }
}

/// Each look-up of a topic asks this. That of a birth has at least 16 bytes and a `B`, which one instruction finds among 16 bytes.
fn is_birth(topic: &str) -> bool {
    let has_b = |bytes: &[u8; 16]| bytes.iter().fold(false, |found, byte| found | (*byte == b'B'));
    let (bytes, (chunks, _)) = (topic.as_bytes(), topic.as_bytes().as_chunks());
    bytes.last_chunk().is_some_and(|last| has_b(last) || chunks.iter().any(has_b)) && parses_as_birth(topic)
}

#[inline(never)]
fn parses_as_birth(topic: &str) -> bool {
    topic.contains("BIRTH/") && Topic::of_birth(topic).is_some()
}

impl Observer for Recorder {
    fn selector(&self) -> Selector {
        Selector::new(&[EventKind::Published, EventKind::OverLimit], SelectorScope::TopicTest(is_birth))
    }

    fn on_event(&mut self, event: &Event<'_>, _: Epoch) {
        // The data behind a birth has its aliases, also if no subscriber gets that birth.
        let (Event::Published { message, .. } | Event::OverLimit { message }) = event else { return };
        let Some(topic) = Topic::of_birth(message.topic) else { return };
        if let Err(why) = self.schemas.births.record(topic.certificate(), message) {
            self.schemas.count_unrecorded_birth(message.topic, &why);
        }
        // A bridge does not repeat a birth that was acknowledged.
        self.awaits_hold |= matches!(event, Event::Published { client: Some(_), .. }) && message.qos > QoS::AtMostOnce;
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
