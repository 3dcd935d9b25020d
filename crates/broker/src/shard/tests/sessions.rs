use std::time::Duration;

use cluster::Stamp;
use config::QueueLimit;
use model::Destination;
use model::access::Verdict;
use model::access::rules::{ClientMatcher, Conditions, Operations, Rule, Rules, Topics};
use mqtt::packet::SubscriptionOptions;
use mqtt::{Now, Reason, Version};

use super::harness::{ConnectOptions, Harness, PERSISTENT, V5, q};
use crate::sessions::handoff::migration::HandoffMessage;
use crate::sessions::handoff::registry::AbsenceReason;
use crate::{Completion, ConnectionEndCause, RouteSyncScope};

const OLD: ConnectOptions<'static> = ConnectOptions { version: Version::V311, ..V5 };

#[test]
fn a_second_connection_takes_the_session_over_on_the_same_node() {
    let mut harness = Harness::new(1, 1);
    let first = harness.connect(0, "x", PERSISTENT);
    assert_eq!(harness.got(first), ["CONNACK success"]);
    harness.subscribe(first, "t", 1);
    let second = harness.connect(0, "x", PERSISTENT);
    assert_eq!(harness.got(first), ["DISCONNECT session_taken_over"]);
    assert_eq!(harness.closed(first), Some(ConnectionEndCause::TakenOver));
    assert_eq!(harness.got(second), ["CONNACK success present"]);
    harness.publish(second, "t", "mine", 1);
    assert_eq!(harness.payloads(second), ["mine"]);
    let third = harness.connect(0, "x", V5);
    assert_eq!(harness.closed(second), Some(ConnectionEndCause::Discarded));
    assert_eq!(harness.got(third), ["CONNACK success"]);
    harness.publish(third, "t", "gone", 0);
    assert!(harness.got(third).is_empty());
    assert_eq!(harness.machines[0].shard.gauges().connections, 1);
    assert_eq!(harness.machines[0].shard.gauges().sessions, 1);
}

#[test]
fn unacknowledged_messages_are_sent_again_before_queued_ones() {
    let mut harness = Harness::new(1, 1);
    let (p, c) = (harness.connect(0, "p", V5), harness.connect(0, "c", PERSISTENT));
    harness.got(c);
    harness.subscribe(c, "t", 1);
    harness.publish(p, "t", "first", 1);
    harness.lose(c);
    harness.publish(p, "t", "second", 1);
    let c = harness.connect(0, "c", PERSISTENT);
    let got = harness.got(c);
    assert_eq!(got, ["CONNACK success present", "PUBLISH t first q1 dup", "PUBLISH t second q1"]);
}

/// [MQTT-3.1.2-24]: the CONNACK or the SUBACK is larger than the client accepts.
#[test]
fn messages_are_kept_if_a_connection_ends_with_its_first_answer() {
    let mut harness = Harness::new(1, 1);
    // Without these limits a CONNACK takes five bytes.
    (harness.zone.max_packet_size, harness.zone.max_awaiting_rel, harness.zone.max_topic_alias) = (None, None, 0);
    let (p, c) = (harness.connect(0, "p", V5), harness.connect(0, "c", PERSISTENT));
    harness.got(c);
    harness.subscribe(c, "t", 1);
    harness.publish(p, "t", "sent", 1);
    harness.lose(c);
    harness.publish(p, "t", "waits", 1);
    let deaf = harness.connect(0, "c", ConnectOptions { packet_max: 4, ..PERSISTENT });
    assert_eq!(harness.closed(deaf), Some(ConnectionEndCause::Refused(Reason::PacketTooLarge)));
    assert!(harness.got(deaf).is_empty());
    let c = harness.connect(0, "c", PERSISTENT);
    let got = harness.got(c);
    assert_eq!(got, ["CONNACK success present", "PUBLISH t sent q1 dup", "PUBLISH t waits q1"]);

    harness.publish_only(p, "kept", "retained", 1, true);
    let short = harness.connect(0, "d", ConnectOptions { packet_max: 5, ..PERSISTENT });
    assert_eq!(harness.got(short), ["CONNACK success"]);
    harness.subscribe_with(short, "kept", Default::default(), 0);
    assert_eq!(harness.closed(short), Some(ConnectionEndCause::Refused(Reason::PacketTooLarge)));
    let d = harness.connect(0, "d", PERSISTENT);
    assert_eq!(harness.got(d), ["CONNACK success present", "PUBLISH kept retained q0 retain"]);
}

/// [MQTT-3.1.2-24]
#[test]
fn a_suback_that_is_too_large_ends_the_connection_and_a_session_without_expiry() {
    let mut harness = Harness::new(1, 1);
    (harness.zone.max_packet_size, harness.zone.max_awaiting_rel, harness.zone.max_topic_alias) = (None, None, 0);
    for routes in [Completion::Over, Completion::Later] {
        harness.machines[0].driver.routes = routes;
        let c = harness.connect(0, "c", ConnectOptions { packet_max: 5, ..V5 });
        harness.subscribe_with(c, "t", Default::default(), 0);
        assert_eq!(harness.closed(c), Some(ConnectionEndCause::Refused(Reason::PacketTooLarge)));
        assert_eq!(harness.machines[0].shard.gauges().sessions, 0);
    }
}

/// [MQTT-3.1.2-24]
#[test]
fn a_node_that_waits_for_a_session_is_answered_if_the_session_ends_with_its_connack() {
    let mut harness = Harness::new(3, 1);
    let before = harness.connect(2, "x", PERSISTENT);
    harness.lose(before);
    harness.connect_only(0, "x", PERSISTENT);
    let ask = HandoffMessage::Ask { discard: false, stamp: Stamp { time: u64::MAX, node: 1 }, claimant: &[] };
    let m = &mut harness.machines[0];
    m.shard.handle_handoff(Destination::peer(1), &ask.encode("x", 77), Now(harness.now), &mut m.driver);
    // The CONNACK is too large for this client, and its session ends with the connection.
    let deaf = harness.connect_only(0, "x", ConnectOptions { clean: false, packet_max: 4, ..V5 });
    harness.settle();
    assert_eq!(harness.closed(deaf), Some(ConnectionEndCause::Refused(Reason::PacketTooLarge)));
    assert_eq!(harness.machines[0].shard.gauges().sessions, 0);
}

