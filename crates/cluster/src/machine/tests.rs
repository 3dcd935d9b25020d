use super::harness::Harness;
use super::harness_driver::{Driver, RETAINED, ROUTES};
use super::*;
use crate::bus::handshake::{self, ConnectionPurpose};
use crate::effects::WipeReason;

pub(super) fn cluster(count: usize, seed: u64) -> Harness {
    let mut harness = Harness::new(count, seed);
    for i in 1..count {
        assert_eq!(harness.join(i, 0), Outcome::Done);
    }
    harness.run(1_000);
    harness
}

#[test]
fn two_nodes_join_within_a_second_and_the_joiner_gets_everything() {
    let mut harness = Harness::new(2, 1);
    harness.retain(0, "kept", Some("yes"));
    harness.retain(1, "gone", Some("yes"));
    harness.route(0, "a/#", Some(""));
    assert_eq!(harness.join(1, 0), Outcome::Done);
    assert!(harness.at < 1_000, "took {}", harness.at);
    harness.run(100);
    harness.assert_one_cluster(&[0, 1]);
    assert_eq!(harness.retained(1, "kept").as_deref(), Some("yes"));
    assert_eq!(harness.retained(1, "gone"), None);
    assert_eq!(harness.hosts[1].driver.wipes, [WipeReason::Join(harness.hosts[0].name.clone())]);
    assert_eq!(harness.node(0).identity().cluster, harness.node(1).identity().cluster);
}

#[test]
fn joins_in_every_direction_make_one_cluster() {
    for seed in 0..20 {
        let mut harness = Harness::new(5, seed);
        // A chain: each node joins one that is already in the cluster, in an order given by the seed.
        let mut order = vec![1, 2, 3, 4];
        order.rotate_left(seed as usize % 4);
        let mut inside = vec![0];
        for i in order {
            let to = inside[(seed as usize / 4) % inside.len()];
            assert_eq!(harness.join(i, to), Outcome::Done, "seed {seed}");
            inside.push(i);
        }
        for i in 0..5 {
            harness.route(i, &format!("r/{i}"), Some("1"));
            harness.retain(i, &format!("m/{i}"), Some("v"));
        }
        harness.run(3_000);
        harness.assert_one_cluster(&[0, 1, 2, 3, 4]);
    }
}

#[test]
fn a_refused_join_reports_its_reason() {
    let mut harness = cluster(3, 2);
    harness.kill(2);
    harness.run(3_000);
    assert_eq!(harness.join(0, 0), Outcome::Ignored);
    assert_eq!(harness.join(0, 1), Outcome::Failed(Cause::AlreadyInCluster));
    assert_eq!(harness.join(0, 2), Outcome::Failed(Cause::AlreadyInCluster));
    let nobody = NodeName::parse("nobody@h").expect("a name");
    assert_eq!(harness.command_and_wait(0, Command::Join(nobody)), Outcome::Failed(Cause::NodeDown));
    let mut harness = Harness::new(2, 3);
    harness.hosts[1].cookie = "other";
    assert_eq!(harness.join(0, 1), Outcome::Failed(Cause::BadCookie));
    assert!(harness.hosts[0].driver.wipes.is_empty());
}

#[test]
fn a_dry_run_reports_the_effect_of_a_join_and_changes_nothing() {
    let mut harness = cluster(2, 4);
    harness.hosts.truncate(2);
    let mut other = Harness::new(4, 5);
    assert_eq!(other.join(1, 0), Outcome::Done);
    assert_eq!(other.join(3, 2), Outcome::Done);
    let outcome = other.command_and_wait(1, Command::JoinDryRun(other.hosts[2].name.clone()));
    let names = |ids: &[usize]| ids.iter().map(|i| other.hosts[*i].name.clone()).collect::<Vec<_>>();
    let would = crate::effects::JoinPreview { members: names(&[2, 3]), leaves: names(&[0]) };
    assert_eq!(outcome, Outcome::WouldJoin(would));
    other.run(5_000);
    other.assert_one_cluster(&[0, 1]);
    other.assert_one_cluster(&[2, 3]);
}

#[test]
fn when_two_nodes_join_each_other_exactly_one_wins() {
    for seed in seeds(50) {
        let mut harness = Harness::new(2, seed);
        harness.retain(0, "zero", Some("0"));
        harness.retain(1, "one", Some("1"));
        let (a, b) = (harness.hosts[1].name.clone(), harness.hosts[0].name.clone());
        let first = harness.command(0, Command::Join(a));
        harness.run(seed % 12);
        let second = harness.command(1, Command::Join(b));
        harness.run(8_000);
        let outcomes =
            [harness.hosts[0].driver.replies[&first].clone(), harness.hosts[1].driver.replies[&second].clone()];
        let done = outcomes.iter().filter(|outcome| **outcome == Outcome::Done).count();
        assert_eq!(done, 1, "seed {seed}: {outcomes:?}");
        assert_eq!(harness.hosts[0].driver.wipes.len() + harness.hosts[1].driver.wipes.len(), 1, "seed {seed}");
        harness.assert_one_cluster(&[0, 1]);
        assert_eq!(harness.retained(0, "zero").is_some() as u8 + harness.retained(0, "one").is_some() as u8, 1);
    }
}

#[test]
fn a_joiner_leaves_its_former_cluster_even_if_members_learn_of_it_late() {
    let mut harness = Harness::new(5, 6);
    assert_eq!(harness.join(1, 0), Outcome::Done);
    assert_eq!(harness.join(2, 0), Outcome::Done);
    assert_eq!(harness.join(4, 3), Outcome::Done);
    harness.run(1_000);
    harness.kill(0);
    harness.cut(&[2], &[1]);
    harness.run(4_000);
    assert_eq!(harness.join(2, 3), Outcome::Done);
    harness.run(2_000);
    harness.assert_one_cluster(&[2, 3, 4]);
    harness.reconnect();
    harness.start(0);
    harness.run(5_000);
    harness.assert_one_cluster(&[2, 3, 4]);
    harness.assert_one_cluster(&[0, 1]);
}

