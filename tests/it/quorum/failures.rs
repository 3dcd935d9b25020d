//! Nodes and disks fail.

use std::fs;
use std::time::Duration;

use super::*;
use crate::disk::{with_failing_syncs, with_hanging_syncs};
use crate::http_api::{API, send};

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
fn the_status_and_an_alarm_show_a_missing_quorum_until_it_is_back() {
    let mut nodes = quorum(3);
    nodes[..2].iter_mut().for_each(Node::kill);
    until("an alarm says so", || has_alarm(&nodes[2], "sessions_no_quorum"));
    nodes[2].ctl(&["durable", "status"]).has("NO QUORUM").has(&nodes[0].name);
    nodes[0].start();
    until("the alarm ends", || !has_alarm(&nodes[2], "sessions_no_quorum"));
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
    let damages: [fn(&mut Vec<u8>); 3] =
        [|bytes| bytes.iter_mut().skip(2_000).take(1).for_each(|byte| *byte ^= 4), |bytes| bytes[30] ^= 1, Vec::clear];
    for (n, damage) in damages.into_iter().enumerate() {
        nodes[n].kill();
        for file in nodes[n].journal_files() {
            let mut bytes = fs::read(&file).expect("read");
            damage(&mut bytes);
            fs::write(file, bytes).expect("written");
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
    let files = || nodes[0].journal_files().into_iter();
    until("the journal is short", || files().flat_map(|file| file.metadata()).map(|m| m.len()).sum::<u64>() < 32 << 20);
    nodes[2].start();
    is_healthy(&nodes);
    nodes[2].kill();
    nodes[2].start();
    gets(&nodes[0], &mut resumed(&nodes[2], "device"), 1..=5);
}

#[test]
fn a_disk_that_hangs_for_seven_seconds_refuses_neither_a_client_nor_the_api() {
    let stall = |mode: &str| {
        let mut node = Node::new();
        let switch = with_hanging_syncs(&mut node);
        node.set("mqtt.session_durability", mode);
        node.start();
        device(&node, "device").subscribe("t", 1);
        let mut publisher = node.connect("publisher").keep_alive(10).open();
        fs::write(&switch, "").expect("written");
        publisher.send_publish("t", b"1", 1, false, vec![]);
        publisher.send_raw(&[0xc0, 0]);
        std::thread::scope(|scope| {
            let body = r#"{"topic": "t", "payload": "2", "qos": 1}"#;
            let post = scope.spawn(|| send(&node, API, "admin:public", "POST /api/v4/mqtt/publish", body));
            let early = publisher.packet();
            let rest = publisher.packet_within(Duration::from_secs(7));
            fs::remove_file(&switch).expect("removed");
            assert!(early == Packet::Pingresp && rest.is_none(), "{mode}: {early:?}, {rest:?}");
            assert_eq!(post.join().expect("no panic").json()["code"], 0, "{mode}");
        });
        assert!(matches!(publisher.packet(), Packet::Puback { code: 0, .. }), "{mode}");
    };
    std::thread::scope(|scope| {
        scope.spawn(|| stall("local"));
        stall("quorum");
    });
}
