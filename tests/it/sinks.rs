//! Rules that write to real servers. The test of a sink runs the [`Example`] of its page, and then the [`Story`] that all sinks share.
#![allow(dead_code, unused_imports, reason = "a build without some sinks uses a part of it")]

mod enterprise;
pub mod example;
mod hanging;
mod influxdb;
#[cfg(feature = "kafka")]
mod kafka;
#[cfg(feature = "mongo")]
mod mongodb;
mod objects;
#[cfg(feature = "rabbit")]
mod rabbitmq;
mod redis;
mod sql;
mod story;
mod watching;

use serde_json::Value;

use crate::node::Node;
use crate::rules::{api, becomes, column, data, get, started};
use example::Example;
use story::Story;

/// Texts that a device may send, and that have a meaning in some statement, command, path or document.
const AWKWARD: &[&str] = &[
    "o'clock",
    "'); DROP TABLE readings; --",
    r#"say "hi", `you`"#,
    r#"", "admin": true, "x": ""#,
    r#"{"$gt": ""}"#,
    r"back\slash \' \n \N",
    "last\\",
    "a b,c=d 1i",
    "two\r\nlines\tand a tab",
    "${clientid} $1 ? %s %2F",
    "$set.x",
    "../../up?x=1#y&z",
    "NULL",
    " zoë 温度 🌡 ",
];

/// Returns a metric of the first action of a rule on a single node.
fn metric(node: &Node, rule: &str, name: &str) -> Value {
    get(node, &format!("rules/{rule}"))["actions"][0]["metrics"][0][name].take()
}

/// Returns the error with which the test of a resource fails; `None`: the node can use the resource.
fn resource_error(node: &Node, kind: &str, config: &Value) -> Option<String> {
    let answer = api(node, "POST resources?test=true", serde_json::json!({"type": kind, "config": config}));
    (answer["code"] != 0).then(|| answer.get("cause").unwrap_or(&answer["message"]).as_str().unwrap().to_owned())
}

/// Waits until the test of a resource tells a refused login from a server that is away.
#[track_caller]
fn refuses_login(node: &Node, kind: &str, config: &Value) {
    becomes("login_refused".into(), || {
        let answer = api(node, "POST resources?test=true", serde_json::json!({"type": kind, "config": config}));
        if answer["fault"] == "login_refused" { answer["fault"].clone() } else { answer }
    });
}
