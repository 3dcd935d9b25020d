//! Tests of the sessions that a node restores from a stored session log.

use std::sync::Arc;

use mqtt::Now;

use super::harness::*;

/// A new process, `secs` seconds later, with the sessions of the first machine.
pub(super) fn restart(old: &mut Harness, secs: u64) -> Harness {
    old.settle();
    let mut harness = Harness::new(1, 1);
    let m = &mut harness.machines[0];
    m.driver.epoch = old.machines[0].driver.epoch + secs * 1_000;
    for session in old.machines[0].shard.as_stored_sessions() {
        m.shard.restore_session(session, Arc::new(old.zone.clone()), Now(0), &mut m.driver);
    }
    harness.settle();
    harness
}

/// Connects a client and subscribes a filter.
fn subscriber(harness: &mut Harness, id: &str, options: ConnectOptions<'_>, filter: &str, qos: u8) -> Conn {
    let c = harness.connect(0, id, options);
    harness.got(c);
    harness.subscribe(c, filter, qos);
    c
}

#[test]
fn a_session_goes_on_after_the_end_of_its_node() {
    let mut harness = Harness::new(1, 1);
    harness.zone.max_inflight = Some(2);
    let p = harness.connect(0, "p", V5);
    let c = subscriber(&mut harness, "c", PERSISTENT, "a/#", 2);
    harness.subscribe(c, "gone", 1);
    harness.unsubscribe(c, "gone");
    for (topic, text, qos) in [("a/1", "1", 1), ("a/2", "2", 1), ("a/2", "3", 2), ("a/2", "4", 1)] {
        harness.publish(p, topic, text, qos);
    }
    harness.got(c);
    harness.ack(c, 1);
    assert_eq!(harness.got(c), ["PUBLISH a/2 3 q2"]);
    let mut harness = restart(&mut harness, 5);
    harness.zone.max_inflight = Some(2);
    let p = harness.connect(0, "p", V5);
    harness.publish(p, "a/3", "5", 1);
    harness.publish(p, "gone", "x", 1);
    let c = harness.connect(0, "c", PERSISTENT);
    let got = harness.got(c);
    assert!(got[0].starts_with("CONNACK") && got[0].contains("present"), "{got:?}");
    assert_eq!(got[1..], ["PUBLISH a/2 2 q1 dup", "PUBLISH a/2 3 q2 dup"]);
    harness.ack(c, 2);
    assert_eq!(harness.payloads(c), ["4"]);
    harness.ack(c, 4);
    assert_eq!(harness.payloads(c), ["5"]);
}

#[test]
fn a_message_that_the_client_has_received_does_not_come_again() {
    let mut harness = Harness::new(1, 1);
    let p = harness.connect(0, "p", V5);
    let c = subscriber(&mut harness, "c", PERSISTENT, "t", 2);
    harness.publish(p, "t", "once", 2);
    harness.got(c);
    harness.send(c, &[0x50, 2, 0, 1]);
    let mut harness = restart(&mut harness, 1);
    let c = harness.connect(0, "c", PERSISTENT);
    assert_eq!(harness.got(c)[1..], ["PUBREL 1 SUCCESS"]);
}

#[test]
fn a_restored_session_expires_and_its_will_is_published_as_if_the_node_had_run() {
    let mut harness = Harness::new(1, 1);
    let will = |delay| ConnectOptions { will: Some(("wills", "bye", delay)), ..PERSISTENT };
    for (id, delay, expiry) in [("late", 100, 1_000), ("over", 20, 30), ("clean", 0, 0)] {
        let c = harness.connect(0, id, ConnectOptions { expiry, ..will(delay) });
        harness.lose(c);
    }
    let mut harness = restart(&mut harness, 60);
    assert_eq!(harness.machines[0].shard.gauges().sessions, 2);
    let c = subscriber(&mut harness, "c", V5, "wills", 0);
    harness.wait(2_000);
    assert_eq!(harness.payloads(c), ["bye"]);
    assert_eq!(harness.machines[0].shard.gauges().sessions, 2, "one has expired, one client has come");
    harness.wait(37_000);
    assert_eq!(harness.payloads(c), [""; 0]);
    harness.wait(2_000);
    assert_eq!(harness.payloads(c), ["bye"]);
}
