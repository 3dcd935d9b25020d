//! A queued message as the APIs and the saved files show it.

use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use broker::queue_view::checksum;
use integration::origin::Origin;
use integration::schemas::Schemas;
use mqtt::{Properties, Property};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use serde_json::{Map, Value};

use super::local::RawMessage;
use crate::schemas::Decoded;
use crate::{Code, Namespace, Refusal, Result};

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub enum PayloadEncoding {
    None,
    Base64,
    Plain,
}

/// A message in a queue. Times are milliseconds since 1970.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct QueuedMessage {
    /// Derived from the time and the content, so it is the same in all queues.
    pub msgid: String,
    pub topic: String,
    /// Of the delivery, like `retain`.
    pub qos: u8,
    pub retain: bool,
    pub mqueue_priority: u32,
    /// Empty if the node has published it.
    pub from_clientid: String,
    /// The publisher at a site of `mqtt.sites`, and the time there. Only streams and declared queues show them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin_clientid: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin_at: Option<u64>,
    pub publish_at: u64,
    pub age_ms: u64,
    pub expires_at: Option<u64>,
    /// With the names of `POST /mqtt/publish`.
    pub properties: Map<String, Value>,
    /// Length of the whole payload in bytes.
    pub size: usize,
    /// A payload that is not UTF-8 is never `plain`.
    pub encoding: PayloadEncoding,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub payload: Option<String>,
    #[serde(flatten)]
    pub decoded: Decoded,
}

pub fn msgid(created: u64, checksum: u64) -> String {
    format!("{:016X}{checksum:016X}", created.saturating_mul(1_000))
}

pub fn checksum_of_msgid(text: &str) -> Option<u64> {
    u128::from_str_radix(text, 16).ok().filter(|_| text.len() == 32).map(|both| both as u64)
}

/// The form in which a caller gets messages.
#[derive(Clone)]
pub struct MessageFormat {
    pub namespace: Namespace,
    pub encoding: PayloadEncoding,
    /// Longer payloads are cut to so many bytes.
    pub truncate: usize,
    /// Without them no payload is decoded.
    pub schemas: Option<Arc<Schemas>>,
    pub sites: config::Sites,
}

impl MessageFormat {
    /// Reads the query parameter `payload`.
    pub fn new(namespace: &Namespace, payload: Option<&str>) -> Result<MessageFormat> {
        let encoding = serde_json::from_value(payload.unwrap_or("base64").into())
            .map_err(|_| Refusal::bad_parameter("payload must be none, base64 or plain"))?;
        Ok(MessageFormat {
            namespace: namespace.clone(),
            encoding,
            truncate: usize::MAX,
            schemas: None,
            sites: Default::default(),
        })
    }

    /// Runs on the background thread.
    pub fn show(&self, raw: &RawMessage, now: u64) -> Result<QueuedMessage> {
        platform::background::yield_if_busy();
        let (shown, to) = (self.show_at(&raw.bytes, raw.checksum, now)?, &raw.placement);
        Ok(QueuedMessage { qos: to.qos, retain: to.retain, mqueue_priority: to.priority, ..shown })
    }

    /// Shows a message with the flags of its publisher.
    pub fn show_stored(&self, bytes: &[u8]) -> Result<QueuedMessage> {
        self.show_at(bytes, None, platform::Clock::epoch().0)
    }

    fn show_at(&self, bytes: &[u8], sum: Option<u64>, now: u64) -> Result<QueuedMessage> {
        let message = mqtt::message::decode(bytes)
            .map_err(|_| Refusal::new(Code::Unknown, "read_failed", "a queued message cannot be decoded"))?;
        let (size, created) = (message.payload.len(), message.created.0);
        let text = (self.encoding == PayloadEncoding::Plain).then(|| str::from_utf8(message.payload).ok()).flatten();
        let (encoding, payload) = match text {
            Some(text) => (self.encoding, Some(text[..text.floor_char_boundary(self.truncate)].to_owned())),
            None if self.encoding == PayloadEncoding::None => (self.encoding, None),
            None => (PayloadEncoding::Base64, Some(STANDARD.encode(&message.payload[..size.min(self.truncate)]))),
        };
        let sum = sum.unwrap_or_else(|| checksum(bytes));
        let origin = Origin::of(&message, &self.sites);
        Ok(QueuedMessage {
            msgid: msgid(created, sum),
            topic: self.namespace.show(message.topic),
            qos: message.qos as u8,
            retain: message.retain,
            mqueue_priority: 0,
            from_clientid: self.namespace.show(&String::from_utf8_lossy(message.publisher_id())),
            origin_clientid: origin.as_ref().map(|it| self.namespace.show(&it.publisher)),
            origin_at: origin.map(|it| it.time.0),
            publish_at: created,
            age_ms: now.saturating_sub(created),
            expires_at: message.expiry.map(|seconds| created.saturating_add(u64::from(seconds) * 1_000)),
            properties: properties_json(message.properties),
            size,
            encoding,
            payload,
            decoded: (self.schemas.as_ref().filter(|_| encoding != PayloadEncoding::None))
                .map(|schemas| Decoded::new(schemas, message.topic, message.payload, message.created, self.truncate))
                .unwrap_or_default(),
        })
    }
}

/// Returns the properties of a message with the names and types that `POST /mqtt/publish` takes.
pub fn properties_json(properties: Properties<'_>) -> Map<String, Value> {
    let (mut all, mut users) = (Map::new(), Map::new());
    for property in properties.iter() {
        let (name, value) = match property {
            Property::PayloadFormat(format) => ("payload_format_indicator", json!(format)),
            Property::MessageExpiry(seconds) => ("message_expiry_interval", json!(seconds)),
            Property::ContentType(text) => ("content_type", json!(text)),
            Property::ResponseTopic(topic) => ("response_topic", json!(topic)),
            Property::CorrelationData(data) => ("correlation_data", json!(String::from_utf8_lossy(data))),
            Property::User((name, value)) => {
                users.insert(name.to_owned(), value.into());
                continue;
            }
            _ => continue,
        };
        all.insert(name.to_owned(), value);
    }
    if !users.is_empty() {
        all.insert("user_properties".to_owned(), Value::Object(users));
    }
    all
}
