//! Tests of sessions that a node has again after its process has ended at once. The harness compares the session log with all
//! sessions after each step, in these tests and all others.

use std::sync::Arc;

use mqtt::Now;

use super::harness::*;
use crate::StoredSessions;

/// A new process, `secs` seconds later, with the sessions that the session log of the first machine describes.
pub(super) fn restart(old: &mut Harness, secs: u64) -> Harness {
    old.settle();
    let mut stored = StoredSessions::default();
    for entry in &old.machines[0].log {
        assert!(stored.apply(&entry.bytes));
    }
    let mut harness = Harness::new(1, 1);
    let m = &mut harness.machines[0];
    m.driver.epoch = old.machines[0].driver.epoch + secs * 1_000;
    for session in stored.into_sessions() {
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

#[test]
fn old_entries_are_needed_no_more_once_their_sessions_are_written_again() {
    let mut harness = Harness::new(1, 1);
    let p = harness.connect(0, "p", V5);
    let away = subscriber(&mut harness, "away", PERSISTENT, "kept", 1);
    harness.lose(away);
    harness.publish(p, "kept", "kept", 1);
    let c = subscriber(&mut harness, "c", PERSISTENT, "t", 1);
    let text = "x".repeat(1 << 20);
    for id in 1..=20 {
        harness.publish(p, "t", &text, 1);
        harness.got(c);
        harness.ack(c, id);
    }
    let first = harness.machines[0].log.last().unwrap().first_needed;
    let needed = &harness.machines[0].log[first as usize..];
    assert!(first > 0 && needed.iter().map(|entry| entry.bytes.len()).sum::<usize>() < 6 << 20);
    harness.machines[0].log.drain(..first as usize);
    let mut harness = restart(&mut harness, 1);
    let away = harness.connect(0, "away", PERSISTENT);
    assert_eq!(harness.payloads(away), ["kept"]);
}

#[test]
fn a_session_that_ends_while_old_ones_are_written_again_does_not_come_back() {
    let mut harness = Harness::new(1, 1);
    let p = harness.connect(0, "p", V5);
    let gone = subscriber(&mut harness, "gone", PERSISTENT, "u", 1);
    harness.lose(gone);
    let c = subscriber(&mut harness, "c", PERSISTENT, "t", 1);
    harness.publish(p, "t", &"x".repeat(2 << 20), 1);
    harness.got(c);
    harness.ack(c, 1);
    assert_eq!(harness.machines[0].log.last().unwrap().first_needed, 0);
    harness.connect(0, "gone", V5);
    assert!(harness.machines[0].log.last().unwrap().first_needed > 0);
    let harness = restart(&mut harness, 1);
    assert!(harness.machines[0].shard.directory().client("gone").is_none());
}

#[test]
fn sessions_with_long_filters_are_not_written_again_and_again() {
    let mut harness = Harness::new(1, 1);
    for n in 0..50 {
        let c = subscriber(&mut harness, &format!("c{n}"), PERSISTENT, &"f".repeat(60_000), 1);
        harness.lose(c);
    }
    let (p, c) = (harness.connect(0, "p", V5), subscriber(&mut harness, "c", PERSISTENT, "t", 1));
    let before = harness.machines[0].log.len();
    for id in 1..=20 {
        harness.publish(p, "t", "m", 1);
        harness.got(c);
        harness.ack(c, id);
    }
    let written: usize = harness.machines[0].log[before..].iter().map(|entry| entry.bytes.len()).sum();
    assert!(written < 60_000, "{written} bytes");
}
