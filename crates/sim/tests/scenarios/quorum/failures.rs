//! Nodes fail.

use std::time::Duration;

use super::*;

#[test]
fn a_client_goes_on_elsewhere_when_its_node_and_the_leader_is_killed() {
    let nodes = quorum(3);
    let mut client = device(&nodes[0], "device");
    client.subscribe("t", 1).acknowledge_by_hand();
    publish(&nodes[1], 1..=100);
    let first = client.message();
    nodes[0].kill();
    publish(&nodes[1], 101..=120);
    let mut client = resumed(&nodes[2], "device");
    let again = client.message();
    assert_eq!((again.text, again.id, again.dup), (first.text, first.id, true));
    gets(&nodes[1], &mut client, 2..=120);
}

#[test]
fn a_burst_reaches_sessions_of_all_kinds_once_and_survives_all_nodes() {
    let nodes = quorum(3);
    absent(&nodes[0], "absent", "t", 1);
    let mut connected = Vec::new();
    for (n, node) in nodes[..2].iter().enumerate() {
        for qos in [0, 1] {
            connected.extend([device(node, &format!("d{n}{qos}")), node.client(&format!("c{n}{qos}"))]);
            connected.iter_mut().rev().take(2).for_each(|client| _ = client.subscribe("t", qos));
        }
    }
    // Each is more than one wait for the log stands for, and more than the Receive Maximum of the node.
    for (version, numbers) in [(Version::V5, 1..=300), (Version::V311, 301..=600)] {
        let mut publisher = nodes[0].connect("publisher").version(version).open();
        assert_eq!(publisher.publish_burst("t", numbers), [Reason::Success; 300]);
    }
    let all: Vec<_> = (1..600).map(|number| format!("t {number}")).collect();
    for client in &mut connected {
        assert_eq!(client.lines_until("600"), all);
    }
    nodes.iter().for_each(Node::kill);
    nodes.iter().for_each(|node| _ = node.start());
    gets(&nodes[0], &mut resumed(&nodes[2], "absent"), 1..=600);
}

#[test]
fn both_halves_of_a_qos_2_exchange_go_on_after_the_death_of_their_node() {
    let nodes = quorum(3);
    let (mut publisher, mut subscriber) = (device(&nodes[0], "from"), device(&nodes[0], "to"));
    subscriber.subscribe("t", 2).acknowledge_by_hand();
    let id = publisher.send_publish("t", "once", 2);
    assert_eq!(publisher.packet(), Packet::Ack(AckKind::Pubrec, id, Reason::Success));
    let pubrel = Packet::Ack(AckKind::Pubrel, subscriber.message().id, Reason::Success);
    subscriber.ack(AckKind::Pubrec, 1);
    assert_eq!(subscriber.packet(), pubrel);
    nodes[0].kill();
    let (mut publisher, mut subscriber) = (resumed(&nodes[1], "from"), resumed(&nodes[2], "to"));
    assert_eq!(subscriber.packet(), pubrel);
    // With the same packet identifier, as if the PUBREC had been lost.
    publisher.publish("t", "once", 2);
    publisher.publish("t", "next", 2);
    assert_eq!(subscriber.message().text, "next");
}

#[test]
fn without_a_quorum_durable_requests_are_refused_and_live_traffic_goes_on() {
    let nodes = quorum_with(3, |config| config.zone.session_quorum_wait = Some(Duration::from_secs(2)));
    let node = &nodes[2];
    absent(node, "device", "t", 1);
    let mut connected = device(node, "connected");
    connected.subscribe("live", 0);
    nodes[..2].iter().for_each(Node::kill);
    let (mut clean, mut publisher) = (node.client("clean"), node.client("publisher"));
    let mut old = node.connect("old").version(Version::V311).open();
    old.send_publish("t", "unanswered", 1);
    assert_eq!(publisher.try_publish("t", "refused", 1), Reason::QuotaExceeded);
    assert_eq!(old.packet(), Packet::Closed);
    assert_eq!(publisher.publish_burst("t", 11..=20), [Reason::QuotaExceeded; 10]);
    assert_eq!(node.connect("device").answer(), Reason::QuotaExceeded, "a clean start cannot end the session");
    clean.subscribe("live", 1);
    publisher.publish("live", "1", 1);
    assert_eq!([clean.message().text, connected.message().text], ["1", "1"]);
    assert_eq!(node.replica().group.leader, None);
    nodes[0].start();
    publish(node, 1..=3);
    gets(node, &mut resumed(&nodes[0], "device"), 1..=3);
}

#[test]
fn a_power_cut_of_all_nodes_loses_no_acknowledged_message() {
    for count in [1, 2, 3] {
        let nodes = Cluster::new(count);
        absent(&nodes[0], "device", "t", 1);
        publish(&nodes[count - 1], 1..=20);
        nodes.iter().for_each(Node::hold_syncs);
        let mut publisher = nodes[0].client("publisher");
        publisher.send_publish("t", "unanswered", 1);
        assert_eq!(publisher.packet_within(1_000), None);
        nodes.iter().for_each(Node::cut_power);
        nodes.iter().for_each(Node::release_syncs);
        nodes.iter().for_each(|node| _ = node.start());
        gets(&nodes[0], &mut resumed(&nodes[count - 1], "device"), 1..=20);
    }
}

#[test]
fn after_a_power_cut_no_node_without_a_quorum_acknowledges_a_message_that_misses_the_last_subscription() {
    let nodes = quorum_with(4, Config::undivided);
    let voters = nodes.voters_of(SessionGroup::UNDIVIDED);
    let other = (0..nodes.len()).find(|node| !voters.contains(node)).unwrap();
    let mut consumer = device(&nodes[0], "device");
    consumer.subscribe("t", 1);
    nodes.iter().for_each(Node::cut_power);
    [voters[0], other].into_iter().for_each(|node| _ = nodes[node].start());
    for node in [voters[0], other] {
        assert_eq!(nodes[node].client("publisher").try_publish("t", "refused", 1), Reason::QuotaExceeded);
    }
    nodes.start_together(&voters[1..]);
    nodes.is_healthy();
    publish(&nodes[other], 1..=1);
    gets(&nodes[other], &mut resumed(&nodes[0], "device"), 1..=1);
}
