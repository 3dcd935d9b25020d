use std::collections::BTreeMap;

use config::SharedStrategy;
use model::Settings;

use super::harness::{Conn, ConnectOptions, Harness, PERSISTENT, V5};

fn group(harness: &mut Harness, destinations: &[(usize, &str)]) -> Vec<Conn> {
    let members: Vec<Conn> = destinations.iter().map(|(at, id)| harness.connect(*at, id, PERSISTENT)).collect();
    for c in &members {
        harness.got(*c);
        harness.subscribe(*c, "$share/g/t/#", 1);
    }
    members
}

fn counts(harness: &mut Harness, members: &[Conn]) -> Vec<usize> {
    members.iter().map(|c| harness.payloads(*c).len()).collect()
}

const SPREAD: &[(usize, &str)] = &[(0, "a0"), (1, "b1"), (2, "c0"), (3, "d1"), (3, "e1")];

#[test]
fn each_message_goes_to_one_member_on_any_node() {
    for strategy in [
        SharedStrategy::Random,
        SharedStrategy::RoundRobin,
        SharedStrategy::HashClientId,
        SharedStrategy::HashTopic,
        SharedStrategy::Sticky,
        SharedStrategy::Local,
    ] {
        let mut harness = Harness::with(2, 2, Settings { shared_strategy: strategy, ..Settings::default() });
        harness.zone.max_inflight = None;
        let members = group(&mut harness, SPREAD);
        let p = harness.connect(0, "p0", V5);
        for n in 0..100 {
            harness.publish(p, &format!("t/{n}"), "x", 1);
        }
        let got = counts(&mut harness, &members);
        assert_eq!(got.iter().sum::<usize>(), 100, "{strategy:?} {got:?}");
        match strategy {
            SharedStrategy::RoundRobin => assert_eq!(got, [20; 5]),
            SharedStrategy::HashClientId | SharedStrategy::Sticky => {
                assert!(got.contains(&100), "{strategy:?} {got:?}")
            }
            SharedStrategy::Local => assert_eq!(got[2..], [0; 3]),
            SharedStrategy::Random | SharedStrategy::HashTopic => {
                assert!(got.iter().all(|n| *n > 5), "{strategy:?} {got:?}")
            }
        }
    }
}

#[test]
fn hash_topic_picks_the_same_member_on_every_node() {
    let mut harness =
        Harness::with(2, 2, Settings { shared_strategy: SharedStrategy::HashTopic, ..Settings::default() });
    let members = group(&mut harness, SPREAD);
    let publishers: Vec<Conn> =
        [(0, "p0"), (1, "q1"), (2, "r0"), (3, "s1")].iter().map(|(at, id)| harness.connect(*at, id, V5)).collect();
    for n in 0..20 {
        let mut seen = BTreeMap::new();
        for p in &publishers {
            harness.publish(*p, &format!("t/{n}"), "x", 0);
            let got = counts(&mut harness, &members);
            *seen.entry(got.iter().position(|n| *n == 1)).or_insert(0) += 1;
        }
        assert_eq!(seen.len(), 1, "topic {n}: {seen:?}");
    }
}

#[test]
fn a_group_can_have_its_own_strategy() {
    let settings = Settings {
        shared_strategy: SharedStrategy::RoundRobin,
        group_strategies: vec![("g".to_owned(), SharedStrategy::HashClientId)],
        ..Settings::default()
    };
    let mut harness = Harness::with(1, 1, settings);
    let members = group(&mut harness, &[(0, "a"), (0, "b")]);
    let p = harness.connect(0, "p", V5);
    for _ in 0..10 {
        harness.publish(p, "t/1", "x", 0);
    }
    assert!(counts(&mut harness, &members).contains(&10));
}

