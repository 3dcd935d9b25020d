//! Logins, duplicates, and the answers of `/mqtt` and `/ps`.

use super::*;

#[test]
fn each_request_gets_its_code_and_only_valid_ones_are_published() {
    let mut world = World::new();
    let cases = [
        (put("mqtt/a/b/", b"1"), CHANGED),
        (non(put("mqtt//c", b"2")), CHANGED),
        (request(GET, "mqtt"), CONTENT),
        (request(GET, ".well-known/core?"), CONTENT),
        (request(POST, "mqtt/a"), METHOD_NOT_ALLOWED),
        (request(DELETE, "mqtt/a"), METHOD_NOT_ALLOWED),
        (request(GET, "other"), NOT_FOUND),
        (put("mqtt/a?u=x", b""), BAD_REQUEST),
        (put("mqtt", b""), BAD_REQUEST),
        (put("mqtt/a/+", b""), BAD_REQUEST),
        (put("mqtt/a\0", b""), BAD_REQUEST),
        (put("mqtt", b"").with_option(UriPath, b"\xC0"), BAD_REQUEST),
        (put("mqtt/secret", b""), FORBIDDEN),
        (put("mqtt/a?c=d&p=wrong", b""), UNAUTHORIZED),
        (observe("mqtt/#/a", 0), BAD_REQUEST),
        (observe("mqtt/secret", 0), FORBIDDEN),
        (observe("mqtt/a", 2), BAD_OPTION),
        (observe("ps/a", 0), NOT_FOUND),
        (request(DELETE, "ps/a"), NOT_FOUND),
        (request(GET, "ps/+"), BAD_REQUEST),
        (request(GET, "ps/$share/g/a"), BAD_REQUEST),
        (request(PUT, "ps/a"), INTERNAL_ERROR),
        (put("ps/a", b"").with_option(IfMatch, b""), PRECONDITION_FAILED),
        (put("ps/secret", b""), FORBIDDEN),
        (request(GET, "ps/secret"), FORBIDDEN),
        (request(DELETE, "ps/secret"), FORBIDDEN),
    ];
    for (request, code) in cases {
        let Header { kind, token, .. } = request.header.response(code).header;
        let got = world.ask(request.clone()).header;
        assert_eq!((got.code, got.kind, got.token), (code, kind, token), "{request:?}");
    }
    assert_eq!(world.published, [("a/b".into(), b"1".into()), ("/c".into(), b"2".into())]);
    world.assert_nothing_remains();
}

#[test]
fn a_duplicate_is_published_once_across_sessions() {
    let mut world = World::new();
    let datagram = put("mqtt/a", b"1").encode();
    world.inject(&datagram);
    world.inject(&datagram);
    assert!(world.fx.sent.is_empty());
    world.broker();
    assert_eq!(world.next().header.code, CHANGED);
    world.wait(20_000);
    world.send(&datagram);
    assert_eq!((world.next().header.code, world.published.len(), world.fx.open.len()), (CHANGED, 1, 0));
    world.send(&put("mqtt/a", b"same id").encode());
    assert_eq!(world.published.len(), 2);
}

#[test]
fn the_same_bytes_from_a_new_socket_or_association_are_a_new_message() {
    let mut world = World::new();
    for (port, association) in [(1, 0), (2, 0), (2, 1), (2, 2)] {
        (world.peer.port, world.peer.association) = (port, std::num::NonZero::new(association));
        (0..2).for_each(|_| world.send(&put("mqtt/door", b"open").encode()));
        assert_eq!(world.published.drain(..).count(), 1, "{:?}", world.peer);
    }
}

#[test]
fn a_publish_with_an_unknown_outcome_is_neither_confirmed_nor_repeated() {
    let mut world = World::new();
    world.ask(request(GET, "mqtt"));
    let datagram = put("mqtt/a", b"1").encode();
    world.inject(&datagram);
    world.fx.calls.clear();
    world.event(SessionId(0), Event::Ended(Reason::AdministrativeAction));
    world.send(&datagram);
    assert_eq!([world.next(), world.next()].map(|response| response.header.code), [UNAVAILABLE; 2]);
    assert!(world.published.is_empty());
}

