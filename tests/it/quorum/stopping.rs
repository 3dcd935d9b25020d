//! Nodes stop in good order, and those that stay keep a quorum.

use super::*;
use crate::node::stop_together;

#[test]
fn three_nodes_stop_in_turn_down_to_one_and_return() {
    let mut nodes = quorum(3);
    absent(&nodes[0], "device", "t", 1);
    for number in 1..=2 {
        nodes[number as usize - 1].stop();
        publish(&nodes[2], number..=number);
    }
    assert_eq!(replica(&nodes[2])["voters"], serde_json::json!([nodes[2].name]));
    nodes[..2].iter_mut().for_each(|node| _ = node.start());
    is_healthy(&nodes);
    nodes[2].kill();
    gets(&nodes[0], &mut resumed(&nodes[1], "device"), 1..=2);
}

#[test]
fn all_voters_of_five_nodes_stop_at_once() {
    let mut nodes = quorum(5);
    absent(&nodes[0], "device", "t", 1);
    publish(&nodes[0], 1..=3);
    stop_together(&mut nodes[..3]);
    publish(&nodes[3], 4..=6);
    gets(&nodes[3], &mut resumed(&nodes[4], "device"), 1..=6);
}

#[test]
fn two_of_three_nodes_stop_at_once() {
    let mut nodes = quorum(3);
    absent(&nodes[0], "device", "t", 1);
    stop_together(&mut nodes[1..]);
    publish(&nodes[0], 1..=3);
    gets(&nodes[0], &mut resumed(&nodes[0], "device"), 1..=3);
}

#[test]
fn after_all_nodes_have_stopped_at_once_any_two_are_a_quorum() {
    let mut nodes = quorum(3);
    absent(&nodes[0], "device", "t", 1);
    for number in 1..=3 {
        stop_together(&mut nodes);
        nodes.rotate_left(1);
        nodes[..2].iter_mut().for_each(|node| _ = node.start());
        publish(&nodes[0], number..=number);
        nodes[2].start();
        is_healthy(&nodes);
    }
    gets(&nodes[0], &mut resumed(&nodes[2], "device"), 1..=3);
}

#[test]
fn a_node_may_stop_while_another_one_is_dead() {
    let mut nodes = quorum(3);
    absent(&nodes[0], "device", "t", 1);
    nodes[1].kill();
    publish(&nodes[0], 1..=3);
    nodes[0].stop();
    gets(&nodes[2], &mut resumed(&nodes[2], "device"), 1..=3);
}

#[test]
fn a_node_that_has_stopped_keeps_its_vote_while_the_others_are_a_quorum() {
    let mut nodes = quorum(3);
    absent(&nodes[0], "device", "t", 1);
    nodes[0].stop();
    publish(&nodes[1], 1..=3);
    nodes[1].kill();
    nodes[0].start();
    gets(&nodes[0], &mut resumed(&nodes[2], "device"), 1..=3);
}
