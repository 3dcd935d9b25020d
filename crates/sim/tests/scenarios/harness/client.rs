//! The clients of a story. A client reads only when the story asks for a packet, and acknowledges a message when it reads it.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use broker::access::Grant;
use broker::{ConnInfo, Endpoint, Gateway};
use config::Zone;
use mqtt::packet::{self, Ack, AckKind, Disconnect, Subscribe, SubscribeFilter, SubscriptionOptions, Unsubscribe};
use mqtt::{Properties, Property, QoS, Reason, Version};

use super::stage::{LIMIT_MS, SharedStage};

/// A packet that a client has got.
#[derive(Clone, Debug, PartialEq)]
pub enum Packet {
    Connack {
        is_present: bool,
        reason: Reason,
    },
    Publish(Received),
    Ack(AckKind, u16, Reason),
    Suback(u16, Vec<u8>),
    Unsuback(u16),
    Pingresp,
    Disconnect(Reason),
    /// The connection has ended.
    Closed,
}

/// A message that a client has got.
#[derive(Clone, Debug, PartialEq)]
pub struct Received {
    pub topic: String,
    pub text: String,
    pub qos: u8,
    pub id: u16,
    pub retain: bool,
    pub dup: bool,
    /// The seconds until it expires.
    pub expiry: Option<u32>,
    /// True if it has the user property `queue-gap`.
    pub is_after_gap: bool,
}

impl From<packet::Packet<'_>> for Packet {
    fn from(packet: packet::Packet<'_>) -> Packet {
        use packet::Packet as Wire;
        let expiry = |property| if let Property::MessageExpiry(secs) = property { Some(secs) } else { None };
        match packet {
            Wire::Connack(p) => Packet::Connack { is_present: p.session_present, reason: p.reason },
            Wire::Publish(p) => Packet::Publish(Received {
                topic: p.topic.to_owned(),
                text: String::from_utf8_lossy(p.payload).into_owned(),
                qos: p.qos as u8,
                id: p.packet_id,
                retain: p.retain,
                dup: p.dup,
                expiry: p.properties.iter().find_map(expiry),
                is_after_gap: p.properties.iter().any(|it| matches!(it, Property::User(("queue-gap", _)))),
            }),
            Wire::Ack(p) => Packet::Ack(p.kind, p.packet_id, p.reason),
            Wire::Suback(p) => Packet::Suback(p.packet_id, p.codes.to_vec()),
            Wire::Unsuback(p) => Packet::Unsuback(p.packet_id),
            Wire::Pingresp => Packet::Pingresp,
            Wire::Disconnect(p) => Packet::Disconnect(p.reason),
            other => panic!("{other:?} from a server"),
        }
    }
}

pub struct Client {
    stage: SharedStage,
    conn: u64,
    id: String,
    version: Version,
    /// The flag "session present" of the CONNACK.
    pub is_present: bool,
    /// Packets that it has read while the story waited for another one.
    waiting: VecDeque<Packet>,
    last_id: u16,
    is_by_hand: bool,
}

/// Receiving.
impl Client {
    /// Stops acknowledging messages.
    pub fn acknowledge_by_hand(&mut self) {
        self.is_by_hand = true;
    }

    pub fn ack(&mut self, kind: AckKind, id: u16) {
        self.send(|version, bytes| Ack::new(kind, id, Reason::Success).encode(version, bytes));
    }

    /// The next packet; `None` after so many milliseconds.
    pub fn packet_within(&mut self, ms: u64) -> Option<Packet> {
        self.waiting.pop_front().or_else(|| self.read(ms))
    }

    #[track_caller]
    pub fn packet(&mut self) -> Packet {
        self.wait_for("packet", |_| true)
    }

    /// The next message; `None` after so many milliseconds, or at the end of the connection.
    pub fn message_within(&mut self, ms: u64) -> Option<Received> {
        match self.find(ms, |packet| matches!(packet, Packet::Publish(_)))? {
            Packet::Publish(message) => Some(message),
            _ => None,
        }
    }

