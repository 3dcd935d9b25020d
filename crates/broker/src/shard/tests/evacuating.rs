//! Tests of a node that evicts its clients and pushes their sessions. Node 0 is the one that is emptied.

use std::sync::Arc;

use config::SessionOwner;
use model::Destination;
use mqtt::{Now, Reason, Version};

use super::harness::*;
use crate::sessions::handoff::registry::AbsenceReason;
use crate::{EvictionOptions, SessionMoveCounts, Settings};

const NOTHING: [&str; 0] = [];

/// Three nodes, and a client of node 2 that publishes and gets all wills.
fn cluster() -> (Harness, Conn) {
    cluster_with(SessionOwner::Username)
}

fn cluster_with(session_owner: SessionOwner) -> (Harness, Conn) {
    let mut harness = Harness::new(3, 1);
    harness.zone.exclusive_subscription = true;
    let zones = [(String::new(), Arc::new(harness.zone.clone()))].into();
    let settings = Settings { zones, session_owner, ..Settings::default() };
    harness.machines.iter_mut().for_each(|m| m.shard.set_settings(settings.clone()));
    let other = harness.connect(2, "other", ConnectOptions { keep_alive: 0, ..V5 });
    harness.got(other);
    harness.subscribe(other, "wills", 0);
    (harness, other)
}

/// Leaves a session on node 0 that has subscribed `t`.
fn absent(harness: &mut Harness, id: &str, options: ConnectOptions<'_>) {
    let c = harness.connect(0, id, options);
    harness.got(c);
    harness.subscribe(c, "t", 2);
    harness.lose(c);
    harness.wait(1);
}

/// Node 0 offers sessions to node 1. Nothing is delivered yet.
fn offer(harness: &mut Harness, count: usize) {
    let m = &mut harness.machines[0];
    m.shard.handoff().begin_session_push(count, vec![Destination::peer(1)]);
    m.shard.continue_session_push(count, Now(harness.now), &mut m.driver);
}

/// Lets time pass until the push is over. Returns the sessions that have moved, and those that have not.
fn outcome(harness: &mut Harness) -> (u64, u64) {
    let mut sum = (0, 0);
    for _ in 0..200 {
        harness.settle();
        harness.wait(100);
        let m = &mut harness.machines[0];
        let Some(SessionMoveCounts { moved, failed }) =
            m.shard.continue_session_push(10, Now(harness.now), &mut m.driver)
        else {
            return sum;
        };
        sum = (sum.0 + moved, sum.1 + failed);
    }
    panic!("the push does not end");
}

fn evict(harness: &mut Harness, count: usize) -> usize {
    let eviction = EvictionOptions { will_grace_secs: 10, ..EvictionOptions::default() };
    let m = &mut harness.machines[0];
    let evicted = m.shard.evict_clients(count, &eviction, Now(harness.now), &mut m.driver);
    harness.wait(1);
    evicted
}

fn pass_on_wills(harness: &mut Harness) {
    let m = &mut harness.machines[0];
    m.shard.handoff().pass_on_wills(&[Destination::peer(1)], Now(harness.now), &mut m.driver);
}

fn stop(harness: &mut Harness) {
    let m = &mut harness.machines[0];
    m.shard.drain(Now(harness.now), &mut m.driver);
    harness.settle();
}

fn nodes_of(harness: &Harness, id: &str) -> Vec<usize> {
    harness.machines.iter().filter(|m| m.shard.directory().client(id).is_some()).map(|m| m.node).collect()
}

#[test]
fn a_pushed_session_keeps_its_subscriptions_its_window_and_its_qos2_exchanges() {
    let (mut harness, other) = cluster();
    let c = harness.connect(0, "c", ConnectOptions { clean: true, username: Some("user"), ..PERSISTENT });
    harness.got(c);
    for filter in ["t", "$share/g/s", "$exclusive/x"] {
        harness.subscribe(c, filter, 2);
    }
    harness.publish(other, "t", "sent", 2);
    harness.send(other, &[0x62, 2, 0, 9]);
    harness.publish(c, "wills", "once", 2);
    harness.lose(c);
    harness.publish(other, "s", "queued", 1);
    offer(&mut harness, 1);
    assert_eq!(outcome(&mut harness), (1, 0));
    assert_eq!(harness.machines[1].shard.directory().client("c").unwrap().username.as_deref(), Some("user"));
    assert_eq!(harness.exclusive_filters(), [(1, "x".to_owned(), "c".to_owned())]);
    for topic in ["t", "s", "x"] {
        harness.publish(other, topic, "later", 1);
    }
    let c = harness.connect(2, "c", ConnectOptions { username: Some("user"), ..PERSISTENT });
    let got = harness.got(c);
    assert_eq!(got[..3], ["CONNACK success present", "PUBLISH t sent q2 dup", "PUBLISH s queued q1"]);
    assert_eq!(got[3..], ["PUBLISH t later q1", "PUBLISH s later q1", "PUBLISH x later q1"]);
    harness.publish(c, "wills", "once", 2);
    assert_eq!(harness.payloads(other), ["once"]);
}

