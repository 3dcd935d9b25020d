//! The limits of one queue, and those of a node's disk and memory.

use broker::DropReason;
use config::{OverflowPolicy, QueueLimit};
use consensus::Shortage;

use super::*;

/// Ten of them fit into the limit.
fn payload(number: u32) -> String {
    format!("{number:>10000}")
}

fn limited(count: usize, overflow: OverflowPolicy) -> Cluster {
    quorum_with(count, |Config { zone, .. }| {
        (zone.max_mqueue_bytes, zone.mqueue_overflow, zone.max_inflight) = (Some(100 << 10), overflow, Some(1));
    })
}

#[test]
fn a_full_queue_drops_its_oldest_messages_whether_its_client_is_absent_or_slow() {
    let node = &quorum_with(1, |Config { zone, .. }| (zone.max_mqueue_len, zone.max_inflight) = (Some(10), Some(2)))[0];
    absent(node, "absent", "t", 1);
    let mut slow = device(node, "slow");
    slow.subscribe("t", 1);
    publish(node, 1..=30);
    node.until("the log has dropped them too", || node.replica().queued == 22);
    assert_eq!(slow.texts(3), ["1", "2", "21"]);
    assert_eq!(resumed(node, "absent").message().text, "21");
}

#[test]
fn a_queue_that_is_full_of_bytes_drops_its_oldest_messages() {
    let node = &limited(1, OverflowPolicy::DropOldest)[0];
    absent(node, "device", "t", 1);
    absent(node, "member", "$share/g/t", 1);
    let (mut clean, mut publisher) = (watcher(node, "t"), node.client("publisher"));
    (1..=30).for_each(|number| publisher.publish("t", &payload(number), 1));
    assert_eq!(node.show("watcher").unwrap().mqueue_dropped, 19);
    assert_eq!(clean.message().text, payload(1));
    for mut client in [clean, resumed(node, "device"), resumed(node, "member")] {
        (21..=30).for_each(|number| assert!(client.message().text == payload(number), "message {number}"));
    }
}

#[test]
fn a_full_queue_refuses_the_publishers_of_its_topics_on_all_nodes_until_it_has_room() {
    use Reason::{QuotaExceeded, Success};
    for filter in ["t/+", "$share/g/t/+"] {
        let nodes = limited(2, OverflowPolicy::Refuse);
        absent(&nodes[0], "device", filter, 1);
        absent(&nodes[0], "other", "other", 1);
        let answer = |node: &Node, topic, n| node.client("publisher").try_publish(topic, &payload(n), 1);
        assert_eq!((1..=30).take_while(|number| answer(&nodes[1], "t/1", *number) == Success).count(), 11);
        assert_eq!(nodes[1].dropped(DropReason::QueueRefuses), 1);
        nodes[0].kill();
        nodes[0].start();
        nodes.is_healthy();
        assert_eq!([answer(&nodes[0], "other", 0), answer(&nodes[0], "t/2", 0)], [Success, QuotaExceeded]);
        assert_eq!(nodes[0].client("publisher").publish_burst("t/3", 1..=5), [QuotaExceeded; 5]);
        let mut client = resumed(&nodes[0], "device");
        (1..=11).for_each(|number| assert!(client.message().text == payload(number), "message {number}"));
        nodes.until("messages are taken again", || answer(&nodes[1], "t/1", 12) == Success);
        assert!(client.message().text == payload(12));
    }
}

#[test]
fn a_message_that_is_never_acknowledged_does_not_stop_its_consumer() {
    let node = &quorum(1)[0];
    let (mut consumer, mut publisher) = (device(node, "device"), node.client("publisher"));
    consumer.subscribe("t", 1).acknowledge_by_hand();
    publisher.publish("t", "poison", 1);
    let poison = consumer.message();
    for first in (0..70_000).step_by(250) {
        assert_eq!(publisher.publish_burst("t", first..=first + 249), [Reason::Success; 250]);
        for number in first..first + 250 {
            let message = consumer.message();
            assert!(message.text == number.to_string() && message.id != poison.id, "{message:?}");
            consumer.ack(AckKind::Puback, message.id);
        }
    }
    consumer.close();
    let again = resumed(node, "device").message();
    assert_eq!((again.text, again.id, again.dup), (poison.text, poison.id, true));
}

