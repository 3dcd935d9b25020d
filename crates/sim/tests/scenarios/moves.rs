//! Sessions in `memory` and `local` that move between nodes, or return from a disk.

use mqtt::Reason;

use crate::harness::{Cluster, Config, Packet, SILENT_MS};
use crate::quorum::{absent, device, publish, resumed};

#[test]
fn a_moving_session_waits_for_the_messages_in_a_broken_lane() {
    for (publisher, delay) in [(0, 8_000), (2, 8_000), (0, 90_000), (2, 90_000)] {
        let nodes = Cluster::with(3, Config::in_memory);
        absent(&nodes[1], "device", "t", 1);
        nodes[publisher].delay_lanes(delay);
        nodes.break_lanes();
        publish(&nodes[publisher], 1..=1);
        let mut client = resumed(&nodes[0], "device");
        publish(&nodes[publisher], 2..=2);
        nodes.wait(delay);
        assert_eq!(client.texts(2), ["1", "2"]);
    }
}

#[test]
fn a_merge_asks_again_when_the_node_returns_to_which_its_request_was_passed_on() {
    let nodes = Cluster::with(3, Config::in_memory);
    absent(&nodes[0], "device", "t", 1);
    nodes.cut(&[1]);
    nodes.wait(SILENT_MS);
    // The session is on its way from the first node to the third when the second one asks for it.
    nodes[2].delay_lanes(5_000);
    nodes.break_lanes();
    publish(&nodes[2], 1..=1);
    let _old = resumed(&nodes[2], "device");
    nodes.wait(100);
    let mut new = device(&nodes[1], "device");
    new.subscribe("t", 1);
    nodes.heal();
    nodes.cut_link(1, 2);
    nodes.wait(8_000);
    nodes.heal();
    assert_eq!(new.message_within(5_000).map(|it| it.text).as_deref(), Some("1"));
}

#[test]
fn a_merge_after_a_move_does_not_repeat_a_message_that_reached_the_old_node_late() {
    let nodes = Cluster::with(4, Config::in_memory);
    absent(&nodes[0], "device", "t", 2);
    nodes.cut_link(0, 1);
    nodes.cut_link(0, 2);
    nodes.wait(SILENT_MS);
    absent(&nodes[1], "device", "t", 2);
    nodes[3].delay_lanes(8_000);
    nodes.break_lanes();
    let mut publisher = nodes[3].client("publisher");
    publisher.publish("t", "1", 2);
    let mut client = resumed(&nodes[2], "device");
    nodes.heal();
    nodes.wait(10_000);
    publisher.publish("t", "2", 2);
    assert_eq!(client.texts(2), ["1", "2"]);
}

fn local(count: usize) -> Cluster {
    Cluster::with(count, |config| config.zone.session_durability = broker::SessionDurability::Local)
}

#[test]
fn the_old_node_keeps_a_local_session_while_the_new_disk_hangs() {
    for recovers in [false, true] {
        let nodes = local(2);
        absent(&nodes[1], "device", "t", 1);
        publish(&nodes[1], 1..=1);
        nodes[0].hold_syncs();
        drop(nodes[0].connect("device").expiry(600).send());
        nodes.wait(70_000);
        assert_eq!(nodes[1].connect("device").expiry(600).answer(), mqtt::Reason::ServerUnavailable);
        publish(&nodes[1], 2..=2);
        if recovers {
            nodes[0].release_syncs()
        } else {
            nodes[0].kill()
        }
        nodes.wait(3_000);
        assert_eq!(resumed(&nodes[1], "device").texts(2), ["1", "2"]);
    }
}

#[test]
fn both_nodes_store_the_messages_that_come_while_a_local_session_moves() {
    for survivor in [0, 1] {
        let nodes = local(3);
        absent(&nodes[1], "device", "t", 1);
        // The move waits for the answer of this node.
        nodes[2].freeze();
        let _client = nodes[0].connect("device").expiry(600).send();
        publish(&nodes[survivor], 1..=2);
        [survivor, 1 - survivor, 2].iter().for_each(|n| nodes[*n].kill());
        assert_eq!(resumed(nodes[survivor].start(), "device").texts(2), ["1", "2"]);
    }
}

