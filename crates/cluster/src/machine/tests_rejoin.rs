//! Members that return after a leave, after a removal, under another name, or without their disk.

use super::harness::Harness;
use super::harness_driver::Driver;
use super::tests::{cluster, seeds};
use super::*;

/// A cluster whose nodes have an automatic discovery strategy.
fn discovering(count: usize, seed: u64) -> Harness {
    let mut harness = cluster(count, seed);
    for i in 0..count {
        harness.hosts[i].discovers = true;
        restart(&mut harness, i);
    }
    harness.run(2_000);
    harness
}

fn restart(harness: &mut Harness, i: usize) {
    harness.kill(i);
    harness.start(i);
}

fn name(text: &str) -> NodeName {
    NodeName::parse(text).expect("a name")
}

/// Starts a stopped node under another name.
fn start_as(harness: &mut Harness, i: usize, text: &str) {
    harness.hosts[i].name = name(text);
    harness.start(i);
}

#[test]
fn a_node_that_left_stays_out_until_its_next_start() {
    let mut harness = discovering(3, 1);
    harness.retain(0, "kept", Some("yes"));
    harness.run(500);
    assert_eq!(harness.command_and_wait(2, Command::Leave), Outcome::Done);
    harness.discover_for(20);
    harness.assert_one_cluster(&[0, 1]);
    harness.assert_one_cluster(&[2]);
    restart(&mut harness, 2);
    harness.discover_for(5);
    harness.assert_one_cluster(&[0, 1, 2]);
    assert_eq!(harness.retained(2, "kept").as_deref(), Some("yes"));
}

#[test]
fn a_rolling_restart_with_leaves_keeps_the_cluster_and_its_data() {
    let mut harness = discovering(3, 2);
    harness.retain(0, "kept", Some("yes"));
    harness.run(500);
    for i in [2, 1, 0] {
        assert_eq!(harness.command_and_wait(i, Command::Leave), Outcome::Done);
        restart(&mut harness, i);
        harness.discover_for(5);
        harness.assert_one_cluster(&[0, 1, 2]);
    }
    assert!((0..3).all(|i| harness.retained(i, "kept").is_some()));
}

#[test]
fn nodes_that_all_leave_at_once_find_each_other_when_they_start() {
    for seed in seeds(5) {
        let mut harness = discovering(3, 3 + seed);
        harness.retain(0, "kept", Some("yes"));
        harness.run(500);
        for i in 0..3 {
            harness.command(i, Command::Leave);
            harness.run(seed % 4);
        }
        harness.run(3_000);
        (0..3).for_each(|i| harness.kill(i));
        (0..3).for_each(|i| harness.start(i));
        harness.discover_for(20);
        harness.assert_one_cluster(&[0, 1, 2]);
        assert!((0..3).all(|i| harness.retained(i, "kept").is_some()), "seed {seed}");
    }
}

#[test]
fn a_node_that_stops_while_leaving_returns_as_a_new_member() {
    for after in 0..12 {
        let mut harness = discovering(3, 20);
        harness.hosts[2].wipes_slowly = after % 2 == 0;
        let before = harness.node(2).identity().id;
        harness.command(2, Command::Leave);
        harness.run(after / 2);
        harness.hosts[2].wipes_slowly = false;
        restart(&mut harness, 2);
        harness.discover_for(8);
        harness.assert_one_cluster(&[0, 1, 2]);
        assert_ne!(harness.node(2).identity().id, before, "after {after} ms");
    }
}

#[test]
fn a_node_that_stopped_while_leaving_is_alone_even_if_no_other_node_runs() {
    let mut harness = discovering(2, 21);
    harness.hosts[1].wipes_slowly = true;
    harness.command(1, Command::Leave);
    harness.kill(0);
    harness.hosts[1].wipes_slowly = false;
    restart(&mut harness, 1);
    harness.run(1_000);
    harness.assert_one_cluster(&[1]);
    harness.start(0);
    harness.run(3_000);
    harness.assert_one_cluster(&[0]);
}

