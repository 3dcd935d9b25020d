//! Shared groups are work queues. If a member is slow or goes while it has messages, the other member gets them.

use std::collections::BTreeSet;

use broker::DropReason;
use config::{SessionDurability, SharedStrategy};

use super::*;

const GROUP: &str = "$share/g/t";

/// A member that takes one message at a time, and acknowledges none.
fn busy(node: &Node, expiry: u32, qos: u8) -> Client {
    let mut client = node.connect("busy").expiry(expiry).property(Property::ReceiveMax(1)).open();
    // Waiting work may arrive before the SUBACK.
    client.acknowledge_by_hand();
    client.subscribe(GROUP, qos);
    client
}

fn publish_with_qos(node: &Node, qos: u8) {
    let mut publisher = node.client("publisher");
    (1..=100).for_each(|number| publisher.publish("t", &number.to_string(), qos));
}

fn queue_length(node: &Node, id: &str) -> usize {
    node.show(id).unwrap().mqueue_len
}

#[test]
fn the_unsent_qos_2_messages_of_a_member_go_to_another_when_its_node_dies() {
    let nodes = quorum(3);
    let mut member = busy(&nodes[2], 1, 2);
    publish_with_qos(&nodes[0], 2);
    assert_eq!(member.message().text, "1");
    let mut other = device(&nodes[1], "other");
    other.subscribe(GROUP, 2);
    nodes[2].kill();
    gets_each_once(&mut other, 2..=100);
    let in_doubt = || nodes[..2].iter().map(|node| node.dropped(DropReason::InDoubt)).sum::<u64>();
    nodes.until("the one in doubt is reported", || in_doubt() == 1);
}

#[test]
fn the_messages_of_a_member_that_has_unsubscribed_go_to_another_when_it_disconnects() {
    for (expiry, is_other_persistent) in [(600, true), (600, false), (1, true), (1, false)] {
        let node = &quorum(1)[0];
        let mut member = busy(node, expiry, 1);
        publish_with_qos(node, 1);
        member.message();
        let mut other = if is_other_persistent { device(node, "other") } else { node.client("other") };
        other.subscribe(GROUP, 1);
        member.unsubscribe(GROUP);
        member.close();
        gets_each_once(&mut other, 1..=100);
    }
}

#[test]
fn a_connected_member_inherits_more_messages_than_its_queue_holds() {
    use SessionDurability::{Memory, Quorum};
    for (durability, heir_at) in [(Quorum, 0), (Memory, 0), (Memory, 1)] {
        let nodes = Cluster::with(heir_at + 1, |config| {
            (config.zone.session_durability, config.zone.max_mqueue_len) = (durability, Some(10));
        });
        let with_long_queue = || nodes[0].connect("gone").zone(|zone| zone.max_mqueue_len = None);
        let mut member = with_long_queue().expiry(600).open();
        member.subscribe(GROUP, 1).acknowledge_by_hand();
        publish_with_qos(&nodes[0], 1);
        let mut heir = busy(&nodes[heir_at], 600, 1);
        // A clean start ends the session.
        with_long_queue().open().close();
        nodes.until("the heir or its group has all", || match durability {
            Quorum => (nodes[0].replica().sessions, nodes[0].replica().queued) == (1, 100),
            _ => queue_length(&nodes[heir_at], "busy") == 99,
        });
        for _ in 0..100 {
            let id = heir.message().id;
            heir.ack(AckKind::Puback, id);
        }
    }
}

#[test]
fn no_message_waits_for_an_absent_member() {
    use SharedStrategy::{HashClientId, Random, RoundRobin};
    for (strategy, is_other_persistent) in [(RoundRobin, true), (HashClientId, true), (Random, false)] {
        let nodes = quorum_with(2, |config| config.settings.shared_strategy = strategy);
        absent(&nodes[0], "away", GROUP, 1);
        publish(&nodes[0], 1..=150);
        let mut other = if is_other_persistent { device(&nodes[1], "other") } else { nodes[1].client("other") };
        assert!(other.subscribe(GROUP, 1).lines_until("150").into_iter().eq((1..150).map(|n| format!("t {n}"))));
        publish(&nodes[0], 151..=201);
        assert_eq!(other.lines_until("201"), Vec::from_iter((151..=200).map(|n| format!("t {n}"))));
    }
}

#[test]
fn a_member_that_is_ten_times_slower_gets_a_tenth_and_leaves_the_rest_when_it_disconnects() {
    let node = &quorum(1)[0];
    let mut slow = busy(node, 600, 1);
    let mut fast = node.connect("fast").expiry(600).property(Property::ReceiveMax(1)).open();
    fast.subscribe(GROUP, 1);
    publish(node, 1..=300);
    let mut got = BTreeSet::new();
    for _ in 0..20 {
        got.extend(fast.texts(10));
        let one = slow.message();
        slow.ack(AckKind::Puback, one.id);
        got.insert(one.text);
    }
    slow.message();
    slow.close();
    got.extend(fast.texts(80));
    assert_eq!(got.len(), 300);
}

#[test]
fn a_hash_strategy_keeps_a_publisher_with_one_member_however_slow_it_is() {
    let node = &quorum_with(1, |config| config.settings.shared_strategy = SharedStrategy::HashClientId)[0];
    let _members = ["a", "b"].map(|id| {
        let mut member = device(node, id);
        member.subscribe(GROUP, 1);
        member
    });
    publish(node, 1..=200);
    node.until("one has all", || ["a", "b"].iter().any(|id| queue_length(node, id) == 168));
}

#[test]
fn a_clean_member_that_reads_slowly_with_qos_0_loses_nothing_of_the_work_queue() {
    let node = &quorum(1)[0];
    absent(node, "away", GROUP, 1);
    let (mut publisher, payload) = (node.client("publisher"), |n: u32| format!("{n:>10}").repeat(10_000));
    (0..200).for_each(|n| publisher.publish("t", &payload(n), 1));
    let mut clean = node.client("clean");
    clean.subscribe(GROUP, 0);
    node.until("its output is full", || queue_length(node, "clean") != 0);
    for n in 0..200 {
        let (text, dropped) = (clean.message().text, node.count(|stats| stats.messages_dropped));
        let damaged = node.dropped(DropReason::Damaged);
        assert!(text == payload(n), "message {text:.10} instead of {n}; {dropped} dropped, {damaged} damaged");
    }
}
