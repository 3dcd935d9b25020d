//! The replicas of the twelve groups follow the members of the cluster.

use consensus::{Event, MoveStage, Role};

use super::*;

const RACKS: [&str; 6] = ["a", "b", "c", "a", "b", "c"];

/// Starts `count` nodes in three racks. The first `members` of them form a cluster.
fn cluster_of(members: usize, count: usize, set: impl Fn(&mut Config)) -> Cluster {
    let nodes = Cluster::in_racks(&RACKS[..count], |config| {
        config.divided();
        set(config);
    });
    nodes[members..].iter().for_each(Node::leave);
    nodes
}

/// Leaves a session in each subgroup behind.
fn absent_in_all_subgroups(node: &Node) {
    SessionGroups::SUBGROUPS.iter().for_each(|subgroup| absent(node, &id_in(subgroup, "device"), "t", 1));
}

fn resumed_in_all_subgroups(node: &Node) -> Vec<Client> {
    SessionGroups::SUBGROUPS.iter().map(|subgroup| resumed(node, &id_in(subgroup, "device"))).collect()
}

#[track_caller]
fn all_get(node: &Node, mut clients: Vec<Client>, numbers: RangeInclusive<u32>) {
    node.client("last").publish("t", "end", 1);
    let lines: Vec<String> = numbers.map(|number| format!("t {number}")).collect();
    clients.iter_mut().for_each(|client| assert_eq!(client.lines_until("end"), lines));
}

fn roles(node: &Node) -> Vec<Role> {
    SessionGroups::SUBGROUPS.iter().map(|subgroup| node.participant(subgroup).group.role).collect()
}

fn replica_count(node: &Node) -> usize {
    roles(node).into_iter().filter(|role| *role != Role::Guest).count()
}

fn count_events(nodes: &Cluster, is_it: impl Fn(&Event) -> bool) -> usize {
    let of_node =
        |node: &Node| Vec::from_iter(SessionGroups::SUBGROUPS.iter().flat_map(|subgroup| node.events_in(subgroup)));
    nodes.iter().flat_map(of_node).filter(is_it).count()
}

fn copies(nodes: &Cluster) -> usize {
    count_events(nodes, |event| matches!(event, Event::Installed { is_sequel: false, .. }))
}

#[track_caller]
fn no_history_was_replaced(nodes: &Cluster) {
    assert_eq!(count_events(nodes, |event| matches!(event, Event::Recovered { .. } | Event::Diverged)), 0);
}

#[test]
fn a_cluster_grows_from_three_nodes_to_six_and_shrinks_to_one_while_its_clients_stay_connected() {
    let nodes = cluster_of(3, 6, |_| {});
    absent_in_all_subgroups(&nodes[0]);
    let (clients, before, mut last) = (resumed_in_all_subgroups(&nodes[0]), copies(&nodes), 0);
    let mut publish_next = || {
        last += 1;
        publish(&nodes[0], last..=last);
        nodes.wait(100);
    };
    nodes[3..].iter().for_each(|node| node.join(&nodes[0]));
    (0..40).for_each(|_| publish_next());
    nodes.is_at_rest();
    for node in nodes.iter() {
        assert_eq!((replica_count(node), roles(node).iter().filter(|role| **role == Role::Leader).count()), (6, 2));
    }
    assert!(copies(&nodes) - before <= 21, "{} copies where 18 are needed", copies(&nodes) - before);
    for node in &nodes[1..] {
        node.leave();
        publish_next();
    }
    assert_eq!(roles(&nodes[0]), [Role::Leader; SessionGroup::SUBGROUPS]);
    all_get(&nodes[0], clients, 1..=45);
    no_history_was_replaced(&nodes);
}

#[test]
fn all_groups_survive_the_loss_of_a_rack_and_get_their_third_replica_back() {
    let nodes = cluster_of(6, 6, Config::cleaning);
    absent_in_all_subgroups(&nodes[0]);
    publish(&nodes[0], 1..=2);
    let lost = [&nodes[0], &nodes[3]];
    lost.iter().for_each(|node| node.cut_power());
    publish(&nodes[1], 3..=4);
    lost.iter().for_each(|node| node.is_cleaned_away());
    nodes.is_healthy();
    nodes[1].cut_power();
    publish(&nodes[2], 5..=6);
    [0, 1, 3].into_iter().for_each(|n| _ = nodes[n].start());
    nodes.wait(1_000);
    nodes.is_at_rest();
    for subgroup in SessionGroups::SUBGROUPS.iter() {
        let mut racks: Vec<&str> = nodes.voters_of(subgroup).into_iter().map(|n| RACKS[n]).collect();
        racks.sort_unstable();
        assert_eq!(racks, ["a", "b", "c"]);
    }
    all_get(&nodes[0], resumed_in_all_subgroups(&nodes[0]), 1..=6);
    no_history_was_replaced(&nodes);
}

