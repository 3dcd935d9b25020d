//! New limits and a new expiry for absent sessions.

use std::time::Duration;

use config::OverflowPolicy;

use super::*;

/// Leaves a session of MQTT 3.1.1 behind, which has the expiry of its zone.
fn absent_311(node: &Node, id: &str) {
    let mut client = node.connect(id).version(Version::V311).keep().open();
    client.subscribe("t", 1);
    client.close();
}

#[test]
fn a_lowered_limit_reaches_an_absent_session_and_cuts_no_queue() {
    let nodes = quorum(3);
    absent(&nodes[1], "device", "t", 1);
    publish(&nodes[0], 1..=20);
    nodes[1].set_zone(|zone| zone.max_mqueue_len = Some(5));
    nodes.until("the session has the limit", || nodes[1].show("device").unwrap().mqueue_max == 5);
    assert_eq!(nodes[1].show("device").unwrap().mqueue_len, 20);
    publish(&nodes[0], 21..=30);
    nodes.until("all nodes keep its size", || nodes.iter().all(|node| node.replica().queued == 20));
    assert_eq!(resumed(&nodes[2], "device").message().text, "11");
}

#[test]
fn a_short_queue_that_is_full_by_its_new_limit_refuses_until_that_is_raised() {
    let node = &quorum(1)[0];
    absent(node, "device", "t", 1);
    publish(node, 1..=3);
    let answer = || node.client("publisher").try_publish("t", "4", 1);
    for (limit, expected) in [(3, Reason::QuotaExceeded), (4, Reason::Success)] {
        node.set_zone(|zone| (zone.max_mqueue_len, zone.mqueue_overflow) = (Some(limit), OverflowPolicy::Refuse));
        node.until("the session has the limit", || node.show("device").unwrap().mqueue_max == limit);
        assert_eq!(answer(), expected);
    }
}

#[test]
fn a_session_gets_the_new_limit_when_its_connection_ends() {
    let node = &quorum(1)[0];
    let client = device(node, "device");
    node.set_zone(|zone| zone.max_mqueue_len = Some(5));
    client.close();
    node.until("the session has the limit", || node.show("device").is_some_and(|it| it.mqueue_max == 5));
}

#[test]
fn a_lowered_expiry_counts_from_the_end_of_the_connection_and_spares_that_of_a_client() {
    for nodes in [quorum(3), Cluster::with(3, Config::in_memory)] {
        absent_311(&nodes[1], "old");
        absent(&nodes[1], "own", "t", 1);
        nodes.wait(20_000);
        absent_311(&nodes[1], "recent");
        nodes[1].set_zone(|zone| zone.session_expiry_interval = Duration::from_secs(10));
        nodes.wait(1_000);
        let are_there = || ["old", "recent", "own"].map(|id| nodes[1].show(id).is_some());
        assert_eq!(are_there(), [false, true, true]);
        nodes.wait(10_000);
        assert_eq!(are_there(), [false, false, true]);
    }
}

#[test]
fn the_zone_of_another_node_decides_only_when_that_of_the_last_connection_is_no_member() {
    let nodes = quorum(3);
    absent_311(&nodes[2], "device");
    nodes[2].stop();
    nodes[..2].iter().for_each(|node| node.set_zone(|zone| zone.session_expiry_interval = Duration::from_secs(1)));
    nodes.wait(5_000);
    assert_eq!(nodes[0].replica().sessions, 1);
    nodes[2].force_out();
    nodes.until("the session ends", || nodes[0].replica().sessions == 0);
}
