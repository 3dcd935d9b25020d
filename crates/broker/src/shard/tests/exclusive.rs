use model::Destination;
use model::access::{Access, AclSubject, Operation, Verdict};
use mqtt::packet::{RetainHandling, Subscribe, SubscribeFilter, SubscriptionOptions};
use mqtt::{Properties, Reason, Version};

use super::harness::{Conn, ConnectOptions, Harness, PERSISTENT, V5, q};

fn harness(nodes: usize, shards: u16) -> Harness {
    let mut harness = Harness::new(nodes, shards);
    harness.zone.exclusive_subscription = true;
    harness
}

/// Connects a client and reads its CONNACK.
fn open(harness: &mut Harness, at: usize, id: &str, options: ConnectOptions<'_>) -> Conn {
    let c = harness.connect(at, id, options);
    harness.got(c);
    c
}

/// Subscribes filters with one packet. Returns the SUBACK.
fn subscribe(harness: &mut Harness, c: Conn, filters: &[&str]) -> Vec<String> {
    send_subscribe(harness, c, filters);
    harness.settle();
    harness.got(c)
}

fn send_subscribe(harness: &mut Harness, c: Conn, filters: &[&str]) {
    let options = SubscriptionOptions { qos: q(1), ..Default::default() };
    let filters: Vec<_> = filters.iter().map(|filter| SubscribeFilter { filter, options }).collect();
    let mut bytes = Vec::new();
    Subscribe::encode_with_filters(c.version, 1, Properties::NONE, &filters, &mut bytes);
    harness.send(c, &bytes);
}

#[test]
fn one_client_has_a_filter_exclusively_and_others_can_subscribe_it_plainly() {
    let mut harness = harness(1, 1);
    let (a, b) = (open(&mut harness, 0, "a", V5), open(&mut harness, 0, "b", V5));
    let old = open(&mut harness, 0, "old", ConnectOptions { version: Version::V311, ..V5 });
    assert_eq!(subscribe(&mut harness, a, &["$exclusive/t/1"]), ["SUBACK 1"]);
    assert_eq!(subscribe(&mut harness, b, &["$exclusive/t/1"]), ["SUBACK 151"]);
    assert_eq!(subscribe(&mut harness, old, &["$exclusive/t/1"]), ["SUBACK 128"]);
    // Filters that match the same topics do not conflict.
    assert_eq!(subscribe(&mut harness, b, &["t/1", "$exclusive/t/+"]), ["SUBACK 1 1"]);
    harness.publish(b, "t/1", "x", 1);
    assert_eq!(harness.payloads(a), ["x"]);
    assert_eq!(harness.payloads(b), ["x", "x"]);
    assert_eq!(harness.payloads(old), Vec::<String>::new());
    let listed: Vec<_> = harness.machines[0]
        .shard
        .directory()
        .client_subscriptions("a", harness.machines[0].shard.subscriptions())
        .unwrap();
    assert_eq!(listed[0].filter, "t/1");
    assert_eq!(harness.machines[0].shard.stats().packets_subscribe_error, 2);
    assert_eq!(harness.exclusive_filters(), [(0, "t/+".into(), "b".into()), (0, "t/1".into(), "a".into())]);
}

#[test]
fn an_exclusive_filter_is_refused_to_clients_of_other_shards_and_nodes() {
    for at in [1, 2] {
        let mut harness = harness(2, 2);
        let a = open(&mut harness, 0, "a0", V5);
        let b = open(&mut harness, at, if at == 1 { "b1" } else { "b0" }, V5);
        assert_eq!(subscribe(&mut harness, a, &["$exclusive/t"]), ["SUBACK 1"]);
        assert_eq!(subscribe(&mut harness, b, &["$exclusive/t"]), ["SUBACK 151"]);
        harness.unsubscribe(a, "$exclusive/t");
        assert_eq!(harness.got(a), ["UNSUBACK 0"]);
        assert_eq!(subscribe(&mut harness, b, &["$exclusive/t"]), ["SUBACK 1"]);
        assert_eq!(subscribe(&mut harness, a, &["$exclusive/t"]), ["SUBACK 151"]);
        harness.unsubscribe(a, "$exclusive/t");
        assert_eq!(harness.got(a), ["UNSUBACK 17"]);
    }
}

