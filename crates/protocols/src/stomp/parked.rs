//! The messages of a persistent session that arrive before the client has subscribed again (decisions/gateways.md#devices-that-return). A client would
//! discard a MESSAGE for a subscription that it does not know. The broker keeps the QoS 1 messages in flight meanwhile.

use std::collections::VecDeque;

use mqtt::packet::Publish;
use mqtt::{Now, Properties, QoS};

use super::subscriptions::SHARED;

/// At this many bytes of messages that wait for a SUBSCRIBE, the connection takes no more events from the broker.
const BYTES_MAX: usize = 16 << 20;
/// Milliseconds for which messages that wait for a SUBSCRIBE may block all others or be kept from their shared group, before the connection ends.
const STALL_MS: u64 = 30_000;

#[derive(Default)]
pub(super) struct ParkedMessages {
    messages: VecDeque<ParkedMessage>,
    bytes: usize,
    in_flight: usize,
    /// True if a message is of a shared group, whose other members could have it.
    has_shared: bool,
    give_up_at: Option<Now>,
}

pub(super) struct ParkedMessage {
    /// The MQTT subscription identifier of the message.
    identifier: u32,
    head: Publish<'static>,
    topic: Box<str>,
    properties: Box<[u8]>,
    payload: Box<[u8]>,
}

impl ParkedMessage {
    pub fn as_publish(&self) -> Publish<'_> {
        let properties = Properties::from_trusted_bytes(&self.properties);
        Publish { topic: &self.topic, properties, payload: &self.payload, ..self.head }
    }

    fn bytes(&self) -> usize {
        size_of::<ParkedMessage>() + self.topic.len() + self.properties.len() + self.payload.len()
    }
}

impl ParkedMessages {
    /// Keeps a message until the client subscribes again. `window` is the size of the broker's inflight window.
    pub fn add(&mut self, identifier: u32, publish: &Publish<'_>, window: usize, now: Now) {
        let Publish { dup, qos, retain, topic, packet_id, properties, payload } = *publish;
        let head = Publish { dup, qos, retain, topic: "", packet_id, properties: Properties::NONE, payload: &[] };
        let (topic, properties, payload) = (topic.into(), properties.raw().into(), payload.into());
        self.push(ParkedMessage { identifier, head, topic, properties, payload });
        if self.is_full() || self.has_shared || self.in_flight >= window {
            self.give_up_at.get_or_insert(now.plus(STALL_MS));
        }
    }

    fn push(&mut self, message: ParkedMessage) {
        self.bytes += message.bytes();
        self.in_flight += usize::from(message.head.qos > QoS::AtMostOnce);
        self.has_shared |= message.identifier & SHARED != 0;
        self.messages.push_back(message);
    }

    /// Removes and returns the messages whose subscription identifiers `is_wanted` selects, in their order.
    pub fn take(&mut self, is_wanted: impl Fn(u32) -> bool) -> Vec<ParkedMessage> {
        let (old, mut taken) = (std::mem::take(self), Vec::new());
        for message in old.messages {
            if is_wanted(message.identifier) { taken.push(message) } else { self.push(message) }
        }
        self.give_up_at = old.give_up_at.filter(|_| taken.is_empty() || self.is_full() || self.has_shared);
        taken
    }

    pub fn is_full(&self) -> bool {
        self.bytes >= BYTES_MAX
    }

    /// If the parked messages hold up others: the time at which the connection must end, and the topic of the oldest
    /// message.
    pub fn stall_deadline(&self) -> Option<(Now, &str)> {
        Some((self.give_up_at?, &self.messages.front()?.topic))
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }
}
