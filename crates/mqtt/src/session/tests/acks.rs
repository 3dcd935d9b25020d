//! Content and order of acknowledgements and other responses.

use super::*;
use crate::packet::SubscribeFilter;

/// Takes the encoded packets from the output.
fn packets(client: &mut TestClient) -> Vec<Vec<u8>> {
    let bytes = client.out.take_bytes();
    let (mut rest, mut all) = (&bytes[..], vec![]);
    while let Some(whole) = frame(rest, usize::MAX).unwrap() {
        all.push(rest[..whole.length].to_vec());
        rest = &rest[whole.length..];
    }
    all
}

/// Decodes a packet. This fails if the packet may not carry its reason code.
fn reason_and_properties(bytes: &[u8]) -> (Reason, Properties<'_>) {
    let whole = frame(bytes, usize::MAX).unwrap().unwrap();
    match Packet::decode(V5, &whole).unwrap() {
        Packet::Connack(p) => (p.reason, p.properties),
        Packet::Ack(p) => (p.reason, p.properties),
        Packet::Suback(p) => (Reason::Success, p.properties),
        Packet::Unsuback(p) => (Reason::Success, p.properties),
        Packet::Disconnect(p) => (p.reason, p.properties),
        other => panic!("{other:?}"),
    }
}

/// [MQTT-3.4.2-1] [MQTT-3.5.2-1] [MQTT-3.14.2-1] [MQTT-3.2.2-8]
#[test]
fn every_reason_is_sent_as_one_that_the_packet_may_carry() {
    for reason in Reason::ALL {
        for qos in [1, 2] {
            let mut client = TestClient::new(V5, &[], &Zone::default());
            client.acks_at_once = false;
            client.publish(qos, 1, "a");
            client.session.acknowledge(client.tickets[0], *reason, &mut client.out);
            let sent = packets(&mut client);
            let (sent_reason, _) = reason_and_properties(&sent[0]);
            assert!(sent_reason.is_error() || !reason.is_error(), "QoS {qos} {reason:?}");
        }
        let mut client = TestClient::new(V5, &[], &Zone::default());
        client.session.close(*reason, &mut client.out);
        let sent = packets(&mut client);
        let (sent_reason, _) = reason_and_properties(&sent[0]);
        assert_eq!(Reason::read(sent_reason.code(), on::DISCONNECT), Ok(sent_reason), "a server may send it");
        let mut client = TestClient::new(V5, &[], &Zone::default());
        refuse_connect(V5, *reason, &mut client.out);
        reason_and_properties(&packets(&mut client)[0]);
    }
}

/// Reason strings and user properties are never added to a response, whether the client requests them or not. A
/// DISCONNECT from the server does not change the session expiry.
/// [MQTT-3.1.2-29] [MQTT-3.2.2-19] [MQTT-3.2.2-20] [MQTT-3.4.2-2] [MQTT-3.4.2-3] [MQTT-3.5.2-2] [MQTT-3.5.2-3]
/// [MQTT-3.6.2-1] [MQTT-3.6.2-2] [MQTT-3.6.2-3] [MQTT-3.7.2-1] [MQTT-3.7.2-2] [MQTT-3.7.2-3] [MQTT-3.9.2-1]
/// [MQTT-3.9.2-2] [MQTT-3.11.2-1] [MQTT-3.11.2-2] [MQTT-3.14.2-2] [MQTT-3.14.2-3] [MQTT-3.14.2-4]
#[test]
fn responses_have_no_reason_strings_and_no_user_properties() {
    let properties = [Property::RequestProblemInfo(0), Property::RequestProblemInfo(1), Property::MaxPacketSize(60)];
    for property in properties {
        let connect = connect(V5, &[property]);
        let mut client = TestClient::new(V5, &[property], &Zone::default());
        client.session.send_connack(
            &connect,
            &Zone::default(),
            ConnackParams { assigned_id: Some("chosen"), expiry: 9, ..ConnackParams::default() },
            &mut client.out,
        );
        let sent = packets(&mut client);
        let (_, properties) = reason_and_properties(&sent[0]);
        let is_text = |p| matches!(p, Property::ReasonString(_) | Property::User(_));
        assert!(!properties.iter().any(is_text) && sent[0].len() <= 60, "{properties:?}");

        // PUBACK and PUBREC with success and with an error, PUBREL and PUBCOMP with known and with unknown packet
        // identifiers.
        client.acks_at_once = false;
        for (qos, id) in [(1, 1), (2, 2), (1, 3), (2, 4)] {
            client.publish(qos, id, "a");
        }
        for (ticket, reason) in client.tickets.clone().into_iter().zip([
            Reason::Success,
            Reason::Success,
            Reason::QuotaExceeded,
            Reason::NotAuthorized,
        ]) {
            client.session.acknowledge(ticket, reason, &mut client.out);
        }
        let options = DeliveryOptions { qos: QoS::ExactlyOnce, retain: false, subscription_ids: &[], tag: 0 };
        client.session.deliver(&message(2, "b"), &mut EncodeCache::default(), &options, Epoch(1000), &mut client.out);
        let published = packets(&mut client).pop().unwrap();
        assert_eq!(published[0], 0x34);
        for (kind, id) in [(AckKind::Pubrel, 2), (AckKind::Pubrel, 9), (AckKind::Pubrec, 1), (AckKind::Pubrec, 9)] {
            let ack = Packet::Ack(Ack::new(kind, id, Reason::Success));
            client.session.receive(ack, Now(0), &mut client.out);
        }
        client.session.send_suback(1, &[0, 0x80, 0x97], &mut client.out);
        client.session.send_unsuback(1, &[0, 0x11], &mut client.out);
        client.session.close(Reason::ProtocolError, &mut client.out);
        let sent = packets(&mut client);
        assert_eq!(sent.iter().map(|p| p[0]).collect::<Vec<_>>(), [0x70, 0x70, 0x62, 0x62, 0x90, 0xB0, 0xE0]);
        for bytes in &sent {
            assert!(reason_and_properties(bytes).1.is_empty(), "{bytes:x?}");
        }
        let mut client = TestClient::new(V5, &[property], &Zone::default());
        refuse_connect(V5, Reason::ServerBusy, &mut client.out);
        assert!(reason_and_properties(&packets(&mut client)[0]).1.is_empty());
    }
}

