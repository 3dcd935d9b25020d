//! Sessions in memory that move between nodes.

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

/// Node 0 replicates its sessions, and the others keep theirs in memory. Node 1 has the absent `device`.
fn mixed() -> Cluster {
    let nodes = Cluster::with(3, Config::in_memory);
    nodes[0].stop();
    nodes[0].configure(|config| config.zone.session_durability = broker::SessionDurability::Quorum);
    nodes[0].start();
    nodes.is_healthy();
    absent(&nodes[1], "device", "t", 2);
    nodes
}

#[test]
fn the_old_node_keeps_a_session_that_the_raft_log_of_the_new_one_cannot_take() {
    let nodes = mixed();
    publish(&nodes[1], 1..=1);
    nodes.iter().for_each(|node| node.hold_syncs());
    drop(nodes[0].connect("device").expiry(600).send());
    nodes.wait(70_000);
    nodes[0].kill();
    nodes[1..].iter().for_each(|node| node.release_syncs());
    nodes.wait(SILENT_MS);
    assert_eq!(resumed(&nodes[1], "device").texts(1), ["1"]);
}

#[test]
fn a_session_that_arrives_is_replicated_before_its_client_gets_it_and_has_each_message_once() {
    for publisher in 0..3 {
        let nodes = mixed();
        let (mut publisher, mut last) = (nodes[publisher].client("publisher"), 0);
        let mut publish = |count| {
            for _ in 0..count {
                last += 1;
                publisher.publish("t", &last.to_string(), 2);
                nodes.wait(2);
            }
        };
        publish(5);
        let mut first = resumed(&nodes[1], "device");
        first.acknowledge_by_hand();
        assert_eq!(first.message().text, "1");
        drop(first);
        drop(nodes[0].connect("device").expiry(600).send());
        publish(200);
        assert_eq!(nodes[0].replica().sessions, 1);
        nodes[1].kill();
        let mut client = resumed(&nodes[0], "device");
        assert_eq!(client.texts(last), Vec::from_iter((1..=last).map(|number| number.to_string())));
        assert_eq!(client.message_within(1_000), None);
    }
}

#[test]
fn a_kill_of_the_new_node_at_any_moment_of_an_arrival_loses_no_message() {
    for moment in (0..400).step_by(20) {
        let nodes = mixed();
        publish(&nodes[1], 1..=3);
        let mut client = nodes[0].connect("device").expiry(600).send();
        client.acknowledge_by_hand();
        nodes.wait(moment);
        nodes[0].kill();
        nodes.wait(2 * SILENT_MS);
        assert_eq!(resumed(&nodes[2], "device").texts(3), ["1", "2", "3"], "after {moment} ms");
    }
}

#[test]
fn a_session_that_moves_in_is_not_evicted_as_growth() {
    let nodes = Cluster::with(2, Config::in_memory);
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
fn a_wrong_clock_expires_no_session_that_moves_to_its_node() {
    let nodes = Cluster::with(2, Config::in_memory);
    absent(&nodes[1], "device", "t", 1);
    nodes[0].set_clock_ahead(3_600_000);
    nodes.wait(60_000);
    nodes[1].stop();
    nodes.wait(500_000);
    assert!(nodes[0].show("device").is_some(), "the session lasts");
    nodes.wait(41_000);
    assert!(nodes[0].show("device").is_none(), "the session ends at its time");
}

#[test]
fn an_adopted_session_keeps_the_rest_of_its_expiry_and_of_its_will_delay() {
    let nodes = Cluster::with(1, Config::in_memory);
    drop(nodes[0].connect("device").expiry(600).will("wills", "gone").will_delay(400).open());
    nodes.wait(300_000);
    nodes.until("the session is replicated", || nodes[0].adopt_all() == 0);
    let mut watcher = nodes[0].connect("watcher").keep_alive(0).open();
    watcher.subscribe("wills", 1);
    assert_eq!(watcher.message_within(80_000), None);
    assert_eq!(watcher.message_within(25_000).map(|will| will.text), Some("gone".into()));
    assert!(nodes[0].show("device").is_some(), "the session lasts");
    nodes.wait(205_000);
    assert!(nodes[0].show("device").is_none(), "the session ends at its time");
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
