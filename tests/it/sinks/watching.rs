//! Buffers as an operator sees them, and the cost of sinks that nobody uses.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{becomes, data, get, started};
use crate::http_api::{API, send};
use crate::node::{Node, cluster};
use crate::plugins::{change, configure};
use crate::process::wait_for;
use crate::rules::receiver::Receiver;

/// Returns the names of a node's threads, without their numbers.
fn threads(node: &Node) -> BTreeSet<String> {
    let all = std::fs::read_dir(format!("/proc/{}/task", node.pid())).unwrap().flatten();
    let names = all.filter_map(|thread| std::fs::read_to_string(thread.path().join("comm")).ok());
    names.map(|name| name.trim_end_matches(|it: char| !it.is_alphabetic()).to_owned()).collect()
}

#[test]
fn a_node_without_resources_has_no_thread_of_a_driver() {
    let node = started();
    get(&node, "resource_types");
    assert_eq!(get(&node, "buffers"), json!([]));
    data(&node, "POST rules", json!({"rawsql": "SELECT * FROM \"t\"", "actions": [{"name": "do_nothing"}]}));
    node.client("device").publish("t", "1", 1);
    // All drivers run on the thread `sinks`. The libraries of Kafka and RabbitMQ start further ones.
    let of_drivers = || {
        let is_of_driver =
            |name: &String| ["sinks", "rdk:", "producer", "kafka", "lapin"].iter().any(|it| name.starts_with(it));
        Vec::from_iter(threads(&node).into_iter().filter(is_of_driver))
    };
    assert_eq!(of_drivers(), [""; 0]);

    data(&node, "POST resources", json!({"type": "web_hook", "config": {"url": Receiver::start().url}}));
    wait_for("the thread `sinks`", || !of_drivers().is_empty());
    assert!(of_drivers().iter().all(|name| name.starts_with("sinks")), "{:?}", of_drivers());
}

/// Waits until a field of a buffer has a value on some node.
#[track_caller]
fn until_field(node: &Node, buffer: &str, field: &str, value: Value) {
    becomes(value.clone(), || {
        let all = get(node, &format!("buffers/{}", buffer.replace('/', "%2F")));
        if all.as_array().unwrap().iter().any(|it| it[field] == value) { value.clone() } else { all }
    });
}

#[test]
fn each_node_shows_and_repairs_the_buffers_of_the_cluster() {
    let (nodes, web) = (cluster(2), Receiver::start());
    let [busy, other] = &nodes[..] else { unreachable!() };
    let hook = r#"web.hook.rule.message.publish.1 = {"action": "on_message_publish", "topic": "t"}"#;
    for node in &nodes {
        configure(
            node,
            "emqx_web_hook",
            &format!("web.hook.url = {}/hook\nweb.hook.buffer_mode = memory\n{hook}\n", web.url),
        );
    }
    change(busy, "load", "emqx_web_hook").ok();
    data(busy, "POST resources", json!({"id": "web", "type": "web_hook", "config": {"url": web.url}}));
    let action = json!({"name": "data_to_webserver", "params": {"$resource": "web", "path": "/rule", "delivery": "best_effort"}});
    let rule = data(busy, "POST rules", json!({"id": "a/b", "rawsql": "SELECT * FROM \"t\"", "actions": [action]}));
    let buffers = ["web_hook", &format!("a/b/{}", rule["actions"][0]["id"].as_str().unwrap())];

    web.answer_with(503);
    busy.client("device").publish("t", "milk", 1);
    for buffer in buffers {
        until_field(other, buffer, "is_failing", json!(true));
        let rows = other.ctl(&["buffers", "list"]).rows();
        assert!(rows.iter().any(|row| row[..3] == [buffer, &busy.name, "1"]), "{rows:?}");
        let metrics = send(busy, API, "admin:public", "GET /metrics", "").body;
        for (name, value) in [("failing", 1), ("queued", 1), ("max_bytes", 256 << 20)] {
            assert!(metrics.contains(&format!("emqx_buffer_{name}{{buffer=\"{buffer}\"}} {value}\n")), "{metrics}");
        }
    }

    web.answer_with(422);
    let alarms = || get(other, "alarms/activated").to_string();
    for buffer in buffers {
        wait_for("the alarm", || alarms().contains(&format!("dead_letters/{buffer}")));
        other.ctl(&["buffers", "dead-letters", buffer]).has("422").has("milk").ok();
    }
    web.answer_with(200);
    assert_eq!(other.ctl(&["buffers", "dead-letters", buffers[0], "resend"]).ok(), "Dead letters resent: 1");
    assert_eq!(other.ctl(&["buffers", "dead-letters", buffers[1], "delete", "--yes"]).ok(), "Dead letters deleted: 1");
    web.gets(&["200 POST /hook", "milk"]);
    wait_for("the end of the alarms", || !alarms().contains("dead_letters/"));
    other.ctl(&["buffers", "dead-letters", "a/c", "delete"]).has("there is no buffer a/c").fails();
}