/// [MQTT-3.1.2-23] [MQTT-4.1.0-2], [MQTT-4.1.0-1] (3.1.1) [MQTT-4.1.0-2] (3.1.1)
#[test]
fn a_session_ends_with_its_connection_or_when_it_expires() {
    let mut harness = Harness::new(2, 1);
    let c = harness.connect(0, "c", PERSISTENT);
    harness.subscribe_with(c, "t", Default::default(), 0);
    harness.lose(c);
    harness.wait(999_000);
    assert_eq!(harness.machines[0].shard.gauges().sessions, 1);
    harness.wait(1001);
    assert_eq!(harness.machines[0].shard.gauges().sessions, 0);
    assert!(harness.machines[1].driver.interest.is_empty(), "the routes are removed");
    let clean = harness.connect(0, "d", OLD);
    harness.lose(clean);
    assert_eq!(harness.machines[0].shard.gauges().sessions, 0);
    // In 3.x the zone sets the session expiry.
    let kept = harness.connect(0, "e", ConnectOptions { clean: false, ..OLD });
    harness.lose(kept);
    harness.wait(7_199_000);
    assert_eq!(harness.machines[0].shard.gauges().sessions, 1);
    harness.wait(1_001);
    assert_eq!(harness.machines[0].shard.gauges().sessions, 0);
    assert_eq!(harness.machines[0].shard.stats().session_terminated, 3);
}

#[test]
fn neither_connect_nor_disconnect_prolongs_a_session_beyond_the_limit_of_its_zone() {
    let mut harness = Harness::new(1, 1);
    harness.zone.max_session_expiry_interval = Some(std::time::Duration::from_secs(60));
    let lost = harness.connect(0, "c", PERSISTENT);
    harness.lose(lost);
    let leaving = harness.connect(0, "d", PERSISTENT);
    // A DISCONNECT with a session expiry interval of 65,536 seconds.
    harness.send(leaving, &[0xE0, 7, 0, 5, 0x11, 0, 1, 0, 0]);
    harness.settle();
    harness.wait(59_000);
    assert_eq!(harness.machines[0].shard.gauges().sessions, 2);
    harness.wait(1_001);
    assert_eq!(harness.machines[0].shard.gauges().sessions, 0);
}

#[test]
fn a_silent_client_is_disconnected_after_its_keep_alive() {
    let mut harness = Harness::new(1, 1);
    let c = harness.connect(0, "c", ConnectOptions { keep_alive: 10, ..V5 });
    harness.wait(10_000);
    harness.publish(c, "t", "alive", 0);
    harness.wait(14_999);
    assert_eq!(harness.closed(c), None);
    harness.wait(2);
    assert_eq!(harness.closed(c), Some(ConnectionEndCause::KeepAlive));
}

/// [MQTT-3.1.2-22]: packets of the client may wait to be read, so that its silence does not count.
#[test]
fn the_keep_alive_pauses_while_the_client_is_not_read() {
    let mut harness = Harness::new(1, 1);
    let c = harness.connect(0, "c", ConnectOptions { keep_alive: 10, ..V5 });
    let silent = harness.connect(0, "silent", ConnectOptions { keep_alive: 10, ..V5 });
    harness.machines[0].driver.unread.push(c.conn);
    harness.wait(100_000);
    assert_eq!((harness.closed(c), harness.closed(silent)), (None, Some(ConnectionEndCause::KeepAlive)));
    harness.machines[0].driver.unread.clear();
    harness.publish(c, "t", "was said meanwhile", 0);
    harness.wait(14_999);
    assert_eq!(harness.closed(c), None);
    harness.wait(2);
    assert_eq!(harness.closed(c), Some(ConnectionEndCause::KeepAlive));
}

#[test]
fn a_will_is_published_when_a_connection_is_lost_but_not_after_disconnect() {
    let mut harness = Harness::new(2, 1);
    let watch = harness.connect(1, "w", V5);
    harness.got(watch);
    harness.subscribe(watch, "will", 0);
    let options = ConnectOptions { will: Some(("will", "lost", 0)), ..V5 };
    let c = harness.connect(0, "c", options);
    harness.disconnect(c, Reason::Success);
    assert!(harness.payloads(watch).is_empty());
    let c = harness.connect(0, "c", options);
    harness.disconnect(c, Reason::DisconnectWithWill);
    assert_eq!(harness.payloads(watch), ["lost"]);
    let c = harness.connect(0, "c", options);
    harness.lose(c);
    assert_eq!(harness.payloads(watch), ["lost"]);
}

/// [MQTT-3.1.3-9]
#[test]
fn a_will_waits_for_its_delay_and_is_cancelled_if_the_client_returns() {
    let mut harness = Harness::new(1, 1);
    let watch = harness.connect(0, "w", V5);
    harness.got(watch);
    harness.subscribe(watch, "will", 0);
    let options = ConnectOptions { will: Some(("will", "lost", 10)), keep_alive: 0, ..PERSISTENT };
    let c = harness.connect(0, "c", options);
    harness.lose(c);
    harness.wait(9_000);
    let c = harness.connect(0, "c", ConnectOptions { will: None, ..options });
    harness.wait(20_000);
    assert!(harness.payloads(watch).is_empty());
    harness.disconnect(c, Reason::Success);
    let c = harness.connect(0, "c", options);
    harness.lose(c);
    harness.wait(9_999);
    assert!(harness.payloads(watch).is_empty());
    harness.wait(1);
    assert_eq!(harness.payloads(watch), ["lost"]);
    // If the session ends before the delay, its will is published at its end. [MQTT-3.1.2-8]
    let c = harness.connect(0, "d", ConnectOptions { expiry: 5, ..options });
    harness.lose(c);
    harness.wait(5_000);
    assert_eq!(harness.payloads(watch), ["lost"]);
    assert_eq!(harness.machines[0].shard.directory().client("d"), None);
}