#[test]
fn discovery_that_an_operator_has_switched_off_stays_off() {
    for off_first in [true, false] {
        let mut harness = discovering(2, 22);
        let commands = [Command::DiscoveryOff, Command::Leave];
        for i in if off_first { [0, 1] } else { [1, 0] } {
            assert_eq!(harness.command_and_wait(1, commands[i].clone()), Outcome::Done);
        }
        restart(&mut harness, 1);
        assert_eq!(harness.node(1).discovery_mode(), DiscoveryMode::Off);
        harness.discover_for(10);
        harness.assert_one_cluster(&[1]);
        assert_eq!(harness.command_and_wait(1, Command::DiscoveryOn), Outcome::Done);
        harness.discover_for(5);
        harness.assert_one_cluster(&[0, 1]);
    }
}

#[test]
fn a_node_that_was_removed_while_it_was_down_joins_as_a_new_member() {
    let mut harness = discovering(3, 23);
    harness.retain(0, "kept", Some("yes"));
    harness.run(500);
    let before = harness.node(2).identity().id;
    harness.kill(2);
    harness.run(2_000);
    let removed = Command::ForceLeave(harness.hosts[2].name.clone());
    assert_eq!(harness.command_and_wait(0, removed), Outcome::Done);
    harness.start(2);
    harness.discover_for(8);
    harness.assert_one_cluster(&[0, 1, 2]);
    assert_ne!(harness.node(2).identity().id, before);
    assert!(matches!(harness.hosts[2].driver.wipes[..], [.., WipeReason::ForcedOut { .. }, WipeReason::Join(_)]));
}

#[test]
fn a_node_that_was_removed_while_it_ran_stays_out_until_its_next_start() {
    // The second run cuts the network before the removal.
    for is_cut in [false, true] {
        let mut harness = discovering(3, 24);
        harness.run(70_000);
        if is_cut {
            harness.cut(&[2], &[0, 1]);
            harness.run(3_000);
        }
        let removed = Command::ForceLeave(harness.hosts[2].name.clone());
        assert_eq!(harness.command_and_wait(0, removed), Outcome::Done);
        harness.run(2_000);
        harness.reconnect();
        harness.discover_for(65);
        harness.assert_one_cluster(&[0, 1]);
        harness.assert_one_cluster(&[2]);
        restart(&mut harness, 2);
        harness.discover_for(5);
        harness.assert_one_cluster(&[0, 1, 2]);
    }
}

#[test]
fn members_keep_their_data_when_all_addresses_change_at_once() {
    for seed in seeds(5) {
        let mut harness = discovering(3, 30 + seed);
        harness.retain(1, "kept", Some("yes"));
        harness.run(500);
        let before: Vec<_> = (0..3).map(|i| harness.node(i).identity().id).collect();
        let wipes = harness.hosts[1].driver.wipes.len();
        (0..3).for_each(|i| harness.kill(i));
        for i in 0..3 {
            start_as(&mut harness, i, &format!("n{i}@new"));
            harness.run(seed * 100);
        }
        harness.discover_for(6);
        harness.assert_one_cluster(&[0, 1, 2]);
        assert_eq!(before, (0..3).map(|i| harness.node(i).identity().id).collect::<Vec<_>>());
        assert_eq!(harness.hosts[1].driver.wipes.len(), wipes);
        assert!((0..3).all(|i| harness.retained(i, "kept").is_some()));
    }
}

#[test]
fn a_renamed_member_is_not_listed_under_its_old_name() {
    let mut harness = discovering(3, 41);
    harness.kill(2);
    harness.run(1_000);
    start_as(&mut harness, 2, "n2@new");
    // Without discovery: the node has the addresses of the others.
    harness.run(3_000);
    harness.assert_one_cluster(&[0, 1, 2]);
    let renamed = |event: &&Event| matches!(event, Event::Renamed { was, .. } if *was == name("n2@h"));
    assert_eq!(harness.hosts[0].driver.events.iter().filter(renamed).count(), 1);
    restart(&mut harness, 0);
    harness.run(3_000);
    harness.assert_one_cluster(&[0, 1, 2]);
}

