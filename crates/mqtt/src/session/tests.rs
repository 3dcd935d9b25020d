//! Tests of a session from the client's point of view: received packets, sent packets and requests to the broker.
//!
//! Tags of the form `[MQTT-…]` name statements of 5.0, or of 3.1.1 if `(3.1.1)` follows.

use std::time::Duration;

use super::*;
use crate::packet::{Publish, Will};
use crate::{frame, packet};

mod acks;
mod connect;
mod outgoing;

const V311: Version = Version::V311;
const V5: Version = Version::V5;
const BOTH: [Version; 2] = [V311, V5];

fn properties(list: &[Property<'_>]) -> Properties<'static> {
    let mut raw = Vec::new();
    list.iter().for_each(|p| p.write(&mut raw));
    Properties::from_trusted_bytes(raw.leak())
}

fn connect(version: Version, list: &[Property<'_>]) -> Connect<'static> {
    Connect {
        version,
        clean_start: false,
        keep_alive: 10,
        client_id: "c",
        username: None,
        password: None,
        will: None,
        properties: if version.is_v5() { properties(list) } else { Properties::NONE },
        bridge: false,
    }
}

fn publish(qos: u8, packet_id: u16, topic: &'static str) -> Publish<'static> {
    Publish {
        dup: false,
        qos: QoS::from_bits(qos).unwrap(),
        retain: false,
        topic,
        packet_id,
        properties: Properties::NONE,
        payload: b"x",
    }
}

fn message(qos: u8, topic: &str) -> MessageRef<'_> {
    MessageRef {
        topic,
        payload: b"x",
        properties: Properties::NONE,
        qos: QoS::from_bits(qos).unwrap(),
        retain: false,
        created: Epoch(1000),
        expiry: None,
        publisher: b"p",
    }
}

/// A client with its session, and a simple broker.
struct TestClient {
    session: Session,
    out: OutputBuffer,
    now: Now,
    /// Tickets of messages that the broker has not acknowledged yet.
    tickets: Vec<AckTicket>,
    /// Number of acknowledgements with an unknown packet identifier.
    unknown_acks: usize,
    /// True if the broker acknowledges messages immediately.
    acks_at_once: bool,
}

impl TestClient {
    fn new(version: Version, list: &[Property<'_>], zone: &Zone) -> TestClient {
        TestClient::resumed(version, list, zone, InflightState::default())
    }

    fn resumed(version: Version, list: &[Property<'_>], zone: &Zone, inflight: InflightState) -> TestClient {
        let session = Session::open(&connect(version, list), zone, inflight, Now(0));
        TestClient {
            session,
            out: OutputBuffer::default(),
            now: Now(0),
            tickets: Vec::new(),
            unknown_acks: 0,
            acks_at_once: true,
        }
    }

    /// Sends a packet from the client. Returns the resulting request to the broker and the output as text.
    fn send(&mut self, packet: Packet<'_>) -> Vec<String> {
        let request = self.session.receive(packet, self.now, &mut self.out);
        let mut lines = Vec::new();
        match request {
            None => {}
            Some(Request::Publish(p)) => {
                lines.push(format!("route {} q{} {:?}", &*p.topic, p.qos as u8, p.ticket.packet_id()));
                if self.acks_at_once {
                    self.session.acknowledge(p.ticket, Reason::Success, &mut self.out);
                } else {
                    self.session.defer_ack(p.ticket);
                    self.tickets.push(p.ticket);
                }
            }
            Some(Request::Subscribe(s)) => {
                let codes: Vec<u8> = s.filters().map(|f| f.options.qos as u8).collect();
                self.session.send_suback(s.packet_id, &codes, &mut self.out);
            }
            Some(Request::Unsubscribe(u)) => {
                let codes = vec![0; u.filters().count()];
                self.session.send_unsuback(u.packet_id, &codes, &mut self.out);
            }
            Some(Request::Acked) => lines.push("acked".into()),
            Some(Request::Missed) => self.unknown_acks += 1,
            Some(Request::Disconnect { will, session_expiry }) => {
                lines.push(format!("disconnect will={will} {session_expiry:?}"));
            }
        }
        lines.extend(self.output());
        lines
    }

    fn publish(&mut self, qos: u8, packet_id: u16, topic: &'static str) -> Vec<String> {
        self.send(Packet::Publish(publish(qos, packet_id, topic)))
    }

    fn ack(&mut self, kind: AckKind, packet_id: u16) -> Vec<String> {
        self.send(Packet::Ack(Ack::new(kind, packet_id, Reason::Success)))
    }

    fn deliver(&mut self, message: &MessageRef<'_>, qos: u8) -> (DeliveryOutcome, Vec<String>) {
        self.deliver_for(message, qos, &[])
    }

    fn deliver_for(&mut self, message: &MessageRef<'_>, qos: u8, ids: &[u32]) -> (DeliveryOutcome, Vec<String>) {
        let qos = QoS::from_bits(qos).unwrap();
        let options = DeliveryOptions { qos, retain: false, subscription_ids: ids, tag: 0 };
        let epoch = Epoch(1000 + self.now.0);
        let delivered = self.session.deliver(message, &mut EncodeCache::default(), &options, epoch, &mut self.out);
        (delivered, self.output())
    }

    /// Returns the packets to the client as text.
    fn output(&mut self) -> Vec<String> {
        let mut lines = describe(self.session.version(), &self.out.take_bytes());
        if let Some(close) = self.out.close_cause() {
            lines.push(match close {
                CloseCause::ByClient => "closed by client".into(),
                CloseCause::ByServer(reason) => format!("closed {}", reason.name()),
            });
        }
        lines
    }
}

fn describe(version: Version, mut bytes: &[u8]) -> Vec<String> {
    let mut lines = Vec::new();
    while let Some(whole) = frame(bytes, usize::MAX).unwrap() {
        lines.push(match Packet::decode(version, &whole).unwrap() {
            Packet::Publish(p) => {
                let dup = if p.dup { " dup" } else { "" };
                let id = if p.packet_id > 0 { format!(" {}", p.packet_id) } else { String::new() };
                let list: Vec<String> = p.properties.iter().map(|p| format!(" {p:?}")).collect();
                format!("PUBLISH {:?} q{}{id}{dup}{}", p.topic, p.qos as u8, list.concat())
            }
            Packet::Ack(a) => {
                let reason = if a.reason == Reason::Success { "" } else { a.reason.name() };
                format!("{:?} {} {reason}", a.kind, a.packet_id).trim_end().to_owned()
            }
            Packet::Suback(s) => format!("SUBACK {} {:?}", s.packet_id, s.codes),
            Packet::Unsuback(s) => format!("UNSUBACK {} {:?}", s.packet_id, s.codes),
            Packet::Connack(c) => {
                let list: Vec<String> = c.properties.iter().map(|p| format!(" {p:?}")).collect();
                format!("CONNACK {} {}{}", c.session_present, c.reason.name(), list.concat())
            }
            Packet::Disconnect(d) => format!("DISCONNECT {}", d.reason.name()),
            other => format!("{other:?}"),
        });
        bytes = &bytes[whole.length..];
    }
    assert!(bytes.is_empty(), "the last packet is incomplete");
    lines
}

const NOTHING: [&str; 0] = [];

/// [MQTT-2.2.1-5] [MQTT-3.3.4-1] [MQTT-4.3.1-1] [MQTT-4.3.2-4] [MQTT-4.3.3-8] [MQTT-4.3.3-10]
/// [MQTT-4.3.3-11] [MQTT-4.3.3-12] [MQTT-3.7.2-1], [MQTT-2.3.1-6] (3.1.1) [MQTT-3.3.4-1] (3.1.1)
/// [MQTT-4.3.2-2] (3.1.1) [MQTT-4.3.3-2] (3.1.1)
#[test]
fn messages_from_a_client_are_accepted_and_acknowledged_according_to_their_qos() {
    for version in BOTH {
        let mut client = TestClient::new(version, &[], &Zone::default());
        assert_eq!(client.publish(0, 0, "a"), ["route a q0 0"]);
        assert_eq!(client.publish(1, 7, "a"), ["route a q1 7", "Puback 7"]);
        assert_eq!(client.publish(1, 7, "a"), ["route a q1 7", "Puback 7"], "QoS 1 messages are always accepted");
        assert_eq!(client.publish(2, 8, "a"), ["route a q2 8", "Pubrec 8"]);
        assert_eq!(client.publish(2, 8, "a"), ["Pubrec 8"], "a QoS 2 message is accepted once");
        assert_eq!(client.session.awaiting_rel_count(), 1);
        assert_eq!(client.ack(AckKind::Pubrel, 8), ["Pubcomp 8"]);
        let unknown = if version.is_v5() { "Pubcomp 8 packet_identifier_not_found" } else { "Pubcomp 8" };
        assert_eq!(client.ack(AckKind::Pubrel, 8), [unknown]);
        assert_eq!(client.publish(2, 8, "b"), ["route b q2 8", "Pubrec 8"], "the identifier is free again");
    }
}

/// [MQTT-4.6.0-2] [MQTT-4.6.0-3], [MQTT-4.6.0-2] (3.1.1) [MQTT-4.6.0-3] (3.1.1)
#[test]
fn deferred_acknowledgements_are_sent_in_the_order_of_the_messages() {
    let mut client = TestClient::new(V5, &[], &Zone::default());
    client.acks_at_once = false;
    assert_eq!(client.publish(1, 1, "a"), ["route a q1 1"]);
    assert_eq!(client.publish(2, 2, "a"), ["route a q2 2"]);
    assert_eq!(client.publish(2, 2, "a"), NOTHING, "the PUBREC is pending");
    assert_eq!(client.publish(1, 3, "a"), ["route a q1 3"]);
    client.acks_at_once = true;
    assert_eq!(client.publish(1, 4, "a"), ["route a q1 4"], "the PUBACK waits for earlier ones");
    let tickets = client.tickets.clone();
    client.session.acknowledge(tickets[1], Reason::Success, &mut client.out);
    client.session.acknowledge(tickets[2], Reason::NoMatchingSubscribers, &mut client.out);
    assert_eq!(client.output(), NOTHING);
    client.session.acknowledge(tickets[0], Reason::QuotaExceeded, &mut client.out);
    let expected = ["Puback 1 quota_exceeded", "Pubrec 2", "Puback 3 no_matching_subscribers", "Puback 4"];
    assert_eq!(client.output(), expected);
    assert_eq!(client.publish(1, 5, "a"), ["route a q1 5", "Puback 5"]);
}

/// [MQTT-4.3.3-9]
#[test]
fn a_refused_qos_2_message_frees_its_packet_identifier() {
    for (version, answer) in [(V5, "Pubrec 1 not_authorized"), (V311, "Pubrec 1")] {
        let mut client = TestClient::new(version, &[], &Zone::default());
        client.acks_at_once = false;
        client.publish(2, 1, "a");
        client.session.acknowledge(client.tickets[0], Reason::NotAuthorized, &mut client.out);
        assert_eq!(client.output(), [answer]);
        assert_eq!(client.session.awaiting_rel_count(), 0);
        client.acks_at_once = true;
        assert_eq!(client.publish(2, 1, "a"), ["route a q2 1", "Pubrec 1"]);
    }
}

#[test]
fn a_qos_2_message_that_closed_the_connection_counts_as_new_when_it_is_sent_again() {
    let mut client = TestClient::new(V5, &[], &Zone::default());
    client.acks_at_once = false;
    client.publish(2, 1, "a");
    client.session.forget_publish(client.tickets[0]);
    assert_eq!(client.session.awaiting_rel_count(), 0);
}

/// [MQTT-3.3.4-7] [MQTT-4.9.0-2]
#[test]
fn a_client_that_exceeds_the_receive_maximum_is_disconnected() {
    let zone = Zone { max_awaiting_rel: Some(2), ..Zone::default() };
    let closed = ["DISCONNECT receive_maximum_exceeded", "closed receive_maximum_exceeded"];
    // QoS 2 messages count until their PUBREL.
    let mut client = TestClient::new(V5, &[], &zone);
    client.publish(2, 1, "a");
    client.publish(2, 2, "a");
    assert_eq!(client.publish(2, 2, "a"), ["Pubrec 2"], "a retransmission does not count");
    client.ack(AckKind::Pubrel, 1);
    client.publish(2, 3, "a");
    assert_eq!(client.publish(0, 0, "a"), ["route a q0 0"]);
    assert_eq!(client.publish(1, 4, "a"), closed);
    // QoS 1 messages count until their PUBACK.
    let mut client = TestClient::new(V5, &[], &zone);
    for id in 1..10 {
        client.publish(1, id, "a");
    }
    client.acks_at_once = false;
    client.publish(1, 10, "a");
    client.publish(2, 11, "a");
    assert_eq!(client.publish(1, 12, "a"), closed);
    // For clients of 3.1.1 the limit applies only to QoS 2.
    let mut client = TestClient::new(V311, &[], &zone);
    client.acks_at_once = false;
    for id in 1..10 {
        assert_eq!(client.publish(1, id, "a").len(), 1);
    }
    client.acks_at_once = true;
    client.publish(2, 20, "a");
    client.publish(2, 21, "a");
    assert_eq!(client.publish(2, 22, "a"), ["closed receive_maximum_exceeded"]);
    // 0 means no limit.
    let mut client = TestClient::new(V5, &[], &Zone { max_awaiting_rel: None, ..zone });
    for id in 1..=1000 {
        assert_eq!(client.publish(2, id, "a").len(), 2);
    }
}

#[test]
fn a_qos_2_message_without_pubrel_is_forgotten_after_a_timeout() {
    let zone =
        Zone { max_awaiting_rel: Some(1), await_rel_timeout: Some(Duration::from_millis(500)), ..Zone::default() };
    let mut client = TestClient::new(V5, &[], &zone);
    client.publish(2, 1, "a");
    assert_eq!(client.session.next_deadline(), Some(Now(500)));
    client.session.handle_timeouts(Now(499), &mut client.out);
    assert_eq!(client.session.awaiting_rel_count(), 1);
    client.session.handle_timeouts(Now(500), &mut client.out);
    assert_eq!((client.session.awaiting_rel_count(), client.session.next_deadline()), (0, Some(Now(15_000))));
    client.publish(2, 2, "a");
    client.now = Now(500);
    assert_eq!(client.publish(2, 3, "a"), ["route a q2 3", "Pubrec 3"], "an overdue message makes room");
}

/// [MQTT-3.3.2-7] [MQTT-3.3.2-8] [MQTT-3.3.2-9]
#[test]
fn a_topic_alias_stands_for_the_last_topic_that_the_client_set() {
    let zone = Zone { max_topic_alias: 3, ..Zone::default() };
    let send = |client: &mut TestClient, topic: &'static str, alias: u16| {
        let properties = properties(&[Property::TopicAlias(alias)]);
        client.send(Packet::Publish(Publish { properties, ..publish(0, 0, topic) }))
    };
    let mut client = TestClient::new(V5, &[], &zone);
    assert_eq!(send(&mut client, "a", 3), ["route a q0 0"]);
    assert_eq!(send(&mut client, "", 3), ["route a q0 0"]);
    assert_eq!(send(&mut client, "b", 3), ["route b q0 0"]);
    assert_eq!(send(&mut client, "", 3), ["route b q0 0"]);
    for (topic, alias, reason) in [
        ("a", 0, "topic_alias_invalid"),
        ("a", 4, "topic_alias_invalid"),
        ("", 4, "topic_alias_invalid"),
        ("", 2, "protocol_error"),
    ] {
        let mut client = TestClient::new(V5, &[], &zone);
        let expected = [format!("DISCONNECT {reason}"), format!("closed {reason}")];
        assert_eq!(send(&mut client, topic, alias), expected, "{topic} {alias}");
    }
    let mut client = TestClient::new(V5, &[], &zone);
    assert_eq!(client.publish(0, 0, ""), ["DISCONNECT protocol_error", "closed protocol_error"]);
}

/// [MQTT-3.2.2-11] [MQTT-3.2.2-14] [MQTT-3.3.4-6]
#[test]
fn a_message_that_exceeds_the_limits_of_the_zone_closes_the_connection() {
    let zone = Zone { max_qos_allowed: 1, retain_available: false, max_topic_levels: Some(3), ..Zone::default() };
    let with_id = properties(&[Property::SubscriptionId(1)]);
    let table = [
        (publish(2, 1, "a"), "qos_not_supported"),
        (Publish { retain: true, ..publish(0, 0, "a") }, "retain_not_supported"),
        (publish(0, 0, "a/b/c/d"), "topic_name_invalid"),
        (Publish { properties: with_id, ..publish(0, 0, "a") }, "protocol_error"),
    ];
    for (packet, reason) in table {
        for version in BOTH {
            if !version.is_v5() && !packet.properties.is_empty() {
                continue;
            }
            let mut expected = vec![format!("DISCONNECT {reason}"), format!("closed {reason}")];
            expected.drain(..usize::from(!version.is_v5()));
            assert_eq!(TestClient::new(version, &[], &zone).send(Packet::Publish(packet)), expected);
        }
    }
    assert_eq!(TestClient::new(V5, &[], &zone).publish(1, 1, "a/b/c"), ["route a/b/c q1 1", "Puback 1"]);
}

/// [MQTT-3.3.2-4] [MQTT-3.3.2-15] [MQTT-3.3.2-16] [MQTT-3.3.2-17] [MQTT-3.3.2-18] [MQTT-3.3.2-20]
#[test]
fn forwarded_properties_reach_the_subscriber_unchanged_and_in_order() {
    let list = [
        Property::User(("b", "2")),
        Property::MessageExpiry(60),
        Property::CorrelationData(&[1, 0]),
        Property::User(("a", "1")),
        Property::TopicAlias(1),
        Property::ResponseTopic("r"),
        Property::ContentType("t"),
        Property::PayloadFormat(1),
    ];
    let mut publisher = TestClient::new(V5, &[], &Zone::default());
    let packet = Packet::Publish(Publish { properties: properties(&list), ..publish(0, 0, "a/b/c") });
    let Some(Request::Publish(p)) = publisher.session.receive(packet, Now(0), &mut publisher.out) else {
        panic!("the message is valid");
    };
    let message = MessageRef {
        topic: &p.topic,
        payload: p.payload,
        properties: Properties::from_trusted_bytes(&p.properties),
        qos: p.qos,
        retain: p.retain,
        created: Epoch(1000),
        expiry: p.expiry,
        publisher: b"p",
    };
    let mut subscriber = TestClient::new(V5, &[], &Zone::default());
    subscriber.now = Now(1500);
    let (_, lines) = subscriber.deliver_for(&message, 0, &[5]);
    let expected = [
        list[0],
        list[2],
        list[3],
        list[5],
        list[6],
        list[7],
        // The lifetime is reduced by the waiting time [MQTT-3.3.2-6].
        Property::MessageExpiry(59),
        // [MQTT-3.3.4-3]
        Property::SubscriptionId(5),
    ];
    let properties: Vec<String> = expected.iter().map(|p| format!(" {p:?}")).collect();
    assert_eq!(lines, [format!("PUBLISH \"a/b/c\" q0{}", properties.concat())]);
    let (_, lines) = TestClient::new(V311, &[], &Zone::default()).deliver_for(&message, 0, &[5]);
    assert_eq!(lines, ["PUBLISH \"a/b/c\" q0"]);
}

/// After a reconnect a client repeats a PUBREL if it did not receive the PUBCOMP.
#[test]
fn a_repeated_pubrel_is_no_error_in_a_resumed_session() {
    for (present, expected) in [(false, "Pubcomp 9 packet_identifier_not_found"), (true, "Pubcomp 9")] {
        let mut client = TestClient::new(V5, &[], &Zone::default());
        let connect = connect(V5, &[]);
        client.session.send_connack(
            &connect,
            &Zone::default(),
            ConnackParams { session_present: present, ..ConnackParams::default() },
            &mut client.out,
        );
        client.output();
        assert_eq!(client.ack(AckKind::Pubrel, 9), [expected]);
    }
}

/// A bridge still reads such a topic, as it would otherwise never get past that message.
#[test]
fn no_client_publishes_to_a_topic_with_a_control_character() {
    let letters = ('\u{1}'..'\u{200}').chain(['温', '\u{fdd0}', '\u{ffff}', '\u{1f600}', '\u{1ffff}']);
    for (letter, at) in letters.flat_map(|letter| [0, 3, 7, 8, 17].map(|at| (letter, at))) {
        for tail in ["", "/and/a/longer/end"] {
            let topic = format!("{}{letter}{tail}", "~".repeat(at));
            let (qos, properties, mut bytes) = (QoS::AtMostOnce, Properties::NONE, Vec::new());
            Publish { dup: false, qos, retain: false, topic: &topic, packet_id: 0, properties, payload: b"" }
                .encode(V5, &mut bytes);
            let whole = frame(&bytes, 1000).unwrap().unwrap();
            let is_valid = !matches!(letter, '+' | '#');
            let is_harmless = !letter.is_control() && !matches!(letter, '\u{fdd0}' | '\u{ffff}' | '\u{1ffff}');
            assert_eq!(Packet::decode_from_client(V5, &whole).is_ok(), is_valid && is_harmless, "{topic:?}");
            assert_eq!(Packet::decode(V5, &whole).is_ok(), is_valid, "{topic:?}");
        }
    }
}

/// The characters that §1.5.4 advises against are refused in all filters, and by a strict zone in names.
#[test]
fn only_names_may_have_control_characters() {
    for strict in [false, true] {
        let zone = Zone { strict_mode: strict, ..Zone::default() };
        for text in ["a\u{1}", "a\u{7f}", "a\u{9f}", "a\u{fdd0}", "a\u{1ffff}"] {
            let filters = [packet::SubscribeFilter { filter: text, options: Default::default() }];
            let mut bytes = Vec::new();
            Subscribe::encode_with_filters(V5, 9, Properties::NONE, &filters, &mut bytes);
            let whole = frame(&bytes, 1000).unwrap().unwrap();
            let mut client = TestClient::new(V5, &[], &zone);
            let lines = client.send(Packet::decode(V5, &whole).unwrap());
            assert!(lines.iter().any(|s| s.contains("malformed")), "{text:?} {lines:?}");
        }
        let invalid_id = Connect { client_id: "a\u{2}", ..connect(V5, &[]) };
        assert_eq!(check_connect(&invalid_id, &zone, false).is_err(), strict);
    }
}

/// [MQTT-3.12.4-1] [MQTT-3.8.4-1] [MQTT-3.8.4-2] [MQTT-3.8.4-6] [MQTT-3.9.3-1] [MQTT-3.10.4-4]
/// [MQTT-3.11.3-1] [MQTT-2.2.1-6], [MQTT-2.3.1-7] (3.1.1) [MQTT-3.12.4-1] (3.1.1)
/// [MQTT-3.8.4-1] (3.1.1) [MQTT-3.8.4-2] (3.1.1) [MQTT-3.9.3-1] (3.1.1)
#[test]
fn pings_and_subscriptions_are_answered() {
    for version in BOTH {
        let mut client = TestClient::new(version, &[], &Zone::default());
        assert_eq!(client.send(Packet::Pingreq), ["Pingresp"]);
        let mut bytes = Vec::new();
        let filter = |filter, qos: u8| packet::SubscribeFilter {
            filter,
            options: packet::SubscriptionOptions { qos: QoS::from_bits(qos).unwrap(), ..Default::default() },
        };
        let filters = [filter("a", 2), filter("$share/g/+/#", 1)];
        Subscribe::encode_with_filters(version, 9, Properties::NONE, &filters, &mut bytes);
        let whole = frame(&bytes, 1000).unwrap().unwrap();
        assert_eq!(client.send(Packet::decode(version, &whole).unwrap()), ["SUBACK 9 [2, 1]"]);
        let mut bytes = Vec::new();
        Unsubscribe::encode_with_filters(version, 10, &["a", "b"], &mut bytes);
        let whole = frame(&bytes, 1000).unwrap().unwrap();
        let expected = if version.is_v5() { "UNSUBACK 10 [0, 0]" } else { "UNSUBACK 10 []" };
        assert_eq!(client.send(Packet::decode(version, &whole).unwrap()), [expected]);
    }
}

/// [MQTT-4.7.1-1] [MQTT-4.7.1-2] [MQTT-4.7.3-1] [MQTT-4.8.2-1] [MQTT-4.8.2-2], [MQTT-4.7.1-2] (3.1.1)
/// [MQTT-4.7.1-3] (3.1.1) [MQTT-4.7.3-1] (3.1.1)
#[test]
fn an_invalid_filter_closes_the_connection() {
    for filter in ["", "a#", "#/a", "a/#/b", "a+", "a/+b", "$share/g", "$share//a", "$share/g/", "$share/+/a"] {
        for version in BOTH {
            let reason = if filter.is_empty() { "malformed_packet" } else { "topic_filter_invalid" };
            let mut expected = vec![format!("DISCONNECT {reason}"), format!("closed {reason}")];
            expected.drain(..usize::from(!version.is_v5()));
            let mut bytes = Vec::new();
            let filters = [packet::SubscribeFilter { filter, options: Default::default() }];
            Subscribe::encode_with_filters(version, 9, Properties::NONE, &filters, &mut bytes);
            let whole = frame(&bytes, 1000).unwrap().unwrap();
            let mut client = TestClient::new(version, &[], &Zone::default());
            assert_eq!(client.send(Packet::decode(version, &whole).unwrap()), expected, "{filter}");
            let mut bytes = Vec::new();
            Unsubscribe::encode_with_filters(version, 9, &[filter], &mut bytes);
            let whole = frame(&bytes, 1000).unwrap().unwrap();
            let mut client = TestClient::new(version, &[], &Zone::default());
            assert_eq!(client.send(Packet::decode(version, &whole).unwrap()), expected, "{filter}");
        }
    }
}

/// [MQTT-3.1.2-22] [MQTT-3.2.2-22], [MQTT-3.1.2-24] (3.1.1)
#[test]
fn a_client_is_disconnected_after_one_and_a_half_keep_alives_without_a_packet() {
    let mut client = TestClient::new(V5, &[], &Zone::default());
    assert_eq!(client.session.next_deadline(), Some(Now(15_000)));
    client.now = Now(10_000);
    client.send(Packet::Pingreq);
    client.session.handle_timeouts(Now(24_999), &mut client.out);
    assert_eq!(client.output(), NOTHING);
    client.session.handle_timeouts(Now(25_000), &mut client.out);
    assert_eq!(client.output(), ["DISCONNECT keepalive_timeout", "closed keepalive_timeout"]);
    assert_eq!(client.send(Packet::Pingreq), ["closed keepalive_timeout"], "packets after the close are ignored");
}

/// [MQTT-3.1.2-21] [MQTT-3.2.2-21]
#[test]
fn the_server_keep_alive_replaces_that_of_5_0_clients_only() {
    let zone = Zone { server_keepalive: Some(100), keepalive_backoff: 1.0, ..Zone::default() };
    assert_eq!(TestClient::new(V5, &[], &zone).session.next_deadline(), Some(Now(200_000)));
    assert_eq!(TestClient::new(V311, &[], &zone).session.next_deadline(), Some(Now(20_000)));
    let never = Connect { keep_alive: 0, ..connect(V311, &[]) };
    let session = Session::open(&never, &Zone::default(), InflightState::default(), Now(0));
    assert_eq!(session.next_deadline(), None);
}

/// [MQTT-3.14.4-3] [MQTT-3.1.2-10], [MQTT-3.14.4-3] (3.1.1)
#[test]
fn only_a_normal_disconnect_discards_the_will() {
    let disconnect =
        |reason, list: &[Property<'_>]| Packet::Disconnect(Disconnect { reason, properties: properties(list) });
    let error = ["DISCONNECT protocol_error", "closed protocol_error"];
    let expiring = [Property::SessionExpiry(5)];
    let table: [(&[Property<'_>], Packet<'_>, &[&str]); 7] = [
        (&[], disconnect(Reason::Success, &[]), &["disconnect will=false None", "closed by client"]),
        (&[], disconnect(Reason::DisconnectWithWill, &[]), &["disconnect will=true None", "closed by client"]),
        (&[], disconnect(Reason::Unspecified, &[]), &["disconnect will=true None", "closed by client"]),
        (
            &expiring,
            disconnect(Reason::Success, &[Property::SessionExpiry(0)]),
            &["disconnect will=false Some(0)", "closed by client"],
        ),
        (&[], disconnect(Reason::Success, &expiring), &error),
        (&[], disconnect(Reason::ServerShuttingDown, &[]), &error),
        (&[], disconnect(Reason::Success, &[Property::ServerReference("s")]), &error),
    ];
    for (list, packet, expected) in table {
        assert_eq!(TestClient::new(V5, list, &Zone::default()).send(packet), expected, "{packet:?}");
    }
    let mut client = TestClient::new(V311, &[], &Zone::default());
    assert_eq!(client.send(disconnect(Reason::Success, &[])), ["disconnect will=false None", "closed by client"]);
}

/// [MQTT-3.1.0-2] [MQTT-4.12.0-7], [MQTT-3.1.0-2] (3.1.1)
#[test]
fn packets_that_a_client_may_not_send_close_the_connection() {
    let auth = packet::Auth { reason: Reason::ReAuthenticate, properties: Properties::NONE };
    let connack = packet::Connack { session_present: false, reason: Reason::Success, properties: Properties::NONE };
    let suback = Suback { packet_id: 1, properties: Properties::NONE, codes: &[0] };
    for packet in [
        Packet::Connect(connect(V5, &[])),
        Packet::Auth(auth),
        Packet::Connack(connack),
        Packet::Suback(suback),
        Packet::Pingresp,
    ] {
        let mut client = TestClient::new(V5, &[], &Zone::default());
        assert_eq!(client.send(packet), ["DISCONNECT protocol_error", "closed protocol_error"]);
    }
}

/// A node with a million connections needs a million sessions: see docs/performance.md.
#[test]
fn a_session_stays_small() {
    assert!(size_of::<Session>() <= 112, "{}", size_of::<Session>());
    assert!(size_of::<OutputBuffer>() <= 48, "{}", size_of::<OutputBuffer>());
}
