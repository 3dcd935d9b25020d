//! A connection between a scripted client and a scripted broker. In the texts of frames, `|` stands for a line feed and `@` for NUL.

mod persistence;

use config::gateways::Stomp;
use mqtt::packet::{AckKind, Publish};
use mqtt::{Now, Properties, Property, QoS, Reason};

use super::Connection;
use crate::recorder::{Call, Recorder};
use crate::session::{EndReason, Event, LossReason, SessionId};

const CONNECTED: Event<'_> = Event::Connected { session_present: false, assigned_id: Some("c"), mountpoint: "" };

struct Client {
    machine: Connection,
    fx: Recorder,
    now: Now,
}

impl Client {
    fn with(settings: Stomp) -> Client {
        let mut fx = Recorder::default();
        fx.zone.max_inflight = None;
        Client { machine: Connection::new(SessionId(0), settings.into(), Now(0)), fx, now: Now(0) }
    }

    fn connected(version: &str) -> Client {
        Client::with(Stomp::default()).log_in(version)
    }

    fn log_in(mut self, version: &str) -> Client {
        self.send(&format!("CONNECT|accept-version:{version}||@"));
        self.event(CONNECTED);
        assert!(self.read().starts_with("CONNECTED|"));
        self
    }

    fn at(&mut self, ms: u64) -> Vec<Call> {
        self.now = Now(ms);
        self.machine.advance(self.now, &mut self.fx);
        while self.machine.wake_at().is_some_and(|at| at <= self.now) {
            self.machine.advance(self.now, &mut self.fx);
        }
        self.fx.calls.drain(..).map(|(_, call)| call).collect()
    }

    fn send(&mut self, text: &str) -> Vec<Call> {
        self.machine.receive(text.replace('|', "\n").replace('@', "\0").as_bytes(), self.now, &mut self.fx);
        self.at(self.now.0)
    }

    fn event(&mut self, event: Event<'_>) -> Vec<Call> {
        self.machine.handle(event, self.now, &mut self.fx);
        self.at(self.now.0)
    }

    fn verdict(&mut self, packet_id: u16, reason: Reason) -> Vec<Call> {
        self.event(Event::Ack { kind: AckKind::Puback, packet_id, reason })
    }

    fn read(&mut self) -> String {
        let text = String::from_utf8(self.machine.output().into()).unwrap();
        if !text.is_empty() {
            self.machine.consume_output(text.len(), self.now);
        }
        text.replace('\n', "|").replace('\0', "@")
    }

    /// Returns the subscription identifier.
    fn subscribe(&mut self, headers: &str) -> u32 {
        let calls = self.send(&format!("SUBSCRIBE|{headers}||@"));
        let [Call::Subscribe { packet_id, qos, subscription_id, .. }] = calls[..] else { panic!("{calls:?}") };
        self.event(Event::Subscribed { packet_id, outcome: Ok(qos) });
        subscription_id.unwrap()
    }

    /// Delivers a message, with QoS 0 if the packet id is 0.
    fn deliver(&mut self, identifier: u32, packet_id: u16) -> Vec<Call> {
        self.event(Event::Message(message(&list(&[Property::SubscriptionId(identifier)]), packet_id)))
    }

    /// The `subscription` of each MESSAGE in the output.
    fn receivers(&mut self) -> Vec<String> {
        self.read().split('|').filter_map(|line| line.strip_prefix("subscription:")).map(Into::into).collect()
    }

    #[track_caller]
    fn assert_error(&mut self, part: &str) {
        let text = self.read();
        assert!(text.starts_with("ERROR|") && text.contains(part), "{text} lacks {part}");
        assert!(self.machine.is_closed());
    }
}

fn list(properties: &[Property<'_>]) -> Vec<u8> {
    let mut list = Vec::new();
    properties.iter().for_each(|property| property.write(&mut list));
    list
}

fn message(list: &[u8], packet_id: u16) -> Publish<'_> {
    let qos = if packet_id == 0 { QoS::AtMostOnce } else { QoS::AtLeastOnce };
    let properties = Properties::from_trusted_bytes(list);
    Publish { dup: false, qos, retain: false, topic: "t", packet_id, properties, payload: b"x" }
}

