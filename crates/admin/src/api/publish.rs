//! Publishing messages for operators and applications.

use std::future::Future;
use std::sync::Arc;

use emqx4::lenient;
use mqtt::codec::property::on;
use mqtt::{Properties, Property, topic};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::answer::Answer;
use super::endpoint::{Endpoint, endpoint_table};
use super::openapi::OrDone;
use super::refusal::{Code, Refusal, Result};
use super::request::{Request, present};

pub(super) fn endpoints<N: Publishing>() -> Vec<Endpoint<N>> {
    endpoint_table! {
        POST "/api/v4/mqtt/publish" publish, "Publishes a message. Fields: topic or topics (separated by commas), payload, encoding (plain, base64), qos, retain, clientid, properties, user_properties, return (asks for message ids)." (PublishJson) -> OrDone<MessageIds>;
        POST "/api/v4/mqtt/publish_batch" publish_batch, "Publishes the messages of a list." (Vec<PublishJson>) -> Vec<PublishResult>;
    }
}

pub trait Publishing: Send + Sync + 'static {
    /// Publishes messages. No access rule is asked. `busy` if the node has no room for them now.
    fn publish(&self, messages: Vec<NewMessage>) -> impl Future<Output = Result<()>> + Send;
}

/// A message to publish. All parts are valid.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewMessage {
    pub topic: String,
    pub payload: Vec<u8>,
    /// Encoded properties that subscribers get.
    pub properties: Vec<u8>,
    /// 0, 1, 2.
    pub qos: u8,
    pub retain: bool,
    /// Lifetime in seconds.
    pub expiry: Option<u32>,
    /// Client id that the message seems to come from.
    pub publisher: String,
}

/// The fields of a request, with the types and defaults of 4.4.
#[derive(Deserialize, JsonSchema)]
struct PublishJson {
    /// One name, or several separated by commas.
    #[schemars(with = "Option<String>")]
    topic: Option<Value>,
    #[schemars(with = "Option<String>")]
    topics: Option<Value>,
    #[serde(default)]
    #[schemars(with = "String")]
    clientid: Value,
    #[serde(default, deserialize_with = "present")]
    payload: Option<Value>,
    /// `plain` or `base64`.
    #[serde(default)]
    #[schemars(with = "String")]
    encoding: Value,
    #[schemars(with = "Option<u8>")]
    qos: Option<Value>,
    /// Only `true` counts.
    #[serde(default)]
    #[schemars(with = "bool")]
    retain: Value,
    #[serde(default)]
    #[schemars(with = "Option<Map<String, Value>>")]
    properties: Value,
    #[serde(default)]
    #[schemars(with = "Option<Map<String, Value>>")]
    user_properties: Value,
    /// Any value asks for the ids of the messages.
    #[serde(default, rename = "return", deserialize_with = "present")]
    wants_ids: Option<Value>,
}

/// The answer to `return`: one id for `topic`, a list for `topics`.
#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
enum MessageIds {
    MsgId(String),
    MsgIds(Vec<String>),
}

/// Returns a unique id in the form of 4.4, which begins with the time in microseconds. The message does not carry it.
fn message_id() -> String {
    format!(
        "{:016X}{:016X}",
        platform::Clock::epoch().0 * 1_000,
        u64::from_be_bytes(platform::random::bytes())
    )
}

/// Returns the fields of an optional object. PHP and Lua write an empty one as `[]`.
fn fields(object: &Value) -> Result<Option<&Map<String, Value>>> {
    match object {
        Value::Object(fields) => Ok(Some(fields)),
        Value::Null => Ok(None),
        Value::Array(items) if items.is_empty() => Ok(None),
        _ => Err(bad_params()),
    }
}

fn bad_params() -> Refusal {
    Refusal::new(Code::BadParameter, "bad_params", "a field has an invalid value")
}

