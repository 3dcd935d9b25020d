use model::Settings;
use mqtt::packet::{RetainHandling, SubscriptionOptions};
use mqtt::{Now, Version};

use super::harness::{ConnectOptions, Harness, PERSISTENT, V5, q};
use crate::Completion;

#[test]
fn a_message_reaches_every_subscriber_on_every_shard_and_node_once_per_subscription() {
    let mut harness = Harness::new(3, 2);
    // The last digit decides the home shard.
    let publisher = harness.connect(0, "p0", V5);
    let subscribers: Vec<_> =
        [(0, "a0"), (1, "b1"), (2, "c0"), (3, "d1"), (5, "e1")].map(|(at, id)| harness.connect(at, id, V5)).into();
    for (n, c) in subscribers.iter().enumerate() {
        harness.got(*c);
        harness.subscribe(*c, ["t/1", "t/+", "t/#", "#", "+/1"][n], 1);
    }
    harness.subscribe(subscribers[3], "t/1", 0);
    harness.got(publisher);
    harness.publish(publisher, "t/1", "options", 1);
    assert_eq!(harness.got(publisher), ["PUBACK 9 SUCCESS"]);
    for (n, c) in subscribers.iter().enumerate() {
        let expected = if n == 3 { 2 } else { 1 };
        assert_eq!(harness.payloads(*c), vec!["options"; expected], "subscriber {n}");
    }
    assert_eq!(harness.machines[0].shard.stats().messages_forward, 2);
    harness.publish(publisher, "$SYS/x", "not for wildcards", 0);
    assert!(subscribers.iter().all(|c| harness.payloads(*c).is_empty()));
}

#[test]
fn publishers_of_a_topic_with_many_subscribers_share_one_list_of_targets() {
    let mut harness = Harness::new(1, 1);
    let clients: Vec<_> = (0..600).map(|n| harness.connect(0, &format!("c{n}"), V5)).collect();
    for (n, c) in clients.iter().enumerate() {
        harness.got(*c);
        harness.subscribe(*c, if n < 100 { "some" } else { "all" }, 0);
    }
    for (topic, subscribers, keeps) in [("all", 500, false), ("some", 100, true), ("all", 500, false)] {
        harness.publish(clients[0], topic, "x", 0);
        let got = clients.iter().filter(|c| harness.payloads(**c) == ["x"]).count();
        let publisher = &harness.machines[0].shard.clients[0].publisher;
        let kept = publisher.as_ref().map_or(0, |publisher| publisher.routes.targets.own.capacity());
        assert_eq!((got, kept > 0, kept <= 256), (subscribers, keeps, true), "{topic}: {kept}");
    }
    // The shard has one list for all of them, until the subscriptions change.
    assert_eq!(harness.machines[0].shard.targets.many.own.len(), 500);
    for (publisher, subscribers) in [(1, 500), (2, 501), (1, 501)] {
        if subscribers == 501 {
            harness.subscribe(clients[0], "all", 0);
            harness.got(clients[0]);
        }
        harness.publish(clients[publisher], "all", "y", 0);
        let got = clients.iter().filter(|c| harness.payloads(**c) == ["y"]).count();
        assert_eq!((got, harness.machines[0].shard.targets.many.own.len()), (subscribers, subscribers));
    }
}

#[test]
fn a_message_without_subscribers_is_answered_so_and_counted() {
    let mut harness = Harness::new(1, 1);
    let c = harness.connect(0, "p", V5);
    harness.got(c);
    harness.publish(c, "t", "x", 1);
    assert_eq!(harness.got(c), ["PUBACK 9 NO_MATCHING_SUBSCRIBERS"]);
    let stats = harness.machines[0].shard.stats();
    assert_eq!((stats.messages_dropped, stats.messages_dropped_no_subscribers), (1, 1));
}

