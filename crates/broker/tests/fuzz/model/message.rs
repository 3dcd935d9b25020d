//! Messages and their deliveries, and the lines that describe them.

use super::Connection;
use super::filter::Filter;
use crate::op::{Rules, SubscribeOptions};

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Message {
    /// Includes the mountpoint of the publisher.
    pub(super) topic: String,
    pub(super) payload: String,
    pub(super) qos: u8,
    pub(super) retain: bool,
    pub(super) created: u64,
    /// Seconds.
    pub(super) expiry: Option<u32>,
    pub(super) publisher: &'static str,
    pub(super) is_will: bool,
    /// Of a will: what its topic has retained since the end of its connection.
    pub(super) followed_by: Option<Later>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Later {
    Will,
    Value,
}

/// The delivery of a message to one client.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Delivery {
    pub(super) message: Message,
    pub(super) qos: u8,
    pub(super) retain: bool,
    pub(super) identifier: u32,
    /// The shared group whose member gets it.
    pub(super) group: Option<Filter>,
    /// It is a will, or waits for one of its publisher.
    pub(super) is_ordered: bool,
}

impl Delivery {
    /// The delivery of a message to a subscription, with the QoS of [MQTT-3.8.4-8].
    pub(super) fn new(message: Message, options: &SubscribeOptions, retain: bool, rules: &Rules) -> Delivery {
        let qos = if rules.upgrade_qos { message.qos.max(options.qos) } else { message.qos.min(options.qos) };
        Delivery { qos, retain, identifier: options.identifier, group: None, message, is_ordered: false }
    }

    /// The topic without the mountpoint of the client. A topic with another mountpoint, which the session had before, stays
    /// unchanged.
    fn shown_topic(&self, line: &Connection) -> &str {
        let topic = &self.message.topic;
        topic.strip_prefix(&*line.mount).unwrap_or(topic)
    }

    /// The length of its PUBLISH with the topic, not an alias.
    pub(super) fn bytes(&self, line: &Connection) -> usize {
        let identifier = match self.identifier {
            0 => 0,
            1..128 => 2,
            _ => 3,
        };
        let properties = if self.message.expiry.is_some() { 5 } else { 0 } + identifier;
        let packet_id = if self.qos > 0 { 2 } else { 0 };
        let properties = if line.v5 { 1 + properties } else { 0 };
        2 + 2 + self.shown_topic(line).len() + packet_id + properties + self.message.payload.len()
    }

    /// [MQTT-3.3.2-5]
    pub(super) fn is_expired(&self, now: u64) -> bool {
        let passed = now - self.message.created;
        self.message.expiry.is_some_and(|s| passed > 0 && passed >= u64::from(s) * 1000)
    }
}

/// The line that describes a PUBLISH.
pub fn publish_line(
    topic: &str,
    payload: &str,
    qos: u8,
    id: Option<u16>,
    flags: (bool, bool),
    identifier: Option<u32>,
    expiry: Option<u32>,
) -> String {
    let (retain, dup) = flags;
    format!("PUBLISH {topic} '{payload}' q{qos} {id:?} retain={retain} dup={dup} {identifier:?} {expiry:?}")
}

pub(super) fn publish(delivery: &Delivery, id: Option<u16>, dup: bool, line: &Connection, now: u64) -> String {
    let message = &delivery.message;
    let passed = ((now - message.created) / 1000) as u32;
    let expiry = message.expiry.map(|s| s.saturating_sub(passed));
    let identifier = Some(delivery.identifier).filter(|id| *id > 0);
    let flags = (delivery.retain, dup);
    let (identifier, expiry) = (identifier.filter(|_| line.v5), expiry.filter(|_| line.v5));
    publish_line(delivery.shown_topic(line), &message.payload, delivery.qos, id, flags, identifier, expiry)
}
