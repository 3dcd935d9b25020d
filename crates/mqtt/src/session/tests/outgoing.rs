//! Messages to the client: packet identifiers, the window, and retransmission after a reconnect.

use super::*;
use crate::session::encode_cache::SharedBuffer;

/// [MQTT-2.2.1-2] [MQTT-2.2.1-4] [MQTT-3.3.1-2] [MQTT-4.3.2-1] [MQTT-4.3.2-2] [MQTT-4.3.3-1]
/// [MQTT-4.3.3-2] [MQTT-4.3.3-4], [MQTT-2.3.1-4] (3.1.1) [MQTT-3.3.1-2] (3.1.1) [MQTT-4.3.1-1] (3.1.1)
/// [MQTT-4.3.2-1] (3.1.1) [MQTT-4.3.3-1] (3.1.1)
#[test]
fn messages_to_a_client_are_numbered_from_one_and_kept_until_they_are_acknowledged() {
    for version in BOTH {
        let mut client = TestClient::new(version, &[], &Zone::default());
        let sent = |line: &str| (DeliveryOutcome::Sent, vec![line.to_owned()]);
        assert_eq!(client.deliver(&message(2, "a"), 0), sent("PUBLISH \"a\" q0"));
        assert_eq!(client.session.inflight_count(), 0);
        assert_eq!(client.deliver(&message(2, "a"), 1), sent("PUBLISH \"a\" q1 1"));
        assert_eq!(client.deliver(&message(2, "b"), 2), sent("PUBLISH \"b\" q2 2"));
        assert_eq!(client.deliver(&message(2, "c"), 1), sent("PUBLISH \"c\" q1 3"));
        assert_eq!(client.session.inflight_count(), 3);
        assert_eq!(client.ack(AckKind::Pubrec, 2), ["Pubrel 2"]);
        assert_eq!(client.ack(AckKind::Pubrec, 2), ["Pubrel 2"], "a repeated PUBREC gets a response");
        assert_eq!(client.ack(AckKind::Puback, 1), ["acked"]);
        assert_eq!(client.ack(AckKind::Pubcomp, 2), ["acked"]);
        assert_eq!(client.ack(AckKind::Puback, 3), ["acked"]);
        assert_eq!(client.session.inflight_count(), 0);
        assert_eq!(client.deliver(&message(1, "d"), 1), sent("PUBLISH \"d\" q1 4"));
    }
}

/// [MQTT-4.3.3-4] [MQTT-4.4.0-2] [MQTT-3.6.2-1]
#[test]
fn unknown_acknowledgements_have_no_effect_and_wrong_ones_close_the_connection() {
    let mut client = TestClient::new(V5, &[], &Zone::default());
    client.deliver(&message(1, "a"), 1);
    client.deliver(&message(2, "b"), 2);
    assert_eq!(client.ack(AckKind::Puback, 9), NOTHING);
    assert_eq!(client.ack(AckKind::Pubcomp, 9), NOTHING);
    assert_eq!(client.ack(AckKind::Pubrec, 9), ["Pubrel 9 packet_identifier_not_found"]);
    assert_eq!((client.session.inflight_count(), client.unknown_acks), (2, 3));
    let refused = |id| Packet::Ack(Ack::new(AckKind::Pubrec, id, Reason::QuotaExceeded));
    assert_eq!(client.send(refused(9)), NOTHING);
    assert_eq!(client.send(refused(2)), ["acked"], "an error completes the exchange");
    assert_eq!(client.send(Packet::Ack(Ack::new(AckKind::Puback, 1, Reason::Unspecified))), ["acked"]);
    assert_eq!(client.session.inflight_count(), 0);
    // A QoS 2 message expects a PUBREC first, then a PUBCOMP. A QoS 1 message expects a PUBACK.
    use AckKind::{Puback, Pubcomp, Pubrec};
    for (qos, kind) in [(2, Puback), (2, Pubcomp), (1, Pubcomp), (1, Pubrec)] {
        let mut client = TestClient::new(V5, &[], &Zone::default());
        client.deliver(&message(qos, "a"), qos);
        assert_eq!(client.ack(kind, 1), ["DISCONNECT protocol_error", "closed protocol_error"], "{qos} {kind:?}");
    }
}

