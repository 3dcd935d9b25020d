//! Publishes a request to a device, and returns its answer (decisions/speed.md#requests-to-devices).

use std::time::Duration;

use axum::http::StatusCode;
use broker::routing::routes::split_shared_filter;
use management::Admin;
use management::queue_view::message::{MessageFormat, QueuedMessage};
use management::requests::{AtLimit, Expected};
use mqtt::{Message, tenant, topic};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::publish::{PublishJson, TEXT_BYTES_MAX, publish_all, qualify_all};
use crate::rest::errors::{refusal_response, strict_response};
use crate::rest::{Answer, Code, Endpoint, Refusal, Request, Result, endpoint_table, request};

const TIMEOUT_DEFAULT_S: u64 = 10;
const TIMEOUT_MAX_S: u64 = 100;
/// The limit of open requests on a node without an HTTP port.
const OPEN_MAX: usize = 256;

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    POST "/api/v4/mqtt/request" [Tenants] ask, "Publishes a request, and returns the answer of the device. The status is 404 without a subscriber, 504 without an answer, and 429 at the limit. Fields: topic, payload, encoding, qos, reply_topic, match, timeout, properties." (RequestJson) -> QueuedMessage;
};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct RequestJson {
    topic: String,
    #[serde(default)]
    payload: Option<Value>,
    /// Of the payload: `plain` or `base64`.
    encoding: Option<String>,
    #[serde(default)]
    qos: u8,
    /// The topic of the answer; `TOPIC/reply` without this.
    reply_topic: Option<String>,
    /// For a device without correlation data: a field of the JSON payload, such as `id` or `head.id`, that the answer repeats.
    #[serde(rename = "match")]
    field: Option<String>,
    /// Seconds, or a text such as `5s`; 10 without this. The message expires then.
    timeout: Option<Value>,
    /// As for `POST /mqtt/publish`, without `correlation_data` and `message_expiry_interval`.
    #[serde(default)]
    properties: Map<String, Value>,
}

/// A request that is ready to be published. Its topics have their stored form.
struct Question {
    message: Message,
    reply_topic: String,
    expected: Expected,
    timeout: Duration,
}

/// No program relies on the forms of 4.4 here, so the status always tells the outcome.
async fn ask(admin: &Admin, request: Request) -> Result<Answer> {
    answer_of_device(admin, &request).await.or_else(|refusal| {
        Ok(Answer::File(match refusal.error.as_str() {
            "no_subscriber" => refusal_response(StatusCode::NOT_FOUND, &refusal),
            "timed_out" => refusal_response(StatusCode::GATEWAY_TIMEOUT, &refusal),
            "busy" | "quota_exceeded" => refusal_response(StatusCode::TOO_MANY_REQUESTS, &refusal),
            "not_joined" => refusal_response(StatusCode::SERVICE_UNAVAILABLE, &refusal),
            _ => strict_response(&refusal),
        }))
    })
}

async fn answer_of_device(admin: &Admin, request: &Request) -> Result<Answer> {
    let Question { message, reply_topic, expected, timeout } = Question::read(request)?;
    // Each open request takes a connection, and the other half is for everybody else.
    let limit = admin.node.settings().management.listeners.iter().map(|it| it.connections_max.div_ceil(2)).max();
    let open = admin.requests.open(reply_topic, limit.unwrap_or(OPEN_MAX)).map_err(|AtLimit| {
        Refusal::new(Code::Unknown, "busy", "too many requests wait for their answers, so this one is not published")
    })?;
    let exchange = async {
        if !is_heard(admin, &message).await {
            let text = "no client or bridge subscribes to the topic, so the request is not published";
            return Err(Refusal::new(Code::Unknown, "no_subscriber", text));
        }
        let answered = open.listen(expected).await;
        // The answer may come before the message is on all disks.
        tokio::select! {
            Err(refusal) = publish_all(admin, &request.namespace, vec![message]) => Err(refusal),
            answer = answered => answer.map_err(|_| Refusal::stopping()),
        }
    };
    let answer = tokio::time::timeout(timeout, exchange).await.map_err(|_| {
        let text = format!("no answer has come within {} s. The device may have got the request", timeout.as_secs());
        Refusal::new(Code::Unknown, "timed_out", text)
    })??;
    Answer::data(&MessageFormat::new(&request.namespace, Some("plain"))?.show_stored(answer.as_bytes())?)
}