#[test]
fn a_suback_waits_until_other_destinations_know_the_routes() {
    let mut harness = Harness::new(1, 2);
    let (c, d) = (harness.connect(0, "a0", V5), harness.connect(0, "b0", V5));
    harness.got(c);
    harness.got(d);
    let mut bytes = Vec::new();
    let filters = [mqtt::packet::SubscribeFilter { filter: "t", options: Default::default() }];
    mqtt::packet::Subscribe::encode_with_filters(Version::V5, 1, Default::default(), &filters, &mut bytes);
    harness.send(c, &bytes);
    // The second subscriber changes no route, but has to wait for the one that is in flight.
    harness.send(d, &bytes);
    assert!(harness.got(c).is_empty() && harness.got(d).is_empty());
    harness.settle();
    assert_eq!((harness.got(c), harness.got(d)), (vec!["SUBACK 0".into()], vec!["SUBACK 0".into()]));
    harness.send(d, &bytes);
    assert_eq!(harness.got(d), ["SUBACK 0"]);
    harness.machines[0].driver.routes = Completion::Over;
}

#[test]
fn a_suback_does_not_overtake_earlier_ones() {
    let mut harness = Harness::new(1, 2);
    let (other, c) = (harness.connect(0, "b0", V5), harness.connect(0, "a0", V5));
    harness.got(other);
    harness.subscribe(other, "known", 0);
    harness.got(c);
    for (filter, qos) in [("new", 0), ("known", 1), ("newer", 2)] {
        let options = SubscriptionOptions { qos: q(qos), ..Default::default() };
        let filters = [mqtt::packet::SubscribeFilter { filter, options }];
        let mut bytes = Vec::new();
        mqtt::packet::Subscribe::encode_with_filters(Version::V5, 1, Default::default(), &filters, &mut bytes);
        harness.send(c, &bytes);
    }
    assert!(harness.got(c).is_empty());
    harness.settle();
    assert_eq!(harness.got(c), ["SUBACK 0", "SUBACK 1", "SUBACK 2"]);
    harness.subscribe(c, "known", 0);
}

#[test]
fn other_destinations_are_told_only_of_the_first_and_the_last_subscriber_of_a_filter() {
    let mut harness = Harness::new(1, 1);
    let (a, b) = (harness.connect(0, "a", V5), harness.connect(0, "b", V5));
    for c in [a, b] {
        harness.got(c);
        harness.subscribe(c, "t", 0);
        harness.subscribe(c, "t", 1);
    }
    harness.unsubscribe(a, "t");
    assert_eq!(harness.got(a), ["UNSUBACK 0"]);
    harness.unsubscribe(a, "t");
    assert_eq!(harness.got(a), ["UNSUBACK 17"]);
    harness.lose(b);
    assert_eq!(harness.machines[0].driver.interest_changes, ["Add(\"t\")", "Remove(\"t\")"]);
    assert_eq!(harness.machines[0].shard.gauges().subscriptions, 0);
}

#[test]
fn subscription_options_apply_to_deliveries() {
    let mut harness = Harness::new(2, 1);
    let (p, c) = (harness.connect(0, "p", V5), harness.connect(1, "c", V5));
    harness.got(c);
    let options = SubscriptionOptions { qos: q(1), retain_as_published: true, ..Default::default() };
    harness.subscribe_with(c, "t", options, 7);
    harness.got(c);
    harness.publish_only(p, "t", "x", 1, true);
    harness.settle();
    assert_eq!(harness.got(c), ["PUBLISH t x q1 retain id7"]);
    // A new SUBSCRIBE of the same filter replaces the options. [MQTT-3.8.4-3]
    harness.subscribe_with(
        c,
        "t",
        SubscriptionOptions { retain_handling: RetainHandling::Never, ..Default::default() },
        0,
    );
    harness.got(c);
    harness.publish_only(p, "t", "x", 1, true);
    harness.settle();
    assert_eq!(harness.got(c), ["PUBLISH t x q0"]);

    harness.got(p);
    harness.subscribe_with(p, "#", SubscriptionOptions { no_local: true, ..Default::default() }, 0);
    harness.got(p);
    harness.publish(p, "own", "x", 0);
    assert!(harness.got(p).is_empty());
    assert_eq!(harness.machines[0].shard.stats().delivery_dropped_no_local, 1);
}

