//! A running cluster switches from `memory` to `quorum`, node by node, and back.

use super::*;

/// Each node has one absent session with three messages.
fn with_sessions(count: usize) -> Vec<Node> {
    let nodes = cluster_with(count, sessions_of_4_4);
    for (n, node) in nodes.iter().enumerate() {
        absent(node, &format!("device-{n}"), "t", 1);
    }
    publish(&nodes[0], 1..=3);
    nodes
}

fn all_have_their_messages(nodes: &[Node]) {
    nodes[0].client("last").publish("t", "end", 1);
    for n in 0..nodes.len() {
        assert_eq!(resumed(&nodes[0], &format!("device-{n}")).lines_until("end"), ["t 1", "t 2", "t 3"]);
    }
}

#[test]
fn durable_adopt_replicates_all_sessions_before_any_node_restarts() {
    let mut nodes = with_sessions(3);
    nodes[1].ctl(&["durable", "adopt"]).has("All persistent sessions are replicated").ok();
    is_healthy(&nodes);
    for node in &mut nodes {
        node.kill();
        replicating(node);
        node.start();
    }
    all_have_their_messages(&nodes);
}

#[test]
fn durable_adopt_fails_while_a_member_is_down() {
    let mut nodes = cluster_with(2, sessions_of_4_4);
    nodes[1].kill();
    assert!(nodes[0].ctl(&["durable", "adopt"]).fails().contains(&nodes[1].name));
}

#[test]
fn a_node_that_stops_for_the_switch_replicates_its_sessions_by_itself() {
    for count in [1, 3] {
        let mut nodes = with_sessions(count);
        replicating(&nodes[0]);
        for node in &mut nodes {
            node.stop();
            replicating(node);
            node.start();
        }
        all_have_their_messages(&nodes);
    }
}

#[test]
fn a_session_goes_back_into_memory_under_traffic_when_all_nodes_have_that_setting() {
    let mut nodes = quorum(2);
    absent(&nodes[0], "device", "t", 2);
    publish(&nodes[0], 1..=3);
    for at in 0..2 {
        nodes[at].stop();
        nodes[at].set("mqtt.session_durability", "memory");
        nodes[at].start();
        is_healthy(&nodes);
    }
    let (mut client, mut publisher) = (resumed(&nodes[0], "device"), nodes[1].client("publisher"));
    let mut next = 4;
    (1..=3).for_each(|number| assert_eq!(client.message().text(), number.to_string()));
    until("the session has left the Raft log", || {
        let burst = next..=next + 19;
        assert_eq!(publisher.publish_burst("t", burst.clone()), [0; 20]);
        publisher.publish("t", "once", 2);
        assert_eq!(client.lines_until("once"), burst.map(|number| format!("t {number}")).collect::<Vec<_>>());
        next += 20;
        replica(&nodes[0])["sessions"] == 0
    });
    client.close();
    publish(&nodes[0], 1..=2);
    gets(&nodes[0], &mut resumed(&nodes[0], "device"), 1..=2);
    assert_eq!(replica(&nodes[0])["sessions"], 0);
}
