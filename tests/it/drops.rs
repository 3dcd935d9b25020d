//! Dropped and refused messages have an alarm and a log line with the reason and the client.

use serde_json::{Value, json};

use crate::client::{Client, prop};
use crate::health::{has_metric, reports};
use crate::node::{Node, cluster_with, sessions_of_4_4, until};

fn node_with(settings: &[(&str, &str)]) -> Node {
    let mut node = Node::new();
    for (key, value) in settings {
        node.env(&format!("EMQX_{}", key.replace('.', "__").to_uppercase()), value);
    }
    node.start();
    node
}

/// The active alarms about messages.
fn alarms(node: &Node) -> Vec<Value> {
    let all = node.json(&["alarms", "list"])[0]["alarms"].as_array().cloned().unwrap();
    all.into_iter().filter(|alarm| alarm["name"].as_str().unwrap().starts_with("messages_")).collect()
}

/// Waits until an alarm and the log name a client. Returns the details of the alarm.
pub fn names(node: &Node, alarm: &str, client: &str) -> Value {
    let details = || alarms(node).iter().find(|one| one["name"] == alarm).map(|one| one["details"].clone());
    until(&format!("{alarm} names {client}"), || details().is_some_and(|it| it["clients"][0]["clientid"] == client));
    let (reason, quoted) = (format!("reason={}", alarm.rsplit('/').next().unwrap()), format!("{client:?}"));
    until("the log says so", || node.console().lines().any(|line| line.contains(&reason) && line.contains(&quoted)));
    details().unwrap()
}

/// A subscriber that acknowledges nothing, so that all messages but the first wait in its queue.
fn slow(node: &Node, id: &str, expiry: u32) -> Client {
    let mut client = node.connect(id).expiry(expiry).prop(prop::RECEIVE_MAX, prop::u16(1)).open();
    client.acknowledge_by_hand();
    client.subscribe("t", 1);
    client
}

