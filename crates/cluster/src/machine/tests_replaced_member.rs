//! Nodes that have the name of an absent member.

use super::harness::Harness;
use super::harness_driver::Driver;
use super::tests::{cluster, seeds};
use super::*;

fn replace(harness: &mut Harness, i: usize) {
    harness.kill(i);
    harness.hosts[i].driver = Driver::default();
    harness.start(i);
}

/// Three members, of which the last has been replaced and reached.
fn replaced(seed: u64) -> Harness {
    let mut harness = cluster(3, seed);
    replace(&mut harness, 2);
    harness.run(2_000);
    assert!(waits(&harness, 2), "seed {seed}");
    harness
}

fn waits(harness: &Harness, i: usize) -> bool {
    harness.node(i).replaced_member().is_some()
}

/// Asserts that the node waits, or does not, in each moment of that time.
fn stays(harness: &mut Harness, i: usize, is_waiting: bool, millis: u64) {
    for _ in 0..millis / 10 {
        harness.run(10);
        assert_eq!(waits(harness, i), is_waiting, "at {}", harness.at);
    }
}

fn force_out(harness: &mut Harness, by: usize, whom: usize) {
    let name = harness.hosts[whom].name.clone();
    assert_eq!(harness.command_and_wait(by, Command::ForceLeave(name)), Outcome::Done);
}

/// Two members, of which the second is stopped and has been removed by autoclean.
fn cleaned(seed: u64) -> Harness {
    let mut harness = cluster(2, seed);
    harness.hosts[0].autoclean = Some(Duration::from_secs(2));
    (0..2).for_each(|i| harness.kill(i));
    harness.start(0);
    harness.run(4_000);
    harness.assert_one_cluster(&[0]);
    harness
}

#[test]
fn a_replaced_node_waits_through_restarts_and_silence_until_it_joins() {
    for seed in seeds(4) {
        let mut harness = replaced(seed);
        harness.cut(&[2], &[0, 1]);
        harness.kill(2);
        harness.start(2);
        stays(&mut harness, 2, true, 20_000);
        harness.reconnect();
        stays(&mut harness, 2, true, 5_000 + seed * 700);
        assert_eq!(harness.join(2, 1), Outcome::Done);
        stays(&mut harness, 2, false, 5_000);
        harness.assert_one_cluster(&[0, 1, 2]);
    }
}

#[test]
fn replaced_nodes_join_their_cluster_by_discovery_and_never_each_other() {
    let mut harness = replaced(10);
    replace(&mut harness, 1);
    harness.run(2_000);
    harness.kill(0);
    assert_eq!(harness.join(1, 2), Outcome::Failed(Cause::JoinInProgress));
    harness.discover_for(10);
    assert!(waits(&harness, 1) && waits(&harness, 2));
    harness.start(0);
    harness.discover_for(10);
    harness.assert_one_cluster(&[0, 1, 2]);
    assert!(!waits(&harness, 1) && !waits(&harness, 2));
}

#[test]
fn a_removal_ends_the_wait_although_another_member_has_not_heard_of_it() {
    let mut harness = replaced(11);
    harness.cut(&[0], &[1]);
    force_out(&mut harness, 0, 2);
    harness.run(2_000);
    stays(&mut harness, 2, false, 20_000);
}

#[test]
fn the_wait_ends_when_no_member_is_left() {
    let mut harness = replaced(12);
    assert_eq!(harness.command_and_wait(0, Command::Leave), Outcome::Done);
    stays(&mut harness, 2, true, 5_000);
    assert_eq!(harness.command_and_wait(1, Command::Leave), Outcome::Done);
    harness.run(7_000);
    stays(&mut harness, 2, false, 10_000);
}

#[test]
fn an_operator_can_let_a_waiting_node_stay_alone() {
    let mut harness = replaced(13);
    assert_eq!(harness.command_and_wait(2, Command::Leave), Outcome::Done);
    harness.kill(2);
    harness.start(2);
    stays(&mut harness, 2, false, 20_000);
}

#[test]
fn a_node_that_left_or_was_forced_out_does_not_wait_for_members_that_do_not_know() {
    for is_forced in [false, true] {
        let mut harness = cluster(3, 14);
        harness.cut(&[0], &[1, 2]);
        if is_forced {
            force_out(&mut harness, 1, 2);
        } else {
            assert_eq!(harness.command_and_wait(2, Command::Leave), Outcome::Done);
        }
        harness.run(3_000);
        harness.kill(1);
        harness.reconnect();
        stays(&mut harness, 2, false, 20_000);
    }
}

#[test]
fn at_the_address_of_a_cleaned_member_only_a_node_without_data_waits() {
    for has_data in [false, true] {
        let mut harness = cleaned(15);
        harness.cut(&[0], &[1]);
        replace(&mut harness, 1);
        if has_data {
            harness.retain(1, "own", Some("yes"));
        }
        harness.reconnect();
        harness.run(2_000);
        stays(&mut harness, 1, !has_data, 10_000);
    }
}

#[test]
fn a_node_that_left_does_not_wait_because_of_an_earlier_holder_of_its_name() {
    let mut harness = cleaned(16);
    replace(&mut harness, 1);
    assert_eq!(harness.join(1, 0), Outcome::Done);
    assert_eq!(harness.command_and_wait(1, Command::Leave), Outcome::Done);
    stays(&mut harness, 1, false, 70_000);
}

#[test]
fn a_leave_names_an_unreachable_member_once_although_it_was_replaced_before() {
    let mut harness = cleaned(17);
    replace(&mut harness, 1);
    assert_eq!(harness.join(1, 0), Outcome::Done);
    harness.kill(1);
    let former = harness.node(0).identity().cluster;
    assert_eq!(harness.command_and_wait(0, Command::Leave), Outcome::Done);
    assert_eq!(harness.node(0).pending_leave_notices(former), [harness.hosts[1].name.clone()]);
}

#[test]
fn a_host_that_has_joined_twice_through_different_members_is_listed_once() {
    for seed in seeds(5) {
        let mut harness = cluster(3, seed);
        harness.kill(1);
        replace(&mut harness, 2);
        assert_eq!(harness.join(2, 0), Outcome::Done);
        harness.kill(0);
        harness.start(1);
        replace(&mut harness, 2);
        assert_eq!(harness.join(2, 1), Outcome::Done);
        harness.start(0);
        harness.run(6_000);
        harness.assert_one_cluster(&[0, 1, 2]);
    }
}