#[test]
fn a_session_that_moves_in_is_not_evicted_as_growth() {
    let nodes = local(2);
    absent(&nodes[1], "device", "t", 1);
    nodes[1].client("publisher").publish("t", &"x".repeat(400_000), 1);
    nodes[0].use_memory(3_800_000, 4_000_000);
    nodes.wait(2_000);
    drop(resumed(&nodes[0], "device"));
    nodes.wait(10_000);
    assert_eq!(resumed(&nodes[0], "device").message().text.len(), 400_000);
}

#[test]
fn a_client_gets_its_session_although_its_previous_connect_waits_in_vain_on_a_third_node() {
    let nodes = Cluster::with(3, Config::in_memory);
    absent(&nodes[0], "device", "t", 1);
    publish(&nodes[0], 1..=1);
    nodes.wait(1_000);
    nodes.cut_link(0, 1);
    let _previous = nodes[1].connect("device").expiry(600).send();
    nodes.wait(500);
    assert_eq!(resumed(&nodes[2], "device").texts(1), ["1"]);
}

#[test]
fn a_stranger_reaches_no_session_by_way_of_a_node_that_is_cut_off_from_it() {
    let nodes = Cluster::with(3, |config| {
        config.in_memory();
        config.settings.session_owner = config::SessionOwner::Username;
    });
    nodes.cut_link(0, 1);
    nodes[0].connect("id").user("shop").expiry(600).open().close();
    let _first = nodes[1].connect("id").user("other").open();
    assert_eq!(nodes[2].connect("id").user("other").expiry(600).answer(), mqtt::Reason::ClientIdNotValid);
}

#[test]
fn a_wrong_clock_expires_no_local_session() {
    // With two nodes, the session moves to the node with the wrong clock.
    for count in [1, 2] {
        let nodes = local(count);
        absent(&nodes[count - 1], "device", "t", 1);
        nodes[0].set_clock_ahead(3_600_000);
        nodes.wait(60_000);
        nodes[1..].iter().for_each(|node| node.stop());
        for _ in 0..2 {
            nodes[0].stop();
            nodes[0].start();
            nodes.wait(250_000);
            assert!(nodes[0].show("device").is_some(), "the session lasts");
        }
        nodes.wait(41_000);
        assert!(nodes[0].show("device").is_none(), "the session ends at its time");
    }
}

#[test]
fn a_member_that_leaves_its_group_during_a_move_gets_no_later_message() {
    let nodes = Cluster::with(3, Config::in_memory);
    absent(&nodes[1], "device", "$share/g/t", 0);
    let mut other = nodes[1].client("other");
    other.subscribe("$share/g/t", 0);
    // The move waits for the answer of this node.
    nodes[2].freeze();
    let mut client = resumed(&nodes[0], "device");
    client.unsubscribe("$share/g/t");
    nodes[1].client("publisher").publish_burst("t", 1..=20);
    nodes[2].thaw();
    assert_eq!(client.message_within(5_000), None);
    assert_eq!(other.texts(20).len(), 20);
}

#[test]
fn a_session_stays_while_its_client_changes_nodes_faster_than_they_can_answer() {
    let nodes = Cluster::with(2, Config::in_memory);
    absent(&nodes[1], "device", "t", 1);
    let connect = |node: usize| nodes[node].connect("device").expiry(600).send();
    nodes.cut_link(0, 1);
    for node in [0, 1, 0] {
        let _client = connect(node);
        nodes.wait(10);
    }
    // Node 1 sees the last claim of node 0, but only its first request.
    nodes.heal_from(0);
    nodes.wait(10);
    let mut client = connect(1);
    nodes.wait(10);
    nodes.heal();
    assert_eq!(client.packet(), Packet::Connack { is_present: true, reason: Reason::Success });
    nodes[0].client("publisher").publish("t", "1", 1);
    assert_eq!(client.message().text, "1");
}
