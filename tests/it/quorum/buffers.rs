//! `delivery = at_least_once`: buffers of actions, the web hook and bridges in the Raft log.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;

use super::*;
use crate::client::Level;
use crate::node::is_divided;
use crate::plugins::{change, configure};
use crate::rules::receiver::Receiver;
use crate::rules::{api, becomes, column, data, get};

/// A rule that posts `CLIENT PAYLOAD ID`, with further parameters.
pub(super) fn rule(mut params: Value) -> Value {
    let usual = [("$resource", "web"), ("delivery", "at_least_once"), ("body", "${clientid} ${payload} ${record_id}")];
    usual.into_iter().for_each(|(name, value)| _ = params.as_object_mut().unwrap().entry(name).or_insert(value.into()));
    json!({"id": "r", "rawsql": "SELECT * FROM \"t\" WHERE payload != 'other'", "actions": [{"name": "data_to_webserver", "params": params}]})
}

/// Creates that rule, and a receiver that answers with a status.
pub(super) fn posting(node: &Node, status: u16, params: Value) -> Arc<Receiver> {
    let receiver = Receiver::start();
    receiver.answer_with(status);
    data(node, "POST resources", json!({"id": "web", "type": "web_hook", "config": {"url": receiver.url}}));
    data(node, "POST rules", rule(params));
    receiver
}

fn metrics(node: &Node) -> Vec<Value> {
    api(node, "GET rules/r", Value::Null)["data"]["actions"][0]["metrics"].as_array().cloned().unwrap_or_default()
}

pub(super) fn total(node: &Node, name: &str) -> Value {
    metrics(node).iter().filter_map(|of_node| of_node[name].as_u64()).sum::<u64>().into()
}

/// The payloads of a client that the receiver has taken, once for each id.
pub(super) fn taken(receiver: &Receiver, client: &str) -> Value {
    let mut seen = std::collections::BTreeSet::new();
    let bodies = receiver.accepted().into_iter().filter(|body| body.starts_with(client) && seen.insert(body.clone()));
    bodies.map(|body| Value::from(body.split(' ').nth(1))).collect()
}

pub(super) fn numbers(range: RangeInclusive<u32>) -> Value {
    range.map(|number| number.to_string()).collect()
}

/// The numbers of the listed dead letters of one key. With twelve groups an id also has the number of the group.
pub(super) fn letter_numbers(node: &Node, query: &str) -> Value {
    let ids = column(&get(node, &format!("rules/r/dead_letters{query}")), "id");
    let groups = if is_divided() { 12 } else { 1 };
    ids.as_array().unwrap().iter().map(|id| id.as_u64().unwrap().div_ceil(groups)).collect()
}

#[test]
fn acknowledged_records_arrive_in_order_although_their_sender_dies() {
    let mut nodes = quorum(3);
    let receiver = posting(&nodes[0], 503, json!({}));
    for node in &nodes {
        assert_eq!(node.client(&node.name).publish_burst("t", 1..=50), [0x10; 50]);
    }
    let mut sender = None;
    // Each of the three keys may have its own session group and sender.
    let share = if is_divided() { 50 } else { 150 };
    until("one node reports the backlog of each group", || {
        sender = metrics(&nodes[0]).into_iter().find(|it| it["queued"].as_u64() >= Some(share) && it["retried"] != 0);
        sender.is_some() && total(&nodes[0], "queued") == 150
    });
    nodes.sort_by_key(|node| sender.as_ref().unwrap()["node"] == node.name);
    nodes[2].kill();
    receiver.answer_with(200);
    nodes.iter().for_each(|node| becomes(numbers(1..=50), || taken(&receiver, &node.name)));
    becomes(json!(0), || replica(&nodes[0])["queued"].clone());
    assert_eq!(replica(&nodes[0])["sessions"], 0);
    becomes(json!([]), || api(&nodes[0], "GET clients", Value::Null)["data"].clone());
}

