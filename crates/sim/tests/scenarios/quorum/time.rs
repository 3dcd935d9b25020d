//! Sessions, connections and messages that expire, and clocks that are wrong.

use super::*;

const HOUR_MS: u64 = 3_600_000;

#[test]
fn no_session_expires_because_nodes_start_with_their_clocks_ahead() {
    for count in [1, 3] {
        let nodes = quorum(count);
        absent(&nodes[0], "device", "t", 1);
        publish(&nodes[0], 1..=3);
        nodes.iter().for_each(Node::kill);
        nodes.iter().for_each(|node| node.set_clock_ahead(8 * HOUR_MS));
        nodes.iter().for_each(|node| _ = node.start());
        nodes.wait(10_000);
        gets(&nodes[0], &mut resumed(&nodes[0], "device"), 1..=3);
    }
}

#[test]
fn a_session_ends_at_its_time_although_the_leader_changes() {
    let nodes = Cluster::new(3);
    nodes[0].connect("device").expiry(60).open().close();
    nodes.wait(30_000);
    nodes[0].kill();
    nodes.wait(29_900);
    assert_eq!(nodes[2].replica().sessions, 1);
    nodes.wait(2_000);
    assert_eq!(nodes[2].replica().sessions, 0);
    assert!(!device(&nodes[1], "device").is_present);
}

#[test]
fn a_silent_client_with_a_replicated_session_is_disconnected_after_its_keep_alive() {
    let nodes = Cluster::new(3);
    let mut wills = watcher(&nodes[2], "wills");
    let mut silent = nodes[1].connect("silent").expiry(600).keep_alive(10).will("wills", "gone").open();
    assert_eq!(silent.packet_within(14_900), None);
    assert_eq!(silent.packet_within(200), Some(Packet::Disconnect(Reason::KeepAliveTimeout)));
    assert_eq!(wills.message_within(100).map(|will| will.text), Some("gone".into()));
    resumed(&nodes[0], "silent");
}

#[test]
fn expired_messages_leave_the_queue_of_an_absent_client() {
    let node = &quorum(1)[0];
    absent(node, "device", "t", 1);
    absent(node, "member", "$share/g/t", 1);
    publish(node, 1..=1);
    node.client("publisher").publish_expiring("t", "short", 1);
    publish(node, 2..=2);
    assert_eq!(node.replica().queued, 6);
    node.until("it has gone", || node.replica().queued == 4);
    gets(node, &mut resumed(node, "device"), 1..=2);
}

#[test]
fn a_message_that_expired_in_the_queue_is_not_delivered() {
    for nodes in [Cluster::new(1), Cluster::with(1, Config::in_memory)] {
        absent(&nodes[0], "late", "t", 1);
        let mut publisher = nodes[0].client("publisher");
        publisher.publish_expiring("t", "stale", 1);
        publisher.publish_expiring("t", "fresh", 600);
        nodes.wait(2_100);
        let got = resumed(&nodes[0], "late").message();
        assert_eq!((got.text.as_str(), got.expiry), ("fresh", Some(598)));
    }
}

#[test]
fn expired_messages_do_not_come_because_a_node_has_died() {
    let node = &quorum(1)[0];
    let connect = || node.connect("device").expiry(600).property(Property::ReceiveMax(1)).open();
    let (mut client, mut publisher) = (connect(), node.client("publisher"));
    client.subscribe("t", 1).acknowledge_by_hand();
    (1..=50).for_each(|number| publisher.publish_expiring("t", &number.to_string(), 3_600));
    node.kill();
    node.set_clock_ahead(2 * HOUR_MS);
    node.start();
    gets(node, &mut connect(), 1..=1);
}

#[test]
fn a_session_does_not_expire_while_its_node_acknowledges_messages() {
    let nodes = Cluster::new(3);
    let mut client = nodes[2].connect("device").expiry(5).open();
    nodes.cut(&[2]);
    nodes.wait(3_000);
    client.publish("nobody", "1", 1);
    nodes.wait(7_000);
    resumed(&nodes[0], "device");
}

#[test]
fn the_expiry_begins_when_a_silent_node_is_back_or_removed() {
    for end in ["return", "restart", "removal"] {
        let nodes = Cluster::with(4, |config| config.log_bytes = 1 << 18);
        let _client = nodes[3].connect("device").expiry(8).open();
        absent(&nodes[0], &id_in(main_group(), "other"), "t", 1);
        nodes.cut(&[3]);
        nodes.wait(4_000);
        // The others restart from their checkpoints.
        publish_large(&nodes[0], 1..=3);
        nodes.wait(3_000);
        nodes[..3].iter().for_each(Node::kill);
        nodes.start_together(&[0, 1, 2]);
        nodes.wait(8_000);
        if end != "return" {
            nodes[3].kill();
        }
        nodes.heal();
        let began = nodes.now();
        match end {
            "restart" => nodes.start_together(&[3]),
            "removal" => nodes[3].force_out(),
            _ => {}
        }
        nodes.until("the session expires", || nodes[0].replica().sessions == 1);
        assert!((8_000..14_000).contains(&(nodes.now() - began)), "{end}: {} ms", nodes.now() - began);
    }
}

#[test]
fn the_sessions_of_a_killed_node_expire_at_their_time() {
    let nodes = Cluster::new(3);
    let _client = nodes[2].connect("device").expiry(5).open();
    nodes[2].kill();
    nodes.wait(5_000);
    assert_eq!(nodes[0].replica().sessions, 1);
    nodes.wait(2_000);
    assert_eq!(nodes[0].replica().sessions, 0);
}

#[test]
fn a_removed_node_ends_a_connection_before_its_session_expires() {
    let nodes = Cluster::with(3, Config::cleaning);
    let (mut brief, mut lasting) = (nodes[2].connect("device").expiry(20).open(), device(&nodes[2], "lasting"));
    nodes.cut(&[2]);
    assert_eq!(brief.packet_within(10_000), None);
    assert_eq!(brief.packet_within(5_000), Some(Packet::Disconnect(Reason::ServerBusy)));
    resumed(&nodes[0], "device");
    nodes.wait(20_000);
    lasting.ping();
}

#[test]
fn a_connect_that_waits_through_an_election_follows_an_earlier_one_on_its_node_although_the_clock_is_set_back() {
    let nodes = Cluster::with(3, Config::undivided);
    let (leader, node) = (nodes.leader(), &nodes[(nodes.leader() + 1) % 3]);
    absent(node, "device", "t", 1);
    node.set_clock_ahead(30_000);
    nodes[leader].freeze();
    let _earlier = node.connect("device").keep().send();
    nodes.wait(100);
    node.set_clock_ahead(0);
    assert_eq!(node.connect("device").keep().answer(), Reason::Success);
}
