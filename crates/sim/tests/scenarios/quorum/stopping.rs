//! Nodes stop in good order, and those that stay keep a quorum.

use super::*;

#[test]
fn three_nodes_stop_in_turn_down_to_one_and_return() {
    let nodes = quorum(3);
    absent(&nodes[0], "device", "t", 1);
    for number in 1..=2 {
        nodes[number as usize - 1].stop();
        publish(&nodes[2], number..=number);
    }
    assert_eq!(nodes[2].replica().group.voters, [nodes[2].key()]);
    nodes[..2].iter().for_each(|node| _ = node.start());
    nodes.is_healthy();
    nodes[2].kill();
    gets(&nodes[0], &mut resumed(&nodes[1], "device"), 1..=2);
}

#[test]
fn all_voters_of_five_nodes_stop_at_once() {
    let nodes = quorum(5);
    absent(&nodes[0], "device", "t", 1);
    publish(&nodes[0], 1..=3);
    nodes.stop_together(&[0, 1, 2]);
    publish(&nodes[3], 4..=6);
    gets(&nodes[3], &mut resumed(&nodes[4], "device"), 1..=6);
}

#[test]
fn a_voter_that_has_the_consent_to_leave_loses_its_vote_before_a_later_one() {
    for (first, second) in [(1, 2), (2, 1)] {
        let nodes = quorum_with(3, Config::undivided);
        absent(&nodes[0], "device", "t", 1);
        // That keeps the first node from using the leader's consent at once.
        nodes.delay_frames(second, first);
        nodes[first].begin_leave();
        nodes.wait(100);
        nodes[second].begin_leave();
        let voters = || nodes[0].replica().group.voters;
        nodes.until("a voter has lost its vote", || voters().len() < 3);
        assert!(voters().contains(&nodes[second].key()) && !voters().contains(&nodes[first].key()));
        nodes[first].kill();
        publish(&nodes[0], 1..=3);
        gets(&nodes[0], &mut resumed(&nodes[0], "device"), 1..=3);
    }
}

#[test]
fn after_all_nodes_have_stopped_at_once_any_two_are_a_quorum() {
    let nodes = quorum(3);
    absent(&nodes[0], "device", "t", 1);
    for (number, [first, second, third]) in (1..).zip([[1, 2, 0], [2, 0, 1], [0, 1, 2]]) {
        nodes.stop_together(&[0, 1, 2]);
        nodes[first].start();
        nodes[second].start();
        publish(&nodes[first], number..=number);
        nodes[third].start();
        nodes.is_healthy();
    }
    gets(&nodes[0], &mut resumed(&nodes[2], "device"), 1..=3);
}

#[test]
fn a_node_may_stop_while_another_one_is_dead() {
    let nodes = quorum(3);
    absent(&nodes[0], "device", "t", 1);
    nodes[1].kill();
    publish(&nodes[0], 1..=3);
    nodes[0].stop();
    gets(&nodes[2], &mut resumed(&nodes[2], "device"), 1..=3);
}

#[test]
fn a_node_that_has_stopped_keeps_its_vote_while_the_others_are_a_quorum() {
    let nodes = quorum(3);
    absent(&nodes[0], "device", "t", 1);
    nodes[0].stop();
    publish(&nodes[1], 1..=3);
    nodes[1].kill();
    nodes[0].start();
    gets(&nodes[0], &mut resumed(&nodes[2], "device"), 1..=3);
}

#[test]
fn a_divided_node_hands_over_each_group_with_one_election_although_syncs_are_slow() {
    let nodes = quorum_with(2, Config::divided);
    nodes.is_at_rest();
    let terms = || SessionGroups::SUBGROUPS.iter().map(|subgroup| nodes[1].participant(subgroup).group.term);
    let before: Vec<u64> = terms().collect();
    nodes.iter().for_each(|node| node.slow_syncs(400));
    nodes[0].stop();
    assert!(terms().zip(&before).all(|(now, before)| now <= before + 1), "{before:?} {:?}", Vec::from_iter(terms()));
    assert!(
        SessionGroups::SUBGROUPS.iter().all(|subgroup| nodes[1].participant(subgroup).group.voters == [nodes[1].key()])
    );
}
