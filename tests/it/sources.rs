//! The sources `mqtt_subscriber` and `cluster_link`, with FlockMQ and Mosquitto as the other side.

use std::fs;
use std::time::Duration;

use serde_json::{Value, json};

use crate::bridges::{far, mosquitto, subscribed};
use crate::client::{Client, Publish, prop};
use crate::disk::with_failing_syncs;
use crate::node::{Node, cluster_with};
use crate::process::wait_for;
use crate::rules::{api, becomes, column, data, get, started};
use crate::sinks::example::Example;

/// Publishes until a message arrives, so the filter is in force on the whole way.
fn flows(from: &mut Client, topic: &str, to: &mut Client) {
    let probe = format!("probe {:?}", std::time::Instant::now());
    wait_for(&format!("a message to {topic}"), || {
        from.publish(topic, &probe, 1);
        std::iter::from_fn(|| to.message_within(Duration::from_millis(100))).any(|it| it.text() == probe)
    });
}

/// The next message that is not one of [`flows`].
fn next(client: &mut Client) -> Publish {
    let mut all = std::iter::from_fn(|| client.message_within(Duration::from_secs(30)));
    all.find(|message| !message.text().starts_with("probe")).expect("a message")
}

/// All sides publish in turn, each text twice. A copy of one message would arrive before one of the next.
fn each_arrives_once(sides: &mut [Client], topic: &str) {
    for number in 0..18 {
        let text = (number / 2).to_string();
        sides[number / 2 % sides.len()].publish(topic, &text, (number / 6) as u8);
        sides.iter_mut().for_each(|side| assert_eq!(next(side).text(), text));
    }
}

fn source(node: &Node, id: &str) -> Value {
    get(node, &format!("resource_status/{id}"))["source"].take()
}

fn link(node: &Node, id: &str, name: &str, to: &Node) {
    let config = json!({"address": to.mqtt().to_string(), "name": name, "topics": "fleet/#", "linger": "1s"});
    data(node, "POST resources", json!({"id": id, "type": "cluster_link", "config": config}));
}

/// The filters of a link at the other cluster.
fn filters(other: &Node, name: &str) -> Value {
    let mut all = column(&get(other, &format!("subscriptions/flockmq-link:{name}")), "topic");
    all.as_array_mut().unwrap().sort_by_key(Value::to_string);
    all
}

#[test]
fn a_subscriber_acknowledges_only_stored_messages_and_drops_removed_filters() {
    let mut node = Node::new();
    node.set("node.shards", "2");
    node.set("mqtt.session_durability", "local");
    let (disk_fails, broker) = (with_failing_syncs(&mut node), mosquitto(&node, ""));
    let address = format!("127.0.0.1:{}", node.port(6));
    Example::of("../sources").with("plant.example.com:1883", &address).run(node.start());
    let (mut there, mut here) = (far(&node, "there").open(), subscribed(node.connect("here"), "plant/#"));
    ["sensors/1", "door/alarm"].into_iter().for_each(|topic| flows(&mut there, topic, &mut here));
    for text in ["same", "same", "other"] {
        there.publish("sensors/alarm", text, 1);
        assert_eq!(next(&mut here).text(), text);
    }

    // A message arrives before its receipt. A receipt that met the failing disk would hold back the next message.
    becomes(json!(0), || source(&node, "resource:plant")["waiting"].take());
    subscribed(node.connect("archive").expiry(600), "plant/sensors/2").close();
    fs::write(&disk_fails, "").unwrap();
    there.publish("sensors/2", "precious", 1);
    assert_eq!(next(&mut here).text(), "precious");
    assert_eq!(source(&node, "resource:plant")["waiting"], 1);
    node.kill();
    fs::remove_file(&disk_fails).unwrap();
    node.start();
    wait_for("the repetition", || source(&node, "resource:plant")["published"].as_u64() > Some(0));
    assert_eq!(next(&mut node.connect("archive").expiry(600).open()).text(), "precious");

    let config = json!({"address": address, "clientid": "head-office", "proto_ver": "mqttv4", "subscription_opts": [{"topic": "new"}]});
    data(&node, "POST resources?test=true", json!({"type": "mqtt_subscriber", "config": config}));
    data(&node, "PUT resources/resource:plant", json!({"config": config}));
    let mut here = subscribed(node.connect("here"), "new");
    flows(&mut there, "new", here.subscribe("sensors/3", 1));
    ["sensors/3", "new"].into_iter().for_each(|topic| there.publish(topic, "x", 1));
    assert_eq!(next(&mut here).topic, "new");

    for (kind, mut config, error) in [
        ("mqtt_subscriber", json!({"subscription_opts": []}), "has no topic"),
        ("mqtt_subscriber", json!({"subscription_opts": [{"topic": "a#"}]}), "is no topic filter"),
        ("mqtt_subscriber", json!({"subscription_opts": [{"topic": "a"}], "clientid": "${node}"}), "one session"),
        ("cluster_link", json!({"name": "a/b", "topics": "#"}), "name must"),
        ("cluster_link", json!({"name": "a", "topics": "#", "session_expiry": 0}), "at least 1m"),
    ] {
        config["address"] = json!(address);
        let answer = api(&node, "POST resources", json!({"type": kind, "config": config}));
        assert!(answer.to_string().contains(error), "{answer}");
    }
    drop(broker);
    wait_for("the alarm", || get(&node, "alarms/activated").to_string().contains("resource:plant/down"));
}