#[test]
fn a_node_can_leave_while_others_are_down_and_is_alone_afterwards() {
    let mut harness = cluster(3, 7);
    harness.retain(0, "k", Some("v"));
    assert_eq!(harness.command_and_wait(2, Command::Leave), Outcome::Done);
    harness.run(1_000);
    harness.assert_one_cluster(&[0, 1]);
    harness.assert_one_cluster(&[2]);
    assert_eq!(harness.node(2).discovery_mode(), DiscoveryMode::OffUntilStart);
    assert_eq!(harness.command_and_wait(2, Command::Leave), Outcome::Failed(Cause::NodeNotInCluster));
    harness.kill(0);
    harness.run(3_000);
    assert_eq!(harness.command_and_wait(1, Command::Leave), Outcome::Done);
    harness.assert_one_cluster(&[1]);
    harness.start(0);
    harness.run(3_000);
    harness.assert_one_cluster(&[0]);
    // It joins again under its old name.
    assert_eq!(harness.join(1, 0), Outcome::Done);
    assert_eq!(harness.retained(1, "k").as_deref(), Some("v"));
}

#[test]
fn force_leave_wipes_a_running_member() {
    let mut harness = cluster(3, 8);
    let name = harness.hosts[2].name.clone();
    assert_eq!(harness.command_and_wait(0, Command::ForceLeave(name.clone())), Outcome::Done);
    harness.run(500);
    harness.assert_one_cluster(&[0, 1]);
    harness.assert_one_cluster(&[2]);
    assert!(matches!(harness.hosts[2].driver.wipes.last(), Some(WipeReason::ForcedOut { .. })));
    assert_eq!(harness.command_and_wait(0, Command::ForceLeave(name)), Outcome::Failed(Cause::NodeNotInCluster));
    assert_eq!(harness.command_and_wait(0, Command::ForceLeave(harness.hosts[0].name.clone())), Outcome::Ignored);
}

#[test]
fn force_leave_of_a_stopped_member_is_final() {
    let mut harness = cluster(3, 9);
    harness.kill(2);
    harness.run(3_000);
    let name = harness.hosts[2].name.clone();
    assert_eq!(harness.command_and_wait(0, Command::ForceLeave(name)), Outcome::Done);
    harness.run(500);
    harness.assert_one_cluster(&[0, 1]);
    let before = harness.hosts[2].driver.wipes.len();
    harness.start(2);
    harness.run(4_000);
    harness.assert_one_cluster(&[0, 1]);
    harness.assert_one_cluster(&[2]);
    assert_eq!(harness.hosts[2].driver.wipes.len(), before + 1);
    assert_eq!(harness.join(2, 1), Outcome::Done);
    harness.run(1_000);
    harness.assert_one_cluster(&[0, 1, 2]);
}

#[test]
fn failed_dials_to_a_name_do_not_delay_its_new_owner() {
    for seed in seeds(20) {
        let mut harness = Harness::new(3, seed);
        // n0 remembers that it has forced out n2, and reports it to joiners.
        assert_eq!(harness.join(2, 0), Outcome::Done);
        harness.kill(2);
        let name = harness.hosts[2].name.clone();
        assert_eq!(harness.command_and_wait(0, Command::ForceLeave(name)), Outcome::Done);
        harness.start(2);
        harness.run(3_000);
        // n2 remembers that n1 needs a leave notice. n1 never confirms it, because it has lost its disk.
        assert_eq!(harness.join(1, 2), Outcome::Done);
        harness.kill(1);
        harness.run(1_000);
        assert_eq!(harness.command_and_wait(2, Command::Leave), Outcome::Done);
        harness.hosts[1].driver = Driver::default();
        harness.start(1);
        assert_eq!(harness.join(1, 0), Outcome::Done);
        harness.run(10_000);
        assert_eq!(harness.join(2, 0), Outcome::Done);
        harness.run(3_000);
        harness.assert_one_cluster(&[0, 1, 2]);
    }
}

#[test]
fn a_name_taken_by_another_node_is_rarely_dialled() {
    let mut harness = cluster(2, 39);
    harness.kill(1);
    harness.hosts[1].driver = Driver::default();
    let name = harness.hosts[1].name.clone();
    assert_eq!(harness.command_and_wait(0, Command::ForceLeave(name)), Outcome::Done);
    harness.start(1);
    harness.run(5_000);
    let before = harness.node(0).dial_serial;
    harness.run(120_000);
    assert!((1..5).contains(&(harness.node(0).dial_serial - before)));
}

#[test]
fn when_two_nodes_force_each_other_out_during_a_partition_the_later_command_wins() {
    let mut harness = cluster(2, 10);
    harness.retain(0, "k", Some("v"));
    harness.run(500);
    harness.cut(&[0], &[1]);
    harness.run(5_000);
    for (by, whom) in [(0, 1), (1, 0)] {
        let name = harness.hosts[whom].name.clone();
        assert_eq!(harness.command_and_wait(by, Command::ForceLeave(name)), Outcome::Done);
        harness.run(1_000);
    }
    harness.reconnect();
    harness.run(3_000);
    harness.assert_one_cluster(&[0]);
    harness.assert_one_cluster(&[1]);
    assert!(matches!(harness.hosts[0].driver.wipes.last(), Some(WipeReason::ForcedOut { .. })));
    assert_ne!(harness.node(0).identity().cluster, harness.node(1).identity().cluster);
    assert_eq!(harness.retained(1, "k").as_deref(), Some("v"), "the remaining node keeps the data of the cluster");
    assert_eq!(harness.join(0, 1), Outcome::Done);
    harness.assert_one_cluster(&[0, 1]);
}