    #[track_caller]
    pub fn message(&mut self) -> Received {
        let Packet::Publish(message) = self.wait_for("PUBLISH", |p| matches!(p, Packet::Publish(_))) else {
            unreachable!("it has waited for a message")
        };
        message
    }

    /// The payloads of the next messages.
    #[track_caller]
    pub fn texts(&mut self, count: usize) -> Vec<String> {
        let mut all = Vec::new();
        while all.len() < count {
            all.push(self.message().text);
        }
        all
    }

    /// All messages before the one with the payload `last`, as "topic payload".
    #[track_caller]
    pub fn lines_until(&mut self, last: &str) -> Vec<String> {
        let mut lines = Vec::new();
        loop {
            let Received { topic, text, .. } = self.message();
            if text == last {
                return lines;
            }
            lines.push(format!("{topic} {text}"));
        }
    }

    /// Waits until the node ends the connection. Returns the reason of its DISCONNECT, if there is one.
    #[track_caller]
    pub fn ended(&mut self) -> Option<Reason> {
        let end = self.wait_for("end", |packet| matches!(packet, Packet::Disconnect(_) | Packet::Closed));
        if let Packet::Disconnect(reason) = end { Some(reason) } else { None }
    }

    #[track_caller]
    fn wait_for(&mut self, what: &str, is_wanted: impl Fn(&Packet) -> bool) -> Packet {
        match self.find(LIMIT_MS, &is_wanted) {
            Some(packet) if is_wanted(&packet) => packet,
            other => panic!("{}: {other:?} instead of {what}, behind {:.300}", self.id, format!("{:?}", self.waiting)),
        }
    }

    /// Returns the first packet that is wanted or ends the connection, and keeps the others for later.
    fn find(&mut self, ms: u64, is_wanted: impl Fn(&Packet) -> bool) -> Option<Packet> {
        if let Some(at) = self.waiting.iter().position(&is_wanted) {
            return self.waiting.remove(at);
        }
        let end = self.now() + ms;
        loop {
            let packet = self.read(end - self.now())?;
            if is_wanted(&packet) || matches!(packet, Packet::Disconnect(_) | Packet::Closed) {
                return Some(packet);
            }
            self.waiting.push_back(packet);
        }
    }

    fn read(&mut self, ms: u64) -> Option<Packet> {
        self.stage.within(ms, || self.stage.borrow().is_readable(self.conn)).then_some(())?;
        let packet = self.stage.change(|stage| stage.receive(self.conn, self.version)).unwrap_or(Packet::Closed);
        match packet {
            _ if self.is_by_hand => {}
            Packet::Publish(Received { qos: 1, id, .. }) => self.ack(AckKind::Puback, id),
            Packet::Publish(Received { qos: 2, id, .. }) => self.ack(AckKind::Pubrec, id),
            Packet::Ack(AckKind::Pubrel, id, _) => self.ack(AckKind::Pubcomp, id),
            _ => {}
        }
        Some(packet)
    }

    fn now(&self) -> u64 {
        self.stage.now()
    }
}

/// Sending.
impl Client {
    /// Subscribes. The story fails if another QoS is granted.
    #[track_caller]
    pub fn subscribe(&mut self, filter: &str, qos: u8) -> &mut Client {
        let id = self.send_subscribe(filter, qos);
        let suback = self.wait_for("SUBACK", |packet| matches!(packet, Packet::Suback(of, _) if *of == id));
        assert_eq!(suback, Packet::Suback(id, vec![qos]), "{}: {filter}", self.id);
        self
    }

    /// Returns the packet identifier without waiting.
    pub fn send_subscribe(&mut self, filter: &str, qos: u8) -> u16 {
        let (id, options) = (self.next_id(), SubscriptionOptions { qos: q(qos), ..Default::default() });
        let filters = [SubscribeFilter { filter, options }];
        self.send(|version, bytes| Subscribe::encode_with_filters(version, id, Properties::NONE, &filters, bytes));
        id
    }

    #[track_caller]
    pub fn unsubscribe(&mut self, filter: &str) {
        let id = self.next_id();
        self.send(|version, bytes| Unsubscribe::encode_with_filters(version, id, &[filter], bytes));
        self.wait_for("UNSUBACK", |packet| *packet == Packet::Unsuback(id));
    }

