//! Nodes and disks fail.

use std::fs;

use super::*;
use crate::client::{Level, Packet};
use crate::disk::with_failing_syncs;

#[test]
fn a_client_goes_on_elsewhere_when_its_node_and_the_leader_is_killed() {
    let mut nodes = quorum(3);
    let mut client = device(&nodes[0], "device");
    client.subscribe("t", 1).acknowledge_by_hand();
    publish(&nodes[1], 1..=100);
    let first = client.message();
    nodes[0].kill();
    publish(&nodes[1], 101..=120);
    let mut client = resumed(&nodes[2], "device");
    let again = client.message();
    assert_eq!((again.text(), again.id, again.dup), (first.text(), first.id, true));
    gets(&nodes[1], &mut client, 2..=120);
}

#[test]
fn sessions_survive_the_death_of_all_nodes_at_once() {
    for count in [1, 3] {
        let mut nodes = quorum(count);
        absent(&nodes[0], "device", "t", 1);
        publish(&nodes[0], 1..=50);
        nodes.iter_mut().for_each(Node::kill);
        nodes.iter_mut().rev().for_each(|node| _ = node.start());
        gets(&nodes[0], &mut resumed(&nodes[count - 1], "device"), 1..=50);
    }
}

#[test]
fn a_burst_reaches_sessions_of_all_kinds_once_and_survives_all_nodes() {
    let mut nodes = quorum(3);
    absent(&nodes[0], "absent", "t", 1);
    let mut connected = Vec::new();
    for (n, node) in nodes[..2].iter().enumerate() {
        for qos in [0, 1] {
            connected.extend([device(node, &format!("d{n}{qos}")), node.client(&format!("c{n}{qos}"))]);
            connected.iter_mut().rev().take(2).for_each(|client| _ = client.subscribe("t", qos));
        }
    }
    // Each is more than one wait for the log stands for, and more than the Receive Maximum of the node.
    for (level, numbers) in [(Level::V5, 1..=300), (Level::V311, 301..=600)] {
        let mut publisher = nodes[0].connect("publisher").level(level).open();
        assert_eq!(publisher.publish_burst("t", numbers), [0; 300]);
    }
    let all: Vec<_> = (1..=600).map(|number| format!("t {number}")).collect();
    for client in &mut connected {
        assert_eq!((0..600).map(|_| client.message().line()).collect::<Vec<_>>(), all);
    }
    nodes.iter_mut().for_each(Node::kill);
    nodes.iter_mut().for_each(|node| _ = node.start());
    gets(&nodes[0], &mut resumed(&nodes[2], "absent"), 1..=600);
}

#[test]
fn both_halves_of_a_qos_2_exchange_go_on_after_the_death_of_their_node() {
    let mut nodes = quorum(3);
    let (mut publisher, mut subscriber) = (device(&nodes[0], "from"), device(&nodes[0], "to"));
    subscriber.subscribe("t", 2).acknowledge_by_hand();
    let id = publisher.send_publish("t", b"once", 2, false, vec![]);
    assert_eq!(publisher.packet(), Packet::Pubrec { id, code: 0 });
    let pubrel = Packet::Pubrel { id: subscriber.message().id, code: 0 };
    subscriber.ack(0x50, 1);
    assert_eq!(subscriber.packet(), pubrel);
    nodes[0].kill();
    let (mut publisher, mut subscriber) = (resumed(&nodes[1], "from"), resumed(&nodes[2], "to"));
    assert_eq!(subscriber.packet(), pubrel);
    // With the same packet identifier, as if the PUBREC had been lost.
    publisher.publish("t", "once", 2);
    publisher.publish("t", "next", 2);
    assert_eq!(subscriber.message().text(), "next");
}

#[test]
fn wills_and_the_end_of_a_session_come_once_although_their_node_is_dead() {
    let mut nodes = quorum(3);
    absent(&nodes[0], "durable", "t", 1);
    let mut clean = nodes[1].client("clean");
    clean.subscribe("t", 1);
    let with_will = |id: &str| nodes[0].connect(id).will("t", id, 1, false);
    let _connected = [
        with_will("1").expiry(600).open(),
        with_will("2").expiry(600).will_delay(3).open(),
        with_will("3").expiry(4).will_delay(600).open(),
        with_will("back").expiry(600).will_delay(3).open(),
    ];
    nodes[0].kill();
    let _back = resumed(&nodes[2], "back");
    assert_eq!([(); 3].map(|()| clean.message().text()), ["1", "2", "3"]);
    nodes[0].start();
    gets(&nodes[0], &mut resumed(&nodes[0], "durable"), 1..=3);
    assert_eq!(clean.message().text(), "end");
    assert!(!device(&nodes[0], "3").present);
}