fn published(packet_id: u16, topic: &str, payload: &str, properties: &[Property<'_>]) -> Call {
    let (topic, payload, properties) = (topic.into(), payload.into(), list(properties));
    Call::Publish { packet_id, topic, payload, qos: QoS::AtLeastOnce, retain: false, properties }
}

fn puback(packet_id: u16) -> Call {
    Call::Ack { kind: AckKind::Puback, packet_id }
}

#[test]
fn the_highest_common_version_is_chosen() {
    for (header, version) in
        [("", "1.0"), ("accept-version:1.0, 1.1,2.0|", "1.1"), ("accept-version:1.2,1.0\r|", "1.2")]
    {
        let mut client = Client::with(Stomp::default());
        client.send(&format!("\r|STOMP\r|{header}heart-beat:1000,2000|\r|@"));
        client.event(CONNECTED);
        assert_eq!(client.read(), format!("CONNECTED|server:emqx-stomp/1.2|version:{version}|heart-beat:2000,1000||@"));
    }
}

#[test]
fn only_other_names_than_the_default_user_go_to_the_back_ends() {
    for (headers, allow_anonymous, expected) in [
        ("", true, Some(true)),
        ("login:|passcode:x|", true, Some(true)),
        ("login:|passcode:guest|", false, None),
        ("", false, None),
        ("login:guest|passcode:guest|", false, Some(true)),
        ("login:guest|passcode:guess|", true, None),
        ("login:guest|", true, None),
        ("login:joe|passcode:guest|", true, Some(false)),
    ] {
        let mut client = Client::with(Stomp { allow_anonymous: Some(allow_anonymous), ..Stomp::default() });
        if let [Call::Open { is_authenticated, .. }] = client.send(&format!("CONNECT|{headers}|@"))[..] {
            assert_eq!(Some(is_authenticated), expected, "{headers}");
            client.event(Event::Ended(Reason::NotAuthorized));
        } else {
            assert_eq!(expected, None, "{headers}");
        }
        client.assert_error("||Login or passcode error!@");
    }
}

#[test]
fn a_stranger_reaches_nothing_and_has_twenty_seconds() {
    for (frame, part) in [
        ("SEND|destination:t||x@", "must be CONNECT"),
        ("SUBSCRIBE|id:1|destination:t||@", "must be CONNECT"),
        ("CONNECT|accept-version:2.0||@", "|version:1.0,1.1,1.2|"),
        ("CONNECT|heart-beat:-1,0||@", "heart-beat"),
        (&format!("CONNECT||{}", "x".repeat(40_000)), "32 kB"),
    ] {
        let mut client = Client::with(Stomp { max_body_length: 1 << 20, ..Stomp::default() });
        assert_eq!(client.send(frame), []);
        client.assert_error(part);
    }
    let mut client = Client::with(Stomp::default());
    client.at(19_999);
    client.send("||CONN");
    assert!(!client.machine.is_closed());
    client.at(20_000);
    assert!(client.machine.is_closed());
}

#[test]
fn a_bad_frame_gets_its_cause_and_a_limit_acts_before_the_end_of_the_frame() {
    for (frame, part) in [
        ("GET / HTTP/1.1", "Unknown command"),
        ("CONNECT||@", "connected already"),
        ("SEND||@", "destination is missing"),
        ("SEND|destination:||@", "not a valid topic"),
        ("SEND|destination:sms/+49||@", "not a valid topic"),
        ("SEND|destination|", "no colon"),
        ("SEND|destination:a@", "empty line"),
        (r"SEND|destination:t|a:\t||@", "undefined escape"),
        ("SEND|content-length:-1|", "not a number"),
        ("SEND|destination:t|content-length:1||ab@", "does not end"),
        ("SEND|content-length:18446744073709551615|receipt:r||", "|receipt-id:r|"),
        ("SEND|content-length:8193||", "stomp.frame.max_body_length = 8192"),
        (&format!("SEND||{}", "x".repeat(8193)), "stomp.frame.max_body_length = 8192"),
        (&format!("SEND|{}", "x".repeat(1025)), "stomp.frame.max_header_length = 1024"),
        (&format!("SEND|{}", "a:b|".repeat(11)), "stomp.frame.max_headers = 10"),
        (&format!("SEND|destination:t||{}@", "x".repeat(93)), "mqtt.max_packet_size = 100"),
        ("SUBSCRIBE|id:1|destination:a/#/b||@", "not a valid topic filter"),
        ("ABORT|transaction:T||@", "||Transaction T not found@"),
        ("BEGIN|transaction:T||@BEGIN|transaction:T||@", "||Transaction T already started@"),
        (
            "BEGIN|transaction:T||@SEND|transaction:T|destination:a||@SEND|transaction:T|destination:#||@COMMIT|transaction:T||@",
            "valid topic",
        ),
    ] {
        let mut client = Client::connected("1.2");
        client.fx.zone.max_packet_size = Some(100);
        assert_eq!(client.send(frame), [Call::Close(EndReason::ProtocolError)], "{frame}");
        client.assert_error(part);
    }
}

#[test]
fn a_frame_at_all_limits_passes_byte_by_byte() {
    let (mut client, topic, body) = (Client::connected("1.2"), "t".repeat(1012), "x".repeat(8192));
    let frame = format!("SEND\r|{}\r|{body}@|", format!("destination:{topic}\r|").repeat(10));
    let calls: Vec<_> = frame.chars().flat_map(|byte| client.send(&byte.to_string())).collect();
    assert_eq!((calls, client.machine.bytes()), (vec![published(1, &topic, &body, &[])], 0));
}

#[test]
fn headers_become_properties() {
    let frame = r"SEND|destination:a\cb|k:1\n\\|k:2|ack:9|content-type:a/b|content-type:c|content-length:3||x@y@";
    for (version, topic, value) in [("1.0", r"a\cb", r"1\n\\"), ("1.1", "a:b", "1\n\\")] {
        let properties = [Property::User(("k", value)), Property::ContentType("a/b")];
        assert_eq!(Client::connected(version).send(frame), [published(1, topic, "x\0y", &properties)]);
    }
}

#[test]
fn topics_and_properties_inject_no_header() {
    let text = "\r\nack:\\";
    for (version, escaped) in [("1.0", r"\r\nack:\"), ("1.1", r"\\r\nack\c\\"), ("1.2", r"\r\nack\c\\")] {
        let mut client = Client::connected(version);
        let identifier = Property::SubscriptionId(client.subscribe("id:s|destination:#"));
        let users = ["ack:1", "content-length", " Subscription", ""].map(|name| Property::User((name, text)));
        let list = list(&[&[identifier, Property::ContentType(text)], &users[..]].concat());
        client.event(Event::Message(Publish { topic: text, ..message(&list, 0) }));
        let headers = format!(r"destination:{escaped}|ack\c1:{escaped}|content-type:{escaped}");
        assert_eq!(client.read(), format!("MESSAGE|subscription:s|message-id:1|{headers}|content-length:1||x@"));
    }
}

#[test]
fn frames_wait_for_the_login_and_for_capacity_also_after_the_client_has_left() {
    let mut client = Client::with(Stomp::default());
    assert_eq!(client.send("CONNECT|heart-beat:10,0||@SEND|destination:t||whole@SEND|destination:t||cu").len(), 1);
    client.machine.end_input();
    client.fx.is_full = true;
    assert_eq!((client.event(CONNECTED), client.at(5_000), client.machine.wants_input()), (vec![], vec![], false));
    client.fx.is_full = false;
    assert_eq!(client.event(Event::Capacity), [published(1, "t", "whole", &[])]);
    assert_eq!(client.verdict(1, Reason::Success), [Call::Close(EndReason::Lost)]);
}

#[test]
fn receipts_follow_the_broker_in_the_order_of_the_frames() {
    let mut client = Client::connected("1.2");
    client.send("SEND|destination:t|receipt:a||@SEND|destination:t|receipt:b||@SEND|destination:+|receipt:c||@");
    assert_eq!(client.send("SEND|destination:t||@DISCONNECT|receipt:d||@SEND|destination:late||@").len(), 1);
    client.verdict(2, Reason::NoMatchingSubscribers);
    assert_eq!(client.read(), "");
    client.verdict(1, Reason::Success);
    assert_eq!(client.read(), "RECEIPT|receipt-id:a||@RECEIPT|receipt-id:b||@RECEIPT|receipt-id:c||@");
    assert_eq!(client.verdict(4, Reason::Success), [Call::Close(EndReason::Normal)]);
    assert_eq!(client.read(), "RECEIPT|receipt-id:d||@");
}

#[test]
fn a_receipt_precedes_the_own_message_and_an_error_ends_all() {
    let mut client = Client::connected("1.2");
    let identifier = client.subscribe("destination:t");
    client.send("SEND|destination:t|receipt:a||x@SEND|destination:no|receipt:b||@DISCONNECT|receipt:c||@");
    client.deliver(identifier, 0);
    client.verdict(2, Reason::Success);
    assert!(client.read().starts_with("RECEIPT|receipt-id:a||@MESSAGE|subscription:t|"));
    client.verdict(3, Reason::NotAuthorized);
    assert_eq!(client.read(), "ERROR|receipt-id:b|content-type:text/plain|content-length:14||Not Authorized@");
}

#[test]
fn a_client_that_does_not_read_its_receipts_is_not_read() {
    let (mut client, mut sent) = (Client::connected("1.2"), 0);
    while client.machine.wants_input() {
        client.send(&"ACK|receipt:r||@".repeat(100));
        sent += 100;
        assert!(client.machine.bytes() < 1 << 20);
    }
    while !client.machine.output().is_empty() {
        sent -= client.read().matches("RECEIPT").count();
        client.at(0);
    }
    assert_eq!((sent, client.machine.wants_input()), (0, true));
}

#[test]
fn packet_ids_go_round() {
    let mut client = Client::connected("1.2");
    for packet_id in (1..=1 << 15).chain(1..3) {
        assert_eq!(client.send("SEND|destination:t||@"), [published(packet_id, "t", "", &[])]);
        client.verdict(packet_id, Reason::Success);
    }
    assert_eq!(client.send("DISCONNECT||@"), [Call::Close(EndReason::Normal)]);
}

#[test]
fn two_ids_share_the_subscription_of_the_broker() {
    let mut client = Client::connected("1.2");
    let [_, second] = ["a", "b"].map(|id| client.subscribe(&format!("id:{id}|destination:t|ack:client")));
    client.deliver(second, 7);
    client.event(Event::Message(Publish { retain: true, ..message(&list(&[Property::SubscriptionId(second)]), 0) }));
    assert_eq!(client.receivers(), ["a", "b", "b"]);
    assert_eq!((client.send("ACK|id:1||@"), client.send("ACK|id:2||@")), (vec![], vec![puback(7)]));
    assert_eq!(client.send("UNSUBSCRIBE|id:b||@"), []);
    client.deliver(second, 0);
    assert_eq!(client.receivers(), ["a"]);
    assert_eq!(client.send("UNSUBSCRIBE|destination:t||@"), [Call::Unsubscribe { packet_id: 3, filter: "t".into() }]);
    assert_eq!(client.deliver(second, 8), [], "a message that nobody has got is not acknowledged");
    assert_eq!((client.read(), client.machine.bytes()), (String::new(), 0));
}

#[test]
fn a_repeated_subscribe_reaches_the_broker_and_doubles_nothing() {
    let mut client = Client::connected("1.2");
    let identifier = client.subscribe("id:a|destination:t");
    assert_eq!(client.subscribe("id:a|destination:t"), identifier);
    client.deliver(identifier, 0);
    assert_eq!(client.receivers(), ["a"]);
}

#[test]
fn no_message_follows_the_receipt_of_unsubscribe() {
    let mut client = Client::connected("1.2");
    let identifier = client.subscribe("id:a|destination:t");
    client.send("SEND|destination:u|receipt:s||@");
    client.deliver(identifier, 0);
    client.send("UNSUBSCRIBE|id:a|receipt:u||@");
    client.event(Event::Unsubscribed { packet_id: 3 });
    client.verdict(2, Reason::Success);
    let text = client.read();
    assert!(text.contains("MESSAGE|") && text.ends_with("RECEIPT|receipt-id:u||@"), "{text}");
}

#[test]
fn the_ids_of_a_shared_destination_take_turns_and_an_id_has_one_destination() {
    let mut client = Client::connected("1.2");
    let [_, second] = ["a", "b"].map(|id| client.subscribe(&format!("id:{id}|destination:$share/g/t")));
    assert_eq!([1, 2].map(|packet_id| client.deliver(second, packet_id)), [[puback(1)], [puback(2)]]);
    assert_eq!(client.receivers(), ["b", "a"]);
    client.send("SUBSCRIBE|id:a|destination:other||@");
    client.assert_error("||Request sub-id a inused @");
}

#[test]
fn an_acknowledgement_covers_earlier_messages_only_with_ack_client() {
    let mut client = Client::connected("1.1");
    let [all, one] =
        ["client", "client-individual"].map(|mode| client.subscribe(&format!("destination:{mode}|ack:{mode}")));
    for (identifier, packet_id) in [(all, 11), (one, 12), (one, 13), (all, 14), (all, 0), (all, 16)] {
        assert_eq!(client.deliver(identifier, packet_id), []);
    }
    assert_eq!(client.send("ACK|message-id:3||@ACK|message-id:3||@ACK|id:what||@"), [puback(13)]);
    assert_eq!(client.send("ACK|message-id:5||@"), [puback(11), puback(14)]);
    assert_eq!(
        client.send("NACK|id:2||@"),
        [Call::Dropped { topic: "t".into(), loss: LossReason::Rejected }, puback(12)]
    );
    assert_eq!(client.send("DISCONNECT||@"), [Call::Close(EndReason::Normal)]);
}

#[test]
fn a_client_that_never_acknowledges_is_served_and_reported() {
    let mut client = Client::connected("1.2");
    let identifier = client.subscribe("destination:t|ack:client");
    assert!((1..=10_000).all(|packet_id| client.deliver(identifier, packet_id).is_empty()));
    assert_eq!(client.machine.client_id_if_auto_acked(), None);
    assert_eq!(client.deliver(identifier, 10_001), [puback(1)]);
    assert_eq!(client.machine.client_id_if_auto_acked(), Some("c"));
}

#[test]
fn a_full_inflight_window_holds_a_client_up_only_once() {
    let mut client = Client::connected("1.2");
    client.fx.zone.max_inflight = Some(2);
    let identifier = client.subscribe("destination:t|ack:client");
    assert!((1..=2).all(|packet_id| client.deliver(identifier, packet_id).is_empty()));
    assert_eq!((client.machine.wake_at(), client.at(30_000)), (Some(Now(30_000)), vec![puback(1)]));
    assert_eq!(client.deliver(identifier, 3), [puback(2)]);
    assert_eq!(client.send("ACK|id:3||@"), [puback(3)]);
    assert!((4..=5).all(|packet_id| client.deliver(identifier, packet_id).is_empty()));
}

/// A client with a COMMIT of an ACK and two SENDs, for which the ACL has allowed the first topic.
fn committing() -> Client {
    let mut client = Client::connected("1.2");
    let identifier = client.subscribe("destination:t|ack:client");
    client.deliver(identifier, 9);
    client.read();
    let frames = "BEGIN|transaction:T||@ACK|id:1|transaction:T||@SEND|destination:a|transaction:T|receipt:a||1@SEND|destination:b|transaction:T||2@";
    assert_eq!(client.send(&format!("{frames}ABORT|transaction:T||@{frames}")), []);
    assert!(matches!(
        client.send("COMMIT|transaction:T|receipt:c||@")[..],
        [Call::Authorize { .. }, Call::Authorize { .. }]
    ));
    assert_eq!(client.verdict(2, Reason::Success), []);
    client
}

#[test]
fn a_commit_authorizes_then_publishes_then_acknowledges() {
    let mut client = committing();
    assert_eq!(client.verdict(3, Reason::Success), [published(4, "a", "1", &[]), published(5, "b", "2", &[])]);
    assert_eq!((client.verdict(4, Reason::Success), client.verdict(5, Reason::Success)), (vec![], vec![puback(9)]));
    assert_eq!(client.read(), "RECEIPT|receipt-id:a||@RECEIPT|receipt-id:c||@");
}

#[test]
fn one_forbidden_topic_stops_the_whole_transaction() {
    let mut client = committing();
    assert_eq!(client.verdict(3, Reason::NotAuthorized), [Call::Close(EndReason::ProtocolError)]);
    client.assert_error("|receipt-id:c|");
}

#[test]
fn transactions_and_subscriptions_are_bounded() {
    let long = "x".repeat(60_000);
    for (command, part) in [
        ("BEGIN|transaction", "exceed 16 MB"),
        ("SEND|transaction:T|destination", "exceed 16 MB"),
        ("SUBSCRIBE|destination", "exceed 8 MB"),
        ("SUBSCRIBE|destination:t|id", "32 subscriptions"),
    ] {
        let mut client = Client::with(Stomp { max_header_length: 1 << 16, ..Stomp::default() }).log_in("1.2");
        client.send("BEGIN|transaction:T||@");
        for number in 1..300 {
            client.send(&format!("{command}:{number}{long}||@"));
            client.event(Event::Subscribed { packet_id: number, outcome: Ok(QoS::AtMostOnce) });
        }
        client.assert_error(part);
    }
}

#[test]
fn heart_beats_go_both_ways() {
    let mut client = Client::connected("1.2|heart-beat:1000,2000");
    assert_eq!(client.machine.wake_at(), Some(Now(1_500)));
    client.at(1_500);
    assert_eq!(client.read(), "|");
    client.send("|");
    assert_eq!((client.at(4_249), client.at(4_250)), (vec![], vec![Call::Close(EndReason::TimedOut)]));
}

#[test]
fn heart_beats_have_a_least_interval_which_the_client_learns() {
    let mut client = Client::with(Stomp::default());
    client.send("CONNECT|heart-beat:1,10||@");
    client.event(CONNECTED);
    assert!(client.read().contains("|heart-beat:100,100|"));
    assert_eq!((client.at(274), client.at(275)), (vec![], vec![Call::Close(EndReason::TimedOut)]));
}

#[test]
fn the_output_splits_into_whole_frames() {
    let mut client = Client::connected("1.2|heart-beat:0,1000");
    let id = client.subscribe("id:0|destination:t");
    client.at(750);
    let (properties, payloads) = (list(&[Property::SubscriptionId(id)]), [&b"\0\n\n\0"[..], b""]);
    for payload in payloads {
        client.event(Event::Message(Publish { payload, ..message(&properties, 0) }));
    }
    for end in [&b"\n"[..], b"content-length:4\n\n\0\n\n\0\0", b"text/plain\n\n\0"] {
        let frame = client.machine.first_frame().to_vec();
        assert!(frame.ends_with(end) && (frame.len() == 1 || frame.starts_with(b"MESSAGE\n")), "{frame:?}");
        client.machine.consume_output(frame.len(), client.now);
    }
    assert_eq!(client.machine.first_frame(), b"");
}
