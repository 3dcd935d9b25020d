//! Registrations, updates, lifetimes and addresses.

use config::gateways::UpdateCondition;

use super::*;

#[test]
fn a_registration_logs_in_subscribes_and_publishes_before_it_is_confirmed() {
    let mut world = World::new(Lwm2m::default());
    let request = world.request(POST, "rd?ep=d&lt=300&lwm2m=1.0&b=U&apn=a=b").with_payload(b"</1/0>;obs, </3/0>");
    let mut calls = Vec::new();
    for _ in 0..3 {
        world.deliver(&request);
        assert_eq!((world.fx.calls.len(), world.fx.sent.len(), world.fx.answers.len()), (1, 0, 0));
        calls.push(world.fx.calls[0].1.clone());
        world.step();
    }
    assert!(matches!(&calls[0], Call::Open { client_id, username: None, .. } if client_id == "d"));
    assert!(matches!(&calls[1], Call::Subscribe { filter, .. } if filter == "lwm2m/d/dn/#"));
    for created in world.send::<2>(&request) {
        assert_eq!(
            (created.header.code, created.option_texts(CoapOption::LocationPath).unwrap()),
            (CREATED, vec!["rd", "d"])
        );
    }
    let data = json!({
        "ep": "d", "lt": 300, "lwm2m": "1.0", "b": "U", "apn": "a=b", "alternatePath": "/", "objectList": ["/1/0", "/3/0"]
    });
    assert_eq!(world.uplinks, [("lwm2m/d/up/resp".into(), json!({"msgType": "register", "data": data}))]);
}

#[test]
fn a_bad_registration_opens_no_session() {
    let mut world = World::new(Lwm2m::default());
    let long_name = format!("ep={}", "d".repeat(256));
    let names = ["b=U", "ep=", "ep=+", "ep=#", "ep=d/dn", "ep=d\0", "ep=d\n", &long_name];
    for query in names.into_iter().chain(["ep=d&lt=0", "ep=d&lt=86401", "ep=d&lt=x", "ep=d&word", "ep=d&=1"]) {
        assert_eq!(world.post(&format!("rd?lwm2m=1&{query}"), ""), BAD_REQUEST, "{query}");
    }
    for uri in ["rd?ep=d", "rd?ep=d&lwm2m=2.0", "rd?ep=d&lwm2m=10"] {
        assert_eq!(world.post(uri, ""), PRECONDITION_FAILED);
    }
    assert_eq!(world.post("rd?ep=d&lwm2m=1", "</3/0>,</4"), BAD_REQUEST);
    assert_eq!(world.post(&format!("rd?ep=d&lwm2m=1&a={}", "x".repeat(5000)), ""), TOO_LARGE);
    assert!(world.fx.open.is_empty() && world.ends.is_empty() && world.gateway.wake_at().is_none());
}

#[test]
fn a_name_is_neither_a_placeholder_nor_a_prefix() {
    let mut world = World::new(Lwm2m { mountpoint: "%e/%a/5%/".into(), ..Lwm2m::default() });
    assert_eq!(world.post("rd?ep=$share&lwm2m=1", ""), BAD_REQUEST);
    assert_eq!(world.post("rd?ep=%a%e&lwm2m=1", ""), CREATED);
    assert_eq!(world.uplinks[0].0, "%a%e/10.0.0.1/5%/up/resp");
    assert_eq!(world.reported("/data"), [json!({"ep": "%a%e", "lwm2m": "1", "lt": 86400})]);
}

#[test]
fn each_step_of_a_registration_can_be_refused() {
    let puback = |reason| Event::Ack { kind: AckKind::Puback, packet_id: 2, reason };
    for (steps, event, code) in [
        (0, Event::Ended(Reason::Banned), FORBIDDEN),
        (0, Event::Ended(Reason::ServerBusy), UNAVAILABLE),
        (1, Event::Subscribed { packet_id: 1, outcome: Err(Reason::NotAuthorized) }, FORBIDDEN),
        (2, puback(Reason::NotAuthorized), FORBIDDEN),
        (2, puback(Reason::QuotaExceeded), UNAVAILABLE),
    ] {
        let mut world = World::new(Lwm2m::default());
        let request = world.request(POST, "rd?ep=d&lwm2m=1");
        world.deliver(&request);
        (0..steps).for_each(|_| world.step());
        world.fx.calls.clear();
        world.event(SessionId(0), event);
        assert_eq!((world.expect::<1>()[0].header.code, world.fx.open.len()), (code, 0));
        assert_eq!(world.ask(&request).code, CREATED);
    }
}

