//! Scenarios for placed groups and for the end of a log, with a small state machine. The tests of the replicated sessions and
//! the simulation cover the undivided log.

mod cluster;
mod machine;

use crate::id::SeededRng;
use crate::timing::{QUIET_MS, STATUS_MS, TICK_MS};
use crate::{Ending, Event, MarkedEntryProgress, MemberState, Role};
use cluster::{Cluster, STEP_MS, SUBGROUPS, key, number_of};

fn layout(cluster: &Cluster) -> Vec<Vec<usize>> {
    (0..SUBGROUPS).map(|subgroup| cluster.holders(subgroup)).collect()
}

fn copies(cluster: &Cluster) -> usize {
    cluster.count_events(|event| matches!(event, Event::Installed { is_sequel: false, .. }))
}

fn recoveries(cluster: &Cluster) -> usize {
    cluster.count_events(|event| matches!(event, Event::Recovered { .. } | Event::Diverged))
}

#[test]
fn only_a_quiet_node_without_peers_skips_ticks() {
    let longest_sleep = |cluster: &mut Cluster| {
        let sleep = |_| {
            cluster.step();
            cluster.nodes[0].groups[0].wake_at(cluster.now).expect("it has a replica") - cluster.now.at
        };
        (0..20).map(sleep).max()
    };
    for (nodes, sleep_at_rest) in [(1, STATUS_MS), (2, TICK_MS)] {
        let mut cluster = Cluster::undivided(nodes, 0);
        cluster.run(2 * QUIET_MS);
        assert_eq!(longest_sleep(&mut cluster), Some(sleep_at_rest));
        cluster.propose(0, 0);
        assert_eq!(longest_sleep(&mut cluster), Some(TICK_MS));
    }
}

#[test]
fn a_division_sends_no_state_and_its_subgroups_have_leaders_at_once() {
    let mut cluster = Cluster::undivided(6, 3);
    cluster.propose_everywhere();
    let before = copies(&cluster);
    cluster.end_log();
    cluster.run(25 * STEP_MS);
    for group in cluster.nodes.iter().flat_map(|node| &node.groups) {
        assert!(group.is_placed() && group.has_caught_up_since_start() && group.leader(cluster.now).is_some());
    }
    cluster.settle();
    cluster.check();
    assert_eq!(copies(&cluster), before);
    assert!((0..6).all(|node| layout(&cluster).concat().iter().filter(|it| **it == node).count() == 2));
}

#[test]
fn a_node_that_has_not_opened_its_subgroups_counts_as_lacking_all_marked_entries() {
    let mut cluster = Cluster::undivided(3, 0);
    cluster.nodes[2].is_slow = true;
    cluster.end_log();
    cluster.run(200);
    let marks = MarkedEntryProgress { applied: 7, in_force: 7 };
    cluster.nodes[1].groups[0].set_marked_entry_progress(marks, cluster.now);
    cluster.run(2 * STEP_MS);
    assert!(cluster.nodes[0].groups[0].marked_progress_of_peers().eq([marks, MarkedEntryProgress::default()]));
}

#[test]
fn no_entry_after_the_end_is_applied_or_confirmed_also_after_a_restart() {
    let mut cluster = Cluster::undivided(3, 0);
    cluster.nodes.iter_mut().for_each(|node| node.is_slow = true);
    cluster.end_log();
    cluster.step();
    cluster.propose(0, 0);
    cluster.run(500);
    let end = cluster.nodes[0].groups[0].log_end();
    (0..3).for_each(|node| cluster.cut_power(node));
    cluster.start(1);
    cluster.run(100);
    let undivided = &cluster.nodes[1].groups[0];
    assert_eq!(
        (undivided.ending(), undivided.log_end(), &undivided.machine().0[..]),
        (Ending::Reached, end, &[machine::END][..])
    );
    assert_eq!(cluster.confirmed, []);
}

#[test]
fn a_voter_with_the_last_entry_divides_late_and_one_without_it_becomes_a_guest() {
    let mut cluster = Cluster::undivided(3, 0);
    cluster.propose_everywhere();
    cluster.run(100);
    cluster.cut_power(2);
    cluster.end_log();
    cluster.run(3 * STEP_MS);
    cluster.cut_power(1);
    cluster.run(2_000);
    assert!(cluster.nodes[0].groups[0].is_placed());
    (1..3).for_each(|node| cluster.start(node));
    cluster.settle();
    cluster.check();
    assert_eq!([1, 2].map(|node| cluster.nodes[node].events.contains(&Event::Removed)), [false, true]);
    assert_eq!((recoveries(&cluster), layout(&cluster)), (0, vec![vec![0, 1, 2]; SUBGROUPS]));
}

