//! Logins, wills, sleep, and the addresses of devices.

use super::*;

const WAKE: Packet<'_> = Pingreq { client_id: b"dev" };
const PING: Packet<'_> = Pingreq { client_id: b"" };
const WILL_TOPIC: Packet<'_> = WillTopic { flags: Some(Flags(0)), topic: b"gone" };

#[test]
fn a_stranger_finds_the_gateway_and_learns_that_it_must_connect() {
    let mut world = World::new();
    assert_eq!(world.wait(900_000).fx.broadcasts, [[5, 0, 1, 3, 132]; 2]);
    world.send(SearchGw { radius: 0 }).send(WAKE).gets(&[GwInfo { gateway_id: 1, address: b"" }, BYE]);
    world.send(PING).gets(&[BYE]);
    world.send(publish(2, AB, 0, b"")).send(register(0, 1, "t")).gets(&[BYE, BYE]);
    world.send(BYE).send(Pingresp).send(ACCEPTED).send(publish(0x62, AB, 0, b"")).gets(&[]).calls(&[]);
}

#[test]
fn garbage_ends_no_session_but_silence_does() {
    let mut world = World::connected();
    for garbage in [&b""[..], b"\x03\x18\x00", b"\x02\x18\x00", b"\x02\x03", b"\x04\xFE\x00\x01\x02\x18"] {
        world.gateway.receive(&world.peer, garbage, world.now, &mut world.fx);
    }
    world.wait(500_000).send(PING).gets(&[Pingresp]).wait(899_999).calls(&[]);
    world.wait(1).calls(&[Call::Close(EndReason::TimedOut)]).gets(&[]);
}

#[test]
fn a_second_connect_gets_its_connack_again_or_a_new_session() {
    let (mut world, again) = (World::connected(), connect("dev", Flags::CLEAN));
    world.send(again).gets(&[ACCEPTED]).calls(&[]).send(register(0, 1, "t")).gets(&[regack(3, 1, 0)]);
    world.send(connect("banned", 0)).verdict(Event::Ended(Reason::Banned)).gets(&[Connack { code: 1 }]);
    world.send(publish(0, 3, 0, b"x")).published(&["t x"]);
    world.send(again).send(again).admit().gets(&[ACCEPTED]).calls(&[Call::Close(EndReason::Lost)]);
    world.send(publish(0x20, 3, 1, b"x")).gets(&[puback(3, 1, 2)]);
    world.send(again).event(Event::Ended(Reason::SessionTakenOver)).admit().gets(&[ACCEPTED]);
    world.event(Event::Ended(Reason::AdministrativeAction)).gets(&[BYE]);
}

#[test]
fn a_client_id_may_have_any_bytes() {
    for (client_id, text) in [(&b"dev\0"[..], r"dev\x00"), (b"\xFF\x01", r"\xff\x01"), ("é".as_bytes(), "é")] {
        let mut world = World::new();
        world.send(Connect { flags: Flags(0), protocol_id: 1, keep_alive: 600, client_id });
        assert!(matches!(&world.fx.calls[..], [(_, Call::Open { client_id, .. })] if client_id == text));
        world.admit().send(sleep(10)).deliver("ab", 0, 0, b"x").gets(&[ACCEPTED, BYE]);
        world.at(1, 2).send(Pingreq { client_id }).gets(&[publish(2, AB, 0, b"x")]);
    }
}

#[test]
fn a_will_comes_before_the_login_and_changes_in_parts() {
    let (mut world, payload) = (World::new(), WillMsg { payload: b"1" });
    let will = |topic: &str, payload: &str| Some((topic.to_owned(), Vec::from(payload)));
    world.send(connect("dev", Flags::WILL)).send(WILL_TOPIC).gets(&[WillTopicReq, WillMsgReq]).calls(&[]).send(payload);
    assert!(
        matches!(&world.fx.calls[0].1, Call::Open { will: sent, is_persistent: true, .. } if *sent == will("gone", "1"))
    );
    world.admit().send(payload).gets(&[ACCEPTED, ACCEPTED]);
    world.send(WillMsgUpd { payload: b"2" }).gets(&[WillMsgResp { code: 0 }]);
    for (flags, topic, code) in [(Some(Flags(0)), "new", 0), (Some(Flags(0)), "#", 3), (None, "", 0)] {
        world.send(WillTopicUpd { flags, topic: topic.as_bytes() }).gets(&[WillTopicResp { code }]);
    }
    world.calls(&[will("gone", "2"), will("new", "2"), None].map(Call::SetWill));
    world.send(BYE).gets(&[BYE]).calls(&[Call::Close(EndReason::Normal)]);
}

#[test]
fn a_device_whose_will_has_an_invalid_topic_connects_without_it() {
    for topic in [&b"gone\0"[..], b"gone/#", b"\xFF"] {
        let mut world = World::new();
        world.send(connect("dev", Flags::WILL)).send(WillTopic { flags: Some(Flags(0)), topic });
        world.send(WillMsg { payload: b"1" });
        assert!(matches!(&world.fx.calls[..], [(_, Call::Open { will: None, .. })]));
        world.admit().gets(&[WillTopicReq, WillMsgReq, ACCEPTED]);
    }
}