#[test]
fn membership_survives_restarts_in_every_order() {
    let orders = [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]];
    for (seed, order) in orders.iter().enumerate() {
        let mut harness = cluster(3, seed as u64);
        harness.retain(1, "k", Some("v"));
        harness.run(500);
        for i in order {
            harness.kill(*i);
            harness.run(700);
        }
        for i in order {
            harness.start(*i);
            harness.run(if seed % 2 == 0 { 10 } else { 3_000 });
        }
        for i in 0..3 {
            harness.route(i, &format!("after/{i}"), Some("1"));
        }
        harness.run(3_000);
        harness.assert_one_cluster(&[0, 1, 2]);
        assert_eq!(harness.retained(0, "k").as_deref(), Some("v"));
    }
}

#[test]
fn a_silent_or_stopped_member_is_detected_and_its_routes_are_hidden() {
    let mut harness = cluster(3, 10);
    for i in 0..100 {
        harness.route(2, &format!("r/{i}"), Some("1"));
    }
    harness.run(100);
    assert_eq!(harness.routes_seen(0, 2).len(), 100);
    harness.cut(&[2], &[0, 1]);
    harness.run(2_400);
    assert_eq!(harness.node(0).status().stopped, [harness.hosts[2].name.clone()]);
    assert!(harness.routes_seen(0, 2).is_empty());
    assert!(harness.hosts[0].driver.events.iter().any(|event| matches!(event, Event::Partition(_))));
    harness.reconnect();
    harness.run(3_000);
    harness.assert_one_cluster(&[0, 1, 2]);
    assert!(harness.hosts[0].driver.events.contains(&Event::Healed { together: true }));
    // The closed connection and the refused dial show that the node has stopped.
    harness.kill(2);
    harness.run(500);
    assert_eq!(harness.node(0).status().stopped.len(), 1);
}

fn down_events(harness: &Harness) -> usize {
    let events = harness.hosts.iter().flat_map(|host| &host.driver.events);
    events.filter(|event| matches!(event, Event::Down { .. })).count()
}

#[test]
fn a_silent_node_is_detected_in_time_after_its_link_has_flapped() {
    // Duration of the outages, and of the pauses between them, in milliseconds.
    for (seed, (cut, whole)) in
        (0..).zip([(1_000, 1_000), (600, 900), (500, 500), (800, 700), (1_400, 600), (3_000, 2_000)])
    {
        let mut harness = cluster(3, 400 + seed);
        harness.run(3_000);
        let until = harness.at + 10_000;
        while harness.at < until {
            harness.cut(&[2], &[0, 1]);
            harness.run(cut);
            harness.reconnect();
            harness.run(whole);
        }
        harness.run(3_000);
        harness.assert_one_cluster(&[0, 1, 2]);
        harness.cut(&[2], &[0, 1]);
        harness.run(2_400);
        for n in [0, 1] {
            assert_eq!(harness.node(n).status().stopped.len(), 1, "outages of {cut} ms every {whole} ms");
        }
    }
}

#[test]
fn a_split_right_after_any_number_of_short_cuts_is_detected_in_time() {
    for (seed, (cuts, whole)) in (0..).zip([(1, 1_000), (2, 300), (5, 100), (5, 300), (5, 1_000)]) {
        let mut harness = cluster(5, 450 + seed);
        harness.run(3_000);
        for _ in 0..cuts {
            harness.cut(&[0, 1], &[2, 3, 4]);
            harness.run(1_000);
            harness.reconnect();
            harness.run(whole);
        }
        harness.cut(&[0, 1], &[2, 3, 4]);
        harness.run(2_400);
        let missed = [0, 1, 2, 3, 4].map(|n| harness.node(n).status().stopped.len());
        assert_eq!(missed, [3, 3, 2, 2, 2], "{cuts} cuts, {whole} ms apart");
    }
}

#[test]
fn packet_loss_does_not_mark_a_node_as_down() {
    // The lab test tests/lab/loss.sh covers heavier loss with a real kernel.
    for seed in 0..4 {
        let mut harness = cluster(3, 500 + seed);
        let before = down_events(&harness);
        harness.loss = 10;
        harness.run(60_000);
        assert_eq!(down_events(&harness), before, "seed {seed}");
    }
}

#[test]
fn a_node_that_leaves_during_a_partition_reports_its_end() {
    let mut harness = cluster(2, 31);
    harness.cut(&[0], &[1]);
    harness.run(2_400);
    assert!(harness.hosts[1].driver.events.iter().any(|event| matches!(event, Event::Partition(_))));
    assert_eq!(harness.command_and_wait(1, Command::Leave), Outcome::Done);
    assert!(harness.hosts[1].driver.events.contains(&Event::Healed { together: true }));
}

#[test]
fn partitions_of_any_shape_heal_and_keep_the_writes_of_all_sides() {
    let shapes: [&[&[usize]]; 4] =
        [&[&[0, 1], &[2, 3, 4]], &[&[0], &[1, 2], &[3, 4]], &[&[0], &[1], &[2], &[3], &[4]], &[&[0, 2, 4], &[1, 3]]];
    for (seed, shape) in shapes.iter().enumerate() {
        let mut harness = cluster(5, 20 + seed as u64);
        for (i, one) in shape.iter().enumerate() {
            for two in &shape[i + 1..] {
                harness.cut(one, two);
            }
        }
        harness.run(2_500);
        for i in 0..5 {
            harness.route(i, &format!("during/{i}"), Some("1"));
            harness.retain(i, &format!("during/{i}"), Some("x"));
            harness.retain(i, "same", Some(&format!("{i}")));
        }
        harness.run(20_000);
        harness.reconnect();
        harness.run(3_000);
        harness.assert_one_cluster(&[0, 1, 2, 3, 4]);
        for i in 0..5 {
            assert!(harness.retained(0, &format!("during/{i}")).is_some());
        }
    }
}