#[test]
fn many_full_queues_make_one_alarm_that_stays_current_and_ends_by_itself() {
    let nodes = cluster_with(2, |node| node.set("zone.external.max_mqueue_len", "5"));
    let node = &nodes[0];
    let mut worst = slow(node, "<b>\"slow\"", 0);
    worst.subscribe("more", 1);
    let _others: Vec<Client> = (0..50).map(|n| slow(node, &format!("device-{n}"), 0)).collect();
    let mut publisher = node.client("publisher");
    publisher.publish_burst("t", 1..=10);
    until("the first drops are counted", || alarms(node).iter().any(|one| one["details"]["count"] == 51 * 4));
    publisher.publish_burst("more", 1..=100);
    until("the count is current", || alarms(node)[0]["details"]["count"] == 304);
    assert_eq!(alarms(node)[0]["details"]["clients"][0]["clientid"], "<b>\"slow\"");
    assert_eq!(alarms(node).len(), 1);
    assert!(has_metric(node, "emqx_messages_undelivered{reason=\"queue_full\"} 304"));
    reports(&nodes[1], node, "messages_dropped/queue_full");
    until("the log has the client", || node.console().contains(r#""<b>\"slow\"" ("#));
    let history = || node.ctl(&["alarms", "history"]).out;
    // The quiet time is longer than the limit of one wait.
    for seconds in [7, 14] {
        until("time passes", || alarms(node).iter().all(|one| one["duration"].as_u64() > Some(seconds * 1_000_000)));
    }
    until("the alarm is in the history", || history().contains("304 messages dropped"));
    assert!(node.console().matches("reason=queue_full").count() <= 3, "{}", node.console());
    nodes[1].ctl(&["cluster", "doctor"]).ok();
}

#[test]
fn the_queues_of_replicated_sessions_report_their_drops_once() {
    let node = &node_with(&[("mqtt.session_durability", "quorum"), ("zone.external.max_mqueue_len", "5")]);
    let mut absent = node.connect("absent").expiry(600).open();
    absent.subscribe("away", 1);
    absent.close();
    until("it has left", || node.ctl(&["clients", "show", "absent"]).out.contains("connected=false"));
    let mut publisher = node.client("publisher");
    publisher.publish_burst("away", 1..=25);
    names(node, "messages_dropped/queue_full", "absent");
    let _connected = slow(node, "connected", 600);
    publisher.publish_burst("t", 1..=10);
    let wanted = json!([{"clientid": "absent", "count": 20}, {"clientid": "connected", "count": 4}]);
    until("both are named", || alarms(node)[0]["details"]["clients"] == wanted);
}

#[test]
fn a_stop_reports_the_queues_in_memory_and_what_waits_for_a_silent_node() {
    let mut nodes = cluster_with(2, sessions_of_4_4);
    for (node, id, filter) in [(0, "near", "a"), (1, "far", "b"), (1, "member", "$share/g/c")] {
        nodes[node].connect(id).expiry(600).open().subscribe(filter, 1);
    }
    nodes[1].signal("STOP");
    nodes[0].sees(&[&nodes[0]], &[&nodes[1]]);
    let mut publisher = nodes[0].client("publisher");
    for (topic, count) in [("a", 100), ("b", 20), ("c", 3)] {
        publisher.publish_burst(topic, 1..=count);
    }
    nodes[0].stop();
    let said = format!(r#""near" (100), {:?} (20), "$share/g/c" (3)"#, nodes[1].name);
    assert!(nodes[0].console().contains(&said), "{}", nodes[0].console());
    nodes[1].signal("CONT");
    nodes[0].start();
    nodes[0].ctl(&["alarms", "history"]).has("123 messages dropped from memory");
}

#[test]
fn messages_that_a_subscriber_cannot_take_are_reported() {
    let node = &node_with(&[("mqtt.session_durability", "memory"), ("zone.external.force_shutdown_policy", "20|0MB")]);
    let mut publisher = node.client("publisher");
    let mut small = node.connect("small").prop(prop::PACKET_SIZE_MAX, prop::u32(200)).open();
    small.subscribe("large", 1);
    publisher.publish("large", &"x".repeat(300), 1);
    assert_eq!(names(node, "messages_dropped/too_large", "small")["count"], 1);

    let _ended = slow(node, "ended", 600);
    (0..22).for_each(|_| publisher.publish("t", "x", 1));
    assert_eq!(names(node, "messages_dropped/force_shutdown", "ended")["count"], 22);

    let mut lazy = node.client("lazy");
    lazy.subscribe("stream", 0);
    (0..60).for_each(|_| publisher.publish("stream", &"x".repeat(500_000), 1));
    names(node, "messages_dropped/slow_reader", "lazy");
}

#[test]
fn messages_beyond_a_limit_are_reported_with_their_publisher() {
    let node = &node_with(&[
        ("zone.external.quota.conn_messages_routing", "3,1h"),
        ("zone.external.max_packet_size", "1KB"),
        ("retainer.max_payload_size", "10"),
        ("module.delayed.max_delayed_messages", "1"),
    ]);
    let publish = |client: &mut Client, topic: &str| client.publish_with(topic, "x", 1, false, vec![]);
    let mut greedy = node.client("greedy");
    assert_eq!([(); 5].map(|()| publish(&mut greedy, "t"))[3..], [0x97, 0x97]);
    until("both are counted", || names(node, "messages_refused/quota", "greedy")["count"] == 2);
    assert_eq!(node.client("keeper").publish_with("t", "more than ten bytes", 1, true, vec![]), 0x97);
    assert_eq!(names(node, "messages_refused/retained", "keeper")["count"], 1, "$SYS does not count");
    let mut planner = node.client("planner");
    assert_eq!(["$delayed/60/t", "$delayed/60/t", "$delayed/x/t"].map(|to| publish(&mut planner, to)), [0, 0x97, 0x90]);
    names(node, "messages_refused/delayed", "planner");
    names(node, "messages_refused/invalid_topic", "planner");
    let mut bulky = node.client("bulky");
    bulky.send_publish("t", &[0; 2_000], 0, false, vec![]);
    names(node, "messages_refused/max_packet_size", "bulky");
}

#[test]
fn messages_that_nobody_wants_are_not_reported() {
    let node = &node_with(&[("zone.external.max_packet_size", "1KB")]);
    let mut client = node.client("client");
    const NO_LOCAL: u8 = 0x04;
    assert_eq!(client.subscribe_code("own", NO_LOCAL | 1, vec![]), 1);
    client.publish("own", "x", 1);
    client.publish("nobody", "x", 1);
    // This one is reported, and not before the others would be.
    client.send_publish("t", &[0; 2_000], 0, false, vec![]);
    names(node, "messages_refused/max_packet_size", "client");
    assert_eq!(alarms(node).len(), 1);
}

#[test]
fn the_api_counts_each_reason_also_those_without_an_alarm() {
    let node = node_with(&[("zone.external.max_mqueue_len", "5")]);
    node.ctl(&["acl", "add", "_all", "locked", "pub", "deny"]).ok();
    let (_slow, mut publisher) = (slow(&node, "slow", 0), node.client("publisher"));
    for (topic, count) in [("t", 10), ("nobody", 3), ("locked", 2)] {
        for _ in 0..count {
            publisher.publish_with(topic, "x", 1, false, vec![]);
        }
    }
    let occurred = || -> Value {
        let answer = crate::views::get(&node, "drops");
        let all = answer["data"][0]["drops"].as_array().unwrap().iter().filter(|it| it["count"] != 0);
        all.map(|it| json!([it["reason"], it["count"], it["clients"], it["last_at"].is_u64()])).collect()
    };
    let expected = json!([
        ["queue_full", 4, [{"name": "slow", "count": 4}], true],
        ["no_subscribers", 3, [], false],
        ["not_authorized", 2, [], false],
    ]);
    until("all are counted", || occurred() == expected);
}