#[test]
fn a_session_moves_to_another_node_with_window_and_queue_in_order() {
    let mut harness = Harness::new(3, 1);
    harness.zone.max_inflight = Some(2);
    let p = harness.connect(2, "p", V5);
    let old = harness.connect(0, "x", PERSISTENT);
    harness.got(old);
    harness.subscribe(old, "t", 1);
    for n in 0..5 {
        harness.publish(p, "t", &format!("m{n}"), 1);
    }
    assert_eq!(harness.payloads(old), ["m0", "m1"]);
    let new = harness.connect(1, "x", PERSISTENT);
    assert_eq!(harness.got(old), ["DISCONNECT session_taken_over"]);
    assert_eq!(harness.closed(old), Some(ConnectionEndCause::TakenOver));
    assert_eq!(harness.got(new), ["CONNACK success present", "PUBLISH t m0 q1 dup", "PUBLISH t m1 q1 dup"]);
    // The old node still has its routes: both nodes get this message.
    harness.publish(p, "t", "m5", 1);
    harness.wait(1_000);
    assert_eq!(harness.machines[0].shard.gauges().sessions, 0);
    harness.publish(p, "t", "m6", 1);
    for id in 1..=5 {
        harness.ack(new, id);
    }
    assert_eq!(harness.payloads(new), ["m2", "m3", "m4", "m5", "m6"]);
    assert_eq!(harness.machines[0].shard.directory().client("x"), None);
    assert_eq!(harness.machines[1].shard.stats().frames_bad, 0);
}

#[test]
fn late_messages_of_the_old_node_go_before_those_of_the_new_one() {
    let mut harness = Harness::new(3, 1);
    let p = harness.connect(2, "p", V5);
    let old = harness.connect(0, "x", PERSISTENT);
    harness.got(old);
    harness.subscribe(old, "t", 1);
    let new = harness.connect_only(1, "x", PERSISTENT);
    // The publisher's node learns of the new routes only after its first message.
    for _ in 0..2 {
        harness.step_without_routes();
    }
    harness.publish_only(p, "t", "only-old", 1, false);
    harness.step_without_routes();
    harness.spread_routes();
    harness.publish_only(p, "t", "both", 1, false);
    harness.step_without_routes();
    harness.settle();
    assert_eq!(harness.got(new), ["CONNACK success present"], "the new node holds its messages back");
    harness.wait(200);
    assert_eq!(harness.payloads(new), ["only-old", "both"]);
}

#[test]
fn a_message_from_the_old_node_does_not_come_again_over_a_slower_link() {
    let mut harness = Harness::new(3, 1);
    let (p, old) = (harness.connect(2, "p", V5), harness.connect(0, "x", PERSISTENT));
    harness.got(old);
    harness.subscribe(old, "t", 1);
    let new = harness.connect(1, "x", PERSISTENT);
    harness.got(new);
    harness.publish_only(p, "t", "both", 1, false);
    let slow = harness.destination(2, 1);
    let forwards = &mut harness.machines[2].driver.forwards;
    let at = forwards.iter().position(|(destination, _)| *destination == slow).expect("both nodes get the message");
    let late = forwards.remove(at).expect("it is there");
    harness.step_without_routes();
    harness.wait(1_000);
    assert_eq!(harness.payloads(new), ["both"]);
    harness.machines[2].driver.forwards.push_back(late);
    harness.publish(p, "t", "next", 1);
    assert_eq!(harness.payloads(new), ["next"]);
}

#[test]
fn a_session_that_ends_right_after_its_handoff_ends_on_both_nodes() {
    for returns_after in [0, 50, 1_500] {
        for at in [0, 1] {
            let mut harness = Harness::new(2, 1);
            let old = harness.connect(0, "x", PERSISTENT);
            harness.got(old);
            harness.subscribe(old, "t", 1);
            let moved = harness.connect(1, "x", ConnectOptions { expiry: 0, ..PERSISTENT });
            assert_eq!(harness.got(moved), ["CONNACK success present"]);
            harness.lose(moved);
            harness.wait(returns_after);
            let back = harness.connect(at, "x", PERSISTENT);
            harness.wait(2_000);
            assert_eq!(harness.got(back), ["CONNACK success"], "at {at} after {returns_after} ms");
        }
    }
}

#[test]
fn an_overfull_session_that_moves_causes_no_endless_loop() {
    let mut harness = Harness::new(2, 1);
    harness.zone.max_inflight = Some(1);
    harness.zone.force_shutdown_policy = QueueLimit { messages: Some(2), bytes: Some(1 << 20) };
    let (p, old) = (harness.connect(0, "p", V5), harness.connect(0, "x", PERSISTENT));
    harness.got(old);
    harness.subscribe(old, "t", 1);
    harness.connect_only(1, "x", PERSISTENT);
    for n in 0..5 {
        harness.publish_only(p, "t", &n.to_string(), 1, false);
    }
    harness.settle();
    harness.wait(40_000);
    assert_eq!(harness.machines[0].shard.gauges().sessions, 1, "the session is on one node only");
}

#[test]
fn the_acl_cache_ends_with_its_connection() {
    let mut harness = Harness::new(1, 1);
    let c = harness.connect(0, "x", PERSISTENT);
    harness.machines[0].shard.clients[0].acl_cache = Some(Box::default());
    harness.lose(c);
    assert!(harness.machines[0].shard.clients[0].acl_cache.is_none());
}

#[test]
fn clients_that_connect_and_disconnect_leave_no_timers_behind() {
    let mut harness = Harness::new(1, 1);
    for _ in 0..3_000 {
        let c = harness.connect(0, "x", PERSISTENT);
        harness.lose(c);
        harness.wait(1);
    }
    assert!(
        harness.machines[0].shard.clients.timer_count() < 1_100,
        "{}",
        harness.machines[0].shard.clients.timer_count()
    );
}

#[test]
fn qos_0_messages_wait_for_a_connected_client_even_if_the_zone_stores_none() {
    let mut harness = Harness::new(3, 1);
    harness.zone.mqueue_store_qos0 = false;
    let (p, old) = (harness.connect(2, "p", V5), harness.connect(0, "x", PERSISTENT));
    harness.got(old);
    harness.subscribe(old, "t", 0);
    // The new node holds messages back while the session arrives.
    let new = harness.connect(1, "x", PERSISTENT);
    harness.got(new);
    harness.publish_only(p, "t", "held", 0, false);
    harness.step_without_routes();
    harness.wait(1_000);
    assert_eq!(harness.payloads(new), ["held"]);
    harness.lose(new);
    harness.publish(p, "t", "away", 0);
    let new = harness.connect(1, "x", PERSISTENT);
    assert_eq!(harness.got(new), ["CONNACK success present"]);
}

