//! The direction of joins by discovery, with wrong clocks and with nodes that have left.

use super::harness::Harness;
use super::tests::cluster;
use super::*;

const DAY: u64 = 86_400_000;

/// The first `count` hosts are a cluster with data. The next one has no node yet, and its clock is a day behind.
fn with_slow_host(count: usize) -> Harness {
    let mut harness = Harness::new(0, 1);
    for i in 0..=count {
        let host = harness.new_host(NodeName::parse(&format!("n{i}@h")).expect("a name"));
        harness.hosts.push(host);
    }
    for i in 0..count {
        harness.hosts[i].skew += DAY;
        harness.start(i);
        assert_ne!(harness.join(i, 0), Outcome::Failed(Cause::NodeDown));
    }
    harness.retain(0, "kept", Some("yes"));
    harness.run(2_000);
    harness
}

#[test]
fn a_new_node_with_a_slow_clock_and_data_joins_the_older_cluster() {
    for (count, clock) in [(1, "stays"), (2, "stays"), (2, "is set late"), (1, "is set at a restart")] {
        let mut harness = with_slow_host(count);
        harness.start(count);
        harness.retain(count, "new", Some("yes"));
        harness.run(if clock == "is set late" { age::CLOCK_SETTLING } else { 1_000 });
        if clock != "stays" {
            harness.hosts[count].skew = DAY;
        }
        if clock == "is set at a restart" {
            harness.kill(count);
            harness.start(count);
        }
        harness.discover_for(5);
        harness.assert_one_cluster(&(0..=count).collect::<Vec<_>>());
        assert!(harness.retained(count, "kept").is_some(), "{count} members, the clock {clock}");
    }
}

#[test]
fn a_cluster_that_restarts_with_slow_clocks_stays_the_older_one() {
    let mut harness = with_slow_host(2);
    harness.run(3 * SKEW_MAX);
    for i in 0..2 {
        harness.kill(i);
        harness.hosts[i].skew = 0;
        harness.start(i);
    }
    harness.hosts[2].skew = DAY;
    harness.start(2);
    harness.retain(2, "new", Some("yes"));
    harness.discover_for(5);
    harness.assert_one_cluster(&[0, 1, 2]);
    assert!(harness.retained(2, "kept").is_some());
}

#[test]
fn a_node_that_left_and_got_data_is_not_joined_before_its_next_start() {
    let mut harness = cluster(2, 2);
    assert_eq!(harness.command_and_wait(1, Command::Leave), Outcome::Done);
    harness.retain(1, "new", Some("yes"));
    harness.discover_for(10);
    harness.assert_one_cluster(&[0]);
    harness.assert_one_cluster(&[1]);
    harness.kill(1);
    harness.start(1);
    harness.discover_for(5);
    harness.assert_one_cluster(&[0, 1]);
    assert!(harness.retained(0, "new").is_some());
}