#[test]
fn a_full_buffer_holds_its_publishers_until_it_has_room() {
    let node = &quorum_with(1, |node| node.set("mqtt.session_quorum_wait", "60s"))[0];
    let receiver = posting(node, 503, json!({"max_buffer_bytes": "64KB"}));
    let (mut watcher, mut held) = (node.client("watcher"), node.client("held"));
    node.client("large").publish("t", &"x".repeat(70_000), 1);
    becomes(json!(1), || total(node, "queued"));
    watcher.subscribe("t", 1);
    held.send_publish("t", b"1", 1, false, vec![]);
    // The second PINGREQ arrives when the node has stopped reading.
    (0..2).for_each(|_| held.ping());
    let mut free = node.client("free");
    free.publish("t", "lost", 0);
    becomes(json!(1), || total(node, "dropped"));
    free.publish("t", "other", 1);
    assert_eq!(watcher.lines_until("other"), ["t lost"]);
    receiver.answer_with(200);
    becomes(numbers(1..=1), || taken(&receiver, "held"));
    assert_eq!(watcher.message().text(), "1");
}

#[test]
fn a_buffer_that_stays_full_refuses_messages_until_its_rule_goes() {
    let node = &quorum_with(1, |node| node.set("mqtt.session_quorum_wait", "60s"))[0];
    posting(node, 503, json!({"max_buffer_bytes": "64KB"}));
    let copy = json!({"name": "republish", "params": {"target_topic": "t", "target_qos": 1}});
    data(node, "POST rules", json!({"rawsql": "SELECT * FROM \"copied\"", "actions": [copy]}));
    let (mut client, mut watcher) = (node.client("device"), node.client("watcher"));
    client.publish_with("t", &"x".repeat(70_000), 1, false, vec![]);
    becomes(json!(1), || total(node, "queued"));
    watcher.subscribe("t", 1);
    crate::live::reload(node, "mqtt.session_quorum_wait = 3s");
    let mut old = node.connect("old").level(Level::V311).open();
    old.send_publish("copied", b"2", 1, true, vec![]);
    assert_eq!(client.publish_burst("t", 3..=7), [0x97; 5]);
    old.ping();
    drop(old);
    assert_ne!(api(node, "POST mqtt/publish", json!({"topic": "copied", "payload": "8", "qos": 1}))["code"], 0);
    until("an alarm says why", || has_alarm(node, "messages_refused/buffer_full"));
    assert!(node.retained().iter().all(|line| !line.contains("copied")));
    data(node, "DELETE rules/r", Value::Null);
    client.publish("t", "end", 1);
    assert_eq!(replica(node)["queued"], 1);
    data(node, "DELETE resources/web?yes=true", Value::Null);
    assert_eq!(replica(node)["queued"], 0);
    assert_eq!(watcher.lines_until("end"), [""; 0]);
}

#[test]
fn a_publisher_of_mqtt_3_waits_at_a_full_buffer_and_still_receives() {
    for durability in ["quorum", "memory"] {
        let node = &crate::node::cluster_with(1, |node| {
            node.set("mqtt.session_durability", durability);
            node.set("mqtt.session_quorum_wait", "1s");
        })[0];
        let receiver = posting(node, 503, json!({"max_buffer_bytes": "2KB"}));
        let mut new = node.client("new");
        until("the buffer is full", || new.publish_with("t", &"x".repeat(500), 1, false, vec![]) == 0x97);
        let mut old = node.connect("old").level(Level::V311).open();
        old.subscribe("commands", 2);
        (1..=3).for_each(|number| _ = old.send_publish("t", number.to_string().as_bytes(), 1, false, vec![]));
        // The refusal takes as long as a message may wait.
        for _ in 0..2 {
            assert_eq!(node.client("later").publish_with("t", "x", 1, false, vec![]), 0x97);
            new.publish("commands", "open", 2);
            assert_eq!(old.message().text(), "open");
            old.subscribe("news", 1);
        }
        receiver.answer_with(200);
        becomes(numbers(1..=3), || taken(&receiver, "old"));
    }
}

