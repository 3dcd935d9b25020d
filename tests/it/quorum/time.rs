//! Clocks that are wrong, and messages that are due at a bad time.

use super::*;

const EIGHT_HOURS: &str = "28800";

fn with_clock_ahead(node: &mut Node) {
    node.preload("wrong_clock");
    node.env("WRONG_CLOCK", EIGHT_HOURS);
}

#[test]
fn no_session_of_local_expires_because_its_node_starts_with_its_clock_ahead() {
    let mut node = Node::new();
    node.set("mqtt.session_durability", "local");
    node.start();
    absent(&node, "device", "t", 1);
    publish(&node, 1..=3);
    with_clock_ahead(&mut node);
    for _ in 0..2 {
        node.stop();
        node.start();
    }
    gets(&node, &mut resumed(&node, "device"), 1..=3);
}

#[test]
fn a_delayed_message_that_is_due_without_a_quorum_survives_a_restart() {
    let mut nodes = quorum_with(3, |node| {
        node.set("mqtt.session_quorum_wait", "6s");
        crate::delayed::switch_on(node);
    });
    absent(&nodes[0], "device", "t", 1);
    let (mut live, mut publisher) = (nodes[2].client("live"), nodes[2].client("publisher"));
    live.subscribe("t", 1);
    publisher.publish("$delayed/3/t", "1", 1);
    publisher.publish("$delayed/4/t", "2", 1);
    nodes[..2].iter_mut().for_each(Node::kill);
    assert_eq!([(); 2].map(|()| live.message().text()), ["1", "2"]);
    // The node has given up on other requests of that age.
    assert_eq!(publisher.publish_with("t", "refused", 1, false, vec![]), 0x97);
    nodes[2].stop();
    nodes.iter_mut().for_each(|node| _ = node.start());
    let mut client = resumed(&nodes[0], "device");
    assert_eq!([(); 2].map(|()| client.message().text()), ["1", "2"]);
}

#[test]
fn a_node_that_starts_with_a_late_clock_marks_its_dead_devices_offline() {
    let node = &mut quorum_with(1, |_| {})[0];
    let mut device = node.connect("device").expiry(3_600).will("status", "offline", 1, true).open();
    device.retain("status", "online");
    node.kill();
    node.preload("wrong_clock");
    node.env("WRONG_CLOCK", "-1800");
    node.start();
    until("the will is retained", || node.client("reader").subscribe("status", 0).message().text() == "offline");
}
