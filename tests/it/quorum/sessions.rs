//! Replicated sessions under back-pressure, in races between threads, and in the hands of operators.

use super::*;
use crate::client::Packet;
use crate::node::is_divided;

#[test]
fn a_publisher_that_does_not_wait_is_slowed_down_and_loses_nothing() {
    const COUNT: u32 = 70_000;
    let nodes = quorum_with(1, |node| node.set("zone.external.max_mqueue_len", "0"));
    absent(&nodes[0], "device", "t", 1);
    let mut publisher = nodes[0].client("publisher");
    for first in (1..=COUNT).step_by(5_000) {
        for number in first..first + 5_000 {
            publisher.send_publish("t", number.to_string().as_bytes(), 1, false, vec![]);
        }
        assert!((0..5_000).all(|_| matches!(publisher.packet(), Packet::Puback { code: 0, .. })));
    }
    gets(&nodes[0], &mut resumed(&nodes[0], "device"), 1..=COUNT);
}

#[test]
fn operators_see_and_change_sessions_without_a_connection() {
    let nodes = quorum(2);
    absent(&nodes[0], "device", "old", 1);
    let subscriptions = || nodes[0].ctl(&["subscriptions", "show", "device"]).out;
    nodes[0].ctl(&["subscriptions", "add", "device", "t", "1"]).ok();
    nodes[0].ctl(&["subscriptions", "del", "device", "old"]).ok();
    until("the subscriptions have changed", || subscriptions() == "device -> t\n");
    // Unlike a SUBACK, the command does not wait for the routes of other nodes.
    let mut publisher = nodes[1].client("publisher");
    until("the topic has a subscriber", || publisher.publish_with("t", "1", 1, false, vec![]) != 0x10);
    publisher.publish("t", "2", 1);
    nodes[1].routes("t", &nodes[0]);
    let role = if is_divided() { "leader, 12 replicas, leads 6, lag 0" } else { "voter, lag 0" };
    until("the status has both messages", || {
        let status = nodes[1].ctl(&["durable", "status"]).out;
        status.contains("1 replicated session with 2 messages") && status.contains(role)
    });
    nodes[0].ctl(&["banned", "add", "clientid", "device", "--yes"]).ok();
    until("the ban has ended the session", || replica(&nodes[1])["sessions"] == 0);
}

#[test]
fn a_suback_waits_for_the_route_that_a_replicated_session_has_just_announced() {
    let nodes = quorum_with(2, |node| node.set("node.shards", "1"));
    let (mut first, mut second) = (device(&nodes[0], "first"), nodes[0].client("second"));
    let mut publisher = nodes[1].client("publisher");
    for topic in (0..60).map(|round| format!("t/{round}")) {
        let id = first.send_subscribe(&[&topic], 1, vec![]);
        second.subscribe(&topic, 1);
        publisher.publish(&topic, "x", 1);
        assert_eq!(second.message().topic, topic);
        first.suback(id);
    }
}

#[test]
fn a_session_whose_connection_has_just_ended_is_kicked_only_with_consent() {
    let node = &quorum_with(1, |_| ())[0];
    let mut publisher = node.client("publisher");
    let kick =
        |id: &str, query: &str| crate::tenants::platform(node, &format!("DELETE /api/v4/clients/{id}{query}"), "");
    for number in 0..100 {
        let id = format!("device-{number}");
        let mut client = device(node, &id);
        client.acknowledge_by_hand();
        client.subscribe(&id, 1);
        publisher.publish(&id, "unacknowledged", 1);
        client.packet();
        client.close();
        if number % 2 == 0 {
            let refusal = kick(&id, "");
            assert!(refusal.to_string().contains("1 waiting message"), "{id}: {refusal}");
        }
        kick(&id, "?yes=true");
        assert!(!node.connect(&id).keep().open().present, "{id} has outlived its kick");
    }
    assert_eq!(node.ctl(&["clients", "kick", "unknown"]).out, "Not Found.\n");
}
