//! Topics, and messages in both directions.

use super::*;

#[test]
fn topics_get_ids_and_are_checked_when_they_are_used() {
    let mut world = World::connected();
    for (topic, topic_id, code) in
        [("t", 3, 0), ("", 4, 0), ("\0", 5, 0), ("t", 3, 0), ("t/+", 0, 3), ("/predefined/topic/name/nice", 2, 0)]
    {
        world.send(register(0, 1, topic)).gets(&[regack(topic_id, 1, code)]);
    }
    for (kind, topic_id, code) in [(0, 4, 3), (0, 5, 3), (0, 6, 2), (2, 0x2F23, 3), (2, 0xFFFF, 3), (3, 3, 3)] {
        world
            .send(publish(kind, topic_id, 0, b""))
            .gets((code == 2).then_some(puback(topic_id, 0, code)).as_slice())
            .send(publish(0x40 | kind, topic_id, 1, b""))
            .gets(&[puback(topic_id, 1, code)]);
    }
    world.fx.zone.max_packet_size = Some(100);
    world.send(publish(0x20, 3, 1, &[0; 100])).gets(&[puback(3, 1, 3)]);
    world
        .send(publish(1, 3, 0, b"1"))
        .send(publish(0, 1, 0, b"2"))
        .published(&["t 1", "/predefined/topic/name/hello 2"]);
    for number in 0..17 {
        world.send(register(0, 1, &format!("{number:60000}"))).gets(&[regack(6 + number, 1, 0)]);
    }
    world.send(register(0, 1, &"x".repeat(60_000))).gets(&[regack(0, 1, 3)]);
}

#[test]
fn a_suback_has_the_topic_id_and_comes_before_messages() {
    let mut world = World::connected();
    let subscribe =
        |kind: u8, topic: &'static str| Subscribe { flags: Flags(0x20 | kind), id: 1, topic: topic.as_bytes() };
    let suback = |flags, topic_id, code| Suback { flags: Flags(flags), topic_id, id: 1, code };
    let granted = Event::Subscribed { packet_id: 1, outcome: Ok(QoS::AtLeastOnce) };
    world
        .send(subscribe(0, "t"))
        .deliver("t", 0, 0, b"")
        .event(granted)
        .gets(&[suback(0x20, 3, 0), publish(0, 3, 0, b"")]);
    for (kind, topic, topic_id) in [(0, "t/#", 0), (2, "ab", 0), (1, "\0\x02", 2)] {
        world.send(subscribe(kind, topic)).gets(&[]).event(granted).gets(&[suback(0x20, topic_id, 0)]);
    }
    world.send(subscribe(1, "\0\x09")).send(subscribe(0, "#/t")).gets(&[suback(0x20, 9, 2), suback(0x20, 0, 3)]);
    world
        .send(subscribe(0, "#"))
        .event(Event::Subscribed { packet_id: 1, outcome: Err(Reason::NotAuthorized) })
        .gets(&[suback(0, 0, 3)]);
    world.send(Unsubscribe { flags: Flags(0), id: 2, topic: b"t" }).gets(&[]);
    world.event(Event::Unsubscribed { packet_id: 2 }).gets(&[Unsuback { id: 2 }]);
}

#[test]
fn a_copy_is_confirmed_but_published_only_if_the_broker_has_refused_the_original() {
    let (mut world, copy) = (World::connected(), publish(0xA2, AB, 1, b"x"));
    world.send(publish(0x22, AB, 1, b"x")).send(copy).published(&["ab x"]).gets(&[]);
    world
        .event(Event::Ack { kind: AckKind::Puback, packet_id: 1, reason: Reason::QuotaExceeded })
        .gets(&[puback(AB, 1, 1)]);
    world.send(copy).published(&["ab x"]).ack(AckKind::Puback, 1).wait(60_000);
    world.send(copy).calls(&[]).gets(&[puback(AB, 1, 0); 2]);
}

#[test]
fn firmware_with_few_message_ids_loses_no_message() {
    for (ids, pause_ms) in [(1, 0), (255, 0), (2, 3_000)] {
        let mut world = World::connected();
        for id in (0..600).map(|number| 1 + number % ids) {
            world.send(publish(0x22, AB, id, b"x")).published(&["ab x"]).ack(AckKind::Puback, id).wait(pause_ms);
        }
    }
    let mut world = World::connected();
    for flags in [0x42, 0x42, 0xC2] {
        world
            .send(publish(flags, AB, 0, b"x"))
            .ack(AckKind::Pubrec, 0x8000)
            .send(publish(flags, AB, 0, b"x"))
            .published(&["ab x"]);
        world.send(Pubrel { id: 0 }).ack(AckKind::Pubcomp, 0x8000).gets(&[
            Pubrec { id: 0 },
            Pubrec { id: 0 },
            Pubcomp { id: 0 },
        ]);
    }
}

#[test]
fn a_retransmission_does_not_hide_the_next_reading_with_its_id() {
    let mut world = World::connected();
    for (flags, id) in [(0xA2, 1), (0x22, 2), (0x22, 1)] {
        world.send(publish(flags, AB, id, b"x")).published(&["ab x"]).ack(AckKind::Puback, id).wait(3_000);
    }
}

#[test]
fn a_confirmation_precedes_messages_unless_it_is_late_or_they_are_many() {
    let (mut world, echo) = (World::connected(), publish(2, AB, 0, b"x"));
    world.send(publish(0x22, AB, 1, b"x")).send(publish(0x42, AB, 2, b"x"));
    world.deliver("ab", 0, 0, b"x").ack(AckKind::Puback, 1).gets(&[puback(AB, 1, 0), echo]);
    world.deliver("ab", 0, 0, b"x").wait(499).gets(&[]).wait(1).gets(&[echo]);
    for _ in 0..9 {
        world.deliver("ab", 0, 0, b"x");
    }
    world.gets(&[echo; 8]).ack(AckKind::Pubrec, 2).gets(&[Pubrec { id: 2 }, echo]);
}

