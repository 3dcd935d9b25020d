//! The messages of a database in our encoding. All queues that have a message share its buffer.

use std::collections::HashMap;

use mqtt::codec::property::on;
use mqtt::message::is_forwarded;
use mqtt::topic::valid_name;
use mqtt::{Epoch, Message, MessageRef, Properties};

use super::file::{MessageKey, StoredMessage};

/// The messages that have not expired.
pub(super) struct Messages<'a> {
    by_key: HashMap<MessageKey<'a>, (&'a str, Message)>,
    /// The number of messages that are left out for their topics.
    pub with_invalid_topic: usize,
    /// The number of messages that lose their properties.
    pub with_invalid_properties: usize,
}

impl<'a> Messages<'a> {
    pub fn new(stored: &[StoredMessage<'a>], now: Epoch) -> Messages<'a> {
        let mut messages = Messages { by_key: HashMap::new(), with_invalid_topic: 0, with_invalid_properties: 0 };
        // The file has no times of arrival. Each message gets another one, so that equal messages do not count as duplicates.
        for (stored, age) in stored.iter().rev().zip(0..) {
            if stored.expires_at.is_none_or(|at| at * 1_000 > now.0) {
                messages.add(stored, Epoch(now.0.saturating_sub(age)));
            }
        }
        messages
    }

    fn add(&mut self, stored: &StoredMessage<'a>, created: Epoch) {
        let StoredMessage { key, expires_at, publisher, topic, qos, retain, payload, properties, .. } = *stored;
        if !valid_name(topic, None) {
            // Mosquitto keeps a refused QoS 2 message without its topic.
            self.with_invalid_topic += usize::from(!topic.is_empty());
            return;
        }
        let mut forwarded = Vec::new();
        match Properties::check(properties, on::PUBLISH) {
            Ok(all) => all.iter().filter(is_forwarded).for_each(|property| property.write(&mut forwarded)),
            Err(_) => self.with_invalid_properties += 1,
        }
        let properties = Properties::from_trusted_bytes(&forwarded);
        let expiry = expires_at.map(|at| seconds_until(at, created));
        let message = MessageRef { topic, payload, properties, qos, retain, created, expiry, publisher };
        self.by_key.insert(key, (topic, message.to_message()));
    }

    /// Returns the topic and the message.
    pub fn get(&self, key: MessageKey<'a>) -> Option<(&'a str, &Message)> {
        self.by_key.get(key).map(|(topic, message)| (*topic, message))
    }
}

/// Returns the seconds from `now` to a time in seconds since 1970, rounded up. The result is never `u32::MAX`, which means no expiry.
pub(super) fn seconds_until(at: u64, now: Epoch) -> u32 {
    (at * 1_000).saturating_sub(now.0).div_ceil(1_000).min(u64::from(u32::MAX - 1)) as u32
}
