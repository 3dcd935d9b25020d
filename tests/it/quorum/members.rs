//! Members come and go.

use std::path::Path;

use super::*;
use crate::node::copy_folder;

#[test]
fn the_sessions_stay_with_the_last_node_when_the_others_leave() {
    let nodes = quorum(3);
    absent(&nodes[0], "device", "t", 1);
    for (node, number) in nodes.iter().zip(1..=2) {
        publish(node, number..=number);
        node.ctl(&["cluster", "leave"]).ok();
        assert!(!device(node, "device").present);
    }
    gets(&nodes[2], &mut resumed(&nodes[2], "device"), 1..=2);
    assert_eq!(replica(&nodes[2])["generation"], 1);
    let backups = std::fs::read_dir(nodes[0].root.join("data/backup")).expect("a backup").flatten();
    let (latest, mut restored) = (backups.map(|dir| dir.path()).max().expect("a backup"), Node::new());
    std::fs::rename(latest.join("replica"), restored.root.join("data/replica")).expect("moved");
    restored.start();
    gets(&restored, &mut resumed(&restored, "device"), 1..=1);
}

#[test]
fn force_leave_of_a_dead_majority_lets_the_survivor_go_on_and_says_what_may_be_lost() {
    let mut nodes = quorum(3);
    absent(&nodes[0], "device", "t", 1);
    publish(&nodes[2], 1..=5);
    nodes[..2].iter_mut().for_each(Node::kill);
    until("the quorum is missed", || replica(&nodes[2])["has_quorum"] == false);
    for dead in &nodes[..2] {
        nodes[2].ctl(&["cluster", "force-leave", &dead.name]).has("only removed nodes had are lost");
    }
    publish(&nodes[2], 6..=8);
    gets(&nodes[2], &mut resumed(&nodes[2], "device"), 1..=8);
    assert!(has_alarm(&nodes[2], "sessions_recovered"));
}

#[test]
fn the_sessions_go_on_when_a_majority_that_was_cleaned_away_is_replaced() {
    let mut nodes = quorum_with(3, |node| node.set("cluster.autoclean", "2s"));
    absent(&nodes[0], "device", "t", 1);
    publish(&nodes[0], 1..=3);
    nodes[1..].iter_mut().for_each(Node::kill);
    nodes[0].sees(&[&nodes[0]], &[]);
    for n in 1..3 {
        std::fs::remove_dir_all(nodes[n].root.join("data")).expect("removed");
        nodes[n].start();
        nodes[n].join(&nodes[0]);
    }
    is_healthy(&nodes);
    gets(&nodes[1], &mut resumed(&nodes[2], "device"), 1..=3);
}

/// The journal is that of another node, so this one goes on as the survivor.
#[test]
fn a_journal_of_format_1_opens() {
    let mut node = Node::new();
    copy_folder(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/quorum/format-1"), &node.root.join("data"));
    node.start();
    gets(&node, &mut resumed(&node, "device"), 1..=4);
}