/// [MQTT-3.3.4-9] [MQTT-3.3.4-10] [MQTT-4.9.0-1] [MQTT-4.9.0-2] [MQTT-4.9.0-3]
#[test]
fn the_client_and_the_zone_limit_the_window() {
    let table = [
        (V5, Some(2), Some(32), 2),
        (V5, Some(50), Some(3), 3),
        (V5, None, Some(4), 4),
        (V5, Some(5), None, 5),
        (V311, None, Some(2), 2),
    ];
    for (version, receive_max, max_inflight, window) in table {
        let list: Vec<_> = receive_max.map(Property::ReceiveMax).into_iter().collect();
        let mut client = TestClient::new(version, &list, &Zone { max_inflight, ..Zone::default() });
        assert_eq!(client.session.inflight_max(), window);
        for _ in 0..window {
            assert_eq!(client.deliver(&message(1, "a"), 1).0, DeliveryOutcome::Sent);
        }
        assert!(!client.session.has_inflight_capacity());
        assert_eq!(client.deliver(&message(1, "a"), 1), (DeliveryOutcome::WindowFull, vec![]));
        assert_eq!(client.deliver(&message(1, "a"), 0).0, DeliveryOutcome::Sent, "QoS 0 needs no room");
        assert_eq!(client.send(Packet::Pingreq).len(), 1);
        client.ack(AckKind::Puback, 2);
        assert_eq!(client.deliver(&message(1, "a"), 1).1, [format!("PUBLISH \"a\" q1 {}", window + 1)]);
    }
}

/// A PUBREC leaves the message in the window. A PUBCOMP removes it.
#[test]
fn qos_2_messages_stay_in_the_window_until_their_pubcomp() {
    let mut client = TestClient::new(V5, &[Property::ReceiveMax(1)], &Zone::default());
    client.deliver(&message(2, "a"), 2);
    client.ack(AckKind::Pubrec, 1);
    assert!(!client.session.has_inflight_capacity());
    assert_eq!(client.ack(AckKind::Pubcomp, 1), ["acked"]);
    assert!(client.session.has_inflight_capacity());
}

/// [MQTT-2.2.1-4], [MQTT-2.3.1-4] (3.1.1)
#[test]
fn packet_identifiers_wrap_around_and_skip_those_in_use() {
    let mut client = TestClient::new(V5, &[], &Zone { max_inflight: Some(4), ..Zone::default() });
    client.deliver(&message(1, "a"), 1);
    let mut before = 1;
    for _ in 0..140_000 {
        let (_, lines) = client.deliver(&message(1, "b"), 1);
        let id = before % 65_535 + 1;
        let id = if id == 1 { 2 } else { id };
        assert_eq!(lines, [format!("PUBLISH \"b\" q1 {id}")]);
        assert_eq!(client.ack(AckKind::Puback, id), ["acked"]);
        before = id;
    }
    assert_eq!(client.ack(AckKind::Puback, 1), ["acked"]);
}

#[test]
fn acknowledgements_may_arrive_in_any_order_even_after_packet_identifiers_have_wrapped_around() {
    let inflight = InflightState { last_id: 65_530, ..InflightState::default() };
    let mut client = TestClient::resumed(V5, &[], &Zone { max_inflight: None, ..Zone::default() }, inflight);
    let ids: Vec<u16> = (0..20).map(|n| if n < 5 { 65_531 + n } else { n - 4 }).collect();
    for id in &ids {
        assert_eq!(client.deliver(&message(1, "b"), 1).1, [format!("PUBLISH \"b\" q1 {id}")]);
    }
    for position in [7, 0, 19, 3, 12, 1, 2, 18, 4, 5, 6, 17, 8, 9, 10, 16, 11, 13, 15, 14] {
        assert_eq!(client.ack(AckKind::Puback, ids[position]), ["acked"], "{position}");
        assert_eq!(client.ack(AckKind::Puback, ids[position]), NOTHING);
    }
    assert_eq!(client.session.inflight_count(), 0);
}

