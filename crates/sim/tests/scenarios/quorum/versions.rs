//! A Raft log with an early version of the state machine serves nobody, until a leader of today has raised that version.

use broker::replica::Sessions;

use super::*;

#[test]
fn an_old_log_serves_once_its_version_is_raised_and_a_stopped_old_member_does_not_hold_that_back() {
    let nodes = Cluster::with(3, Config::in_memory);
    for node in nodes.iter() {
        node.kill();
        node.configure(|config| *config = Config { machine_version: 4, session_groups: 1, ..Config::shipped() });
    }
    nodes.start_all();
    nodes.until("the log has three voters", || nodes.iter().all(|node| node.replica().group.voters.len() == 3));
    nodes.wait(5_000);
    assert!(nodes.iter().all(|node| node.replica().is_waiting));

    for node in nodes.iter() {
        node.kill();
        node.configure(|config| config.machine_version = Sessions::MACHINE_VERSION);
    }
    nodes.start_together(&[0, 1]);
    nodes.until("two nodes serve", || nodes[..2].iter().all(|node| !node.replica().is_waiting));
    nodes[..2].iter().for_each(Node::is_ready);
    absent(&nodes[0], "device", "t", 1);
    publish(&nodes[1], 1..=3);
    nodes[2].start();
    nodes.is_healthy();
    gets(&nodes[0], &mut resumed(&nodes[2], "device"), 1..=3);
}
