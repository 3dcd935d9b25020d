//! A silent node: messages wait for it only while a session there can still need them, and never hold up the other nodes.

use model::DropReason;
use model::routing::routes::Change;
use mqtt::{Now, Reason};

use super::harness::{Conn, ConnectOptions, Harness, PERSISTENT, V5};
use crate::routing::group_backlog::BYTES_MAX;

const PATIENT: ConnectOptions<'static> = ConnectOptions { keep_alive: 0, ..PERSISTENT };

fn subscriber(harness: &mut Harness, at: usize, id: &str, filters: &[&str]) -> Conn {
    harness.wait(100);
    let c = harness.connect(at, id, PATIENT);
    harness.got(c);
    filters.iter().for_each(|filter| harness.subscribe(c, filter, 2));
    c
}

/// Three nodes. The client x has subscribed on node 0, which is silent, and the publisher is on node 2.
fn silent(filters: &[&str]) -> (Harness, Conn) {
    let mut harness = Harness::without_owner_checks(3);
    subscriber(&mut harness, 0, "x", filters);
    let p = harness.connect(2, "p", ConnectOptions { keep_alive: 0, ..V5 });
    harness.split(&[0, 1, 1]);
    harness.wait(100);
    (harness, p)
}

/// Publishes with QoS 1. Returns whether the message waits for the silent node.
fn waits(harness: &mut Harness, p: Conn, topic: &str, payload: &str) -> bool {
    let before = harness.late_forwards.len();
    harness.publish(p, topic, payload, 1);
    harness.late_forwards.len() > before
}

#[test]
fn no_message_waits_for_a_client_that_has_connected_elsewhere() {
    for at in [1, 2] {
        for how in ["subscribes again", "subscribes and goes", "starts clean", "starts clean and goes", "ends"] {
            let (mut harness, p) = silent(&["t"]);
            assert!(waits(&mut harness, p, "t", "x"));
            let new = match how {
                "starts clean" => harness.connect(at, "x", ConnectOptions { clean: true, ..PERSISTENT }),
                "starts clean and goes" => harness.connect(at, "x", V5),
                "ends" => harness.connect(at, "x", ConnectOptions { clean: false, ..V5 }),
                _ => subscriber(&mut harness, at, "x", &["t"]),
            };
            if how.ends_with("goes") || how == "ends" {
                harness.disconnect(new, Reason::Success);
            }
            assert!(!waits(&mut harness, p, "t", "x"), "{how} on node {at}");
        }
    }
}

#[test]
fn messages_still_wait_for_a_session_whose_id_another_user_may_have_taken() {
    for options in [V5, PATIENT] {
        let (mut harness, p) = silent(&["t"]);
        let settings = crate::Settings { session_owner: config::SessionOwner::Username, ..Default::default() };
        harness.machines.iter_mut().for_each(|m| m.shard.set_settings(settings.clone()));
        let other = harness.connect(1, "x", options);
        harness.got(other);
        harness.subscribe(other, "t", 1);
        harness.disconnect(other, Reason::Success);
        assert!(waits(&mut harness, p, "t", "x"));
    }
}

#[test]
fn a_client_that_changes_sides_gets_each_message_once_also_before_it_subscribes_again() {
    let (mut harness, p) = silent(&["t", "forgotten"]);
    harness.publish(p, "t", "before", 1);
    let new = subscriber(&mut harness, 1, "x", &[]);
    harness.publish(p, "t", "between", 1);
    harness.subscribe(new, "t", 1);
    harness.publish(p, "t", "after", 1);
    harness.publish(p, "forgotten", "other", 1);
    assert_eq!(harness.read_all(new), ["after"]);
    harness.heal(true);
    harness.wait(1_000);
    assert_eq!(harness.read_all(new), ["before", "between", "other"]);
}

#[test]
fn a_filter_that_a_moved_client_does_not_subscribe_again_queues_2_mib() {
    let (mut harness, p) = silent(&["t"]);
    subscriber(&mut harness, 1, "x", &["other"]);
    let payload = "x".repeat(128 << 10);
    assert_eq!((0..40).filter(|_| waits(&mut harness, p, "t", &payload)).count(), 16);
}

#[test]
fn messages_wait_for_the_other_sessions_with_the_filter_of_a_moved_client() {
    let mut harness = Harness::new(3, 1);
    let stays = subscriber(&mut harness, 0, "stays", &["t"]);
    let old = subscriber(&mut harness, 0, "x", &["t"]);
    harness.lose(old);
    let p = harness.connect(2, "p", V5);
    harness.split(&[0, 1, 1]);
    let new = subscriber(&mut harness, 1, "x", &["t"]);
    assert!(waits(&mut harness, p, "t", "both"));
    harness.heal(true);
    harness.wait(1_000);
    assert_eq!([stays, new].map(|c| harness.read_all(c)), [["both"], ["both"]]);
}

