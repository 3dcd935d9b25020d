//! Shared groups are work queues. If a member is slow or goes while it has messages, the other member gets them.

use std::collections::BTreeSet;

use super::*;
use crate::client::prop;

const GROUP: &str = "$share/g/t";

/// A member that takes one message at a time, and acknowledges none.
fn busy(node: &Node, expiry: u32, qos: u8) -> Client {
    let mut client = node.connect("busy").expiry(expiry).prop(prop::RECEIVE_MAX, prop::u16(1)).open();
    client.subscribe(GROUP, qos).acknowledge_by_hand();
    client
}

fn publish_with_qos(node: &Node, qos: u8) {
    let mut publisher = node.client("publisher");
    (1..=100).for_each(|number| publisher.publish("t", &number.to_string(), qos));
}

fn gets_each_once(client: &mut Client, numbers: RangeInclusive<u32>) {
    let got: BTreeSet<u32> =
        numbers.clone().map(|_| client.message().text().parse().expect("a number")).collect();
    assert!(got.into_iter().eq(numbers));
}

#[test]
fn the_unsent_qos_2_messages_of_a_member_go_to_another_when_its_node_dies() {
    let mut nodes = quorum(3);
    let mut member = busy(&nodes[2], 1, 2);
    publish_with_qos(&nodes[0], 2);
    assert_eq!(member.message().text(), "1");
    let mut other = device(&nodes[1], "other");
    other.subscribe(GROUP, 2);
    nodes[2].kill();
    gets_each_once(&mut other, 2..=100);
    until("the one in doubt is reported", || nodes[..2].iter().any(|node| has_alarm(node, "in_doubt")));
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
fn expired_messages_do_not_come_because_a_node_has_died() {
    let node = &mut quorum(1)[0];
    let mut client = node.connect("device").expiry(600).prop(prop::RECEIVE_MAX, prop::u16(1)).open();
    client.subscribe("t", 1).acknowledge_by_hand();
    let mut publisher = node.client("publisher");
    for number in 1..=50 {
        publisher.publish_with("t", &number.to_string(), 1, false, vec![(0x02, prop::u32(3_600))]);
    }
    node.kill();
    node.preload("wrong_clock");
    node.env("WRONG_CLOCK", "7200");
    node.start();
    let mut client = node.connect("device").expiry(600).prop(prop::RECEIVE_MAX, prop::u16(1)).open();
    gets(node, &mut client, 1..=1);
}

#[test]
fn a_connected_member_inherits_more_messages_than_its_queue_holds() {
    for (durability, heir_at) in [("quorum", 0), ("memory", 0), ("memory", 1)] {
        let nodes = crate::node::cluster_with(heir_at + 1, |node| {
            node.set("mqtt.session_durability", durability);
            node.set("zone.external.max_mqueue_len", "10");
        });
        // The zone of this listener has a long queue.
        let internal = || crate::client::Connect::new(([127, 0, 0, 1], nodes[0].port(1)).into(), "gone");
        let mut member = internal().expiry(600).open();
        member.subscribe(GROUP, 1).acknowledge_by_hand();
        publish_with_qos(&nodes[0], 1);
        let mut heir = busy(&nodes[heir_at], 600, 1);
        // A clean start ends the session.
        internal().open().close();
        until("the heir or its group has all", || match durability {
            "quorum" => ["sessions", "queued"].map(|field| replica(&nodes[0])[field].clone()) == [1, 100],
            _ => nodes[heir_at].json(&["clients", "show", "busy"])["mqueue_len"] == 99,
        });
        for _ in 0..100 {
            let id = heir.message().id;
            heir.ack(0x40, id);
        }
    }
}

#[test]
fn no_message_waits_for_an_absent_member() {
    for (strategy, is_other_persistent) in [("round_robin", true), ("hash_clientid", true), ("random", false)]
    {
        let nodes = quorum_with(2, |node| node.set("broker.shared_subscription_strategy", strategy));
        absent(&nodes[0], "away", GROUP, 1);
        publish(&nodes[0], 1..=150);
        let mut other =
            if is_other_persistent { device(&nodes[1], "other") } else { nodes[1].client("other") };
        assert!(
            other.subscribe(GROUP, 1).lines_until("150").into_iter().eq((1..150).map(|n| format!("t {n}")))
        );
        // The end has the same publisher: that of another one could overtake on its way to a clean session.
        publish(&nodes[0], 151..=201);
        assert_eq!(other.lines_until("201"), Vec::from_iter((151..=200).map(|n| format!("t {n}"))));
    }
}

#[test]
fn a_member_that_is_ten_times_slower_gets_a_tenth_and_leaves_the_rest_when_it_disconnects() {
    let node = &quorum(1)[0];
    let mut slow = busy(node, 600, 1);
    let mut fast = node.connect("fast").expiry(600).prop(prop::RECEIVE_MAX, prop::u16(1)).open();
    fast.subscribe(GROUP, 1);
    publish(node, 1..=300);
    let mut got = BTreeSet::new();
    for _ in 0..20 {
        got.extend((0..10).map(|_| fast.message().text()));
        let one = slow.message();
        slow.ack(0x40, one.id);
        got.insert(one.text());
    }
    slow.message();
    slow.close();
    got.extend((0..80).map(|_| fast.message().text()));
    assert_eq!(got.len(), 300);
}

#[test]
fn a_hash_strategy_keeps_a_publisher_with_one_member_however_slow_it_is() {
    let node = &quorum_with(1, |node| node.set("broker.shared_subscription_strategy", "hash_clientid"))[0];
    let _members = ["a", "b"].map(|id| {
        let mut member = device(node, id);
        member.subscribe(GROUP, 1);
        member
    });
    publish(node, 1..=200);
    until("one has all", || {
        ["a", "b"].iter().any(|id| node.json(&["clients", "show", id])["mqueue_len"] == 168)
    });
}

#[test]
fn a_clean_member_that_reads_slowly_with_qos_0_loses_nothing_of_the_work_queue() {
    let node = &quorum(1)[0];
    absent(node, "away", GROUP, 1);
    let (mut publisher, payload) = (node.client("publisher"), |n: u32| format!("{n:>10}").repeat(10_000));
    (0..200).for_each(|n| publisher.publish("t", &payload(n), 1));
    let mut clean = node.client("clean");
    clean.subscribe(GROUP, 0);
    until("its output is full", || node.json(&["clients", "show", "clean"])["mqueue_len"] != 0);
    (0..200).for_each(|n| assert!(clean.message().text() == payload(n), "message {n}"));
}
