//! Tests of sessions on a quorum of disks: `mqtt.session_durability = quorum`. They need files, the commands of operators, or
//! other parts of a real node. The logic of shards and replicas has its stories in `crates/sim/tests/scenarios/quorum/`.

mod absent;
mod backups;
mod browsing;
mod buffers;
mod crowds;
mod dead_letters;
mod declared_queues;
mod delayed;
mod disk;
mod dividing;
mod events;
mod failures;
mod limits;
mod log_migration;
mod majority;
mod members;
mod merging;
mod queue_view;
mod readers;
mod republish;
mod restarts;
mod restoring;
mod room;
mod seen;
mod session_groups;
mod sessions;
mod settings;
mod stalls;
mod stopping;
mod stream_changes;
mod streams;
mod switching;
mod time;
mod tracing;
mod upgrading;
pub mod wills;

use std::ops::RangeInclusive;

use serde_json::Value;

use crate::client::{Client, Packet};
use crate::node::{Node, cluster_with, sessions_of_4_4, until};

fn replicating(node: &Node) {
    node.set("mqtt.session_durability", "quorum");
    node.set("mqtt.session_alone_after", "off");
}

/// Keeps one session group whatever `SESSION_GROUPS` says, for a test of something that a divided cluster does not do.
fn undivided(node: &Node) {
    node.set("mqtt.session_groups", "1");
}

/// Starts a cluster whose first node is the leader.
fn quorum_with(count: usize, set: impl Fn(&Node)) -> Vec<Node> {
    let mut nodes = cluster_with(count, |node| {
        replicating(node);
        set(node);
    });
    is_healthy(&nodes);
    nodes.sort_by_cached_key(|node| {
        ["leader", "voter", "learner"].iter().position(|role| replica(node)["role"] == *role)
    });
    nodes
}

pub fn quorum(count: usize) -> Vec<Node> {
    quorum_with(count, |_| {})
}

/// The status of a node's replica.
fn replica(node: &Node) -> Value {
    let status = node.json(&["durable", "status"]);
    let own = status["nodes"].as_array().into_iter().flatten().find(|one| one["node"] == node.name.as_str());
    own.map(|own| own["replica"].clone()).unwrap_or_default()
}

/// Waits until each group has its voters on three of these nodes or on all, and no replica lags or moves.
pub fn is_healthy(nodes: &[Node]) {
    let has_voters = |group: &Value| {
        let voters = group["voters"].as_array().cloned().unwrap_or_default();
        let are_these = voters.iter().all(|voter| nodes.iter().any(|node| *voter == node.name.as_str()));
        group["has_quorum"] == true && group["role"] != "waiting" && are_these && voters.len() == nodes.len().min(3)
    };
    let is_empty = |list: &Value| list.as_array().is_none_or(Vec::is_empty);
    let is_at_rest =
        |group: &Value| group["voters"] == group["wanted"] && is_empty(&group["learners"]) && is_empty(&group["moves"]);
    for node in nodes {
        until(&format!("{} has a healthy replica", node.name), || {
            let replica = replica(node);
            replica["lag"] == 0
                && match replica["groups"].as_array().filter(|groups| !groups.is_empty()) {
                    Some(groups) => groups.iter().all(|group| has_voters(group) && is_at_rest(group)),
                    None => has_voters(&replica),
                }
        });
    }
}

fn has_alarm(node: &Node, name: &str) -> bool {
    node.ctl(&["alarms", "list"]).out.contains(name)
}

fn device(node: &Node, id: &str) -> Client {
    node.connect(id).expiry(600).open()
}

fn resumed(node: &Node, id: &str) -> Client {
    let client = device(node, id);
    assert!(client.present, "{} has the session of {id}", node.name);
    client
}

/// Leaves a session with one subscription behind.
fn absent(node: &Node, id: &str, filter: &str, qos: u8) {
    let mut client = device(node, id);
    client.subscribe(filter, qos);
    client.close();
    until("the session has no connection", || node.ctl(&["clients", "show", id]).out.contains("connected=false"));
}

/// Publishes numbers to `t`.
fn publish(node: &Node, numbers: RangeInclusive<u32>) {
    let mut publisher = node.client("publisher");
    numbers.for_each(|number| publisher.publish("t", &number.to_string(), 1));
}

/// The client gets these numbers from `t`, each once, and nothing else. Not for clean sessions: only the Raft log keeps the order
/// between two publishers.
fn gets(node: &Node, client: &mut Client, numbers: RangeInclusive<u32>) {
    node.client("last").publish("t", "end", 1);
    assert_eq!(client.lines_until("end"), numbers.map(|number| format!("t {number}")).collect::<Vec<_>>());
}

#[test]
fn a_fleet_that_comes_back_at_once_to_a_busy_node_gets_its_queues() {
    let node = &quorum(1)[0];
    let ids: Vec<String> = (0..100).map(|n| format!("device-{n}")).collect();
    for id in &ids {
        let mut client = device(node, id);
        client.subscribe("t", 1);
        client.close();
    }
    publish(node, 1..=3);
    node.signal("STOP");
    let connect = |id: &String| node.connect(id).expiry(600).send();
    // Each tenth leaves before its answer.
    let mut fleet: Vec<Client> =
        (0..).zip(ids.iter().map(connect)).filter_map(|(n, client)| (n % 10 > 0).then_some(client)).collect();
    node.signal("CONT");
    for client in &mut fleet {
        assert!(matches!(client.packet(), Packet::Connack { present: true, code: 0, .. }));
        assert_eq!(client.lines_until("3"), ["t 1", "t 2"]);
    }
    gets(node, &mut resumed(node, &ids[0]), 1..=3);
}
