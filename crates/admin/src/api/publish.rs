//! Publishing messages for operators and applications.

use std::collections::BTreeSet;

use broker::DropReason;
use broker::retained::{RetainRefusal, Retained};
use emqx4::lenient;
use management::Admin;
use management::access::tenant_state::check_tenant;
use mqtt::codec::property::on;
use mqtt::{Message, MessageRef, Properties, Property, QoS, topic};
use node::{Busy, FullQueuePolicy};
use platform::Clock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::rest::request::present;
use crate::rest::schema::OptionalData;
use crate::rest::{Answer, Code, Endpoint, Namespace, Refusal, Request, Result, endpoint_table};

/// Maximum length of a string in an MQTT packet, in bytes.
pub const TEXT_BYTES_MAX: usize = 65_535;

/// Maximum size of the messages of one request inside a tenant, in bytes. A list of topics multiplies the size of the body.
const TENANT_BYTES_MAX: usize = 16 << 20;

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    POST "/api/v4/mqtt/publish" [Tenants] publish, "Publishes a message. Fields: topic or topics (separated by commas), payload, encoding (plain, base64), qos, retain, clientid, properties, user_properties, return (asks for message ids)." (PublishJson) -> OptionalData<MessageIds>;
    POST "/api/v4/mqtt/publish_batch" [Tenants] publish_batch, "Publishes the messages of a list." (Vec<PublishJson>) -> Vec<PublishResult>;
};