#[test]
fn retained_messages_follow_retain_handling_and_skip_shared_subscriptions() {
    let mut harness = Harness::new(1, 1);
    let p = harness.connect(0, "p", V5);
    for n in 0..300 {
        harness.publish_only(p, &format!("t/{n:03}"), "kept", 0, true);
    }
    harness.publish_only(p, "t/007", "", 0, true);
    let c = harness.connect(0, "c", V5);
    harness.got(c);
    let with = |retain_handling| SubscriptionOptions { qos: q(1), retain_handling, ..Default::default() };
    harness.subscribe_with(c, "t/+", with(RetainHandling::Never), 0);
    assert_eq!(harness.got(c), ["SUBACK 1"]);
    harness.subscribe_with(c, "t/+", with(RetainHandling::IfNew), 0);
    assert_eq!(harness.got(c), ["SUBACK 1"]);
    harness.subscribe_with(c, "$share/g/t/+", with(RetainHandling::Always), 0);
    assert_eq!(harness.got(c), ["SUBACK 1"]);
    harness.subscribe_with(c, "t/+", with(RetainHandling::Always), 3);
    let got = harness.got(c);
    assert_eq!((got.len(), got[1].as_str()), (300, "PUBLISH t/000 kept q0 retain id3"));
    assert_eq!(got[299], "PUBLISH t/299 kept q0 retain id3");
    assert!(!got.iter().any(|l| l.contains("t/007")));
}

#[test]
fn without_the_retainer_retained_messages_are_delivered_as_plain_ones() {
    let mut harness = Harness::new(1, 1);
    let (p, c) = (harness.connect(0, "p", V5), harness.connect(0, "c", V5));
    harness.publish_only(p, "t", "before", 1, true);
    harness.machines[0].shard.set_settings(Settings { retains: false, ..Settings::default() });
    harness.got(p);
    for client in [c, harness.connect(0, "d", V5)] {
        harness.got(client);
        // Messages that were retained before are outdated, as nothing can replace them.
        harness.subscribe_with(client, "t", Default::default(), 0);
        assert_eq!(harness.got(client), ["SUBACK 0"]);
        harness.publish_only(p, "t", "now", 1, true);
        assert_eq!(
            (harness.got(p), harness.got(client)),
            (vec!["PUBACK 9 SUCCESS".into()], vec!["PUBLISH t now q0".into()])
        );
    }
}

#[test]
fn subscribers_do_not_get_the_message_that_clears_a_topic_if_the_settings_say_so() {
    let mut harness = Harness::new(1, 1);
    let (p, c) = (harness.connect(0, "p", V5), harness.connect(0, "c", V5));
    harness.machines[0].shard.set_settings(Settings { clears_unseen: true, ..Settings::default() });
    for client in [p, c] {
        harness.got(client);
        harness.subscribe(client, "t", 0);
    }
    harness.publish_only(p, "t", "kept", 1, true);
    assert_eq!(harness.got(p), ["PUBACK 9 SUCCESS", "PUBLISH t kept q0"]);
    harness.publish_only(p, "t", "", 1, true);
    assert_eq!(harness.got(p), ["PUBACK 9 NO_MATCHING_SUBSCRIBERS"]);
    assert_eq!(harness.got(c), ["PUBLISH t kept q0"]);
    harness.subscribe_with(c, "t", Default::default(), 0);
    assert_eq!(harness.got(c), ["SUBACK 0"], "it is cleared");
    // An empty message without the retain flag is delivered.
    harness.publish_only(p, "t", "", 1, false);
    assert_eq!(harness.got(c), ["PUBLISH t  q0"]);
}

#[test]
fn a_subscription_gets_retained_messages_even_if_the_connection_ends_before_its_suback() {
    let mut harness = Harness::new(1, 2);
    let p = harness.connect(0, "p0", V5);
    harness.publish_only(p, "t", "kept", 1, true);
    let c = harness.connect(0, "a0", PERSISTENT);
    let mut bytes = Vec::new();
    let filters = [mqtt::packet::SubscribeFilter { filter: "t", options: Default::default() }];
    mqtt::packet::Subscribe::encode_with_filters(Version::V5, 1, Default::default(), &filters, &mut bytes);
    harness.send(c, &bytes);
    assert_eq!(harness.got(c), ["CONNACK success"]);
    harness.lose(c);
    harness.settle();
    let c = harness.connect(0, "a0", PERSISTENT);
    assert_eq!(harness.got(c), ["CONNACK success present", "PUBLISH t kept q0 retain"]);
}