#[test]
fn a_publisher_of_mqtt_3_waits_at_a_full_queue_behind_a_republish() {
    let node = &quorum_with(1, |node| {
        node.set("zone.external.max_mqueue_len", "2");
        node.set("zone.external.mqueue_overflow", "refuse");
    })[0];
    let copy = json!({"name": "republish", "params": {"target_topic": "t", "target_qos": 1}});
    data(node, "POST rules", json!({"rawsql": "SELECT * FROM \"in\" WHERE payload != 'other'", "actions": [copy]}));
    absent(node, "backend", "t", 1);
    let mut old = node.connect("old").level(Level::V311).open();
    ["1", "2"].into_iter().for_each(|payload| old.publish("in", payload, 1));
    until("the alarm has the count", || {
        has_alarm(node, "(\"backend\" 2/2 messages). A full queue holds its publishers back.")
    });
    old.publish("in", "other", 1);
    ["3", "4"].into_iter().for_each(|payload| _ = old.send_publish("in", payload.as_bytes(), 1, false, vec![]));
    old.subscribe("news", 1);
    assert_eq!(node.client("new").publish_with("in", "5", 1, false, vec![]), 0x97);
    assert_eq!(replica(node)["queued"], 2);
    let mut backend = resumed(node, "backend");
    assert_eq!([(); 4].map(|()| backend.message().text().to_owned()), ["1", "2", "3", "4"]);
}

#[test]
fn dead_letters_outlive_a_crash_and_are_sent_again_after_a_correction() {
    let node = &mut quorum(1)[0];
    let receiver = posting(node, 422, json!({"headers": {"x-note": "${payload}"}}));
    ["1", "two\nlines"].into_iter().for_each(|payload| node.client("device").publish("t", payload, 2));
    becomes(json!(2), || total(node, "dead_letters"));
    node.kill();
    node.start();
    becomes(json!(2), || total(node, "dead_letters"));
    let letters = get(node, "rules/r/dead_letters").to_string();
    assert!(["422", "device 1", "control character", "lines"].iter().all(|text| letters.contains(text)), "{letters}");
    receiver.answer_with(200);
    data(node, "PUT rules/r", rule(json!({})));
    assert_eq!(data(node, "POST rules/r/dead_letters/resend", Value::Null)["count"], 2);
    becomes(json!(["1", "two\nlines"]), || taken(&receiver, "device"));
    becomes(json!(0), || total(node, "dead_letters"));

    receiver.answer_with(422);
    publish(node, 1..=1);
    becomes(json!(1), || total(node, "dead_letters"));
    assert_eq!(data(node, "DELETE rules/r/dead_letters?yes=true", Value::Null)["count"], 1);
    becomes(json!(0), || replica(node)["queued"].clone());
}

#[test]
fn expired_records_become_dead_letters_that_can_all_be_read() {
    let node = &quorum(1)[0];
    posting(node, 500, json!({"request_ttl": "1ms"}));
    let mut client = node.client("device");
    (0..50).for_each(|_| client.publish("t", &"x".repeat(50_000), 1));
    becomes(json!(50), || total(node, "dead_letters"));
    assert_eq!(letter_numbers(node, ""), (1..=50).rev().collect::<Value>());
    assert_eq!(letter_numbers(node, "?_page=2&_limit=48"), json!([2, 1]));
}

#[test]
fn an_edit_deletes_no_backlog_by_a_guess() {
    let node = &quorum(1)[0];
    posting(node, 503, json!({}));
    let put = |all: &[Value]| {
        let actions: Vec<_> = all.iter().map(|params| rule(params.clone())["actions"][0].take()).collect();
        api(node, "PUT rules/r", json!({"actions": actions}))["code"].take()
    };
    assert_eq!(put(&[json!({"delivery": "best_effort"}), json!({"path": "/a"}), json!({"path": "/b"})]), 0);
    publish(node, 1..=5);
    assert_eq!(put(&[json!({"path": "/b", "batch_size": 7})]), 400);
    assert_eq!(put(&[json!({"path": "/b", "batch_size": 7}), json!({"path": "/a"})]), 0);
    assert_eq!(replica(node)["queued"], 10);
}

#[test]
fn the_backlog_outlives_a_node_that_leaves_and_a_change_to_best_effort() {
    let mut nodes = quorum(2);
    let receiver = posting(&nodes[0], 503, json!({}));
    publish(&nodes[1], 1..=20);
    nodes[1].ctl(&["cluster", "leave"]).ok();
    is_healthy(&nodes[..1]);
    data(&nodes[0], "PUT rules/r", rule(json!({"delivery": "best_effort"})));
    nodes[0].stop();
    receiver.answer_with(200);
    nodes[0].start();
    becomes(numbers(1..=20), || taken(&receiver, "publisher"));
}