impl PublishJson {
    /// Returns a message for each valid topic. As in 4.4 the others are left out.
    fn messages(self) -> Result<Vec<NewMessage>> {
        let Value::String(topics) = self.topic.or(self.topics).unwrap_or("".into()) else {
            return Err(bad_params());
        };
        let publisher = match self.clientid {
            Value::Null => String::new(),
            Value::String(id) if id.len() <= TEXT_BYTES_MAX => id,
            _ => return Err(Refusal::bad_parameter("bad clientid: must be string")),
        };
        let Some(qos) = self.qos.as_ref().map_or(Some(0), lenient::qos) else {
            return Err(Refusal::new(Code::BadQos, "bad_qos", "QoS should be 0, 1, 2"));
        };
        let payload = match self.payload {
            None => Vec::new(),
            Some(text) if self.encoding == "base64" => {
                text.as_str().and_then(lenient::base64).ok_or_else(bad_params)?
            }
            Some(Value::String(text)) => text.into_bytes(),
            Some(other) => other.to_string().into_bytes(),
        };
        let (properties, expiry) = properties(fields(&self.properties)?, &self.user_properties)?;
        let message = |topic: &str| NewMessage {
            topic: topic.to_owned(),
            payload: payload.clone(),
            properties: properties.clone(),
            qos,
            retain: self.retain == Value::Bool(true),
            expiry,
            publisher: publisher.clone(),
        };
        let valid =
            topics.split(',').filter(|name| name.len() <= TEXT_BYTES_MAX && topic::valid_name(name, None));
        let messages: Vec<NewMessage> = valid.map(message).collect();
        if messages.is_empty() {
            return Err(Refusal::new(Code::BadTopic, "bad_topic", "there is no valid topic name"));
        }
        Ok(messages)
    }
}

/// Longest text in an MQTT packet, in bytes.
const TEXT_BYTES_MAX: usize = 65_535;

/// Encodes the properties, and returns them with the lifetime of the message.
fn properties(named: Option<&Map<String, Value>>, further: &Value) -> Result<(Vec<u8>, Option<u32>)> {
    let (mut out, mut expiry) = (Vec::new(), None);
    if named.is_some_and(Map::is_empty) {
        return Err(bad_params());
    }
    let text = |value: &Value| value.as_str().filter(|text| text.len() <= TEXT_BYTES_MAX).map(str::to_owned);
    let put_users = |users: &Value, out: &mut Vec<u8>| {
        for (name, value) in fields(users)?.into_iter().flatten() {
            let value = text(value).unwrap_or_else(|| value.to_string());
            if name.len() > TEXT_BYTES_MAX || value.len() > TEXT_BYTES_MAX {
                return Err(bad_params());
            }
            Property::User((name, &value)).write(out);
        }
        Ok(())
    };
    for (name, value) in named.into_iter().flatten() {
        let number = lenient::time(value).and_then(|number| u32::try_from(number).ok());
        match (name.as_str(), number, text(value)) {
            ("payload_format_indicator", Some(format @ 0..=1), _) => {
                Property::PayloadFormat(format as u8).write(&mut out);
            }
            ("message_expiry_interval", Some(seconds), _) => expiry = Some(seconds),
            // A subscription has it, not a message: 4.4 takes the number and sends it to nobody.
            ("subscription_identifier", Some(_), _) => {}
            ("response_topic", _, Some(text)) => Property::ResponseTopic(&text).write(&mut out),
            ("correlation_data", _, Some(text)) => Property::CorrelationData(text.as_bytes()).write(&mut out),
            ("content_type", _, Some(text)) => Property::ContentType(&text).write(&mut out),
            ("user_properties", ..) => put_users(value, &mut out)?,
            _ => return Err(bad_params()),
        }
    }
    put_users(further, &mut out)?;
    let is_valid = Properties::check(&out, on::PUBLISH).is_ok();
    if is_valid { Ok((out, expiry)) } else { Err(bad_params()) }
}

/// Returns the properties of a message with the names and types that [`Publishing`] takes.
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
                users.insert(name.to_owned(), json!(value));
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

async fn publish<N: Publishing>(node: Arc<N>, request: Request) -> Result<Answer> {
    let body: PublishJson = request.body()?;
    let (wants_ids, is_list) = (body.wants_ids.is_some(), body.topics.is_some());
    let messages = body.messages()?;
    let ids = std::iter::repeat_with(message_id).take(messages.len());
    node.publish(messages).await?;
    if !wants_ids {
        return Answer::ok();
    }
    Answer::data(&if is_list { MessageIds::MsgIds(ids.collect()) } else { MessageIds::MsgId(message_id()) })
}

