//! Messages to many sessions.

use super::*;

/// Leaves so many sessions with the filter `all` behind.
fn crowd(node: &Node, count: usize) {
    (0..count).for_each(|n| absent(node, &format!("crowd-{n}"), "all", 1));
}

#[test]
fn a_broadcast_that_takes_seconds_costs_no_election_and_no_connection() {
    let nodes = quorum_with(3, |config| config.slice = 1);
    // Each of these queues gets a message 128 times.
    let filter = |n: usize| (0..7).map(|level| ["a", "+"][n >> level & 1]).collect::<Vec<_>>().join("/");
    for id in 0..20 {
        let mut client = device(&nodes[0], &format!("hoarder-{id}"));
        (0..128).for_each(|n| _ = client.subscribe(&filter(n), 1));
    }
    let (mut bystander, mut publisher) = (device(&nodes[1], "bystander"), nodes[2].client("publisher"));
    bystander.subscribe("t", 1);
    let (term, began) = (nodes[0].replica().group.term, nodes.now());
    let id = publisher.send_publish(&filter(0), "broadcast", 1);
    nodes.until("a part is queued", || nodes[0].replica().queued > 0);
    assert!(nodes[0].replica().queued < 100);
    assert_eq!(publisher.answer(id), Reason::Success);
    assert!(nodes.now() - began > 2_000);
    gets(&nodes[0], &mut bystander, RangeInclusive::new(1, 0));
    assert!(nodes.iter().map(Node::replica).all(|it| it.group.term == term && it.queued >= 20 * 128));
}

#[test]
fn a_node_that_is_killed_in_the_middle_of_a_broadcast_queues_it_once() {
    let nodes = quorum_with(3, |config| (config.slice, config.log_bytes) = (1, 100));
    crowd(&nodes[0], 30);
    nodes[0].client("publisher").send_publish("all", "once", 1);
    nodes.until("a part is queued", || nodes[1].replica().queued > 10);
    nodes[1].kill();
    nodes[1].start();
    nodes.is_healthy();
    assert!(nodes.iter().all(|node| node.replica().queued == 30));
}
