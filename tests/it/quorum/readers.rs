//! A reader of a stream is where it has asked to be, and gets nothing but its stream.

use std::os::unix::fs::symlink;
use std::time::Duration;

use super::streams::{numbers, send_numbers, state, user_property, with_stream};
use super::*;
use crate::client::{Level, prop};
use crate::tenants::{self, add_tenant, add_user, ctl, platform};

/// Checks that a reader has got all earlier messages, and none of them twice.
fn is_at_end(node: &Node, reader: &mut Client) {
    send_numbers(node, "dev/1", 9_999..=9_999);
    assert_eq!(numbers(reader, 1), [9_999]);
    assert_eq!(reader.message_within(Duration::from_millis(600)), None);
}

fn filters_of(node: &Node, id: &str) -> Vec<String> {
    let listed = platform(node, &format!("GET /api/v4/subscriptions/{id}"), "");
    listed["data"].as_array().unwrap().iter().map(|it| it["topic"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn both_spellings_are_one_subscription_with_the_same_rights() {
    let node = &with_stream(1, "")[0];
    send_numbers(node, "dev/1", 1..=3);
    let mut readers = [Level::V311, Level::V5].map(|level| node.connect(&format!("{level:?}")).level(level).open());
    for reader in &mut readers {
        assert_eq!(
            numbers(reader.subscribe("$share/$stream:meters@earliest/dev/#", 1), 3),
            [1, 2, 3],
            "no group shares them"
        );
    }
    let reader = &mut readers[1];
    reader.subscribe("$stream/meters@earliest/dev/#", 1);
    is_at_end(node, reader);
    reader.unsubscribe("$share/$stream:meters@earliest/dev/#");
    assert_eq!(filters_of(node, "V5"), [""; 0]);

    for rule in ["live $stream/# sub deny", "past dev/# sub deny"] {
        ctl(node, &format!("acl add clientid {rule}")).ok();
    }
    for (id, code) in [("live", 0x87), ("past", 0x87), ("other", 1)] {
        streams::subscribes_as_explained(node, &mut node.client(id), id, "$share/$stream:meters@-1h/dev/#", code);
    }
    streams::subscribes_as_explained(node, &mut node.client("typo"), "typo", "$share/$stream:meter@-1h/dev/#", 0x8F);
}

#[test]
fn a_reader_that_names_its_position_at_each_connect_gets_each_message_once() {
    let nodes = with_stream(3, "");
    send_numbers(&nodes[0], "dev/1", 1..=40);
    let mut start = "earliest".to_owned();
    // Each run leaves messages behind in its session.
    for (run, node) in (0..4).zip(nodes.iter().cycle()) {
        let mut reader = device(node, "billing");
        reader.acknowledge_by_hand();
        reader.subscribe(&format!("$share/$stream:meters@{start}/dev/#"), 1);
        let got = [0; 10].map(|_| reader.message());
        assert_eq!(
            Vec::from_iter(got.iter().map(|it| it.text())),
            Vec::from_iter((1..=10).map(|n| (10 * run + n).to_string()))
        );
        got.iter().for_each(|it| reader.ack(0x40, it.id));
        start = (user_property(&got[9], "ts").unwrap().parse::<u64>().unwrap() + 1).to_string();
        if run == 3 {
            is_at_end(node, &mut reader);
        }
        reader.ping();
        assert_eq!(filters_of(node, "billing").len(), 1);
        reader.close();
    }
}

#[test]
fn a_new_start_seeks_and_leaves_other_filters_alone() {
    let node = &with_stream(1, "")[0];
    send_numbers(node, "dev/1", 1..=2);
    let mut reader = device(node, "billing");
    reader.subscribe("$stream/meters@earliest/dev/2", 1);
    assert_eq!(numbers(reader.subscribe("$stream/meters@earliest", 1), 2), [1, 2]);
    assert_eq!(numbers(reader.subscribe("$stream/meters@-1h/dev/#", 1), 2), [1, 2]);
    reader.subscribe("$stream/meters@latest", 1);
    is_at_end(node, &mut reader);
    assert!(filters_of(node, "billing").iter().all(|it| it.ends_with("latest") || it.ends_with("dev/2")));

    for (offset, expected) in [("earliest", &[1, 2, 9_999][..]), ("earliest", &[]), ("-1h", &[1, 2, 9_999])] {
        reader.subscribe_code("$stream/meters", 1, vec![(prop::USER, prop::pair("stream-offset", offset))]);
        assert_eq!(numbers(&mut reader, expected.len()), expected, "{offset}");
    }
    is_at_end(node, &mut reader);
    assert_eq!(filters_of(node, "billing").len(), 2);
}

#[test]
fn a_new_start_drops_what_the_former_has_queued_but_not_sent() {
    let node = &with_stream(1, "")[0];
    send_numbers(node, "dev/1", 1..=2_000);
    for (id, expiry) in [("clean", 0), ("lasting", 600)] {
        let mut reader = node.connect(id).expiry(expiry).prop(prop::RECEIVE_MAX, prop::u16(5)).open();
        reader.acknowledge_by_hand();
        reader.subscribe("$stream/meters@earliest", 1);
        let sent = [0; 5].map(|_| reader.message());
        reader.subscribe("$stream/meters@-1h", 1);
        sent.iter().for_each(|it| reader.ack(0x40, it.id));
        for number in 1..=2_000 {
            let next = reader.message();
            assert_eq!(next.text(), number.to_string(), "{id}");
            reader.ack(0x40, next.id);
        }
    }

    let mut reader = node.connect("leaver").expiry(600).open();
    reader.acknowledge_by_hand();
    reader.subscribe("$stream/meters@earliest", 1).message();
    reader.close();
    let mut reader = node.connect("leaver").expiry(600).prop(prop::RECEIVE_MAX, prop::u16(5)).open();
    reader.acknowledge_by_hand();
    let sent = [0; 5].map(|_| reader.message());
    reader.subscribe("$stream/meters@latest", 1);
    sent.iter().for_each(|it| reader.ack(0x40, it.id));
    is_at_end(node, &mut reader);
}

#[test]
fn a_reader_that_has_come_before_its_stream_is_served_if_it_has_the_right() {
    let nodes = quorum(2);
    ctl(&nodes[0], "acl add clientid nosy dev/# sub deny").ok();
    absent(&nodes[1], "sleeper", "$stream/meters", 1);
    let (mut clean, mut lasting, mut nosy) =
        (nodes[1].client("clean"), device(&nodes[0], "lasting"), nodes[0].client("nosy"));
    clean.subscribe("$share/$stream:meters@latest/dev/#", 1);
    lasting.subscribe("$stream/meters@earliest", 1);
    nosy.subscribe("$stream/meters@earliest", 1);
    ctl(&nodes[0], "streams create alarms alarms/#").ok();
    ctl(&nodes[0], "streams create meters dev/#").ok();
    send_numbers(&nodes[0], "dev/1", 1..=3);
    for reader in [&mut clean, &mut lasting, &mut resumed(&nodes[0], "sleeper")] {
        assert_eq!(numbers(reader, 3), [1, 2, 3]);
    }
    nodes[0].logs("the ACL has not allowed the history");
    assert_eq!(nosy.message_within(Duration::from_millis(300)), None);
    lasting.ping();
    lasting.close();
    is_at_end(&nodes[0], &mut resumed(&nodes[1], "lasting"));
}

#[test]
fn no_publisher_writes_into_a_replay() {
    let nodes = with_stream(2, "");
    let filter = "$stream/meters@earliest/dev/#";
    absent(&nodes[0], "sleeper", filter, 1);
    let mut reader = nodes[1].client("reader");
    reader.subscribe(filter, 1);
    let topic = "$stream/meters@earliest/dev/1";
    let mut forger = nodes[0].connect("forger").will(topic, "will", 1, false).open();
    assert_eq!(forger.publish_with(topic, "forged", 1, false, vec![]), 0x10, "it has no subscriber");
    let marks = ["ts", "stream-gap"].map(|name| (prop::USER, prop::pair(name, "1")));
    assert_eq!(forger.publish_with("dev/1", "1", 1, false, marks.to_vec()), 0);
    forger.reset();
    for reader in [&mut reader, &mut resumed(&nodes[0], "sleeper")] {
        let first = reader.message();
        assert_eq!((first.line().as_str(), user_property(&first, "stream-gap")), ("dev/1 1", None));
        assert_ne!(user_property(&first, "ts").unwrap(), "1");
        assert_eq!(reader.message_within(Duration::from_millis(300)), None);
    }
    ctl(&nodes[1], "streams delete meters --yes").ok();
    assert_eq!(
        nodes[1].client("forger").publish_with(topic, "forged", 1, false, vec![]),
        0x10,
        "its readers wait for a new one"
    );
}

#[test]
fn a_subscription_that_misses_its_queue_or_stream_is_logged_with_the_right_form() {
    let node = &with_stream(1, "")[0];
    let mut early = node.client("early");
    early.subscribe("$share/print/jobs/#", 1);
    ctl(node, "queues create print jobs/#").ok();
    until("it is named", || {
        node.console().lines().any(|line| line.contains("early") && line.contains("a persistent session"))
    });
    add_tenant(node, "acme");
    add_user(node, "acme", "user");
    let (worker, reader) = ("subscribe to $share/print/jobs/#", "subscribe to $share/$stream:meters@");
    for (mut client, filter, code, advice) in [
        (device(node, "a"), "$queue/print/jobs/#", 1, worker),
        (device(node, "b"), "$share/print/jobs/+", 1, worker),
        (node.client("c"), "$share/print/jobs/#", 0x83, "a persistent session"),
        (node.client("d"), "$streams/meters", 1, reader),
        (node.client("h"), "$stream/meters/earliest/dev/#", 1, reader),
        (node.client("e"), "$share/g/$stream/meters", 0x8F, reader),
        (node.client("f"), "$stream/meters@yesterday", 0x8F, "START is latest, earliest or a time"),
        (tenants::device(node, "user", "g").open(), "$stream/meters@earliest", 0x8F, "there is no stream meters"),
    ] {
        assert_eq!(client.subscribe_code(filter, 1, vec![]), code, "{filter}");
        until(filter, || node.console().lines().any(|line| line.contains(filter) && line.contains(advice)));
    }
    // The end of its connection would be logged.
    let mut exact = device(node, "exact");
    exact.subscribe("$share/print/jobs/#", 1).subscribe("$share/audit/jobs/#", 1).ping();
    assert!(!node.console().contains("exact"));
}

fn set_clock(node: &Node, seconds_ahead: i64) {
    symlink(seconds_ahead.to_string(), node.root.join("clock.new")).unwrap();
    std::fs::rename(node.root.join("clock.new"), node.root.join("clock")).unwrap();
}

#[test]
fn a_clock_that_was_ahead_once_misleads_neither_readers_nor_ages() {
    let mut node = Node::new();
    replicating(&node);
    node.preload("wrong_clock");
    set_clock(&node, 0);
    node.env("WRONG_CLOCK", &node.root.join("clock").display().to_string());
    let node = &*node.start();
    ctl(node, "streams create meters dev/#").ok();
    let (year, mut probe) = (365 * 86_400, node.client("probe"));
    probe.subscribe("$stream/meters", 1);
    let mut seconds_ahead = || {
        send_numbers(node, "dev/probe", 0..=0);
        let position: i64 = user_property(&probe.message(), "ts").unwrap().parse().unwrap();
        position / 1_000_000 - ::platform::Clock::epoch().0 as i64 / 1_000
    };
    set_clock(node, year);
    until("the positions are ahead", || seconds_ahead() > year / 2);
    send_numbers(node, "dev/1", 1..=1);
    set_clock(node, 0);
    send_numbers(node, "dev/1", 2..=2_500);
    until("most messages are in blocks", || state(node)["bytes"].as_u64() < Some(40_000));
    let second = ::platform::Clock::epoch().0 / 1_000 + 4;
    until("time has passed", || ::platform::Clock::epoch().0 / 1_000 >= second);
    send_numbers(node, "dev/1", 2_501..=2_502);

    let first =
        |start: &str| numbers(node.client("reader").subscribe(&format!("$stream/meters@{start}/dev/1"), 1), 1)[0];
    assert_eq!([first("-1h"), first(&second.to_string())], [1, 2_501]);
    let read = |options: &str| ctl(node, &format!("streams read meters dev/1 {options}")).ok().lines().count();
    assert_eq!([read(&format!("--until {second}")), read(&format!("--from {second}"))], [2_500, 2]);
    is_at_end(node, node.client("latest").subscribe("$stream/meters", 1));

    ctl(node, "streams update meters --max-age 1s").has("--yes").fails();
    ctl(node, "streams update meters --max-age 1s --yes").ok();
    until("all messages are too old", || state(node)["messages"] == 0);
    assert!(!has_alarm(node, "stream_cut/meters"));
}

#[test]
fn a_node_with_a_wrong_clock_counts_ages_by_that_of_the_leader() {
    let mut nodes = with_stream(3, "");
    send_numbers(&nodes[0], "dev/1", 1..=2);
    for seconds_ahead in ["-600", "86400"] {
        nodes[2].stop();
        nodes[2].preload("wrong_clock");
        nodes[2].env("WRONG_CLOCK", seconds_ahead);
        nodes[2].start();
        is_healthy(&nodes);
        assert_eq!(numbers(nodes[2].client("past").subscribe("$stream/meters@-5m", 1), 2), [1, 2]);
        is_at_end(&nodes[0], nodes[2].client("latest").subscribe("$stream/meters", 1));
    }
}