#[test]
fn one_way_partial_and_flapping_cuts_heal_within_three_seconds() {
    let cuts: [fn(&mut Harness); 3] = [
        |harness| (1..5).for_each(|to| harness.cut_one_way(0, to)),
        |harness| harness.cut(&[0], &[2, 3, 4]),
        |harness| {
            for _ in 0..4 {
                harness.cut(&[0, 1], &[2, 3, 4]);
                harness.run(1_000);
                harness.reconnect();
                harness.run(1_000);
            }
            harness.cut(&[0, 1], &[2, 3, 4]);
        },
    ];
    for (seed, cut) in seeds(5).flat_map(|seed| cuts.map(|cut| (seed, cut))) {
        let mut harness = cluster(5, 7_500 + seed);
        cut(&mut harness);
        harness.run(4_000);
        harness.retain(0, "of the first", Some("x"));
        harness.retain(4, "of the last", Some("x"));
        harness.reconnect();
        harness.run(3_000);
        harness.assert_one_cluster(&[0, 1, 2, 3, 4]);
        assert!(["of the first", "of the last"].iter().all(|key| harness.retained(2, key).is_some()));
    }
}

#[test]
fn a_partition_heals_after_autoclean_on_both_sides() {
    let mut harness = Harness::new(4, 30);
    for i in 0..4 {
        harness.hosts[i].autoclean = Some(Duration::from_secs(20));
        harness.kill(i);
        harness.start(i);
    }
    for i in 1..4 {
        assert_eq!(harness.join(i, 0), Outcome::Done);
    }
    harness.cut(&[0, 1], &[2, 3]);
    harness.run(30_000);
    harness.assert_one_cluster(&[0, 1]);
    harness.assert_one_cluster(&[2, 3]);
    harness.reconnect();
    harness.run(3_000);
    harness.assert_one_cluster(&[0, 1, 2, 3]);
    assert!(harness.hosts.iter().all(|host| host.driver.wipes.len() <= 1));
}

#[test]
fn autoclean_counts_the_absence_of_a_new_member_from_its_join() {
    let mut harness = Harness::new(3, 31);
    harness.hosts[1].autoclean = Some(Duration::from_secs(20));
    harness.kill(1);
    harness.start(1);
    assert_eq!(harness.join(1, 0), Outcome::Done);
    harness.run(30_000);
    harness.cut(&[1], &[2]);
    assert_eq!(harness.join(2, 0), Outcome::Done);
    harness.run(1_000);
    harness.kill(2);
    for _ in 0..12 {
        assert_eq!(harness.node(1).status().stopped.len(), 1);
        harness.run(1_000);
    }
    harness.run(20_000);
    assert_eq!(harness.node(1).status().stopped, []);
}

#[test]
fn a_member_that_returns_after_autoclean_receives_all_tables() {
    for seed in seeds(20) {
        let mut harness = Harness::new(3, 7_000 + seed);
        for i in 0..3 {
            harness.hosts[i].autoclean = Some(Duration::from_secs(20));
            harness.kill(i);
            harness.start(i);
        }
        for i in 1..3 {
            assert_eq!(harness.join(i, 0), Outcome::Done);
        }
        harness.route(0, "before", Some("1"));
        harness.run(1_000);
        harness.kill(2);
        harness.run(40_000);
        assert_eq!(harness.node(0).status().stopped, [], "autoclean has removed it");
        harness.route(0, "meanwhile", Some("1"));
        harness.start(2);
        harness.run(4_000);
        harness.assert_one_cluster(&[0, 1, 2]);
    }
}

#[test]
fn without_autoheal_the_sides_stay_apart_until_an_operator_heals_them() {
    let mut harness = Harness::new(2, 31);
    for i in 0..2 {
        harness.hosts[i].autoheal = false;
        harness.kill(i);
        harness.start(i);
    }
    assert_eq!(harness.join(1, 0), Outcome::Done);
    harness.cut(&[0], &[1]);
    harness.run(4_000);
    harness.reconnect();
    harness.run(10_000);
    assert_eq!(harness.node(0).status().stopped.len(), 1);
    assert_eq!(harness.command_and_wait(0, Command::Heal), Outcome::Done);
    harness.run(2_000);
    harness.assert_one_cluster(&[0, 1]);
}

#[test]
fn one_heal_command_merges_all_nodes_of_both_sides_even_with_autoclean() {
    let mut harness = Harness::new(4, 32);
    for i in 0..4 {
        (harness.hosts[i].autoheal, harness.hosts[i].autoclean) = (false, Some(Duration::from_secs(20)));
        harness.kill(i);
        harness.start(i);
    }
    for i in 1..4 {
        assert_eq!(harness.join(i, 0), Outcome::Done);
    }
    harness.run(2_000);
    harness.cut(&[0, 1], &[2, 3]);
    harness.run(4_000);
    harness.reconnect();
    harness.run(60_000);
    assert_eq!(harness.node(0).status().running.len(), 2);
    assert_eq!(harness.command_and_wait(2, Command::Heal), Outcome::Done);
    harness.run(3_000);
    harness.assert_one_cluster(&[0, 1, 2, 3]);
}

