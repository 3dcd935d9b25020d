//! A node gives up the replicas that do not fit its memory or its disk, and no others.

use config::OverflowPolicy;
use consensus::Event;

use super::*;

fn given_up(node: &Node) -> usize {
    node.events().iter().filter(|event| **event == Event::Outgrown).count()
}

/// A node returns to twelve queues of 2,000 bytes. Its memory takes eight of them.
fn after_a_split_of_a_small_node() -> Cluster {
    let nodes = quorum_with(3, |config| {
        config.divided();
        (config.zone.mqueue_overflow, config.slice) = (OverflowPolicy::Refuse, 4);
    });
    SessionGroups::SUBGROUPS.iter().for_each(|subgroup| absent(&nodes[0], &id_in(subgroup, "device"), "t", 1));
    nodes[2].limit_memory(8_200);
    nodes.cut(&[2]);
    nodes.wait(2 * SILENT_MS);
    publish(&nodes[0], 1..=100);
    nodes
}

#[test]
fn a_returning_node_gives_up_only_as_many_replicas_as_it_must() {
    let nodes = after_a_split_of_a_small_node();
    let before = nodes[2].events().len();
    nodes.heal_at_once();
    nodes.wait(4_000);
    let events = nodes[2].events().split_off(before);
    assert_eq!((given_up(&nodes[2]), nodes[2].inspect(|replicas| replicas.size().backlog)), (4, 16_000));
    assert!(!events.iter().any(|it| matches!(it, Event::Installed { .. })), "{events:?}");
}

#[test]
fn a_replica_that_may_not_fit_does_not_count_as_a_copy() {
    let nodes = after_a_split_of_a_small_node();
    let ends = Vec::from_iter(SessionGroups::SUBGROUPS.iter().map(|it| (it, nodes[0].participant(it).group.applied)));
    nodes[2].slow_turns(2_000);
    nodes.heal();
    nodes.until("the node gives up a replica", || {
        for node in nodes.iter() {
            let copies = |group, end| node.participant(group).group.copies.iter().filter(|it| it.1 >= end).count();
            assert!(ends.iter().any(|(group, end)| copies(*group, *end) < 3), "no copy seems to be missing");
        }
        given_up(&nodes[2]) > 0
    });
}

/// Three nodes with an absent consumer of `t`, whose queue drops nothing.
fn with_hoarder(set: fn(&mut Config)) -> Cluster {
    let nodes = quorum_with(3, |config| {
        set(config);
        (config.zone.mqueue_overflow, config.log_bytes) = (OverflowPolicy::Refuse, 1 << 20);
    });
    absent(&nodes[0], "device", "t", 1);
    nodes
}

#[test]
fn a_node_frees_its_full_disk_and_gets_a_copy_when_that_fits() {
    for is_leader in [false, true] {
        let nodes = with_hoarder(|_| {});
        let [full, other] = [1, 2].map(|n| &nodes[(nodes.leader() + n - usize::from(is_leader)) % 3]);
        publish_large(other, 1..=40);
        nodes.wait(500);
        full.limit_disk(8_000_000);
        nodes.until("the disk is free", || full.replica().group.journal_bytes < 1_000_000);
        nodes.wait(4_000);
        gets_large(&mut resumed(other, "device"), 1..=40);
        nodes.is_healthy();
        assert_eq!(given_up(full), 1);
        publish(full, 1..=3);
        gets(full, &mut resumed(full, "device"), 1..=3);
    }
}

#[test]
fn a_divided_node_with_a_small_disk_serves_its_clients_without_its_largest_replica() {
    let nodes = with_hoarder(Config::divided);
    nodes[2].limit_disk(20_000_000);
    let (mut live, mut publisher) = (device(&nodes[2], &id_in(main_group(), "live")), nodes[2].client("neighbour"));
    live.subscribe("live", 1);
    for number in 1..=110 {
        publish_large(&nodes[0], number..=number);
        nodes.wait(20);
        publisher.publish("live", "arrives", 1);
        assert_eq!(live.message().text, "arrives");
    }
    assert_eq!(given_up(&nodes[2]), 1);
    gets_large(&mut resumed(&nodes[2], "device"), 1..=110);
}

#[test]
fn a_replica_that_was_given_up_moves_to_a_node_with_room_and_stays_there() {
    let nodes = quorum_with(4, |config| {
        config.divided();
        (config.zone.mqueue_overflow, config.log_bytes) = (OverflowPolicy::Refuse, 1 << 20);
    });
    nodes.is_at_rest();
    let id = id_in(main_group(), "device");
    absent(&nodes[0], &id, "t", 1);
    let full = nodes.voters_of(main_group())[0];
    let other = &nodes[(full + 1) % 4];
    nodes[full].limit_disk(20_000_000);
    for number in 1..=110 {
        publish_large(other, number..=number);
        nodes.wait(20);
    }
    assert_eq!(given_up(&nodes[full]), 1);
    let report = || other.participant(main_group()).group;
    nodes.until("the group has three copies", || report().copies.len() == 3 && report().learners.is_empty());
    for _ in 0..30 {
        nodes.wait(1_000);
        assert!(report().learners.is_empty() && !report().voters.contains(&nodes[full].key()), "{:?}", report());
    }
    nodes[full].limit_disk(1_000_000_000);
    nodes.is_at_rest();
    gets_large(&mut resumed(&nodes[full], &id), 1..=110);
}

#[test]
fn disks_that_fill_at_the_same_time_cost_no_replica() {
    for count in [2, 3] {
        let nodes = with_hoarder(|_| {});
        publish_large(&nodes[0], 1..=40);
        nodes.wait(500);
        nodes[3 - count..].iter().for_each(|node| node.limit_disk(8_000_000));
        nodes.wait(3_000);
        assert_eq!(nodes.iter().map(given_up).sum::<usize>(), 0);
        gets_large(&mut resumed(&nodes[2], "device"), 1..=40);
    }
}