#[test]
fn a_sticky_publisher_changes_its_member_only_when_that_has_gone() {
    let mut harness = Harness::with(2, 1, Settings { shared_strategy: SharedStrategy::Sticky, ..Settings::default() });
    harness.zone.max_inflight = None;
    let members = group(&mut harness, &[(0, "a"), (0, "b"), (1, "c"), (1, "d")]);
    let p = harness.connect(0, "p", V5);
    let mut left: Vec<Conn> = members.clone();
    while !left.is_empty() {
        for _ in 0..10 {
            harness.publish(p, "t/1", "x", 0);
        }
        let got = counts(&mut harness, &left);
        let at = got.iter().position(|n| *n == 10).unwrap_or_else(|| panic!("one member gets all messages: {got:?}"));
        let gone = left.remove(at);
        harness.unsubscribe(gone, "$share/g/t/#");
        harness.got(gone);
    }
}

#[test]
fn with_acknowledged_dispatch_connected_members_are_preferred() {
    let settings = Settings { shared_ack: true, ..Settings::default() };
    let mut harness = Harness::with(2, 1, settings);
    harness.zone.max_inflight = None;
    let members = group(&mut harness, &[(0, "a"), (1, "b"), (1, "c")]);
    harness.lose(members[0]);
    harness.lose(members[1]);
    let p = harness.connect(0, "p", V5);
    for _ in 0..20 {
        harness.publish(p, "t/1", "x", 1);
    }
    assert_eq!(harness.payloads(members[2]).len(), 20);
    harness.lose(members[2]);
    harness.publish(p, "t/1", "waits", 1);
    let waiting: usize = [(0, "a"), (1, "b"), (1, "c")]
        .iter()
        .map(|(at, id)| harness.machines[*at].shard.directory().client(id).unwrap().mqueue_len)
        .sum();
    assert_eq!(waiting, 1);
}

#[test]
fn without_acknowledged_dispatch_a_disconnected_member_gets_its_share_later() {
    let mut harness =
        Harness::with(1, 1, Settings { shared_strategy: SharedStrategy::RoundRobin, ..Settings::default() });
    let members = group(&mut harness, &[(0, "a"), (0, "b")]);
    harness.lose(members[0]);
    let p = harness.connect(0, "p", V5);
    for _ in 0..10 {
        harness.publish(p, "t/1", "x", 1);
    }
    assert_eq!(harness.payloads(members[1]).len(), 5);
    let back = harness.connect(0, "a", PERSISTENT);
    assert_eq!(harness.payloads(back).len(), 5);
}

/// [MQTT-4.8.2-5]
#[test]
fn a_qos_2_message_that_was_sent_to_a_member_never_goes_to_another_one() {
    let mut harness = Harness::new(2, 1);
    harness.zone.max_inflight = Some(1);
    let first = harness.connect(0, "a", PERSISTENT);
    harness.got(first);
    harness.subscribe(first, "$share/g/t/#", 2);
    let p = harness.connect(0, "p", V5);
    harness.publish(p, "t/1", "begun", 2);
    harness.publish(p, "t/1", "waiting", 1);
    assert_eq!(harness.got(first), ["PUBLISH t/1 begun q2"]);
    harness.zone.max_inflight = None;
    let second = group(&mut harness, &[(1, "b")])[0];
    let m = &mut harness.machines[0];
    assert!(m.shard.kick("a", mqtt::Now(0), &mut m.driver));
    harness.settle();
    assert_eq!(harness.payloads(second), ["waiting"]);
}

#[test]
fn unacknowledged_messages_of_a_member_that_ends_go_to_another_one() {
    let mut harness = Harness::with(2, 1, Settings::default());
    harness.zone.max_inflight = Some(2);
    let first = group(&mut harness, &[(0, "a")])[0];
    let p = harness.connect(0, "p", V5);
    for n in 0..5 {
        harness.publish(p, "t/1", &format!("m{n}"), 1);
    }
    assert_eq!(harness.payloads(first), ["m0", "m1"]);
    harness.zone.max_inflight = None;
    let second = group(&mut harness, &[(1, "b")])[0];
    harness.ack(first, 1);
    assert_eq!(harness.payloads(first), ["m2"]);
    let m = &mut harness.machines[0];
    assert!(m.shard.kick("a", mqtt::Now(0), &mut m.driver));
    harness.settle();
    assert_eq!(harness.payloads(second), ["m1", "m2", "m3", "m4"]);
}