#[test]
fn a_node_that_was_down_has_the_rule_before_it_admits_clients() {
    let mut nodes = quorum(3);
    nodes[2].stop();
    nodes[0].sees(&[&nodes[0], &nodes[1]], &[&nodes[2]]);
    let receiver = posting(&nodes[0], 200, json!({}));
    publish(nodes[2].start(), 1..=3);
    becomes(numbers(1..=3), || taken(&receiver, "publisher"));
}

#[test]
fn a_node_that_joins_runs_the_rule_for_its_first_client() {
    let (first, mut second) = (quorum(1), Node::new());
    let receiver = posting(&first[0], 200, json!({}));
    // Many rules take a while to start.
    for number in 0..20 {
        let words = Vec::from_iter((0..500).map(|word| format!("payload.a{word} as a{word}"))).join(", ");
        data(&first[0], "POST rules", json!({"rawsql": format!("SELECT {words} FROM \"u/{number}\""), "actions": []}));
    }
    replicating(&second);
    second.start();
    let mut evicted = second.client("evicted");
    std::thread::scope(|scope| {
        scope.spawn(|| second.join(&first[0]));
        evicted.ended();
        let mut admitted = None;
        until("the node admits a client", || {
            admitted = second.connect("first").attempt();
            admitted.is_some()
        });
        admitted.unwrap().publish("t", "1", 1);
    });
    becomes(numbers(1..=1), || taken(&receiver, "first"));
}

#[test]
fn a_rule_that_is_switched_off_says_that_its_promise_ends() {
    let node = &quorum(1)[0];
    posting(node, 200, json!({}));
    node.ctl(&["rules", "update", "r", "-e", "false"]).has("new messages are acknowledged").ok();
    let warnings = |change: Value| data(node, "PUT rules/r", change)["warnings"].to_string();
    assert!(warnings(json!({"enabled": false})).contains("at_least_once does not hold"));
    assert_eq!(warnings(json!({"enabled": true})), "[]");
}

#[test]
fn without_a_quorum_no_message_of_the_rule_is_acknowledged() {
    let mut nodes = quorum_with(2, |node| node.set("mqtt.session_quorum_wait", "1s"));
    posting(&nodes[0], 200, json!({}));
    let mut client = nodes[0].client("device");
    nodes[1].kill();
    assert_eq!(client.publish_with("t", "1", 1, false, vec![]), 0x97);
    client.publish("t", "other", 1);
}

fn set_web_hook(node: &Node, url: &str) {
    let lines = [
        &format!("url = {url}"),
        "delivery = at_least_once",
        r#"rule.message.publish.1 = {"action": "on_message_publish"}"#,
    ];
    configure(node, "emqx_web_hook", &lines.map(|line| format!("web.hook.{line}\n")).concat());
}

#[test]
fn a_node_that_reaches_the_sink_takes_over_from_one_that_does_not() {
    let (receiver, nodes) = (Receiver::start(), quorum(2));
    set_web_hook(&nodes[0], &format!("http://127.0.0.1:{}", nodes[0].port(6)));
    change(&nodes[0], "load", "emqx_web_hook").ok();
    publish(&nodes[0], 1..=1);
    until("the first node has the lease", || {
        get(&nodes[0], "web_hook").as_array().unwrap().iter().any(|it| it["retried"] != 0)
    });
    set_web_hook(&nodes[1], &receiver.url);
    change(&nodes[1], "load", "emqx_web_hook").ok();
    crate::node::until_within(Duration::from_secs(60), "the second one sends", || !receiver.accepted().is_empty());
}