#[test]
fn a_restart_moves_only_leaders() {
    let nodes = cluster_of(6, 6, |_| {});
    absent_in_all_subgroups(&nodes[0]);
    let layout =
        || (copies(&nodes), Vec::from_iter(SessionGroups::SUBGROUPS.iter().map(|subgroup| nodes.voters_of(subgroup))));
    let before = layout();
    for (n, end) in [(0, Node::stop as fn(&Node)), (1, Node::kill)] {
        end(&nodes[n]);
        nodes.wait(if n == 1 { 11_000 } else { 1_500 });
        publish(&nodes[5], n as u32..=n as u32);
        nodes[n].start();
        nodes.is_at_rest();
        assert!(roles(&nodes[n]).contains(&Role::Leader));
    }
    assert_eq!(layout(), before);
    all_get(&nodes[0], resumed_in_all_subgroups(&nodes[0]), 0..=1);
}

#[test]
fn the_last_node_has_all_groups_after_the_others_have_stopped() {
    let nodes = cluster_of(6, 6, |_| {});
    absent_in_all_subgroups(&nodes[0]);
    for (number, stopping) in (1..).zip([&[0, 1][..], &[2], &[3, 4]]) {
        nodes.stop_together(stopping);
        publish(&nodes[5], number..=number);
    }
    all_get(&nodes[5], resumed_in_all_subgroups(&nodes[5]), 1..=3);
    no_history_was_replaced(&nodes);
}

#[test]
fn moves_keep_to_their_rate_show_their_progress_and_survive_power_cuts() {
    const RATE: u64 = 2_000_000;
    let nodes = cluster_of(3, 4, |config| config.move_rate = Some(RATE));
    // These subgroups are among the first that move.
    let subgroups: Vec<SessionGroup> = SessionGroups::SUBGROUPS.iter().skip(10).collect();
    subgroups.iter().for_each(|subgroup| absent(&nodes[0], &id_in(*subgroup, "device"), "t", 1));
    publish_large(&nodes[0], 1..=10);
    nodes[3].join(&nodes[0]);
    let copying = |subgroup: &SessionGroup| {
        let moves = nodes[1].participant(*subgroup).group.moves;
        moves.into_iter().find(|it| it.stage == MoveStage::Copying && it.bytes > 0)
    };
    for victims in [&[3][..], &[0], &[0, 1, 2, 3]] {
        nodes.until("a copy is under way", || subgroups.iter().any(|subgroup| copying(subgroup).is_some()));
        let under_way: Vec<_> = subgroups.iter().filter_map(copying).collect();
        let [copy] = under_way[..] else { panic!("one copy at a time: {under_way:?}") };
        assert_eq!((copy.from, copy.to), (Some(nodes[0].key()), nodes[3].key()));
        assert!(copy.total >= RATE && copy.bytes < copy.total, "{copy:?}");
        victims.iter().for_each(|n| nodes[*n].cut_power());
        nodes.wait(1_500);
        victims.iter().for_each(|n| _ = nodes[*n].start());
    }
    let began = nodes.now();
    nodes.until("the replicas have moved", || {
        subgroups.iter().all(|subgroup| nodes[0].participant(*subgroup).group.role == Role::Guest)
    });
    assert!(nodes.now() - began >= 1_000, "a copy of 2 MB takes a second");
    assert!(nodes[3].journal_has("<00000001>"));
    nodes.until("the old replicas are cleared", || !nodes[0].journal_has("<00000001>"));
    nodes[1].kill();
    subgroups.iter().for_each(|subgroup| gets_large(&mut resumed(&nodes[0], &id_in(*subgroup, "device")), 1..=10));
    no_history_was_replaced(&nodes);
}