#[test]
fn a_clean_start_ends_the_session_on_the_other_node() {
    let mut harness = Harness::new(2, 1);
    let old = harness.connect(0, "x", PERSISTENT);
    harness.got(old);
    harness.subscribe(old, "t", 1);
    let new = harness.connect(1, "x", V5);
    assert_eq!(harness.got(old), ["DISCONNECT session_taken_over"]);
    assert_eq!(harness.got(new), ["CONNACK success"]);
    assert_eq!(harness.machines[0].shard.gauges().sessions, 0);
    assert!(harness.machines[1].driver.paused.is_empty());
}

#[test]
fn the_last_of_several_connections_decides_whether_the_session_goes_on() {
    let mut harness = Harness::new(2, 1);
    let old = harness.connect(0, "x", PERSISTENT);
    harness.got(old);
    harness.subscribe(old, "t", 1);
    let (first, second) = (harness.connect_only(1, "x", PERSISTENT), harness.connect_only(1, "x", V5));
    harness.settle();
    assert_eq!(harness.got(first), ["CONNACK unspecified_error"]);
    assert_eq!(harness.got(second), ["CONNACK success"]);
    harness.wait(1000);
    assert_eq!(harness.machines[0].shard.gauges().sessions, 0);
    harness.publish(second, "t", "x", 0);
    assert!(harness.payloads(second).is_empty());
    assert_eq!((harness.closed(second), &harness.machines[1].driver.paused), (None, &vec![]));
}

#[test]
fn a_client_that_returns_to_the_old_node_during_a_handoff_gets_its_session_back() {
    let mut harness = Harness::new(2, 1);
    let old = harness.connect(0, "x", PERSISTENT);
    harness.got(old);
    harness.subscribe(old, "t", 1);
    let away = harness.connect(1, "x", PERSISTENT);
    // The session has not settled on the other node yet.
    let back = harness.connect_only(0, "x", PERSISTENT);
    harness.wait(1000);
    assert_eq!(harness.closed(away), Some(ConnectionEndCause::TakenOver));
    assert_eq!(harness.got(back), ["CONNACK success present"]);
    harness.publish(back, "t", "here", 1);
    assert_eq!(harness.payloads(back), ["here"]);
    assert_eq!(harness.machines[1].shard.gauges().sessions, 0);
}

#[test]
fn the_old_node_forgets_a_session_that_ends_during_its_handoff() {
    let mut harness = Harness::without_owner_checks(2);
    let old = harness.connect(0, "x", PERSISTENT);
    harness.got(old);
    harness.subscribe(old, "t", 1);
    // A new session replaces this one before other nodes know its routes.
    let moved = harness.connect_only(1, "x", PERSISTENT);
    for _ in 0..2 {
        harness.step_without_routes();
    }
    assert_eq!(harness.got(moved), ["CONNACK success present"]);
    let fresh = harness.connect_only(1, "x", V5);
    for _ in 0..3 {
        harness.step_without_routes();
    }
    assert_eq!(harness.got(fresh), ["CONNACK success"]);
    let back = harness.connect_only(0, "x", PERSISTENT);
    harness.wait(1000);
    assert_eq!(harness.got(back), ["CONNACK success"]);
}

#[test]
fn a_session_that_moves_many_times_loses_no_message() {
    let mut harness = Harness::new(3, 2);
    let p = harness.connect(0, "p0", V5);
    let mut c = harness.connect(0, "x0", PERSISTENT);
    harness.got(c);
    harness.subscribe(c, "t/#", 1);
    let (mut expected, mut got) = (Vec::new(), Vec::new());
    for round in 0..20 {
        for n in 0..3 {
            harness.publish(p, "t/1", &format!("r{round}n{n}"), 0);
            expected.push(format!("r{round}n{n}"));
        }
        got.extend(harness.payloads(c));
        c = harness.connect([2, 4, 0][round % 3], "x0", PERSISTENT);
        if round % 2 == 0 {
            harness.wait(300);
        }
    }
    harness.wait(1000);
    got.extend(harness.payloads(c));
    assert_eq!(got, expected);
}

#[test]
fn a_new_session_begins_at_once_if_the_old_node_is_lost() {
    let mut harness = Harness::new(2, 1);
    let _old = harness.connect(0, "x", PERSISTENT);
    harness.machines[0].up = false;
    let new = harness.connect(1, "x", PERSISTENT);
    assert!(harness.got(new).is_empty());
    assert_eq!(harness.machines[1].driver.paused, [new.conn]);
    let m = &mut harness.machines[1];
    m.shard.handle_peer_down(Destination::peer(0), AbsenceReason::OutOfReach, Now(0), &mut m.driver);
    assert_eq!(harness.got(new), ["CONNACK success"]);
}

/// [MQTT-3.1.4-2], [MQTT-4.8.0-2] (3.1.1)
#[test]
fn a_connection_is_refused_if_the_old_node_does_not_answer_in_time() {
    for options in [PERSISTENT, ConnectOptions { clean: false, ..OLD }] {
        let mut harness = Harness::new(2, 1);
        let _old = harness.connect(0, "x", options);
        harness.machines[0].up = false;
        let new = harness.connect(1, "x", options);
        harness.wait(15_000);
        assert_eq!(harness.got(new), ["CONNACK server_unavailable"]);
        assert_eq!(harness.closed(new), Some(ConnectionEndCause::Refused(Reason::ServerUnavailable)));
        assert_eq!(harness.machines[1].shard.gauges().sessions, 0);
    }
}

#[test]
fn a_session_stays_if_its_new_node_is_lost_before_it_has_settled() {
    let mut harness = Harness::new(2, 1);
    let old = harness.connect(0, "x", PERSISTENT);
    harness.got(old);
    harness.subscribe(old, "t", 1);
    let _new = harness.connect_only(1, "x", PERSISTENT);
    harness.step_without_routes();
    harness.machines[1].up = false;
    let m = &mut harness.machines[0];
    m.shard.handle_peer_down(Destination::peer(1), AbsenceReason::OutOfReach, Now(0), &mut m.driver);
    let back = harness.connect(0, "x", PERSISTENT);
    assert_eq!(harness.got(back), ["CONNACK success present"]);
    harness.publish(back, "t", "still", 1);
    assert_eq!(harness.payloads(back), ["still"]);
}