/// [MQTT-4.8.2-5]
#[test]
fn messages_of_a_member_that_ends_go_back_to_the_group_they_came_from() {
    let mut harness = Harness::new(2, 1);
    for (at, moves_to) in [(0, 0), (0, 1), (1, 0)] {
        let member = harness.connect(at, "member", PERSISTENT);
        harness.got(member);
        for filter in ["$share/g1/t", "$share/g2/t", "#"] {
            harness.subscribe(member, filter, 1);
        }
        let p = harness.connect(1 - at, "p", V5);
        harness.publish(p, "t", "x", 1);
        assert_eq!(harness.payloads(member), ["x", "x", "x"]);
        // The session may have moved to the other node.
        let member = if at == moves_to { member } else { harness.connect(moves_to, "member", PERSISTENT) };
        harness.wait(300);
        let heirs = ["h1", "h2"].map(|id| harness.connect(at, id, ConnectOptions { keep_alive: 0, ..V5 }));
        for (heir, filter) in heirs.into_iter().zip(["$share/g1/t", "$share/g2/t"]) {
            harness.got(heir);
            harness.subscribe(heir, filter, 1);
        }
        harness.lose(member);
        harness.wait(1_001_000);
        assert_eq!(heirs.map(|heir| harness.payloads(heir)), [["x"], ["x"]], "from {at} to {moves_to}");
        heirs.into_iter().for_each(|heir| harness.lose(heir));
    }
}

#[test]
fn a_group_message_for_a_member_that_moves_is_not_lost_when_it_unsubscribes_or_ends() {
    for ends in [false, true] {
        let mut harness = Harness::without_owner_checks(3);
        let p = harness.connect(2, "p", V5);
        let old = harness.connect(0, "x", PERSISTENT);
        harness.got(old);
        harness.subscribe(old, "$share/g/t", 1);
        let new = harness.connect_only(1, "x", ConnectOptions { expiry: if ends { 0 } else { 1000 }, ..PERSISTENT });
        for _ in 0..2 {
            harness.step_without_routes();
        }
        assert_eq!(harness.got(new), ["CONNACK success present"]);
        if ends {
            // The new node has the group now. The message waits there for late messages of the old node.
            harness.spread_routes();
        }
        harness.publish_only(p, "t", "x", 1, false);
        harness.step_without_routes();
        let heir = harness.connect(2, "heir", V5);
        harness.got(heir);
        harness.subscribe(heir, "$share/g/t", 1);
        if ends {
            harness.lose(new);
        } else {
            harness.unsubscribe(new, "$share/g/t");
        }
        harness.wait(2_000);
        assert_eq!(harness.payloads(heir), ["x"], "{ends}");
        assert!(ends || harness.payloads(new).is_empty(), "the member that has left gets no copy");
    }
}

/// Until the handoff is complete, the old node still has a member of the group.
#[test]
fn group_messages_are_not_lost_when_a_members_session_ends_during_its_handoff() {
    for begins_anew_at in [None, Some(0), Some(1), Some(2)] {
        let mut harness = Harness::new(3, 1);
        harness.zone.max_inflight = None;
        let heir = harness.connect(2, "heir", ConnectOptions { keep_alive: 0, ..V5 });
        let old = harness.connect(0, "x", PERSISTENT);
        harness.got(old);
        harness.subscribe(old, "$share/g/t", 1);
        let p = harness.connect(2, "p", ConnectOptions { keep_alive: 0, ..V5 });
        let publish = |harness: &mut Harness, from| {
            (from..from + 10).for_each(|n| harness.publish(p, "t", &format!("m{n:02}"), 1));
        };
        publish(&mut harness, 0);
        harness.got(heir);
        harness.subscribe(heir, "$share/g/t", 1);
        let new = harness.connect(
            1,
            "x",
            ConnectOptions { expiry: if begins_anew_at.is_some() { 1000 } else { 0 }, ..PERSISTENT },
        );
        publish(&mut harness, 10);
        match begins_anew_at {
            None => harness.lose(new),
            Some(at) => drop(harness.connect(at, "x", V5)),
        }
        publish(&mut harness, 20);
        harness.wait(1_000);
        let mut got = harness.payloads(heir);
        got.sort_unstable();
        got.dedup();
        assert_eq!(got, (0..30).map(|n| format!("m{n:02}")).collect::<Vec<_>>(), "{begins_anew_at:?}");
    }
}