#[test]
fn the_replicas_of_a_dead_node_wait_for_disk_space_instead_of_displacing_messages() {
    let nodes = Cluster::with(4, |config| {
        config.divided();
        config.cleaning();
    });
    nodes.is_at_rest();
    nodes.iter().for_each(|node| node.limit_disk(22_000_000));
    let ids: Vec<String> = SessionGroups::SUBGROUPS.iter().map(|subgroup| id_in(subgroup, "device")).collect();
    let mut publisher = nodes[0].client("publisher");
    for id in &ids {
        absent(&nodes[0], id, id, 1);
        (1..=7).for_each(|number| publisher.publish(id, &large(number), 1));
    }
    nodes[3].kill();
    nodes[3].is_cleaned_away();
    let lacks_room = |node: &Node| {
        SessionGroups::SUBGROUPS.iter().any(|subgroup| node.participant(subgroup).group.unfit_snapshot.is_some())
    };
    nodes.wait(15_000);
    let queued = |subgroup| nodes[..3].iter().map(|node| node.participant(subgroup).queued).min();
    assert_eq!(Vec::from_iter(SessionGroups::SUBGROUPS.iter().map(queued)), [Some(7); SessionGroup::SUBGROUPS]);
    assert!(nodes[..3].iter().any(lacks_room));

    nodes[..3].iter().for_each(|node| node.limit_disk(100_000_000));
    nodes.until("each node has all groups", || {
        nodes[..3].iter().all(|node| replica_count(node) == SessionGroup::SUBGROUPS)
    });
    assert!(!nodes[..3].iter().any(lacks_room));
    ids.iter().for_each(|id| gets_large(&mut resumed(&nodes[0], id), 1..=7));
}

#[test]
fn the_replicas_of_a_dead_node_wait_for_memory_instead_of_displacing_messages() {
    let nodes = Cluster::with(4, |config| config.divided());
    nodes.is_at_rest();
    // The queues of nine groups take 3,600 bytes, and those of twelve 4,800.
    nodes.iter().for_each(|node| node.limit_memory(4_600));
    absent_in_all_subgroups(&nodes[0]);
    publish(&nodes[0], 1..=20);
    nodes[3].kill();
    nodes[3].force_out();
    nodes.wait(6_000);
    let queued = |subgroup| nodes[..3].iter().map(|node| node.participant(subgroup).queued).min();
    assert_eq!(Vec::from_iter(SessionGroups::SUBGROUPS.iter().map(queued)), [Some(20); SessionGroup::SUBGROUPS]);
    assert!(nodes[..3].iter().all(|node| replica_count(node) == 10));
    assert!(
        SessionGroups::SUBGROUPS.iter().any(|subgroup| nodes[0].participant(subgroup).group.unfit_snapshot.is_some())
    );

    nodes[..3].iter().for_each(|node| node.limit_memory(100_000));
    nodes.until("each node has all groups", || {
        nodes[..3].iter().all(|node| replica_count(node) == SessionGroup::SUBGROUPS)
    });
    all_get(&nodes[0], resumed_in_all_subgroups(&nodes[0]), 1..=20);
}

/// Three nodes with a queue in each subgroup that drops nothing. The memory of the last one is used up at 8,000 bytes.
fn with_small_node(log_bytes: u64) -> Cluster {
    let nodes = cluster_of(3, 3, |config| {
        (config.zone.mqueue_overflow, config.log_bytes, config.slice) = (config::OverflowPolicy::Refuse, log_bytes, 4);
    });
    absent_in_all_subgroups(&nodes[0]);
    nodes[2].limit_memory(4_000);
    nodes
}

#[test]
fn a_node_gives_up_the_replicas_that_have_outgrown_its_memory_while_it_was_away() {
    // It catches up from the logs, or by snapshots.
    for log_bytes in [32 << 20, 100] {
        let nodes = with_small_node(log_bytes);
        nodes.cut(&[2]);
        nodes.wait(2 * SILENT_MS);
        // The queues take 24,000 bytes.
        publish(&nodes[0], 1..=100);
        nodes.heal();
        let end = nodes.now() + 6_000;
        nodes.until("the node has had time to catch up", || {
            let used = nodes[2].inspect(|replicas| replicas.size().backlog);
            assert!(used <= 12_000, "{used} bytes with a log of {log_bytes}");
            nodes.now() >= end
        });
        resumed_in_all_subgroups(&nodes[2]).iter_mut().for_each(|client| gets_each_once(client, 1..=100));
        nodes.until("the node has its replicas again", || replica_count(&nodes[2]) == SessionGroup::SUBGROUPS);
        no_history_was_replaced(&nodes);
    }
}

