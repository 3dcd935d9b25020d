//! Two histories of the sessions become one: after one of two nodes has gone on alone, and at a join. `lab/two-nodes.sh` has a split.

use super::disk::{damage, gets_large, publish_large};
use super::*;
use crate::disk::with_failing_syncs;

fn pair(alone_after: &str) -> Vec<Node> {
    let nodes = quorum_with(2, |node| node.set("mqtt.session_alone_after", alone_after));
    absent(&nodes[0], "device", "t", 1);
    publish(&nodes[0], 1..=3);
    nodes
}

fn goes_on_alone(node: &Node) {
    until("the node goes on alone", || {
        let replica = replica(node);
        replica["generation"] == 2 && replica["is_waiting"] == false
    });
}

fn has_all_once(nodes: &[Node], id: &str, numbers: RangeInclusive<u32>) {
    let mut client = resumed(&nodes[0], id);
    let mut got: Vec<u32> =
        numbers.clone().map(|_| client.message().text().parse().expect("a number")).collect();
    got.sort_unstable();
    assert_eq!(got, Vec::from_iter(numbers));
}

fn are_merged(nodes: &[Node], queued: u64) {
    is_healthy(nodes);
    let has_import =
        |node: &Node| node.root.join("data/replica.import").read_dir().is_ok_and(|all| all.count() > 0);
    until("all is imported", || {
        nodes.iter().all(|node| !has_import(node) && replica(node)["queued"] == queued)
    });
}

#[test]
fn the_survivor_of_two_nodes_goes_on_and_the_other_one_brings_no_message_back() {
    for dead in [0, 1] {
        let mut nodes = pair("2s");
        nodes.swap(0, dead);
        nodes[0].kill();
        goes_on_alone(&nodes[1]);
        publish(&nodes[1], 4..=5);
        let mut client = resumed(&nodes[1], "device");
        gets(&nodes[1], &mut client, 1..=5);
        nodes[0].start();
        are_merged(&nodes, 0);
        publish(&nodes[0], 6..=6);
        gets(&nodes[0], &mut client, 6..=6);
    }
}

#[test]
fn one_of_three_nodes_never_goes_on_alone() {
    let mut nodes = quorum_with(3, |node| node.set("mqtt.session_alone_after", "2s"));
    absent(&nodes[0], "device", "t", 1);
    nodes[1..].iter_mut().for_each(Node::kill);
    assert_eq!(nodes[0].client("publisher").publish_with("t", "refused", 1, false, vec![]), 0x97);
    assert_eq!(replica(&nodes[0])["generation"], 1);
}

#[test]
fn two_nodes_that_have_gone_on_alone_in_turn_lose_nothing() {
    let mut nodes = pair("2s");
    absent(&nodes[0], "member", "$share/g/t", 1);
    nodes[1].kill();
    goes_on_alone(&nodes[0]);
    publish(&nodes[0], 4..=6);
    nodes[0].kill();
    goes_on_alone(nodes[1].start());
    absent(&nodes[1], "new", "t", 1);
    publish(&nodes[1], 7..=9);
    nodes[0].start();
    are_merged(&nodes, 18);
    [("device", 1), ("member", 4), ("new", 7)]
        .into_iter()
        .for_each(|(id, first)| has_all_once(&nodes, id, first..=9));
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

#[test]
fn a_message_for_many_sessions_is_imported_once() {
    let nodes = [quorum(1).remove(0), quorum(1).remove(0)];
    (0..20).for_each(|n| absent(&nodes[1], &format!("device-{n}"), "t", 1));
    nodes[1].client("publisher").publish("t", &"x".repeat(900_000), 1);
    nodes[1].join(&nodes[0]);
    are_merged(&nodes, 20);
    assert!(replica(&nodes[0])["journal_bytes"].as_u64().is_some_and(|bytes| bytes < 2_000_000));
}

#[test]
fn one_of_two_nodes_goes_on_while_the_disk_of_the_other_is_stuck() {
    for stuck in [0, 1] {
        let mut nodes = [Node::new(), Node::new()];
        let switch = with_failing_syncs(&mut nodes[stuck]);
        for node in &mut nodes {
            node.set("mqtt.session_alone_after", "2s");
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

#[test]
fn an_import_does_not_go_on_with_the_packet_identifiers_of_the_other_history() {
    let nodes = [quorum(1).remove(0), quorum(1).remove(0)];
    absent(&nodes[0], "device", "t", 2);
    let mut client = device(&nodes[1], "device");
    client.subscribe("t", 2).acknowledge_by_hand();
    nodes[1].client("publisher").publish("t", "held", 2);
    assert_eq!(client.message().id, 1);
    nodes[1].join(&nodes[0]);
    // The client may hold the identifier 2 as well, if the journal lacks its last entry.
    let message = resumed(&nodes[0], "device").message();
    assert_eq!((message.text(), message.id), ("held".into(), 1));
}
