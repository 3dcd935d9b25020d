//! Encodes and decodes every packet in every version, and decodes truncated, changed and invalid packets.
//!
//! Tags of the form `[MQTT-…]` name statements of 5.0, or of 3.1.1 if `(3.1.1)` follows.

use super::*;
use crate::codec::Writer;
use crate::codec::{PACKET_BYTES_MAX, Properties, Property, frame, frame_for_version};
use crate::{Epoch, MessageRef, QoS};

mod invalid;

const VERSIONS: [Version; 3] = [Version::V31, Version::V311, Version::V5];

/// Encodes a property list that lives until the end of the test.
fn list(properties: &[Property<'_>]) -> Properties<'static> {
    let mut raw = Vec::new();
    properties.iter().for_each(|p| p.write(&mut raw));
    Properties::from_trusted_bytes(raw.leak())
}

/// Returns the property list for 5.0, and an empty one for older versions.
fn in_v5(version: Version, properties: &[Property<'_>]) -> Properties<'static> {
    if version.is_v5() { list(properties) } else { Properties::NONE }
}

fn bytes_of(version: Version, packet: &Packet<'_>) -> Vec<u8> {
    let mut out = Vec::new();
    packet.encode(version, &mut out);
    out
}

fn decode(version: Version, bytes: &[u8]) -> Result<Packet<'_>, Reason> {
    let whole = frame_for_version(version, bytes, usize::MAX).map_err(|e| e.0)?.expect("the packet is whole");
    assert_eq!(whole.length, bytes.len());
    Packet::decode(version, &whole)
}

/// Encodes a packet with this first byte and body.
fn with_body(first: u8, body: &[u8]) -> Vec<u8> {
    let mut bytes = vec![first];
    bytes.put_varint(body.len());
    bytes.extend_from_slice(body);
    bytes
}

/// Encodes at least one packet of every type, with every property that it may carry.
fn samples(version: Version) -> Vec<Vec<u8>> {
    let mut packets = connects(version);
    packets.extend(connacks(version));
    packets.extend(publishes(version));
    packets.extend(acks(version));
    packets.extend([Packet::Pingreq, Packet::Pingresp]);
    packets.extend(disconnects_and_auths(version));
    let mut encoded: Vec<Vec<u8>> = packets.iter().map(|packet| bytes_of(version, packet)).collect();
    encoded.extend(subscribes(version));
    encoded
}

const USER: Property<'static> = Property::User(("k", "v"));
/// Properties that every packet with a reason code may carry.
const REASON_PROPERTIES: [Property<'static>; 3] = [Property::ReasonString("why"), USER, USER];

fn connects(version: Version) -> Vec<Packet<'static>> {
    let plain = Connect {
        version,
        clean_start: true,
        keep_alive: 60,
        client_id: "c",
        username: None,
        password: None,
        will: None,
        properties: Properties::NONE,
        bridge: false,
    };
    let will_properties = [
        Property::WillDelay(5),
        Property::PayloadFormat(1),
        Property::MessageExpiry(u32::MAX),
        Property::ContentType("t"),
        Property::ResponseTopic("r/t"),
        Property::CorrelationData(&[0, 1]),
        USER,
    ];
    let properties = [
        Property::SessionExpiry(u32::MAX),
        Property::ReceiveMax(1),
        Property::MaxPacketSize(u32::MAX),
        Property::TopicAliasMax(0),
        Property::RequestResponseInfo(1),
        Property::RequestProblemInfo(0),
        USER,
        Property::AuthMethod("m"),
        Property::AuthData(&[9]),
    ];
    let full = Connect {
        version,
        clean_start: false,
        keep_alive: 65_535,
        client_id: "",
        username: Some("user"),
        password: Some(&[0, 255]),
        will: Some(Will {
            topic: "will/é",
            payload: &[1, 2, 0],
            qos: QoS::ExactlyOnce,
            retain: true,
            properties: in_v5(version, &will_properties),
        }),
        properties: in_v5(version, &properties),
        bridge: version == Version::V311,
    };
    vec![Packet::Connect(plain), Packet::Connect(full)]
}

fn connacks(version: Version) -> [Packet<'static>; 2] {
    let properties = [
        Property::SessionExpiry(1),
        Property::ReceiveMax(2),
        Property::MaxQos(1),
        Property::RetainAvailable(0),
        Property::MaxPacketSize(3),
        Property::AssignedClientId("id"),
        Property::TopicAliasMax(4),
        Property::WildcardAvailable(0),
        Property::SubscriptionIdAvailable(0),
        Property::SharedAvailable(0),
        Property::ServerKeepAlive(5),
        Property::ResponseInfo("i"),
        Property::ServerReference("s"),
        Property::AuthMethod("m"),
        Property::AuthData(&[]),
        Property::ReasonString("why"),
        USER,
    ];
    let accepted = Connack {
        session_present: version != Version::V31,
        reason: Reason::Success,
        properties: in_v5(version, &properties),
    };
    let refused = Connack { session_present: false, reason: Reason::NotAuthorized, properties: Properties::NONE };
    [Packet::Connack(accepted), Packet::Connack(refused)]
}

fn publishes(version: Version) -> [Packet<'static>; 2] {
    let plain = Publish {
        dup: false,
        qos: QoS::AtMostOnce,
        retain: true,
        topic: "a/b",
        packet_id: 0,
        properties: Properties::NONE,
        payload: b"",
    };
    let properties = [
        Property::PayloadFormat(0),
        Property::MessageExpiry(0),
        Property::TopicAlias(7),
        Property::ResponseTopic("r"),
        Property::CorrelationData(&[1; 200]),
        Property::SubscriptionId(1),
        Property::SubscriptionId(268_435_455),
        Property::ContentType(""),
        USER,
        USER,
    ];
    let full = Publish {
        dup: true,
        qos: QoS::ExactlyOnce,
        retain: false,
        topic: "\u{FEFF}/\u{10FFFF}/ ",
        packet_id: 65_535,
        properties: in_v5(version, &properties),
        payload: &[7; 300],
    };
    [Packet::Publish(plain), Packet::Publish(full)]
}

fn acks(version: Version) -> Vec<Packet<'static>> {
    let properties = in_v5(version, &REASON_PROPERTIES);
    let is_v5 = version.is_v5();
    let suback_codes: &[u8] = if is_v5 { &[0, 1, 2, 0x8F] } else { &[0, 1, 2, 0x80] };
    let unsuback_codes: &[u8] = if is_v5 { &[0, 0x11] } else { &[] };
    let mut packets = vec![
        Packet::Suback(Suback { packet_id: 3, properties, codes: suback_codes }),
        Packet::Unsuback(Unsuback { packet_id: 4, properties, codes: unsuback_codes }),
    ];
    for kind in [AckKind::Puback, AckKind::Pubrec, AckKind::Pubrel, AckKind::Pubcomp] {
        packets.push(Packet::Ack(Ack::new(kind, 1, Reason::Success)));
    }
    if is_v5 {
        packets.extend([
            Packet::Ack(Ack::new(AckKind::Pubrec, 256, Reason::QuotaExceeded)),
            Packet::Ack(Ack { properties, ..Ack::new(AckKind::Puback, 9, Reason::Success) }),
            Packet::Ack(Ack { properties, ..Ack::new(AckKind::Pubrel, 9, Reason::PacketIdNotFound) }),
        ]);
    }
    packets
}

fn disconnects_and_auths(version: Version) -> Vec<Packet<'static>> {
    let plain = Packet::Disconnect(Disconnect { reason: Reason::Success, properties: Properties::NONE });
    if !version.is_v5() {
        return vec![plain];
    }
    vec![
        plain,
        Packet::Disconnect(Disconnect { reason: Reason::SessionTakenOver, properties: list(&REASON_PROPERTIES) }),
        Packet::Disconnect(Disconnect {
            reason: Reason::DisconnectWithWill,
            properties: list(&[Property::SessionExpiry(9)]),
        }),
        Packet::Auth(Auth {
            reason: Reason::ReAuthenticate,
            properties: list(&[Property::AuthMethod("m"), Property::AuthData(&[1, 2])]),
        }),
        Packet::Auth(Auth { reason: Reason::Success, properties: Properties::NONE }),
    ]
}

/// Encodes a SUBSCRIBE and an UNSUBSCRIBE.
fn subscribes(version: Version) -> [Vec<u8>; 2] {
    let options = SubscriptionOptions {
        qos: QoS::ExactlyOnce,
        no_local: version.is_v5(),
        retain_as_published: version.is_v5(),
        retain_handling: if version.is_v5() { RetainHandling::Never } else { RetainHandling::Always },
    };
    let filters = [
        SubscribeFilter { filter: "a/+/#", options },
        SubscribeFilter { filter: "$share/g/a", options: SubscriptionOptions::default() },
    ];
    let (mut subscribe, mut unsubscribe) = (Vec::new(), Vec::new());
    let properties = in_v5(version, &[Property::SubscriptionId(128), USER]);
    Subscribe::encode_with_filters(version, 77, properties, &filters, &mut subscribe);
    Unsubscribe::encode_with_filters(version, 78, &["a/+/#", "b"], &mut unsubscribe);
    [subscribe, unsubscribe]
}

/// [MQTT-2.2.2-1] [MQTT-1.5.4-3] [MQTT-1.5.7-1], [MQTT-1.5.3-3] (3.1.1)
#[test]
fn every_packet_is_unchanged_after_decoding_and_encoding() {
    for version in VERSIONS {
        for bytes in samples(version) {
            let packet = decode(version, &bytes).expect("a sample is valid");
            assert_eq!(bytes_of(version, &packet), bytes, "{version:?} {packet:?}");
        }
    }
}

#[test]
fn subscribe_and_unsubscribe_keep_the_order_and_options_of_their_filters() {
    for version in VERSIONS {
        for bytes in samples(version) {
            match decode(version, &bytes) {
                Ok(Packet::Subscribe(packet)) => {
                    let filters: Vec<_> = packet.filters().collect();
                    assert_eq!((filters.len(), filters[0].filter, filters[1].filter), (2, "a/+/#", "$share/g/a"));
                    assert_eq!(filters[0].options.qos, QoS::ExactlyOnce);
                    assert_eq!(filters[0].options.no_local, version.is_v5());
                    assert_eq!(packet.subscription_id(), version.is_v5().then_some(128));
                }
                Ok(Packet::Unsubscribe(packet)) => {
                    assert_eq!(packet.filters().collect::<Vec<_>>(), ["a/+/#", "b"]);
                }
                _ => {}
            }
        }
    }
}

/// An incomplete packet is not decoded yet. If the length in the header is changed to fit the truncated body, the
/// packet is refused or happens to be valid.
#[test]
fn truncated_packets_are_incomplete_or_refused() {
    for version in VERSIONS {
        for bytes in samples(version) {
            let whole = frame(&bytes, usize::MAX).unwrap().unwrap();
            for cut in 0..bytes.len() {
                assert_eq!(frame(&bytes[..cut], usize::MAX), Ok(None), "{bytes:?} cut at {cut}");
            }
            for cut in 0..whole.body.len() {
                let cut_bytes = with_body(bytes[0], &whole.body[..cut]);
                for judge in VERSIONS {
                    if let Ok(packet) = decode(judge, &cut_bytes) {
                        let again = bytes_of(judge, &packet);
                        assert!(decode(judge, &again).is_ok(), "{judge:?} {packet:?}");
                    }
                }
            }
        }
    }
}

/// [MQTT-2.1.3-1] [MQTT-3.3.1-4] [MQTT-3.3.1-2] [MQTT-3.6.1-1] [MQTT-3.8.1-1] [MQTT-3.10.1-1]
/// [MQTT-3.14.1-1] [MQTT-3.15.1-1], [MQTT-2.2.2-1] (3.1.1) [MQTT-2.2.2-2] (3.1.1) [MQTT-3.6.1-1] (3.1.1)
/// [MQTT-3.8.1-1] (3.1.1) [MQTT-3.10.1-1] (3.1.1) [MQTT-3.14.1-1] (3.1.1)
#[test]
fn packets_with_wrong_flags_are_refused() {
    for version in VERSIONS {
        for bytes in samples(version) {
            let kind = bytes[0] >> 4;
            for flags in 0..16u8 {
                let mut changed = bytes.clone();
                changed[0] = kind << 4 | flags;
                let is_valid = match frame_for_version(version, &changed, usize::MAX) {
                    Ok(Some(whole)) => Packet::decode(version, &whole).is_ok(),
                    Ok(None) => panic!("flags do not change the length"),
                    Err(error) => {
                        assert_eq!(error.0, Reason::MalformedPacket);
                        false
                    }
                };
                let own = bytes[0] & 0x0F;
                match kind {
                    kind::PUBLISH => assert!(
                        is_valid
                            || flags & 0b0110 == 0b0110
                            || flags & 0b0110 != own & 0b0110
                            || (version != Version::V31 && flags & 0b1110 == 0b1000)
                    ),
                    _ if version == Version::V31 => assert!(is_valid, "{kind} {flags}"),
                    _ => assert_eq!(is_valid, flags == own, "{version:?} {kind} {flags}"),
                }
            }
        }
    }
}

/// Replaces single bytes of each packet, and several bytes at once. A packet that is still valid can be encoded and
/// decoded again.
#[test]
fn changed_packets_are_valid_or_refused_and_never_panic() {
    let judge = |version: Version, bytes: &[u8]| {
        let Ok(Some(whole)) = frame_for_version(version, bytes, PACKET_BYTES_MAX as usize) else { return };
        let Ok(packet) = Packet::decode(version, &whole) else { return };
        let version = if let Packet::Connect(c) = &packet { c.version } else { version };
        let again = bytes_of(version, &packet);
        let reread = decode(version, &again);
        assert!(reread.is_ok(), "{version:?} {packet:?} {reread:?}");
    };
    let mut random = 0x2545_F491_4F6C_DD1Du64;
    let mut next = |below: usize| {
        random ^= random << 13;
        random ^= random >> 7;
        random ^= random << 17;
        (random % below as u64) as usize
    };
    for version in VERSIONS {
        for bytes in samples(version) {
            for position in 0..bytes.len() {
                for value in [0, 1, 2, 0x23, 0x2B, 0x7F, 0x80, 0xC3, 0xED, 0xFF] {
                    let mut changed = bytes.clone();
                    changed[position] = value;
                    judge(version, &changed);
                }
            }
            for _ in 0..500 {
                let mut changed = bytes.clone();
                for _ in 0..=next(4) {
                    let position = next(changed.len());
                    changed[position] = next(256) as u8;
                }
                judge(VERSIONS[next(3)], &changed);
            }
        }
    }
}

/// Decodes hexadecimal digits. Spaces are ignored.
fn hex(text: &str) -> Vec<u8> {
    let digits: Vec<u8> = text.bytes().filter(|b| *b != b' ').collect();
    digits.chunks(2).map(|pair| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16).unwrap()).collect()
}