#[test]
fn a_long_search_for_retained_messages_is_spread_over_several_turns() {
    let mut harness = Harness::new(1, 1);
    let (p, c) = (harness.connect(0, "p", V5), harness.connect(0, "c", V5));
    for n in 0..3_000 {
        harness.publish_only(p, &format!("{n:04}/a"), "x", 0, true);
    }
    harness.publish_only(p, "z/b", "last", 0, true);
    harness.got(c);
    harness.subscribe(c, "+/b", 0);
    assert_eq!(harness.machines[0].shard.wake_at(), Some(Now(0)), "the search continues in the next turn");
    harness.wait(1);
    assert_eq!(harness.payloads(c), ["last"]);
    assert_ne!(harness.machines[0].shard.wake_at(), Some(Now(0)));
}

#[test]
fn no_local_also_applies_to_retained_messages() {
    let mut harness = Harness::new(1, 1);
    let (a, b) = (harness.connect(0, "a", V5), harness.connect(0, "b", V5));
    harness.publish_only(a, "t/a", "own", 1, true);
    harness.publish_only(b, "t/b", "other", 1, true);
    harness.got(a);
    let options = SubscriptionOptions { no_local: true, ..Default::default() };
    harness.subscribe_with(a, "t/+", options, 0);
    assert_eq!(harness.payloads(a), ["other"]);
}

#[test]
fn more_retained_messages_than_the_mailbox_holds_are_not_lost() {
    let mut harness = Harness::new(1, 1);
    harness.zone.max_mqueue_len = Some(10);
    let p = harness.connect(0, "p", V5);
    for n in 0..200 {
        harness.publish_only(p, &format!("t/{n:03}"), &format!("m{n}"), 1, true);
    }
    let c = harness.connect(0, "c", V5);
    harness.got(c);
    harness.subscribe(c, "t/#", 1);
    // The first window was sent with the SUBACK.
    let mut count = 32;
    for id in 1..=168 {
        harness.ack(c, id);
        count += harness.payloads(c).len();
    }
    assert_eq!(count, 200);
    assert_eq!(harness.machines[0].shard.stats().delivery_dropped, 0);
}

/// This also holds if the window is full at the subscription. [MQTT-4.6.0-6]
#[test]
fn a_retained_message_goes_before_those_published_after_the_subscription() {
    let mut harness = Harness::new(1, 1);
    harness.zone.max_inflight = Some(1);
    let (p, c) = (harness.connect(0, "p", V5), harness.connect(0, "c", V5));
    for topic in ["a", "b"] {
        harness.publish_only(p, topic, &format!("old {topic}"), 1, true);
    }
    harness.got(c);
    harness.subscribe(c, "first", 1);
    harness.publish(p, "first", "unanswered", 1);
    harness.got(c);
    for topic in ["a", "b"] {
        harness.subscribe(c, topic, 1);
        harness.publish(p, topic, &format!("new {topic}"), 1);
    }
    let acknowledged = (1..=4).flat_map(|id| {
        harness.ack(c, id);
        harness.got(c)
    });
    let expected = [("a", "old", " retain"), ("a", "new", ""), ("b", "old", " retain"), ("b", "new", "")];
    let expected = expected.map(|(topic, age, flag)| format!("PUBLISH {topic} {age} {topic} q1{flag}"));
    assert_eq!(acknowledged.collect::<Vec<_>>(), expected);
}

/// A retained message is replicated later than the message is delivered. [MQTT-4.6.0-6]
#[test]
fn a_new_subscription_gets_no_retained_message_older_than_one_already_delivered() {
    let mut harness = Harness::new(2, 1);
    let (here, there) = (harness.connect(1, "q", V5), harness.connect(0, "p", V5));
    let c = harness.connect(1, "c", V5);
    harness.got(c);
    harness.subscribe(c, "t", 0);
    for (p, payload) in [(here, "old"), (there, "new"), (there, "")] {
        harness.wait(1);
        harness.publish_only(p, "t", payload, 0, true);
        harness.settle();
        assert_eq!(harness.got(c), [format!("PUBLISH t {payload} q0")]);
        harness.subscribe_with(c, "t", SubscriptionOptions::default(), 0);
        let retained = (!payload.is_empty()).then(|| format!("PUBLISH t {payload} q0 retain"));
        assert_eq!(harness.got(c), ["SUBACK 0".to_owned()].into_iter().chain(retained).collect::<Vec<_>>());
    }
}

