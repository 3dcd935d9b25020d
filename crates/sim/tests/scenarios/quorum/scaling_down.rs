//! All voters of a session group stop at once, so other nodes need its queues first.

use consensus::Role;

use super::*;

/// Returns a divided cluster with large messages for `device`, the voters of that session, and a node that stays.
fn with_backlog(count: usize, messages: u32) -> (Cluster, Vec<usize>, usize) {
    let nodes = quorum_with(count, |config| {
        config.divided();
        config.move_rate = Some(20_000);
    });
    absent(&nodes[0], "device", "t", 1);
    publish_large(&nodes[0], 1..=messages);
    let voters = nodes.voters_of(main_group());
    let staying = (0..count).find(|n| !voters.contains(n)).unwrap();
    (nodes, voters, staying)
}

#[test]
fn a_stop_copies_without_the_move_rate_and_first_the_groups_that_would_have_no_copy() {
    let (nodes, voters, staying) = with_backlog(6, 10);
    let all = Vec::from_iter(SessionGroups::SUBGROUPS.iter().map(|group| (group, nodes.voters_of(group))));
    nodes.iter().for_each(|node| node.slow_syncs(30));
    nodes.begin_stops(&voters);
    let is_copied = |(group, former): &(SessionGroup, Vec<usize>)| {
        (0..6).any(|n| {
            !former.contains(&n)
                && matches!(nodes[n].participant(*group).group.role, Role::Learner | Role::Voter | Role::Leader)
        })
    };
    nodes.until("the endangered groups are copied", || {
        assert!(!all.iter().filter(|(_, former)| *former != voters).any(is_copied), "another group is first");
        all.iter().filter(|(_, former)| *former == voters).all(is_copied)
    });
    nodes.stop_together(&voters);
    assert!(!voters.iter().any(|n| nodes[*n].has_failed_to_stop()));
    gets_large(&mut resumed(&nodes[staying], "device"), 1..=10);
}

#[test]
fn a_stop_waits_for_a_copy_during_all_of_its_time() {
    let (nodes, voters, staying) = with_backlog(4, 3);
    nodes[staying].limit_disk(500_000);
    nodes.begin_stops(&voters);
    nodes.wait(15_000);
    assert!(voters.iter().all(|n| nodes[*n].runs()));
    nodes[staying].limit_disk(1 << 30);
    nodes.stop_together(&voters);
    assert!(!voters.iter().any(|n| nodes[*n].has_failed_to_stop()));
    gets_large(&mut resumed(&nodes[staying], "device"), 1..=3);
}

#[test]
fn each_stop_that_leaves_a_group_behind_fails_and_the_others_name_these_nodes() {
    let (nodes, voters, staying) = with_backlog(4, 3);
    nodes[staying].limit_disk(500_000);
    // The last one ends early, because its group has no quorum any more.
    voters.iter().zip([5, 5, 30]).for_each(|(n, secs)| nodes[*n].set_stop_timeout(secs));
    nodes.stop_together(&voters);
    assert!(voters.iter().all(|n| nodes[*n].has_failed_to_stop()));
    nodes.until("the node knows whose data it needs", || {
        let needed = nodes[staying].replica().group.needed;
        voters.iter().all(|n| needed.contains(&nodes[*n].key()))
    });
    nodes[staying].limit_disk(1 << 30);
    nodes.start_together(&voters);
    nodes.is_healthy();
    assert_eq!(nodes[staying].replica().group.needed, []);
    gets_large(&mut resumed(&nodes[staying], "device"), 1..=3);
}

#[test]
fn no_stop_fails_if_the_others_go_on_or_if_all_nodes_stop() {
    for stopping in [&[0][..], &[0, 1], &[0, 1, 2]] {
        let nodes = quorum(3);
        nodes.stop_together(stopping);
        assert!(!stopping.iter().any(|n| nodes[*n].has_failed_to_stop()));
    }
}