/// [MQTT-3.1.2-1] [MQTT-3.1.2-2], [MQTT-3.1.2-1] (3.1.1) [MQTT-3.1.2-2] (3.1.1)
#[test]
fn an_unsupported_version_is_refused_in_a_format_that_the_client_can_read() {
    let table = [
        ("00044d515454 06 02 003c 0000", Some(Version::V311)),
        ("00044d515454 00 02 003c 0000", Some(Version::V311)),
        ("00064d5149736470 04 02 003c 0000", Some(Version::V31)),
        ("00044d515458 04 02 003c 0000", None),
        ("0000 04 02 003c 0000", None),
    ];
    for (body, version) in table {
        let error = ConnectError { reason: Reason::UnsupportedProtocolVersion, version };
        assert_eq!(Connect::decode(&hex(body)), Err(error), "{body}");
    }
    let body = hex("00044d515454 05 02 003c 7f");
    let cut = Connect::decode(&body);
    assert_eq!(cut, Err(ConnectError { reason: Reason::MalformedPacket, version: Some(Version::V5) }));
}

/// Bridges of Mosquitto set this bit in 3.x, those of EMQ X in all versions.
#[test]
fn the_top_bit_of_the_protocol_level_marks_a_bridge() {
    let table = [
        ("00064d5149736470 83 02 003c 0001 61", Version::V31),
        ("00044d515454 84 02 003c 0001 61", Version::V311),
        ("00044d515454 85 02 003c 00 0001 61", Version::V5),
    ];
    for (body, version) in table {
        let body = hex(body);
        let connect = Connect::decode(&body).unwrap();
        assert_eq!((connect.version, connect.bridge), (version, true));
    }
}

