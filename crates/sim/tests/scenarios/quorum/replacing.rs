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

fn with_replicants(cores: usize, set: fn(&mut Config)) -> Cluster {
    let nodes = Cluster::with(cores + 2, set);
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
fn after_a_restart_of_all_nodes_a_replicant_that_stays_down_is_no_missing_copy_and_a_core_is_one() {
    for set in [Config::undivided, Config::divided] {
        let nodes = with_replicants(2, set);
        let restart_without_the_last = || {
            nodes.stop_together(&[0, 1, 2, 3]);
            nodes.start_together(&[0, 1, 2]);
            nodes.wait(10_000);
            Vec::from_iter(nodes[..3].iter().map(|node| node.replica().group.non_voters))
        };
        assert_eq!(restart_without_the_last(), [2, 2, 2]);
        nodes[3].configure(|config| config.is_replicant = false);
        nodes[3].start();
        nodes.wait(20_000);
        assert_eq!(restart_without_the_last(), [1, 1, 1]);
    }
}

#[test]
fn replicants_wait_for_their_only_core_which_outlives_them() {
    let nodes = with_replicants(1, Config::undivided);
    assert!(nodes[0].divide().is_err(), "a division would wait for a second voter");
    let began = nodes.now();
    nodes[0].stop();
    assert!(nodes.now() - began < 5_000, "the core waits for no successor");
    nodes.wait(12_000);
    assert!(nodes[1..].iter().all(|node| node.replica().group.leader.is_none()));
    nodes[0].start();
    nodes.wait(4_000);
    publish(&nodes[1], 1..=3);
    nodes[1..].iter().for_each(Node::kill);
    gets(&nodes[0], &mut resumed(&nodes[0], "device"), 1..=3);
}

#[test]
fn two_cores_tolerate_the_loss_of_one_or_of_all_replicants() {
    for lost in [1..2, 2..4] {
        let nodes = with_replicants(2, Config::undivided);
        publish(&nodes[3], 1..=3);
        nodes[lost].iter().for_each(Node::kill);
        gets(&nodes[0], &mut resumed(&nodes[0], "device"), 1..=3);
    }
}

#[test]
fn two_cores_are_the_only_voters_also_in_a_divided_cluster() {
    for set in [Config::undivided, Config::divided] {
        let nodes = with_replicants(2, set);
        nodes.wait(30_000);
        assert_eq!(nodes[0].replica().group.voters.len(), 2);
        publish(&nodes[3], 1..=3);
        nodes[2..].iter().for_each(Node::kill);
        nodes[0].groups().iter().for_each(|group| _ = nodes.leader_of(group));
        gets(&nodes[0], &mut resumed(&nodes[1], "device"), 1..=3);
    }
}

#[test]
fn of_two_cores_only_the_one_with_most_replicants_goes_on() {
    for lonely in [0, 1] {
        let nodes = with_replicants(2, Config::undivided);
        publish(&nodes[3], 1..=3);
        nodes.cut(&[lonely]);
        nodes.wait(20_000);
        assert_eq!(nodes[lonely].replica().group.leader, None);
        publish(&nodes[2], 4..=6);
        nodes.heal();
        nodes.wait(20_000);
        gets(&nodes[0], &mut resumed(&nodes[lonely], "device"), 1..=6);
    }
    let nodes = with_replicants(2, Config::undivided);
    nodes.cut(&[0, 2]);
    nodes.wait(20_000);
    assert!(nodes[..].iter().all(|node| node.replica().group.leader.is_none()));
}

#[test]
fn a_core_does_not_wait_for_replicants_that_have_ended() {
    let nodes = with_replicants(2, Config::undivided);
    publish(&nodes[3], 1..=3);
    nodes[2..].iter().for_each(Node::kill);
    nodes.wait(12_000);
    nodes[1].kill();
    gets(&nodes[0], &mut resumed(&nodes[0], "device"), 1..=3);
}