#[test]
fn the_web_hook_and_a_bridge_send_what_a_dead_node_has_acknowledged() {
    let (receiver, mut far) = (Receiver::start(), Node::new());
    receiver.answer_with(503);
    replicating(&far);
    absent(far.start(), "reader", "t", 1);
    far.stop();
    let mut nodes = quorum_with(3, |node| {
        set_web_hook(node, &receiver.url);
        let address = format!("address = {}", far.mqtt());
        let lines =
            [&address, "forwards = t", "start_type = auto", "delivery = at_least_once", "reconnect_interval = 200ms"];
        configure(node, "emqx_bridge_mqtt", &lines.map(|line| format!("bridge.mqtt.far.{line}\n")).concat());
        std::fs::write(node.root.join("data/loaded_plugins"), "{emqx_web_hook, true}.\n{emqx_bridge_mqtt, true}.\n")
            .unwrap();
    });
    publish(&nodes[0], 1..=10);
    nodes[0].kill();
    receiver.answer_with(200);
    let (mut reader, mut first_copies) = (resumed(far.start(), "reader"), Vec::new());
    becomes(numbers(1..=10), || {
        let next = reader.message_within(Duration::from_millis(100)).map(|message| message.text());
        first_copies.extend(next.filter(|text| !first_copies.contains(text)));
        json!(first_copies)
    });
    (1..=10).for_each(|number| receiver.gets(&["200 POST", &format!(r#""payload":"{number}""#), "record_id"]));
}

fn set_bridge(node: &Node, address: std::net::SocketAddr) {
    let lines = [&format!("address = {address}"), "forwards = t", "delivery = at_least_once"];
    configure(node, "emqx_bridge_mqtt", &lines.map(|line| format!("bridge.mqtt.far.{line}\n")).concat());
    change(node, "load", "emqx_bridge_mqtt").ok();
}

#[test]
fn another_node_takes_over_the_buffer_of_a_stopped_bridge_at_once() {
    let (nodes, mut far) = (quorum(2), Node::new());
    let mut reader = far.start().client("reader");
    reader.subscribe("t", 1);
    set_bridge(&nodes[0], far.mqtt());
    publish(&nodes[0], 1..=1);
    assert_eq!(reader.message().text(), "1");
    set_bridge(&nodes[1], far.mqtt());
    nodes[0].ctl(&["bridges", "stop", "far"]).ok();
    publish(&nodes[0], 2..=2);
    // A sink that merely fails keeps the lease for 10 s.
    while reader.message_within(Duration::from_secs(9)).expect("the second node sends").text() != "2" {}
}

#[test]
fn a_command_deletes_the_buffer_of_a_removed_bridge_or_web_hook() {
    let nodes = quorum(2);
    let closed = std::net::SocketAddr::from(([127, 0, 0, 1], nodes[0].port(6)));
    set_bridge(&nodes[0], closed);
    set_web_hook(&nodes[0], &format!("http://{closed}"));
    change(&nodes[0], "load", "emqx_web_hook").ok();
    publish(&nodes[0], 1..=3);
    let delete = |name: &str| nodes[1].ctl(&["buffers", "delete", name, "--yes"]);
    for name in ["bridge:far", "web_hook"] {
        delete(name).has("still uses").has(&nodes[0].name).fails();
    }
    delete("r/a").has("rule").fails();

    configure(&nodes[0], "emqx_bridge_mqtt", "");
    change(&nodes[0], "reload", "emqx_bridge_mqtt").has("stops sending, with waiting records: 3").fails();
    nodes[0].ctl(&["plugins", "reload", "emqx_bridge_mqtt", "--yes"]).ok();
    nodes[1].ctl(&["buffers", "delete", "bridge:far"]).has("3 records of the buffer bridge:far are deleted").fails();
    assert_eq!(delete("bridge:far").ok(), "Records deleted: 3");
    becomes(json!(3), || replica(&nodes[0])["queued"].clone());
    nodes[0].ctl(&["plugins", "unload", "emqx_web_hook", "--yes"]).ok();
    assert_eq!(delete("web_hook").ok(), "Records deleted: 3");
    becomes(json!(0), || replica(&nodes[0])["queued"].clone());

    let receiver = Receiver::start();
    set_web_hook(&nodes[0], &receiver.url);
    change(&nodes[0], "load", "emqx_web_hook").ok();
    publish(&nodes[0], 4..=4);
    receiver.gets(&["200 POST", r#""payload":"4""#]);
    assert_eq!(receiver.accepted().len(), 1);
}