#[test]
fn the_return_of_a_small_node_costs_no_queue_its_oldest_messages() {
    // The queues take 24,000 bytes. For the larger node each of them is small.
    for bytes in [4_000, 16_000] {
        let nodes = cluster_of(3, 3, |config| config.slice = 4);
        absent_in_all_subgroups(&nodes[0]);
        nodes[2].limit_memory_with_reserve(bytes);
        nodes[2].kill();
        publish(&nodes[0], 1..=100);
        nodes[2].start();
        nodes.wait(6_000);
        assert!(replica_count(&nodes[2]) < SessionGroup::SUBGROUPS);
        // An end marker would be held back until the queues have drained.
        let all = Vec::from_iter((1..=100).map(|number| number.to_string()));
        resumed_in_all_subgroups(&nodes[2]).iter_mut().for_each(|client| assert_eq!(client.texts(100), all));
    }
}

#[test]
fn a_node_takes_no_snapshot_that_exceeds_its_memory_and_keeps_its_other_replicas() {
    return_to_a_large_snapshot(Cluster::heal_at_once);
}

#[test]
fn a_node_whose_links_return_in_turn_takes_no_snapshot_that_exceeds_its_memory() {
    return_to_a_large_snapshot(Cluster::heal);
}

fn return_to_a_large_snapshot(heal: fn(&Cluster)) {
    let nodes = with_small_node(100);
    absent(&nodes[0], "device", "own", 1);
    nodes.cut(&[2]);
    nodes.wait(2 * SILENT_MS);
    let mut publisher = nodes[0].client("publisher");
    (1..=600).for_each(|number| publisher.publish("own", &number.to_string(), 1));
    heal(&nodes);
    nodes.until("the node declines a copy", || nodes[2].replica().group.unfit_snapshot.is_some());
    assert_eq!((nodes[2].inspect(|replicas| replicas.size().backlog), replica_count(&nodes[2])), (0, 11));
    let stages = |node: &Node| Vec::from_iter(node.replica().group.moves.iter().map(|it| (it.to, it.stage)));
    nodes.until("each node knows the cause", || {
        nodes.iter().all(|node| stages(node) == [(nodes[2].key(), MoveStage::NoRoom)])
    });
    gets_each_once(&mut resumed(&nodes[2], "device"), 1..=600);
}

#[test]
fn a_node_that_is_short_of_memory_keeps_the_replicas_that_a_quorum_needs() {
    let nodes = with_small_node(32 << 20);
    nodes.cut(&[2]);
    nodes.wait(2 * SILENT_MS);
    publish(&nodes[0], 1..=100);
    nodes[1].kill();
    nodes.heal();
    resumed_in_all_subgroups(&nodes[0]).iter_mut().for_each(|client| gets_each_once(client, 1..=100));
    assert_eq!(replica_count(&nodes[2]), SessionGroup::SUBGROUPS);
}

#[test]
fn a_node_without_room_delays_no_copy_for_another_node_and_the_placement_rests() {
    for small in [1, 2] {
        let nodes = cluster_of(1, 3, |_| {});
        absent_in_all_subgroups(&nodes[0]);
        publish(&nodes[0], 1..=20);
        nodes[small].limit_memory(100);
        nodes[1..].iter().for_each(|node| node.join(&nodes[0]));
        nodes.wait(4_000);
        assert_eq!([small, 3 - small].map(|at| replica_count(&nodes[at])), [0, SessionGroup::SUBGROUPS]);
        let layout = || {
            let reports = SessionGroups::SUBGROUPS.iter().map(|subgroup| nodes[0].participant(subgroup).group);
            Vec::from_iter(reports.map(|it| (it.term, it.voters, it.learners, it.wanted)))
        };
        let before = (layout(), copies(&nodes));
        for _ in 0..12 {
            nodes.wait(500);
            assert_eq!((layout(), copies(&nodes)), before);
        }
        all_get(&nodes[small], resumed_in_all_subgroups(&nodes[small]), 1..=20);
    }
}

