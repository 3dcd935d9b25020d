//! The way back from `quorum` to `memory`.

use super::*;

/// Restarts a node with sessions in memory.
fn switch(nodes: &Cluster, number: usize) {
    nodes[number].configure(Config::in_memory);
    nodes[number].stop();
    nodes[number].start();
    nodes.is_healthy();
}

fn switched(filter: &str, qos: u8) -> Cluster {
    let nodes = quorum(3);
    absent(&nodes[0], "device", filter, qos);
    (0..3).for_each(|number| switch(&nodes, number));
    nodes
}

#[test]
fn a_session_that_has_drained_its_queue_waits_for_no_disk_when_all_members_have_switched() {
    let nodes = quorum(3);
    absent(&nodes[0], "device", "t", 1);
    publish(&nodes[0], 1..=3);
    (0..2).for_each(|number| switch(&nodes, number));
    let mut client = resumed(&nodes[0], "device");
    gets(&nodes[0], &mut client, 1..=3);
    nodes.wait(5_000);
    assert_eq!(nodes[0].replica().sessions, 1);
    switch(&nodes, 2);
    nodes.until("the session is in memory", || nodes.iter().all(|node| node.replica().sessions == 0));
    nodes.iter().for_each(Node::hold_syncs);
    publish(&nodes[1], 4..=5);
    gets(&nodes[1], &mut client, 4..=5);
    client.close();
    publish(&nodes[2], 6..=7);
    gets(&nodes[2], &mut resumed(&nodes[1], "device"), 6..=7);
}

#[test]
fn messages_that_flow_during_the_switch_come_once_and_in_order() {
    for (filter, sync_ms) in [("t", 0), ("t", 70), ("t", 300), ("$share/g/t", 0), ("$share/g/t", 70)] {
        let nodes = switched(filter, 2);
        let (mut publisher, mut got) = (nodes[1].client("publisher"), Vec::new());
        let mut client = nodes[0].connect("device").expiry(600).will("wills", "false").open();
        let mut watcher = watcher(&nodes[2], "wills");
        nodes.iter().for_each(|node| node.slow_syncs(sync_ms));
        for number in 1..=400 {
            // Equal messages must not be taken for copies.
            (0..2).for_each(|_| _ = publisher.send_publish("t", &number.to_string(), 1));
            nodes.wait(20);
            got.extend(std::iter::from_fn(|| client.message_within(0)).map(|it| it.text.parse::<u32>().unwrap()));
        }
        assert_eq!(nodes[0].replica().sessions, 0, "{filter}, {sync_ms} ms");
        got.extend(std::iter::from_fn(|| client.message_within(1_000)).map(|it| it.text.parse::<u32>().unwrap()));
        if filter != "t" {
            got.sort_unstable();
        }
        assert_eq!(got, Vec::from_iter((1..=400).flat_map(|number| [number; 2])), "{filter}, {sync_ms} ms");
        assert!(watcher.message_within(0).is_none());
    }
}

#[test]
fn messages_that_another_group_relays_during_the_switch_come_once_and_in_order() {
    let nodes = quorum_with(4, Config::divided);
    let id = id_in(SessionGroups::SUBGROUPS.iter().find(|group| *group != main_group()).unwrap(), "publisher");
    absent(&nodes[0], "device", "t", 2);
    absent(&nodes[0], &id, "unused", 1);
    (0..4).for_each(|number| switch(&nodes, number));
    // The session of the publisher stays replicated, as its zone is not for memory.
    let stays = |zone: &mut config::Zone| {
        (zone.session_durability, zone.max_awaiting_rel) = (config::SessionDurability::Quorum, None)
    };
    let mut publisher = nodes[1].connect(&id).expiry(600).zone(stays).open();
    nodes.iter().for_each(|node| node.slow_syncs(70));
    let guest = (0..4).find(|n| !nodes.voters_of(main_group()).contains(n)).unwrap();
    let (mut client, mut last) = (resumed(&nodes[guest], "device"), 0);
    nodes.until("the session is in memory", || {
        last += 1;
        publisher.send_publish("t", &last.to_string(), 2);
        assert_eq!(publisher.message_within(30), None);
        nodes[0].replica().sessions == 1
    });
    assert_eq!(client.texts(last), Vec::from_iter((1..=last).map(|number| number.to_string())));
    assert_eq!(client.message_within(1_000), None);
}

#[test]
fn a_connection_that_ends_at_any_moment_of_the_switch_loses_no_message() {
    for moment in (0..700).step_by(50) {
        let nodes = switched("t", 1);
        let (client, mut publisher) = (resumed(&nodes[0], "device"), nodes[1].client("publisher"));
        for number in 0..=moment / 10 {
            publisher.publish("t", &number.to_string(), 1);
            nodes.wait(10);
        }
        drop(client);
        nodes.wait(1_000);
        gets(&nodes[1], &mut resumed(&nodes[2], "device"), 0..=moment / 10);
    }
}

#[test]
fn a_subscription_during_the_switch_gets_its_retained_messages() {
    for moment in (0..700).step_by(50) {
        let nodes = switched("t", 1);
        nodes[1].client("publisher").retain("r", "kept");
        let mut client = resumed(&nodes[0], "device");
        nodes.wait(moment);
        assert_eq!(client.subscribe("r", 1).message().text, "kept");
        nodes.until("the session is in memory", || nodes[0].replica().sessions == 0);
        assert!(client.message_within(500).is_none());
    }
}

#[test]
fn a_member_stays_replicated_while_its_group_has_a_queue() {
    let nodes = quorum(3);
    absent(&nodes[0], "device", "$share/g/t", 1);
    publish(&nodes[0], 1..=500);
    assert_eq!(nodes[0].show("device").unwrap().mqueue_len, 500);
    (0..3).for_each(|number| switch(&nodes, number));
    let stalled = resumed(&nodes[0], "device");
    nodes.wait(3_000);
    assert_eq!(nodes[0].replica().sessions, 1);
    nodes[0].kill();
    drop(stalled);
    nodes.wait(20_000);
    let mut client = resumed(&nodes[1], "device");
    gets_each_once(&mut client, 1..=500);
    nodes[0].start();
    nodes.until("the session is in memory", || nodes[1].replica().sessions == 0);
}