/// The result for one message of a list.
#[derive(Serialize, JsonSchema)]
struct PublishResult {
    topic: Value,
    code: u16,
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<String>,
}

/// Publishes what is valid, and returns a code for each message.
async fn publish_batch<N: Publishing>(node: Arc<N>, request: Request) -> Result<Answer> {
    let (mut messages, mut results) = (Vec::new(), Vec::new());
    for body in request.body::<Vec<Value>>()? {
        let topic = body.get("topic").or(body.get("topics")).cloned().unwrap_or("".into());
        let parsed = serde_json::from_value::<PublishJson>(body).map_err(|_| bad_params());
        match parsed.and_then(PublishJson::messages) {
            Ok(valid) => {
                messages.extend(valid);
                results.push(PublishResult { topic, code: 0, message: None });
            }
            Err(Refusal { code, error, .. }) => {
                results.push(PublishResult { topic, code: code as u16, message: Some(error) });
            }
        }
    }
    node.publish(messages).await?;
    Answer::data(&results)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::fake::{FakeNode, Server, check_endpoints};

    impl Publishing for FakeNode {
        async fn publish(&self, messages: Vec<NewMessage>) -> Result<()> {
            for message in messages {
                let payload = String::from_utf8_lossy(&message.payload).into_owned();
                let NewMessage { topic, qos, retain, expiry, publisher, .. } = message;
                self.record(format!("publish {topic} {payload} {qos} {retain} {expiry:?} {publisher}"));
            }
            Ok(())
        }
    }

    #[test]
    fn messages_have_the_fields_and_defaults_of_4_4() {
        let server = Server::start(FakeNode::default());
        let send = |body: Value| server.send("POST", "/api/v4/mqtt/publish", &body.to_string()).1;
        let last = || server.node.requests().last().cloned().unwrap_or_default();
        assert_eq!(send(json!({"topic": "a"}))["code"], 0);
        assert_eq!(last(), "publish a  0 false None ");
        let properties =
            json!({"message_expiry_interval": 9, "user_properties": {"a": 1}, "content_type": "t"});
        let whole = json!({"topics": "a/+,b,c", "payload": {"x": 1}, "qos": 1, "retain": true, "clientid": "app", "properties": properties});
        assert_eq!(send(whole)["code"], 0);
        assert_eq!(last(), r#"publish c {"x":1} 1 true Some(9) app"#);
        assert_eq!(
            send(json!({"topic": "a", "payload": "aGk=", "encoding": "base64", "retain": "true"}))["code"],
            0
        );
        assert_eq!(last(), "publish a hi 0 false None ");
        for (body, code) in [
            (json!({"topic": ["a"]}), 108),
            (json!({"topic": "a/#,+"}), 115),
            (json!({"topic": "a", "clientid": 1}), 108),
            (json!({"topic": "a", "payload": "?", "encoding": "base64"}), 108),
            (json!({"topic": "a", "properties": {}}), 108),
            (json!({"topic": "a", "properties": {"colour": "red"}}), 108),
            (json!({"topic": "a", "properties": {"content_type": "\u{0}"}}), 108),
            (json!({"topic": "a", "qos": 3}), 116),
        ] {
            assert_eq!(send(body.clone())["code"], code, "{body}");
        }
        let batch = json!([{"topic": "d"}, {"topic": "#"}, 5]).to_string();
        let (_, answer) = server.send("POST", "/api/v4/mqtt/publish_batch", &batch);
        let codes: Vec<_> =
            answer["data"].as_array().into_iter().flatten().map(|one| one["code"].clone()).collect();
        assert_eq!(codes, [0, 115, 108]);
        assert_eq!(last(), "publish d  0 false None ");
    }

    #[test]
    fn a_message_can_be_published() {
        check_endpoints(&endpoints()[..1], json!({"topic": "t"}));
    }
}
