//! Merges: a client has sessions on both sides of a network split, and the newer one gets the messages of the older one.

use mqtt::packet::{Ack, AckKind};
use mqtt::{Now, Reason, Version};

use super::harness::{Conn, ConnectOptions, Harness, PERSISTENT, V5};
use crate::sessions::handoff::registry::AbsenceReason;

/// Three nodes. The client x has a session on node 0 that has subscribed `filter`. Nodes 0 and 2 have a publisher each.
fn harness(filter: &str) -> (Harness, Conn, [Conn; 2]) {
    let mut harness = Harness::new(3, 1);
    let x = harness.connect(0, "x", PERSISTENT);
    harness.got(x);
    harness.subscribe(x, filter, 2);
    let publishers = [harness.connect(0, "p0", V5), harness.connect(2, "p2", V5)];
    (harness, x, publishers)
}

/// Connects the client x again, with a later stamp.
fn connect_later(harness: &mut Harness, at: usize, options: ConnectOptions<'_>) -> Conn {
    harness.wait(100);
    harness.connect(at, "x", options)
}

/// Publishes to `t` with QoS 2 and completes the exchange.
fn exactly_once(harness: &mut Harness, c: Conn, payload: &str) {
    harness.publish(c, "t", payload, 2);
    let mut bytes = Vec::new();
    Ack::new(AckKind::Pubrel, 9, Reason::Success).encode(c.version, &mut bytes);
    harness.send(c, &bytes);
}

fn sessions(harness: &Harness) -> Vec<u64> {
    let of =
        |node: usize| harness.machines[node].shard.directory().clients().filter(|c| c.client_id == "x").count() as u64;
    (0..3).map(of).collect()
}

#[test]
fn the_newer_session_gets_the_messages_of_the_older_one_which_ends() {
    for frames_first in [true, false] {
        let (mut harness, x, [p0, p2]) = harness("t");
        harness.lose(x);
        harness.publish(p0, "t", "before", 1);
        harness.split(&[0, 1, 1]);
        let new = connect_later(&mut harness, 1, PERSISTENT);
        assert_eq!(harness.got(new), ["CONNACK success"]);
        harness.subscribe(new, "t", 1);
        harness.publish(p0, "t", "there", 1);
        harness.publish(p2, "t", "here", 1);
        assert_eq!(harness.payloads(new), ["here"]);
        harness.heal(frames_first);
        harness.wait(1_000);
        assert_eq!(harness.read_all(new), ["before", "there"]);
        assert_eq!(sessions(&harness), [0, 1, 0]);
        harness.publish(p0, "t", "after", 1);
        assert_eq!(harness.read_all(new), ["after"]);
    }
}

#[test]
fn messages_that_come_during_a_merge_follow_those_of_the_older_session() {
    let (mut harness, x, [p0, _]) = harness("t");
    harness.lose(x);
    harness.split(&[0, 1, 1]);
    let new = connect_later(&mut harness, 1, PERSISTENT);
    harness.got(new);
    harness.subscribe(new, "t", 2);
    for n in 0..40 {
        harness.publish(p0, "t", &n.to_string(), 1);
    }
    harness.heal(false);
    for n in 40..80 {
        harness.publish(p0, "t", &n.to_string(), 1);
        harness.wait(5);
    }
    harness.wait(1_000);
    assert_eq!(harness.read_all(new), (0..80).map(|n| n.to_string()).collect::<Vec<_>>());
}

