//! A full queue holds its publishers back, and drops only where that would starve others (decisions/memory.md#why-a-full-queue-holds-its-publishers).

use broker::DropReason;
use config::OverflowPolicy;

use super::*;

const HOUR_MS: u64 = 3_600_000;
/// The number of messages that fill a queue.
const FULL: u32 = 11;
const NO_GAP: [u32; 0] = [];

fn payload(number: u32) -> String {
    format!("{number:>10000}")
}

fn limited(count: usize, set: impl FnOnce(&mut Config)) -> Cluster {
    quorum_with(count, |config| {
        (config.zone.max_mqueue_bytes, config.zone.max_inflight) = (Some(100 << 10), Some(1));
        set(config);
    })
}

fn consumer(node: &Node, id: &str) -> Client {
    node.connect(id).expiry(86_400).open()
}

fn away(node: &Node, id: &str, filter: &str) {
    let mut client = consumer(node, id);
    client.subscribe(filter, 2);
    client.close();
}

#[track_caller]
fn send(publisher: &mut Client, topic: &str, numbers: RangeInclusive<u32>) {
    numbers.for_each(|number| publisher.publish(topic, &payload(number), 1));
}

/// The next messages have these numbers. Returns the numbers of those that tell of a gap.
#[track_caller]
fn take(client: &mut Client, numbers: RangeInclusive<u32>) -> Vec<u32> {
    let is_after_gap = |number: &u32| {
        let message = client.message();
        assert_eq!(message.text.trim(), number.to_string());
        message.is_after_gap
    };
    numbers.filter(is_after_gap).collect()
}

fn gaps(node: &Node) -> usize {
    node.groups().iter().map(|group| node.participant(group).survey.gaps.0).sum()
}

#[test]
fn those_who_only_look_or_do_not_acknowledge_cause_no_drop() {
    for filter in ["t/#", "$share/g/t/#"] {
        let nodes = limited(3, |_| {});
        away(&nodes[0], "backend", filter);
        away(&nodes[0], "absent", "t/#");
        let _clean = watcher(&nodes[1], "t/#");
        let mut others = ["stuck", "careless", "elsewhere"].map(|id| consumer(&nodes[2], id));
        others[0].subscribe("t/#", 1).acknowledge_by_hand();
        others[1].subscribe("t/#", 0);
        others[2].subscribe("t/other", 1);
        let mut publisher = nodes[1].client("sensor");
        send(&mut publisher, "t/1", 1..=FULL);
        for _ in 0..3 {
            assert_eq!(publisher.try_publish("t/1", &payload(0), 1), Reason::QuotaExceeded);
            nodes.wait(10_000);
        }
        assert_eq!(take(&mut consumer(&nodes[2], "backend"), 1..=FULL), NO_GAP);
    }
}

#[test]
fn the_only_consumer_loses_nothing_by_being_slow() {
    for (filter, set) in [("t", Config::undivided as fn(&mut Config)), ("$share/g/t", Config::divided)] {
        let nodes = limited(3, set);
        let mut backend = consumer(&nodes[0], "backend");
        backend.subscribe(filter, 1);
        let mut publisher = nodes[1].connect("sensor").version(Version::V311).open();
        for round in 0..8 {
            let numbers = 30 * round + 1..=30 * round + 30;
            let send = |number| {
                nodes.wait(20);
                publisher.send_publish("t", &payload(number), 1)
            };
            let ids = Vec::from_iter(numbers.clone().map(send));
            assert_eq!(take(&mut backend, numbers), NO_GAP);
            ids.into_iter().for_each(|id| assert_eq!(publisher.answer(id), Reason::Success));
            nodes.wait(300 * u64::from(round));
        }
    }
}

#[test]
fn a_held_publisher_of_mqtt_3_keeps_its_connection_and_receives() {
    for (qos, overflow) in [(1, OverflowPolicy::Auto), (2, OverflowPolicy::Auto), (1, OverflowPolicy::Refuse)] {
        let nodes = limited(3, |config| config.zone.mqueue_overflow = overflow);
        away(&nodes[0], "backend", "t");
        let mut sensor = nodes[1].connect("sensor").version(Version::V311).keep().open();
        sensor.subscribe("commands", 2);
        send(&mut sensor, "t", 1..=FULL);
        let held = Vec::from_iter((FULL + 1..=FULL + 3).map(|number| sensor.send_publish("t", &payload(number), qos)));
        assert_eq!(sensor.packet_within(60_000), None);
        sensor.ping();
        sensor.subscribe("news", 1);
        for command in ["open", "close", "open"] {
            nodes[2].client("operator").publish("commands", command, 1);
            assert_eq!(sensor.message().text, command);
        }
        let mut backend = consumer(&nodes[2], "backend");
        assert_eq!(take(&mut backend, 1..=FULL + 3), NO_GAP);
        held.into_iter().for_each(|id| assert_eq!(sensor.answer(id), Reason::Success));
        assert_eq!(backend.message_within(1_000), None);
    }
}

