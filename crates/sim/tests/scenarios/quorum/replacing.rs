//! Nodes with new names replace members that never return, and that nobody removes.

use super::*;

/// The first `members` of `count` nodes are a cluster with three messages for `device`.
fn with_spares(members: usize, count: usize, set: fn(&mut Config)) -> Cluster {
    let nodes = Cluster::apart_with(count, set);
    nodes[1..members].iter().for_each(|node| node.join(&nodes[0]));
    absent(&nodes[0], "device", "t", 1);
    publish(&nodes[0], 1..=3);
    nodes.wait(2_000);
    nodes
}

/// Replaces two nodes as EMQX's operator does. The fifth node is outside.
fn replaced_pair(set: fn(&mut Config)) -> Cluster {
    let nodes = with_spares(2, 5, set);
    nodes[2..4].iter().for_each(|node| node.join(&nodes[0]));
    [1, 0].into_iter().for_each(|old| nodes[old].stop());
    nodes.wait(3_000);
    nodes
}

#[test]
fn one_of_two_replacements_goes_on_alone_also_after_its_restart() {
    let nodes = replaced_pair(Config::undivided);
    nodes[2..].iter().for_each(Node::kill);
    nodes.start_together(&[2, 3]);
    nodes[3].is_ready();
    nodes.leader();
    nodes[2].kill();
    publish(&nodes[3], 4..=6);
    gets(&nodes[3], &mut resumed(&nodes[3], "device"), 1..=6);
}

#[test]
fn one_of_two_replacements_may_lose_its_disk() {
    for set in [Config::undivided, Config::divided] {
        let nodes = replaced_pair(set);
        nodes[2].kill();
        nodes[2].force_out();
        nodes[4].join(&nodes[3]);
        publish(&nodes[4], 4..=6);
        gets(&nodes[4], &mut resumed(&nodes[3], "device"), 1..=6);
    }
}

#[test]
fn three_nodes_that_are_replaced_in_turn_tolerate_the_loss_of_one() {
    for (set, end) in [
        (Config::undivided as fn(&mut Config), Node::kill as fn(&Node)),
        (Config::divided, Node::kill),
        (Config::divided, Node::stop),
    ] {
        let nodes = with_spares(3, 6, set);
        for old in 0..3 {
            end(&nodes[old]);
            nodes.wait(100);
            nodes[old + 3].join(&nodes[old + 1]);
            nodes.wait(500);
        }
        nodes[3].kill();
        nodes[4].groups().iter().for_each(|group| _ = nodes.leader_of(group));
        gets(&nodes[4], &mut resumed(&nodes[5], "device"), 1..=3);
    }
}

#[test]
fn a_retired_node_that_returns_counts_again() {
    let nodes = replaced_pair(Config::undivided);
    nodes[4].kill();
    nodes[0].start();
    nodes.is_healthy();
    nodes.cut(&[3]);
    nodes.wait(12_000);
    assert_eq!(nodes[3].replica().group.leader, None);
    gets(&nodes[0], &mut resumed(&nodes[2], "device"), 1..=3);
}

#[test]
fn one_stopped_node_does_not_make_a_pair_of_three() {
    let nodes = Cluster::with(3, Config::undivided);
    nodes[2].stop();
    nodes.wait(12_000);
    nodes.cut(&[0]);
    nodes.wait(12_000);
    assert!(nodes[..2].iter().all(|node| node.replica().group.leader.is_none()));
}

fn with_replicants(cores: usize) -> Cluster {
    let nodes = Cluster::new(cores + 2);
    absent(&nodes[0], "device", "t", 1);
    for node in &nodes[cores..] {
        node.configure(|config| config.is_replicant = true);
        node.stop();
        node.start();
    }
    nodes.wait(4_000);
    nodes
}

#[test]
fn a_core_restarts_without_an_outage_and_outlives_all_replicants() {
    let nodes = with_replicants(1);
    assert!(nodes[0].divide().is_err(), "a division would wait for a second voter");
    nodes[0].stop();
    publish(&nodes[1], 1..=3);
    nodes[0].start();
    nodes.wait(4_000);
    nodes[1..].iter().for_each(Node::kill);
    gets(&nodes[0], &mut resumed(&nodes[0], "device"), 1..=3);
}

#[test]
fn two_cores_tolerate_the_loss_of_one_or_of_all_replicants() {
    for lost in [1..2, 2..4] {
        let nodes = with_replicants(2);
        publish(&nodes[3], 1..=3);
        nodes[lost].iter().for_each(Node::kill);
        gets(&nodes[0], &mut resumed(&nodes[0], "device"), 1..=3);
    }
}
