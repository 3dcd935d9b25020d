//! The alarms about messages that a replicated queue refuses or drops.

use serde_json::json;

use super::*;
use crate::client::{Level, prop};
use crate::rules::data;
use crate::rules::receiver::Receiver;

#[test]
fn an_alarm_says_that_a_full_queue_refuses_publishers() {
    let node = &quorum_with(1, |node| {
        node.set("zone.external.max_mqueue_bytes", "100KB");
        node.set("zone.external.mqueue_overflow", "refuse");
    })[0];
    absent(node, "device", "t", 1);
    let (mut publisher, payload) = (node.client("publisher"), "x".repeat(10_000));
    assert_eq!((1..=30).take_while(|_| publisher.publish_with("t", &payload, 1, false, vec![]) == 0).count(), 11);
    until("an alarm says why", || has_alarm(node, "messages_refused/subscriber_full"));
}

/// Leaves a session behind whose queue is full.
fn with_full_queue() -> Vec<Node> {
    let nodes = quorum_with(1, |node| node.set("zone.external.max_mqueue_bytes", "100KB"));
    absent(&nodes[0], "backend", "t/#", 1);
    let mut publisher = nodes[0].client("publisher");
    (1..=11).for_each(|number| publisher.publish("t/1", &format!("{number:10000}"), 1));
    nodes
}

#[test]
fn a_held_publisher_still_receives_and_the_command_of_the_alarm_frees_it() {
    let node = &with_full_queue()[0];
    let mut sensor = node.connect("sensor").level(Level::V311).keep().open();
    sensor.subscribe("commands", 1);
    sensor.send_publish("t/1", b"held", 1, false, vec![]);
    assert_eq!(node.client("publisher").publish_with("t/1", "refused", 1, false, vec![]), 0x97);
    // This is more than its window of messages in flight.
    node.client("operator").publish_burst("commands", 1..=100);
    for number in 1..=100 {
        let Packet::Publish(command) = sensor.packet() else { panic!("an answer to the held message") };
        assert_eq!(command.text(), number.to_string());
    }
    sensor.ping();
    until("the alarm names the command", || has_alarm(node, "flockmq clients kick backend"));
    node.ctl(&["clients", "kick", "backend", "--yes"]).ok();
    assert!(matches!(sensor.packet(), Packet::Puback { .. }));
}

#[test]
fn a_stream_and_a_sink_are_not_starved_and_an_alarm_lasts_until_the_consumer_knows_of_its_gap() {
    let (node, receiver) = (&with_full_queue()[0], Receiver::start());
    node.ctl(&["streams", "create", "kept", "t/stream"]).ok();
    data(node, "POST resources", json!({"id": "hook", "type": "web_hook", "config": {"url": receiver.url}}));
    let send = json!([{"name": "data_to_webserver", "params": {"$resource": "hook"}}]);
    for (topic, actions) in [("t/sink", send), ("t/1", json!([{"name": "inspect"}]))] {
        data(node, "POST rules", json!({"rawsql": format!("SELECT topic FROM \"{topic}\""), "actions": actions}));
    }
    let (mut publisher, payload) = (node.client("publisher"), format!("{:10000}", "new"));
    for topic in ["t/stream", "t/sink"] {
        until("the message passes", || publisher.publish_with(topic, &payload[10..], 1, false, vec![]) == 0);
    }
    assert_eq!(publisher.publish_with("t/1", "refused", 1, false, vec![]), 0x97);
    until("the drop is reported", || has_alarm(node, "sessions_queue_gap"));
    let mut backend = resumed(node, "backend");
    let [first, second] = [(); 2].map(|()| backend.message());
    assert_eq!([first.text().trim(), second.text().trim()], ["3", "4"]);
    assert!(first.prop(prop::USER) == Some(&prop::pair("queue-gap", "true")[..]) && second.prop(prop::USER).is_none());
    until("the alarm ends", || !has_alarm(node, "sessions_queue_gap"));
}

#[test]
fn a_full_queue_drops_nothing_for_a_rule_that_takes_only_some_messages() {
    let (node, receiver) = (&with_full_queue()[0], Receiver::start());
    data(node, "POST resources", json!({"id": "hook", "type": "web_hook", "config": {"url": receiver.url}}));
    let actions = json!([{"name": "data_to_webserver", "params": {"$resource": "hook"}}]);
    for sql in [r#"SELECT * FROM "t/1" WHERE payload = 'alarm'"#, r#"FOREACH payload.items FROM "t/1""#] {
        data(node, "POST rules", json!({"rawsql": sql, "actions": actions}));
    }
    assert_eq!(node.client("publisher").publish_with("t/1", &format!("{:10000}", "{}"), 1, false, vec![]), 0x97);
    assert_eq!(resumed(node, "backend").message().text().trim(), "1");
}

#[test]
fn an_alarm_says_that_a_message_of_qos_2_has_ended_with_the_member_of_its_group() {
    let node = &quorum(1)[0];
    let mut member = device(node, "member");
    member.subscribe("$share/g/t", 2).acknowledge_by_hand();
    node.client("publisher").publish("t", "1", 2);
    member.message();
    // A clean start ends the session.
    node.client("member").close();
    until("the one in doubt is reported", || has_alarm(node, "in_doubt"));
}
