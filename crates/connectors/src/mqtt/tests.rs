//! The session with hand-made packets. `tests/it/bridges.rs` has real connections.

use std::time::Duration;

use config::value::Secret;
use mqtt::codec::Writer;
use mqtt::packet::{Connack, Publish, SubscriptionOptions};
use mqtt::{Epoch, Message, MessageRef, Now, Packet, Properties, Property, QoS, Reason, Version};

use super::identifiers::identifier_for_filter;
use super::options::DesiredSubscriptions;
use super::session::{DisconnectCause, PACKET_BYTES_MAX, Session};
use super::{Options, PublishError};

const PINGRESP: &[u8] = &[0xd0, 0];

fn options() -> Options {
    Options {
        version: Version::V5,
        client_id: "c".into(),
        username: String::new(),
        password: Secret::new(String::new()),
        clean_start: false,
        session_expiry: Duration::MAX,
        is_source: false,
        bridge_mode: false,
        keep_alive: Duration::from_secs(10),
        inflight_max: 8,
        reconnect_max: Duration::ZERO,
        bridge: super::BridgeOptions::default(),
    }
}

fn message(payload: &str, qos: QoS) -> Message {
    let (payload, properties) = (payload.as_bytes(), Properties::NONE);
    MessageRef { topic: "t", payload, properties, qos, retain: true, created: Epoch(0), expiry: None, publisher: b"" }
        .to_message()
}

fn publish(packet_id: u16, qos: QoS, payload: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    Publish { dup: false, qos, retain: false, topic: "t", packet_id, properties: Properties::NONE, payload }
        .encode(Version::V5, &mut bytes);
    bytes
}

fn wanted(filters: &[&str]) -> DesiredSubscriptions {
    let all = filters.iter().map(|filter| (filter.to_string(), SubscriptionOptions::default()));
    DesiredSubscriptions { subscriptions: all.collect(), ..DesiredSubscriptions::default() }
}

/// A message to `t` as it arrives through some filters.
fn through(filters: &str, payload: &str) -> Vec<u8> {
    let (mut list, mut bytes) = (Vec::new(), Vec::new());
    filters
        .split(',')
        .for_each(|filter| Property::SubscriptionId(identifier_for_filter(filter).unwrap()).write(&mut list));
    let (properties, payload) = (Properties::from_trusted_bytes(&list), payload.as_bytes());
    Publish { dup: false, qos: QoS::AtMostOnce, retain: false, topic: "t", packet_id: 0, properties, payload }
        .encode(Version::V5, &mut bytes);
    bytes
}