#[test]
fn force_shutdown_policy_does_not_end_the_session_of_a_consumer_that_returns() {
    let policy = QueueLimit { messages: Some(100), bytes: Some(64 << 20) };
    let node = &quorum_with(1, |config| config.zone.force_shutdown_policy = policy)[0];
    absent(node, "device", "t", 1);
    publish(node, 1..=500);
    gets(node, &mut resumed(node, "device"), 1..=500);
}

#[test]
fn the_short_memory_of_one_node_refuses_the_publishers_of_all_until_the_consumer_returns() {
    let nodes = limited(3, OverflowPolicy::Refuse);
    let unlimited = || nodes[0].connect("device").zone(|zone| zone.max_mqueue_bytes = None).expiry(600).open();
    unlimited().subscribe("t", 1);
    nodes[2].limit_memory(4_096);
    let mut publisher = nodes[1].client("publisher");
    let taken = (1..10_000).take_while(|n| publisher.try_publish("t", &n.to_string(), 1) == Reason::Success).count();
    assert_eq!(nodes[1].replica().group.shortage, Some(Shortage::Memory(nodes[2].key())));
    assert_eq!(nodes[1].dropped(DropReason::NoCapacity), 1);
    let mut client = unlimited();
    gets_each_once(&mut client, 1..=taken as u32);
    nodes.until("messages are taken again", || publisher.try_publish("t", "next", 1) == Reason::Success);
    assert_eq!(client.message().text, "next");
}

/// A queue may have 20 messages of `large` on a disk of this size.
const DISK_OF_20: u64 = 32_000_000;

fn automatic(config: &mut Config) {
    (config.zone.max_mqueue_bytes, config.zone.mqueue_overflow) = (Some(config::AUTO_BYTES), OverflowPolicy::Refuse);
    config.log_bytes = 1 << 20;
}

fn taken_until_full(node: &Node, topic: &str) -> usize {
    let mut publisher = node.client("publisher");
    (1..200).take_while(|number| publisher.try_publish(topic, &large(*number), 1) == Reason::Success).count()
}

#[test]
fn the_automatic_limit_follows_the_smallest_disk_and_outlasts_a_restart() {
    let nodes = quorum_with(3, automatic);
    nodes.iter().zip([4, 4, 1]).for_each(|(node, factor)| node.limit_disk(factor * DISK_OF_20));
    nodes.wait(3_000);
    absent(&nodes[0], "device", "t", 1);
    assert_eq!(taken_until_full(&nodes[1], "t"), 20);
    nodes[2].kill();
    nodes[1].kill();
    nodes[1].start();
    nodes.wait(10_000);
    assert_eq!(taken_until_full(&nodes[1], "t"), 0);
    nodes[2].limit_disk(2 * DISK_OF_20);
    nodes[2].start();
    nodes.wait(3_000);
    assert_eq!(taken_until_full(&nodes[1], "t"), 20);
}

#[test]
fn a_smaller_node_that_joins_makes_nothing_drop() {
    let nodes = Cluster::apart_with(2, |config| {
        automatic(config);
        (config.zone.mqueue_overflow, config.session_groups) = (OverflowPolicy::DropOldest, 1);
    });
    nodes.iter().zip([8, 1]).for_each(|(node, factor)| node.limit_disk(factor * DISK_OF_20));
    absent(&nodes[0], "device", "t", 1);
    publish_large(&nodes[0], 1..=30);
    nodes[1].join(&nodes[0]);
    nodes.is_healthy();
    nodes.wait(3_000);
    publish_large(&nodes[1], 31..=40);
    let mut client = resumed(&nodes[0], "device");
    gets_large(&mut client, 1..=40);
    nodes.until("the queue is empty", || nodes[0].replica().queued == 0);
    client.close();
    nodes.wait(3_000);
    publish_large(&nodes[1], 1..=30);
    assert!((19..=22).contains(&nodes[0].replica().queued), "{}", nodes[0].replica().queued);
}
