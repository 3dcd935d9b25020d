//! The version of the state machine follows the oldest release among the members, during an upgrade and on the way back.

use broker::replica::Sessions;

use super::*;

const VERSION_OF_0_5: u8 = 4;

/// Tells for each voter on the running nodes whether it applies version 5.
fn voters_with_version_5(nodes: &Cluster) -> Vec<bool> {
    let mut all = Vec::new();
    for node in nodes.iter() {
        for group in node.groups().iter().filter(|group| node.participant(*group).group.voters.contains(&node.key())) {
            all.extend(node.inspect(|replicas| Some(replicas.participant(group)?.sessions().has_version_5())));
        }
    }
    all
}

#[track_caller]
fn start_with_version(nodes: &Cluster, node: &Node, version: u8) {
    node.configure(|config| config.machine_version = version);
    node.start();
    nodes.is_healthy();
}

#[test]
fn version_5_applies_only_while_no_member_has_release_0_5() {
    // In the divided cluster, each node is only a guest of some groups.
    for (count, session_groups) in [(3, 1), (4, SessionGroup::SUBGROUPS)] {
        let nodes = quorum_with(count, |config| {
            (config.session_groups, config.machine_version) = (session_groups, VERSION_OF_0_5);
        });
        absent(&nodes[0], "device", "t", 1);
        publish(&nodes[0], 1..=3);
        for node in nodes.iter() {
            node.stop();
            nodes.wait(1_000);
            assert!(!voters_with_version_5(&nodes).contains(&true), "a stopped member of 0.5 counts too");
            start_with_version(&nodes, node, Sessions::MACHINE_VERSION);
        }
        nodes.until("version 5 applies", || !voters_with_version_5(&nodes).contains(&false));
        assert!(voters_with_version_5(&nodes).contains(&true));
        publish(&nodes[0], 4..=6);

        nodes[1].stop();
        publish(&nodes[0], 7..=9);
        start_with_version(&nodes, &nodes[1], VERSION_OF_0_5);
        nodes.until("version 4 applies again", || !voters_with_version_5(&nodes).contains(&true));
        gets(&nodes[0], &mut resumed(&nodes[1], "device"), 1..=9);
    }
}