impl Session {
    fn with(limits: &[Property<'_>]) -> Session {
        let mut session = Session::new(&options(), 20_000, 0);
        session.resume(limits);
        session
    }

    fn resume(&mut self, limits: &[Property<'_>]) {
        let mut list = Vec::new();
        limits.iter().for_each(|limit| limit.write(&mut list));
        let connack = Connack {
            session_present: true,
            reason: Reason::Success,
            properties: Properties::from_trusted_bytes(&list),
        };
        self.on_connected(&options(), &connack, Now(0));
    }

    /// Takes input, and returns the packets that follow it.
    fn after(&mut self, input: &[u8]) -> String {
        assert_eq!(self.receive(input, Now(0), Epoch(0)), Ok(input.len()));
        self.sent_at(0)
    }

    fn sent_at(&mut self, ms: u64) -> String {
        self.send_due_packets(Now(ms), Epoch(0)).unwrap();
        let (mut rest, mut packets) = (&self.out[..], Vec::new());
        while let Some(frame) = mqtt::frame(rest, usize::MAX).unwrap() {
            packets.push(match Packet::decode(Version::V5, &frame).unwrap() {
                Packet::Publish(it) => {
                    format!("{} {} {:04b}", String::from_utf8_lossy(it.payload), it.packet_id, frame.flags)
                }
                Packet::Ack(it) => format!("{:?} {}", it.kind, it.packet_id),
                other => format!("{other:?}").split('(').next().unwrap().to_owned(),
            });
            rest = &rest[frame.length..];
        }
        self.on_bytes_written(self.out.len(), Now(ms));
        self.send_due_packets(Now(ms), Epoch(0)).unwrap();
        packets.join(", ")
    }
}

#[test]
fn the_limits_of_the_broker_hold_and_each_message_has_its_outcome() {
    use PublishError::{Failed, Refused};
    let mut session = Session::with(&[
        Property::ReceiveMax(2),
        Property::MaxQos(1),
        Property::RetainAvailable(0),
        Property::MaxPacketSize(12),
    ]);
    session.outgoing.begin(["a", "too long", "b", "c"].map(|payload| message(payload, QoS::ExactlyOnce)).into());
    assert_eq!(session.after(&[]), "a 1 0010, b 2 0010");
    assert_eq!(session.after(&[0x40, 3, 0, 2, 0x95]), "c 3 0010");
    assert_eq!(session.outgoing.take_outcomes(), None);
    session.after(&[0x40, 3, 0, 1, 0x10, 0x40, 3, 0, 3, 0x97]);
    assert!(matches!(
        session.outgoing.take_outcomes().unwrap()[..],
        [Ok(()), Err(Refused(_)), Err(Refused(_)), Err(Failed(_))]
    ));
}

#[test]
fn qos_2_goes_on_where_the_connection_has_ended() {
    let (mut session, batch) = (Session::with(&[]), ["a", "b"].map(|payload| message(payload, QoS::ExactlyOnce)));
    session.outgoing.begin(batch.to_vec());
    session.after(&publish(7, QoS::ExactlyOnce, b"in"));
    assert_eq!(session.after(&[0x50, 2, 0, 1]), "Pubrel 1");
    assert!(session.outgoing.abort(&PublishError::Failed("lost".into())).iter().all(Result::is_err));
    session.incoming.on_disconnected();
    session.resume(&[]);
    session.outgoing.begin(batch.to_vec());
    assert_eq!(session.after(&publish(7, QoS::ExactlyOnce, b"in")), "Pubrel 1, b 2 1101");
    assert_eq!(session.incoming.take_batch().unwrap().len(), 1);
    session.acknowledge_consumed(Now(0));
    assert_eq!(session.after(&[0x62, 2, 0, 7]), "Pubrec 7, Pubcomp 7");
}

#[test]
fn a_denied_message_is_refused_only_if_its_topic_is_denied_before_and_after_an_accepted_one() {
    let (mut session, mut id) = (Session::with(&[]), 0);
    // A capital is a topic that the broker denies. An outcome is done (`+`), suspect (`?`) or refused (`x`).
    let mut answer = |topics: &str| {
        let with_topic = |topic: char| {
            MessageRef { topic: &topic.to_lowercase().to_string(), ..message("", QoS::AtLeastOnce).view() }.to_message()
        };
        session.outgoing.begin(topics.chars().map(with_topic).collect());
        session.after(&[]);
        for topic in topics.chars() {
            id += 1;
            session.after(&[0x40, 3, 0, id, if topic.is_uppercase() { 0x87 } else { 0 }]);
        }
        String::from_iter(session.outgoing.take_outcomes().unwrap().iter().map(|outcome| match outcome {
            Ok(()) => '+',
            Err(PublishError::Refused(_)) => 'x',
            Err(_) => '?',
        }))
    };
    // The account has no rights, gets them within a batch, and loses them again. Then only one topic is withdrawn.
    assert_eq!(["AB", "Ab", "a", "ABC", "abc"].map(&mut answer), ["??", "?+", "+", "???", "+++"]);
    assert_eq!(["A", "bAA", "A", "a", "A"].map(&mut answer), ["?", "+xx", "x", "+", "?"]);
}

impl Session {
    /// Sends a batch on a new connection, to a broker that answers pings and the first `accepted` messages. Returns the first packets,
    /// the time until the client gives up the connection, and the outcomes.
    fn ignored_after(&mut self, accepted: u8, batch: &[Message]) -> (String, u64, Vec<Result<(), PublishError>>) {
        self.resume(&[Property::ServerKeepAlive(0)]);
        self.outgoing.begin(batch.to_vec());
        let sent = self.sent_at(0);
        (1..=accepted).for_each(|id| _ = self.after(&[0x40, 2, 0, id]));
        assert_eq!(self.sent_at(self.wake_at().unwrap().0), "Pingreq");
        self.receive(PINGRESP, Now(0), Epoch(0)).unwrap();
        let end = self.wake_at().unwrap();
        assert!(matches!(self.send_due_packets(end, Epoch(0)), Err(DisconnectCause::ByBroker(_))));
        (sent, end.0, self.outgoing.abort(&PublishError::Suspect("silence".into())))
    }
}

#[test]
fn messages_that_a_throttle_drops_are_repeated_at_half_of_the_accepted_rate() {
    let (mut session, batch) = (Session::with(&[]), vec![message("a", QoS::AtLeastOnce); 30]);
    let (_, _, outcomes) = session.ignored_after(20, &batch);
    assert!(matches!(outcomes[19..], [Ok(()), Err(PublishError::Suspect(_)), .., Err(PublishError::Failed(_))]));
    session.resume(&[]);
    session.outgoing.begin(batch);
    assert_eq!((&*session.sent_at(0), session.wake_at()), ("a 29 0011", Some(Now(100))));
    assert_eq!([99, 100].map(|ms| session.sent_at(ms)), ["", "a 30 0011"]);
}

#[test]
fn no_message_is_sent_behind_one_that_exceeds_a_quota() {
    let mut session = Session::with(&[Property::ReceiveMax(1)]);
    session.outgoing.begin(["a", "b"].map(|payload| message(payload, QoS::AtLeastOnce)).into());
    session.after(&[]);
    assert_eq!(session.after(&[0x40, 3, 0, 1, 0x97]), "");
    let outcomes = session.outgoing.take_outcomes().unwrap();
    assert!(matches!(outcomes[..], [Err(PublishError::Failed(_)), Err(PublishError::Failed(_))]));
}

#[test]
fn an_ignored_message_stops_the_others_only_once_for_the_full_time() {
    let (mut session, batch) = (Session::with(&[]), [message("a", QoS::AtLeastOnce)]);
    assert_eq!([(); 3].map(|()| session.ignored_after(0, &batch).1), [20_000, 2_000, 2_000]);
    assert_eq!(session.ignored_after(0, &[message("b", QoS::AtLeastOnce)]).1, 20_000);
}

#[test]
fn qos_2_goes_as_qos_1_only_to_a_broker_that_has_never_answered_it() {
    let (mut session, batch) = (Session::with(&[]), [message("a", QoS::ExactlyOnce)]);
    assert_eq!([(); 3].map(|()| session.ignored_after(0, &batch).0), ["a 1 0101", "a 1 1101", "a 2 0011"]);

    let mut session = Session::with(&[]);
    session.outgoing.begin(batch.to_vec());
    [&[][..], &[0x50, 2, 0, 1], &[0x70, 2, 0, 1]].into_iter().for_each(|input| _ = session.after(input));
    assert_eq!(session.outgoing.take_outcomes(), Some(vec![Ok(())]));
    assert_eq!([(); 3].map(|()| session.ignored_after(0, &batch).0), ["a 2 0101", "a 2 1101", "a 2 1101"]);
}

#[test]
fn a_broker_that_answers_no_ping_or_only_pings_is_left() {
    let silence = Err(DisconnectCause::Other("no answer in 20 s".into()));
    let mut idle = Session::with(&[Property::ServerKeepAlive(1)]);
    assert_eq!((idle.wake_at(), &*idle.sent_at(900)), (Some(Now(900)), "Pingreq"));
    assert_eq!(idle.send_due_packets(Now(20_900), Epoch(0)), silence);

    let mut busy = Session::with(&[]);
    busy.outgoing.begin(vec![message("a", QoS::AtLeastOnce)]);
    busy.sent_at(0);
    busy.sent_at(9_000);
    busy.receive(&[PINGRESP, &[0x40, 2, 0, 99]].concat(), Now(19_000), Epoch(0)).unwrap();
    assert_eq!(
        busy.send_due_packets(Now(20_000), Epoch(0)),
        Err(DisconnectCause::ByBroker("no answer in 20 s".into()))
    );

    let mut hanging = Session::with(&[Property::ServerKeepAlive(0)]);
    hanging.outgoing.begin(vec![message("a", QoS::AtLeastOnce)]);
    hanging.sent_at(0);
    assert_eq!((hanging.wake_at(), &*hanging.sent_at(10_000)), (Some(Now(10_000)), "Pingreq"));
    assert_eq!(hanging.send_due_packets(Now(20_000), Epoch(0)), silence);
}

#[test]
fn a_slow_consumer_delays_input_and_acknowledgements_but_no_ping() {
    let mut session = Session::with(&[]);
    assert_eq!(session.after(&publish(1, QoS::AtLeastOnce, &vec![0; 9 << 20])), "");
    assert!(session.incoming.take_batch().is_some() && !session.wants_input());
    assert!((1..20).all(|round| session.sent_at(round * 9_000) == "Pingreq"));
    session.acknowledge_consumed(Now(171_000));
    assert_eq!((&*session.sent_at(171_000), session.wants_input()), ("Puback 1", true));
}

#[test]
fn a_huge_message_is_skipped_without_being_buffered() {
    let (mut session, mut head, piece) = (Session::with(&[]), vec![0x32], vec![0; PACKET_BYTES_MAX / 32]);
    head.put_varint(PACKET_BYTES_MAX + 5);
    session.after(&[&head[..], &[0, 1, b't', 0, 4], &piece].concat());
    (1..32).for_each(|_| assert_eq!(session.after(&piece), ""));
    session.after(&publish(5, QoS::AtLeastOnce, b"next"));
    assert_eq!(session.incoming.take_batch().unwrap().len(), 1);
    session.acknowledge_consumed(Now(0));
    assert_eq!(session.after(&[]), "Puback 4, Puback 5");
}

#[test]
fn invalid_packets_end_the_connection_and_unread_answers_stop_the_input() {
    for bytes in [
        &[0, 0][..],
        &[0x20, 3, 0, 0, 0],
        &[0x90, 0xff, 0xff, 0xff, 0x7f],
        &[0x30, 3, 0, 0, 0],
        &[0x40, 1, 0],
        &[0x90, 4, 0, 1, 0, 0],
    ] {
        assert!(Session::with(&[]).receive(bytes, Now(0), Epoch(0)).is_err(), "{bytes:?}");
    }
    let mut session = Session::with(&[]);
    session.receive(&[0x62, 2, 0, 1].repeat(1 << 18), Now(0), Epoch(0)).unwrap();
    assert!(!session.wants_input());
}

#[test]
fn messages_wait_for_the_subscriptions_and_a_refusal_is_reported() {
    let mut session = Session::with(&[]);
    session.subscribe(&wanted(&["f"]));
    session.outgoing.begin(vec![message("a", QoS::AtMostOnce)]);
    assert_eq!((&*session.after(&[]), session.take_subscribe_results()), ("Subscribe", None));
    assert_eq!(session.after(&[0x90, 4, 0xea, 0x61, 0, 0x87]), "a 0 0001");
    assert!(session.take_subscribe_results().unwrap()["f"].as_ref().unwrap_err().contains("not_authorized"));
    session.resume(&[]);
    session.subscribe(&wanted(&[]));
    assert_eq!(session.after(&[]), "Unsubscribe");
}

#[test]
fn a_source_gets_each_publication_once_through_overlapping_filters() {
    for (arrivals, expected) in [
        ("t:a #:a t:b #:b", "ab"),
        ("t:a t:b #:a #:b", "ab"),
        ("t:a #:a #:a t:a t:a t:a", "aaaa"),
        ("t:a #:a t:a #:a t:a", "aaa"),
        ("t,#:a #,t:a", "aa"),
    ] {
        let mut session = Session::new(&Options { is_source: true, ..options() }, 20_000, 0);
        for (filters, payload) in arrivals.split(' ').filter_map(|one| one.split_once(':')) {
            session.after(&through(filters, payload));
        }
        let payloads: Vec<_> = session.incoming.take_batch().unwrap().iter().map(|it| it.view().payload[0]).collect();
        assert_eq!(payloads, expected.as_bytes(), "{arrivals}");
    }
}

#[test]
fn filters_of_an_earlier_client_are_unsubscribed() {
    let mut session = Session::new(&Options { is_source: true, ..options() }, 20_000, 0);
    let wanted = DesiredSubscriptions { former: ["t", "u"].map(String::from).into(), ..wanted(&["t"]) };
    session.subscribe(&wanted);
    assert_eq!(session.after(&[]), "Unsubscribe, Subscribe");
    session.after(&[0xb0, 4, 0xea, 0x61, 0, 0, 0x90, 4, 0xea, 0x62, 0, 0]);
    assert_eq!(session.after(&through("#", "a")), "");
    session.subscribe(&DesiredSubscriptions { removes_strays: true, ..wanted });
    assert_eq!([through("t", "b"), through("#", "c")].map(|it| session.after(&it)), ["", "Unsubscribe"]);
}

#[test]
fn a_filter_with_outdated_options_is_renewed_once() {
    let mut session = Session::new(&options(), 20_000, 0);
    let wanted = DesiredSubscriptions { former: ["t".to_owned()].into(), are_former_outdated: true, ..wanted(&["t"]) };
    session.subscribe(&wanted);
    assert_eq!(session.after(&[]), "Unsubscribe, Subscribe");
    session.after(&[0xb0, 4, 0xeb, 0x61, 0, 0, 0x90, 4, 0xea, 0x61, 0, 0]);
    assert_eq!(session.take_subscribe_results(), Some([("t".to_owned(), Ok(()))].into()));
    session.subscribe(&wanted);
    assert_eq!(session.after(&[]), "");
}

#[test]
fn a_broker_is_drained_by_a_ping_during_which_its_window_stays_empty() {
    let mut session = Session::with(&[]);
    let consume = |session: &mut Session| {
        session.incoming.take_batch();
        session.acknowledge_consumed(Now(0));
        session.sent_at(0)
    };
    session.drain.begin();
    assert_eq!(session.sent_at(0), "Pingreq");
    assert_eq!(session.after(&[&publish(1, QoS::AtLeastOnce, b"x")[..], PINGRESP].concat()), "");
    assert_eq!((consume(&mut session), session.has_drained()), ("Puback 1, Pingreq".into(), false));
    session.after(&[&publish(0, QoS::AtMostOnce, b"y")[..], PINGRESP].concat());
    assert!(!session.has_drained());
    assert_eq!((consume(&mut session), session.has_drained()), (String::new(), true));
}
