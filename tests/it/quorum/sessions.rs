//! Replicated sessions behave as others do.

use super::*;
use crate::client::{Level, Packet, prop};

#[test]
fn a_client_that_changes_nodes_gets_no_acknowledged_message_again_and_leaves_no_will() {
    let nodes = quorum(3);
    absent(&nodes[0], "device", "t", 1);
    for (node, number) in nodes.iter().cycle().zip(1..=9) {
        let mut client = node.connect("device").level(Level::V311).keep().will("t", "will", 1, false).open();
        publish(&nodes[0], number..=number);
        assert_eq!(client.message().text(), number.to_string());
        client.close();
    }
}

#[test]
fn a_newer_connection_takes_the_session_and_a_clean_start_ends_it() {
    let nodes = quorum(2);
    let mut first = device(&nodes[0], "device");
    first.subscribe("t", 1);
    let mut second = resumed(&nodes[1], "device");
    assert_eq!(first.ended(), Some(0x8e));
    assert!(!nodes[0].client("device").present);
    assert_eq!(second.ended(), Some(0x8e));
    assert!(!device(&nodes[1], "device").present);
    // Without an expiry a connection continues the session, which ends with it.
    let last = nodes[0].connect("device").keep().open();
    assert!(last.present);
    last.close();
    until("no session is left", || replica(&nodes[1])["sessions"] == 0);
    let count = |node: &Node, name: &str| -> Option<u32> {
        node.ctl(&["broker", "metrics"])
            .out
            .lines()
            .find(|line| line.starts_with(name))?
            .rsplit(' ')
            .next()?
            .parse()
            .ok()
    };
    until("the nodes have counted it", || {
        count(&nodes[1], "session.discarded") == Some(1) && count(&nodes[0], "session.takeovered") == Some(2)
    });
}

#[test]
fn messages_of_qos_0_wait_for_an_absent_client_and_reach_a_connected_one_once() {
    let nodes = quorum(2);
    absent(&nodes[0], "device", "t", 1);
    absent(&nodes[0], "other", "t", 1);
    let mut publisher = nodes[1].client("publisher");
    publisher.publish("t", "1", 0);
    publisher.publish("t", "2", 1);
    let mut client = resumed(&nodes[0], "device");
    publisher.publish("t", "3", 0);
    assert_eq!([(); 3].map(|()| client.message().text()), ["1", "2", "3"]);
    publisher.publish("t", "4", 1);
    gets(&nodes[1], &mut client, 4..=4);
}

#[test]
fn a_full_queue_drops_its_oldest_messages_whether_its_client_is_absent_or_slow() {
    let nodes = quorum_with(1, |node| {
        node.set("zone.external.max_mqueue_len", "10");
        node.set("zone.external.max_inflight", "2");
    });
    absent(&nodes[0], "absent", "t", 1);
    let mut slow = device(&nodes[0], "slow");
    slow.subscribe("t", 1);
    publish(&nodes[0], 1..=30);
    until("the log has dropped them too", || replica(&nodes[0])["queued"] == 22);
    assert_eq!([(); 3].map(|()| slow.message().text()), ["1", "2", "21"]);
    assert_eq!(resumed(&nodes[0], "absent").message().text(), "21");
}

#[test]
fn retained_messages_are_repeated_like_others_and_unsubscribing_lasts() {
    let nodes = quorum(1);
    let mut publisher = nodes[0].client("publisher");
    (0..200).for_each(|n| publisher.retain(&format!("r/{n:03}"), &n.to_string()));
    let mut client = device(&nodes[0], "device");
    assert_eq!(client.subscribe("r/#", 1).lines_until("199").len(), 199);
    client.unsubscribe("r/#");
    client.acknowledge_by_hand();
    client.subscribe("r/007", 1).message();
    let mut client = resumed(&nodes[0], "device");
    let again = client.message();
    assert_eq!((again.text().as_str(), again.retain, again.dup), ("7", true, true));
    publisher.retain("r/008", "unwanted");
    publisher.retain("r/007", "new");
    assert_eq!(client.message().text(), "new");
}

#[test]
fn messages_that_are_too_large_for_the_client_leave_the_queue() {
    let nodes = quorum(1);
    let (mut first, large) = (device(&nodes[0], "device"), "x".repeat(500));
    first.subscribe("t", 1).acknowledge_by_hand();
    first.publish("t", &large, 1);
    let mut small = nodes[0].connect("device").expiry(600).prop(0x27, prop::u32(200)).open();
    small.publish("t", &large, 1);
    small.publish("t", "1", 1);
    gets(&nodes[0], &mut small, 1..=1);
    until("the queue is empty", || replica(&nodes[0])["queued"] == 0);
}

#[test]
fn a_shared_group_has_members_of_both_kinds_and_takes_back_the_messages_of_one_that_ends() {
    let nodes = quorum_with(2, |node| node.set("broker.shared_subscription_strategy", "round_robin"));
    let mut durable = device(&nodes[0], "durable");
    durable.subscribe("$share/g/t", 1).acknowledge_by_hand();
    let mut clean = nodes[1].client("clean");
    clean.subscribe("$share/g/t", 1);
    publish(&nodes[0], 1..=10);
    assert_eq!(replica(&nodes[0])["queued"], 5);
    nodes[0].ctl(&["clients", "kick", "durable"]).ok();
    let mut all: Vec<u32> = (0..10).map(|_| clean.message().text().parse().expect("a number")).collect();
    all.sort_unstable();
    assert_eq!(all, Vec::from_iter(1..=10));
}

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
    until("the status has both messages", || {
        let status = nodes[1].ctl(&["durable", "status"]).out;
        status.contains("1 replicated session with 2 messages") && status.contains("voter, lag 0")
    });
    nodes[0].ctl(&["banned", "add", "clientid", "device"]).ok();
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