    /// Publishes. The story fails if the message is refused.
    #[track_caller]
    pub fn publish(&mut self, topic: &str, payload: &str, qos: u8) {
        let reason = self.try_publish(topic, payload, qos);
        assert!(!reason.is_error(), "{}: a message to {topic} got {reason:?}", self.id);
    }

    /// Publishes, and returns the reason code of the acknowledgement.
    #[track_caller]
    pub fn try_publish(&mut self, topic: &str, payload: &str, qos: u8) -> Reason {
        let id = self.send_publish(topic, payload, qos);
        if qos == 0 { Reason::Success } else { self.answer(id) }
    }

    /// Returns the packet identifier without waiting.
    pub fn send_publish(&mut self, topic: &str, payload: &str, qos: u8) -> u16 {
        let publish = self.new_publish(topic, payload, qos);
        self.send(|version, bytes| packet::Packet::Publish(publish).encode(version, bytes));
        publish.packet_id
    }

    /// Sends a QoS 2 message with this packet identifier and DUP flag, and waits for its PUBREC. It sends no PUBREL.
    #[track_caller]
    pub fn begin_exchange(&mut self, id: u16, dup: bool, topic: &str, payload: &str) {
        let publish = packet::Publish { packet_id: id, dup, ..self.new_publish(topic, payload, 2) };
        self.send(|version, bytes| packet::Packet::Publish(publish).encode(version, bytes));
        self.wait_for("PUBREC", |packet| *packet == Packet::Ack(AckKind::Pubrec, id, Reason::Success));
    }

    /// Sends a PUBREL, and waits for its PUBCOMP.
    #[track_caller]
    pub fn end_exchange(&mut self, id: u16) {
        self.ack(AckKind::Pubrel, id);
        self.wait_for("PUBCOMP", |packet| matches!(packet, Packet::Ack(AckKind::Pubcomp, of, _) if *of == id));
    }

    /// Publishes a retained message with QoS 1.
    #[track_caller]
    pub fn retain(&mut self, topic: &str, payload: &str) {
        let publish = self.new_publish(topic, payload, 1);
        self.publish_packet(packet::Publish { retain: true, ..publish });
    }

    /// The same without waiting. Returns the packet identifier.
    pub fn send_retained(&mut self, topic: &str, payload: &str) -> u16 {
        let publish = packet::Publish { retain: true, ..self.new_publish(topic, payload, 1) };
        self.send(|version, bytes| packet::Packet::Publish(publish).encode(version, bytes));
        publish.packet_id
    }

    /// Sends a retained QoS 2 message without waiting.
    pub fn send_retained_once(&mut self, id: u16, dup: bool, topic: &str, payload: &str) {
        let publish = packet::Publish { packet_id: id, dup, retain: true, ..self.new_publish(topic, payload, 2) };
        self.send(|version, bytes| packet::Packet::Publish(publish).encode(version, bytes));
    }

    pub fn retain_at_most_once(&mut self, topic: &str, payload: &str) {
        let publish = packet::Publish { retain: true, ..self.new_publish(topic, payload, 0) };
        self.send(|version, bytes| packet::Packet::Publish(publish).encode(version, bytes));
    }

    /// Publishes a message with QoS 1 that expires after so many seconds.
    #[track_caller]
    pub fn publish_expiring(&mut self, topic: &str, payload: &str, secs: u32) {
        let (publish, mut list) = (self.new_publish(topic, payload, 1), Vec::new());
        Property::MessageExpiry(secs).write(&mut list);
        self.publish_packet(packet::Publish { properties: Properties::from_trusted_bytes(&list), ..publish });
    }