#[test]
fn a_retained_message_is_acknowledged_when_it_is_on_disk() {
    let mut harness = Harness::new(1, 1);
    let p = harness.connect(0, "p", V5);
    harness.got(p);
    harness.machines[0].driver.disk = Completion::Later;
    harness.publish_only(p, "t", "x", 1, true);
    assert!(harness.got(p).is_empty());
    harness.settle();
    assert_eq!(harness.got(p), ["PUBACK 9 NO_MATCHING_SUBSCRIBERS"]);
}

#[test]
fn each_filter_of_a_subscribe_has_its_own_reason_code() {
    let mut harness = Harness::new(1, 1);
    harness.zone.wildcard_subscription = false;
    harness.zone.shared_subscription = false;
    harness.zone.max_subscriptions = Some(1);
    harness.zone.max_qos_allowed = 1;
    let c = harness.connect(0, "c", V5);
    harness.got(c);
    for (filter, code) in [("a/#", 0xA2), ("$share/g/a", 0x9E), ("$exclusive/a", 0x8F), ("ok", 1), ("more", 0x97)] {
        harness.subscribe_with(c, filter, SubscriptionOptions { qos: q(2), ..Default::default() }, 0);
        assert_eq!(harness.got(c), [format!("SUBACK {code}")], "{filter}");
    }
    let old = harness.connect(0, "old", ConnectOptions { version: Version::V311, ..V5 });
    harness.got(old);
    harness.subscribe_with(old, "a/#", Default::default(), 0);
    assert_eq!(harness.got(old), ["SUBACK 128"]);
}

/// The maximum QoS of a zone limits the granted QoS, not the requested one. [MQTT-3.2.2-10]
#[test]
fn a_subscription_above_the_maximum_qos_is_granted_the_maximum() {
    for qos_max in [0, 1] {
        let mut harness = Harness::new(1, 1);
        harness.zone.max_qos_allowed = qos_max;
        let c = harness.connect(0, "c", V5);
        harness.got(c);
        for qos in 0..=2 {
            harness.subscribe_with(c, "t", SubscriptionOptions { qos: q(qos), ..Default::default() }, 0);
            assert_eq!(harness.got(c), [format!("SUBACK {}", qos.min(qos_max))]);
        }
    }
}

/// [MQTT-3.8.4-8], [MQTT-3.8.4-6] (3.1.1)
#[test]
fn a_message_is_delivered_with_the_lesser_qos_unless_the_zone_upgrades_it() {
    for (upgrade_qos, published, granted, sent) in
        [(false, 1, 2, 1), (false, 2, 1, 1), (false, 0, 2, 0), (true, 0, 1, 1), (true, 1, 2, 2)]
    {
        let mut harness = Harness::new(1, 1);
        harness.zone.upgrade_qos = upgrade_qos;
        let c = harness.connect(0, "c", ConnectOptions { version: Version::V311, ..V5 });
        harness.got(c);
        harness.subscribe(c, "a", granted);
        let p = harness.connect(0, "p", V5);
        harness.publish(p, "a", "x", published);
        assert_eq!(harness.got(c), [format!("PUBLISH a x q{sent}")]);
    }
}

#[test]
fn a_mountpoint_is_prefixed_to_topics_and_filters() {
    let mut harness = Harness::new(1, 1);
    let all = harness.connect(0, "all", V5);
    harness.got(all);
    harness.subscribe(all, "#", 0);
    harness.zone.mountpoint = Some("dev/%c/".to_owned());
    let c = harness.connect(0, "c1", V5);
    harness.got(c);
    harness.subscribe(c, "in/+", 0);
    harness.publish(c, "out", "x", 0);
    harness.publish(all, "dev/c1/in/1", "y", 0);
    assert_eq!(harness.got(all), ["PUBLISH dev/c1/out x q0", "PUBLISH dev/c1/in/1 y q0"]);
    assert_eq!(harness.payloads(c), ["y"]);
    harness.unsubscribe(c, "in/+");
    assert_eq!(harness.got(c), ["UNSUBACK 0"]);
}