#[test]
fn the_groups_follow_a_cluster_from_one_node_to_six_and_back() {
    let mut cluster = Cluster::divided(1, 3);
    for _ in 0..2 {
        cluster.join(if cluster.nodes.len() == 1 { 2 } else { 3 });
        cluster.settle();
        cluster.check();
    }
    assert_eq!(copies(&cluster), 2 * SUBGROUPS + 3 * SUBGROUPS / 2);
    for leaving in [&[0, 1][..], &[2], &[3], &[4]] {
        cluster.propose_everywhere();
        cluster.stop(leaving, true);
        cluster.check();
    }
    assert_eq!((recoveries(&cluster), layout(&cluster)), (0, vec![vec![5]; SUBGROUPS]));
}

#[test]
fn a_rolling_restart_moves_no_replica() {
    let mut cluster = Cluster::divided(6, 3);
    let before = (layout(&cluster), copies(&cluster));
    for node in 0..6 {
        cluster.stop(&[node], false);
        cluster.run(3_000);
        cluster.check();
        cluster.start(node);
        cluster.settle();
    }
    assert_eq!((layout(&cluster), copies(&cluster)), before);
}

#[test]
fn the_nodes_that_remain_after_any_graceful_stops_have_all_groups() {
    let orders: [&[&[usize]]; 3] = [&[&[0], &[1], &[2], &[3], &[4]], &[&[0, 1, 2], &[3, 4]], &[&[1, 2, 3, 4, 5]]];
    for order in orders {
        let mut cluster = Cluster::divided(6, 3);
        for nodes in order {
            cluster.stop(nodes, false);
            cluster.check();
        }
        order.concat().into_iter().for_each(|node| cluster.start(node));
        cluster.settle();
        cluster.check();
        assert_eq!((recoveries(&cluster), layout(&cluster).concat().len()), (0, 3 * SUBGROUPS));
    }
}

#[test]
fn the_last_node_restarts_alone_after_a_power_cut_that_follows_a_stop_at_once() {
    for stopped in 0..2 {
        let mut cluster = Cluster::divided(2, 0);
        cluster.stop(&[stopped], false);
        cluster.cut_power(1 - stopped);
        cluster.start(1 - stopped);
        cluster.check();
    }
}

#[test]
fn an_absent_node_is_replaced_and_clears_its_journals_or_uses_them_when_it_returns() {
    let mut cluster = Cluster::divided(6, 3);
    cluster.remove(0, MemberState::Absent);
    cluster.settle();
    cluster.check();
    assert!(layout(&cluster).iter().all(|nodes| nodes.len() == 3 && nodes.contains(&3)));
    cluster.start(0);
    cluster.settle();
    cluster.check();
    assert_eq!(layout(&cluster).concat().len(), 3 * SUBGROUPS);
}

#[test]
fn a_group_is_founded_anew_only_if_all_its_replicas_are_gone_for_good() {
    let mut cluster = Cluster::divided(6, 3);
    let holders = cluster.holders(0);
    holders.iter().for_each(|node| cluster.remove(*node, MemberState::Absent));
    cluster.run(10_000);
    assert_eq!((recoveries(&cluster), cluster.holders(0)), (0, vec![]));
    let guest = cluster.nodes.iter().find_map(|node| node.groups.first()).unwrap().report(cluster.now);
    assert_eq!((guest.role, guest.unheard), (Role::Guest, holders.iter().copied().map(key).collect()));
    holders.iter().for_each(|node| cluster.remove(*node, MemberState::Gone));
    cluster.confirmed.clear();
    cluster.settle();
    cluster.check();
    assert_eq!(cluster.holders(0).len(), 3);
}

#[test]
fn the_last_replica_continues_its_group_with_all_that_was_confirmed() {
    let mut cluster = Cluster::divided(6, 3);
    cluster.check();
    cluster.holders(0)[1..].iter().for_each(|node| cluster.remove(*node, MemberState::Gone));
    cluster.propose_everywhere();
    cluster.settle();
    cluster.check();
    assert!(recoveries(&cluster) > 0);
}