#[test]
fn only_the_same_login_and_the_same_security_share_a_client() {
    let mut world = World::new();
    world.ask(observe("mqtt/a?c=d&p=right", 0));
    assert_eq!(world.code(observe("mqtt/a?c=d&p=wrong", 1)), UNAUTHORIZED);
    world.peer.ip = [10, 9, 9, 9].into();
    for (association, credential, clients) in [(0, 0, 1), (1, 0, 2), (2, 5, 3), (3, 5, 3), (4, 6, 4)] {
        (world.peer.association, world.peer.credential) =
            (std::num::NonZero::new(association), std::num::NonZero::new(credential));
        world.ask(request(GET, "mqtt?c=d&p=right"));
        assert_eq!((world.fx.open.len(), world.subscriptions.len()), (clients, 1));
    }
}

#[test]
fn requests_wait_for_capacity_in_order_and_within_a_limit() {
    let mut world = World::new();
    world.fx.is_full = true;
    (0..=1024u16).for_each(|number| world.send(&non(put("mqtt/a", &number.to_be_bytes())).encode()));
    assert_eq!((world.next().header.code, world.published.len()), (UNAVAILABLE, 0));
    world.fx.is_full = false;
    world.event(SessionId(0), Event::Capacity);
    world.broker();
    assert!(world.published.into_iter().map(|(_, payload)| payload).eq((0..1024).map(u16::to_be_bytes)));
}

#[test]
fn a_value_is_created_read_updated_and_outdated() {
    let mut world = World::new();
    let created = world.ask(put("ps/a/b", b"1"));
    assert_eq!((created.header.code, created.option_texts(LocationPath).unwrap()), (CREATED, vec!["/ps/a/b"]));
    assert_eq!(world.code(put("ps/a/b", b"2").with_number(MaxAge, 9)), CHANGED);
    assert_eq!(world.code(request(POST, "ps/a/b").with_number(ContentFormat, 50)), BAD_REQUEST);
    world.wait(2_000);
    let first = world.ask(observe("ps/a/b", 0));
    assert_eq!(
        (first.payload(), first.option_number(MaxAge), first.option_number(Observe)),
        (&b"2"[..], Some(7), Some(0))
    );
    world.deliver("a/b", b"3");
    assert_eq!(world.acknowledged().payload(), b"3");
    assert_eq!(world.ask(request(GET, "ps/a/b?c=other")).payload(), b"3");
    world.wait(9_000);
    let outdated = world.ask(request(GET, "ps/a/b"));
    assert_eq!((outdated.header.code, outdated.payload().len()), (CONTENT, 0));
    assert_eq!([0, 0].map(|action| world.code(observe("ps/a/b?c=late", action))), [NO_CONTENT, CONTENT]);

    let link = |text: &str| request(POST, "ps/p").with_number(ContentFormat, 40).with_payload(text.as_bytes());
    assert_eq!(world.ask(link("<x%2Fy>;ct=42")).option_texts(LocationPath).unwrap(), ["/ps/p/x/y"]);
    assert_eq!(world.code(put("ps/p/x/y", b"")), CHANGED);
    assert_eq!(
        ["<%23>;ct=42", "<x>", "<secret>;ct=42"].map(|text| world.code(link(text))),
        [BAD_REQUEST, BAD_REQUEST, FORBIDDEN]
    );
}