#[test]
fn the_older_of_two_connections_ends_after_a_network_split() {
    let mut harness = Harness::new(2, 1);
    harness.cut = true;
    let older = harness.connect(0, "x", PERSISTENT);
    harness.machines[1].driver.stamps = 100;
    let newer = harness.connect(1, "x", PERSISTENT);
    assert_eq!(
        (harness.got(older), harness.got(newer)),
        (vec!["CONNACK success".to_owned()], vec!["CONNACK success".to_owned()])
    );
    harness.cut = false;
    harness.settle();
    assert_eq!((harness.closed(older), harness.closed(newer)), (Some(ConnectionEndCause::TakenOver), None));
    harness.wait(60_000);
    assert_eq!(harness.machines[0].shard.gauges().sessions, 0);
    assert_eq!(harness.machines[1].shard.gauges().sessions, 1);
}

#[test]
fn the_claims_of_a_peer_count_again_when_it_is_back() {
    let mut harness = Harness::new(2, 1);
    harness.machines[1].driver.stamps = 100;
    let newer = harness.connect(1, "x", PERSISTENT);
    let m = &mut harness.machines[0];
    m.shard.handle_peer_down(Destination::peer(1), AbsenceReason::OutOfReach, Now(0), &mut m.driver);
    harness.cut = true;
    let older = harness.connect(0, "x", PERSISTENT);
    assert_eq!(harness.got(older), ["CONNACK success"]);
    let m = &mut harness.machines[0];
    m.shard.handle_peer_back(Destination::peer(1), 0, Now(0), &mut m.driver);
    assert_eq!((harness.closed(older), harness.closed(newer)), (Some(ConnectionEndCause::TakenOver), None));
}

#[test]
fn a_client_that_returns_to_a_node_with_an_older_session_of_it_gets_its_last_one() {
    let mut harness = Harness::new(2, 1);
    harness.cut = true;
    let older = harness.connect(0, "x", PERSISTENT);
    harness.machines[1].driver.stamps = 100;
    let newer = harness.connect(1, "x", PERSISTENT);
    assert_eq!(
        (harness.got(older), harness.got(newer)),
        (vec!["CONNACK success".into()], vec!["CONNACK success".into()])
    );
    harness.subscribe(newer, "t", 1);
    harness.cut = false;
    harness.settle();
    assert_eq!((harness.closed(older), harness.closed(newer)), (Some(ConnectionEndCause::TakenOver), None));
    let back = harness.connect(0, "x", PERSISTENT);
    assert_eq!(harness.got(back), ["CONNACK success present"]);
    let publisher = harness.connect(1, "p", V5);
    harness.publish(publisher, "t", "kept", 1);
    harness.wait(1_000);
    assert_eq!(harness.payloads(back), ["kept"]);
}

#[test]
fn an_operator_can_list_subscribe_and_end_clients() {
    let mut harness = Harness::new(1, 1);
    let c = harness.connect(0, "c", PERSISTENT);
    harness.got(c);
    harness.subscribe(c, "$share/g/t", 1);
    let m = &mut harness.machines[0];
    assert!(m.shard.subscribe_for_client("c", "a/#", at_least_once(), &mut m.driver));
    assert!(!m.shard.subscribe_for_client("nobody", "a/#", at_least_once(), &mut m.driver));
    let filters: Vec<_> = m
        .shard
        .directory()
        .client_subscriptions("c", m.shard.subscriptions())
        .unwrap()
        .into_iter()
        .map(|s| s.filter)
        .collect();
    assert_eq!(filters, ["$share/g/t", "a/#"]);
    let info = m.shard.directory().client("c").unwrap();
    assert_eq!((info.subscriptions, info.connected, info.expiry_interval), (2, true, 1000));
    assert!(m.shard.unsubscribe_for_client("c", "a/#", &mut m.driver));
    assert!(m.shard.kick("c", Now(0), &mut m.driver) && !m.shard.kick("c", Now(0), &mut m.driver));
    assert_eq!(harness.got(c), ["DISCONNECT administrative_action"]);
    assert_eq!(harness.machines[0].shard.gauges().sessions, 0);
}

#[test]
fn all_clients_are_told_when_the_node_stops_or_joins() {
    let mut harness = Harness::new(1, 1);
    let (c, d) = (harness.connect(0, "c", PERSISTENT), harness.connect(0, "d", OLD));
    harness.got(c);
    harness.got(d);
    let m = &mut harness.machines[0];
    m.shard.drain(Now(0), &mut m.driver);
    assert_eq!(m.shard.gauges().connections, 0);
    assert_eq!(harness.got(c), ["DISCONNECT server_shutting_down"]);
    assert!(harness.got(d).is_empty() && harness.closed(d) == Some(ConnectionEndCause::Stopping));
    let m = &mut harness.machines[0];
    m.shard.wipe(Now(0), &mut m.driver);
    assert_eq!(m.shard.gauges().sessions, 0);
    assert!(m.driver.tickets.iter().all(|(e, _)| *e == RouteSyncScope::Node));
}

#[test]
fn a_ban_also_ends_a_client_that_waits_for_its_session() {
    let mut harness = Harness::new(2, 1);
    let _old = harness.connect(0, "x", PERSISTENT);
    let other = harness.connect(1, "y", PERSISTENT);
    harness.machines[0].up = false;
    let waits = harness.connect(1, "x", PERSISTENT);
    harness.got(other);
    let m = &mut harness.machines[1];
    for id in m.shard.refuse_banned_clients(None, |client| ["x", "y"].contains(&client.client_id), &mut m.driver) {
        m.shard.kick(&id, Now(0), &mut m.driver);
    }
    assert_eq!(harness.got(waits), ["CONNACK banned"]);
    assert_eq!(harness.closed(waits), Some(ConnectionEndCause::Refused(Reason::Banned)));
    assert_eq!(harness.got(other), ["DISCONNECT administrative_action"]);
}