#[test]
fn a_joiner_that_stops_before_it_learns_of_its_admission_can_join_again() {
    let mut harness = Harness::new(2, 33);
    let target = harness.hosts[0].name.clone();
    harness.command(1, Command::Join(target));
    for _ in 0..5_000 {
        harness.run(1);
        if harness.node(0).members().count() == 2 {
            break;
        }
    }
    assert_eq!((harness.node(0).members().count(), harness.node(1).members().count()), (2, 1));
    harness.kill(1);
    harness.start(1);
    harness.run(3_000);
    assert_eq!(harness.join(1, 0), Outcome::Done);
    harness.run(2_000);
    harness.assert_one_cluster(&[0, 1]);
}

/// A node with much data on a slow disk needs long for the wipe. Its data is gone then, so it must be admitted.
#[test]
fn a_joiner_with_a_slow_wipe_is_still_admitted() {
    let mut harness = Harness::new(2, 34);
    harness.hosts[1].wipes_slowly = true;
    let target = harness.hosts[0].name.clone();
    let join = harness.command(1, Command::Join(target));
    harness.run(60_000);
    harness.end_wipe(1);
    harness.run(3_000);
    assert_eq!(harness.hosts[1].driver.replies.get(&join), Some(&Outcome::Done));
    harness.assert_one_cluster(&[0, 1]);
}

#[test]
fn a_joiner_awaits_a_map_from_the_wipe_until_it_is_complete() {
    let mut harness = Harness::new(2, 35);
    (0..20_000).for_each(|n| harness.retain(0, &format!("m/{n}"), Some("some value of some length")));
    harness.hosts[1].wipes_slowly = true;
    let target = harness.hosts[0].name.clone();
    let join = harness.command(1, Command::Join(target));
    assert!(!harness.node(1).awaits_map(RETAINED));
    harness.run(1_000);
    assert!(harness.node(1).awaits_map(RETAINED));
    harness.end_wipe(1);
    while !harness.hosts[1].driver.replies.contains_key(&join) {
        assert!(harness.node(1).awaits_map(RETAINED) || harness.records_len(1) == 20_000);
        harness.run(1);
    }
    assert!(!harness.node(1).awaits_map(RETAINED));
}

#[test]
fn only_a_lasting_difference_of_two_seconds_is_a_clock_skew() {
    let mut harness = cluster(2, 36);
    for (skew, ms, is_reported) in
        [(1_500, 30_000, false), (2_500, 8_000, false), (0, 2_000, false), (2_500, 13_000, true), (0, 2_000, false)]
    {
        harness.hosts[1].skew = skew;
        harness.run(ms);
        assert_eq!(
            [0, 1].map(|i| harness.node(i).peers_with_clock_skew().count() == 1),
            [is_reported; 2],
            "{skew} for {ms}"
        );
    }
}

#[test]
fn one_wrong_clock_does_not_move_the_common_time_ahead() {
    const DAY: u64 = 86_400_000;
    for count in [2, 3] {
        let mut harness = cluster(count, 36);
        harness.hosts[1].skew = DAY;
        harness.run(3_000);
        for i in 0..count {
            let now = Now::new(harness.at, 1_000_000 + harness.at + harness.hosts[i].skew);
            assert!(harness.node(i).cluster_time(now).abs_diff(1_000_000 + harness.at) < 2_000);
        }
        assert_eq!(
            (harness.node(0).peers_with_clock_skew().count(), harness.node(1).peers_with_clock_skew().count()),
            (1, count - 1)
        );
        let ahead = |event: &&Event| matches!(event, Event::ClocksApart { ahead, .. } if *ahead > 0);
        assert_eq!(harness.hosts[0].driver.events.iter().filter(ahead).count(), 1);
    }
}

#[test]
fn a_clock_set_after_the_first_start_corrects_the_age_of_the_cluster() {
    const DAY: u64 = 86_400_000;
    let mut harness = Harness::new(2, 37);
    let born_at = |harness: &Harness, i: usize| harness.node(i).identity().cluster.born_at;
    let before = born_at(&harness, 0);
    harness.hosts[0].skew = DAY;
    harness.run(2_000);
    assert_eq!(born_at(&harness, 0), before + DAY);
    // A cluster that others know keeps its age, and so does one on a host that was suspended.
    assert_eq!(harness.join(1, 0), Outcome::Done);
    harness.hosts[0].skew = 0;
    harness.run(2_000);
    assert_eq!(born_at(&harness, 0), before + DAY);
    let mut harness = Harness::new(1, 38);
    harness.run(age::CLOCK_SETTLING);
    harness.hosts[0].skew = DAY;
    harness.run(2_000);
    assert_eq!(born_at(&harness, 0), before);
}

#[test]
fn broken_links_lose_no_message_and_mark_no_node_as_down() {
    let mut harness = cluster(2, 11);
    let to = harness.node(1).identity().id;
    for i in 0..200u16 {
        harness.input(0, |node, _, _| node.cast(to, i, b"x").expect("serves"));
        harness.run(7);
        if i % 40 == 39 {
            harness.break_links(|_, _| true);
        }
    }
    harness.run(2_000);
    let kinds: Vec<_> = harness.hosts[1].driver.casts.iter().map(|(kind, _)| *kind).collect();
    assert_eq!(kinds, (0..200).collect::<Vec<_>>());
    assert!(!harness.hosts[0].driver.events.iter().any(|event| matches!(event, Event::Down { .. })));
}