/// [MQTT-4.6.0-4], [MQTT-4.6.0-4] (3.1.1)
#[test]
fn pubrels_are_sent_in_the_order_of_the_pubrecs() {
    for version in BOTH {
        let mut client = TestClient::new(version, &[], &Zone::default());
        for topic in ["a", "b", "c"] {
            client.deliver(&message(2, topic), 2);
        }
        let ids = [2, 3, 1];
        let lines: Vec<String> = ids.iter().flat_map(|id| client.ack(AckKind::Pubrec, *id)).collect();
        assert_eq!(lines, ["Pubrel 2", "Pubrel 3", "Pubrel 1"]);
    }
}

/// [MQTT-4.3.3-13]
#[test]
fn the_exchange_of_a_qos_2_message_is_completed_even_if_the_message_expires() {
    let mut client = TestClient::new(V5, &[], &Zone::default());
    let expiring = Publish { properties: properties(&[Property::MessageExpiry(1)]), ..publish(2, 7, "a") };
    assert_eq!(client.send(Packet::Publish(expiring)), ["route a q2 7", "Pubrec 7"]);
    client.now = Now(5_000);
    assert_eq!(client.send(Packet::Publish(Publish { dup: true, ..expiring })), ["Pubrec 7"]);
    assert_eq!(client.ack(AckKind::Pubrel, 7), ["Pubcomp 7"]);
}

/// The DUP flag makes no difference once the packet identifier is free.
/// [MQTT-4.3.2-5], [MQTT-4.3.2-2] (3.1.1) [MQTT-4.3.3-2] (3.1.1)
#[test]
fn a_retransmission_is_a_new_message_if_the_first_exchange_is_complete() {
    for version in BOTH {
        let mut client = TestClient::new(version, &[], &Zone::default());
        let again = |qos, id| Packet::Publish(Publish { dup: true, ..publish(qos, id, "a") });
        assert_eq!(client.publish(1, 7, "a"), ["route a q1 7", "Puback 7"]);
        assert_eq!(client.send(again(1, 7)), ["route a q1 7", "Puback 7"]);
        assert_eq!(client.publish(2, 8, "a"), ["route a q2 8", "Pubrec 8"]);
        assert_eq!(client.send(again(2, 8)), ["Pubrec 8"]);
        assert_eq!(client.ack(AckKind::Pubrel, 8), ["Pubcomp 8"]);
        assert_eq!(client.send(again(2, 8)), ["route a q2 8", "Pubrec 8"]);
    }
}

/// 3.1.1 has no code for this error, so the acknowledgement looks like that of an accepted message.
/// [MQTT-3.3.5-2] (3.1.1)
#[test]
fn an_unauthorized_message_from_a_client_of_3_1_1_is_acknowledged() {
    for (qos, expected) in [(0, vec![]), (1, vec!["Puback 1"]), (2, vec!["Pubrec 1"])] {
        let mut client = TestClient::new(V311, &[], &Zone::default());
        client.acks_at_once = false;
        client.publish(qos, 1, "a");
        client.session.acknowledge(client.tickets[0], Reason::NotAuthorized, &mut client.out);
        assert_eq!(client.output(), expected);
    }
}

/// [MQTT-3.3.2-12]
#[test]
fn every_alias_up_to_the_maximum_is_accepted() {
    let zone = Zone::default();
    let mut client = TestClient::new(V5, &[], &zone);
    for topic in ["a", ""] {
        for alias in 1..=zone.max_topic_alias {
            let properties = properties(&[Property::TopicAlias(alias)]);
            let packet = Packet::Publish(Publish { properties, ..publish(0, 0, topic) });
            assert_eq!(client.send(packet), ["route a q0 0"], "{alias}");
        }
    }
}

/// [MQTT-4.7.3-3], [MQTT-4.7.3-3] (3.1.1)
#[test]
fn topic_names_and_filters_have_at_most_65_535_bytes() {
    let longest: &'static str = "a".repeat(65_535).leak();
    for version in BOTH {
        let mut client = TestClient::new(version, &[], &Zone::default());
        assert_eq!(client.publish(1, 1, longest).last().map(String::as_str), Some("Puback 1"));
        let filters = [SubscribeFilter { filter: longest, options: Default::default() }];
        let mut bytes = Vec::new();
        Subscribe::encode_with_filters(version, 9, Properties::NONE, &filters, &mut bytes);
        let whole = frame(&bytes, usize::MAX).unwrap().unwrap();
        assert_eq!(client.send(Packet::decode(version, &whole).unwrap()), ["SUBACK 9 [0]"]);
        assert_eq!(client.deliver(&message(0, longest), 0).0, DeliveryOutcome::Sent);
        let longer = "a".repeat(65_536);
        assert_eq!(client.deliver(&message(0, &longer), 0), (DeliveryOutcome::TooLarge, vec![]));
    }
}