#[test]
fn no_answer_overtakes_that_of_a_held_message() {
    for (version, qos) in [(Version::V311, 1), (Version::V311, 2), (Version::V5, 1)] {
        let nodes = limited(1, |config| {
            config.rules = Some(denying(Operations::Publish, "secret"));
            (config.zone.enable_acl, config.zone.acl_deny_action) = (true, config::DenyAction::Ignore);
            config.zone.acl_nomatch = Some(Verdict::Allow);
        });
        away(&nodes[0], "backend", "t");
        let (mut sensor, mut later) = (nodes[0].connect("sensor").version(version).open(), watcher(&nodes[0], "later"));
        send(&mut sensor, "t", 1..=FULL);
        nodes.wait(100);
        let topics = ["t", "secret", "$delayed/1/later", "$delayed/never", "t"];
        let topics = topics.into_iter().filter(|it| version.is_v5() || *it != "$delayed/never");
        let ids = Vec::from_iter(topics.map(|topic| sensor.send_publish(topic, &payload(FULL + 1), qos)));
        assert_eq!(sensor.packet_within(300), None);
        assert_eq!(take(&mut consumer(&nodes[0], "backend"), 1..=FULL + 1), NO_GAP);
        let answered = ids.iter().map(|_| match sensor.packet() {
            Packet::Ack(_, id, reason) => (id, reason == Reason::NotAuthorized),
            other => panic!("{other:?}"),
        });
        let expected = ids.iter().map(|id| (*id, version.is_v5() && *id == ids[1]));
        assert_eq!(Vec::from_iter(answered), Vec::from_iter(expected));
        assert_eq!(later.message().text, payload(FULL + 1));
        let id = sensor.send_publish("secret", "x", 1);
        assert!(matches!(sensor.packet_within(300), Some(Packet::Ack(_, answered, _)) if answered == id));
    }
}

#[test]
fn a_publisher_that_does_not_wait_for_its_answers_is_paused_and_loses_nothing() {
    let node = &limited(1, |_| {})[0];
    away(node, "backend", "t");
    let mut sensor = node.connect("sensor").version(Version::V311).open();
    send(&mut sensor, "t", 1..=FULL);
    let held = Vec::from_iter((FULL + 1..=300).map(|number| sensor.send_publish("t", &payload(number), 1)));
    assert_eq!(sensor.packet_within(5_000), None);
    assert!((100..130).contains(&node.count(|stats| stats.messages_received)));
    assert_eq!(take(&mut consumer(node, "backend"), 1..=300), NO_GAP);
    held.into_iter().for_each(|id| assert_eq!(sensor.answer(id), Reason::Success));
}

#[test]
fn a_consumer_that_acknowledges_is_not_starved_and_the_other_one_learns_of_its_gap() {
    let layouts = [(3, Config::undivided as fn(&mut Config)), (5, Config::divided)];
    for ((count, set), [full, live]) in
        layouts.into_iter().flat_map(|it| [(it, ["t/#", "$share/g/t/+"]), (it, ["$share/g/t/#", "t/+"])])
    {
        let nodes = limited(count, set);
        away(&nodes[0], "forgotten", full);
        let mut backend = consumer(&nodes[2], "backend");
        backend.subscribe(live, 1);
        let mut publisher = nodes[1].client("sensor");
        for number in 1..=30 {
            send(&mut publisher, "t/1", number..=number);
            assert_eq!(take(&mut backend, number..=number), NO_GAP);
        }
        assert_eq!(publisher.try_publish("t/only/its/own", "x", 1), Reason::QuotaExceeded);
        backend.unsubscribe(live);
        nodes.wait(60_000);
        assert_eq!(publisher.try_publish("t/1", "x", 1), Reason::QuotaExceeded);
        nodes[0].kill();
        nodes[0].start();
        nodes.is_healthy();
        nodes.until("the gap is reported", || nodes.iter().any(|node| gaps(node) == 1));
        assert_eq!(take(&mut consumer(&nodes[0], "forgotten"), 31 - FULL..=30), [31 - FULL]);
        nodes.until("the gap is forgotten", || nodes.iter().all(|node| gaps(node) == 0));
    }
}

#[test]
fn a_sink_is_not_starved() {
    let node = &limited(1, |_| {})[0];
    away(node, "forgotten", "t");
    node.record_messages(1);
    send(&mut node.client("sensor"), "t", 1..=30);
    assert_eq!(node.dropped(DropReason::QueueFull), u64::from(30 - FULL));
    assert_eq!(take(&mut consumer(node, "forgotten"), 31 - FULL..=30), [31 - FULL]);
}