    /// Sends these numbers with QoS 1 in one write. Returns the reason codes of their PUBACKs, which have to come in order.
    #[track_caller]
    pub fn publish_burst(&mut self, topic: &str, numbers: RangeInclusive<u32>) -> Vec<Reason> {
        let texts: Vec<String> = numbers.map(|number| number.to_string()).collect();
        let all: Vec<_> = texts.iter().map(|text| self.new_publish(topic, text, 1)).collect();
        self.send(|version, bytes| all.iter().for_each(|one| packet::Packet::Publish(*one).encode(version, bytes)));
        let reason = |one: &packet::Publish<'_>| match self.packet() {
            Packet::Ack(AckKind::Puback, id, reason) if id == one.packet_id => reason,
            other => panic!("{other:?} instead of the PUBACK for {}", one.packet_id),
        };
        all.iter().map(reason).collect()
    }

    /// Waits for the acknowledgement of a message, and ends an exchange of QoS 2.
    #[track_caller]
    pub fn answer(&mut self, id: u16) -> Reason {
        let is_answer = |p: &Packet| matches!(p, Packet::Ack(AckKind::Puback | AckKind::Pubrec, of, _) if *of == id);
        let Packet::Ack(kind, _, reason) = self.wait_for("PUBACK or PUBREC", is_answer) else {
            unreachable!("it has waited for an acknowledgement")
        };
        if kind == AckKind::Pubrec && !reason.is_error() {
            self.end_exchange(id);
        }
        reason
    }

    /// Shows that the connection still works.
    #[track_caller]
    pub fn ping(&mut self) {
        self.send(|version, bytes| packet::Packet::Pingreq.encode(version, bytes));
        self.wait_for("PINGRESP", |packet| *packet == Packet::Pingresp);
    }

    /// Ends the connection with a DISCONNECT. Dropping a client ends it without one.
    #[track_caller]
    pub fn close(mut self) {
        let disconnect = Disconnect { reason: Reason::Success, properties: Properties::NONE };
        self.send(|version, bytes| disconnect.encode(version, bytes));
        self.acknowledge_by_hand();
        self.ended();
    }

    #[track_caller]
    fn publish_packet(&mut self, publish: packet::Publish<'_>) {
        self.send(|version, bytes| packet::Packet::Publish(publish).encode(version, bytes));
        let reason = self.answer(publish.packet_id);
        assert!(!reason.is_error(), "{}: a message to {} got {reason:?}", self.id, publish.topic);
    }

    fn new_publish<'a>(&mut self, topic: &'a str, payload: &'a str, qos: u8) -> packet::Publish<'a> {
        let (packet_id, payload) = (if qos > 0 { self.next_id() } else { 0 }, payload.as_bytes());
        packet::Publish {
            dup: false,
            qos: q(qos),
            retain: false,
            topic,
            packet_id,
            properties: Properties::NONE,
            payload,
        }
    }

    fn next_id(&mut self) -> u16 {
        self.last_id = self.last_id % u16::MAX + 1;
        self.last_id
    }

    fn send(&self, encode: impl FnOnce(Version, &mut Vec<u8>)) {
        let mut bytes = Vec::new();
        encode(self.version, &mut bytes);
        self.stage.act(|world| world.client_sends(self.conn, bytes, false, 0));
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            self.stage.change(|stage| stage.close(self.conn));
        }
    }
}

/// A CONNECT that is not sent yet. It has no keep-alive, so its client may be silent for any time.
pub struct Connect {
    stage: SharedStage,
    node: usize,
    id: String,
    zone: Zone,
    version: Version,
    clean_start: bool,
    username: Option<&'static str>,
    gateway: Option<Gateway>,
    grant: Option<Grant>,
    address: [u8; 4],
    keep_alive: u16,
    properties: Vec<u8>,
    /// Topic and payload.
    will: Option<(String, String)>,
    will_retain: bool,
    will_qos: u8,
    will_properties: Vec<u8>,
}

impl Connect {
    pub(super) fn new(stage: SharedStage, node: usize, id: &str, zone: Zone) -> Connect {
        let (keep_alive, properties, will, will_retain, will_properties) = Default::default();
        let (id, version, clean_start) = (id.to_owned(), Version::V5, true);
        Connect {
            stage,
            node,
            id,
            zone,
            version,
            clean_start,
            username: None,
            gateway: None,
            grant: None,
            address: [127, 0, 0, 1],
            keep_alive,
            properties,
            will,
            will_retain,
            will_qos: 1,
            will_properties,
        }
    }

    pub fn version(self, version: Version) -> Connect {
        Connect { version, ..self }
    }

