//! The order of messages with different QoS, and of a will and the next connection.

use super::*;

fn dashboard(node: &Node, id: &str, expiry: u32) -> Client {
    let mut client = node.connect(id).expiry(expiry).open();
    client.subscribe("t/#", 2);
    client
}

fn numbers(all: RangeInclusive<u32>) -> Vec<String> {
    all.map(|number| number.to_string()).collect()
}

#[test]
fn messages_of_one_topic_keep_their_order_whatever_their_qos() {
    for (slow, at) in (0..9).map(|n| (n % 3, n / 3)) {
        let nodes = quorum(3);
        let (mut subscriber, mut publisher) = (dashboard(&nodes[at], "kept", 600), nodes[0].client("publisher"));
        nodes[slow].slow_syncs(30);
        for number in 1..=300 {
            publisher.send_publish("t/a", &number.to_string(), [1, 0, 0, 1, 1, 0, 1][number % 7]);
        }
        assert_eq!(subscriber.texts(300), numbers(1..=300), "slow node {slow}, subscriber on {at}");
        // The publisher has its answer while the node of the subscriber is still behind.
        publisher.publish("t/a", "acknowledged", 1);
        publisher.publish("t/a", "next", 0);
        assert_eq!(subscriber.texts(2), ["acknowledged", "next"]);
        nodes[at].until("the queue is empty", || nodes[at].replica().queued == 0);
    }
}

#[test]
fn clean_subscribers_and_other_topics_do_not_wait_for_the_disk() {
    let node = &quorum(1)[0];
    let (mut kept, mut clean) = (dashboard(node, "kept", 600), dashboard(node, "clean", 0));
    let mut publisher = node.client("publisher");
    node.hold_syncs();
    for (topic, text, qos) in [("t/a", "1", 1), ("t/a", "2", 0), ("t/b", "other", 0)] {
        publisher.send_publish(topic, text, qos);
    }
    assert_eq!(clean.texts(3), ["1", "2", "other"]);
    assert_eq!(kept.message().text, "other");
    node.release_syncs();
    assert_eq!(kept.texts(2), ["1", "2"]);
}

#[test]
fn a_steady_stream_of_qos_0_leaves_the_raft_log_again_in_its_order() {
    let nodes = quorum(3);
    let (mut subscriber, mut publisher) = (dashboard(&nodes[2], "kept", 600), nodes[0].client("publisher"));
    nodes[2].slow_syncs(50);
    publisher.publish("t/a", "1", 1);
    for number in 2..=500 {
        publisher.publish("t/a", &number.to_string(), 0);
        nodes.wait(10);
    }
    publisher.publish("t/a", "live again", 0);
    assert_eq!(subscriber.texts(500), numbers(1..=500));
    assert_eq!(subscriber.message().text, "live again");
    assert!(!nodes[0].journal_has("live again"));
}

#[test]
fn live_messages_do_not_overtake_ordered_ones_in_a_backlog() {
    let nodes = quorum(1);
    let (mut subscriber, mut publisher) = (dashboard(&nodes[0], "kept", 600), nodes[0].client("publisher"));
    (1..=400).for_each(|number| publisher.publish("t/a", &number.to_string(), 1));
    publisher.publish("t/a", "401", 0);
    nodes.wait(10_000);
    publisher.publish("t/a", "402", 0);
    publisher.publish("t/a", "403", 1);
    assert_eq!(subscriber.texts(403), numbers(1..=403));
}

#[test]
fn a_will_comes_before_the_messages_of_the_next_connection() {
    for (slow, new_at, old_expiry, is_closed) in (0..24).map(|n| (n % 3, n / 3 % 2, (n as u32 / 6 % 2) * 600, n >= 12))
    {
        let nodes = quorum(3);
        let mut subscribers = [dashboard(&nodes[2], "kept", 600), dashboard(&nodes[2], "clean", 0)];
        let connect = |at: usize| nodes[at].connect("device").expiry(old_expiry).will("t/death", "death").open();
        let old = connect(0);
        nodes[slow].slow_syncs(30);
        let _old = (!is_closed).then_some(old);
        let mut new = connect(new_at);
        new.publish("t/birth", "birth", 0);
        for subscriber in &mut subscribers {
            assert_eq!(subscriber.texts(2), ["death", "birth"], "{slow} {new_at} {old_expiry} {is_closed}");
        }
    }
}

#[test]
fn a_will_of_qos_0_comes_after_the_last_message_of_its_connection() {
    let nodes = quorum(1);
    let mut subscriber = dashboard(&nodes[0], "kept", 600);
    let mut device = nodes[0].connect("device").will("t/a", "offline").will_qos(0).open();
    nodes[0].slow_syncs(30);
    device.send_publish("t/a", "online", 1);
    drop(device);
    assert_eq!(subscriber.texts(2), ["online", "offline"]);
}

