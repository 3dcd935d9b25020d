//! Commands in flight, and queue mode.

use std::time::Duration;

use mqtt::packet::Publish;
use mqtt::{Properties, Property};

use super::*;

#[test]
fn commands_go_one_at_a_time_below_the_alternate_path() {
    let mut world = World::with_device("");
    world.post("rd/d", r#"</a/b>;rt="oma.lwm2m",</a/b/3/0>"#);
    assert_eq!(world.reported("/data/objectList"), [json!(["/3/0"])]);
    let ([first], []) = (world.command("read", "/3/0/0"), world.command("read", "/3/0/1"));
    let [second] = world.send(&content(&first, "Acme"));
    for answer in [content(&second, "X1"), content(&first, "Acme"), content(&second, "X1")] {
        let [] = world.send(&answer);
    }
    assert_eq!(paths(&[first, second]), ["a/b/3/0/0", "a/b/3/0/1"]);
    assert_eq!(world.reported("/data/content/0/value"), ["Acme", "X1"]);
    assert!(world.wait(300_000).is_empty() && world.losses.is_empty());
    assert!(world.gateway.last_answer("d", "read", "/3/0/0").is_some());
    let [_] = world.command("read", "/3/0/0");
    assert_eq!(world.gateway.last_answer("d", "read", "/3/0/0"), None);
}

#[test]
fn a_separate_answer_is_acknowledged_once_the_broker_has_it() {
    let mut world = World::with_device("");
    let [request] = world.command("read", "/3/0/0");
    world.deliver(&empty(Acknowledgement, &request));
    world.deliver(&empty(Acknowledgement, &request));
    assert!(world.wait(100_000).is_empty());
    let answer = world.message(Confirmable, CONTENT, request.header.token);
    world.fx.is_full = true;
    let [] = world.send(&answer);
    (world.fx.is_full, world.verdict) = (false, Reason::QuotaExceeded);
    let [] = world.send(&answer);
    world.verdict = Reason::Success;
    world.deliver(&answer);
    assert!(world.fx.sent.is_empty());
    for _ in 0..2 {
        world.peer.port += 1;
        assert_eq!(world.ask(&answer), empty(Acknowledgement, &answer).header);
    }
    assert_eq!(world.reported("/msgType"), ["ack", "read"]);
}

#[test]
fn a_failed_command_is_counted_and_has_no_uplink() {
    let mut world = World::with_device("");
    let [] = world.command("dance", "/3");
    for kind in [Reset, Acknowledgement] {
        let [request] = world.command("read", "/3");
        let [] = world.send(&empty(kind, &request));
    }
    let [] = world.command("read", "/1");
    // The device has acknowledged the command before, and has some time to answer that first.
    assert!(world.wait(29_999).is_empty());
    let request = world.wait(1).remove(0);
    assert_eq!(world.wait(61_999).iter().map(|copy| copy.header).collect::<Vec<_>>(), [request.header; 4]);
    assert_eq!(take(&mut world.losses), [LossReason::Rejected; 2]);
    for ms in [31_001, 124_000] {
        assert!(world.wait(ms).is_empty());
        assert_eq!(take(&mut world.losses), [LossReason::Expired]);
    }
    assert_eq!(world.reported("/msgType"), ["ack"]);
}

#[test]
fn queued_commands_follow_the_next_contact_in_order() {
    for query in ["&b=UQ", "&b=SQ", "&b=UQS", "&b=U&Q"] {
        let mut world = World::with_device(query);
        world.fx.zone.max_mqueue_len = Some(3);
        for path in ["/1", "/2", "/3", "/4"] {
            let [] = world.command("read", path);
        }
        assert!(world.wait(3_600_000).is_empty());
        let update = world.request(POST, "rd/d").with_payload(b"</3>");
        let [_, first] = world.send(&update);
        let [] = world.send(&content(&first, ""));
        assert_eq!((paths(&[first]), world.wait(99).len()), (vec!["1".into()], 0));
        for (ms, path) in [(1, "2"), (100, "3")] {
            let requests = world.wait(ms);
            assert_eq!(paths(&requests), [path]);
            let [] = world.send(&content(&requests[0], ""));
        }
        let [] = world.command("read", "/5");
        assert!(world.wait(1000).is_empty());
        assert_eq!(world.losses, [LossReason::QueueFull]);
    }
}

#[test]
fn the_window_of_queue_mode_counts_from_the_last_contact() {
    let mut world = World::new(Lwm2m { qmode_time_window: Duration::from_secs(22), ..Lwm2m::default() });
    world.post("rd?ep=d&lwm2m=1.1&Q", "");
    let [_, token] = ["/3/0/0", "/3/0/1"].map(|path| {
        world.wait(21_999);
        world.uplinks.clear();
        world.observe(path)
    });
    world.wait(22_000);
    let [] = world.command("read", "/3");
    let notification = world.notification(Confirmable, token, 1);
    assert_eq!(world.send(&notification).map(|it| it.header.code), [EMPTY, GET]);
}

#[test]
fn a_device_that_falls_asleep_keeps_the_rest_of_its_queue() {
    let mut world = World::with_device("&Q");
    for number in 0..20 {
        let [] = world.command("read", &number.to_string());
    }
    for first in ["0", "1"] {
        let update = world.request(POST, "rd/d");
        assert_eq!(paths(&world.send::<2>(&update)), ["", first]);
        world.wait(600_000);
    }
}

#[test]
fn a_command_expires_in_the_queue() {
    let (mut world, mut list) = (World::with_device("&Q"), Vec::new());
    Property::MessageExpiry(5).write(&mut list);
    let reboot = publication(r#"{"msgType":"execute","data":{"path":"/3/0/4"}}"#);
    world.event(world.session, Event::Message(Publish { properties: Properties::from_trusted_bytes(&list), ..reboot }));
    world.wait(5_001);
    assert_eq!((world.post("rd/d", ""), world.losses), (CHANGED, vec![LossReason::Expired]));
}

#[test]
fn the_queue_has_a_limit_in_bytes() {
    let mut world = World::with_device("&Q");
    let text = "x".repeat(900_000);
    (0..5).for_each(|_| world.write(&text));
    let [] = world.command("read", "/3");
    assert_eq!(world.losses, [LossReason::QueueFull]);
}

#[test]
fn an_empty_ack_may_have_a_token() {
    let mut world = World::with_device("");
    let [Message { header, .. }] = world.command("execute", "/3/0/4");
    let ack = [&[0x68, EMPTY], &header.id.to_be_bytes(), header.token.as_bytes()].concat();
    world.gateway.receive(&world.peer, &ack, world.now, &mut world.fx);
    assert!(world.wait(100_000).is_empty());
    assert_eq!(world.reported("/msgType"), ["ack"]);
}

#[test]
fn the_commands_of_a_silent_device_end_within_two_time_outs() {
    let mut world = World::with_device("");
    (0..100).for_each(|_| world.write("x"));
    assert_eq!(world.wait(2 * 93_000).len(), 10);
    assert_eq!(take(&mut world.losses), [LossReason::Expired; 100]);

    // One lost command costs no other.
    (0..3).for_each(|_| world.write("x"));
    while world.losses.is_empty() {
        let second = world.wait(1_000).pop().filter(|_| !world.losses.is_empty());
        if let Some(second) = second {
            world.deliver(&second.header.response(CHANGED));
        }
    }
    let [third] = world.expect();
    let [] = world.send(&third.header.response(CHANGED));
    assert_eq!((world.losses.len(), world.uplinks.len()), (1, 2));
}

#[test]
fn addresses_that_have_not_answered_share_the_allowance_of_their_network() {
    let mut world = World::new(Lwm2m::default());
    for port in 1..=300 {
        world.peer.port = port;
        world.post(&format!("rd?ep=d{port}&lwm2m=1"), "");
    }
    for session in 0..300 {
        world.session = SessionId(session);
        (0..3).for_each(|_| world.write(&"x".repeat(1000)));
    }
    let (_, ping) = world.fx.sent.last().unwrap().clone();
    let mut sent = take(&mut world.fx.sent);

    // A real device answers the ping, and needs no allowance from then on.
    let [0x40, 0, high, low] = ping[..] else { panic!("no ping") };
    world.gateway.receive(&world.peer, &[0x70, 0, high, low], world.now, &mut world.fx);
    for _ in 0..3 {
        let [request] = world.expect();
        assert_eq!(request.payload().len(), 1000);
        world.deliver(&request.header.response(CHANGED));
    }
    while world.now < Now(60_000) {
        world.now = world.now.plus(100);
        world.gateway.expire(world.now, &mut world.fx);
    }
    sent.append(&mut world.fx.sent);
    let bytes: usize = sent.iter().map(|(_, datagram)| datagram.len()).sum();
    assert!(bytes as u64 <= crate::allowance::BURST_BYTES + 60_000, "{bytes}");
}

#[test]
fn blind_guesses_of_a_message_id_prove_no_address_and_a_real_answer_still_counts() {
    let mut world = World::new(Lwm2m::default());
    // The first devices use up the guesses of their network.
    for (port, wrong_guesses) in (1..).zip([u16::MAX, 16, 16, 16, 0]) {
        world.peer.port = port;
        world.post(&format!("rd?ep=d{port}&lwm2m=1"), "");
        world.session = SessionId(u32::from(port) - 1);
        let [request] = world.command("read", "/3/0/0");
        world.fx.calls.clear();
        for offset in (1..=wrong_guesses).chain([0]) {
            let [high, low] = request.header.id.wrapping_add(offset).to_be_bytes();
            world.gateway.receive(&world.peer, &[0x70, 0, high, low], world.now, &mut world.fx);
        }
        assert_eq!(world.fx.calls, [], "a reset would drop the command");
        world.gateway.receive(&world.peer, &content(&request, "x").encode(), world.now, &mut world.fx);
        assert!(matches!(&world.fx.calls[..], [(_, Call::Publish { .. })]), "{:?}", world.fx.calls);
        world.step();
    }
}