/// [MQTT-3.1.2-24] [MQTT-3.1.2-25]
#[test]
fn packets_larger_than_the_client_accepts_are_not_sent() {
    // A PUBLISH with QoS 0 and topic `a` has seven bytes: type, length, three for the topic, property length, payload.
    for (max, expected) in [(7, DeliveryOutcome::Sent), (6, DeliveryOutcome::TooLarge)] {
        let mut client = TestClient::new(V5, &[Property::MaxPacketSize(max)], &Zone::default());
        assert_eq!(client.deliver(&message(0, "a"), 0).0, expected);
    }
    let long = "a".repeat(65_536);
    let mut client = TestClient::new(V311, &[], &Zone::default());
    assert_eq!(client.deliver(&message(1, &long), 1), (DeliveryOutcome::TooLarge, vec![]));
    let mut client = TestClient::new(V5, &[Property::MaxPacketSize(8)], &Zone::default());
    assert_eq!(client.deliver(&message(1, "a"), 1), (DeliveryOutcome::TooLarge, vec![]));
    assert_eq!((client.session.inflight_count(), client.session.has_inflight_capacity()), (0, true));
    // A SUBACK must not be omitted, so the connection is closed if the SUBACK is too large. The DISCONNECT is small
    // enough.
    client.session.send_suback(1, &[0; 10], &mut client.out);
    assert_eq!(client.output(), ["closed packet_too_large"]);
    let mut client = TestClient::new(V5, &[Property::MaxPacketSize(2)], &Zone::default());
    client.session.close(Reason::ServerShuttingDown, &mut client.out);
    assert_eq!(client.output(), ["closed packet_too_large"]);
    // A CONNACK that refuses the connection has five bytes.
    for (max, connack) in [(5, 5), (4, 0)] {
        let mut out = OutputBuffer::default();
        refuse_connect(&connect(V5, &[Property::MaxPacketSize(max)]), Reason::ServerBusy, &mut out);
        assert_eq!((out.len(), out.close_cause()), (connack, Some(CloseCause::ByServer(Reason::ServerBusy))));
    }
}

/// [MQTT-3.3.2-5] [MQTT-3.3.2-6]
#[test]
fn expired_messages_are_not_sent() {
    let mut client = TestClient::new(V5, &[], &Zone::default());
    let expiring = MessageRef { expiry: Some(2), ..message(1, "a") };
    client.now = Now(1999);
    assert_eq!(client.deliver(&expiring, 1).1, ["PUBLISH \"a\" q1 1 MessageExpiry(1)"]);
    client.now = Now(2000);
    assert_eq!(client.deliver(&expiring, 1), (DeliveryOutcome::Expired, vec![]));
}

#[test]
fn dropped_messages_use_up_a_packet_identifier() {
    let mut client = TestClient::new(V5, &[Property::MaxPacketSize(12)], &Zone::default());
    let expired = MessageRef { expiry: Some(1), ..message(1, "a") };
    client.now = Now(1000);
    assert_eq!(client.deliver(&message(1, "too long"), 1), (DeliveryOutcome::TooLarge, vec![]));
    assert_eq!(client.deliver(&expired, 1), (DeliveryOutcome::Expired, vec![]));
    assert_eq!(client.deliver(&expired, 0), (DeliveryOutcome::Expired, vec![]));
    assert_eq!(client.deliver(&message(1, "a"), 1).1, ["PUBLISH \"a\" q1 3"]);
}