#[test]
fn a_will_behind_a_full_window_holds_up_only_its_own_client() {
    for (subscriber_expiry, device_expiry, queued) in [(0, 0, 40), (0, 600, 40), (600, 0, 40), (600, 600, 400)] {
        let nodes = quorum(1);
        let (mut subscriber, mut other) = (dashboard(&nodes[0], "s", subscriber_expiry), nodes[0].client("other"));
        let connect = || nodes[0].connect("device").expiry(device_expiry).will("t/death", "death").open();
        (1..=queued).for_each(|number| other.publish("t/a", &number.to_string(), 1));
        drop(connect());
        nodes.wait(10_000);
        other.publish("t/b", "unrelated", 0);
        let mut device = connect();
        device.publish("t/birth", "birth", 0);
        device.publish("t/data", "data", 0);
        let all = subscriber.texts(queued + 4);
        assert_eq!(all[32], "unrelated");
        assert_eq!(all[queued + 1..], ["death", "birth", "data"], "{subscriber_expiry} {device_expiry}");
    }
}

#[test]
fn messages_that_wait_for_a_will_displace_no_acknowledged_ones() {
    for expiry in [0, 600] {
        let nodes = quorum_with(1, |config| config.zone.max_mqueue_len = Some(100));
        let (mut subscriber, mut other) = (dashboard(&nodes[0], "s", expiry), nodes[0].client("other"));
        let connect = || nodes[0].connect("device").will("t/death", "81").open();
        (1..=80).for_each(|number| other.publish("t/a", &number.to_string(), 1));
        drop(connect());
        nodes.wait(10_000);
        let mut device = connect();
        (82..=400).for_each(|number| device.publish("t/data", &number.to_string(), 0));
        other.publish("t/a", "401", 1);
        assert_eq!(subscriber.texts(401), numbers(1..=401), "expiry {expiry}");
    }
}

#[test]
fn a_will_in_the_queue_of_a_returning_subscriber_comes_before_the_next_connection() {
    for is_in_memory in [false, true] {
        let nodes = Cluster::with(1, |config| {
            if is_in_memory {
                config.in_memory();
            }
        });
        absent(&nodes[0], "s", "t/#", 1);
        let (mut other, connect) = (nodes[0].client("other"), || nodes[0].connect("device").will("t/a", "301").open());
        (1..=300).for_each(|number| other.publish("t/b", &number.to_string(), 1));
        drop(connect());
        nodes.wait(10_000);
        let (mut subscriber, mut device) = (resumed(&nodes[0], "s"), connect());
        // QoS 0 takes the direct path again a moment after the CONNACK.
        nodes.wait(100);
        other.publish("t/b", "unrelated", 0);
        device.retain_at_most_once("t/a", "302");
        let mut all = subscriber.texts(303);
        assert_eq!(all.remove(32), "unrelated");
        assert_eq!(all, numbers(1..=302), "memory: {is_in_memory}");
    }
}

#[test]
fn a_will_precedes_the_next_announcement_although_its_node_stalls() {
    let (nodes, monitor) = (quorum(3), id_in(main_group(), "monitor"));
    absent(&nodes[0], &monitor, "state", 1);
    let old = nodes[2].connect("sensor").will("state", "offline").open();
    nodes.delay_frames(2, 0);
    drop(old);
    nodes.wait(500);
    let mut new = nodes[1].connect("sensor").send();
    new.send_publish("state", "online", 1);
    nodes.wait(8_000);
    nodes.release_frames();
    assert_eq!(resumed(&nodes[0], &monitor).texts(2), ["offline", "online"]);
}

#[test]
fn the_will_of_a_lost_node_follows_no_announcement_on_a_node_that_lacks_its_copy() {
    let nodes = quorum_with(5, |config| (config.voters, config.session_groups) = (5, 1));
    absent(&nodes[0], "monitor", "state", 1);
    nodes[1].hold_syncs();
    let _old = nodes[2].connect("sensor").will("state", "offline").open();
    nodes.wait(200);
    nodes.cut(&[2]);
    nodes.wait(SILENT_MS);
    // A shard copies its first will at once, and the next one only with its next sweep.
    let _others = ["a", "b", "c", "d"].map(|id| nodes[1].connect(id).will("other", "").open());
    let mut new = nodes[1].connect("sensor").will("state", "offline").open();
    new.publish("state", "online", 0);
    new.close();
    nodes.wait(12_000);
    let mut monitor = resumed(&nodes[0], "monitor");
    assert_eq!(monitor.message().text, "online");
    assert_eq!(monitor.message_within(1_000), None);
}