/// The member that was left behind is disconnected, or still connected to its old node.
#[test]
fn a_session_left_behind_by_a_split_keeps_no_message_of_its_group() {
    for (left, newer_is_member) in [("away", true), ("away", false), ("connected", true)] {
        let (mut harness, x, [p0, p2]) = harness("$share/g/t");
        let other = harness.connect(2, "other", PERSISTENT);
        harness.got(other);
        harness.subscribe(other, "$share/g/t", 1);
        if left == "away" {
            harness.lose(x);
        }
        harness.split(&[0, 1, 1]);
        let new = connect_later(&mut harness, 1, PERSISTENT);
        harness.got(new);
        if newer_is_member {
            harness.subscribe(new, "$share/g/t", 1);
        }
        for n in 0..30 {
            harness.publish(p0, "t", &format!("there{n}"), 1);
            harness.publish(p2, "t", &format!("here{n}"), 1);
        }
        let mut got = harness.read_all(x);
        harness.heal(false);
        harness.wait(1_000);
        got.extend(harness.read_all(new));
        got.extend(harness.read_all(other));
        got.sort();
        got.dedup();
        assert_eq!((got.len(), sessions(&harness)), (60, vec![0, 1, 0]), "{left} {newer_is_member}");
    }
}

#[test]
fn a_client_that_changes_sides_of_a_split_several_times_has_one_session_after_it() {
    let (mut harness, x, [p0, p2]) = harness("t");
    harness.split(&[0, 1, 1]);
    harness.publish(p0, "t", "first-there", 1);
    let mut got = harness.read_all(x);
    let here = connect_later(&mut harness, 1, PERSISTENT);
    harness.got(here);
    harness.subscribe(here, "t", 1);
    harness.publish(p2, "t", "first-here", 1);
    got.extend(harness.read_all(here));
    harness.publish(p0, "t", "second-there", 1);
    harness.lose(here);
    harness.lose(x);
    let back = connect_later(&mut harness, 0, PERSISTENT);
    got.extend(harness.read_all(back));
    harness.publish(p2, "t", "second-here", 1);
    harness.heal(false);
    harness.wait(1_000);
    got.extend(harness.read_all(back));
    got.sort();
    assert_eq!(got, ["first-here", "first-there", "second-here", "second-there"]);
    assert_eq!(sessions(&harness), [1, 0, 0]);
}

#[test]
fn a_client_that_moves_to_a_third_node_during_a_split_gets_all_messages() {
    for sides in [[0, 1, 1], [0, 1, 2]] {
        let (mut harness, x, [p0, p2]) = harness("t");
        harness.lose(x);
        harness.split(&sides);
        harness.publish(p0, "t", "on-the-first", 1);
        let second = connect_later(&mut harness, 1, PERSISTENT);
        harness.got(second);
        harness.subscribe(second, "t", 1);
        harness.lose(second);
        let p1 = harness.connect(1, "p1", V5);
        harness.publish(p1, "t", "on-the-second", 1);
        let third = connect_later(&mut harness, 2, PERSISTENT);
        let mut got = harness.read_all(third);
        harness.subscribe(third, "t", 1);
        harness.publish(p2, "t", "on-the-third", 1);
        harness.wait(500);
        got.extend(harness.read_all(third));
        harness.heal(false);
        harness.wait(1_000);
        got.extend(harness.read_all(third));
        got.sort();
        assert_eq!(got, ["on-the-first", "on-the-second", "on-the-third"], "{sides:?}");
        assert_eq!(sessions(&harness), [0, 0, 1]);
    }
}

#[test]
fn a_clean_start_during_a_split_ends_the_session_left_behind() {
    for then in ["stays", "comes again", "goes"] {
        let (mut harness, x, [p0, _]) = harness("t");
        let watch = harness.connect(0, "watch", ConnectOptions { keep_alive: 0, ..V5 });
        harness.got(watch);
        harness.subscribe(watch, "will", 0);
        harness.lose(x);
        let x = harness.connect(0, "x", ConnectOptions { will: Some(("will", "gone", 900)), ..PERSISTENT });
        harness.lose(x);
        harness.publish(p0, "t", "old", 1);
        harness.split(&[0, 1, 1]);
        let mut new = connect_later(&mut harness, 1, ConnectOptions { clean: true, ..PERSISTENT });
        assert_eq!(harness.got(new), ["CONNACK success"]);
        match then {
            "stays" => {}
            "comes again" => new = connect_later(&mut harness, 1, PERSISTENT),
            _ => {
                harness.lose(new);
                let last = connect_later(&mut harness, 1, V5);
                harness.lose(last);
                assert_eq!(sessions(&harness), [1, 0, 0]);
            }
        }
        harness.heal(false);
        harness.wait(1_000);
        assert_eq!(harness.payloads(new), [""; 0], "{then}");
        assert_eq!(sessions(&harness), [0, u64::from(then != "goes"), 0], "{then}");
        assert_eq!(harness.payloads(watch), ["gone"], "a session that ends publishes its will");
    }
}