#[test]
fn a_ban_applies_to_the_user_name_of_a_waiting_client_unless_its_zone_has_no_bans() {
    let mut harness = Harness::new(2, 1);
    harness.connect(0, "x", PERSISTENT);
    harness.machines[0].up = false;
    let joe = ConnectOptions { username: Some("joe"), ..PERSISTENT };
    let waits = harness.connect(1, "x", joe);
    harness.zone.enable_ban = false;
    let stays = harness.connect(1, "y", joe);
    let m = &mut harness.machines[1];
    for id in m.shard.refuse_banned_clients(None, |client| client.username == Some("joe"), &mut m.driver) {
        m.shard.kick(&id, Now(0), &mut m.driver);
    }
    assert_eq!(harness.got(waits), ["CONNACK banned"]);
    assert_eq!(harness.closed(stays), None);
}

#[test]
fn the_client_with_the_most_kept_bytes_is_evicted_first() {
    let mut harness = Harness::new(1, 1);
    let (less, more) = (harness.connect(0, "less", PERSISTENT), harness.connect(0, "more", PERSISTENT));
    let publisher = harness.connect(0, "p", OLD);
    for c in [less, more] {
        harness.got(c);
        harness.subscribe(c, "t", 1);
        harness.lose(c);
    }
    let m = &mut harness.machines[0];
    assert!(m.shard.subscribe_for_client("more", "u", at_least_once(), &mut m.driver));
    harness.publish(publisher, "t", "12345", 1);
    harness.publish(publisher, "u", "12345", 1);
    let m = &mut harness.machines[0];
    let greediest: Vec<_> =
        m.shard.directory().top_memory_users(9, |_| 0).0.into_iter().map(|(id, _)| id.to_string()).collect();
    assert_eq!(greediest, ["more", "less"]);
    m.shard.evict(crate::Victim::Client("more"), Now(0), &mut m.driver);
    assert!(m.shard.directory().client("more").is_none() && m.shard.stats().overload_clients == 1);
}

/// Until PUBREL the same packet identifier means the same message [MQTT-4.3.3-10], but no longer than `await_rel_timeout`. That
/// also holds without a keep-alive.
#[test]
fn a_qos_2_message_is_given_up_if_its_pubrel_does_not_come_in_time() {
    let mut harness = Harness::new(1, 1);
    harness.zone.await_rel_timeout = Some(Duration::from_secs(3));
    let c = harness.connect(0, "c", ConnectOptions { keep_alive: 0, ..V5 });
    harness.got(c);
    harness.subscribe(c, "t", 0);
    for payload in ["first", "the same"] {
        harness.publish(c, "t", payload, 2);
        harness.wait(2_000);
    }
    assert_eq!(harness.machines[0].shard.directory().client("c").map(|c| c.awaiting_rel), Some(0));
    assert_eq!(harness.machines[0].shard.stats().messages_dropped_await_pubrel_timeout, 1);
    harness.publish(c, "t", "another", 2);
    assert_eq!(harness.payloads(c), ["first", "another"]);
}

#[test]
fn by_default_a_repeated_qos_2_message_is_known_after_any_time() {
    let mut harness = Harness::new(1, 1);
    let c = harness.connect(0, "c", ConnectOptions { keep_alive: 0, ..V5 });
    harness.got(c);
    harness.subscribe(c, "t", 0);
    for _ in 0..2 {
        harness.publish(c, "t", "once", 2);
        harness.wait(400_000);
    }
    assert_eq!(harness.payloads(c), ["once"]);
}

/// The disk may be slow, and the client may repeat its message meanwhile.
#[test]
fn a_repeated_retained_qos_2_message_is_answered_when_it_is_on_disk() {
    let mut harness = Harness::new(1, 1);
    harness.machines[0].driver.disk = Completion::Later;
    let mut c = harness.connect(0, "c", PERSISTENT);
    harness.publish_only(c, "t", "x", 2, true);
    let on_its_way = std::mem::take(&mut harness.machines[0].driver.stored);
    assert_eq!(on_its_way.len(), 1);
    for _ in 0..2 {
        harness.lose(c);
        c = harness.connect(0, "c", PERSISTENT);
        harness.publish_only(c, "t", "x", 2, true);
        harness.settle();
        assert_eq!(harness.got(c), ["CONNACK success present"]);
    }
    harness.machines[0].driver.stored = on_its_way;
    harness.settle();
    assert_eq!(harness.got(c), ["PUBREC 9 SUCCESS"]);
}

/// The QoS of the delivery counts, not that of the publication.
#[test]
fn a_message_with_upgraded_qos_is_kept_where_qos_0_messages_are_not() {
    let mut harness = Harness::new(1, 1);
    harness.zone.upgrade_qos = true;
    harness.zone.mqueue_store_qos0 = false;
    let c = harness.connect(0, "c", PERSISTENT);
    harness.got(c);
    harness.subscribe(c, "t", 0);
    harness.lose(c);
    let p = harness.connect(0, "p", V5);
    harness.publish(p, "t", "x", 1);
    let c = harness.connect(0, "c", PERSISTENT);
    assert_eq!(harness.got(c), ["CONNACK success present", "PUBLISH t x q1"]);
}

/// The frame of a message may arrive on the new node after the session that has received it.
#[test]
fn a_session_does_not_get_a_message_again_on_its_new_node() {
    let mut harness = Harness::new(2, 1);
    let (p, other, c) = (harness.connect(0, "p", V5), harness.connect(1, "o", V5), harness.connect(0, "c", PERSISTENT));
    harness.got(c);
    harness.got(other);
    harness.subscribe(c, "t", 1);
    harness.subscribe(other, "t", 0);
    harness.publish_only(p, "t", "once", 1, false);
    let late = std::mem::take(&mut harness.machines[0].driver.forwards);
    assert_eq!((harness.payloads(c), late.len()), (vec!["once".to_owned()], 1));
    harness.ack(c, 1);
    let c = harness.connect(1, "c", PERSISTENT);
    harness.machines[0].driver.forwards = late;
    harness.settle();
    harness.publish(p, "t", "next", 1);
    harness.wait(200);
    assert_eq!(harness.payloads(c), ["next"]);
    assert_eq!(harness.payloads(other), ["once", "next"]);
}