#[test]
fn without_a_quorum_durable_requests_are_refused_and_live_traffic_goes_on() {
    let mut nodes = quorum_with(3, |node| node.set("mqtt.session_quorum_wait", "2s"));
    absent(&nodes[2], "device", "t", 1);
    let mut connected = device(&nodes[2], "connected");
    connected.subscribe("live", 0);
    nodes[..2].iter_mut().for_each(Node::kill);
    let node = &nodes[2];
    let (mut clean, mut publisher) = (node.client("clean"), node.client("publisher"));
    let mut old = node.connect("old").level(Level::V311).open();
    old.send_publish("t", b"unanswered", 1, false, vec![]);
    assert_eq!(publisher.publish_with("t", "refused", 1, false, vec![]), 0x97);
    assert_eq!(old.packet(), Packet::Closed);
    assert_eq!(publisher.publish_burst("t", 11..=20), [0x97; 10]);
    assert_eq!(node.connect("device").refused(), 0x97, "a clean start cannot end the session");
    clean.subscribe("live", 1);
    publisher.publish("live", "1", 1);
    assert_eq!([clean.message().text(), connected.message().text()], ["1", "1"]);
    node.ctl(&["durable", "status"]).has("NO QUORUM").has(&nodes[0].name);
    until("an alarm says so", || has_alarm(node, "sessions_no_quorum"));
    nodes[0].start();
    until("the alarm ends", || !has_alarm(&nodes[2], "sessions_no_quorum"));
    publish(&nodes[2], 1..=3);
    gets(&nodes[2], &mut resumed(&nodes[0], "device"), 1..=3);
}

#[test]
fn a_message_is_acknowledged_only_if_two_of_three_disks_have_synced_it() {
    let mut nodes: Vec<Node> = (0..3).map(|_| Node::new()).collect();
    let switches: Vec<_> = nodes.iter_mut().map(with_failing_syncs).collect();
    for node in &mut nodes {
        replicating(node);
        node.start();
    }
    nodes[1..].iter().for_each(|node| node.join(&nodes[0]));
    is_healthy(&nodes);
    absent(&nodes[2], "device", "t", 1);
    fs::write(&switches[0], "").expect("written");
    publish(&nodes[2], 1..=5);
    fs::write(&switches[1], "").expect("written");
    assert_eq!(nodes[2].client("publisher").publish_with("t", "refused", 1, false, vec![]), 0x97);
    nodes[2].ctl(&["durable", "status"]).has("its disk is stuck");
    switches[..2].iter().for_each(|switch| fs::remove_file(switch).expect("removed"));
    is_healthy(&nodes);
    assert_eq!(resumed(&nodes[0], "device").lines_until("5"), ["t 1", "t 2", "t 3", "t 4"]);
}

#[test]
fn a_damaged_or_missing_journal_is_fetched_from_the_others() {
    let mut nodes = quorum(3);
    absent(&nodes[0], "device", "t", 1);
    publish(&nodes[0], 1..=50);
    let damages: [fn(&mut Vec<u8>); 3] = [
        |bytes| bytes.iter_mut().skip(2_000).take(1).for_each(|byte| *byte ^= 4),
        |bytes| bytes[30] ^= 1,
        Vec::clear,
    ];
    for (n, damage) in damages.into_iter().enumerate() {
        nodes[n].kill();
        for file in fs::read_dir(nodes[n].root.join("data/replica")).expect("a journal").flatten() {
            let mut bytes = fs::read(file.path()).expect("read");
            damage(&mut bytes);
            fs::write(file.path(), bytes).expect("written");
        }
        nodes[n].start();
        is_healthy(&nodes);
    }
    assert_eq!(replica(&nodes[0])["generation"], 1);
    gets(&nodes[0], &mut resumed(&nodes[2], "device"), 1..=50);
}

#[test]
fn an_absent_node_and_an_absent_client_do_not_keep_the_log() {
    let mut nodes = quorum(3);
    absent(&nodes[0], "device", "t", 1);
    nodes[2].kill();
    publish(&nodes[0], 1..=5);
    let (mut busy, payload) = (device(&nodes[1], "busy"), "x".repeat(500_000));
    busy.subscribe("large", 1);
    for _ in 0..160 {
        busy.publish("large", &payload, 1);
        busy.message();
    }
    let files = || fs::read_dir(nodes[0].root.join("data/replica")).expect("a journal").flatten();
    until("the journal is short", || {
        files().flat_map(|file| file.metadata()).map(|m| m.len()).sum::<u64>() < 32 << 20
    });
    nodes[2].start();
    is_healthy(&nodes);
    nodes[2].kill();
    nodes[2].start();
    gets(&nodes[0], &mut resumed(&nodes[2], "device"), 1..=5);
}
