//! A restart drops no queued message, however much memory the start takes.

use super::*;

/// Each message is in its queue once for each of these overlapping filters, which fills the memory quickly.
const FILTERS: u64 = 64;

fn leave_sessions(node: &Node, devices: u64) {
    for number in 0..devices {
        let filter = |n: u64| {
            (0..FILTERS.ilog2()).fold(number.to_string(), |all, level| all + ["/a", "/+"][(n >> level & 1) as usize])
        };
        let (mut client, filters) =
            (device(node, &format!("device-{number}")), Vec::from_iter((0..FILTERS).map(filter)));
        let id = client.send_subscribe(&filters.iter().map(String::as_str).collect::<Vec<_>>(), 1, vec![]);
        client.suback(id);
        client.close();
    }
}

/// Returns the number of messages that the queues have got.
fn publish_to_all(publisher: &mut Client, devices: u64) -> u64 {
    (0..devices).for_each(|n| assert_eq!(publisher.publish_burst(&format!("{n}/a/a/a/a/a/a"), 1..=20), [0; 20]));
    devices * 20 * FILTERS
}

fn all_have(nodes: &[Node], queued: u64) {
    is_healthy(nodes);
    nodes.iter().for_each(|node| assert_eq!(replica(node)["queued"], queued));
}

fn memory_used(node: &Node) -> u64 {
    node.json(&["broker", "stats"])["memory.used"].as_u64().unwrap()
}

fn restart_in_turn_at(percent: u64, groups: &str) {
    let mut nodes = quorum_with(3, |node| {
        node.set("mqtt.session_groups", groups);
        node.set("node.max_memory", "256MB");
    });
    leave_sessions(&nodes[0], 120);
    let (mut publisher, mut queued) = (nodes[0].client("publisher"), 0);
    let began = std::time::Instant::now();
    while nodes.iter().all(|node| memory_used(node) < (256 << 20) / 100 * percent) {
        queued += publish_to_all(&mut publisher, 120);
    }
    // The three nodes have shared this time to apply the entries.
    let replay = began.elapsed() / 2;
    for number in 0..nodes.len() {
        nodes[number].stop();
        nodes[number].start_with_replay(replay);
        all_have(&nodes, queued);
    }
}

#[test]
fn a_rolling_restart_of_twelve_groups_at_60_percent_of_the_memory_drops_nothing() {
    restart_in_turn_at(60, "12");
}

#[test]
fn a_rolling_restart_of_one_group_at_64_percent_of_the_memory_drops_nothing() {
    restart_in_turn_at(64, "1");
}

#[test]
fn a_node_that_starts_above_its_limit_makes_no_leader_drop_messages() {
    let mut nodes = quorum(3);
    leave_sessions(&nodes[0], 2);
    let mut publisher = nodes[0].client("publisher");
    let queued = (0..60).map(|_| publish_to_all(&mut publisher, 2)).sum();
    for limit in ["24MB", "off"] {
        nodes[2].stop();
        nodes[2].set("node.max_memory", limit);
        nodes[2].start();
        until("the leader knows of the memory", || {
            assert_eq!(replica(&nodes[0])["queued"], queued);
            has_alarm(&nodes[0], "sessions_memory_full") == (limit != "off")
        });
    }
    all_have(&nodes, queued);
}

#[test]
fn a_node_that_starts_above_its_limit_evicts_no_stored_session() {
    let mut node = Node::new();
    node.set("mqtt.session_durability", "local");
    undivided(&node);
    node.start();
    absent(&node, "device", "t", 1);
    let (mut publisher, payload) = (node.client("publisher"), "x".repeat(100_000));
    (0..200).for_each(|_| publisher.publish("t", &payload, 1));
    node.stop();
    node.set("node.max_memory", "32MB");
    node.start();
    let mut client = resumed(&node, "device");
    (0..200).for_each(|_| assert_eq!(client.message().payload.len(), payload.len()));
}
