//! Two histories of the sessions become one: after one of two nodes has gone on alone, and at a join. `lab/two-nodes.sh` has a split.

use super::disk::{damage, gets_large, publish_large};
use super::*;
use crate::disk::with_failing_syncs;

fn has_all_once(nodes: &[Node], id: &str, numbers: RangeInclusive<u32>) {
    let mut client = resumed(&nodes[0], id);
    let mut got: Vec<u32> = numbers.clone().map(|_| client.message().text().parse().expect("a number")).collect();
    got.sort_unstable();
    assert_eq!(got, Vec::from_iter(numbers));
}

fn are_merged(nodes: &[Node], queued: u64) {
    is_healthy(nodes);
    let has_import = |node: &Node| node.root.join("data/replica.import").read_dir().is_ok_and(|all| all.count() > 0);
    until("all is imported", || nodes.iter().all(|node| !has_import(node) && replica(node)["queued"] == queued));
}

#[test]
fn a_node_that_joins_brings_its_sessions_even_if_it_crashes_then() {
    let mut nodes = [quorum(1).remove(0), quorum(1).remove(0)];
    for (node, (id, numbers)) in nodes.iter().zip([("host", 1..=3), ("guest", 4..=6)]) {
        [id, "both"].into_iter().for_each(|id| absent(node, id, "t", 1));
        publish(node, numbers);
    }
    nodes[1].join(&nodes[0]);
    nodes[1].kill();
    nodes[1].start();
    are_merged(&nodes, 12);
    [("host", 1..=3), ("guest", 4..=6), ("both", 1..=6)]
        .into_iter()
        .for_each(|(id, all)| has_all_once(&nodes, id, all));
}

/// No node of a divided cluster goes on alone.
#[test]
fn one_of_two_nodes_goes_on_while_the_disk_of_the_other_is_stuck() {
    for stuck in [0, 1] {
        let mut nodes = [Node::new(), Node::new()];
        let switch = with_failing_syncs(&mut nodes[stuck]);
        for node in &mut nodes {
            undivided(node);
            node.set("mqtt.session_alone_after", "1s");
            node.set("mqtt.session_quorum_wait", "60s");
            node.start();
        }
        nodes[1].join(&nodes[0]);
        is_healthy(&nodes);
        let sound = &nodes[1 - stuck];
        absent(sound, "device", "t", 1);
        std::fs::write(&switch, "").expect("written");
        publish(sound, 1..=3);
        until("an alarm says so", || has_alarm(sound, "sessions_alone"));
        std::fs::remove_file(switch).expect("removed");
        are_merged(&nodes, 3);
        has_all_once(&nodes, "device", 1..=3);
    }
}

#[test]
fn a_node_that_leaves_right_after_its_join_finishes_its_import_first() {
    let nodes = [quorum(1).remove(0), quorum(1).remove(0)];
    absent(&nodes[1], "device", "t", 1);
    publish_large(&nodes[1], 1..=200);
    nodes[1].join(&nodes[0]);
    until("it has left", || nodes[1].ctl(&["cluster", "leave"]).out.contains("successfully"));
    gets_large(&mut resumed(&nodes[0], "device"), 1..=200);
}

#[test]
fn a_damaged_message_costs_an_import_only_that_one_and_an_alarm_says_so() {
    let nodes = [quorum(1).remove(0), quorum(1).remove(0)];
    absent(&nodes[1], "device", "t", 1);
    publish_large(&nodes[1], 1..=5);
    damage(&nodes[1], 3);
    nodes[1].join(&nodes[0]);
    are_merged(&nodes, 4);
    until("the damage is reported", || has_alarm(&nodes[1], "sessions_damaged"));
    gets_large(&mut resumed(&nodes[0], "device"), [1, 2, 4, 5].into_iter());
}
