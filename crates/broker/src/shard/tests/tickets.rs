//! Acknowledgements that wait for several holds.

use model::Destination;
use model::routing::routes::Change;
use mqtt::{Now, Reason, Version};
use replica::notice::{Notice, ReplicaMode};
use replica::{Notices, SessionGroup};

use super::harness::{Conn, ConnectOptions, Harness, PERSISTENT, V5};
use crate::{Completion, ConnectionEndCause, Ticket};

const OLD: ConnectOptions<'_> = ConnectOptions { version: Version::V311, ..PERSISTENT };

/// A publisher whose session is in memory. Retained messages wait for the disk, and those to `logged` for the Raft log.
fn publisher(options: ConnectOptions<'_>) -> (Harness, Conn) {
    let mut harness = Harness::without_owner_checks(1);
    let p = harness.connect(0, "p", options);
    harness.got(p);
    let m = &mut harness.machines[0];
    m.driver.disk = Completion::Later;
    m.shard.set_replica_mode(ReplicaMode::Ready);
    m.driver.interest.apply(&Change::Add { destination: Destination::LOG, filter: "logged".into() });
    (harness, p)
}

/// Publishes a retained message. Returns its ticket, with the hold of the disk.
fn retain(harness: &mut Harness, p: Conn, topic: &str, qos: u8) -> Ticket {
    harness.publish_only(p, topic, "x", qos, true);
    harness.machines[0].driver.stored.pop_front().unwrap()
}

fn release(harness: &mut Harness, ticket: Ticket, reason: Reason) {
    let m = &mut harness.machines[0];
    m.shard.on_hold_released(ticket, reason, Now(0), &mut m.driver);
}

fn confirm(harness: &mut Harness) {
    let m = &mut harness.machines[0];
    let batch = m.shard.take_batch(Now(0)).unwrap().number;
    m.shard.handle_notices(
        Notices::new(SessionGroup::UNDIVIDED, vec![Notice::Confirmed(batch)]),
        Now(0),
        &mut m.driver,
    );
}

fn miss_quorum(harness: &mut Harness) {
    let m = &mut harness.machines[0];
    m.shard.expire_session_waits(Now(1 << 40), &mut m.driver);
}

#[test]
fn an_acknowledgement_waits_for_disk_quorum_and_a_further_hold_in_any_order() {
    for quorum_at in 0..3 {
        let (mut harness, p) = publisher(V5);
        let ticket = retain(&mut harness, p, "logged", 1);
        harness.machines[0].shard.tickets().add_hold(Some(ticket));
        for step in 0..3 {
            assert!(harness.got(p).is_empty());
            if step == quorum_at { confirm(&mut harness) } else { release(&mut harness, ticket, Reason::Success) }
        }
        assert_eq!(harness.got(p), ["PUBACK 9 SUCCESS"]);
    }
}

#[test]
fn a_failed_hold_refuses_its_message_in_the_order_of_the_packets() {
    let (mut harness, p) = publisher(V5);
    let [first, second] = ["logged", "t"].map(|topic| retain(&mut harness, p, topic, 1));
    release(&mut harness, second, Reason::Success);
    release(&mut harness, first, Reason::QuotaExceeded);
    assert!(harness.got(p).is_empty());
    confirm(&mut harness);
    assert_eq!(harness.got(p), ["PUBACK 9 QUOTA_EXCEEDED", "PUBACK 9 NO_MATCHING_SUBSCRIBERS"]);
}

#[test]
fn a_failed_hold_disconnects_a_client_whose_acknowledgements_have_no_reason() {
    let (mut harness, p) = publisher(OLD);
    let ticket = retain(&mut harness, p, "t", 1);
    release(&mut harness, ticket, Reason::QuotaExceeded);
    assert!(harness.got(p).is_empty() && harness.closed(p).is_some());
}

#[test]
fn the_late_release_of_a_refused_message_acknowledges_no_other() {
    let (mut harness, p) = publisher(V5);
    let refused = retain(&mut harness, p, "logged", 1);
    miss_quorum(&mut harness);
    assert_eq!(harness.got(p), ["PUBACK 9 QUOTA_EXCEEDED"]);
    retain(&mut harness, p, "t", 1);
    release(&mut harness, refused, Reason::Success);
    assert!(harness.got(p).is_empty());
}

#[test]
fn the_ticket_of_a_qos_2_message_outlives_its_connection() {
    let (mut harness, p) = publisher(PERSISTENT);
    let ticket = retain(&mut harness, p, "logged", 2);
    confirm(&mut harness);
    let p = harness.connect(0, "p", PERSISTENT);
    harness.publish_only(p, "logged", "x", 2, true);
    assert_eq!(harness.got(p), ["CONNACK success present"]);
    release(&mut harness, ticket, Reason::Success);
    assert_eq!(harness.got(p), ["PUBREC 9 SUCCESS"]);
}

#[test]
fn a_qos_2_message_that_missed_its_quorum_is_new_to_the_next_connection() {
    let (mut harness, p) = publisher(OLD);
    harness.publish_only(p, "logged", "x", 2, false);
    miss_quorum(&mut harness);
    assert_eq!(harness.closed(p), Some(ConnectionEndCause::NoQuorum));
    let p = harness.connect(0, "p", OLD);
    harness.publish_only(p, "logged", "x", 2, false);
    assert_eq!(harness.got(p), ["CONNACK success present"]);
    confirm(&mut harness);
    assert_eq!(harness.got(p), ["PUBREC 9 SUCCESS"]);
}