#[test]
fn retained_messages_owed_to_a_subscription_follow_its_session() {
    let mut harness = Harness::new(2, 1);
    // The harness does not replicate retained messages, so both nodes get them.
    for at in [0, 1] {
        let p = harness.connect(at, "p", V5);
        for n in 0..200 {
            harness.publish_only(p, &format!("r/{n:03}"), "x", 1, true);
        }
        harness.settle();
    }
    let c = harness.connect(0, "c", PERSISTENT);
    harness.got(c);
    harness.subscribe_with(c, "r/#", SubscriptionOptions { qos: q(1), ..Default::default() }, 0);
    let before = harness.payloads(c).len();
    assert!((1..100).contains(&before), "{before}");
    let c = harness.connect(1, "c", PERSISTENT);
    harness.wait(200);
    let mut got = harness.payloads(c).len();
    for id in 1..=200 {
        harness.ack(c, id);
        got += harness.payloads(c).len();
    }
    assert_eq!(got, 200);
}

#[test]
fn retained_qos_0_messages_follow_their_session_even_if_the_zone_stores_no_qos_0() {
    let mut harness = Harness::new(2, 1);
    harness.zone.mqueue_store_qos0 = false;
    let large = "x".repeat(10_000);
    for at in [0, 1] {
        let p = harness.connect(at, "p", V5);
        for n in 0..200 {
            harness.publish_only(p, &format!("r/{n:03}"), &large, 0, true);
        }
        harness.settle();
    }
    let c = harness.connect(0, "c", PERSISTENT);
    harness.got(c);
    harness.subscribe_with(c, "r/#", SubscriptionOptions::default(), 0);
    // The connection does not take all of them at once.
    let before = harness.payloads(c).len();
    let c = harness.connect(1, "c", PERSISTENT);
    harness.wait(200);
    let after = harness.payloads(c).len();
    assert!(before > 0 && after > 0 && before + after == 200, "{before} and {after}");
}

/// [MQTT-3.10.4-2] [MQTT-3.8.4-3]
#[test]
fn late_messages_are_selected_by_the_current_subscriptions() {
    let mut harness = Harness::new(2, 1);
    let (p, c) = (harness.connect(0, "p", V5), harness.connect(0, "c", PERSISTENT));
    for filter in ["gone", "changed", "as/before", "+/before"] {
        harness.subscribe_with(c, filter, SubscriptionOptions { qos: q(2), ..Default::default() }, 1);
    }
    let c = harness.connect(1, "c", PERSISTENT);
    harness.got(c);
    harness.unsubscribe(c, "gone");
    harness.subscribe_with(c, "changed", SubscriptionOptions::default(), 2);
    assert_eq!(harness.got(c), ["UNSUBACK 0", "SUBACK 0"]);
    for topic in ["gone", "changed", "as/before"] {
        harness.publish(p, topic, "x", 1);
    }
    harness.wait(200);
    let both = "PUBLISH as/before x q1 id1";
    assert_eq!(harness.got(c), ["PUBLISH changed x q0 id2", both, both]);
}

#[test]
fn a_connected_client_gets_all_late_messages_even_if_its_queue_is_shorter() {
    let mut harness = Harness::new(2, 1);
    harness.zone.max_mqueue_len = Some(5);
    let (p, c) = (harness.connect(0, "p", V5), harness.connect(0, "c", PERSISTENT));
    harness.got(c);
    harness.subscribe(c, "t", 0);
    let c = harness.connect(1, "c", PERSISTENT);
    for n in 0..50 {
        harness.publish(p, "t", &n.to_string(), 0);
    }
    harness.wait(200);
    assert_eq!(harness.payloads(c), (0..50).map(|n| n.to_string()).collect::<Vec<_>>());
}

#[test]
fn a_node_that_stops_publishes_wills_and_gives_group_messages_to_other_members() {
    let mut harness = Harness::new(2, 1);
    let heir = harness.connect(1, "heir", V5);
    harness.got(heir);
    let member = harness.connect(0, "member", PERSISTENT);
    harness.got(member);
    harness.subscribe(member, "$share/g/t", 1);
    let late = ConnectOptions { will: Some(("wills", "bye", 60)), ..PERSISTENT };
    let away = harness.connect(0, "away", late);
    harness.lose(away);
    harness.connect(0, "here", late);
    let p = harness.connect(1, "p", V5);
    harness.publish(p, "t", "owed", 1);
    assert_eq!(harness.payloads(member), ["owed"]);
    harness.subscribe(heir, "wills", 0);
    harness.subscribe(heir, "$share/g/t", 1);
    let m = &mut harness.machines[0];
    m.shard.drain(Now(harness.now), &mut m.driver);
    harness.settle();
    assert_eq!(harness.payloads(heir), ["owed", "bye", "bye"]);
}

/// Meanwhile a third node waits for the same session.
#[test]
fn a_client_that_returns_to_the_node_where_its_session_arrives_keeps_it() {
    let mut harness = Harness::new(3, 1);
    let c = harness.connect(0, "x", PERSISTENT);
    harness.got(c);
    harness.subscribe(c, "t", 1);
    let away = harness.connect(1, "x", PERSISTENT);
    harness.lose(away);
    let begun = harness.connect(2, "x", PERSISTENT);
    assert!(harness.got(begun).is_empty(), "the session has not settled");
    let back = harness.connect(1, "x", PERSISTENT);
    harness.wait(1_000);
    assert_eq!(harness.got(back), ["CONNACK success present"]);
    assert_eq!(harness.closed(begun), Some(ConnectionEndCause::Refused(Reason::Unspecified)));
    let p = harness.connect(0, "p", V5);
    harness.publish(p, "t", "here", 1);
    assert_eq!(harness.payloads(back), ["here"]);
    let sessions: Vec<u64> = harness.machines.iter().map(|m| m.shard.gauges().sessions).collect();
    assert_eq!(sessions, [1, 1, 0]);
}

/// Each connection comes before the request of the one before has arrived.
#[test]
fn a_client_that_changes_quickly_between_two_nodes_keeps_its_session() {
    let mut harness = Harness::without_owner_checks(2);
    let c = harness.connect(0, "x", PERSISTENT);
    harness.got(c);
    harness.subscribe(c, "t", 1);
    harness.connect_only(1, "x", PERSISTENT);
    let back = harness.connect_only(0, "x", PERSISTENT);
    let last = harness.connect_only(1, "x", PERSISTENT);
    harness.settle();
    harness.wait(1_000);
    assert_eq!(harness.closed(back), Some(ConnectionEndCause::TakenOver));
    assert_eq!(harness.got(last), ["CONNACK success present"]);
    let p = harness.connect(0, "p", V5);
    harness.publish(p, "t", "here", 1);
    assert_eq!(harness.payloads(last), ["here"]);
}