#[test]
fn no_message_waits_past_the_expiry_of_a_session_and_the_next_absence_begins_anew() {
    let mut harness = Harness::new(2, 1);
    let away = subscriber(&mut harness, 0, "away", &["away"]);
    subscriber(&mut harness, 0, "here", &["here"]);
    let p = harness.connect(1, "p", ConnectOptions { keep_alive: 0, ..V5 });
    harness.lose(away);
    harness.wait(600_000);
    harness.split(&[0, 1]);
    for (ms, expected) in [(399_000, [true, true]), (2_000, [false, true]), (600_000, [false, false])] {
        harness.wait(ms);
        assert_eq!(["away", "here"].map(|topic| waits(&mut harness, p, topic, "x")), expected);
    }
    harness.heal(true);
    harness.split(&[0, 1]);
    assert!(waits(&mut harness, p, "here", "x"));
}

#[test]
fn messages_of_a_group_without_a_reachable_member_go_to_the_first_one_that_appears() {
    for heir in ["x", "another"] {
        let (mut harness, p) = silent(&["$share/g/t"]);
        harness.publish(p, "t", "1", 1);
        harness.publish(p, "t", "2", 2);
        harness.wait(1_000);
        let new = subscriber(&mut harness, 1, heir, &["$share/g/t"]);
        harness.publish(p, "t", "3", 1);
        harness.wait(100);
        assert_eq!(harness.read_all(new), ["1", "2", "3"], "{heir}");
        assert!(harness.late_forwards.is_empty());
    }
}

#[test]
fn a_backlog_comes_in_portions_that_fit_the_queue_of_a_member_and_in_order() {
    for at in [1, 2] {
        let (mut harness, p) = silent(&["$share/g/t"]);
        (0..3_000).for_each(|n| harness.publish(p, "t", &n.to_string(), 1));
        harness.wait(100);
        let (heir, mut got) = (subscriber(&mut harness, at, "heir", &["$share/g/t"]), Vec::new());
        for n in 3_000..3_020 {
            harness.publish(p, "t", &n.to_string(), 1);
            harness.wait(50);
            got.extend(harness.read_all(heir));
        }
        assert!(got.into_iter().eq((0..3_020).map(|n| n.to_string())), "on node {at}");
    }
}

#[test]
fn qos_1_messages_picked_for_a_node_before_it_counts_as_silent_go_to_live_members() {
    let mut harness = Harness::new(2, 1);
    subscriber(&mut harness, 0, "x", &["$share/g/t"]);
    let p = harness.connect(1, "p", V5);
    (0..3).for_each(|qos| harness.publish_only(p, "t", &format!("q{qos}"), qos, false));
    let unacknowledged = std::mem::take(&mut harness.machines[1].driver.forwards);
    harness.split(&[0, 1]);
    let live = subscriber(&mut harness, 1, "live", &["$share/g/t"]);
    let m = &mut harness.machines[1];
    for (peer, frame) in unacknowledged {
        m.shard.redispatch_unacked_frame(peer, &frame, &mut m.driver);
    }
    harness.wait(100);
    assert_eq!(harness.read_all(live), ["q1"]);
}

#[test]
fn a_full_backlog_drops_the_oldest_messages_of_its_busiest_group_and_reports_the_node() {
    let (mut harness, p) = silent(&["$share/g/busy", "$share/g/quiet", "$share/g/never"]);
    harness.publish(p, "quiet", "q", 1);
    harness.publish(p, "never", "n", 1);
    for n in 0..6 {
        harness.publish(p, "busy", &n.to_string().repeat(BYTES_MAX / 4 - 1_000), 1);
    }
    let heir = subscriber(&mut harness, 2, "heir", &["$share/g/quiet"]);
    harness.wait(100);
    assert_eq!(harness.read_all(heir), ["q"]);
    let (destination, m) = (harness.destination(2, 0), &mut harness.machines[2]);
    assert_eq!(std::mem::take(&mut m.driver.dropped), [(destination, DropReason::NodeQueueFull, 1); 2]);
    m.driver.interest.apply(&Change::Forget { destination });
    m.shard.handle_peer_left(destination, Now(harness.now), &mut m.driver);
    harness.wait(100);
    assert_eq!(harness.machines[2].driver.dropped, [4, 1].map(|count| (destination, DropReason::NodeGone, count)));
}