#[test]
fn one_of_several_concurrent_requests_gets_an_exclusive_filter() {
    let mut harness = harness(3, 1);
    let clients = [0, 1, 2].map(|at| open(&mut harness, at, ["a", "b", "c"][at], V5));
    for turn in 0..6 {
        for c in [0, 1, 2].map(|n| clients[(n + turn) % 3]) {
            send_subscribe(&mut harness, c, &["$exclusive/t"]);
        }
        harness.settle();
        let got: Vec<_> = clients.iter().map(|c| harness.got(*c).concat()).collect();
        assert_eq!(got.iter().filter(|line| *line == "SUBACK 1").count(), 1, "{got:?}");
        assert_eq!(harness.exclusive_filters().len(), 1);
        for c in clients {
            harness.unsubscribe(c, "$exclusive/t");
            harness.got(c);
        }
    }
}

#[test]
fn a_suback_with_exclusive_filters_keeps_their_order_and_holds_back_later_packets() {
    let mut harness = harness(2, 1);
    let (a, b) = (open(&mut harness, 0, "a", V5), open(&mut harness, 1, "b", V5));
    assert_eq!(subscribe(&mut harness, b, &["$exclusive/taken"]), ["SUBACK 1"]);
    let filters = ["$exclusive/x", "plain", "$exclusive/taken", "$exclusive/x", "$exclusive/y"];
    send_subscribe(&mut harness, a, &filters);
    assert!(harness.machines[0].driver.paused.contains(&a.conn), "later packets wait");
    assert!(harness.got(a).is_empty());
    harness.settle();
    assert!(harness.machines[0].driver.paused.is_empty());
    assert_eq!(harness.got(a), ["SUBACK 1 1 151 1 1"]);
    assert_eq!(harness.machines[0].shard.directory().client("a").unwrap().subscriptions, 3);
    harness.disconnect(a, Reason::Success);
    assert_eq!(harness.exclusive_filters(), [(1, "taken".into(), "b".into())]);
}

#[test]
fn subscribing_again_changes_the_options_and_a_plain_subscription_releases_the_filter() {
    let mut harness = harness(2, 1);
    let (a, b) = (open(&mut harness, 0, "a", V5), open(&mut harness, 1, "b", V5));
    harness.publish_only(b, "t", "kept", 0, true);
    harness.subscribe(a, "$exclusive/t", 0);
    harness.got(a);
    let options = SubscriptionOptions { qos: q(2), retain_handling: RetainHandling::IfNew, ..Default::default() };
    harness.subscribe_with(a, "$exclusive/t", options, 9);
    assert_eq!(harness.got(a), ["SUBACK 2"]);
    harness.publish(b, "t", "x", 1);
    assert_eq!(harness.got(a), ["PUBLISH t x q1 id9"]);
    harness.got(b);
    assert_eq!(subscribe(&mut harness, b, &["$exclusive/t"]), ["SUBACK 151"]);
    // A session has one subscription to a filter. The last SUBSCRIBE decides whether it is exclusive.
    assert_eq!(subscribe(&mut harness, a, &["t"])[0], "SUBACK 1");
    assert_eq!(subscribe(&mut harness, b, &["$exclusive/t"])[0], "SUBACK 1");
    assert_eq!(harness.machines[0].shard.directory().client("a").unwrap().subscriptions, 1);
    harness.unsubscribe(b, "t");
    assert_eq!(harness.exclusive_filters(), []);
}

#[test]
fn a_disconnected_session_keeps_its_exclusive_filter_until_it_ends() {
    let mut harness = harness(2, 1);
    let patient = ConnectOptions { keep_alive: 0, ..V5 };
    let (a, b) = (open(&mut harness, 0, "a", PERSISTENT), open(&mut harness, 1, "b", patient));
    assert_eq!(subscribe(&mut harness, a, &["$exclusive/t"]), ["SUBACK 1"]);
    harness.lose(a);
    assert_eq!(subscribe(&mut harness, b, &["$exclusive/t"]), ["SUBACK 151"]);
    harness.wait(999_000);
    assert_eq!(subscribe(&mut harness, b, &["$exclusive/t"]), ["SUBACK 151"]);
    harness.wait(2_000);
    assert_eq!(subscribe(&mut harness, b, &["$exclusive/t"]), ["SUBACK 1"]);
    // A session without expiry ends with its connection.
    harness.lose(b);
    let a = open(&mut harness, 0, "a", V5);
    assert_eq!(subscribe(&mut harness, a, &["$exclusive/t"]), ["SUBACK 1"]);
}