/// [MQTT-3.1.4-4]
#[test]
fn a_session_discarded_during_its_handoff_publishes_its_will() {
    let mut harness = Harness::new(2, 1);
    let watch = harness.connect(0, "watch", V5);
    harness.got(watch);
    harness.subscribe(watch, "will", 0);
    let old = harness.connect(0, "x", ConnectOptions { will: Some(("will", "gone", 30)), ..PERSISTENT });
    harness.lose(old);
    harness.connect_only(1, "x", PERSISTENT);
    let new = harness.connect_only(1, "x", V5);
    harness.settle();
    assert_eq!(harness.got(new), ["CONNACK success"]);
    assert_eq!(harness.payloads(watch), ["gone"]);
    assert_eq!(harness.machines[0].shard.gauges().sessions, 1);
}

#[test]
fn the_will_is_published_on_the_new_node_if_the_client_leaves_before_its_session_arrives() {
    let mut harness = Harness::new(2, 1);
    let watch = harness.connect(0, "watch", ConnectOptions { keep_alive: 0, ..V5 });
    harness.got(watch);
    harness.subscribe(watch, "will", 0);
    let old = harness.connect(0, "x", ConnectOptions { will: Some(("will", "gone", 30)), ..PERSISTENT });
    harness.lose(old);
    let new = harness.connect_only(1, "x", PERSISTENT);
    harness.lose(new);
    harness.settle();
    harness.wait(29_000);
    assert_eq!(harness.payloads(watch), [""; 0]);
    harness.wait(2_000);
    assert_eq!(harness.payloads(watch), ["gone"]);
}

/// Each connection has its node, clean start or not, and the number of deliveries between the nodes before the next one.
#[test]
fn the_last_connection_is_accepted_whatever_handoffs_are_under_way() {
    let cases = [
        // Without care two nodes would wait for one another.
        (3, vec![(0, true, 0), (2, true, 9), (2, true, 0), (0, false, 1), (2, false, 3)]),
        // The connection waits on a node that is asked to end the last session.
        (3, vec![(0, true, 3), (1, false, 0), (1, true, 1), (0, false, 1)]),
        (2, vec![(0, false, 9), (1, false, 1), (1, true, 0), (0, false, 2)]),
        (2, vec![(0, false, 2), (0, false, 3), (1, false, 1), (0, false, 0), (1, true, 3)]),
        // A waiting connection continues after the last one has come.
        (3, vec![(0, true, 1), (1, false, 1), (1, true, 0), (0, false, 0), (2, true, 2)]),
    ];
    for (nodes, connections) in cases {
        let mut harness = Harness::new(nodes, 1);
        let mut last = None;
        for &(at, clean, steps) in &connections {
            harness.machines.iter_mut().for_each(|m| m.driver.epoch += 1);
            last = Some(harness.connect_only(at, "x", ConnectOptions { clean, ..PERSISTENT }));
            (0..steps).for_each(|_| harness.step_without_routes());
        }
        let last = last.unwrap();
        harness.settle();
        harness.wait(40_000);
        let got = harness.got(last);
        assert!(got[0].starts_with("CONNACK success") && harness.closed(last).is_none(), "{connections:?} {got:?}");
    }
}

/// Rules that only allow the user joe to subscribe `t`.
fn only_joe_has_t() -> Box<Rules> {
    let rule = |verdict, clients| {
        let topics = vec![Topics::Exact("t".to_owned())];
        Rule { verdict, clients, operations: Operations::Subscribe, conditions: Conditions::default(), topics }
    };
    let joe = ClientMatcher::User("joe".to_owned());
    Box::new(Rules([rule(Verdict::Allow, joe), rule(Verdict::Deny, ClientMatcher::All)].into()))
}

#[test]
fn a_session_loses_subscriptions_that_the_rules_of_its_new_node_deny() {
    let mut harness = Harness::new(2, 1);
    let c = harness.connect(0, "x", PERSISTENT);
    harness.got(c);
    harness.subscribe(c, "t", 1);
    harness.subscribe(c, "open", 1);
    harness.machines[1].shard.permissions.set_rules(only_joe_has_t());
    let c = harness.connect(1, "x", PERSISTENT);
    assert_eq!(harness.got(c), ["CONNACK success present"]);
    let p = harness.connect(0, "p", V5);
    harness.publish(p, "t", "no", 1);
    harness.publish(p, "open", "yes", 1);
    harness.wait(200);
    assert_eq!(harness.payloads(c), ["yes"]);
}

#[test]
fn the_subscriptions_of_a_moved_session_are_only_checked_when_its_client_has_connected() {
    let mut harness = Harness::without_owner_checks(2);
    let joe = ConnectOptions { username: Some("joe"), ..PERSISTENT };
    let c = harness.connect(0, "x", joe);
    harness.got(c);
    harness.subscribe(c, "t", 1);
    let gone = harness.connect_only(1, "x", joe);
    harness.lose(gone);
    harness.wait(200);
    let m = &mut harness.machines[1];
    m.shard.permissions.set_rules(only_joe_has_t());
    m.shard.recheck_subscriptions(Now(harness.now), &mut m.driver);
    let c = harness.connect(1, "x", joe);
    assert_eq!(harness.got(c), ["CONNACK success present"]);
    harness.publish(c, "t", "mine", 1);
    assert_eq!(harness.payloads(c), ["mine"]);
}

#[test]
fn subscriptions_are_checked_once_for_each_version_of_the_rules() {
    let mut harness = Harness::new(1, 1);
    let c = harness.connect(0, "c", V5);
    harness.got(c);
    harness.subscribe(c, "t", 1);
    let m = &mut harness.machines[0];
    let asked = [(); 3].map(|()| {
        let asked = m.shard.stats().client_acl_allow;
        m.shard.recheck_subscriptions(Now(0), &mut m.driver);
        m.shard.stats().client_acl_allow - asked
    });
    assert_eq!(asked, [1, 0, 0]);
}

fn at_least_once() -> mqtt::packet::SubscriptionOptions {
    mqtt::packet::SubscriptionOptions { qos: mqtt::QoS::AtLeastOnce, ..Default::default() }
}
