//! The sender of a snapshot learns of lost frames from its receiver, and does not take a delay for a loss.

use consensus::{Event, Role};

use super::*;

/// Half of the shortest time limit after which a sender repeats a snapshot.
const COPY_MS: u64 = 1_500;

fn snapshots(node: &Node) -> usize {
    node.events().iter().filter(|event| matches!(event, Event::Installed { .. })).count()
}

/// Waits until a node has so many snapshots. No snapshot may take long.
#[track_caller]
fn gets_snapshots(nodes: &Cluster, node: &Node, count: usize, round: u64) {
    while snapshots(node) < count {
        let (before, began) = (snapshots(node), nodes.now());
        nodes.until("a snapshot arrives", || snapshots(node) > before);
        assert!(nodes.now() - began < COPY_MS, "round {round}: {} ms", nodes.now() - began);
    }
}

#[test]
fn none_of_fifty_joins_waits_for_its_snapshot() {
    for round in 0..50 {
        let nodes = Cluster::apart_with(2, |config| config.seed += round);
        absent(&nodes[0], "device", "t", 1);
        publish(&nodes[0], 1..=3);
        nodes[1].begin_join(&nodes[0]);
        nodes.until("the node is a learner", || !nodes[0].replica().group.learners.is_empty());
        // The lanes break at each step of the snapshot.
        nodes.wait(round % 10);
        nodes.break_lanes();
        gets_snapshots(&nodes, &nodes[1], nodes[0].groups().iter().count(), round);
        let began = nodes.now();
        nodes.is_healthy();
        assert!(nodes.now() - began < COPY_MS, "round {round}: the vote takes {} ms", nodes.now() - began);
        gets(&nodes[0], &mut resumed(&nodes[1], "device"), 1..=3);
    }
}

#[test]
fn none_of_fifty_freezes_waits_for_its_snapshot() {
    let nodes = undivided_pair();
    absent(&nodes[0], "device", "t", 1);
    for round in 0..50 {
        let (frozen, other) = (round as usize % 2, &nodes[1 - round as usize % 2]);
        let count = snapshots(&nodes[frozen]) + 1;
        nodes[frozen].freeze();
        publish(other, round..=round);
        nodes.wait(u64::from(round) * 7);
        // The lane of one direction returns later than that of the other.
        nodes.lose_frames_to(frozen, true);
        nodes[frozen].thaw();
        nodes.until("the node is back", || other.running_members() == 2);
        nodes.wait(u64::from(round % 5) * 100);
        nodes.lose_frames_to(frozen, false);
        gets_snapshots(&nodes, &nodes[frozen], count, round.into());
        nodes.is_healthy();
    }
    gets(&nodes[0], &mut resumed(&nodes[1], "device"), 0..=49);
}

#[test]
fn a_snapshot_goes_on_although_its_frames_or_their_answers_take_seconds() {
    for (from, to) in [(0, 1), (1, 0)] {
        let nodes = Cluster::apart_with(2, |config| (config.session_groups, config.move_rate) = (1, Some(1 << 20)));
        absent(&nodes[0], "device", "t", 1);
        publish_large(&nodes[0], 1..=40);
        nodes[1].begin_join(&nodes[0]);
        let received = || nodes[1].replica().group.snapshot_bytes;
        nodes.until("the snapshot has begun", || received() > Some(0));
        nodes.delay_frames(from, to);
        nodes.wait(6_000);
        nodes.release_frames();
        nodes.until("the node votes", || {
            assert!(received() > Some(0) || snapshots(&nodes[1]) == 1, "the snapshot begins anew");
            nodes[1].role() == Role::Voter
        });
    }
}

#[test]
fn a_node_that_joins_during_a_sync_gets_its_copy() {
    let nodes = Cluster::apart_with(2, Config::undivided);
    nodes[1].slow_syncs(100);
    let _client = nodes[1].connect("device").expiry(600).send();
    nodes.wait(10);
    nodes.lose_frames_to(1, true);
    nodes[1].begin_join(&nodes[0]);
    nodes.wait(2_500);
    nodes.lose_frames_to(1, false);
    nodes.until("the node votes", || nodes[1].role() == Role::Voter);
}
