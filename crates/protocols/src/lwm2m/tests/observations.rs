//! Observations, their notifications, and their ends.

use config::gateways::AutoObserve;

use super::*;

#[test]
fn each_notification_is_published_once_and_only_a_new_one_moves_the_device() {
    let mut world = World::with_device("");
    let token = world.observe("/3/0/9");
    let [first, second] =
        [(Confirmable, 1), (NonConfirmable, 2)].map(|(kind, number)| world.notification(kind, token, number));
    for (port, message, replies) in [(2000, &second, 0), (1000, &first, 1), (1000, &second, 0), (3000, &first, 1)] {
        world.peer.port = port;
        world.deliver(message);
        assert_eq!(world.received().len(), replies);
    }
    world.peer.ip = [10, 0, 0, 2].into();
    assert_eq!(world.ask(&second).kind, Reset);
    assert_eq!(world.uplinks[0].0, "lwm2m/d/up/notify");
    assert_eq!(world.reported("/seqNum"), [2, 1]);
    assert_eq!(world.gateway.registered_devices(0).next().unwrap().1.address.port(), 2000);
}

#[test]
fn a_notification_may_overtake_the_first_answer() {
    let mut world = World::with_device("");
    let [request] = world.command("observe", "/3/0/9");
    let notification = world.notification(NonConfirmable, request.header.token, 1);
    let [] = world.send(&notification);
    let [] = world.send(&content(&request, "0").with_number(Observe, 0));
    assert_eq!(world.reported("/msgType"), ["notify", "observe"]);
}

#[test]
fn a_cancellation_has_the_token_of_its_observation() {
    let mut world = World::with_device("");
    let token = world.observe("/3/0/9");
    assert_eq!(world.observe("3/0/9/"), token);
    let [cancel] = world.command("cancel-observe", "/3/0/9");
    assert_eq!((cancel.header.token, cancel.option_number(Observe)), (token, Some(1)));
    let [] = world.send(&empty(Acknowledgement, &cancel));
    assert_eq!(world.reported("/msgType"), ["ack"]);
    world.wait(30_000);
    let renewed = world.observe("/3/0/9");
    for (message, reply) in [
        (world.notification(Confirmable, token, 1), Acknowledgement),
        (world.message(Confirmable, CONTENT, token), Acknowledgement),
        (world.notification(NonConfirmable, token, 2), Reset),
        (world.notification(Confirmable, renewed, 1), Acknowledgement),
    ] {
        assert_eq!(world.ask(&message).kind, reply);
    }
    assert_eq!(world.reported("/msgType"), ["notify", "cancel-observe", "notify"]);
}

#[test]
fn a_deleted_resource_or_the_acl_ends_an_observation() {
    let mut world = World::with_device("");
    let [deleted, denied] = ["/3/0/9", "/3/0/10"].map(|path| world.observe(path));
    let error = world.message(NonConfirmable, NOT_FOUND, deleted);
    let [] = world.send(&error);
    for (token, verdict) in [(deleted, Reason::Success), (denied, Reason::NotAuthorized)] {
        world.verdict = verdict;
        let notification = world.notification(Confirmable, token, 1);
        assert_eq!([world.ask(&notification).kind, world.ask(&notification).kind], [Reset; 2]);
    }
    assert_eq!(world.reported("/data/code"), ["4.04"]);
}

#[test]
fn auto_observe_walks_the_object_list_after_two_seconds() {
    let named = AutoObserve::Paths(vec!["/1".into(), "/3/0".into()]);
    for (auto_observe, expected) in [(AutoObserve::On, ["", "1/0", "3/0", "19/0/0"]), (named, ["", "3/0", "", ""])] {
        let mut world = World::new(Lwm2m { auto_observe, ..Lwm2m::default() });
        world.post("rd?ep=d&lwm2m=1&b=UQ", "</>;ct=110,</1/0>,</3/0>,</19/0>");
        let requests = [1999, 1, 100, 100].map(|ms| {
            let requests = world.wait(ms);
            for request in &requests {
                let [] = world.send(&content(request, "").with_number(Observe, 0));
            }
            paths(&requests).concat()
        });
        assert_eq!(requests, expected);
        assert_eq!((&world.uplinks[1].1["msgType"], world.uplinks[1].1.get("reqID")), (&json!("observe"), None));
    }
}

#[test]
fn a_device_may_notify_without_observe_numbers() {
    let mut world = World::with_device("");
    let [request] = world.command("observe", "/19/0/0");
    let [] = world.send(&content(&request, "0"));
    let [_unanswered] = world.command("observe", "/19/0/0");
    for _ in 0..2 {
        world.wait(100_000);
        let notification = world.message(Confirmable, CONTENT, request.header.token).with_payload(b"1");
        assert_eq!(world.ask(&notification).kind, Acknowledgement);
    }
    assert!(world.uplinks.iter().all(|(topic, json)| topic == "lwm2m/d/up/notify" && json["seqNum"].is_u64()));
    assert_eq!(world.reported("/msgType"), ["notify"; 3]);
}

#[test]
fn an_observation_outlasts_a_failed_reading_and_a_refused_repetition() {
    let mut world = World::with_device("");
    let token = world.observe("/3/0/9");
    let [again] = world.command("observe", "/3/0/9");
    for error in [again.header.response(BAD_REQUEST), world.message(NonConfirmable, INTERNAL_ERROR, token)] {
        let [] = world.send(&error);
        let notification = world.notification(Confirmable, token, 1);
        assert_eq!(world.ask(&notification).kind, Acknowledgement);
    }
    assert_eq!(world.reported("/data/code"), ["4.00", "2.05", "5.00", "2.05"]);
}

#[test]
fn auto_observe_follows_a_repeated_registration_at_once() {
    let mut world = World::new(Lwm2m { auto_observe: AutoObserve::On, ..Lwm2m::default() });
    world.post("rd?ep=d&lwm2m=1", "");
    let request = world.request(POST, "rd?ep=d&lwm2m=1").with_payload(b"</3/0>");
    let [created, observe] = world.send(&request);
    assert_eq!((created.header.code, observe.option_number(Observe)), (CREATED, Some(0)));
}

#[test]
fn the_same_non_is_new_after_145_seconds_but_the_same_con_is_not() {
    let mut world = World::with_device("");
    let token = world.observe("/3/0/9");
    let messages = [world.notification(Confirmable, token, 1), world.notification(NonConfirmable, token, 2)];
    for pause_ms in [140_000, 10_000, 0] {
        messages.iter().for_each(|message| world.deliver(message));
        world.received();
        world.wait(pause_ms);
    }
    assert_eq!(world.reported("/seqNum"), [1, 2, 2]);
}

#[test]
fn a_device_may_begin_to_notify_after_the_request_has_timed_out() {
    let mut world = World::with_device("");
    let [request] = world.command("observe", "/3/0/9");
    world.wait(300_000);
    let notification = world.notification(Confirmable, request.header.token, 1);
    assert_eq!(world.ask(&notification).kind, Acknowledgement);
    assert_eq!(world.reported("/msgType"), ["notify"]);
}

#[test]
fn auto_observe_goes_on_when_a_silent_device_returns() {
    let mut world = World::new(Lwm2m { auto_observe: AutoObserve::On, ..Lwm2m::default() });
    world.post("rd?ep=d&lwm2m=1", "</1/0>,</3/0>");
    assert_eq!(paths(&world.wait(600_000)), ["1/0"; 5]);
    let update = world.request(POST, "rd/d");
    assert_eq!(paths(&world.send::<2>(&update)), ["", "3/0"]);
}