#[test]
fn requests_are_answered_or_fail_in_time() {
    let mut harness = cluster(2, 12);
    let to = harness.node(1).identity().id;
    let mut ids = Vec::new();
    for kind in [7, 404] {
        harness.input(0, |node, now, _| {
            ids.extend(node.request(to, kind, b"echo", Duration::from_secs(5), now));
        });
    }
    harness.run(100);
    assert_eq!(harness.hosts[0].driver.responses[&ids[0]], Ok(b"echo".to_vec()));
    assert_eq!(harness.hosts[0].driver.responses[&ids[1]], Err(Cause::NotSupported));
    harness.cut(&[0], &[1]);
    harness.input(0, |node, now, _| ids.extend(node.request(to, 7, b"", Duration::from_millis(300), now)));
    harness.run(1_000);
    assert_eq!(harness.hosts[0].driver.responses[&ids[2]], Err(Cause::TimedOut));
    let nobody = NodeId([9; 16]);
    harness.input(0, |node, now, _| {
        assert_eq!(node.request(nobody, 7, b"", Duration::from_secs(1), now), Err(Cause::NodeDown));
    });
    // A request that was refused gets no response later.
    harness.run(2_000);
    assert_eq!(harness.hosts[0].driver.responses.len(), ids.len());
}

#[test]
fn a_node_that_was_suspended_repeats_only_its_idempotent_requests() {
    for (own, other) in [(0, 1), (1, 0)] {
        let mut harness = cluster(2, 12);
        let (to, limit) = (harness.node(other).identity().id, Duration::from_secs(3));
        harness.cut(&[own], &[other]);
        let suspended = harness.hosts[own].node.take();
        let link = suspended.as_ref().and_then(|node| node.peers[&to].link).expect("a link").id;
        harness.run(10_000);
        harness.hosts[own].node = suspended;
        let mut ids = Vec::new();
        harness.input(own, |node, now, fx| {
            node.expire(now, fx);
            ids.extend(node.request_idempotent(to, 7, b"twice", limit, now));
            ids.extend(node.request(to, 7, b"once", limit, now));
            node.link_down(link, now, fx);
        });
        harness.reconnect();
        harness.run(3_000);
        let responses = &harness.hosts[own].driver.responses;
        assert_eq!([&responses[&ids[0]], &responses[&ids[1]]], [&Ok(b"twice".to_vec()), &Err(Cause::Closed)]);
    }
}

#[test]
fn large_tables_and_maps_arrive_completely_while_they_change() {
    let mut harness = Harness::new(3, 13);
    for i in 0..20_000 {
        harness.route(0, &format!("topic/number/{i}"), Some("1"));
    }
    for i in 0..5_000 {
        harness.retain(0, &format!("m/{i}"), Some("some value of some length"));
    }
    for joiner in [1, 2] {
        let name = harness.hosts[0].name.clone();
        let id = harness.command(joiner, Command::Join(name));
        for i in 0..400 {
            harness.route(0, &format!("topic/number/{}", i * 37), None);
            harness.route(0, &format!("more/{joiner}/{i}"), Some("2"));
            harness.run(3);
        }
        assert_eq!(harness.hosts[joiner].driver.replies.get(&id), Some(&Outcome::Done));
    }
    harness.run(3_000);
    harness.assert_one_cluster(&[0, 1, 2]);
    assert!(!harness.hosts[1].driver.events.iter().any(|event| matches!(event, Event::Repair { .. })));
}

/// Clients can remove topics that never existed, under any name. Without other nodes this must leave no tombstones.
#[test]
fn tombstones_are_kept_only_if_there_are_other_nodes() {
    let mut harness = Harness::new(2, 5);
    // The first round is alone, the second with a member.
    for expected in [1, 3] {
        harness.retain(0, "kept", Some("x"));
        harness.retain(0, "removed", Some("x"));
        harness.retain(0, "removed", None);
        harness.retain(0, "never/there", None);
        harness.run(3_000);
        assert_eq!(harness.records_len(0), expected);
        harness.join(1, 0);
    }
}

/// Nodes purge tombstones independently. The others do not send them again, and a single remaining one is enough to
/// remove a value that another node brings back.
#[test]
fn one_remaining_tombstone_removes_the_value_everywhere() {
    let mut harness = cluster(3, 6);
    harness.retain(0, "kept", Some("x"));
    harness.retain(0, "removed", Some("x"));
    harness.run(1_000);
    harness.kill(2);
    harness.retain(0, "removed", None);
    harness.run(3_000);
    harness.purge(0, "removed");
    harness.run(5_000);
    assert_eq!((harness.records_len(0), harness.records_len(1)), (1, 2));
    harness.start(2);
    harness.run(6_000);
    harness.assert_one_cluster(&[0, 1, 2]);
    assert!((0..3).all(|i| harness.retained(i, "removed").is_none() && harness.retained(i, "kept").is_some()));
}

/// Moves all wall clocks a month ahead, and lets the nodes purge.
fn pass_a_month(harness: &mut Harness) {
    harness.hosts.iter_mut().for_each(|host| host.skew += 30 * 24 * 3_600 * 1_000);
    harness.run(3_000);
}

#[test]
fn a_lasting_tombstone_reaches_a_later_member_and_removes_the_value_of_a_node_that_was_away_for_weeks() {
    let mut harness = Harness::new(3, 6);
    harness.join(1, 0);
    ["user/kept", "user/deleted"].into_iter().for_each(|key| harness.retain(0, key, Some("x")));
    harness.run(1_000);
    harness.kill(1);
    ["user/deleted", "topic"].into_iter().for_each(|key| harness.retain(0, key, None));
    pass_a_month(&mut harness);
    assert_eq!(harness.records_len(0), 2, "only the ordinary tombstone is purged");
    harness.join(2, 0);
    harness.run(1_000);
    harness.kill(0);
    harness.start(1);
    harness.run(1_000);
    // The returning node learns of the later member from the first one, which has lost the tombstone.
    harness.purge(0, "user/deleted");
    harness.start(0);
    harness.run(10_000);
    harness.assert_one_cluster(&[0, 1, 2]);
    assert!(
        (0..3).all(|i| harness.retained(i, "user/deleted").is_none() && harness.retained(i, "user/kept").is_some())
    );
}