#[test]
fn a_flood_of_handshakes_displaces_only_its_own() {
    let (mut world, long) = (World::new(), "x".repeat(60_000));
    world.send(connect("dev", Flags::WILL));
    for port in 0..1_000 {
        world.at(2, port).send(connect(&long, Flags::WILL)).fx.answers.clear();
    }
    world.at(2, 0).send(WILL_TOPIC).gets(&[]).at(1, 1).send(WILL_TOPIC).gets(&[WillMsgReq]);
    world.wait(30_000).send(WillMsg { payload: b"" }).calls(&[]);
}

#[test]
fn a_sleeper_gets_all_its_messages_behind_a_new_port_and_then_pingresp() {
    let mut world = World::connected();
    world
        .send(sleep(10))
        .gets(&[BYE])
        .deliver("ab", 0, 0, b"0")
        .deliver("ab", 1, 1, b"1")
        .wait(9_000)
        .send(PING)
        .gets(&[]);
    world.at(2, 1).send(WAKE).gets(&[BYE]).at(1, 2).send(PING).gets(&[BYE]).calls(&[]);
    world.send(WAKE).gets(&[publish(2, AB, 0, b"0"), publish(0x22, AB, 1, b"1")]);
    world.send(WAKE).gets(&[publish(0xA2, AB, 1, b"1")]).send(puback(AB, 1, 0));
    world.calls(&[Call::Moved(peer(1, 2).address()), acked(AckKind::Puback, 1), Call::Ping]);
    world.deliver("ab", 1, 2, b"2").send(puback(AB, 2, 0)).event(Event::Pong).gets(&[publish(0x22, AB, 2, b"2")]);
    world.calls(&[acked(AckKind::Puback, 2), Call::Ping]).event(Event::Pong).gets(&[Pingresp]);
    world.wait(9_000).send(WAKE).event(Event::Pong).gets(&[Pingresp]).wait(14_999).calls(&[Call::Ping]);
    world
        .deliver("ab", 0, 0, b"")
        .wait(1)
        .calls(&[dropped("ab", LossReason::Expired), Call::Close(EndReason::Overslept)])
        .gets(&[]);
    World::connected().send(sleep(0)).gets(&[BYE]).calls(&[Call::Close(EndReason::Overslept)]);
}

#[test]
fn a_sleeper_may_be_late_by_half_of_a_short_sleep_and_a_tenth_of_a_long_one() {
    for (seconds, limit_ms) in [(4, 6_000), (60, 90_000), (61, 67_100), (u16::MAX, 72_088_500)] {
        let mut world = World::connected();
        world.fx.zone.session_expiry_interval = std::time::Duration::from_secs(86_400);
        world.send(sleep(seconds)).wait(limit_ms - 1).send(WAKE).event(Event::Pong).gets(&[BYE, Pingresp]);
        world.wait(limit_ms - 1).calls(&[Call::Ping]).wait(1).calls(&[Call::Close(EndReason::Overslept)]);
    }
}

#[test]
fn an_unknown_topic_id_gets_its_return_code_with_qos_0_too() {
    let mut world = World::with(Sn { enable_qos3: true, ..Sn::default() });
    world.send(connect("dev", 0)).admit().gets(&[ACCEPTED]);
    world.send(publish(0, 9, 0, b"x")).send(publish(0x61, 9, 0, b"x")).gets(&[puback(9, 0, 2)]).calls(&[]);
}

#[test]
fn the_port_of_a_sleeper_may_go_to_another_device() {
    let mut world = World::connected();
    world.send(sleep(10)).deliver("ab", 0, 0, b"secret").send(publish(2, AB, 0, b"x")).gets(&[BYE, BYE]);
    world.send(connect("other", Flags::CLEAN)).admit().gets(&[ACCEPTED]).calls(&[]);
    world.at(1, 2).send(connect("dev", 0)).gets(&[ACCEPTED, publish(2, AB, 0, b"secret")]);
    world.send(sleep(10)).send(connect("dev", Flags::CLEAN | Flags::WILL)).gets(&[BYE, ACCEPTED]);
    world.wait(60_000).calls(&[Call::Moved(peer(1, 2).address())]);
}

#[test]
fn the_queue_of_a_sleeper_drops_its_oldest_messages_and_leaves_in_batches() {
    let mut world = World::connected();
    world.send(sleep(10)).gets(&[BYE]).fx.zone.max_mqueue_len = Some(20);
    let payloads = Vec::from_iter((0..21).map(|number| [number]));
    let packets = Vec::from_iter(payloads.iter().map(|payload| publish(2, AB, 0, payload)));
    for payload in &payloads {
        world.deliver("ab", 0, 0, payload);
    }
    world.calls(&[dropped("ab", LossReason::QueueFull)]).send(WAKE).gets(&packets[1..17]).wait(5).gets(&packets[17..]);
}

#[test]
fn qos_minus_1_has_a_login_for_each_ip_address() {
    let mut world = World::with(Sn { enable_qos3: true, ..Sn::default() });
    world.send(publish(0x61, 9, 0, b"unknown")).calls(&[]);
    world.send(publish(0x62, AB, 0, b"1")).at(1, 2).send(publish(0x61, 2, 0, b"2")).admit();
    world.published(&["ab 1", "/predefined/topic/name/nice 2"]);
    world.at(2, 1).send(publish(0x62, AB, 0, b"3")).verdict(Event::Ended(Reason::Banned));
    world.wait(30_000).calls(&[Call::Close(EndReason::Normal)]).gets(&[]);
}
