//! The rule of each field of a session for a merge, in the order of `replica/sessions/merge.rs`. `packet_ids.rs` has the identifiers
//! of publishers. Each story is played on both sides, as either may win.

use broker::ClientInfo;

use super::merging::{are_merged, goes_on_alone};
use super::*;

/// Plays a story with its own side and the other one.
fn on_both_sides(story: impl Fn(&Cluster, &Node, &Node)) {
    for side in [0, 1] {
        let nodes = undivided_pair();
        story(&nodes, &nodes[side], &nodes[1 - side]);
    }
}

/// Both sides serve a client, so that the merge has to import one of them.
fn split(nodes: &Cluster) {
    nodes.cut(&[0]);
    nodes.iter().for_each(goes_on_alone);
    nodes.iter().zip(["left", "right"]).for_each(|(node, id)| device(node, id).close());
}

fn merge(nodes: &Cluster, queued: u64) {
    nodes.heal();
    are_merged(nodes, queued);
}

fn brief(node: &Node, secs: u32) -> Client {
    node.connect("device").expiry(secs).open()
}

/// Only one node lists a session.
fn shown(nodes: &Cluster) -> Option<ClientInfo> {
    nodes.iter().find_map(|node| node.show("device"))
}

/// The session lasts until this time, and at most 10 s longer.
#[track_caller]
fn ends_at(nodes: &Cluster, time: u64) {
    nodes.wait(time - 1 - nodes.now());
    assert!(shown(nodes).is_some(), "the session ends early");
    nodes.wait(10_000);
    assert!(shown(nodes).is_none(), "the session ends late");
}

#[test]
fn the_expiry_counts_from_the_end_of_the_last_connection() {
    on_both_sides(|nodes, own, _| {
        brief(own, 45).subscribe("t", 1);
        nodes.wait(1_000);
        split(nodes);
        let client = brief(own, 45);
        nodes.wait(25_000);
        let left_at = nodes.now();
        client.close();
        nodes.wait(12_000);
        publish(own, 1..=10);
        merge(nodes, 10);
        ends_at(nodes, left_at + 45_000);
    });
}

#[test]
fn a_client_that_only_stays_connected_keeps_its_session() {
    on_both_sides(|nodes, own, other| {
        let mut client = brief(own, 20);
        client.subscribe("t", 1);
        nodes.cut(&[0]);
        nodes.iter().for_each(goes_on_alone);
        device(other, "other").close();
        nodes.wait(15_000);
        merge(nodes, 0);
        let left_at = nodes.now();
        drop(client);
        nodes.wait(left_at + 15_000 - nodes.now());
        assert!(brief(other, 20).is_present);
    });
}

#[test]
fn a_connection_that_ends_with_its_node_during_the_split_counts_too() {
    on_both_sides(|nodes, own, _| {
        let mut client = brief(own, 45);
        split(nodes);
        client.subscribe("t", 1);
        nodes.wait(25_000);
        let left_at = nodes.now();
        own.kill();
        publish(own.start(), 1..=1);
        merge(nodes, 1);
        publish(own, 2..=2);
        nodes.wait(left_at + 44_000 - nodes.now());
        gets(own, &mut resumed(own, "device"), 1..=2);
    });
}

#[test]
fn the_terms_are_those_of_the_session_that_ends_later() {
    on_both_sides(|nodes, own, other| {
        split(nodes);
        let left_at = nodes.now();
        own.connect("device").expiry(100).keep_alive(77).open().close();
        brief(other, 30).close();
        merge(nodes, 0);
        let shown = shown(nodes).expect("it is there");
        assert_eq!((shown.expiry_interval, shown.keepalive), (100, 77));
        ends_at(nodes, left_at + 100_000);
    });
}

#[test]
fn a_connection_that_its_client_has_left_does_not_shorten_the_expiry() {
    for side in [0, 1] {
        let nodes = Cluster::apart(2);
        let stale = brief(&nodes[side], 5);
        absent(&nodes[1 - side], "device", "t", 1);
        nodes[1].join(&nodes[0]);
        are_merged(&nodes, 0);
        drop(stale);
        nodes.wait(60_000);
        resumed(&nodes[0], "device");
    }
}