#[test]
fn an_exclusive_filter_moves_with_its_session() {
    let mut harness = harness(3, 1);
    let a = open(&mut harness, 0, "a", PERSISTENT);
    assert_eq!(subscribe(&mut harness, a, &["$exclusive/t", "u"]), ["SUBACK 1 1"]);
    let (b, c) = (open(&mut harness, 1, "b", V5), open(&mut harness, 2, "c", V5));
    let moved = harness.connect_only(1, "a", PERSISTENT);
    for _ in 0..6 {
        harness.step_without_routes();
        if !harness.machines[1].driver.paused.contains(&b.conn) {
            send_subscribe(&mut harness, b, &["$exclusive/t"]);
        }
        if !harness.machines[2].driver.paused.contains(&c.conn) {
            send_subscribe(&mut harness, c, &["$exclusive/t"]);
        }
    }
    harness.settle();
    harness.wait(200);
    for other in [b, c] {
        let got = harness.got(other);
        assert!(!got.is_empty() && got.iter().all(|line| line == "SUBACK 151"), "{got:?}");
    }
    assert_eq!(harness.exclusive_filters(), [(1, "t".into(), "a".into())]);
    harness.got(moved);
    harness.publish(c, "t", "x", 1);
    assert_eq!(harness.payloads(moved), ["x"]);
    harness.unsubscribe(moved, "$exclusive/t");
    assert_eq!(subscribe(&mut harness, c, &["$exclusive/t"]), ["PUBACK 9 SUCCESS", "SUBACK 1"]);
}

#[test]
fn a_client_that_disconnects_before_the_answer_gets_no_exclusive_filter() {
    let mut harness = harness(2, 1);
    let a = open(&mut harness, 0, "a", PERSISTENT);
    send_subscribe(&mut harness, a, &["$exclusive/t"]);
    // The same client connects again with the same session. The answer to its older request must not cost it the filter.
    let again = harness.connect_only(0, "a", PERSISTENT);
    send_subscribe(&mut harness, again, &["$exclusive/t"]);
    harness.settle();
    assert_eq!(harness.got(again).last().unwrap(), "SUBACK 1");
    assert_eq!(harness.exclusive_filters(), [(0, "t".into(), "a".into())]);
    harness.unsubscribe(again, "$exclusive/t");
    assert_eq!(harness.exclusive_filters(), []);
    send_subscribe(&mut harness, again, &["$exclusive/t"]);
    harness.lose(again);
    assert_eq!(harness.exclusive_filters(), []);
    let b = open(&mut harness, 1, "b", V5);
    assert_eq!(subscribe(&mut harness, b, &["$exclusive/t"]), ["SUBACK 1"]);
}

/// Rules that deny everything.
struct Nobody;

impl Access for Nobody {
    fn check_permission(&self, _: &AclSubject<'_>, _: Operation, _: &str) -> Verdict {
        Verdict::Deny
    }

    fn verdict_for_all_topics(&self, _: &AclSubject<'_>, _: Operation) -> Option<Verdict> {
        Some(Verdict::Deny)
    }

    fn version(&self) -> u32 {
        1
    }
}

#[test]
fn a_client_that_is_denied_before_the_answer_gets_no_exclusive_filter() {
    let mut harness = harness(2, 1);
    let a = open(&mut harness, 0, "a", V5);
    send_subscribe(&mut harness, a, &["plain", "$exclusive/t"]);
    let m = &mut harness.machines[0];
    m.shard.permissions.set_rules(Box::new(Nobody));
    m.shard.recheck_subscriptions(mqtt::Now(0), &mut m.driver);
    harness.settle();
    assert_eq!(harness.got(a), ["SUBACK 1 135"]);
    assert_eq!((harness.exclusive_filters(), harness.machines[0].shard.gauges().subscriptions), (vec![], 0));
}