#[test]
fn both_sides_of_a_split_of_weeks_keep_their_additions_and_their_deletions() {
    let mut harness = cluster(2, 6);
    ["user/a", "user/b"].into_iter().for_each(|key| harness.retain(0, key, Some("x")));
    harness.run(1_000);
    harness.cut(&[0], &[1]);
    for (i, deleted, added) in [(0, "user/a", "user/c"), (1, "user/b", "user/d")] {
        harness.retain(i, deleted, None);
        harness.retain(i, added, Some("x"));
    }
    pass_a_month(&mut harness);
    harness.reconnect();
    harness.run(30_000);
    for i in 0..2 {
        let present = ["user/a", "user/b", "user/c", "user/d"].map(|key| harness.retained(i, key).is_some());
        assert_eq!(present, [false, false, true, true]);
    }
}

#[test]
fn route_changes_arrive_while_map_writes_exceed_the_lane() {
    let mut harness = cluster(2, 8);
    let value = "x".repeat(500_000);
    for n in 0..100 {
        if n == 50 {
            harness.route(0, "r", Some("1"));
        }
        for key in ["a", "b", "c", "d"] {
            harness.retain(0, key, Some(&value));
        }
        harness.run(1);
    }
    assert_eq!(harness.routes_seen(1, 0), ["r"]);
    harness.run(5_000);
    harness.assert_one_cluster(&[0, 1]);
}

/// Each record is larger than the buffer of a lane, and other frames are always in transit.
#[test]
fn large_records_arrive_on_all_nodes_under_constant_load() {
    let mut harness = cluster(3, 7);
    let large = "x".repeat(9 << 20);
    for n in 0..4 {
        harness.retain(n % 2, &format!("large/{n}"), Some(&large));
    }
    for round in 0..1_000 {
        if round % 25 == 0 {
            harness.route(0, &format!("r/{round}"), Some("1"));
        }
        (0..3).for_each(|i| harness.retain(i, &format!("small/{i}"), Some(&format!("{round}"))));
        harness.run(10);
    }
    for i in 0..3 {
        let held = (0..4).filter(|n| harness.retained(i, &format!("large/{n}")).is_some()).count();
        assert_eq!(held, 4, "at node {i}");
    }
}

#[test]
fn only_a_node_that_is_alone_starts_under_another_name() {
    let harness = cluster(2, 14);
    let mut fx = Driver::default();
    let setup = |name: &str, node: &Machine| Setup {
        name: NodeName::parse(name).expect("a name"),
        state: Some(node.local.encode()),
        seed: [1; 32],
        tables: vec![ROUTES],
        maps: vec![RETAINED],
        autoclean: None,
        autoheal: true,
        discovers: false,
        lineage: None,
    };
    let refused = Machine::new(setup("other@h", harness.node(0)), Now::default(), &mut fx).err().expect("refused");
    assert!(refused.to_string().contains("leave"), "{refused}");
    let alone = Harness::new(1, 15);
    let renamed = Machine::new(setup("other@h", alone.node(0)), Now::default(), &mut fx).expect("renamed");
    assert_eq!(renamed.status().running, [NodeName::parse("other@h").expect("a name")]);
    // The data may be a copy. Its original must be able to join the renamed node, or to be joined by it.
    let (original, copy) = (alone.node(0).identity(), renamed.identity());
    assert_ne!(original.id, copy.id);
    assert!(original.cluster < copy.cluster, "{:?} {:?}", original.cluster, copy.cluster);
    let mut broken = setup("n0@h", alone.node(0));
    broken.state = Some(vec![1, 2, 3]);
    assert_eq!(Machine::new(broken, Now::default(), &mut fx).err(), Some(StartError::Unreadable));
}

#[test]
fn a_node_that_lost_its_disk_replaces_its_stopped_predecessor() {
    let mut harness = cluster(3, 16);
    harness.kill(2);
    harness.hosts[2].driver = Driver::default();
    harness.run(2_000);
    harness.start(2);
    harness.run(3_000);
    assert_eq!(harness.node(0).status().stopped, [harness.hosts[2].name.clone()]);
    assert_eq!(harness.join(2, 0), Outcome::Done);
    harness.run(1_000);
    harness.assert_one_cluster(&[0, 1, 2]);
}

#[test]
fn any_sequence_of_faults_heals() {
    for seed in seeds(40) {
        let mut harness = cluster(4, 100 + seed);
        let mut rng = StdRng::seed_from_u64(seed);
        let mut running = [true; 4];
        for step in 0..25 {
            let i = rng.random_range(0..4);
            match rng.random_range(0..8) {
                0 if running[i] => {
                    harness.kill(i);
                    running[i] = false;
                }
                1 if !running[i] => {
                    harness.start(i);
                    running[i] = true;
                }
                2 => harness.cut(&[i], &[(i + 1) % 4]),
                3 => harness.reconnect(),
                4 => harness.break_links(|a, b| a == i || b == i),
                5 if running[i] => harness.retain(i, &format!("k{}", rng.random_range(0..5)), Some(&format!("{step}"))),
                6 if running[i] => harness.route(i, &format!("r{}", rng.random_range(0..5)), Some(&format!("{step}"))),
                7 if running[i] => harness.route(i, &format!("r{}", rng.random_range(0..5)), None),
                _ => {}
            }
            harness.run(rng.random_range(0..1_500));
        }
        harness.reconnect();
        for (i, runs) in running.iter().enumerate() {
            if !runs {
                harness.start(i);
            }
        }
        harness.run(5_000);
        harness.assert_one_cluster(&[0, 1, 2, 3]);
        let mut events = harness.hosts.iter().flat_map(|host| &host.driver.events);
        assert!(!events.any(|event| matches!(event, Event::DuplicateNode(_) | Event::RejectedBy(_))), "a false alarm");
    }
}