/// Each of their nodes still counts the others as members.
#[test]
fn messages_of_members_that_end_at_the_same_time_go_to_the_remaining_one() {
    let mut harness = Harness::new(4, 1);
    harness.zone.max_inflight = None;
    let leaving = group(&mut harness, &[(0, "a"), (1, "b"), (2, "c")]);
    let p = harness.connect(3, "p", V5);
    (0..30).for_each(|n| harness.publish(p, "t/1", &n.to_string(), 1));
    assert_eq!(counts(&mut harness, &leaving).iter().sum::<usize>(), 30);
    let heir = group(&mut harness, &[(3, "heir")]);
    for (m, id) in harness.machines.iter_mut().zip(["a", "b", "c"]) {
        assert!(m.shard.kick(id, mqtt::Now(0), &mut m.driver));
    }
    (0..3).for_each(|_| harness.step_without_routes());
    harness.settle();
    assert_eq!(counts(&mut harness, &heir), [30]);
}

#[test]
fn a_sticky_publisher_on_another_node_keeps_its_member_when_others_join() {
    let settings = Settings { shared_strategy: SharedStrategy::Sticky, ..Settings::default() };
    let mut harness = Harness::with(2, 2, settings);
    let first = [(0, "m0"), (1, "m1")].map(|(at, id)| harness.connect(at, id, V5));
    for c in first {
        harness.got(c);
        harness.subscribe(c, "$share/g/t", 0);
    }
    let publishers: Vec<Conn> = (0..8).map(|n| harness.connect(2, &format!("p{n}0"), V5)).collect();
    let send = |harness: &mut Harness| {
        for (n, p) in publishers.iter().enumerate() {
            harness.publish(*p, "t", &n.to_string(), 0);
        }
        first.map(|c| harness.payloads(c))
    };
    let before = send(&mut harness);
    for id in ["n1", "o1", "q1"] {
        let late = harness.connect(1, id, V5);
        harness.got(late);
        harness.subscribe(late, "$share/g/t", 0);
    }
    assert_eq!(send(&mut harness), before);
}

/// A member on machine 0 that has two messages in its window and three in its queue, and another member that joins afterwards.
fn busy_member(harness: &mut Harness, options: ConnectOptions<'_>, qos: u8, heir_at: usize) -> [Conn; 2] {
    harness.zone.max_inflight = Some(2);
    let busy = harness.connect(0, "busy0", options);
    harness.got(busy);
    harness.subscribe(busy, "$share/g/t/#", qos);
    for n in 0..5 {
        let p = harness.connect(0, "p0", V5);
        harness.publish(p, "t/1", &n.to_string(), qos);
    }
    assert_eq!(harness.payloads(busy), ["0", "1"]);
    [busy, group(harness, &[(heir_at, &format!("heir{heir_at}"))])[0]]
}

#[test]
fn a_member_that_unsubscribes_right_after_a_move_leaves_its_whole_queue_to_the_group() {
    let mut harness = Harness::new(3, 1);
    let [old] = group(&mut harness, &[(0, "x")])[..] else { panic!("one member") };
    harness.lose(old);
    let p = harness.connect(2, "p", V5);
    (0..100).for_each(|n| harness.publish(p, "t/1", &n.to_string(), 1));
    let heir = group(&mut harness, &[(2, "heir")])[0];
    let new = harness.connect(1, "x", PERSISTENT);
    harness.unsubscribe(new, "$share/g/t/#");
    harness.lose(new);
    harness.wait(1_000);
    assert_eq!(harness.read_all(heir).len(), 100);
}