#[test]
fn clients_share_one_buffer_unless_a_message_is_small_and_has_qos_0() {
    let large = vec![1; LARGE_PAYLOAD_BYTES];
    for (payload, qos, expected) in [(&b"x"[..], 0, 0), (&b"x"[..], 1, 4), (&large[..], 0, 4), (&large[..], 1, 7)] {
        let message = MessageRef { payload, ..message(2, "a") };
        let options =
            DeliveryOptions { qos: QoS::from_bits(qos).unwrap(), retain: false, subscription_ids: &[], tag: 0 };
        let mut cache = EncodeCache::default();
        let mut clients: Vec<TestClient> = (0..3).map(|_| TestClient::new(V5, &[], &Zone::default())).collect();
        for client in &mut clients {
            client.session.deliver(&message, &mut cache, &options, Epoch(1000), &mut client.out);
        }
        assert_eq!(
            cache.message().map_or(0, crate::Message::reference_count),
            expected,
            "QoS {qos} {} bytes",
            payload.len()
        );
        let bytes: Vec<Vec<u8>> = clients.iter_mut().map(|s| s.out.take_bytes()).collect();
        assert!(bytes[0] == bytes[2] && bytes[0].ends_with(payload));
    }
}

#[test]
fn deliveries_from_one_cache_keep_their_own_tags() {
    let mut cache = EncodeCache::default();
    let kept = [0, 7, 8].map(|tag| {
        let mut client = TestClient::new(V5, &[], &Zone::default());
        let options = DeliveryOptions { qos: QoS::AtLeastOnce, retain: false, subscription_ids: &[], tag };
        client.session.deliver(&message(1, "a"), &mut cache, &options, Epoch(1000), &mut client.out);
        client.session.into_inflight_state().messages_qos1().map(|(tag, _)| tag).collect::<Vec<u32>>()
    });
    assert_eq!(kept, [[0], [7], [8]]);
}

#[test]
fn a_cached_packet_is_the_same_as_one_encoded_for_a_single_client() {
    let large = vec![1; LARGE_PAYLOAD_BYTES];
    for payload in [&b"x"[..], &large] {
        let message = MessageRef { payload, expiry: Some(60), ..message(2, "a/b") };
        let clients = || {
            let mut clients = Vec::new();
            for version in [V5, V311] {
                for list in [&[][..], &[Property::TopicAliasMax(5)], &[Property::MaxPacketSize(40)]] {
                    let list = if version == V5 { list } else { &[] };
                    clients.push(TestClient::new(version, list, &Zone::default()));
                }
            }
            clients[3].session.set_mountpoint("a/");
            clients
        };
        let (mut shared, mut alone) = (clients(), clients());
        for round in 0..3u8 {
            let mut cache = EncodeCache::default();
            cache.expect_receivers(shared.len());
            for (n, (with_cache, without_cache)) in shared.iter_mut().zip(&mut alone).enumerate() {
                for (qos, retain, ids) in [(0, false, &[][..]), (1, false, &[]), (2, true, &[]), (1, true, &[7])] {
                    let options =
                        DeliveryOptions { qos: QoS::from_bits(qos).unwrap(), retain, subscription_ids: ids, tag: 0 };
                    let got =
                        with_cache.session.deliver(&message, &mut cache, &options, Epoch(1000), &mut with_cache.out);
                    let own_cache = &mut EncodeCache::default();
                    let expected = without_cache.session.deliver(
                        &message,
                        own_cache,
                        &options,
                        Epoch(1000),
                        &mut without_cache.out,
                    );
                    assert_eq!(got, expected, "round {round} client {n} QoS {qos}");
                    assert_eq!(
                        with_cache.out.take_bytes(),
                        without_cache.out.take_bytes(),
                        "round {round} client {n} QoS {qos}"
                    );
                }
            }
        }
    }
}