#[test]
fn a_queue_gives_way_after_an_hour_until_its_consumer_acknowledges() {
    for filter in ["t", "$share/g/t"] {
        let nodes = limited(1, Config::undivided);
        let node = &nodes[0];
        away(node, "forgotten", filter);
        let mut sensor = node.connect("sensor").version(Version::V311).open();
        send(&mut sensor, "t", 1..=FULL);
        let held = sensor.send_publish("t", &payload(FULL + 1), 1);
        assert_eq!(sensor.packet_within(HOUR_MS - 1_000), None);
        assert_eq!(sensor.answer(held), Reason::Success);
        drop(sensor);
        node.kill();
        node.start().is_ready();
        let mut publisher = node.client("sensor");
        send(&mut publisher, "t", FULL + 2..=30);
        assert_eq!(take(&mut consumer(node, "forgotten"), 31 - FULL..=30), [31 - FULL]);
        nodes.wait(1_000);
        send(&mut publisher, "t", 1..=FULL);
        assert_eq!(publisher.try_publish("t", "x", 1), Reason::QuotaExceeded);
    }
}

#[test]
fn an_acknowledgement_restarts_the_hour_and_a_reconnect_does_not() {
    let nodes = limited(1, |config| (config.session_groups, config.zone.max_mqueue_bytes) = (1, Some(200 << 10)));
    let node = &nodes[0];
    away(node, "backend", "t");
    let mut publisher = node.client("sensor");
    send(&mut publisher, "t", 1..=20);
    node.set_zone(|zone| zone.max_mqueue_bytes = Some(100 << 10));
    let visit = |acknowledged: usize| {
        let mut backend = consumer(node, "backend");
        backend.acknowledge_by_hand();
        for _ in 0..acknowledged {
            let id = backend.message().id;
            backend.ack(AckKind::Puback, id);
        }
        backend.close();
    };
    for (acknowledged, expected) in [(1, Reason::QuotaExceeded), (0, Reason::QuotaExceeded), (0, Reason::Success)] {
        nodes.wait(HOUR_MS * 3 / 5);
        visit(acknowledged);
        assert_eq!(publisher.try_publish("t", "x", 1), expected);
    }
}

#[test]
fn a_full_queue_drops_nothing_while_a_member_has_release_0_6() {
    let nodes = limited(3, |config| config.machine_version = 5);
    away(&nodes[0], "forgotten", "t");
    send(&mut nodes[0].client("sensor"), "t", 1..=FULL);
    let restart = |node: &Node, version| {
        node.stop();
        node.configure(|config| config.machine_version = version);
        node.start();
        nodes.is_healthy();
        nodes.wait(1_000);
        nodes[0].record_messages(1);
        nodes[0].client("sensor").try_publish("t", &payload(FULL + 1), 1)
    };
    let answers = [(0, 6), (1, 6), (2, 6), (1, 5)].map(|(number, version)| restart(&nodes[number], version));
    assert_eq!(answers, [Reason::QuotaExceeded, Reason::QuotaExceeded, Reason::Success, Reason::QuotaExceeded]);
    take(&mut consumer(&nodes[1], "forgotten"), 2..=FULL + 1);
}

#[test]
fn messages_of_qos_0_hold_nobody_back() {
    let node = &limited(1, |_| {})[0];
    away(node, "backend", "t");
    let mut publisher = node.client("sensor");
    (0..30).for_each(|_| publisher.publish("t", &payload(0), 0));
    send(&mut publisher, "t", 1..=FULL);
    assert_eq!(take(&mut consumer(node, "backend"), 1..=FULL), NO_GAP);
}

#[test]
fn a_shortage_holds_the_publishers_of_a_large_backlog_unless_others_take_their_messages() {
    let nodes = quorum_with(3, |config| config.log_bytes = 1 << 20);
    away(&nodes[0], "hoarder", "t");
    away(&nodes[0], "small", "other");
    nodes[2].limit_memory(20_000);
    let mut publisher = nodes[1].client("sensor");
    let taken =
        (1..10_000).take_while(|n| publisher.try_publish("t", &format!("{n:4}"), 1) == Reason::Success).count() as u32;
    let shortened = || nodes.iter().map(|node| node.dropped(DropReason::Shortened)).sum::<u64>();
    nodes.wait(20_000);
    assert!(nodes[1].replica().group.shortage.is_some() && shortened() == 0);
    publisher.publish("other", "arrives", 1);
    let mut live = consumer(&nodes[2], "live");
    live.subscribe("t", 1);
    nodes.wait(1_000);
    for number in taken + 1..=taken + 50 {
        publisher.publish("t", &format!("{number:4}"), 1);
        take(&mut live, number..=number);
    }
    nodes.until("each has displaced one", || shortened() == 50);
    assert_eq!(take(&mut consumer(&nodes[0], "hoarder"), 51..=taken + 50), [51]);
    assert_eq!(consumer(&nodes[0], "small").message().text, "arrives");
}