#[test]
fn an_update_renews_the_lifetime_and_is_reported_with_an_object_list() {
    let mut world = World::with_device("&lt=10");
    // A device has half of a short lifetime as tolerance.
    world.wait(14_999);
    assert_eq!(world.post("rd/d?lt=20&ep=other", ""), CHANGED);
    world.wait(29_999);
    assert_eq!(world.post("rd/d?b=U", "</4/0>"), CHANGED);
    assert_eq!(world.post("rd/d?lt=x", "</5/0>"), BAD_REQUEST);
    world.wait(30_000);
    let data = json!({"ep": "d", "lt": 20, "lwm2m": "1.0", "b": "U", "alternatePath": "/", "objectList": ["/4/0"]});
    assert_eq!(world.reported(""), [json!({"msgType": "update", "data": data})]);
    assert_eq!((world.post("rd/d", ""), world.ends), (FORBIDDEN, vec![EndReason::TimedOut]));

    let mut world = World::new(Lwm2m { update_msg_publish_condition: UpdateCondition::Always, ..Lwm2m::default() });
    assert_eq!([world.post("rd?ep=d&lwm2m=1", ""), world.post("rd/d", "")], [CREATED, CHANGED]);
    assert_eq!(world.reported("/msgType"), ["register", "update"]);
}

#[test]
fn a_deregistration_is_confirmed_again_and_counts_the_waiting_commands() {
    let mut world = World::with_device("&b=UQ");
    let [] = world.command("read", "/3");
    let request = world.request(DELETE, "rd/d");
    assert_eq!([world.ask(&request).code, world.ask(&request).code], [DELETED; 2]);
    assert_eq!((world.ends, world.losses, world.uplinks), (vec![EndReason::Normal], vec![LossReason::Expired], vec![]));
}

#[test]
fn an_update_moves_a_device_only_within_its_ip_address() {
    let mut world = World::with_device("");
    let home = world.peer;
    assert_eq!([world.post("rd/other", ""), world.post("bs", "")], [NOT_FOUND; 2]);
    world.peer.ip = [10, 0, 0, 2].into();
    assert_eq!(["rd/d", "bs", "dp"].map(|uri| world.post(uri, "")), [FORBIDDEN, EMPTY, EMPTY]);
    world.peer = Peer { port: 2000, ..home };
    assert_eq!(world.post("rd/d", ""), CHANGED);
    let [_] = world.command("read", "/3");
}

#[test]
fn a_device_with_a_key_keeps_its_topics_at_any_address() {
    let mut world = World::new(Lwm2m { mountpoint: "%a/".into(), ..Lwm2m::default() });
    let plain = world.peer;
    world.fx.identities.extend([1, 2].map(|association: u32| (association.try_into().unwrap(), "d".into())));
    let secured = |association: u32, key: u64| Peer {
        association: association.try_into().ok(),
        credential: key.try_into().ok(),
        ..plain
    };
    let register = world.request(POST, "rd?ep=d&lwm2m=1");
    for association in [1, 2] {
        world.peer = secured(association, 1);
        assert_eq!(world.ask(&register).code, CREATED);
    }
    let moved = Peer { ip: [10, 0, 0, 2].into(), ..secured(4, 1) };
    for (peer, code) in [(plain, FORBIDDEN), (secured(3, 2), FORBIDDEN), (moved, CHANGED)] {
        world.peer = peer;
        assert_eq!(world.post("rd/d", "</3>"), code);
    }
    assert_eq!(world.uplinks.iter().map(|(topic, _)| topic).collect::<Vec<_>>(), ["10.0.0.1/up/resp"; 3]);
}

#[test]
fn commands_never_go_to_the_next_user_of_a_port() {
    let mut world = World::with_device("");
    let [_] = world.command("read", "/1");
    assert_eq!([world.post("rd?ep=other&lwm2m=1", ""), world.post("rd/d", "")], [CREATED, NOT_FOUND]);
    world.session = SessionId(0);
    let [] = world.command("read", "/3");
    assert!(world.wait(100_000).is_empty());
    world.peer.port += 1;
    let update = world.request(POST, "rd/d");
    assert_eq!(paths(&world.send::<2>(&update)), ["", "3"]);
}