#[test]
fn members_can_swap_their_addresses() {
    for seed in seeds(6) {
        let mut harness = discovering(3, 50 + seed);
        let before: Vec<_> = (0..3).map(|i| harness.node(i).identity().id).collect();
        harness.kill(1);
        harness.kill(2);
        harness.run(seed * 150);
        start_as(&mut harness, 1, "n2@h");
        harness.run(seed % 5 * 400);
        start_as(&mut harness, 2, "n1@h");
        harness.discover_for(8);
        harness.assert_one_cluster(&[0, 1, 2]);
        assert_eq!(before, (0..3).map(|i| harness.node(i).identity().id).collect::<Vec<_>>());
        // All at once, each node takes the address of the next.
        (0..3).for_each(|i| harness.kill(i));
        (0..3).for_each(|i| start_as(&mut harness, i, &format!("n{}@h", (i + 1) % 3)));
        harness.discover_for(8);
        harness.assert_one_cluster(&[0, 1, 2]);
    }
}

#[test]
fn a_member_that_lost_its_address_is_not_listed_until_it_returns() {
    let mut harness = discovering(3, 80);
    harness.kill(1);
    harness.kill(2);
    harness.run(3_000);
    start_as(&mut harness, 1, "n2@h");
    harness.discover_for(5);
    assert_eq!(harness.node(0).status(), Status { running: vec![name("n0@h"), name("n2@h")], stopped: vec![] });
    start_as(&mut harness, 2, "n9@h");
    harness.run(5_000);
    harness.assert_one_cluster(&[0, 1, 2]);
}

#[test]
fn without_discovery_a_renamed_member_refuses_to_start_and_explains_the_options() {
    let harness = cluster(2, 81);
    let mut setup = Setup {
        name: name("n1@new"),
        state: Some(harness.node(1).local.encode()),
        seed: [1; 32],
        tables: vec![],
        maps: vec![],
        autoclean: None,
        autoheal: true,
        discovers: false,
        lineage: None,
    };
    assert_eq!(setup.identity_before_rename(), None);
    let refused = Machine::new(setup.clone(), Now::default(), &mut Driver::default()).err().expect("refused");
    let said = refused.to_string();
    for words in ["cluster leave", "If the old address is gone", "cluster.discovery", "cluster force-leave n1@h"] {
        assert!(said.contains(words), "{said}");
    }
    setup.discovers = true;
    assert_eq!(setup.identity_before_rename().expect("moves").name, name("n1@h"));
    let node = Machine::new(setup, Now::default(), &mut Driver::default()).expect("starts");
    assert_eq!(node.identity().id, harness.node(1).identity().id);
}

#[test]
fn a_node_that_lost_its_disk_can_join_right_after_its_crash() {
    for seed in seeds(15) {
        let mut harness = cluster(3, 100 + seed);
        harness.run(2_000);
        harness.kill(2);
        harness.hosts[2].driver = Driver::default();
        harness.run(seed * 10);
        harness.start(2);
        let began = harness.at;
        assert_eq!(harness.join(2, 0), Outcome::Done, "seed {seed}");
        assert!(harness.at - began < 1_500, "took {}", harness.at - began);
        harness.run(2_000);
        harness.assert_one_cluster(&[0, 1, 2]);
    }
}

#[test]
fn a_node_that_lost_its_disk_can_join_after_its_host_has_disappeared() {
    let mut harness = cluster(3, 150);
    harness.run(2_000);
    // The host disappears without closing its connections. A new one takes its name a moment later.
    harness.freeze(2);
    harness.hosts[2].driver = Driver::default();
    harness.start(2);
    assert_eq!(harness.join(2, 0), Outcome::Done);
    harness.run(3_000);
    harness.assert_one_cluster(&[0, 1, 2]);
}

#[test]
fn a_joiner_with_the_name_of_a_running_member_is_refused() {
    let mut harness = cluster(2, 160);
    harness.run(2_000);
    harness.hosts.push(harness.new_host(name("n1@h")));
    harness.start(2);
    let began = harness.at;
    assert_eq!(harness.join(2, 0), Outcome::Failed(Cause::NameMismatch));
    assert!(harness.at - began < 1_500, "took {}", harness.at - began);
    harness.assert_one_cluster(&[0, 1]);
    assert!(harness.hosts[2].driver.wipes.is_empty());
}

