//! Tests of delayed messages (`$delayed/SECONDS/TOPIC`).

use std::fs;
use std::time::{Duration, Instant};

use crate::client::{Level, Packet};
use crate::node::{Node, until};

fn with_module() -> Node {
    let node = Node::new();
    switch_on(&node);
    node
}

pub fn switch_on(node: &Node) {
    let lines = ["acl_internal", "presence", "delayed"].map(|module| format!("{{emqx_mod_{module}, true}}.\n"));
    fs::write(node.root.join("data/loaded_modules"), lines.concat()).unwrap();
}

/// Returns the number of messages that wait.
pub fn waiting(node: &Node) -> u64 {
    node.json(&["broker", "stats"])["delayed.count"].as_u64().unwrap()
}

#[test]
fn a_message_comes_when_it_is_due_and_not_before() {
    let mut node = with_module();
    node.start();
    node.ctl(&["modules", "list"])
        .has("Module(emqx_mod_delayed, description=EMQ X Delayed Publish Module, active=true)");
    let (mut publisher, mut subscriber) = (node.client("p"), node.client("s"));
    subscriber.subscribe("#", 2);
    // After its start a node waits a moment, so that subscribers can reconnect.
    publisher.publish("$delayed/0/first", "x", 1);
    assert_eq!(subscriber.message().line(), "first x");
    until("the first message is removed", || waiting(&node) == 0);

    let sent = Instant::now();
    assert_eq!(publisher.publish_with("$delayed/2/foo/bar", "later", 2, false, vec![]), 0);
    assert_eq!(publisher.publish_with("$delayed/1/foo/bar", "sooner", 1, false, vec![]), 0);
    // On a busy machine the first second may be over by now.
    let (count, is_late) = (waiting(&node), sent.elapsed() > Duration::from_millis(950));
    assert!(count == 2 || is_late, "{count} messages wait");
    let mut expected = vec![(1, "sooner", 1), (2, "later", 2)];
    while !expected.is_empty() {
        let message = subscriber.message();
        let at = expected.iter().position(|(_, payload, _)| is_late && message.text() == *payload);
        let (seconds, payload, qos) = expected.remove(at.unwrap_or(0));
        assert_eq!((message.topic.as_str(), message.text().as_str(), message.qos), ("foo/bar", payload, qos));
        // The node measures the time from the beginning of its turn, in whole milliseconds.
        let passed = sent.elapsed() + Duration::from_millis(20);
        assert!(passed >= Duration::from_secs(seconds), "{payload} came after {passed:?}");
    }
    until("nothing waits", || waiting(&node) == 0);
}

#[test]
fn kill_9_loses_no_delayed_message_that_was_acknowledged() {
    let mut node = with_module();
    node.start();
    let mut publisher = node.client("p");
    // None may be due before the kill, so they do not wait for the disk one by one.
    for n in 0..300 {
        publisher.send_publish(&format!("$delayed/5/t/{n:03}"), b"x", 1, false, vec![]);
    }
    assert!((0..300).all(|_| matches!(publisher.packet(), Packet::Puback { code: 0, .. })));
    node.kill();
    node.start();
    let mut subscriber = node.client("s");
    subscriber.subscribe("t/#", 1);
    for n in 0..300 {
        assert_eq!(subscriber.message().line(), format!("t/{n:03} x"));
    }
    until("nothing waits", || waiting(&node) == 0);
}

#[test]
fn invalid_and_too_many_delayed_messages_are_refused() {
    let mut node = with_module();
    node.set("module.delayed.max_delayed_messages", "1");
    node.start();
    let mut client = node.client("c");
    client.subscribe("#", 1).subscribe("$delayed/#", 1);
    for (topic, code) in [
        ("$delayed/x/t", 0x90),
        ("$delayed/2", 0x90),
        ("$delayed/2/", 0x90),
        ("$delayed/9999999999/t", 0x90),
        ("$delayed/3600/t", 0),
        ("$delayed/3600/t", 0x97),
    ] {
        assert_eq!(client.publish_with(topic, "x", 1, false, vec![]), code, "{topic}");
    }
    let mut old = node.connect("old").level(Level::V311).open();
    old.send_publish("$delayed/x/t", b"x", 1, false, vec![]);
    assert!(matches!(old.packet(), Packet::Closed), "a PUBACK would pass for an acceptance");
    client.publish("end", "end", 1);
    assert!(client.lines_until("end").is_empty());
}

#[test]
fn delayed_messages_of_a_client_that_was_banned_meanwhile_are_dropped() {
    let mut node = with_module();
    node.start();
    let mut subscriber = node.client("s");
    subscriber.subscribe("t", 1);
    for id in ["bad", "good"] {
        node.client(id).publish("$delayed/3/t", id, 1);
    }
    node.ctl(&["banned", "add", "clientid", "bad"]).ok();
    assert_eq!(subscriber.message().text(), "good");
}

#[test]
fn the_right_to_publish_applies_to_delayed_messages() {
    let mut node = with_module();
    let rules = r##"{deny, all, publish, ["secret", "$delayed/+/late"]}.
        {allow, all}."##;
    fs::write(node.root.join("etc/acl.conf"), rules).unwrap();
    node.start();
    let mut client = node.client("c");
    client.subscribe("#", 1);
    for (topic, code) in [("$delayed/0/secret", 0x87), ("$delayed/0/late", 0x87), ("$delayed/0/open/x", 0)] {
        assert_eq!(client.publish_with(topic, "x", 1, false, vec![]), code, "{topic}");
    }
    assert_eq!(client.message().line(), "open/x x");
}

#[test]
fn messages_are_delayed_until_a_command_unloads_the_module() {
    let mut node = Node::new();
    // Release 0.6 wrote this line without being asked.
    fs::write(node.root.join("data/loaded_modules"), "{emqx_mod_delayed, false}.\n").unwrap();
    node.start();
    let mut client = node.client("c");
    client.subscribe("t", 1).publish("$delayed/0/t", "later", 1);
    assert_eq!(client.message().line(), "t later");
    node.ctl(&["modules", "unload", "emqx_mod_delayed"]).ok();
    node.stop();
    node.start();
    let mut client = node.client("c");
    client.subscribe("$delayed/#", 1);
    client.publish("$delayed/3600/t", "x", 1);
    assert_eq!(client.message().line(), "$delayed/3600/t x");
}

#[test]
fn a_join_moves_delayed_messages_to_the_backup() {
    let (mut old, mut new) = (Node::new(), with_module());
    [&old, &new].into_iter().for_each(crate::node::sessions_of_4_4);
    old.start();
    new.start();
    new.client("p").publish("$delayed/3600/t", "x", 1);
    new.join(&old);
    until("nothing waits", || waiting(&new) == 0);
    let backup = fs::read_dir(new.root.join("data/backup")).unwrap().next().unwrap().unwrap().path();
    assert!(fs::metadata(backup.join("delayed.messages")).unwrap().len() > 0);
}