#[test]
fn a_busy_member_that_unsubscribes_and_ends_takes_no_message_of_its_group_along() {
    for (qos, expected) in [(1, &["2", "3", "4", "0", "1"][..]), (2, &["2", "3", "4"])] {
        for how in ["disconnects", "stays away", "is kicked", "is evicted", "moves", "starts clean", "node stops"] {
            for heir_at in [0, 1, 2] {
                let mut harness = Harness::new(2, 2);
                let options = if how == "disconnects" { V5 } else { PERSISTENT };
                let heir_at = if how == "node stops" { 2 } else { heir_at };
                let [busy, heir] = busy_member(&mut harness, options, qos, heir_at);
                harness.unsubscribe(busy, "$share/g/t/#");
                let m = &mut harness.machines[0];
                match how {
                    "is kicked" => assert!(m.shard.kick("busy0", mqtt::Now(0), &mut m.driver)),
                    "is evicted" => m.shard.evict(crate::Victim::Client("busy0"), mqtt::Now(0), &mut m.driver),
                    "node stops" => m.shard.drain(mqtt::Now(0), &mut m.driver),
                    "moves" => drop(harness.connect(2, "busy0", PERSISTENT)),
                    "starts clean" => drop(harness.connect(2, "busy0", V5)),
                    _ => harness.lose(busy),
                }
                harness.wait(1_000);
                assert_eq!(harness.read_all(heir), expected, "QoS {qos}, {how}, heir at {heir_at}");
            }
        }
    }
}

#[test]
fn a_member_that_leaves_its_group_last_keeps_its_messages_until_it_ends() {
    let mut harness = Harness::new(2, 1);
    let [busy, heir] = busy_member(&mut harness, PERSISTENT, 1, 1);
    harness.unsubscribe(heir, "$share/g/t/#");
    let m = &mut harness.machines[0];
    assert!(m.shard.unsubscribe_for_client("busy0", "$share/g/t/#", &mut m.driver));
    harness.lose(busy);
    harness.got(heir);
    harness.subscribe(heir, "$share/g/t/#", 1);
    harness.connect(0, "busy0", V5);
    assert_eq!(harness.read_all(heir), ["0", "1", "2", "3", "4"]);
}

#[test]
fn a_node_that_stops_gives_the_messages_of_its_members_to_other_nodes() {
    let settings = Settings { shared_strategy: SharedStrategy::Local, ..Settings::default() };
    let mut harness = Harness::with(2, 2, settings);
    let [_, heir] = busy_member(&mut harness, PERSISTENT, 1, 2);
    group(&mut harness, &[(1, "sibling1")]);
    for m in &mut harness.machines[..2] {
        m.shard.drain(mqtt::Now(0), &mut m.driver);
    }
    (0..20).for_each(|_| harness.step_without_routes());
    assert_eq!(harness.read_all(heir), ["0", "1", "2", "3", "4"]);
}

/// With `local` each shard picks the other one, as long as it counts on the member there.
#[test]
fn a_message_that_finds_no_member_in_all_its_moves_waits_until_the_routes_are_current() {
    let settings = Settings { shared_strategy: SharedStrategy::Local, ..Settings::default() };
    let mut harness = Harness::with(2, 2, settings);
    let [_, heir] = busy_member(&mut harness, PERSISTENT, 1, 2);
    group(&mut harness, &[(1, "sibling1")]);
    for (m, id) in harness.machines.iter_mut().zip(["busy0", "sibling1"]) {
        assert!(m.shard.kick(id, mqtt::Now(0), &mut m.driver));
    }
    (0..20).for_each(|_| harness.step_without_routes());
    harness.wait(100);
    assert_eq!(harness.read_all(heir), ["0", "1", "2", "3", "4"]);
}
