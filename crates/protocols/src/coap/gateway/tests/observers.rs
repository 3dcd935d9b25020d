//! Notifications: their order, their end, moves, and forged addresses.

use super::*;

#[test]
fn a_burst_goes_out_one_at_a_time_and_its_excess_is_reported() {
    let mut world = World::new();
    world.ask(observe("mqtt/a/#", 0));
    (0..1003u16).for_each(|number| world.deliver("a/b", &number.to_be_bytes()));
    assert_eq!(world.dropped, [LossReason::QueueFull; 2]);
    for (sequence, number) in (1..).zip([0].into_iter().chain(3..1003u16)) {
        let got = world.acknowledged();
        assert_eq!(
            (got.payload(), got.option_number(Observe), got.content_format()),
            (&number.to_be_bytes()[..], Some(sequence), Some(42))
        );
    }
    world.ask(observe("mqtt/b", 0));
    let topics = ["a", "b", "b", "a"];
    topics.iter().for_each(|topic| world.deliver(topic, topic.as_bytes()));
    topics.iter().for_each(|topic| assert_eq!(world.acknowledged().payload(), topic.as_bytes()));
}

#[test]
fn five_copies_without_an_answer_end_an_observation() {
    let mut world = World::new();
    world.ask(observe("mqtt/a", 0));
    world.wait(1_000_000);
    (0..2).for_each(|_| world.deliver("a", b"1"));
    world.wait(61_999);
    let are_pings: Vec<bool> = world.fx.sent.drain(..).map(|(_, datagram)| datagram.len() == 4).collect();
    assert_eq!((are_pings, world.subscriptions.len()), (vec![false, false, false, false, true, false, true], 1));
    world.wait(31_001);
    assert_eq!((world.fx.sent.len(), world.subscriptions.len(), world.dropped.len()), (0, 0, 2));
    world.assert_nothing_remains();
}

#[test]
fn an_observer_that_ignores_duplicates_survives_a_lost_ack() {
    let mut world = World::new();
    world.ask(observe("mqtt/a", 0));
    (0..3).for_each(|number| world.deliver("a", &[number]));
    for (number, silence_ms) in [(0, 21_000), (1, 3_000)] {
        for ms in [silence_ms, 300, 300, 300, 300] {
            world.wait(ms);
            while world.fx.sent.len() > 1 {
                assert_eq!(world.next().payload(), [number]);
            }
            world.answer_ping();
        }
    }
    assert_eq!((world.acknowledged().payload(), world.dropped.len()), (&[2][..], 2));
}

#[test]
fn only_the_rst_of_the_observer_ends_an_observation() {
    for registration in [observe("mqtt/a", 0), non(observe("mqtt/a", 0))] {
        let (mut world, kind) = (World::new(), registration.header.kind);
        world.ask(registration);
        world.deliver("a", b"1");
        let header = world.next().header;
        for (port, left) in [(2, 1), (1, 0)] {
            world.peer.port = port;
            world.send(&message::reset(header.id));
            assert_eq!((header.kind, world.subscriptions.len()), (kind, left));
        }
        world.assert_nothing_remains();
    }
}

#[test]
fn late_duplicates_neither_revive_nor_end_an_observation() {
    let mut world = World::new();
    let [first, cancel, second] = [0, 1, 0].map(|action| world.encode(observe("mqtt/a", action)));
    for (datagram, count) in [(&first, 1), (&cancel, 0), (&first, 0), (&second, 1), (&cancel, 1)] {
        world.send(datagram);
        assert_eq!((world.next().header.code, world.subscriptions.len()), (CONTENT, count));
    }
}

#[test]
fn notifications_move_by_a_registration_or_when_the_old_port_is_dead() {
    let mut world = World::new();
    world.ask(observe("mqtt/a", 0));
    world.deliver("a", b"1");
    world.next();
    world.peer.port = 2;
    world.ask(observe("mqtt/a", 0));
    assert_eq!(world.acknowledged().payload(), b"1");

    world.peer.port = 3;
    world.ask(put("mqtt/b", b""));
    world.deliver("a", b"2");
    world.deliver("a", b"3");
    world.wait(9_000);
    assert!(world.fx.sent.drain(..3).all(|(to, _)| to.port == 2));
    assert_eq!([world.acknowledged().payload(), world.acknowledged().payload()], [b"2", b"3"]);

    world.event(SessionId(0), Event::Ended(Reason::ServerShuttingDown));
    assert_eq!(world.next().header.code, UNAVAILABLE);
    world.assert_nothing_remains();
}