/// [MQTT-3.1.2-26] [MQTT-3.1.2-27] [MQTT-3.3.2-11]
#[test]
fn topic_aliases_are_used_only_if_the_client_allows_them() {
    let mut client = TestClient::new(V5, &[Property::TopicAliasMax(1)], &Zone::default());
    let lines = |client: &mut TestClient| -> Vec<String> {
        ["long/topic", "long/topic", "other/topic", "long/topic"]
            .iter()
            .flat_map(|topic| client.deliver(&message(0, topic), 0).1)
            .collect()
    };
    let expected = [
        "PUBLISH \"long/topic\" q0 TopicAlias(1)",
        "PUBLISH \"\" q0 TopicAlias(1)",
        "PUBLISH \"other/topic\" q0",
        "PUBLISH \"\" q0 TopicAlias(1)",
    ];
    assert_eq!(lines(&mut client), expected);
    for list in [&[][..], &[Property::TopicAliasMax(0)]] {
        let lines = lines(&mut TestClient::new(V5, list, &Zone::default()));
        assert!(lines.iter().all(|line| !line.contains("Alias")), "{lines:?}");
    }
    // Aliases of an earlier connection are not valid on this one.
    client.deliver(&message(1, "long/topic"), 1);
    let mut client =
        TestClient::resumed(V5, &[Property::TopicAliasMax(1)], &Zone::default(), client.session.into_inflight_state());
    client.session.resend_inflight(Epoch(1000), &mut client.out);
    assert_eq!(client.output(), ["PUBLISH \"long/topic\" q1 1 dup"]);
}

/// A session may have subscribed with another mountpoint or without one. Then it receives topics that do not start with
/// the mountpoint of this connection.
#[test]
fn only_the_mountpoint_of_the_connection_is_removed_from_topics() {
    let mut client = TestClient::new(V5, &[], &Zone::default());
    client.session.set_mountpoint("one/");
    let lines = |client: &mut TestClient| -> Vec<String> {
        let topics = ["one/t", "two/t", "one/", "one/one/t"];
        topics.iter().flat_map(|topic| client.deliver(&message(1, topic), 1).1).collect()
    };
    let topics = |lines: Vec<String>| -> Vec<String> {
        lines.iter().filter_map(|line| line.split('"').nth(1)).map(str::to_owned).collect()
    };
    assert_eq!(topics(lines(&mut client)), ["t", "two/t", "one/", "one/t"]);
    let mut client = TestClient::resumed(V5, &[], &Zone::default(), client.session.into_inflight_state());
    client.session.set_mountpoint("two/");
    client.session.resend_inflight(Epoch(1000), &mut client.out);
    assert_eq!(topics(client.output()), ["one/t", "t", "one/", "one/one/t"]);
}

/// [MQTT-3.3.1-1] [MQTT-4.3.2-3] [MQTT-4.3.3-3] [MQTT-4.3.3-5] [MQTT-4.3.3-6] [MQTT-4.3.3-7]
/// [MQTT-4.4.0-1] [MQTT-4.6.0-1], [MQTT-2.3.1-4] (3.1.1) [MQTT-3.3.1-1] (3.1.1) [MQTT-4.4.0-1] (3.1.1)
/// [MQTT-4.6.0-1] (3.1.1)
#[test]
fn unacknowledged_messages_are_sent_again_after_a_reconnect() {
    for version in BOTH {
        let mut client = TestClient::new(version, &[], &Zone::default());
        let expiring = MessageRef { expiry: Some(1), ..message(2, "e") };
        client.deliver(&message(1, "a"), 1);
        client.deliver_for(&message(2, "b"), 2, &[4]);
        client.deliver(&message(2, "c"), 2);
        client.deliver(&message(1, "d"), 1);
        client.deliver(&expiring, 2);
        client.ack(AckKind::Pubrec, 3);
        client.ack(AckKind::Puback, 1);
        client.publish(2, 70, "up");
        // Encode the state as if the session moved to another node.
        let mut bytes = Vec::new();
        client.session.into_inflight_state().encode(&mut bytes);
        let inflight = InflightState::decode(&bytes).unwrap();
        let (waiting, waiting_qos1) = (inflight.messages().count(), inflight.messages_qos1().count());
        assert_eq!((inflight.len(), waiting, waiting_qos1), (4, 3, 1));

        let mut client = TestClient::resumed(version, &[], &Zone::default(), inflight);
        client.session.resend_inflight(Epoch(5000), &mut client.out);
        let (id, expiry) = if version.is_v5() { (" SubscriptionId(4)", " MessageExpiry(0)") } else { ("", "") };
        let expected = [
            format!("PUBLISH \"b\" q2 2 dup{id}"),
            "Pubrel 3".to_owned(),
            "PUBLISH \"d\" q1 4 dup".to_owned(),
            format!("PUBLISH \"e\" q2 5 dup{expiry}"),
        ];
        assert_eq!(client.output(), expected);
        assert_eq!(client.publish(2, 70, "up"), ["Pubrec 70"], "it was accepted before");
        assert_eq!(client.deliver(&message(1, "f"), 1).1, ["PUBLISH \"f\" q1 6"]);
        assert_eq!(client.ack(AckKind::Pubcomp, 3), ["acked"]);
        assert_eq!(client.ack(AckKind::Pubrec, 2), ["Pubrel 2"]);
        assert_eq!(client.session.inflight_count(), 4);
    }
}