#[test]
fn a_client_may_connect_to_any_node_in_any_step_of_a_push() {
    for (node, step) in (0..3).flat_map(|node| (0..7).map(move |step| (node, step))) {
        let (mut harness, other) = cluster();
        absent(&mut harness, "c", PERSISTENT);
        offer(&mut harness, 1);
        let (mut c, sent) = (None, (0..12).map(|n| n.to_string()).collect::<Vec<_>>());
        for (n, payload) in sent.iter().enumerate() {
            if n == step {
                c = Some(harness.connect_only(node, "c", PERSISTENT));
            }
            harness.spread_routes();
            harness.publish_only(other, "t", payload, 1, false);
            harness.step_without_routes();
        }
        outcome(&mut harness);
        harness.wait(1_000);
        assert_eq!(harness.read_all(c.unwrap()), sent, "node {node}, step {step}");
        assert_eq!(nodes_of(&harness, "c"), [node]);
    }
}

#[test]
fn the_only_member_of_a_shared_group_gets_the_messages_of_a_push_in_order() {
    let (mut harness, other) = cluster();
    let c = harness.connect(0, "c", PERSISTENT);
    harness.got(c);
    harness.subscribe(c, "$share/g/s", 1);
    harness.lose(c);
    harness.wait(1);
    offer(&mut harness, 1);
    let sent: Vec<_> = (0..96).map(|n| n.to_string()).collect();
    for step in sent.chunks(8) {
        harness.spread_routes();
        for payload in step {
            harness.publish_only(other, "s", payload, 1, false);
        }
        harness.step_without_routes();
    }
    assert_eq!(outcome(&mut harness), (1, 0));
    let c = harness.connect(1, "c", PERSISTENT);
    assert_eq!(harness.read_all(c), sent);
}

#[test]
fn a_client_that_returns_between_the_claim_and_the_request_of_the_recipient_keeps_its_session() {
    let (mut harness, _) = cluster_with(SessionOwner::Any);
    absent(&mut harness, "c", PERSISTENT);
    offer(&mut harness, 1);
    harness.machines[0].up = false;
    harness.settle();
    let c = harness.connect(0, "c", PERSISTENT);
    assert_eq!(harness.got(c), ["CONNACK success present"]);
}

#[test]
fn the_expiry_and_the_delay_of_the_will_go_on_although_the_clocks_differ() {
    let (mut harness, other) = cluster();
    harness.machines[1].driver.epoch += 3_600_000;
    absent(&mut harness, "c", ConnectOptions { will: Some(("wills", "gone", 500)), ..PERSISTENT });
    harness.wait(400_000);
    offer(&mut harness, 1);
    assert_eq!(outcome(&mut harness), (1, 0));
    harness.wait(99_000);
    assert_eq!(harness.payloads(other), NOTHING);
    harness.wait(1_000);
    assert_eq!(harness.payloads(other), ["gone"]);
    harness.wait(499_000);
    assert_eq!(nodes_of(&harness, "c"), [1]);
    harness.wait(1_000);
    assert!(nodes_of(&harness, "c").is_empty() && harness.payloads(other).is_empty());
}