#[test]
fn puback_and_pubrec_acknowledge_either_qos() {
    let mut world = World::connected();
    world.deliver("ab", 2, 1, b"").send(puback(AB, 1, 0)).ack(AckKind::Pubrel, 1);
    world.calls(&[acked(AckKind::Pubrec, 1), acked(AckKind::Pubcomp, 1)]).gets(&[publish(0x42, AB, 1, b"")]);
    world.deliver("ab", 1, 2, b"").send(Pubrec { id: 2 }).send(Pubcomp { id: 2 }).wait(60_000);
    world.calls(&[acked(AckKind::Puback, 2)]).gets(&[publish(0x22, AB, 2, b""), Pubrel { id: 2 }]);
}

#[test]
fn a_disconnect_waits_for_the_pubcomp_that_the_gateway_owes() {
    let mut world = World::connected();
    world.deliver("ab", 2, 1, b"").send(puback(AB, 1, 0)).send(BYE).gets(&[publish(0x42, AB, 1, b"")]);
    world.ack(AckKind::Pubrel, 1).gets(&[BYE]);
    world.calls(&[acked(AckKind::Pubrec, 1), acked(AckKind::Pubcomp, 1), Call::Close(EndReason::Normal)]);
}

#[test]
fn a_repeated_pubrec_gets_its_pubrel_at_once() {
    let mut world = World::connected();
    world.deliver("ab", 2, 1, b"").gets(&[publish(0x42, AB, 1, b"")]);
    world.send(Pubrec { id: 1 }).ack(AckKind::Pubrel, 1).send(Pubrec { id: 1 });
    world.gets(&[Pubrel { id: 1 }; 2]).calls(&[acked(AckKind::Pubrec, 1)]);
}

#[test]
fn requests_wait_in_their_order_for_the_login_and_for_capacity() {
    let mut world = World::new();
    world.send(connect("dev", 0)).send(publish(2, AB, 0, b"1")).admit().published(&["ab 1"]).fx.is_full = true;
    world.send(publish(0x22, AB, 1, b"2")).send(BYE).gets(&[ACCEPTED]).calls(&[]);
    for _ in 0..5 {
        world.send(publish(2, AB, 0, &[0; 60_000]));
    }
    world
        .calls(&[dropped("ab", LossReason::QueueFull)])
        .send(publish(0x22, AB, 2, &[0; 60_000]))
        .gets(&[puback(AB, 2, 1)])
        .fx
        .is_full = false;
    world.event(Event::Capacity).published(&["ab 2"]).ack(AckKind::Puback, 1).gets(&[puback(AB, 1, 0), BYE]);
}

#[test]
fn messages_wait_in_their_order_for_a_regack() {
    let mut world = World::connected();
    world
        .deliver("t/1", 0, 0, b"1")
        .deliver("t/1", 0, 0, b"2")
        .deliver("t/2", 1, 0x8007, b"3")
        .deliver("ab", 0, 0, b"4");
    world.wait(5_000).gets(&[register(3, 3, "t/1"); 2]).send(regack(3, 3, 0));
    world.gets(&[publish(0, 3, 0, b"1"), publish(0, 3, 0, b"2"), register(4, 7, "t/2")]).send(regack(4, 7, 0));
    world
        .gets(&[publish(0x20, 4, 0x8007, b"3"), publish(2, AB, 0, b"4")])
        .wait(30_000)
        .gets(&[publish(0xA0, 4, 0x8007, b"3")]);
    world
        .send(puback(4, 0x8007, 2))
        .gets(&[register(4, 7, "t/2")])
        .send(regack(4, 7, 0))
        .gets(&[publish(0x20, 4, 0x8007, b"3")]);
    world.send(puback(4, 0x8007, 0)).send(puback(4, 0x8007, 0)).calls(&[acked(AckKind::Puback, 0x8007)]);
}

#[test]
fn a_message_that_cannot_arrive_is_reported_and_blocks_no_other() {
    let (mut world, large) = (World::connected(), vec![0; 65_499]);
    world.deliver("t/1", 1, 1, &large).calls(&[dropped("t/1", LossReason::TooLarge), acked(AckKind::Puback, 1)]);
    world.deliver("ab", 2, 2, &large).ack(AckKind::Pubrel, 2);
    world.calls(&[dropped("ab", LossReason::TooLarge), acked(AckKind::Pubrec, 2), acked(AckKind::Pubcomp, 2)]);
    world.deliver("ab", 0, 0, &large[1..]).gets(&[publish(2, AB, 0, &large[1..])]);
    world
        .deliver("t/1", 1, 3, b"")
        .send(regack(3, 3, 3))
        .calls(&[dropped("t/1", LossReason::Rejected), acked(AckKind::Puback, 3)]);
    world.deliver("t/1", 0, 0, b"").deliver("ab", 0, 0, b"").wait(19_999).gets(&[register(3, 3, "t/1"); 5]);
    world.wait(1).gets(&[publish(2, AB, 0, b"")]).calls(&[dropped("t/1", LossReason::Expired)]);
}

#[test]
fn a_held_message_leaves_before_the_disconnect_that_follows_it() {
    let mut world = World::connected();
    world.send(publish(0x22, AB, 1, b"x")).deliver("ab", 0, 0, b"y").send(BYE).gets(&[]);
    world.ack(AckKind::Puback, 1).gets(&[puback(AB, 1, 0), publish(2, AB, 0, b"y"), BYE]);
}