/// The fields of a request, with the types and defaults of 4.4.
#[derive(Deserialize, JsonSchema)]
pub(super) struct PublishJson {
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

/// Returns a unique message id in the format of 4.4, which begins with the time in microseconds. It is only for the answer.
pub fn message_id() -> String {
    format!("{:016X}{:016X}", Clock::epoch().0 * 1_000, u64::from_be_bytes(platform::random::bytes()))
}

/// Returns the fields of an optional JSON object. PHP and Lua write an empty object as `[]`.
fn optional_object_fields(object: &Value) -> Result<Option<&Map<String, Value>>> {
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
    /// Returns a message for each valid topic. As in 4.4, invalid topics are skipped.
    fn into_messages(mut self) -> Result<Vec<Message>> {
        let Value::String(topics) = self.topic.take().or(self.topics.take()).unwrap_or("".into()) else {
            return Err(bad_params());
        };
        let valid = topics.split(',').filter(|name| name.len() <= TEXT_BYTES_MAX && topic::valid_name(name, None));
        let messages = self.into_messages_to(valid)?;
        if topic::has_discouraged_characters(&topics) {
            return Err(Refusal::bad_topic("a topic has a control character"));
        }
        if messages.is_empty() {
            return Err(Refusal::bad_topic("there is no valid topic name"));
        }
        Ok(messages)
    }

    /// Returns a message for each of these topics, which have to be valid.
    pub(super) fn into_messages_to<'a>(self, topics: impl IntoIterator<Item = &'a str>) -> Result<Vec<Message>> {
        let publisher = match self.clientid {
            Value::Null => String::new(),
            Value::String(id) if id.len() <= TEXT_BYTES_MAX => id,
            _ => return Err(Refusal::bad_parameter("bad clientid: must be string")),
        };
        let Some(qos) = self.qos.as_ref().map_or(Some(0), lenient::qos).and_then(QoS::from_bits) else {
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
        let (properties, expiry) = encode_properties(optional_object_fields(&self.properties)?, &self.user_properties)?;
        let message = |topic| MessageRef {
            topic,
            payload: &payload,
            properties: Properties::from_trusted_bytes(&properties),
            qos,
            retain: self.retain == Value::Bool(true),
            created: Clock::epoch(),
            expiry,
            publisher: publisher.as_bytes(),
        };
        Ok(topics.into_iter().map(|topic| message(topic).to_message()).collect())
    }
}

/// Encodes the MQTT properties, and returns them with the message expiry interval.
pub fn encode_properties(named: Option<&Map<String, Value>>, further: &Value) -> Result<(Vec<u8>, Option<u32>)> {
    let (mut out, mut expiry) = (Vec::new(), None);
    if named.is_some_and(Map::is_empty) {
        return Err(bad_params());
    }
    let text = |value: &Value| value.as_str().filter(|text| text.len() <= TEXT_BYTES_MAX).map(str::to_owned);
    let put_users = |users: &Value, out: &mut Vec<u8>| {
        for (name, value) in optional_object_fields(users)?.into_iter().flatten() {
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
            // This property belongs to subscriptions, not to messages. EMQ X 4.4 accepts it and ignores it.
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

/// Refuses a request inside a tenant whose messages would exceed [`TENANT_BYTES_MAX`].
fn check_size(request: &Request) -> Result<()> {
    if request.namespace.is_platform() {
        return Ok(());
    }
    let bytes = |item: &Value| {
        let topics = item["topic"].as_str().or(item["topics"].as_str()).unwrap_or_default();
        topics.split(',').count() * (item.to_string().len() - topics.len() + mqtt::tenant::NAME_BYTES_MAX)
    };
    let body: Value = request.body()?;
    if body.as_array().map_or_else(|| bytes(&body), |items| items.iter().map(bytes).sum()) > TENANT_BYTES_MAX {
        return Err(Refusal::bad_parameter(format!("the messages exceed {} MB together", TENANT_BYTES_MAX >> 20)));
    }
    Ok(())
}

/// Gives messages the stored form of their topics and publishers.
pub fn qualify_all(namespace: &Namespace, messages: Vec<Message>) -> Result<Vec<Message>> {
    if namespace.is_platform() {
        return Ok(messages);
    }
    let qualify = |message: Message| {
        let view = message.view();
        let topic = namespace.qualify(view.topic);
        let publisher = namespace.qualify(&String::from_utf8_lossy(view.publisher_id()));
        if topic.len().max(publisher.len()) > TEXT_BYTES_MAX {
            return Err(Refusal::bad_topic("the topic or the client id is too long"));
        }
        Ok(MessageRef { topic: &topic, publisher: publisher.as_bytes(), ..view }.to_message())
    };
    messages.into_iter().map(qualify).collect()
}

async fn publish(admin: &Admin, request: Request) -> Result<Answer> {
    check_size(&request)?;
    let body: PublishJson = request.body()?;
    let (wants_ids, is_list) = (body.wants_ids.is_some(), body.topics.is_some());
    let messages = qualify_all(&request.namespace, body.into_messages()?)?;
    let ids = std::iter::repeat_with(message_id).take(messages.len());
    publish_all(admin, &request.namespace, messages).await?;
    if !wants_ids {
        return Answer::ok();
    }
    let ids = if is_list { MessageIds::MsgIds(ids.collect()) } else { MessageIds::MsgId(message_id()) };
    let mut data = json!(ids);
    // On the Unix socket the answer to every change has the field `result`.
    if !request.needs_emqx4_format() {
        data["result"] = "ok".into();
    }
    Answer::data(&data)
}

/// The result for one message of a list.
#[derive(Serialize, JsonSchema)]
struct PublishResult {
    topic: Value,
    code: u16,
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<String>,
}

/// Publishes the valid messages of a list, and returns a result code for each message.
async fn publish_batch(admin: &Admin, request: Request) -> Result<Answer> {
    check_size(&request)?;
    let (mut messages, mut results) = (Vec::new(), Vec::new());
    for body in request.body::<Vec<Value>>()? {
        let topic = body.get("topic").or(body.get("topics")).cloned().unwrap_or("".into());
        let parsed = serde_json::from_value::<PublishJson>(body).map_err(|_| bad_params());
        match parsed.and_then(|body| qualify_all(&request.namespace, body.into_messages()?)) {
            Ok(valid) => {
                messages.extend(valid);
                results.push(PublishResult { topic, code: 0, message: None });
            }
            Err(Refusal { code, error, .. }) => {
                results.push(PublishResult { topic, code: code as u16, message: Some(error) });
            }
        }
    }
    publish_all(admin, &request.namespace, messages).await?;
    Answer::data(&results)
}

/// Publishes messages without an ACL check. Error `busy` if the node has no capacity for them now.
pub async fn publish_all(admin: &Admin, namespace: &Namespace, messages: Vec<Message>) -> Result<()> {
    let node = &admin.node;
    if node.phase() == node::LifecyclePhase::Starting || node.is_joining() {
        let text = "the node has not joined its cluster yet, and has published nothing; use another node";
        return Err(Refusal::new(Code::Unknown, "not_joined", text));
    }
    if messages.iter().any(|it| broker::device_records::is_record_topic(it.view().topic)) {
        return Err(Refusal::bad_topic("only the nodes publish the records of devices"));
    }
    if let Some(tenant) = namespace.tenant() {
        // The deletion of the tenant may have begun while the body was read.
        check_tenant(node, tenant).map_err(Refusal::bad_parameter)?;
        node.admit_tenant_messages(tenant, &messages).map_err(|limit| {
            let text = format!("the tenant is at its limit {}, and nothing is published", limit.name());
            Refusal::new(Code::Unknown, "quota_exceeded", text)
        })?;
    }
    let publisher = messages.first().map(|first| String::from_utf8_lossy(first.view().publisher).into_owned());
    let count = messages.len() as u64;
    let refused = |reason, word, text: &str| {
        node.drops().add(publisher.as_deref().unwrap_or_default(), reason, count);
        Refusal::new(Code::Unknown, word, text)
    };
    let fits = check_retained(node.retained().in_memory(), &messages);
    fits.map_err(|why| refused(DropReason::Retained, "quota_exceeded", &format!("{why}, and nothing is published")))?;
    let published = admin.publisher.publish(messages, FullQueuePolicy::New).await;
    let text = "the node is busy and has published nothing; try again";
    let receipt = published.map_err(|Busy| refused(DropReason::Busy, "busy", text))?;
    let text = "no quorum of disks has confirmed the messages, or the disk of this node fails; they may still arrive";
    if receipt.confirmed_in_time(node).await { Ok(()) } else { Err(refused(DropReason::NoQuorum, "no_quorum", text)) }
}

/// Checks that the store can retain all messages with QoS 1 or 2 that ask for it.
fn check_retained(store: &Retained, messages: &[Message]) -> std::result::Result<(), RetainRefusal> {
    let mut new_topics = BTreeSet::new();
    let is_promised = |it: &MessageRef<'_>| it.retain && it.qos > QoS::AtMostOnce && store.rules().enabled;
    for message in messages.iter().map(Message::view).filter(is_promised) {
        store.check_limits(&message)?;
        if let Some(max) = store.rules().max_retained_messages
            && !message.payload.is_empty()
            && store.find(message.topic).is_none()
            && new_topics.insert(message.topic)
            && store.len() + new_topics.len() > max
        {
            return Err(RetainRefusal::Full);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_have_the_fields_and_defaults_of_4_4() {
        let parse = |body| PublishJson::deserialize(body).expect("an object").into_messages();
        let last = |body: Value| {
            let message = parse(body).expect("a valid body").pop().expect("a message");
            let MessageRef { topic, payload, qos, retain, expiry, publisher, .. } = message.view();
            let [payload, publisher] = [payload, publisher].map(String::from_utf8_lossy);
            format!("{topic} {payload} {} {retain} {expiry:?} {publisher}", qos as u8)
        };
        assert_eq!(last(json!({"topic": "a"})), "a  0 false None ");
        let properties = json!({"message_expiry_interval": 9, "user_properties": {"a": 1}, "content_type": "t"});
        let whole = json!({"topics": "a/+,b,c", "payload": {"x": 1}, "qos": 1, "retain": true, "clientid": "app", "properties": properties});
        assert_eq!(last(whole), r#"c {"x":1} 1 true Some(9) app"#);
        let encoded = json!({"topic": "a", "payload": "aGk=", "encoding": "base64", "retain": "true"});
        assert_eq!(last(encoded), "a hi 0 false None ");
        for (body, code) in [
            (json!({"topic": ["a"]}), 108),
            (json!({"topic": "a/#,+"}), 115),
            (json!({"topics": "a,b\r\n"}), 115),
            (json!({"topic": "a", "clientid": 1}), 108),
            (json!({"topic": "a", "payload": "?", "encoding": "base64"}), 108),
            (json!({"topic": "a", "properties": {}}), 108),
            (json!({"topic": "a", "properties": {"colour": "red"}}), 108),
            (json!({"topic": "a", "properties": {"content_type": "\u{0}"}}), 108),
            (json!({"topic": "a", "qos": 3}), 116),
        ] {
            assert_eq!(parse(body.clone()).err().map(|refusal| refusal.code as u16), Some(code), "{body}");
        }
    }
}
