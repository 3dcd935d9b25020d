//! Delayed messages: `$delayed/SECONDS/TOPIC`.

use model::delayed::due_time;
use mqtt::Version;

use super::harness::{Conn, ConnectOptions, Harness, V5};
use crate::Settings;

fn harness() -> (Harness, Conn, Conn) {
    let mut harness = Harness::with(1, 1, Settings { delayed: true, ..Settings::default() });
    let (p, all) = (harness.connect(0, "p", V5), harness.connect(0, "all", V5));
    harness.got(p);
    harness.got(all);
    harness.subscribe(all, "#", 1);
    (harness, p, all)
}

#[test]
fn a_delayed_message_is_acknowledged_when_it_is_on_disk_and_published_when_it_is_due() {
    let (mut harness, p, all) = harness();
    harness.publish_only(p, "$delayed/2/foo/bar", "x", 1, true);
    assert!(harness.got(p).is_empty());
    harness.settle();
    assert_eq!(harness.got(p), ["PUBACK 9 SUCCESS"]);
    assert!(harness.got(all).is_empty());

    let machine = &mut harness.machines[0];
    assert_eq!((machine.shard.stats().messages_delayed, machine.shard.stats().messages_retained), (1, 0));
    let (key, message) = machine.driver.delayed.remove(0);
    assert_eq!(due_time(key).0, machine.driver.epoch + 2000);
    assert_eq!(message.view().publisher, b"p");
    machine.shard.publish_local(&message.view(), &mut machine.driver);
    assert_eq!(harness.got(all), ["PUBLISH foo/bar x q1"]);
    assert_eq!(harness.machines[0].driver.retained.len(), 1);
}

#[test]
fn malformed_delays_and_messages_without_capacity_are_refused() {
    let (mut harness, p, all) = harness();
    let old = harness.connect(0, "old", ConnectOptions { version: Version::V311, ..V5 });
    harness.got(old);
    for topic in ["$delayed/x/t", "$delayed/2", "$delayed/2/", "$delayed/9999999999/t"] {
        harness.publish(p, topic, "x", 1);
        assert_eq!(harness.got(p), ["PUBACK 9 TOPIC_NAME_INVALID"], "{topic}");
    }
    // Before 5.0 a PUBACK has no reason code, so it would pass for an acceptance.
    harness.publish(old, "$delayed/x/t", "x", 1);
    assert!(harness.got(old).is_empty() && harness.closed(old).is_some());
    for answer in ["PUBACK 9 SUCCESS", "PUBACK 9 QUOTA_EXCEEDED"] {
        harness.machines[0].driver.delayed_max = 1;
        harness.publish(p, "$delayed/2/t", "x", 1);
        assert_eq!(harness.got(p), [answer]);
    }
    assert!(harness.got(all).is_empty());
    let stats = harness.machines[0].shard.stats();
    assert_eq!((stats.messages_dropped, stats.messages_delayed), (6, 1));
}

#[test]
fn a_will_can_be_delayed_too() {
    let (mut harness, ..) = harness();
    let c = harness.connect(0, "c", ConnectOptions { will: Some(("$delayed/5/gone", "c", 0)), ..V5 });
    harness.lose(c);
    let driver = &harness.machines[0].driver;
    let (key, message) = &driver.delayed[0];
    assert_eq!((due_time(*key).0, message.view().topic), (driver.epoch + 5000, "gone"));
}

#[test]
fn a_delayed_topic_is_a_plain_one_without_the_module_or_with_a_mountpoint() {
    let (mut harness, p, all) = harness();
    harness.machines[0].shard.set_settings(Settings::default());
    harness.subscribe(all, "$delayed/#", 0);
    harness.publish(p, "$delayed/x/t", "x", 0);
    assert_eq!(harness.got(all), ["PUBLISH $delayed/x/t x q0"]);

    harness.machines[0].shard.set_settings(Settings { delayed: true, ..Settings::default() });
    harness.zone.mountpoint = Some("m/".into());
    let mounted = harness.connect(0, "mounted", V5);
    harness.publish(mounted, "$delayed/2/t", "x", 0);
    assert_eq!(harness.got(all), ["PUBLISH m/$delayed/2/t x q0"]);
}