#[test]
fn three_linked_clusters_get_each_message_once_and_release_their_filters() {
    let nodes = ["quorum", "local", "memory"].map(|durability| {
        let mut node = Node::new();
        node.set("mqtt.session_durability", durability);
        node.start();
        node
    });
    let pairs = [(0, 1), (0, 2), (1, 0), (1, 2), (2, 0), (2, 1)];
    pairs.iter().for_each(|&(at, to)| link(&nodes[at], &format!("to-{to}"), &at.to_string(), &nodes[to]));
    let mut sides = nodes.each_ref().map(|node| subscribed(node.connect("side"), "fleet/+/x"));
    let mut workers = nodes.each_ref().map(|node| subscribed(node.connect("worker"), "$share/g/+/7/#"));
    for (at, to) in pairs {
        flows(&mut nodes[to].client("prober"), "fleet/1/x", &mut sides[at]);
        flows(&mut nodes[to].client("prober"), "fleet/7/y", &mut workers[at]);
        assert_eq!(filters(&nodes[to], &at.to_string()), json!(["fleet/+/x", "fleet/7/#"]));
    }
    let rule = json!({"id": "count", "rawsql": "SELECT * FROM \"fleet/7/x\"", "actions": [{"name": "do_nothing"}]});
    data(&nodes[0], "POST rules", rule);
    each_arrives_once(&mut sides, "fleet/7/x");
    assert_eq!(get(&nodes[0], "rules/count")["metrics"][0]["matched"], 6);
    drop((sides, workers));
    pairs.iter().for_each(|&(at, to)| becomes(json!([]), || filters(&nodes[to], &at.to_string())));
}

#[test]
fn a_link_serves_offline_sessions_and_keeps_the_newer_retained_message() {
    let (east, west) = (started(), started());
    let (mut here, mut there) = (east.client("here"), west.client("there"));
    here.retain("fleet/b", "old");
    there.retain("fleet/a", "old");
    subscribed(east.connect("pump").expiry(600), "alerts/pump").close();
    Example::of("../cluster-links").with("west.example.com:1883", &west.mqtt().to_string()).run(&east);
    there.retain("alerts/pump", "while away");
    wait_for("the copy", || east.retained().contains(&"alerts/pump".into()));
    assert_eq!(next(&mut east.connect("pump").expiry(600).open()).text(), "while away");

    here.retain("fleet/a", "new");
    there.retain("fleet/b", "new");
    here.subscribe("fleet/+", 1);
    let received = [(); 3].map(|()| next(&mut here));
    assert_eq!(received.each_ref().map(Publish::line), ["fleet/a new", "fleet/b old", "fleet/b new"]);
    assert!(received[2].props.is_empty());
    there.retain("fleet/b", "");
    wait_for("the deletion", || east.retained() == ["alerts/pump", "fleet/a"]);

    data(&east, "DELETE resources/resource:west", Value::Null);
    becomes(json!(60), || get(&west, "clients/flockmq-link:east")[0]["expiry_interval"].take());
}

#[test]
fn another_node_resumes_a_link_and_removes_the_filters_of_the_dead_one() {
    let (mut nodes, west) = (cluster_with(2, |node| node.set("mqtt.session_durability", "memory")), started());
    link(&nodes[0], "west", "east", &west);
    let mut there = west.client("there");
    let mut readers = [0, 1].map(|at| subscribed(nodes[at].connect(&format!("r{at}")), &format!("fleet/{at}/+")));
    (0..2).for_each(|at| flows(&mut there, &format!("fleet/{at}/x"), &mut readers[at]));
    let mut are_active = [false; 2];
    wait_for("one active node", || {
        are_active = [0, 1].map(|at| source(&nodes[at], "west")["is_active"] == true);
        are_active[0] != are_active[1]
    });
    let (dead, heir) = if are_active[0] { (0, 1) } else { (1, 0) };
    nodes[dead].kill();
    there.publish_burst(&format!("fleet/{heir}/x"), 1..=20);
    (1..=20).for_each(|number| assert_eq!(next(&mut readers[heir]).text(), number.to_string()));
    becomes(json!([format!("fleet/{heir}/+")]), || {
        there.publish(&format!("fleet/{dead}/x"), "unwanted", 1);
        filters(&west, "east")
    });
}

#[test]
fn a_fleet_on_two_brokers_exchanges_messages_as_the_guide_for_moving_says() {
    let node = started();
    let (_old, address) = (mosquitto(&node, ""), format!("127.0.0.1:{}", node.port(6)));
    Example::below("../migration", "Device by device").with("old.example.com:1883", &address).run(&node);
    let [mut moved, mut old] = [node.connect("moved"), far(&node, "old")].map(|side| subscribed(side, "plant/#"));
    flows(&mut old, "plant/x", &mut moved);
    let mut sides = [moved, old];
    each_arrives_once(&mut sides, "plant/x");

    let unit = (prop::USER, prop::pair("unit", "bar"));
    sides[0].publish_with("plant/ask", "level?", 1, true, vec![unit.clone()]);
    let [_, request] = sides.each_mut().map(next);
    assert!(request.props.contains(&unit) && next(&mut subscribed(far(&node, "late"), "plant/ask")).retain);
    sides[1].publish_with("plant/answer", "7", 1, false, request.props);
    assert_eq!(next(&mut sides[0]).line(), "plant/answer 7");
}
