//! A stalled disk or an election slows a publisher before it disconnects it.

use std::time::Duration;

use super::*;

/// A publisher of MQTT 3.1.1 with a will, which a refusal would disconnect.
fn publisher(node: &Node) -> Client {
    absent(node, "device", "t", 1);
    node.connect("publisher").version(Version::V311).keep().keep_alive(4).will("t", "will").open()
}

#[test]
fn a_stall_of_seven_seconds_disconnects_nobody_in_any_size_of_cluster() {
    let cases: [(usize, &[usize]); 8] =
        [(1, &[0]), (2, &[0]), (2, &[1]), (2, &[0, 1]), (3, &[0]), (3, &[1]), (3, &[0, 1]), (3, &[0, 1, 2])];
    for (count, stalled) in cases {
        let nodes = Cluster::new(count);
        let node = &nodes[stalled[0]];
        let mut client = publisher(node);
        stalled.iter().for_each(|n| nodes[*n].hold_syncs());
        let (began, id) = (nodes.now(), client.send_publish("t", "1", 1));
        let mut late = node.connect("late").expiry(600).send();
        client.ping();
        assert!(nodes.now() - began < 4_000, "the PINGRESP comes within the keep-alive");
        nodes.wait(began + 7_000 - nodes.now());
        stalled.iter().for_each(|n| nodes[*n].release_syncs());
        assert_eq!(client.answer(id), Reason::Success, "{stalled:?} of {count}");
        assert_eq!(late.packet(), Packet::Connack { is_present: false, reason: Reason::Success });
        client.ping();
        gets(node, &mut resumed(node, "device"), 1..=1);
    }
}

#[test]
fn an_election_on_slow_disks_disconnects_nobody() {
    let nodes = Cluster::new(3);
    let mut client = publisher(&nodes[1]);
    nodes.iter().for_each(|node| node.slow_syncs(1_500));
    nodes[0].freeze();
    let began = nodes.now();
    client.publish("t", "1", 1);
    assert!(nodes.now() - began > 5_000, "the story needs a long election");
}

#[test]
fn a_disk_that_never_answers_ends_the_wait_after_thirty_seconds_or_the_time_that_is_set() {
    for (setting, limit) in [(None, 30_000), (Some(Duration::from_secs(5)), 5_000)] {
        let nodes = Cluster::with(1, |config| config.zone.session_quorum_wait = setting);
        let mut client = publisher(&nodes[0]);
        nodes[0].hold_syncs();
        client.send_publish("t", "1", 1);
        assert_eq!(client.packet_within(limit - 100), None);
        assert_eq!(client.packet_within(200), Some(Packet::Closed));
    }
}

#[test]
fn a_time_that_is_set_holds_although_the_node_is_about_to_go_on_alone() {
    let nodes = Cluster::with(2, |config| config.zone.session_quorum_wait = Some(Duration::from_secs(2)));
    absent(&nodes[0], "device", "t", 1);
    nodes[1].freeze();
    assert_eq!(nodes[0].client("publisher").try_publish("t", "1", 1), Reason::QuotaExceeded);
}

#[test]
fn a_minority_refuses_after_five_seconds() {
    for cut in [0, 1] {
        let nodes = Cluster::new(3);
        absent(&nodes[0], "device", "t", 1);
        let mut client = nodes[cut].client("publisher");
        nodes.cut(&[cut]);
        let began = nodes.now();
        assert_eq!(client.try_publish("t", "1", 1), Reason::QuotaExceeded);
        assert!((5_000..5_500).contains(&(nodes.now() - began)));
    }
}

#[test]
fn the_last_of_several_connects_that_wait_for_an_election_gets_the_session() {
    let nodes = quorum(2);
    nodes[1].kill();
    nodes.until("the node has no leader", || nodes[0].replica().is_waiting);
    let first = nodes[0].connect("device").expiry(600).send();
    nodes.wait(100);
    first.close();
    let mut second = nodes[0].connect("device").expiry(600).send();
    nodes.wait(1_500);
    nodes[1].start();
    assert!(matches!(second.packet(), Packet::Connack { reason: Reason::Success, .. }));
}

