//! Sessions before MQTT 5.0 do not expire. A shortage ends those that clients with random ids leave behind.

use std::time::Duration;

use broker::DropReason;

use super::*;

const MEMORY: u64 = 2_000_000;

fn lasting(config: &mut Config) {
    config.zone.session_expiry_interval = Duration::MAX;
}

fn connect(node: &Node, user: &'static str, id: &str) -> Client {
    node.connect(id).version(Version::V311).keep().user(user).open()
}

fn leave(node: &Node, user: &'static str, id: &str, filter: &str) {
    let mut client = connect(node, user, id);
    client.subscribe(filter, 1);
    client.close();
}

fn flood(nodes: &Cluster, filter_len: usize) {
    for number in 1..=1_000 {
        leave(&nodes[0], "app", &format!("app-{number}"), &format!("{number:0filter_len$}"));
        nodes.wait(10);
    }
}

fn ended(nodes: &Cluster) -> u64 {
    nodes.iter().map(|node| node.dropped(DropReason::Abandoned)).sum()
}

/// The sleepers are older than the flood. One has never resumed its session, and the other has the user of the flood.
fn spares_sleepers(nodes: &Cluster, filter_len: usize) {
    leave(&nodes[0], "meter", "sleeper", "t");
    for _ in 0..2 {
        leave(&nodes[0], "app", "resumed", "t");
        nodes.wait(10);
    }
    nodes[0].connect("own-choice").user("app").expiry(u32::MAX).open().close();
    publish(&nodes[0], 1..=3);
    flood(nodes, filter_len);
    assert!(ended(nodes) > 300, "{}", ended(nodes));
    assert_eq!(["app-1", "app-1000", "own-choice"].map(|id| nodes[0].show(id).is_some()), [false, true, true]);
    for (user, id) in [("meter", "sleeper"), ("app", "resumed")] {
        assert_eq!(connect(&nodes[nodes.len() - 1], user, id).texts(3), ["1", "2", "3"]);
    }
}

#[test]
fn random_ids_cannot_fill_the_memory_of_any_node_and_cost_sleeping_devices_nothing() {
    let nodes = quorum_with(3, lasting);
    nodes[2].use_memory(MEMORY / 10, MEMORY);
    spares_sleepers(&nodes, 1_000);
}

#[test]
fn random_ids_cannot_fill_the_disk() {
    let nodes = quorum_with(1, |config| {
        lasting(config);
        config.log_bytes = 1 << 20;
    });
    nodes[0].limit_disk(40_000_000);
    spares_sleepers(&nodes, 30_000);
    nodes.until("the disk has room", || nodes[0].replica().group.shortage.is_none());
}

#[test]
fn random_ids_cannot_fill_a_node_that_keeps_its_sessions_in_memory() {
    let nodes = Cluster::with(1, |config| {
        config.in_memory();
        lasting(config);
    });
    nodes[0].use_memory(MEMORY / 100 * 72, MEMORY);
    spares_sleepers(&nodes, 1_000);
}

#[test]
fn no_session_ends_without_growth_and_the_queues_of_abandoned_ones_go_before_any_other() {
    let nodes = quorum_with(1, |config| {
        lasting(config);
        config.undivided();
    });
    leave(&nodes[0], "meter", "sleeper", "t");
    (0..200).for_each(|n| leave(&nodes[0], "app", &format!("app-{n}"), "t"));
    publish(&nodes[0], 1..=40);
    nodes[0].kill();
    nodes[0].use_memory(MEMORY / 100 * 55, MEMORY);
    nodes[0].start();
    nodes.wait(10_000);
    assert_eq!((nodes[0].replica().sessions, ended(&nodes)), (201, 0));
    publish(&nodes[0], 41..=400);
    assert!(nodes[0].replica().sessions < 100, "{}", nodes[0].replica().sessions);
    assert_eq!(nodes[0].dropped(DropReason::Shortened), 0);
    gets(&nodes[0], &mut connect(&nodes[0], "meter", "sleeper"), 1..=400);
}
