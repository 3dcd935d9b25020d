//! The delivery of actions and the web hook without a parameter, with replicated sessions and without.

use std::sync::Arc;

use serde_json::{Value, json};

use super::receiver::Receiver;
use super::{becomes, data, get};
use crate::node::{Node, cluster_with, until};

const REFUSED: u8 = 0x97;

fn nodes(count: usize, durability: &str) -> Vec<Node> {
    cluster_with(count, |node| node.set("mqtt.session_durability", durability))
}

/// Creates a resource whose server is away, and a rule that posts the payloads of `t` to it. Both have this id.
fn posting(node: &Node, id: &str, mut params: Value) -> Arc<Receiver> {
    let receiver = Receiver::start();
    receiver.answer_with(503);
    data(node, "POST resources", json!({"id": id, "type": "web_hook", "config": {"url": receiver.url}}));
    (params["$resource"], params["body"]) = (id.into(), "${payload}".into());
    let actions = json!([{"name": "data_to_webserver", "params": params}]);
    data(node, "POST rules", json!({"id": id, "rawsql": "SELECT payload FROM t", "actions": actions}));
    receiver
}

fn publish(node: &Node, count: u32) {
    let mut device = node.client("device");
    for first in (1..=count).step_by(50) {
        assert!(device.publish_burst("t", first..=count.min(first + 49)).iter().all(|code| *code < 0x80));
    }
}

/// Lets the server return. The first copies of the numbers up to `count` have to arrive in order.
#[track_caller]
fn gets_all(receiver: &Receiver, count: u32) {
    receiver.answer_with(200);
    becomes((1..=count).map(|number| number.to_string()).collect(), || {
        let mut seen = std::collections::BTreeSet::new();
        receiver.accepted().into_iter().filter(|body| seen.insert(body.clone())).collect()
    });
}

fn metric(node: &Node, rule: &str, name: &str) -> Value {
    let all = get(node, &format!("rules/{rule}"))["actions"][0]["metrics"].take();
    all.as_array().unwrap().iter().find(|it| it["node"] == node.name).unwrap()[name].clone()
}

#[test]
fn acknowledged_records_outlive_a_crash_with_any_kind_of_sessions() {
    for durability in ["quorum", "memory"] {
        let node = &mut nodes(1, durability)[0];
        let (receiver, hook) = (posting(node, "r", json!({})), Receiver::start());
        hook.answer_with(503);
        crate::web_hooks::load(node, &hook.url, "message.publish", "");
        publish(node, 50);
        node.kill();
        hook.answer_with(200);
        node.start();
        gets_all(&receiver, 50);
        (1..=50).for_each(|number| hook.gets(&["200 POST", &format!(r#""payload":"{number}""#)]));
    }
}

#[test]
fn best_effort_outlives_a_stop_and_leaves_no_files() {
    let node = &mut nodes(1, "quorum")[0];
    let receiver = posting(node, "r", json!({"delivery": "best_effort"}));
    publish(node, 50);
    node.stop();
    node.start();
    gets_all(&receiver, 50);
    assert_eq!(node.root.join("data/buffers").read_dir().unwrap().count(), 0);
}

#[test]
fn a_full_buffer_on_disk_refuses_publishers_and_drops_nothing_that_it_took() {
    let node = &cluster_with(1, |node| {
        node.set("mqtt.session_durability", "memory");
        node.set("mqtt.session_quorum_wait", "1s");
    })[0];
    let receiver = posting(node, "r", json!({"max_buffer_bytes": "2KB"}));
    let mut device = node.client("device");
    let mut is_taken = |number: u32| device.publish_with("t", &number.to_string(), 1, false, vec![]) != REFUSED;
    let taken = (1..1_000).take_while(|number| is_taken(*number)).count() as u32;
    assert!((2..100).contains(&taken), "{taken}");
    let mut other = node.client("other");
    other.publish("u", "needs no buffer", 1);
    other.publish("t", "is not acknowledged", 0);
    becomes(json!(1), || metric(node, "r", "dropped"));
    gets_all(&receiver, taken);
    until("there is room again", || is_taken(taken + 1));
    gets_all(&receiver, taken + 1);
}

#[test]
fn the_size_of_a_buffer_follows_the_disk_unless_it_is_in_memory() {
    let node = &nodes(1, "quorum")[0];
    let all =
        [("log", json!({})), ("disk", json!({"buffer_mode": "disk"})), ("memory", json!({"buffer_mode": "memory"}))];
    let _receivers = all.clone().map(|(id, params)| posting(node, id, params));
    let disk = rustix::fs::statvfs(&node.root).unwrap();
    let room = config::queue_room(disk.f_blocks * disk.f_frsize);
    becomes(json!([room, room, 256 << 20]), || all.iter().map(|(id, _)| metric(node, id, "max_bytes")).collect());
}

#[test]
fn records_wait_while_their_resource_is_switched_off() {
    let node = &nodes(1, "quorum")[0];
    let receiver = posting(node, "r", json!({}));
    receiver.answer_with(200);
    data(node, "PUT resources/r", json!({"enabled": false}));
    assert!(get(node, "resources/r")["warnings"].to_string().contains("its publishers wait too"));
    publish(node, 5);
    becomes(json!(5), || metric(node, "r", "queued"));
    assert_eq!(receiver.accepted(), [""; 0]);
    data(node, "PUT resources/r", json!({"enabled": true}));
    assert_eq!(get(node, "resources/r")["warnings"], Value::Null);
    gets_all(&receiver, 5);
}

#[test]
fn a_node_that_leaves_or_drains_hands_its_records_over() {
    let mut nodes = nodes(3, "memory");
    let receivers = [("synced", json!({})), ("memory", json!({"delivery": "best_effort"}))]
        .map(|(id, params)| (id, posting(&nodes[0], id, params)));
    nodes.sort_by_key(|node| node.name.clone());
    publish(&nodes[2], 300);
    let left = nodes[2].ctl(&["cluster", "leave"]).ok().to_owned();
    assert!(!left.contains("did not take them"), "{left}");
    receivers.iter().for_each(|(id, _)| assert_eq!(metric(&nodes[0], id, "queued"), 300));

    nodes[0].ctl(&["rebalance", "start", "--evacuation"]).ok();
    for (id, _) in &receivers {
        becomes(json!([0, 300]), || json!([metric(&nodes[0], id, "queued"), metric(&nodes[1], id, "queued")]));
    }
    nodes[0].kill();
    receivers.iter().for_each(|(_, receiver)| gets_all(receiver, 300));
}

#[test]
fn a_node_stays_in_its_cluster_while_no_other_takes_its_records() {
    let mut nodes = nodes(2, "memory");
    let receiver = posting(&nodes[0], "r", json!({}));
    publish(&nodes[0], 3);
    nodes[1].stop();
    nodes[0].ctl(&["cluster", "leave"]).has("waiting records").fails();
    gets_all(&receiver, 3);
}