#[test]
fn after_a_network_split_the_later_exclusive_subscription_ends() {
    let mut harness = harness(2, 1);
    let (a, b) = (open(&mut harness, 0, "a", V5), open(&mut harness, 1, "b", PERSISTENT));
    for (node, peer) in [(0, 1), (1, 0)] {
        harness.decide(node, |exclusive, _| exclusive.mark_unreachable(Destination::peer(peer)));
    }
    harness.cut = true;
    assert_eq!(subscribe(&mut harness, a, &["$exclusive/t"]), ["SUBACK 1"]);
    harness.machines[1].driver.epoch += 5_000;
    assert_eq!(subscribe(&mut harness, b, &["$exclusive/t"]), ["SUBACK 1"]);
    harness.lose(b);
    harness.cut = false;
    for (node, peer) in [(0, 1), (1, 0)] {
        harness.decide(node, |exclusive, out| exclusive.mark_reachable(Destination::peer(peer), out));
    }
    harness.settle();
    assert_eq!(harness.exclusive_filters(), [(0, "t".into(), "a".into())]);
    let events = &harness.machines[1].driver.events;
    assert!(events.contains(&r#"ExclusiveLost { client: "b", filter: "t" }"#.to_owned()), "{events:?}");
    assert_eq!(harness.machines[1].shard.directory().client("b").unwrap().subscriptions, 0);
    assert_eq!(harness.machines[1].shard.gauges().filters, 0);
}

#[test]
fn a_session_that_arrives_with_the_exclusive_filter_of_another_loses_it() {
    let mut harness = harness(2, 1);
    let (a, b) = (open(&mut harness, 0, "a", V5), open(&mut harness, 1, "b", PERSISTENT));
    for (node, peer) in [(0, 1), (1, 0)] {
        harness.decide(node, |exclusive, _| exclusive.mark_unreachable(Destination::peer(peer)));
    }
    harness.cut = true;
    assert_eq!(subscribe(&mut harness, a, &["$exclusive/t"]), ["SUBACK 1"]);
    assert_eq!(subscribe(&mut harness, b, &["$exclusive/t"]), ["SUBACK 1"]);
    harness.cut = false;
    let moved = open(&mut harness, 0, "b", PERSISTENT);
    harness.settle();
    harness.wait(200);
    assert_eq!(harness.exclusive_filters(), [(0, "t".into(), "a".into())]);
    assert_eq!(harness.machines[0].shard.directory().client("b").unwrap().subscriptions, 0);
    harness.unsubscribe(a, "$exclusive/t");
    assert_eq!(harness.exclusive_filters(), []);
    assert_eq!(subscribe(&mut harness, moved, &["$exclusive/t"]), ["SUBACK 1"]);
}

#[test]
fn exclusive_filters_include_the_mountpoint_and_count_as_subscriptions_while_they_are_asked_for() {
    let mut harness = harness(1, 1);
    harness.zone.mountpoint = Some("%c/".to_owned());
    harness.zone.max_subscriptions = Some(2);
    let (a, b) = (open(&mut harness, 0, "a", V5), open(&mut harness, 0, "b", V5));
    assert_eq!(subscribe(&mut harness, a, &["$exclusive/t"]), ["SUBACK 1"]);
    assert_eq!(subscribe(&mut harness, b, &["$exclusive/t", "$exclusive/u", "$exclusive/v"]), ["SUBACK 1 1 151"]);
    assert_eq!(harness.exclusive_filters().len(), 3);
    assert_eq!(harness.exclusive_filters()[0], (0, "a/t".into(), "a".into()));
}

#[test]
fn a_node_that_ends_its_clients_releases_their_exclusive_filters() {
    let mut harness = harness(2, 1);
    let (a, b) = (open(&mut harness, 0, "a", PERSISTENT), open(&mut harness, 1, "b", V5));
    assert_eq!(subscribe(&mut harness, a, &["$exclusive/t"]), ["SUBACK 1"]);
    let m = &mut harness.machines[0];
    m.shard.wipe(mqtt::Now(0), &mut m.driver);
    harness.settle();
    assert_eq!(harness.exclusive_filters(), []);
    assert_eq!(subscribe(&mut harness, b, &["$exclusive/t"]), ["SUBACK 1"]);
    let m = &mut harness.machines[1];
    assert!(m.shard.kick("b", mqtt::Now(0), &mut m.driver));
    harness.settle();
    assert_eq!(harness.exclusive_filters(), []);
}