#[test]
fn a_second_registration_ends_the_first_and_gets_its_queue() {
    for (port, is_end_reported) in [(1000, false), (2000, false), (2000, true)] {
        let mut world = World::with_device("&b=UQ");
        let [] = world.command("read", "/3");
        world.peer.port = port;
        let request = world.request(POST, "rd?ep=d&lwm2m=1.1&Q");
        world.deliver(&request);
        if is_end_reported {
            world.event(SessionId(0), Event::Ended(Reason::SessionTakenOver));
        }
        assert_eq!(world.expect().map(|it| it.header.code), [CREATED, GET]);
        let channels: Vec<_> =
            world.gateway.registered_devices(0).map(|(_, it)| (it.address.port(), it.version)).collect();
        assert_eq!((channels, world.fx.open.len(), world.losses.len()), (vec![(port, "1.1".into())], 1, 0));
    }
}

#[test]
fn a_registration_under_another_mount_point_gets_no_commands_of_the_first() {
    for is_end_reported in [false, true] {
        let mut world = World::with_device("&b=UQ");
        let [] = world.command("read", "/3");
        (world.peer.port, world.mountpoint) = (2000, "other/");
        let request = world.request(POST, "rd?ep=d&lwm2m=1.1&Q");
        world.deliver(&request);
        if is_end_reported {
            world.event(SessionId(0), Event::Ended(Reason::SessionTakenOver));
        }
        assert_eq!(world.expect().map(|it| it.header.code), [CREATED]);
    }
}

#[test]
fn a_refused_registration_leaves_the_first_alone() {
    let mut world = World::with_device("&b=UQ");
    let [] = world.command("read", "/3");
    world.peer.port += 1;
    let (register, update) = (world.request(POST, "rd?ep=d&lwm2m=1"), world.request(POST, "rd/d"));
    world.deliver(&register);
    world.fx.calls.clear();
    world.event(SessionId(1), Event::Ended(Reason::NotAuthorized));
    assert_eq!(world.send(&update).map(|it| it.header.code), [FORBIDDEN, CHANGED, GET]);
}

#[test]
fn a_device_that_restarts_may_repeat_all_its_bytes() {
    let mut world = World::new(Lwm2m::default());
    let requests = [
        (world.request(POST, "rd?ep=d&lwm2m=1"), CREATED),
        (world.request(POST, "rd/d").with_payload(b"</3>"), CHANGED),
        (world.request(DELETE, "rd/d"), DELETED),
    ];
    for _ in 0..300 {
        for (request, code) in &requests {
            assert_eq!([world.ask(request).code, world.ask(request).code], [*code; 2]);
        }
        assert_eq!(world.reported("/msgType"), ["register", "update"]);
        assert!(world.fx.open.is_empty());
    }
}

#[test]
fn two_devices_behind_one_address_may_send_the_same_bytes() {
    let mut world = World::new(Lwm2m::default());
    let send = world.request(POST, "dp").with_number(CoapOption::ContentFormat, 110);
    let send = send.with_payload(br#"[{"n":"/3/0/9","v":95}]"#);
    for uri in ["rd?ep=a&lwm2m=1.1", "rd?ep=b&lwm2m=1.1", "rd/a"] {
        world.peer.port += 1;
        world.post(uri, "");
        assert_eq!([world.ask(&send).code, world.ask(&send).code], [CHANGED; 2]);
    }
    assert_eq!(world.reported("/msgType"), ["register", "send", "register", "send"]);
}

#[test]
fn an_update_with_too_long_a_lifetime_gets_the_maximum() {
    let mut world = World::with_device("&lt=10");
    assert_eq!(world.post("rd/d?lt=99999", ""), CHANGED);
    // The tolerance of a long lifetime is the time for all copies of an update.
    world.wait(86_492_999);
    assert_eq!(world.post("rd/d", ""), CHANGED);
    world.wait(86_493_000);
    assert_eq!(world.ends, [EndReason::TimedOut]);
}

#[test]
fn a_location_may_come_in_one_option_or_with_empty_segments() {
    let mut world = World::with_device("");
    assert_eq!(["rd/d/", "/rd/d"].map(|uri| world.post(uri, "")), [CHANGED; 2]);
    let request = world.message(Confirmable, DELETE, Token::default()).with_option(UriPath, b"rd/d");
    assert_eq!([world.ask(&request).code, world.ask(&request).code], [DELETED; 2]);
}

#[test]
fn a_repeated_update_is_refused_after_the_lifetime() {
    let mut world = World::with_device("&lt=60");
    let update = world.request(POST, "rd/d");
    assert_eq!([world.ask(&update).code, world.ask(&update).code], [CHANGED; 2]);
    world.wait(90_000);
    assert_eq!(world.ask(&update).code, FORBIDDEN);
}