#[test]
fn the_session_of_an_absent_client_ends_at_its_time() {
    on_both_sides(|nodes, own, _| {
        let mut client = brief(own, 60);
        client.subscribe("t", 1);
        let left_at = nodes.now();
        client.close();
        nodes.wait(1_000);
        split(nodes);
        nodes.wait(30_000);
        publish(own, 1..=1);
        merge(nodes, 1);
        ends_at(nodes, left_at + 60_000);
    });
}

#[test]
fn a_session_keeps_its_time_of_creation_and_can_be_taken_over() {
    on_both_sides(|nodes, own, other| {
        device(own, "device").close();
        nodes.until("the session has no connection", || shown(nodes).is_some_and(|it| !it.connected));
        let created_at = shown(nodes).expect("it is there").created_at;
        split(nodes);
        // The entries of this side get higher numbers than the other side has.
        (0..50).for_each(|_| resumed(own, "device").close());
        merge(nodes, 0);
        assert_eq!(shown(nodes).map(|it| it.created_at), Some(created_at));
        resumed(other, "device");
    });
}

#[test]
fn a_session_has_the_filters_of_both_sides() {
    on_both_sides(|nodes, own, other| {
        split(nodes);
        absent(own, "device", "a", 1);
        absent(other, "device", "b", 1);
        merge(nodes, 0);
        let (mut client, mut publisher) = (resumed(own, "device"), other.client("publisher"));
        ["a", "b"].iter().for_each(|topic| publisher.publish(topic, topic, 1));
        assert_eq!(client.texts(2), ["a", "b"]);
    });
}

#[test]
fn a_filter_has_its_last_options_or_else_the_higher_qos() {
    for (before, on_own, on_other, after) in [(2, 1, None, 1), (0, 2, None, 2), (0, 2, Some(1), 2)] {
        on_both_sides(|nodes, own, other| {
            absent(own, "device", "t", before);
            split(nodes);
            absent(own, "device", "t", on_own);
            on_other.into_iter().for_each(|qos| absent(other, "device", "t", qos));
            merge(nodes, 0);
            other.client("publisher").publish("t", "x", 2);
            assert_eq!(resumed(own, "device").message().qos, after);
        });
    }
}

#[test]
fn the_will_of_a_connection_that_began_in_the_split_is_published() {
    on_both_sides(|nodes, own, other| {
        split(nodes);
        drop(own.connect("device").expiry(600).will("wills", "gone").will_delay(20).open());
        merge(nodes, 0);
        let mut client = watcher(other, "wills");
        assert_eq!(client.message_within(30_000).map(|will| will.text), Some("gone".into()));
        assert_eq!(client.message_within(30_000), None);
    });
}

#[test]
fn the_count_of_dropped_messages_is_the_higher_one() {
    on_both_sides(|nodes, own, _| {
        let mut client = own.connect("device").expiry(600).zone(|zone| zone.max_mqueue_len = Some(2)).open();
        client.subscribe("t", 1);
        client.close();
        publish(own, 1..=3);
        split(nodes);
        publish(own, 4..=5);
        nodes.heal();
        nodes.is_healthy();
        nodes.until("all is imported", || !nodes.iter().any(Node::has_import));
        assert_eq!(shown(nodes).map(|it| it.mqueue_dropped), Some(3));
    });
}

#[test]
fn a_session_that_has_expired_on_the_other_side_keeps_its_messages_from_before_the_split() {
    on_both_sides(|nodes, own, other| {
        let mut client = brief(own, 20);
        client.subscribe("t", 1).acknowledge_by_hand();
        publish(own, 1..=3);
        client.close();
        nodes.wait(100);
        split(nodes);
        let mut client = brief(own, 20);
        client.acknowledge_by_hand();
        nodes.wait(25_000);
        assert_eq!(other.show("device"), None);
        publish(own, 4..=5);
        client.close();
        merge(nodes, 5);
        gets(own, &mut resumed(own, "device"), 1..=5);
    });
}
