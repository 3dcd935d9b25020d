//! Retained and delayed messages. A stored message has no user name, so `from_username` is always empty.

use std::sync::Arc;

use base64::Engine;
use management::Admin;
use management::access::accounts::derived_id;
use mqtt::Message;
use platform::Clock;
use serde_json::{Value, json};

use super::time::rfc3339_ms;
use super::v4::forward;
use super::{Error, Reply, Request, Result, Route, route_table};
use crate::api::delayed::{self, DelayedMessage};
use crate::api::retained::list_topics;
use crate::rest::{Listing, Namespace};

pub(super) const ROUTES: &[Route] = route_table! {
    GET "mqtt/retainer/messages" [Tenants] Viewer retained, "Lists the retained messages, without payloads. Filter: topic, which may have wildcards.";
    DELETE "mqtt/retainer/messages" [Tenants] Operator forward("DELETE retainer"), "Deletes all retained messages.";
    GET "mqtt/retainer/message/{*topic}" [Tenants] Viewer one_retained, "Returns a retained message, with its payload as base64.";
    DELETE "mqtt/retainer/message/{*topic}" [Tenants] Operator delete_retained, "Deletes the retained messages that match a topic filter.";
    GET "mqtt/delayed/messages" [Tenants] Viewer delayed, "Lists the delayed messages, without payloads.";
    DELETE "mqtt/delayed/messages/{node}/{msgid}" [Tenants] Operator delete_delayed, "Deletes a delayed message.";
};

fn no_such_message() -> Error {
    Error::not_found("Viewed message doesn't exist")
}

fn without_username(reply: Reply) -> Reply {
    reply.with_placeholder("from_username")
}

fn find_retained(admin: &Admin, namespace: &Namespace, topic: &str) -> Option<Message> {
    admin.node.retained().find(&namespace.qualify(topic)).map(|(message, _)| message)
}

fn retained_json(namespace: &Namespace, message: &Message) -> Value {
    let view = message.view();
    json!({
        // A message has no id. This one is the same on all nodes, and changes with the message.
        "msgid": format!("{:016X}{}", view.created.0.saturating_mul(1_000), derived_id(view.topic).to_uppercase()),
        "topic": namespace.show(view.topic),
        "qos": view.qos as u8,
        "publish_at": rfc3339_ms(view.created.0),
        "from_clientid": namespace.show(&String::from_utf8_lossy(view.publisher_id())),
        "from_username": "",
    })
}

async fn retained(admin: &Admin, request: Request) -> Result<Reply> {
    let (page, filter) = (request.page()?, request.query("topic"));
    let topics = list_topics(&admin.node, &request.namespace, filter, page).await?;
    let found = topics.items.iter().filter_map(|topic| find_retained(admin, &request.namespace, topic));
    let listing =
        Listing { items: found.map(|it| retained_json(&request.namespace, &it)).collect(), count: topics.count };
    let reply = if filter.is_some() { Reply::uncounted_page(&listing, page) } else { Reply::page(&listing, page) };
    reply.map(without_username)
}

async fn one_retained(admin: &Admin, request: Request) -> Result<Reply> {
    let message = find_retained(admin, &request.namespace, &request.path_part("topic")).ok_or_else(no_such_message)?;
    let mut json = retained_json(&request.namespace, &message);
    json["payload"] = base64::engine::general_purpose::STANDARD.encode(message.payload()).into();
    Reply::ok(&json).map(without_username)
}

async fn delete_retained(admin: &Arc<Admin>, request: Request) -> Result<Reply> {
    let answer = request.call_v4(admin, "DELETE retainer/topics/{topic}", Value::Null).await?;
    if answer["data"]["cleaned"] == 0 { Err(no_such_message()) } else { Reply::no_content() }
}

fn delayed_json(message: DelayedMessage) -> Value {
    let (key, node) = message.id.split_once('@').unwrap_or_default();
    json!({
        "msgid": key.to_uppercase(),
        "node": node,
        "topic": message.topic,
        "qos": message.qos,
        "publish_at": rfc3339_ms(message.received_at),
        "expected_at": rfc3339_ms(message.at),
        "delayed_interval": message.at.saturating_sub(message.received_at) / 1_000,
        "delayed_remaining": message.at.saturating_sub(Clock::epoch().0) / 1_000,
        "from_clientid": message.publisher,
        "from_username": "",
    })
}

async fn delayed(admin: &Admin, request: Request) -> Result<Reply> {
    let page = request.page()?;
    Reply::page(&delayed::collect(admin, &request.namespace, page).await?.map(delayed_json), page).map(without_username)
}

async fn delete_delayed(admin: &Arc<Admin>, mut request: Request) -> Result<Reply> {
    request.path.insert("id", format!("{}@{}", request.path_part("msgid"), request.path_part("node")));
    forward(admin, "DELETE delayed/{id}", request).await
}
