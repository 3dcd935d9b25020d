//! Nodes stop in good order, and those that stay keep a quorum.

use super::*;
use crate::node::stop_together;

#[test]
fn two_of_three_nodes_stop_at_once() {
    let mut nodes = quorum(3);
    absent(&nodes[0], "device", "t", 1);
    stop_together(&mut nodes[1..]);
    publish(&nodes[0], 1..=3);
    gets(&nodes[0], &mut resumed(&nodes[0], "device"), 1..=3);
}