/// Only the will of the last connection counts.
#[test]
fn the_will_of_a_session_that_continues_on_another_node_is_not_published() {
    let (mut harness, x, _) = harness("t");
    let watch = harness.connect(2, "watch", ConnectOptions { keep_alive: 0, ..V5 });
    harness.got(watch);
    harness.subscribe(watch, "will", 0);
    harness.lose(x);
    let x = harness.connect(0, "x", ConnectOptions { will: Some(("will", "gone", 30)), ..PERSISTENT });
    harness.lose(x);
    harness.split(&[0, 1, 1]);
    let new = connect_later(&mut harness, 1, ConnectOptions { keep_alive: 0, ..PERSISTENT });
    harness.heal(false);
    harness.wait(60_000);
    assert_eq!((harness.payloads(watch), harness.closed(new)), (vec![], None));
}

/// The split begins after any number of steps of the handoff.
#[test]
fn a_split_during_a_handoff_neither_duplicates_nor_loses_messages() {
    for steps in 0..6 {
        let (mut harness, x, [p0, _]) = harness("t");
        harness.lose(x);
        for n in 0..5 {
            exactly_once(&mut harness, p0, &format!("q{n}"));
        }
        harness.wait(100);
        let new = harness.connect_only(1, "x", PERSISTENT);
        (0..steps).for_each(|_| harness.step_without_routes());
        harness.separate(&[0, 1, 1]);
        let mut got = harness.read_all(new);
        exactly_once(&mut harness, p0, "there");
        harness.wait(3_000);
        harness.heal(false);
        harness.wait(1_000);
        got.extend(harness.read_all(new));
        let expected: Vec<_> = (0..5).map(|n| format!("q{n}")).chain(["there".to_owned()]).collect();
        assert_eq!(got, expected, "after {steps} steps");
        assert_eq!(sessions(&harness), [0, 1, 0]);
    }
}

#[test]
fn a_client_of_3_1_1_is_merged_too() {
    let old = ConnectOptions { version: Version::V311, clean: false, ..V5 };
    let (mut harness, x, [p0, _]) = harness("t");
    harness.lose(x);
    harness.split(&[0, 1, 1]);
    let new = connect_later(&mut harness, 1, old);
    harness.publish(p0, "t", "there", 1);
    harness.heal(false);
    harness.wait(1_000);
    assert_eq!(harness.read_all(new), ["there"]);
    assert_eq!(sessions(&harness), [0, 1, 0]);
}

/// Publishes with QoS 1. Returns the answer.
fn told(harness: &mut Harness, c: Conn, topic: &str) -> Vec<String> {
    harness.got(c);
    harness.publish(c, topic, "x", 1);
    harness.got(c)
}

#[test]
fn acknowledged_messages_wait_only_for_persistent_sessions_out_of_reach() {
    let mut harness = Harness::new(2, 1);
    let p = harness.connect(1, "p", V5);
    let lasting = harness.connect(0, "lasting", PERSISTENT);
    let volatile = harness.connect(0, "volatile", ConnectOptions { keep_alive: 0, ..V5 });
    for (c, filter, qos) in [
        (lasting, "kept/+", 1),
        (lasting, "$share/g/shared", 1),
        (lasting, "zero", 0),
        (volatile, "volatile", 1),
        (volatile, "$share/g/volatile", 1),
    ] {
        harness.got(c);
        harness.subscribe(c, filter, qos);
    }
    harness.lose(lasting);
    harness.split(&[0, 1]);
    let answers = ["kept/1", "shared", "zero", "volatile", "nobody"].map(|topic| told(&mut harness, p, topic).concat());
    let (taken, nobody) = ("PUBACK 9 SUCCESS", "PUBACK 9 NO_MATCHING_SUBSCRIBERS");
    assert_eq!(answers, [taken, taken, nobody, nobody, nobody]);
    harness.publish(p, "kept/1", "not-acknowledged", 0);
    harness.heal(false);
    let lasting = harness.connect(0, "lasting", PERSISTENT);
    assert_eq!(harness.read_all(lasting), ["x", "x"]);
    assert!(harness.payloads(volatile).is_empty());
}