#[test]
fn a_duplicate_member_is_reported_once_and_a_restart_is_not() {
    let mut harness = cluster(2, 31);
    let Identity { id, name, incarnation, cluster } = harness.node(1).identity();
    harness.kill(1);
    harness.start(1);
    let earlier = handshake::Peer {
        id,
        name: name.clone(),
        incarnation,
        cluster,
        purpose: ConnectionPurpose::Control,
        capabilities: 0,
        standing: Default::default(),
        by_further_cookie: false,
        trust: handshake::Trust::Proved,
    };
    let twins = |harness: &Harness| {
        harness.hosts[0].driver.events.iter().filter(|event| **event == Event::DuplicateNode(name.clone())).count()
    };
    // The last connection of the ended incarnation arrives after the first one of the new incarnation.
    harness.run(500);
    assert!(harness.node(0).is_running(id));
    harness.input(0, |node, now, fx| node.link_up(LinkId(7_001), None, &earlier, now, fx));
    assert_eq!(twins(&harness), 0);
    harness.run(5_000);
    for link in 7_002..7_005 {
        harness.input(0, |node, now, fx| node.link_up(LinkId(link), None, &earlier, now, fx));
        harness.run(500);
    }
    assert_eq!(twins(&harness), 1);
    harness.assert_one_cluster(&[0, 1]);
}

#[test]
fn hostile_frames_change_nothing_and_never_panic() {
    let mut harness = cluster(2, 17);
    let from = harness.node(1).identity().id;
    let mut rng = StdRng::seed_from_u64(1);
    for kind in 16..=60u8 {
        if matches!(kind, frame::STOPPING | frame::STAY_APART | frame::JOIN_REQUEST) {
            continue;
        }
        for _ in 0..50 {
            let body: Vec<u8> = (0..rng.random_range(0..80)).map(|_| rng.random_range(0..9)).collect();
            harness.input(1, |node, _, _| {
                let _ = node.send(node.peers.keys().next().copied().unwrap_or(from), kind, &body);
            });
        }
        harness.run(50);
    }
    harness.run(4_000);
    harness.assert_one_cluster(&[0, 1]);
}

#[test]
fn endless_requests_of_a_peer_do_not_fill_the_memory() {
    let mut harness = cluster(2, 18);
    let (asked, asker) = (harness.node(0).identity().id, harness.node(1).identity().id);
    for _ in 0..20 {
        harness.input(1, |node, _, _| {
            (0..5_000).for_each(|_| node.send(asked, frame::MAPS_REQUEST, &[]).expect("capacity"))
        });
        harness.run(1);
        assert!(harness.node(0).peers[&asker].map_sync.len() < 1_100);
    }
    harness.run(5_000);
    harness.assert_one_cluster(&[0, 1]);
}

/// The number of seeds of a random test: `few`, unless CLUSTER_SEEDS sets it.
pub(super) fn seeds(few: u64) -> std::ops::Range<u64> {
    let asked = std::env::var("CLUSTER_SEEDS").ok().and_then(|text| text.parse().ok());
    0..asked.unwrap_or(few)
}

#[test]
fn membership_changes_amid_faults_converge() {
    for seed in seeds(30) {
        let mut harness = Harness::new(4, 1_000 + seed);
        let mut rng = StdRng::seed_from_u64(seed);
        let mut running = [true; 4];
        for _ in 0..25 {
            let (i, j) = (rng.random_range(0..4), rng.random_range(0..4));
            let name = harness.hosts[j].name.clone();
            match rng.random_range(0..12) {
                0 if running[i] => {
                    harness.kill(i);
                    running[i] = false;
                }
                1 if !running[i] => {
                    harness.start(i);
                    running[i] = true;
                }
                2 => harness.cut(&[i], &[j]),
                3 => harness.cut_one_way(i, j),
                4 => harness.reconnect(),
                5 => harness.break_links(|a, b| a == i || b == i),
                6..9 => {
                    harness.command(i, Command::Join(name));
                }
                9 => {
                    harness.command(i, Command::Leave);
                }
                10 => {
                    harness.command(i, Command::ForceLeave(name));
                }
                _ if running[i] => harness.retain(i, &format!("k{j}"), Some(&format!("{seed}"))),
                _ => {}
            }
            harness.run(rng.random_range(0..1_500));
        }
        harness.reconnect();
        for (i, runs) in running.iter().enumerate() {
            if !runs {
                harness.start(i);
            }
        }
        harness.run(25_000);
        for i in 0..4 {
            let running = harness.node(i).status().running;
            let group: Vec<_> = (0..4).filter(|j| running.contains(&harness.hosts[*j].name)).collect();
            assert!(group.contains(&i), "seed {seed}");
            harness.assert_one_cluster(&group);
        }
    }
}

/// Bytes and packets that each node of an idle cluster sends per second.
fn idle_traffic(count: usize) -> (f64, f64) {
    let mut harness = cluster(count, 3);
    harness.run(5_000);
    let before = (harness.bytes, harness.packets);
    harness.run(10_000);
    let each = |sum: u64| sum as f64 / 10.0 / count as f64;
    (each(harness.bytes - before.0), each(harness.packets - before.1))
}

#[test]
fn an_idle_cluster_of_twenty_nodes_causes_little_traffic() {
    let (bytes, packets) = idle_traffic(20);
    assert!(bytes < 20_000.0 && packets < 400.0, "a node sends {bytes:.0} bytes in {packets:.0} packets per second");
}

#[test]
#[ignore = "figures for docs/dev/benchmarks/cluster.md"]
fn traffic_of_idle_clusters() {
    for count in [3, 10, 20, 50, 100] {
        let (bytes, packets) = idle_traffic(count);
        println!("| {count} | {bytes:.0} | {packets:.0} |");
    }
}
