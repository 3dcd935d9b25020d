//! Replicated sessions behave as others do.

use config::SharedStrategy;

use super::*;

#[test]
fn a_client_that_changes_nodes_gets_no_acknowledged_message_again_and_leaves_no_will() {
    let nodes = quorum(3);
    absent(&nodes[0], "device", "t", 1);
    for (node, number) in nodes.iter().cycle().zip(1..=9) {
        let mut client = node.connect("device").version(Version::V311).keep().will("t", "will").open();
        publish(&nodes[0], number..=number);
        assert_eq!(client.message().text, number.to_string());
        client.close();
    }
}

#[test]
fn a_newer_connection_takes_the_session_and_a_clean_start_ends_it() {
    let nodes = quorum(2);
    let mut first = device(&nodes[0], "device");
    first.subscribe("t", 1);
    let mut second = resumed(&nodes[1], "device");
    assert_eq!(first.ended(), Some(Reason::SessionTakenOver));
    assert!(!nodes[0].client("device").is_present);
    assert_eq!(second.ended(), Some(Reason::SessionTakenOver));
    assert!(!device(&nodes[1], "device").is_present);
    // Without an expiry a connection continues the session, which ends with it.
    let last = nodes[0].connect("device").keep().open();
    assert!(last.is_present);
    last.close();
    nodes.until("no session is left", || nodes[1].replica().sessions == 0);
    assert_eq!(nodes[1].count(|stats| stats.session_discarded), 1);
    assert_eq!(nodes[0].count(|stats| stats.session_takeovered), 2);
}

#[test]
fn messages_of_qos_0_wait_for_an_absent_client_and_reach_a_connected_one_once() {
    let nodes = quorum(2);
    absent(&nodes[0], "device", "t", 1);
    absent(&nodes[0], "other", "t", 1);
    let mut publisher = nodes[1].client("publisher");
    publisher.publish("t", "1", 0);
    publisher.publish("t", "2", 1);
    let mut client = resumed(&nodes[0], "device");
    publisher.publish("t", "3", 0);
    assert_eq!(client.texts(3), ["1", "2", "3"]);
    publisher.publish("t", "4", 1);
    gets(&nodes[1], &mut client, 4..=4);
}

#[test]
fn new_messages_of_qos_0_do_not_overtake_a_long_queue() {
    let node = &quorum(1)[0];
    absent(node, "device", "t", 1);
    let mut publisher = node.client("publisher");
    (1..=9_000).for_each(|number| publisher.publish("t", &number.to_string(), 0));
    publisher.publish("t", "9001", 1);
    let mut client = resumed(node, "device");
    publisher.publish("t", "live", 0);
    assert!(client.lines_until("live").into_iter().eq((1..=9_001).map(|number| format!("t {number}"))));
    node.until("the queue is empty", || node.replica().queued == 0);
}

#[test]
fn retained_messages_are_repeated_like_others_and_unsubscribing_lasts() {
    let node = &quorum(1)[0];
    let mut publisher = node.client("publisher");
    (0..200).for_each(|n| publisher.retain(&format!("r/{n:03}"), &n.to_string()));
    let mut client = device(node, "device");
    assert_eq!(client.subscribe("r/#", 1).lines_until("199").len(), 199);
    client.unsubscribe("r/#");
    client.acknowledge_by_hand();
    client.subscribe("r/007", 1).message();
    let mut client = resumed(node, "device");
    let again = client.message();
    assert_eq!((again.text.as_str(), again.retain, again.dup), ("7", true, true));
    publisher.retain("r/008", "unwanted");
    publisher.retain("r/007", "new");
    assert_eq!(client.message().text, "new");
}

#[test]
fn messages_that_are_too_large_for_the_client_leave_the_queue() {
    let node = &quorum(1)[0];
    let (mut first, large) = (device(node, "device"), "x".repeat(500));
    first.subscribe("t", 1).acknowledge_by_hand();
    first.publish("t", &large, 1);
    let mut small = node.connect("device").expiry(600).property(Property::MaxPacketSize(200)).open();
    small.publish("t", &large, 1);
    small.publish("t", "1", 1);
    gets(node, &mut small, 1..=1);
    node.until("the queue is empty", || node.replica().queued == 0);
}

#[test]
fn a_shared_group_has_members_of_both_kinds_and_takes_back_the_messages_of_one_that_ends() {
    let nodes = quorum_with(2, |config| config.settings.shared_strategy = SharedStrategy::RoundRobin);
    let mut durable = device(&nodes[0], "durable");
    durable.subscribe("$share/g/t", 1).acknowledge_by_hand();
    let mut clean = watcher(&nodes[1], "$share/g/t");
    publish(&nodes[0], 1..=10);
    assert_eq!(nodes[0].replica().queued, 5);
    nodes[0].kick("durable");
    gets_each_once(&mut clean, 1..=10);
}

#[test]
fn a_persistent_session_gets_messages_from_its_offline_time_in_order() {
    for nodes in [Cluster::new(1), Cluster::with(1, Config::in_memory)] {
        for version in [Version::V31, Version::V311, Version::V5] {
            let connect = || nodes[0].connect("kept").version(version).expiry(600);
            let mut client = connect().open();
            assert!(!client.is_present);
            client.subscribe("t", 2);
            client.close();
            let mut publisher = nodes[0].client("publisher");
            (0..5).for_each(|n| publisher.publish("t", &n.to_string(), 1 + n % 2));
            let mut client = connect().open();
            assert!(client.is_present || version == Version::V31);
            for n in 0..5 {
                let got = client.message();
                assert_eq!((got.text, got.qos), (n.to_string(), 1 + n % 2));
            }
            client.close();
            nodes[0].connect("kept").version(version).open().close();
        }
    }
}

#[test]
fn a_message_reaches_each_of_many_offline_sessions_and_is_on_disk_once() {
    const COUNT: u64 = 1_000;
    let nodes = Cluster::new(3);
    (0..COUNT).for_each(|n| absent(&nodes[n as usize % 3], &format!("device-{n}"), "t", 1));
    let before = nodes[0].replica().group.journal_bytes;
    publish_large(&nodes[1], 1..=2);
    nodes.until("all nodes have queued them", || nodes.iter().all(|node| node.replica().queued == 2 * COUNT));
    // Each session group has its own journal.
    let journals = nodes[0].groups().iter().count() as u64;
    assert!(nodes[0].replica().group.journal_bytes < before + journals * 3 * large(1).len() as u64);
    nodes[0].kill();
    for n in [0, 1, COUNT - 1] {
        gets_large(&mut resumed(&nodes[2], &format!("device-{n}")), 1..=2);
    }
}