async fn is_heard(admin: &Admin, message: &Message) -> bool {
    admin.publisher.have_subscribers(vec![message.clone()]).await == [true]
        || admin.integration.bridges.forwards(message.view().topic).await
}

impl Question {
    fn read(request: &Request) -> Result<Question> {
        let RequestJson { topic, payload, encoding, qos, reply_topic, field, timeout, mut properties } =
            request.body()?;
        let reply_topic = reply_topic.unwrap_or_else(|| format!("{topic}/reply"));
        if !is_plain_name(&topic) || !is_plain_name(&reply_topic) || topic == reply_topic {
            return Err(Refusal::bad_topic("topic and reply_topic must be two different names without wildcards"));
        }
        let (seconds, correlation_data) = (read_timeout(timeout)?, super::publish::message_id());
        for (name, value) in
            [("correlation_data", json!(correlation_data)), ("message_expiry_interval", json!(seconds))]
        {
            if properties.insert(name.into(), value).is_some() {
                return Err(Refusal::bad_parameter(format!("the node sets the property {name}")));
            }
        }
        // The platform may ask the device of a tenant, which knows its topics without the prefix.
        let is_inside = request.namespace.is_platform() && tenant::is_same_owner(&topic, &reply_topic);
        let shown = if is_inside { tenant::device_name(&reply_topic) } else { &reply_topic };
        properties.entry("response_topic").or_insert(shown.into());
        let fields = json!({"payload": payload.unwrap_or("".into()), "encoding": encoding, "qos": qos, "properties": properties});
        let messages = request::parse_item::<PublishJson>(fields)?.into_messages_to([topic.as_str()])?;
        let message = qualify_all(&request.namespace, messages)?.remove(0);
        let field = field.map(|name| field_of(&message, &name)).transpose()?;
        Ok(Question {
            message,
            reply_topic: request.namespace.qualify(&reply_topic),
            expected: Expected { correlation_data, field },
            timeout: Duration::from_secs(seconds),
        })
    }
}

/// False also for a name that a subscription would read as the mode of a filter, or that is too long with a tenant's prefix.
fn is_plain_name(name: &str) -> bool {
    name.len() < TEXT_BYTES_MAX - 2 * tenant::NAME_BYTES_MAX
        && topic::valid_name(name, None)
        && !topic::has_discouraged_characters(name)
        && split_shared_filter(name).is_none()
        && !name.starts_with("$exclusive/")
}

fn read_timeout(given: Option<Value>) -> Result<u64> {
    let of_text = |text: &str| {
        let age = config::human::age(text).ok().filter(|age| age.subsec_nanos() == 0);
        text.parse().ok().or(age.map(|age| age.as_secs()))
    };
    let seconds = given.map_or(Some(TIMEOUT_DEFAULT_S), |it| it.as_u64().or_else(|| of_text(it.as_str()?)));
    let refusal = || Refusal::bad_parameter(format!("timeout must be 1 to {TIMEOUT_MAX_S} whole seconds, such as 5s"));
    seconds.filter(|it| (1..=TIMEOUT_MAX_S).contains(it)).ok_or_else(refusal)
}

/// Returns the JSON pointer of a field such as `head.id`, and its value in the payload.
fn field_of(message: &Message, name: &str) -> Result<(String, Value)> {
    let pointer = format!("/{}", name.replace('~', "~0").replace('/', "~1").replace('.', "/"));
    let value = serde_json::from_slice::<Value>(message.payload()).ok().and_then(|it| it.pointer(&pointer).cloned());
    let value = value.ok_or_else(|| Refusal::bad_parameter("match must name a field of the payload, which is JSON"))?;
    Ok((pointer, value))
}