/// The order is: client id, will topic, will payload, user name, password. Each field is present only if its flag is
/// set. In 5.0 the will properties come before the will topic.
/// [MQTT-3.1.2-9] [MQTT-3.1.2-17] [MQTT-3.1.2-19] [MQTT-3.1.3-1] [MQTT-3.1.3-3], [MQTT-3.1.2-9] (3.1.1) [MQTT-3.1.2-19]
/// (3.1.1) [MQTT-3.1.2-21] (3.1.1) [MQTT-3.1.3-1] (3.1.1) [MQTT-3.1.3-3] (3.1.1)
#[test]
fn the_fields_of_a_connect_are_decoded_in_order() {
    let login = "0001 75 0002 7077";
    for (level, properties, will_properties) in [("04", "", ""), ("05", "00", "05 1800000009")] {
        let head = format!("00044d515454 {level}");
        let body = format!("{head} f6 003c {properties} 0001 69 {will_properties} 0001 74 0001 6d {login}");
        let body = hex(&body);
        let connect = Connect::decode(&body).unwrap();
        assert_eq!((connect.client_id, connect.username, connect.password), ("i", Some("u"), Some(&b"pw"[..])));
        let will = connect.will.unwrap();
        assert_eq!((will.topic, will.payload, will.qos, will.retain), ("t", &b"m"[..], QoS::ExactlyOnce, true));
        let delay = will.properties.find(|p| if let Property::WillDelay(s) = p { Some(s) } else { None });
        assert_eq!(delay, (level == "05").then_some(9));
        let body = hex(&format!("{head} c2 003c {properties} 0001 69 {login}"));
        let connect = Connect::decode(&body).unwrap();
        assert_eq!((connect.client_id, connect.username, connect.will), ("i", Some("u"), None));
    }
}