#[test]
fn the_state_of_release_66cae53_is_readable() {
    let harness = cluster(2, 170);
    let record = |own: &LocalState, stays_out: u64| {
        // The encoding of that release: without field 8.
        let mut bytes = own.encode();
        bytes.truncate(bytes.len() - 2 * encoded_number().len());
        crate::wire::put_u64(&mut bytes, 7, stays_out);
        LocalState::decode(&bytes).expect("opens").discovery
    };
    let member = &harness.node(0).local;
    let alone = &Harness::new(1, 171).hosts.remove(0).node.expect("runs").local;
    assert_eq!((record(member, 0), record(member, 1)), (DiscoveryMode::On, DiscoveryMode::Off));
    assert_eq!((record(alone, 0), record(alone, 1)), (DiscoveryMode::On, DiscoveryMode::OffUntilStart));
    for discovery in [DiscoveryMode::On, DiscoveryMode::OffUntilStart, DiscoveryMode::Off] {
        let own = LocalState { discovery, ..member.clone() };
        assert_eq!(LocalState::decode(&own.encode()), Some(own));
    }
}

fn encoded_number() -> Vec<u8> {
    let mut bytes = Vec::new();
    crate::wire::put_u64(&mut bytes, 7, 0);
    bytes
}

/// Names change in all ways: to new ones, to those of stopped nodes, and back.
#[test]
fn leaves_renames_and_faults_end_in_one_cluster_after_a_restart() {
    for seed in seeds(4) {
        let mut harness = discovering(4, 2_000 + seed);
        let mut rng = StdRng::seed_from_u64(seed);
        for step in 0..25 {
            let (i, j) = (rng.random_range(0..4), rng.random_range(0..4));
            let is_up = harness.hosts[i].node.is_some();
            match rng.random_range(0..10) {
                0..3 if is_up => harness.kill(i),
                0 | 1 => harness.start(i),
                2 | 3 if !is_up => start_as(&mut harness, i, &format!("n{i}@{step}")),
                // The address of a stopped host.
                4 if !is_up && i != j && harness.hosts[j].node.is_none() => {
                    let taken = harness.hosts[j].name.to_string();
                    harness.hosts[j].name = name(&format!("n{j}@moved{step}"));
                    start_as(&mut harness, i, &taken);
                }
                5 => {
                    harness.command(i, Command::Leave);
                }
                6 => {
                    let removed = harness.hosts[j].name.clone();
                    harness.command(i, Command::ForceLeave(removed));
                }
                7 => harness.cut(&[i], &[j]),
                8 => harness.reconnect(),
                _ => harness.discover(),
            }
            harness.run(rng.random_range(0..1_500));
        }
        harness.reconnect();
        harness.run(3_000);
        for i in 0..4 {
            restart(&mut harness, i);
            harness.run(500);
        }
        harness.discover_for(70);
        harness.assert_one_cluster(&[0, 1, 2, 3]);
    }
}

#[test]
fn members_of_one_cluster_that_join_another_at_once_see_each_other_there() {
    for seed in 0..40 {
        let mut harness = Harness::new(6, seed);
        for i in 2..6 {
            assert_eq!(harness.join(i, 1), Outcome::Done);
        }
        harness.overload = 100 + seed % 8 * 100;
        let target = harness.hosts[0].name.clone();
        for i in 1..6 {
            harness.command(i, Command::Join(target.clone()));
        }
        harness.run(12_000);
        harness.assert_one_cluster(&[0, 1, 2, 3, 4, 5]);
    }
}

#[test]
fn overloaded_nodes_that_find_each_other_bit_by_bit_form_one_cluster() {
    for seed in 0..10 {
        let (mut harness, mut rng) = (Harness::new(10, seed), StdRng::seed_from_u64(seed));
        harness.overload = 100 + seed % 10 * 100;
        for _ in 0..10 {
            let target = harness.hosts[rng.random_range(0..10)].name.clone();
            harness.command(rng.random_range(0..10), Command::Join(target));
            harness.run(rng.random_range(0..500));
        }
        harness.discover_for(28);
        harness.assert_one_cluster(&Vec::from_iter(0..10));
    }
}