#[test]
fn a_session_stays_whole_if_its_recipient_declines_is_silent_stops_or_dies() {
    let faults: [fn(&mut Harness); 4] = [
        |harness| harness.machines[1].driver.takes_offers = false,
        |harness| harness.machines[1].up = false,
        |harness| {
            let m = &mut harness.machines[1];
            m.shard.drain(Now(harness.now), &mut m.driver);
        },
        |harness| {
            harness.settle();
            harness.separate_as(&[0, 1, 0], AbsenceReason::Ended);
        },
    ];
    for (n, fault) in faults.into_iter().enumerate() {
        let (mut harness, other) = cluster();
        absent(&mut harness, "c", PERSISTENT);
        harness.publish(other, "t", "kept", 2);
        offer(&mut harness, 1);
        fault(&mut harness);
        assert_eq!(outcome(&mut harness), (0, 1), "{n}");
        harness.wait(900_000);
        let c = harness.connect(0, "c", PERSISTENT);
        assert_eq!(harness.read_all(c), ["kept"], "{n}");
    }
}

#[test]
fn a_session_that_was_declined_is_offered_again_after_the_others() {
    let (mut harness, _) = cluster();
    ["a", "b"].into_iter().for_each(|id| absent(&mut harness, id, PERSISTENT));
    for (takes_offers, expected) in [(false, [[0], [0]]), (true, [[0], [1]]), (true, [[1], [1]])] {
        harness.machines[1].driver.takes_offers = takes_offers;
        offer(&mut harness, 1);
        outcome(&mut harness);
        assert_eq!(["a", "b"].map(|id| nodes_of(&harness, id)), expected);
    }
}

#[test]
fn the_newest_clients_are_evicted_first() {
    let (mut harness, _) = cluster();
    let [old, new] = ["old", "new"].map(|id| harness.connect(0, id, V5));
    assert_eq!(evict(&mut harness, 1), 1);
    assert_eq!(harness.got(new), ["CONNACK success", "DISCONNECT use_another_server"]);
    assert!(harness.closed(old).is_none());
    assert_eq!(evict(&mut harness, 5), 1);
}

#[test]
fn only_an_evicted_client_that_stays_away_has_its_will_published() {
    let old = ConnectOptions { version: Version::V311, ..V5 };
    let kinds = [
        V5,
        PERSISTENT,
        ConnectOptions { clean: true, ..PERSISTENT },
        ConnectOptions { expiry: 1, ..PERSISTENT },
        old,
        ConnectOptions { clean: false, ..old },
    ];
    for (kind, options) in kinds.into_iter().enumerate() {
        for (stops, returns_to) in [(false, 0), (false, 1), (true, 1), (true, 2)] {
            let (mut harness, other) = cluster();
            for id in ["back", "away"] {
                harness.connect(0, id, ConnectOptions { will: Some(("wills", id, 0)), ..options });
            }
            assert_eq!(evict(&mut harness, 2), 2);
            if stops {
                pass_on_wills(&mut harness);
                offer(&mut harness, 2);
                outcome(&mut harness);
                stop(&mut harness);
            }
            harness.wait(9_000);
            let back = harness.connect(returns_to, "back", options);
            harness.disconnect(back, Reason::Success);
            assert_eq!(harness.payloads(other), NOTHING, "{kind} {stops} {returns_to}");
            harness.wait(1_000);
            assert_eq!(harness.payloads(other), ["away"], "{kind} {stops} {returns_to}");
            harness.wait(2_000_000);
            assert_eq!(harness.payloads(other), NOTHING, "{kind} {stops} {returns_to}");
        }
    }
}

#[test]
fn a_short_connection_cancels_a_will_in_transit() {
    let (mut harness, other) = cluster();
    harness.connect(0, "c", ConnectOptions { will: Some(("wills", "gone", 0)), ..V5 });
    evict(&mut harness, 1);
    pass_on_wills(&mut harness);
    let c = harness.connect_only(1, "c", V5);
    harness.disconnect(c, Reason::Success);
    harness.wait(20_000);
    assert_eq!(harness.payloads(other), NOTHING);
}

#[test]
fn a_stopping_node_publishes_the_wills_that_no_peer_has_taken() {
    for is_up in [true, false] {
        let (mut harness, other) = cluster();
        harness.connect(0, "c", ConnectOptions { will: Some(("wills", "gone", 0)), ..V5 });
        evict(&mut harness, 1);
        (harness.machines[1].up, harness.machines[1].driver.takes_offers) = (is_up, false);
        pass_on_wills(&mut harness);
        harness.settle();
        stop(&mut harness);
        assert_eq!(harness.payloads(other), ["gone"]);
        harness.wait(20_000);
        assert_eq!(harness.payloads(other), NOTHING);
    }
}