/// The length of the packet takes precedence over its flags (§3.1 of 3.1).
#[test]
fn a_client_of_3_1_may_omit_the_login_although_its_flags_are_set() {
    let body = hex("00064d5149736470 03 c3 003c 0001 61");
    let connect = Connect::decode(&body).unwrap();
    assert_eq!((connect.username, connect.password), (None, None));
    let body = hex("00064d5149736470 03 c2 003c 0001 61 0001 75");
    let connect = Connect::decode(&body).unwrap();
    assert_eq!((connect.username, connect.password), (Some("u"), None));
}

/// The server ignores these flags if there is no will (§3.1 of 3.1).
#[test]
fn a_client_of_3_1_without_a_will_may_set_the_will_flags() {
    for flags in ["0a", "1a", "22", "3a"] {
        let body = hex(&format!("00064d5149736470 03 {flags} 003c 0001 61"));
        assert!(Connect::decode(&body).is_ok_and(|connect| connect.will.is_none()), "{flags}");
    }
}

/// [MQTT-3.3.4-3]: the encoding is the same as that of [`Publish`].
#[test]
fn a_forwarded_message_is_encoded_like_an_ordinary_publish() {
    let user = Property::User(("k", "v"));
    let message = MessageRef {
        topic: "a/bc",
        payload: &[5; 150],
        properties: list(&[user, Property::ContentType("t")]),
        qos: QoS::ExactlyOnce,
        retain: true,
        created: Epoch(0),
        expiry: Some(100),
        publisher: b"p",
    };
    let alias = |is_known| Some(Alias { number: 9, is_known });
    for (subscription_ids, alias, expiry) in
        [(&[][..], None, None), (&[1, 300][..], alias(false), Some(70)), (&[5][..], alias(true), None)]
    {
        let forward = ForwardedPublish {
            message: &message,
            dup: true,
            qos: QoS::AtLeastOnce,
            retain: false,
            packet_id: 12,
            expiry,
            subscription_ids,
            alias,
        };
        for version in VERSIONS {
            let mut properties = Vec::new();
            properties.extend([user, Property::ContentType("t")]);
            properties.extend(expiry.map(Property::MessageExpiry));
            properties.extend(alias.map(|a| Property::TopicAlias(a.number)));
            properties.extend(subscription_ids.iter().map(|id| Property::SubscriptionId(*id)));
            let is_named = !alias.is_some_and(|a| a.is_known);
            if !version.is_v5() && !is_named {
                continue;
            }
            let expected = Packet::Publish(Publish {
                dup: true,
                qos: QoS::AtLeastOnce,
                retain: false,
                topic: if is_named { "a/bc" } else { "" },
                packet_id: 12,
                properties: in_v5(version, &properties),
                payload: &[5; 150],
            });
            let mut bytes = Vec::new();
            forward.encode_head(version, &mut bytes);
            bytes.extend_from_slice(message.payload);
            assert_eq!(bytes, bytes_of(version, &expected), "{version:?}");
            assert_eq!(forward.encoded_len(version), bytes.len());
        }
    }
}

#[test]
fn lengths_are_encoded_in_their_shortest_form() {
    for length in [0, 1, 124, 125, 126, 16_380, 16_381, 2_097_148, 2_097_149] {
        let payload = vec![0; length];
        let packet = Packet::Publish(Publish {
            dup: false,
            qos: QoS::AtMostOnce,
            retain: false,
            topic: "a",
            packet_id: 0,
            properties: Properties::NONE,
            payload: &payload,
        });
        let bytes = bytes_of(Version::V311, &packet);
        assert_eq!(decode(Version::V311, &bytes), Ok(packet));
        let codes = vec![0; length.max(1)];
        let suback = Packet::Suback(Suback { packet_id: 1, properties: Properties::NONE, codes: &codes });
        let bytes = bytes_of(Version::V5, &suback);
        assert_eq!(decode(Version::V5, &bytes), Ok(suback));
    }
}