    /// Continues the session, if there is one.
    pub fn keep(self) -> Connect {
        Connect { clean_start: false, ..self }
    }

    /// The same, and the session outlives the connection by so many seconds.
    pub fn expiry(self, secs: u32) -> Connect {
        self.property(Property::SessionExpiry(secs)).keep()
    }

    pub fn user(self, name: &'static str) -> Connect {
        Connect { username: Some(name), ..self }
    }

    pub fn gateway(self, kind: config::gateways::Kind) -> Connect {
        Connect { gateway: Some(Gateway::new(kind, 2)), ..self }
    }

    pub fn grant(self, grant: Grant) -> Connect {
        Connect { grant: Some(grant), ..self }
    }

    pub fn address(self, address: [u8; 4]) -> Connect {
        Connect { address, ..self }
    }

    pub fn keep_alive(self, secs: u16) -> Connect {
        Connect { keep_alive: secs, ..self }
    }

    pub fn property(mut self, property: Property<'_>) -> Connect {
        property.write(&mut self.properties);
        self
    }

    /// Sets a will with QoS 1.
    pub fn will(self, topic: &str, payload: &str) -> Connect {
        Connect { will: Some((topic.to_owned(), payload.to_owned())), ..self }
    }

    pub fn retained_will(self, topic: &str, payload: &str) -> Connect {
        Connect { will_retain: true, ..self.will(topic, payload) }
    }

    pub fn will_qos(self, will_qos: u8) -> Connect {
        Connect { will_qos, ..self }
    }

    pub fn will_delay(mut self, secs: u32) -> Connect {
        Property::WillDelay(secs).write(&mut self.will_properties);
        self
    }

    /// Connects by a listener whose zone differs from that of the node.
    pub fn zone(mut self, set: impl FnOnce(&mut Zone)) -> Connect {
        self.zone.name = "other".into();
        set(&mut self.zone);
        self
    }

    /// Connects. The story fails if the client is refused.
    #[track_caller]
    pub fn open(self) -> Client {
        let mut client = self.send();
        match client.packet() {
            Packet::Connack { is_present, reason: Reason::Success } => client.is_present = is_present,
            other => panic!("{}: {other:?} instead of a CONNACK that accepts it", client.id),
        }
        client
    }

    /// Returns the reason code of the CONNACK.
    #[track_caller]
    pub fn answer(self) -> Reason {
        match self.send().packet() {
            Packet::Connack { reason, .. } => reason,
            other => panic!("{other:?} instead of a CONNACK"),
        }
    }

    /// Connects without waiting for the CONNACK.
    pub fn send(self) -> Client {
        let Connect { stage, node, id, zone, version, .. } = self;
        let will = self.will.as_ref().map(|(topic, payload)| packet::Will {
            topic,
            payload: payload.as_bytes(),
            qos: q(self.will_qos),
            retain: self.will_retain,
            properties: Properties::from_trusted_bytes(&self.will_properties),
        });
        let connect = packet::Connect {
            version,
            clean_start: self.clean_start,
            keep_alive: self.keep_alive,
            client_id: &id,
            username: self.username,
            password: None,
            will,
            properties: Properties::from_trusted_bytes(&self.properties),
            bridge: false,
        };
        let mut bytes = Vec::new();
        packet::Packet::Connect(connect).encode(version, &mut bytes);
        let prefix = self.gateway.map_or("mqtt", |gateway| gateway.kind.listener_prefix());
        let listener =
            Endpoint { id: format!("{prefix}:tcp:external"), address: ([0; 4], 0).into(), gateway: self.gateway };
        let info = ConnInfo {
            client_id: id.clone(),
            assigned: false,
            peer: (self.address, 5000).into(),
            listener: listener.into(),
            zone: zone.into(),
            grant: self.grant.map(Into::into),
            proof: None,
        };
        let conn = stage.change(|stage| stage.open(node, info, bytes));
        Client { stage, conn, id, version, is_present: false, waiting: VecDeque::new(), last_id: 0, is_by_hand: false }
    }
}

fn q(qos: u8) -> QoS {
    QoS::from_bits(qos).unwrap()
}