#[test]
fn a_connect_outlasts_a_snapshot_while_another_node_is_down() {
    let nodes = quorum(4);
    nodes.cut(&[3]);
    nodes.wait(12_000);
    nodes.delay_frames(0, 2);
    nodes[2].lose_requests_to_ask_again();
    device(&nodes[0], "device").close();
    let mut client = nodes[2].connect("device").expiry(600).send();
    nodes.wait(1_500);
    nodes.release_frames();
    assert_eq!(client.packet(), Packet::Connack { is_present: true, reason: Reason::Success });
}

#[test]
fn a_pingresp_overtakes_a_subscribe_that_waits_for_the_disk_and_the_packets_behind_it() {
    let nodes = Cluster::new(1);
    let mut client = nodes[0].connect("device").expiry(600).keep_alive(2).open();
    nodes[0].hold_syncs();
    let (subscribe, publish) = (client.send_subscribe("t", 1), client.send_publish("t", "1", 1));
    for _ in 0..3 {
        let began = nodes.now();
        client.ping();
        assert!(nodes.now() - began < 1_000);
    }
    nodes[0].release_syncs();
    assert_eq!(client.packet(), Packet::Suback(subscribe, vec![1]));
    assert_eq!((client.answer(publish), client.message().text), (Reason::Success, "1".into()));
    assert_eq!(client.packet_within(1_000), None, "each PINGREQ has one answer");
}

#[test]
fn nodes_that_start_with_outdated_voters_admit_clean_sessions_without_a_quorum() {
    let nodes = quorum_with(4, Config::undivided);
    nodes.stop_together(&[0, 1]);
    [3, 2].into_iter().for_each(|n| nodes[n].kill());
    nodes.start_together(&[0, 1, 3]);
    nodes.wait(10_000);
    for node in &nodes[..2] {
        assert!(node.replica().is_waiting);
        let answer = node.connect("clean").send().packet_within(1_000);
        assert_eq!(answer, Some(Packet::Connack { is_present: false, reason: Reason::Success }));
    }
}

#[test]
fn a_node_that_starts_without_a_quorum_acknowledges_no_message_that_may_miss_a_subscription() {
    let nodes = quorum_with(3, Config::undivided);
    absent(&nodes[0], "early", "other", 1);
    nodes.is_healthy();
    nodes[1].kill();
    absent(&nodes[0], "device", "t", 1);
    [0, 2].into_iter().for_each(|n| nodes[n].kill());
    let (mut clean, mut publisher) = (watcher(nodes[1].start(), "t"), nodes[1].client("publisher"));
    assert_eq!(publisher.try_publish("t", "refused", 1), Reason::QuotaExceeded);
    publisher.publish("t", "at most once", 0);
    assert_eq!(clean.texts(2), ["refused", "at most once"]);
    nodes.start_together(&[0, 2]);
    nodes.is_healthy();
    publisher.publish("t", "kept", 1);
    resumed(&nodes[0], "device").lines_until("kept");
}

#[test]
fn a_node_that_starts_without_a_quorum_serves_a_cluster_with_only_clean_sessions() {
    let nodes = quorum_with(3, Config::undivided);
    nodes.iter().for_each(Node::kill);
    let mut clean = watcher(nodes[1].start(), "t");
    nodes[1].client("publisher").publish("t", "served", 1);
    assert_eq!(clean.message().text, "served");
}

#[test]
fn a_node_that_was_frozen_reads_its_clients_before_their_keep_alive_ends() {
    let nodes = quorum(1);
    let mut client = nodes[0].connect("device").keep_alive(2).open();
    nodes[0].freeze();
    nodes.wait(4_000);
    let id = client.send_publish("t", "alive", 1);
    nodes.wait(10);
    nodes[0].thaw();
    assert!(!client.answer(id).is_error());
}