#[test]
fn a_silent_non_observer_gets_a_con_now_and_then() {
    let mut world = World::new();
    world.ask(non(observe("mqtt/a", 0)));
    for (count, pause_ms) in [(30, 10_000), (20, 600_000), (1, 86_400_000)] {
        for _ in 0..count {
            world.deliver("a", b"1");
            assert_eq!(world.next().header.kind, Kind::NonConfirmable);
            world.wait(pause_ms);
        }
        world.deliver("a", b"2");
        world.acknowledged();
    }
}

#[test]
fn forged_observers_in_one_network_share_an_allowance_and_end() {
    let mut world = World::new();
    for host in 0..10 {
        world.peer.ip = [10, 0, 0, host].into();
        world.ask(non(observe(&format!("mqtt/a?c={host}"), 0)));
    }
    (0..100).for_each(|_| world.deliver("a", &[0; 1000]));
    world.assert_nothing_remains();
    assert!(
        world.fx.sent.iter().map(|(_, datagram)| datagram.len() as u64).sum::<u64>() <= crate::allowance::BURST_BYTES
    );
}

#[test]
fn beyond_the_allowance_a_peer_answers_one_ping_and_gets_everything() {
    let mut world = World::new();
    world.ask(put("ps/v", &[0; 1000]));
    world.ask(non(observe("mqtt/a", 0)));
    (0..300).for_each(|_| world.deliver("a", &[0; 1000]));
    world.answer_ping();
    assert_eq!(world.fx.sent.drain(..).count(), 300);

    world.peer.port = 2;
    world.send(&request(GET, "ps/v").encode());
    world.answer_ping();
    assert_eq!(world.next().payload(), [0; 1000]);
    assert_eq!(world.ask(request(GET, "ps/v")).payload(), [0; 1000]);
}

#[test]
fn an_ack_with_a_token_releases_the_next_notification() {
    let mut world = World::new();
    world.ask(observe("mqtt/a", 0));
    world.deliver("a", b"1");
    world.deliver("a", b"2");
    let [high, low] = world.next().header.id.to_be_bytes();
    world.send(&[0x61, EMPTY, high, low, b't']);
    assert_eq!(world.next().payload(), b"2");
}

#[test]
fn an_observation_has_one_format_and_obeys_accept() {
    let mut world = World::new();
    world.ask(request(PUT, "ps/a").with_number(ContentFormat, 50).with_payload(b"0"));
    for (uri, accept, format) in
        [("ps/a", None, 50), ("ps/a", Some(50), 50), ("mqtt/a", None, 42), ("mqtt/a", Some(0), 0)]
    {
        assert_eq!(world.ask(observe(uri, 0).with_number(Accept, accept)).content_format(), Some(format));
        world.deliver("a", b"1");
        assert_eq!(world.acknowledged().content_format(), Some(format));
        world.ask(observe(uri, 1));
    }
    for get in [request(GET, "ps/a"), observe("ps/a", 0), request(GET, ".well-known/core")] {
        assert_eq!(world.code(get.with_number(Accept, 42)), NOT_ACCEPTABLE);
    }
    assert!(world.subscriptions.is_empty());
    assert_eq!(world.code(request(PUT, "ps/a").with_number(ContentFormat, 50).with_number(Accept, 42)), CHANGED);
}

#[test]
fn an_observation_ends_when_its_topic_gets_another_format() {
    let mut world = World::new();
    world.ask(request(PUT, "ps/a").with_number(ContentFormat, 50));
    world.ask(observe("ps/a", 0));
    assert_eq!([world.code(request(DELETE, "ps/a")), world.code(put("ps/a", b"1"))], [DELETED, CREATED]);
    world.deliver("a", b"1");
    assert_eq!((world.next().header.code, world.subscriptions.len()), (NOT_ACCEPTABLE, 0));
    assert_eq!(world.dropped, [LossReason::Rejected]);
}

#[test]
fn the_next_notification_waits_for_the_last_copy_of_a_request_for_a_block() {
    let mut world = World::new();
    world.ask(observe("mqtt/a", 0));
    (1..=2).for_each(|byte| world.deliver("a", &[byte; 1500]));
    world.acknowledged();
    world.wait(crate::coap::retransmission::TRANSMIT_SPAN_MS + 2_000);
    let last = world.ask(request(GET, "mqtt/a").with_block(Block2, Block::FIRST.next()));
    assert_eq!((last.payload(), world.dropped.len()), (&[1; 476][..], 0));
}
