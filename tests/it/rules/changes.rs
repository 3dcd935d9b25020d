//! Changes of a resource while rules use it.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::{Value, json};

use super::receiver::Receiver;
use super::{api, becomes, data, get, republish_to, started};
use crate::node::{Node, cluster, until};
use crate::quorum::is_healthy;

/// The rules of the first test: their names, and the parameters that choose their buffers.
const BUFFERS: [(&str, &str, &str); 3] =
    [("memory", "buffer_mode", "memory"), ("disk", "buffer_mode", "disk"), ("log", "delivery", "at_least_once")];

/// Publishes until it is told to stop. Returns the records that the acknowledged messages have caused.
fn publish(node: &Node, is_done: &AtomicBool) -> Vec<String> {
    let (mut client, mut records) = (node.client(&node.name), Vec::new());
    // The limit ends this thread if the test has failed.
    for number in (0..3_000).take_while(|_| !is_done.load(Ordering::Relaxed)) {
        client.publish("t", &number.to_string(), 1);
        records.extend(BUFFERS.map(|(rule, ..)| format!("{rule} {} {number}", node.name)));
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
    records
}

fn has_retried(node: &Node, rule: &str) -> bool {
    let metrics = get(node, &format!("rules/{rule}"))["actions"][0]["metrics"].take();
    metrics.as_array().unwrap().iter().any(|of_node| of_node["retried"] != 0)
}

#[test]
fn each_kind_of_buffer_keeps_its_records_on_all_nodes_while_the_resource_changes() {
    let nodes = cluster(3);
    is_healthy(&nodes);
    let receivers = [Receiver::start(), Receiver::start(), Receiver::start()];
    receivers[0].answer_with(503);
    data(&nodes[0], "POST resources", json!({"id": "web", "type": "web_hook", "config": {"url": receivers[0].url}}));
    for (rule, name, value) in BUFFERS {
        let params = json!({"$resource": "web", "body": format!("{rule} ${{clientid}} ${{payload}}"), name: value});
        let actions = json!([{"name": "data_to_webserver", "params": params}]);
        data(&nodes[0], "POST rules", json!({"id": rule, "rawsql": "SELECT * FROM \"t\"", "actions": actions}));
    }
    let is_done = &AtomicBool::new(false);
    let gets_from_all = |receiver: &Receiver| {
        for node in &nodes {
            BUFFERS.iter().for_each(|(rule, ..)| receiver.gets(&[&format!("{rule} {} ", node.name)]));
        }
    };
    let acknowledged: BTreeSet<String> = std::thread::scope(|scope| {
        let publishers = Vec::from_iter(nodes.iter().map(|node| scope.spawn(move || publish(node, is_done))));
        until("records wait in each buffer", || BUFFERS.iter().all(|(rule, ..)| has_retried(&nodes[0], rule)));
        let config = json!({"url": receivers[1].url, "pool_size": 2}).to_string();
        nodes[1].ctl(&["resources", "update", "web", "-c", &config]).ok();
        gets_from_all(&receivers[1]);
        data(&nodes[2], "PUT resources/web", json!({"config": {"url": receivers[2].url}}));
        gets_from_all(&receivers[2]);
        is_done.store(true, Ordering::Relaxed);
        publishers.into_iter().flat_map(|publisher| publisher.join().unwrap()).collect()
    });
    becomes(json!([]), || {
        let arrived: BTreeSet<String> = receivers.iter().flat_map(|receiver| receiver.accepted()).collect();
        acknowledged.difference(&arrived).cloned().collect()
    });
}

#[test]
fn a_node_that_was_down_during_a_change_sends_its_records_to_the_new_address() {
    let mut nodes = cluster(3);
    is_healthy(&nodes);
    let [old, new] = [Receiver::start(), Receiver::start()];
    old.answer_with(503);
    data(&nodes[0], "POST resources", json!({"id": "web", "type": "web_hook", "config": {"url": old.url}}));
    let params = json!({"$resource": "web", "body": "${payload}", "buffer_mode": "disk"});
    let actions = json!([{"name": "data_to_webserver", "params": params}]);
    data(&nodes[0], "POST rules", json!({"id": "r", "rawsql": "SELECT * FROM \"t\"", "actions": actions}));
    nodes[2].client("device").publish("t", "waiting", 1);
    until("the record waits", || has_retried(&nodes[0], "r"));
    nodes[2].stop();
    data(&nodes[0], "PUT resources/web", json!({"config": {"url": new.url}}));
    old.answer_with(200);
    nodes[2].start();
    new.gets(&["waiting"]);
    assert_eq!(old.accepted(), [""; 0]);
}

#[test]
fn a_change_that_an_action_cannot_follow_is_refused_with_the_cause() {
    let node = started();
    let config = |version| json!({"address": format!("127.0.0.1:{}", node.port(6)), "proto_ver": version});
    data(&node, "POST resources", json!({"id": "far", "type": "bridge_mqtt", "config": config("mqttv5")}));
    let mut action = republish_to("copy");
    action["fallbacks"] = json!([{"name": "data_to_mqtt_broker", "params": {"$resource": "far", "linked": true}}]);
    data(&node, "POST rules", json!({"id": "r", "rawsql": "SELECT * FROM \"t\"", "actions": [action]}));

    let cause = "rule r: data_to_mqtt_broker: linked needs a resource with proto_ver mqttv5";
    let change: Value = json!({"config": config("mqttv4")});
    for request in ["PUT resources/far", "PUT resources/far?test=true"] {
        let answer = api(&node, request, change.clone());
        assert!(answer["code"] != 0 && answer.to_string().contains(cause), "{answer}");
    }
    node.ctl(&["resources", "update", "far", "-c", &change["config"].to_string()]).has(cause).fails();
    assert_eq!(get(&node, "resources")[0]["config"]["proto_ver"], "mqttv5");

    data(&node, "PUT rules/r", json!({"enabled": false}));
    data(&node, "PUT resources/far", change);
    assert!(api(&node, "PUT rules/r", json!({"enabled": true})).to_string().contains("linked needs"));
}
