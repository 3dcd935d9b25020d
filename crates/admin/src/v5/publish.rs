//! Publishing messages. The answers have the reason codes of MQTT 5.0.

use axum::http::StatusCode;
use emqx4::lenient;
use management::Admin;
use mqtt::{Message, MessageRef, Properties, QoS, topic};
use platform::Clock;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Map, Value, json};

use super::{Error, Reply, Request, Result, Route, route_table};
use crate::api::publish::{TEXT_BYTES_MAX, encode_properties, message_id, publish_all, qualify_all};

pub(super) const ROUTES: &[Route] = route_table! {
    POST "publish" [Tenants] Operator publish, "Publishes a message: 200, or 202 without a subscriber. Fields: topic, payload, payload_encoding (plain, base64), qos, retain, properties.";
    POST "publish/bulk" [Tenants] Operator publish_list, "Publishes the messages of a list, or none if one is invalid.";
};

/// The client id of these messages.
const PUBLISHER: &[u8] = b"http_api";

/// The fields of a message. As in version 5, a number or a boolean may be written as a text, and a text as a number.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PublishBody {
    topic: String,
    payload: Value,
    payload_encoding: Option<Encoding>,
    qos: Option<Value>,
    retain: Option<Value>,
    properties: Option<Map<String, Value>>,
    #[serde(rename = "clientid")]
    _clientid: Option<IgnoredAny>,
}

#[derive(Deserialize, PartialEq)]
#[serde(rename_all = "lowercase")]
enum Encoding {
    Plain,
    Base64,
}

/// The reason why a message is invalid.
enum Invalid {
    Field(Error),
    /// A reason code of MQTT, and its text.
    Message(u8, &'static str),
}

impl Invalid {
    fn field(message: &str) -> Invalid {
        Invalid::Field(Error::bad_request(message))
    }

    fn into_reply(self) -> Result<Reply> {
        match self {
            Invalid::Field(error) => Err(error),
            Invalid::Message(code, text) => Reply::json(StatusCode::BAD_REQUEST, &reason_json(code, text)),
        }
    }
}

fn reason_json(code: u8, text: &str) -> Value {
    json!({"reason_code": code, "message": text})
}

impl PublishBody {
    fn into_message(self, bytes_max: usize) -> std::result::Result<Message, Invalid> {
        let qos = self.qos.as_ref().map_or(Some(0), lenient::qos).and_then(QoS::from_bits);
        let qos = qos.ok_or_else(|| Invalid::field("qos must be 0, 1 or 2"))?;
        let retain = self.retain.map_or(Some(false), |flag| flag.as_bool().or_else(|| flag.as_str()?.parse().ok()));
        let retain = retain.ok_or_else(|| Invalid::field("retain must be true or false"))?;
        let text = match self.payload {
            Value::String(text) => text,
            Value::Number(number) => number.to_string(),
            _ => return Err(Invalid::field("payload must be a text")),
        };
        let payload = match self.payload_encoding {
            Some(Encoding::Base64) => {
                lenient::base64(&text).ok_or(Invalid::Message(0x83, "decode_base64_payload_failed"))?
            }
            _ => text.into_bytes(),
        };
        let named = self.properties.as_ref().filter(|named| !named.is_empty());
        let (properties, expiry) = encode_properties(named, &Value::Null)
            .map_err(|_| Invalid::field("properties has an unknown field or an invalid value"))?;
        if self.topic.len() > TEXT_BYTES_MAX || !topic::valid_new_name(&self.topic, None) {
            return Err(Invalid::Message(0x90, "topic_name_invalid"));
        }
        if self.topic.len() + payload.len() > bytes_max {
            return Err(Invalid::Message(0x97, "packet_too_large"));
        }
        let message = MessageRef {
            topic: &self.topic,
            payload: &payload,
            properties: Properties::from_trusted_bytes(&properties),
            qos,
            retain,
            created: Clock::epoch(),
            expiry,
            publisher: PUBLISHER,
        };
        Ok(message.to_message())
    }
}

/// Returns the size of the largest packet that any zone takes.
fn packet_bytes_max(admin: &Admin) -> usize {
    let settings = admin.node.settings();
    let limits = settings.zones.values().map(|zone| zone.max_packet_size.map_or(usize::MAX, |bytes| bytes as usize));
    limits.max().unwrap_or(usize::MAX)
}

/// Publishes all messages or none. Returns the status, and the result of each message.
async fn publish_with_results(
    admin: &Admin,
    request: &Request,
    messages: Vec<Message>,
) -> Result<(StatusCode, Vec<Value>)> {
    let messages = qualify_all(&request.namespace, messages)?;
    let are_wanted = admin.publisher.have_subscribers(messages.clone()).await;
    publish_all(admin, &request.namespace, messages).await?;
    let result = |is_wanted: &bool| match is_wanted {
        true => json!({"id": message_id()}),
        false => reason_json(0x10, "no_matching_subscribers"),
    };
    let status = if are_wanted.contains(&false) { StatusCode::ACCEPTED } else { StatusCode::OK };
    Ok((status, are_wanted.iter().map(result).collect()))
}

async fn publish(admin: &Admin, request: Request) -> Result<Reply> {
    let message = match request.body::<PublishBody>()?.into_message(packet_bytes_max(admin)) {
        Ok(message) => message,
        Err(invalid) => return invalid.into_reply(),
    };
    let (status, results) = publish_with_results(admin, &request, vec![message]).await?;
    Reply::json(status, &results.first())
}

async fn publish_list(admin: &Admin, request: Request) -> Result<Reply> {
    let (bodies, bytes_max) = (request.body::<Vec<PublishBody>>()?, packet_bytes_max(admin));
    if bodies.is_empty() {
        return Invalid::Message(0x83, "empty_batch").into_reply();
    }
    let messages = match bodies.into_iter().map(|body| body.into_message(bytes_max)).collect() {
        Ok(messages) => messages,
        Err(invalid) => return Invalid::into_reply(invalid),
    };
    let (status, results) = publish_with_results(admin, &request, messages).await?;
    Reply::json(status, &results)
}
