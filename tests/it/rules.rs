//! Rules and resources of the real program, by the HTTP API and `emqx_ctl`.

mod administration;
pub mod bad_records;
mod buffers;
mod changes;
mod defaults;
mod editing;
mod order;
mod parameters;
pub mod receiver;
mod replication;
mod republish;
mod sharing;
mod values;

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::http_api::{API, send};
use crate::node::Node;

/// Sends a request such as `POST rules`, and returns the answer.
pub fn api(node: &Node, request: &str, body: Value) -> Value {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    send(node, API, "admin:public", &request.replacen(' ', " /api/v4/", 1), &body).json()
}

/// Returns the data of a request that must succeed.
pub fn data(node: &Node, request: &str, body: Value) -> Value {
    let mut answer = api(node, request, body);
    assert_eq!(answer["code"], 0, "{request}: {answer}");
    answer["data"].take()
}

pub fn get(node: &Node, path: &str) -> Value {
    data(node, &format!("GET {path}"), Value::Null)
}

/// The active alarm of this name, or null.
pub fn active_alarm(node: &Node, name: &str) -> Value {
    let all = get(node, "nodes/self/alarms/activated");
    all.as_array().unwrap().iter().find(|alarm| alarm["name"] == name).cloned().unwrap_or_default()
}

/// Waits until `read` returns the expected value.
#[track_caller]
pub fn becomes(expected: Value, mut read: impl FnMut() -> Value) {
    let end = Instant::now() + Duration::from_secs(30);
    while let Some(found) = Some(read()).filter(|found| *found != expected) {
        assert!(Instant::now() < end, "{found} does not become {expected}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Returns one field of all items of a list.
pub fn column(list: &Value, name: &str) -> Value {
    list.as_array().unwrap().iter().map(|item| item[name].clone()).collect()
}

fn republish_to(topic: &str) -> Value {
    json!({"name": "republish", "params": {"target_topic": topic, "target_qos": 1}})
}

/// A rule that copies the messages of one topic to another one.
fn copying(id: &str, from: &str, to: &str) -> Value {
    json!({"id": id, "rawsql": format!("SELECT * FROM \"{from}\""), "actions": [republish_to(to)]})
}

pub fn started() -> Node {
    let mut node = Node::new();
    node.start();
    node
}