/// [MQTT-3.3.4-9]
#[test]
fn retransmission_does_not_exceed_a_smaller_window() {
    let mut client = TestClient::new(V5, &[], &Zone::default());
    for topic in ["a", "b", "c", "d", "e"] {
        client.deliver(&message(1, topic), 1);
    }
    let inflight = client.session.into_inflight_state();
    let mut client = TestClient::resumed(V5, &[Property::ReceiveMax(2)], &Zone::default(), inflight);
    client.session.resend_inflight(Epoch(1000), &mut client.out);
    assert_eq!(client.output(), ["PUBLISH \"a\" q1 1 dup", "PUBLISH \"b\" q1 2 dup"]);
    assert_eq!(client.deliver(&message(1, "f"), 1).0, DeliveryOutcome::WindowFull, "the window is full");
    assert_eq!(client.ack(AckKind::Puback, 2), ["acked", "PUBLISH \"c\" q1 3 dup"]);
    assert_eq!(client.ack(AckKind::Puback, 5), ["acked"], "a message that was not sent again yet");
    assert_eq!(client.ack(AckKind::Puback, 1), ["acked", "PUBLISH \"d\" q1 4 dup"]);
    assert_eq!(client.ack(AckKind::Puback, 3), ["acked"]);
    assert_eq!(client.deliver(&message(1, "f"), 1).1, ["PUBLISH \"f\" q1 6"]);
}

/// [MQTT-3.3.4-10]
#[test]
fn pubrels_are_sent_again_without_waiting_for_room_in_the_window() {
    let mut client = TestClient::new(V5, &[], &Zone::default());
    for topic in ["a", "b", "c", "d"] {
        client.deliver(&message(2, topic), 2);
    }
    client.ack(AckKind::Pubrec, 2);
    client.ack(AckKind::Pubrec, 4);
    let inflight = client.session.into_inflight_state();
    let mut client = TestClient::resumed(V5, &[Property::ReceiveMax(1)], &Zone::default(), inflight);
    client.session.resend_inflight(Epoch(1000), &mut client.out);
    assert_eq!(client.output(), ["PUBLISH \"a\" q2 1 dup", "Pubrel 2", "Pubrel 4"]);
    for (kind, id, expected) in [
        (AckKind::Pubcomp, 4, &["acked"][..]),
        (AckKind::Pubrec, 1, &["Pubrel 1"]),
        (AckKind::Pubcomp, 2, &["acked"]),
        (AckKind::Pubcomp, 1, &["acked", "PUBLISH \"c\" q2 3 dup"]),
    ] {
        assert_eq!(client.ack(kind, id), expected, "{kind:?} {id}");
    }
}