#[test]
fn the_last_session_expiry_decides_whether_a_session_is_persistent() {
    let mut harness = Harness::new(2, 1);
    let p = harness.connect(1, "p", V5);
    let x = harness.connect(0, "x", PERSISTENT);
    harness.got(x);
    harness.subscribe(x, "t", 1);
    let lasting = |harness: &Harness| {
        harness.machines[0].shard.subscriptions().persistent_filters(harness.machines[0].shard.directory())
    };
    assert_eq!(lasting(&harness), ["t"]);
    harness.connect(0, "x", ConnectOptions { expiry: 0, ..PERSISTENT });
    assert!(lasting(&harness).is_empty());
    let x = harness.connect(0, "x", PERSISTENT);
    harness.subscribe_with(x, "t", Default::default(), 0);
    assert!(lasting(&harness).is_empty(), "QoS 0 messages do not wait");
    harness.got(x);
    harness.subscribe(x, "t", 1);
    let moved = harness.connect(1, "x", PERSISTENT);
    harness.wait(1_000);
    assert!(
        lasting(&harness).is_empty()
            && harness.machines[1].shard.subscriptions().persistent_filters(harness.machines[1].shard.directory())
                == ["t"]
    );
    harness.unsubscribe(moved, "t");
    assert!(
        harness.machines[1].shard.subscriptions().persistent_filters(harness.machines[1].shard.directory()).is_empty()
            && harness.closed(p).is_none()
    );
}

/// [MQTT-4.3.3-2]: the new node may have delivered the messages before it was lost.
#[test]
fn completed_qos_2_messages_do_not_come_again_from_the_old_node_of_a_session() {
    for connected in [false, true] {
        for absence in [AbsenceReason::Ended, AbsenceReason::OutOfReach] {
            let (mut harness, x, [p0, _]) = harness("t");
            if !connected {
                harness.lose(x);
            }
            for n in 0..100 {
                exactly_once(&mut harness, p0, &n.to_string());
            }
            let new = harness.connect(1, "x", PERSISTENT);
            assert_eq!(harness.read_all(new).len(), 100);
            // The old node does not know yet that the session has settled.
            harness.separate_as(&[0, 1, 0], absence);
            exactly_once(&mut harness, p0, "next");
            let back = connect_later(&mut harness, 0, PERSISTENT);
            assert_eq!(harness.read_all(back), ["next"], "{absence:?}, connected: {connected}");
        }
    }
}

#[test]
fn a_node_that_stops_during_a_handoff_returns_the_qos_2_messages_that_it_has_not_sent() {
    let (mut harness, x, [p0, _]) = harness("t");
    harness.lose(x);
    (0..5).for_each(|n| exactly_once(&mut harness, p0, &n.to_string()));
    harness.zone.max_inflight = Some(2);
    let new = connect_later(&mut harness, 1, PERSISTENT);
    assert_eq!(harness.payloads(new), ["0", "1"]);
    let m = &mut harness.machines[1];
    m.shard.drain(Now(harness.now), &mut m.driver);
    harness.settle();
    harness.wait(500);
    harness.separate_as(&[0, 1, 0], AbsenceReason::Ended);
    let back = connect_later(&mut harness, 0, PERSISTENT);
    assert_eq!(harness.read_all(back), ["2", "3", "4"]);
}