#[test]
fn each_node_is_replaced_as_soon_as_the_last_replacement_is_ready() {
    let nodes = cluster_of(3, 6, |config| config.move_rate = Some(4_000_000));
    absent_in_all_subgroups(&nodes[0]);
    publish_large(&nodes[0], 1..=3);
    for old in 0..3 {
        nodes[old].kill();
        nodes[old].force_out();
        nodes[old + 3].join(&nodes[old + 1]);
        let roles = roles(&nodes[old + 3]);
        assert!(roles.iter().all(|role| matches!(role, Role::Leader | Role::Voter)), "{roles:?}");
    }
    resumed_in_all_subgroups(&nodes[5]).iter_mut().for_each(|client| gets_large(client, 1..=3));
    no_history_was_replaced(&nodes);
}

#[test]
fn a_hand_over_on_slow_disks_takes_one_election() {
    for sync_ms in [300, 600, 1_500] {
        let nodes = cluster_of(3, 6, |_| {});
        absent_in_all_subgroups(&nodes[0]);
        nodes.iter().for_each(|node| node.slow_syncs(sync_ms));
        publish(&nodes[0], 1..=8);
        let mut publisher = nodes[0].client("publisher");
        nodes[3..].iter().for_each(|node| node.join(&nodes[0]));
        let mut led_at = [nodes.now(); SessionGroup::SUBGROUPS];
        while nodes.iter().any(|node| replica_count(node) != 6) {
            publisher.send_publish("t", "load", 1);
            nodes.wait(300);
            for (subgroup, led_at) in SessionGroups::SUBGROUPS.iter().zip(&mut led_at) {
                if nodes.iter().any(|node| node.participant(subgroup).group.role == Role::Leader) {
                    *led_at = nodes.now();
                }
                assert!(
                    nodes.now() - *led_at <= 3 * sync_ms,
                    "group {subgroup} has no leader with syncs of {sync_ms} ms"
                );
            }
            assert!(nodes.now() < 200 * sync_ms, "the moves end");
        }
    }
}

#[test]
fn a_returning_node_leads_again_only_when_it_has_applied_most_of_the_log() {
    let nodes = cluster_of(3, 3, |_| {});
    let (other, slow) = (&nodes[0], &nodes[2]);
    for subgroup in SessionGroups::SUBGROUPS.iter() {
        (0..6).for_each(|n| absent(other, &id_in(subgroup, &format!("device-{n}-")), "t", 1));
    }
    slow.kill();
    publish(other, 1..=600);
    slow.configure(|config| config.slice = 1);
    nodes.start_together(&[2]);
    let led = || {
        SessionGroups::SUBGROUPS
            .iter()
            .map(|subgroup| slow.participant(subgroup).group)
            .find(|it| it.role == Role::Leader)
    };
    nodes.until("the node leads again", || led().is_some());
    let applied = led().unwrap().applied;
    assert!(applied >= 600 - 256, "it leads with {applied} applied entries");
}

#[test]
fn a_hand_over_takes_one_election_although_the_disks_have_just_become_slow() {
    let nodes = cluster_of(3, 6, |_| {});
    absent_in_all_subgroups(&nodes[0]);
    let mut publisher = nodes[0].client("publisher");
    nodes[3..].iter().for_each(|node| node.join(&nodes[0]));
    let leader = |group| nodes.iter().position(|node| node.participant(group).group.role == Role::Leader);
    let is_nearly_moved = |group: &SessionGroup| {
        let voters = nodes[0].participant(*group).group.voters;
        voters.len() <= 5 && nodes[3..].iter().all(|node| voters.contains(&node.key()))
    };
    let next = || SessionGroups::SUBGROUPS.iter().find(is_nearly_moved);
    nodes.until("a leader is about to hand over", || next().is_some());
    let group = next().unwrap();
    let old = leader(group).filter(|old| *old < 3).expect("an old node leads");
    let (term, began) = (nodes[old].participant(group).group.term, nodes.now());
    nodes.iter().for_each(|node| node.slow_syncs(1_500));
    while leader(group).is_none_or(|node| node == old) {
        // Earlier messages would tell the nodes the speed of their disks.
        if nodes[old].participant(group).group.voters.len() == 4 {
            publisher.send_publish("t", "load", 1);
        }
        nodes.wait(400);
        assert!(nodes.iter().all(|node| node.participant(group).group.term <= term + 1), "one election suffices");
        assert!(nodes.now() < began + 20_000, "the hand-over ends");
    }
}