#[test]
fn messages_that_are_now_too_large_are_not_sent_again() {
    let mut client = TestClient::new(V5, &[], &Zone::default());
    client.deliver(&message(1, "a/very/long/topic"), 1);
    client.deliver(&message(1, "b"), 1);
    let inflight = client.session.into_inflight_state();
    let mut client = TestClient::resumed(V5, &[Property::MaxPacketSize(12)], &Zone::default(), inflight);
    client.session.resend_inflight(Epoch(1000), &mut client.out);
    assert_eq!((client.output(), client.session.inflight_count()), (vec!["PUBLISH \"b\" q1 2 dup".to_owned()], 1));
}

/// Sends random messages and acknowledgements on several connections of one session. The window is never exceeded,
/// packet identifiers in use are not reused, and acknowledged messages are not sent again.
#[test]
fn random_exchanges_respect_the_window_and_packet_identifiers() {
    let mut random = 0x9E37_79B9_7F4A_7C15u64;
    let mut next = |below: u64| {
        random ^= random << 13;
        random ^= random >> 7;
        random ^= random << 17;
        random % below
    };
    for round in 0..200 {
        let version = BOTH[next(2) as usize];
        let mut inflight = InflightState { last_id: [0, 65_530][next(2) as usize], ..InflightState::default() };
        for _ in 0..3 {
            let window = 1 + next(6) as u16;
            let zone = Zone { max_inflight: Some(window), max_awaiting_rel: Some(3), ..Zone::default() };
            let mut client = TestClient::resumed(version, &[], &zone, inflight);
            client.session.resend_inflight(Epoch(1000), &mut client.out);
            let mut open: Vec<u16> = Vec::new();
            let mut lines = client.output();
            for _ in 0..60 {
                for line in lines.drain(..) {
                    let mut words = line.split_whitespace();
                    if words.next() == Some("PUBLISH") && words.nth(1) != Some("q0") {
                        let id: u16 = words.next().unwrap().parse().unwrap();
                        assert!(!open.contains(&id), "round {round}: {id} is in use");
                        open.push(id);
                    }
                }
                let sent = open.len();
                assert!(sent <= usize::from(window), "round {round}: {sent} of {window}");
                assert!(client.session.inflight_count() >= sent, "round {round}");
                let is_any = open.is_empty() || next(8) == 0;
                let id = if is_any { 1 + next(8) as u16 } else { open[next(sent as u64) as usize] };
                lines = match next(6) {
                    0 | 1 => client.deliver(&message(next(3) as u8, "some/topic"), 2).1,
                    2 => client.ack(AckKind::Puback, id),
                    3 => client.ack(AckKind::Pubrec, id),
                    4 => client.ack(AckKind::Pubcomp, id),
                    _ => client.ack(AckKind::Pubrel, id),
                };
                if lines.first().is_some_and(|line| line == "acked") {
                    open.retain(|o| *o != id);
                }
            }
            let mut bytes = Vec::new();
            client.session.into_inflight_state().encode(&mut bytes);
            inflight = InflightState::decode(&bytes).unwrap();
        }
    }
}

#[test]
fn the_state_of_a_disconnected_session_has_no_spare_capacity() {
    for unacknowledged in [0, 1] {
        let mut client = TestClient::new(V5, &[], &Zone::default());
        for _ in 0..20 {
            client.deliver(&message(1, "a"), 1);
        }
        for id in 1..=20 - unacknowledged {
            client.ack(AckKind::Puback, id);
        }
        assert_eq!(client.session.into_inflight_state().entries.capacity(), usize::from(unacknowledged));
    }
}

#[test]
fn an_idle_session_frees_its_window() {
    assert!(size_of::<Session>() <= 160, "{}", size_of::<Session>());
    assert!(size_of::<OutputBuffer>() <= 64, "{}", size_of::<OutputBuffer>());
    let mut client = TestClient::new(V5, &[], &Zone::default());
    for id in 1..=20 {
        client.deliver(&message(1, "a"), 1);
        client.ack(AckKind::Puback, id);
    }
    client.session.handle_timeouts(Now(1), &mut client.out);
    assert_eq!(client.session.outgoing.allocated_capacity(), 0);
}
