//! Two histories of the sessions become one: after one of two nodes has gone on alone, and at a join.

use super::*;

pub(super) fn pair() -> Cluster {
    let nodes = undivided_pair();
    absent(&nodes[0], "device", "t", 1);
    publish(&nodes[0], 1..=3);
    nodes
}

#[track_caller]
pub(super) fn goes_on_alone(node: &Node) {
    node.until("the node goes on alone", || {
        let replica = node.replica();
        replica.group.generation == 2 && !replica.is_waiting
    });
}

#[track_caller]
pub(super) fn are_merged(nodes: &Cluster, queued: u64) {
    nodes.is_healthy();
    nodes.until("all is imported", || nodes.iter().all(|node| !node.has_import() && node.replica().queued == queued));
}

#[test]
fn the_survivor_of_two_nodes_goes_on_and_the_other_one_brings_no_message_back() {
    for dead in [0, 1] {
        let nodes = pair();
        let (dead, survivor) = (&nodes[dead], &nodes[1 - dead]);
        dead.kill();
        goes_on_alone(survivor);
        publish(survivor, 4..=5);
        let mut client = resumed(survivor, "device");
        gets(survivor, &mut client, 1..=5);
        dead.start();
        are_merged(&nodes, 0);
        publish(dead, 6..=6);
        gets(dead, &mut client, 6..=6);
    }
}

#[test]
fn one_of_three_nodes_never_goes_on_alone() {
    let nodes = quorum_with(3, |config| config.alone_after_ms = Some(2_000));
    absent(&nodes[0], "device", "t", 1);
    nodes[1..].iter().for_each(Node::kill);
    assert_eq!(nodes[0].client("publisher").try_publish("t", "refused", 1), Reason::QuotaExceeded);
    nodes.wait(60_000);
    assert_eq!(nodes[0].replica().group.generation, 1);
}

#[test]
fn two_nodes_that_have_gone_on_alone_in_turn_lose_nothing() {
    let nodes = pair();
    absent(&nodes[0], "member", "$share/g/t", 1);
    nodes[1].kill();
    goes_on_alone(&nodes[0]);
    publish(&nodes[0], 4..=6);
    nodes[0].kill();
    goes_on_alone(nodes[1].start());
    absent(&nodes[1], "new", "t", 1);
    publish(&nodes[1], 7..=9);
    nodes[0].start();
    are_merged(&nodes, 18);
    for (id, first) in [("device", 1), ("member", 4), ("new", 7)] {
        gets_each_once(&mut resumed(&nodes[0], id), first..=9);
    }
}

#[test]
fn two_nodes_that_have_both_served_during_a_split_lose_nothing() {
    let nodes = pair();
    nodes.cut(&[0]);
    nodes.iter().for_each(goes_on_alone);
    publish(&nodes[0], 4..=6);
    publish(&nodes[1], 7..=9);
    nodes.heal();
    are_merged(&nodes, 9);
    gets_each_once(&mut resumed(&nodes[1], "device"), 1..=9);
}

#[test]
fn a_message_for_many_sessions_is_imported_once_for_each_group() {
    let nodes = Cluster::apart(2);
    (0..20).for_each(|n| absent(&nodes[1], &format!("device-{n}"), "t", 1));
    nodes[1].client("publisher").publish("t", &"x".repeat(900_000), 1);
    nodes[1].join(&nodes[0]);
    are_merged(&nodes, 20);
    let sizes = Vec::from_iter(nodes[0].groups().iter().map(|group| nodes[0].participant(group).group.journal_bytes));
    assert!(sizes.iter().max().is_some_and(|most| (900_000..2_000_000).contains(most)), "{sizes:?}");
}

#[test]
fn an_import_does_not_go_on_with_the_packet_identifiers_of_the_other_history() {
    let nodes = Cluster::apart(2);
    absent(&nodes[0], "device", "t", 2);
    let mut client = device(&nodes[1], "device");
    client.subscribe("t", 2).acknowledge_by_hand();
    nodes[1].client("publisher").publish("t", "held", 2);
    assert_eq!(client.message().id, 1);
    nodes[1].join(&nodes[0]);
    // The client may hold the identifier 2 as well, if the journal lacks its last entry.
    let message = resumed(&nodes[0], "device").message();
    assert_eq!((message.text.as_str(), message.id), ("held", 1));
}

#[test]
fn a_node_without_memory_for_two_states_sets_its_own_aside_before_it_takes_the_other() {
    let nodes = undivided_pair();
    (0..3_000).for_each(|n| absent(&nodes[0], &format!("crowd-{n}"), "all", 1));
    nodes[0].client("publisher").publish("all", "early", 1);
    absent(&nodes[0], "device", "t", 1);
    nodes.iter().for_each(|node| node.limit_memory(500_000));
    nodes.cut(&[1]);
    nodes.iter().for_each(goes_on_alone);
    publish(&nodes[0], 1..=3);
    publish(&nodes[1], 4..=6);
    nodes.heal();
    are_merged(&nodes, 3_006);
    let has_made_room = |node: &Node| {
        let events = node.events();
        events.windows(2).any(|two| matches!(two, [consensus::Event::Merged, consensus::Event::Discarded]))
    };
    assert!(nodes.iter().any(has_made_room));
    gets_each_once(&mut resumed(&nodes[0], "device"), 1..=6);
}

#[test]
fn a_will_that_the_losing_side_reports_after_the_merge_still_comes() {
    let nodes = undivided_pair();
    absent(&nodes[0], "monitor", "wills", 1);
    let mut client = nodes[0].connect("device").will("wills", "gone").open();
    nodes.wait(1_000);
    nodes.cut(&[1]);
    absent(&nodes[0], "user", "t", 1);
    nodes.until("the other side publishes the will", || nodes[1].replica().queued == 1);
    nodes[1].slow_syncs(700);
    nodes.heal();
    assert_eq!(client.ended(), Some(Reason::ServerBusy));
    assert_eq!(resumed(&nodes[0], "monitor").message().text, "gone");
}

#[test]
fn a_message_that_awaits_its_pubcomp_brings_back_no_packet_identifier_from_before_a_split() {
    for side in [0, 1] {
        let nodes = undivided_pair();
        let mut client = device(&nodes[0], "device");
        client.subscribe("t", 2).acknowledge_by_hand();
        nodes[0].client("publisher").publish("t", "held", 2);
        let held = client.message().id;
        client.close();
        nodes.wait(500);
        nodes.cut(&[1]);
        nodes.iter().for_each(goes_on_alone);
        let (mut client, mut publisher) = (resumed(&nodes[side], "device"), nodes[side].client("publisher"));
        client.acknowledge_by_hand();
        assert_eq!(client.message().id, held);
        publisher.publish("t", "first", 1);
        let first = client.message().id;
        client.ack(mqtt::packet::AckKind::Puback, first);
        nodes.wait(500);
        publisher.publish("t", "second", 1);
        assert_eq!(client.message().id, first + 1, "node {side}");
    }
}