#[test]
fn a_delete_takes_along_only_topics_that_the_acl_allows() {
    let mut world = World::new();
    for uri in ["ps/a", "ps/a/1", "ps/b", "ps/z/a"] {
        assert_eq!(world.code(put(uri, b"1")), CREATED);
    }
    world.inject(&request(DELETE, "ps/a").encode());
    while let Some((session, Call::Authorize { packet_id, topic, .. })) = world.fx.calls.pop() {
        let reason = if topic == "a/1" { Reason::NotAuthorized } else { Reason::Success };
        world.event(session, Event::Ack { kind: AckKind::Puback, packet_id, reason });
    }
    assert_eq!(world.next().header.code, DELETED);
    assert_eq!(
        ["ps/a", "ps/a/1", "ps/b", "ps/z/a"].map(|uri| world.code(request(GET, uri))),
        [NOT_FOUND, CONTENT, CONTENT, NOT_FOUND]
    );
}

#[test]
fn values_have_a_limit_for_each_client_and_follow_mount_points() {
    let mut world = World::new();
    assert!((0..300).any(|number| world.code(put(&format!("ps/{number}"), &[0; 60_000])) == UNAVAILABLE));
    assert_eq!(world.code(put("ps/0?c=e&u=tenant", b"1")), CREATED);
    world.wait(60_000);
    assert_eq!(world.code(put("ps/new", b"1")), CREATED);
    assert_eq!(world.code(put("ps/0?c=e&u=tenant", b"1")), CHANGED);
    assert_eq!(world.code(put("ps/0?c=f&u=tenant", b"1")), CHANGED);
    assert_eq!(world.code(put("ps/0?c=e&u=tenant-2", b"1")), CREATED);
}

#[test]
fn a_client_with_a_mount_point_and_no_password_logs_in_anew_at_another_ip_address() {
    for (query, logins) in [("c=e&u=tenant", 2), ("c=e&u=tenant&p=x", 1), ("c=e&u=plain", 1)] {
        let mut world = World::new();
        for (host, port) in [(1, 1), (1, 2), (2, 1)] {
            world.peer = Peer::plain(([10, 0, 0, host], port).into(), 0);
            assert_eq!(world.code(put(&format!("mqtt/t?{query}"), b"1")), CHANGED);
        }
        assert_eq!(world.fx.open.len(), logins, "{query}");
    }
}

#[test]
fn an_idle_observer_is_small() {
    assert!(size_of::<Client>() + size_of::<observation::Observation>() <= 232);
}

#[test]
fn saved_values_keep_their_format_and_age_and_a_deleted_one_stays_away() {
    let mut world = World::new();
    assert!(world.gateway.values_after(0).is_none());
    for (topic, max_age) in [("ps/long", 100), ("ps/short", 5), ("ps/gone", 100)] {
        assert_eq!(world.code(put(topic, b"on").with_number(MaxAge, max_age)), CREATED);
    }
    assert_eq!(world.code(request(DELETE, "ps/gone")), DELETED);
    let snapshot = world.gateway.values_after(0).unwrap();
    assert!(world.gateway.values_after(snapshot.version).is_none());
    let saved = snapshot.encode(world.now, Epoch(1_000_000));

    let mut later = World { gateway: Gateway::new(Seed([8; 16])), ..World::new() };
    assert!(later.gateway.load_values(&saved, later.now, Epoch(1_030_000)));
    let [long, short] = ["ps/long", "ps/short"].map(|topic| later.ask(request(GET, topic)));
    assert_eq!((long.payload(), long.option_number(MaxAge), long.content_format()), (&b"on"[..], Some(70), Some(42)));
    assert_eq!((short.header.code, short.payload()), (CONTENT, &b""[..]));
    assert_eq!(later.code(request(GET, "ps/gone")), NOT_FOUND);
    let scope = |world: &World, since| world.gateway.shared.values.scope_of("a/", since);
    assert!(scope(&later, Some(1)) == scope(&world, Some(1)) && scope(&later, Some(1)) != scope(&later, Some(2)));
    assert!(!Gateway::new(Seed([8; 16])).load_values(&saved[..saved.len() - 1], later.now, Epoch(0)));
}