#[test]
fn a_history_that_never_reached_a_disk_holds_up_no_guest() {
    let mut cluster = Cluster::divided(4, 0);
    let holders = cluster.holders(0);
    cluster.nodes[holders[0]].drops_checkpoints = true;
    holders[1..].iter().for_each(|node| cluster.remove(*node, MemberState::Gone));
    cluster.run_until("a new generation", |it| it.nodes[holders[0]].groups[0].is_bootstrapping());
    cluster.run(100);
    cluster.cut_power(holders[0]);
    cluster.nodes[holders[0]].drops_checkpoints = false;
    cluster.start(holders[0]);
    cluster.settle();
    cluster.check();
}

#[test]
fn a_busy_leader_begins_one_entry_in_an_interval_and_an_idle_one_does_not_wait() {
    let mut cluster = Cluster::undivided(3, 0);
    cluster.pace_ms = 10 * STEP_MS;
    cluster.end_log();
    cluster.settle();
    let leader = number_of(cluster.nodes[0].groups[0].leader(cluster.now).unwrap());
    let applied = |cluster: &Cluster| cluster.nodes[leader].groups[0].applied_index();
    let before = applied(&cluster);
    cluster.propose(leader, 0);
    cluster.run(4 * STEP_MS);
    assert_eq!(applied(&cluster), before + 1);
    for _ in 0..100 {
        cluster.propose(leader, 0);
        cluster.step();
    }
    assert!((10..=12).contains(&(applied(&cluster) - before)), "{}", applied(&cluster) - before);
    cluster.check();
}

#[test]
fn an_idle_cluster_sends_frames_only_five_times_a_second() {
    let mut cluster = Cluster::divided(9, 3);
    // The checkpoints of an idle group cause further ticks.
    cluster.run(2_000);
    let is_sending = |_: &u64| {
        let before = cluster.frames_sent;
        cluster.step();
        cluster.frames_sent > before
    };
    // Each time takes two steps: statuses and heartbeats, and then the answers.
    assert_eq!((0..2_000 / STEP_MS).filter(is_sending).count(), 2 * 10);
}

#[test]
fn nothing_confirmed_is_lost_or_repeated_under_power_cuts_and_splits_during_moves() {
    for seed in 0..2 {
        let (mut cluster, mut dice) = (Cluster::undivided(3, 3 * (seed as usize % 2)), SeededRng(seed));
        cluster.end_log();
        cluster.run(3 * STEP_MS);
        for round in 0..20 {
            cluster.join(usize::from(round % 5 == 2));
            let node = dice.next_in_range(0..cluster.nodes.len() as u64) as usize;
            let is_split = dice.next_in_range(0..3) == 0;
            match &mut cluster.nodes[node] {
                own if own.groups.is_empty() => cluster.start(node),
                own if own.is_cut_off || is_split => own.is_cut_off ^= true,
                _ => {
                    cluster.cut_power(node);
                    cluster.run(dice.next_in_range(0..300));
                    cluster.start(node);
                }
            }
            for _ in 0..3 {
                cluster.propose_everywhere();
                cluster.run(dice.next_in_range(0..1_000));
            }
        }
        cluster.nodes.iter_mut().for_each(|node| node.is_cut_off = false);
        cluster.settle();
        cluster.check();
        assert_eq!(layout(&cluster).concat().len(), 3 * SUBGROUPS, "seed {seed}");
    }
}

#[test]
fn a_replica_catches_up_from_the_disk_while_the_log_grows_faster_than_a_span_is_read() {
    let mut cluster = Cluster::undivided(3, 0);
    cluster.read_ms = 2 * STEP_MS;
    let run_busy = |cluster: &mut Cluster, steps| {
        for _ in 0..steps {
            (0..20).for_each(|_| cluster.propose(0, 0));
            cluster.step();
        }
    };
    let before = copies(&cluster);
    cluster.nodes[2].is_cut_off = true;
    run_busy(&mut cluster, 20);
    cluster.nodes[2].is_cut_off = false;
    run_busy(&mut cluster, 60);
    let [leader, lagging] = [0, 2].map(|node| cluster.nodes[node].groups[0].applied_index());
    assert!(leader - lagging <= 8, "{lagging} of {leader}");
    assert_eq!(copies(&cluster), before);
}