#[test]
fn a_client_id_in_a_mountpoint_is_not_replaced_again() {
    let mut harness = Harness::new(1, 1);
    harness.zone.mountpoint = Some("dev/%c/".to_owned());
    let victim = harness.connect(0, "c1", V5);
    let thief = harness.connect(0, "%u", ConnectOptions { username: Some("+"), ..V5 });
    harness.got(thief);
    harness.subscribe(thief, "#", 0);
    harness.publish(victim, "out", "secret", 0);
    harness.publish(thief, "out", "own", 0);
    assert_eq!(harness.payloads(thief), ["own"]);
}

#[test]
fn hostile_frames_are_counted_and_dropped() {
    let mut harness = Harness::new(2, 1);
    let m = &mut harness.machines[0];
    for bytes in [&[][..], &[1, 0], &[1; 40], b"\x01\0\0\0\0\0\0\0\0\0\0\0nonsense"] {
        m.shard.handle_forwarded(model::routing::routes::Destination::peer(1), bytes, &mut m.driver);
        m.shard.handle_handoff(model::routing::routes::Destination::peer(1), bytes, Now(0), &mut m.driver);
    }
    assert_eq!(m.shard.stats().frames_bad, 8);
}

#[test]
fn a_full_mailbox_drops_and_counts_its_oldest_messages() {
    let mut harness = Harness::new(1, 1);
    harness.zone.max_mqueue_len = Some(3);
    let c = harness.connect(0, "c", PERSISTENT);
    harness.got(c);
    harness.subscribe(c, "t", 1);
    harness.lose(c);
    let p = harness.connect(0, "p", V5);
    for n in 0..5 {
        harness.publish(p, "t", &format!("m{n}"), 1);
    }
    let stats = harness.machines[0].shard.stats();
    assert_eq!((stats.delivery_dropped_queue_full, stats.delivery_dropped), (2, 2));
    assert_eq!(harness.machines[0].shard.directory().client("c").unwrap().mqueue_dropped, 2);
    let c = harness.connect(0, "c", PERSISTENT);
    assert_eq!(harness.payloads(c), ["m2", "m3", "m4"]);
}

#[test]
fn the_window_limits_unacknowledged_messages_and_keeps_their_order() {
    let mut harness = Harness::new(1, 1);
    harness.zone.max_inflight = Some(2);
    let (p, c) = (harness.connect(0, "p", V5), harness.connect(0, "c", V5));
    harness.got(c);
    harness.subscribe(c, "t", 1);
    for n in 0..5 {
        harness.publish(p, "t", &format!("m{n}"), 1);
    }
    assert_eq!(harness.payloads(c), ["m0", "m1"]);
    harness.ack(c, 1);
    assert_eq!(harness.payloads(c), ["m2"]);
    harness.ack(c, 2);
    harness.ack(c, 3);
    assert_eq!(harness.payloads(c), ["m3", "m4"]);
}

#[test]
fn a_subscriber_in_a_crowd_gets_the_same_qos_0_message_as_alone() {
    let plain = SubscriptionOptions::default();
    let retaining = SubscriptionOptions { retain_as_published: true, ..plain };
    let received = |shard, (before, after): (usize, usize), (options, id, publishes)| {
        let mut harness = Harness::new(1, 2);
        let all = Vec::from_iter((0..=before + after).map(|n| harness.connect(0, &format!("s{n}"), V5)));
        for (n, conn) in all.iter().enumerate() {
            let (options, id) = if n == before { (options, id) } else { (plain, 0) };
            harness.subscribe_with(*conn, "t", options, id);
            harness.got(*conn);
        }
        let publisher = if publishes { all[before] } else { harness.connect(shard, "p", V5) };
        harness.publish_only(publisher, "t", "x", 0, true);
        harness.settle();
        let own = harness.got(all[before]);
        assert_eq!(Vec::from_iter(all.iter().flat_map(|conn| harness.payloads(*conn))), vec!["x"; before + after]);
        assert_eq!(harness.machines[0].shard.stats().messages_qos0_sent, (before + after + own.len()) as u64);
        own
    };
    let no_local = SubscriptionOptions { no_local: true, ..plain };
    for case in [(plain, 0, false), (plain, 7, false), (retaining, 0, false), (plain, 0, true), (no_local, 0, true)] {
        for (shard, place) in [(0, (0, 5)), (0, (3, 2)), (1, (3, 2)), (1, (5, 0))] {
            assert_eq!(received(shard, place, case), received(shard, (0, 0), case), "{case:?} {shard} {place:?}");
        }
    }
}
