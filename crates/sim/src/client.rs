//! A simulated MQTT client. It follows the protocol and repeats unacknowledged messages; a run decides what it does.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use mqtt::codec::frame;
use mqtt::packet::{
    Ack, AckKind, Connect, Disconnect, Packet, Publish, Subscribe, SubscribeFilter, SubscriptionOptions, Unsubscribe,
    Will,
};
use mqtt::{Properties, Property, QoS, Reason, Version};

/// A message of QoS 1 or 2 whose exchange with the broker is not complete.
#[derive(Clone, Debug)]
pub struct Pending {
    pub packet_id: u16,
    pub message: u64,
    pub topic: String,
    pub qos: QoS,
    pub retain: bool,
    pub payload: Vec<u8>,
    /// PUBREL was sent.
    pub released: bool,
}

/// A connection, from CONNECT on.
#[derive(Debug)]
pub struct Connection {
    /// Number of the attempt to connect. It identifies the connection in the whole simulation.
    pub attempt: u64,
    pub host: usize,
    /// CONNECT asked for a new session.
    pub clean: bool,
    /// CONNACK has accepted the client.
    pub accepted: bool,
    input: Vec<u8>,
}

#[derive(Debug)]
pub struct Delivery {
    pub topic: String,
    pub payload: Vec<u8>,
    pub qos: QoS,
    pub is_retained: bool,
    pub packet_id: u16,
    properties: Vec<u8>,
}

impl Delivery {
    pub fn user_property(&self, wanted: &str) -> Option<&str> {
        Properties::from_trusted_bytes(&self.properties).iter().find_map(|property| match property {
            Property::User((name, value)) if name == wanted => Some(value),
            _ => None,
        })
    }
}

/// A packet of the broker, as far as the checks need it.
#[derive(Debug)]
pub enum ClientEvent {
    Connected { session_present: bool },
    Refused(Reason),
    Message(Delivery),
    Acknowledged { message: u64 },
    Rejected { message: u64 },
    Subscribed { filter: &'static str, is_granted: bool },
    Unsubscribed(&'static str),
    Disconnected(Reason),
}

/// The will of a client, with QoS 1.
#[derive(Clone, Debug)]
pub struct LastWill {
    pub topic: String,
    pub payload: Vec<u8>,
    pub retain: bool,
    /// Needs MQTT 5.0.
    pub delay_secs: u32,
}

pub struct Client {
    pub id: String,
    pub version: Version,
    /// The client asks for a session that outlives its connections.
    pub persistent: bool,
    /// The session outlives the current connection. Before 5.0 a clean session does not.
    pub keeps_session: bool,
    /// The expiry of a persistent session with MQTT 5.0.
    pub expiry_secs: u32,
    pub will: Option<LastWill>,
    /// The client acknowledges no message.
    pub is_busy: bool,
    pub conn: Option<Connection>,
    pub pending: VecDeque<Pending>,
    /// Packet identifiers of received QoS 2 messages, until PUBREL.
    received: BTreeSet<u16>,
    /// The identifiers in `received` that may be of a lost session.
    doubtful: BTreeSet<u16>,
    /// The filter of each SUBSCRIBE and UNSUBSCRIBE without an answer.
    pub requests: BTreeMap<u16, &'static str>,
    pub keep_alive_secs: u16,
    /// For each PINGREQ without an answer, the message with QoS 0 before it.
    pings: VecDeque<Option<u64>>,
    packet_id: u16,
    /// Set while the last CONNECT is not accepted: true if it asked for a new session.
    pub unanswered: Option<bool>,
}

impl Client {
    pub fn new(id: String, version: Version, persistent: bool) -> Self {
        Self {
            id,
            version,
            persistent,
            keeps_session: false,
            expiry_secs: 100_000,
            will: None,
            is_busy: false,
            conn: None,
            pending: VecDeque::new(),
            received: BTreeSet::new(),
            requests: BTreeMap::new(),
            keep_alive_secs: 0,
            pings: VecDeque::new(),
            packet_id: 0,
            doubtful: BTreeSet::new(),
            unanswered: None,
        }
    }

    pub fn is_connected(&self) -> bool {
        self.conn.as_ref().is_some_and(|conn| conn.accepted)
    }

    fn new_packet_id(&mut self) -> u16 {
        loop {
            self.packet_id = self.packet_id % 2000 + 1;
            let id = self.packet_id;
            if !self.requests.contains_key(&id) && self.pending.iter().all(|p| p.packet_id != id) {
                return id;
            }
        }
    }

    /// Opens a connection and returns the CONNECT. A former connection is abandoned without DISCONNECT.
    pub fn connect(&mut self, attempt: u64, host: usize, clean: bool) -> Vec<u8> {
        let clean = clean || !self.persistent;
        if clean || !self.keeps_session {
            // The state of a session that has ended is of no use in another one. [MQTT-3.1.2-6]
            self.pending.clear();
            self.received.clear();
        }
        self.keeps_session = self.persistent && (!clean || self.version.is_v5());
        self.conn = Some(Connection { attempt, host, clean, accepted: false, input: Vec::new() });
        self.unanswered = Some(clean);
        self.requests.clear();
        self.pings.clear();
        let mut list = Vec::new();
        if self.persistent && self.version.is_v5() {
            Property::SessionExpiry(self.expiry_secs).write(&mut list);
        }
        let mut will_list = Vec::new();
        if let Some(LastWill { delay_secs: delay @ 1.., .. }) = self.will {
            Property::WillDelay(delay).write(&mut will_list);
        }
        let will = self.will.as_ref().map(|will| Will {
            topic: &will.topic,
            payload: &will.payload,
            qos: QoS::AtLeastOnce,
            retain: will.retain,
            properties: Properties::from_trusted_bytes(&will_list),
        });
        let connect = Connect {
            version: self.version,
            clean_start: clean,
            keep_alive: self.keep_alive_secs,
            client_id: &self.id,
            username: None,
            password: None,
            will,
            properties: Properties::from_trusted_bytes(&list),
            bridge: false,
        };
        let mut out = Vec::new();
        connect.encode(&mut out);
        out
    }

    /// Returns a PUBLISH. With QoS 0 a PINGREQ follows, whose answer shows that the node has read the message.
    pub fn publish(&mut self, message: u64, topic: &str, qos: QoS, retain: bool, payload: &[u8]) -> Vec<u8> {
        let packet_id = if qos == QoS::AtMostOnce { 0 } else { self.new_packet_id() };
        let pending = Pending {
            packet_id,
            message,
            topic: topic.to_owned(),
            qos,
            retain,
            payload: payload.to_vec(),
            released: false,
        };
        let mut out = Vec::new();
        pending.encode(self.version, false, &mut out);
        if qos > QoS::AtMostOnce {
            self.pending.push_back(pending);
        } else {
            out.extend(self.ping(Some(message)));
        }
        out
    }

    pub fn ping(&mut self, message: Option<u64>) -> Vec<u8> {
        let mut out = Vec::new();
        Packet::Pingreq.encode(self.version, &mut out);
        self.pings.push_back(message);
        out
    }

    pub fn subscribe(&mut self, filter: &'static str, qos: QoS) -> Vec<u8> {
        let (id, mut out) = (self.new_packet_id(), Vec::new());
        let list = [SubscribeFilter { filter, options: SubscriptionOptions { qos, ..SubscriptionOptions::default() } }];
        Subscribe::encode_with_filters(self.version, id, Properties::NONE, &list, &mut out);
        self.requests.insert(id, filter);
        out
    }

    pub fn unsubscribe(&mut self, filter: &'static str) -> Vec<u8> {
        let (id, mut out) = (self.new_packet_id(), Vec::new());
        Unsubscribe::encode_with_filters(self.version, id, &[filter], &mut out);
        self.requests.insert(id, filter);
        out
    }

    pub fn disconnect(&mut self) -> Vec<u8> {
        let mut out = Vec::new();
        let reason = Reason::Success;
        Disconnect { reason, properties: Properties::NONE }.encode(self.version, &mut out);
        out
    }

    /// Processes bytes of the broker. Appends acknowledgements of its messages to `acks`, and all other answers to `out`.
    pub fn receive(&mut self, bytes: &[u8], out: &mut Vec<u8>, acks: &mut Vec<u8>) -> Vec<ClientEvent> {
        let Some(conn) = &mut self.conn else { return Vec::new() };
        let mut input = std::mem::take(&mut conn.input);
        input.extend_from_slice(bytes);
        let mut rest = &input[..];
        let mut events = Vec::new();
        while let Some(whole) = frame(rest, usize::MAX).expect("the broker sends packets") {
            rest = &rest[whole.length..];
            let packet = Packet::decode(self.version, &whole).expect("the broker's packets are sound");
            self.process(packet, &mut events, out, acks);
        }
        if let Some(conn) = &mut self.conn {
            conn.input = rest.to_vec();
        }
        events
    }

    fn process(&mut self, packet: Packet<'_>, events: &mut Vec<ClientEvent>, out: &mut Vec<u8>, acks: &mut Vec<u8>) {
        let version = self.version;
        match packet {
            Packet::Connack(connack) if connack.reason.is_error() => {
                events.push(ClientEvent::Refused(connack.reason));
            }
            Packet::Connack(connack) => {
                self.unanswered = None;
                self.connected(connack.session_present, out);
                events.push(ClientEvent::Connected { session_present: connack.session_present });
            }
            Packet::Publish(publish) => {
                if self.doubtful.remove(&publish.packet_id) && !publish.dup {
                    self.received.remove(&publish.packet_id);
                }
                let is_new = publish.qos < QoS::ExactlyOnce || self.received.insert(publish.packet_id);
                match publish.qos {
                    QoS::AtMostOnce => {}
                    QoS::AtLeastOnce => ack(AckKind::Puback, publish.packet_id, version, acks),
                    QoS::ExactlyOnce => ack(AckKind::Pubrec, publish.packet_id, version, acks),
                }
                if is_new {
                    events.push(ClientEvent::Message(Delivery {
                        topic: publish.topic.to_owned(),
                        payload: publish.payload.to_vec(),
                        qos: publish.qos,
                        is_retained: publish.retain,
                        packet_id: publish.packet_id,
                        properties: publish.properties.raw().to_vec(),
                    }));
                }
            }
            Packet::Ack(answer) => self.acknowledged(&answer, events, out, acks),
            Packet::Suback(suback) => {
                let filter = self.requests.remove(&suback.packet_id).expect("a SUBACK has a request");
                let refusal = if version.is_v5() { Reason::QuotaExceeded.code() } else { 0x80 };
                assert!(matches!(suback.codes, [0..3]) || suback.codes == [refusal], "{:?}", suback.codes);
                events.push(ClientEvent::Subscribed { filter, is_granted: suback.codes != [refusal] });
            }
            Packet::Unsuback(answer) => {
                events.extend(self.requests.remove(&answer.packet_id).map(ClientEvent::Unsubscribed))
            }
            Packet::Pingresp => {
                let message = self.pings.pop_front().expect("a PINGRESP has a request");
                events.extend(message.map(|message| ClientEvent::Acknowledged { message }));
            }
            Packet::Disconnect(disconnect) => events.push(ClientEvent::Disconnected(disconnect.reason)),
            other => panic!("a broker must not send {other:?}"),
        }
    }

    /// The session may have been replaced, and the CONNACK that said so lost. No PUBREL comes for its packet identifiers then.
    pub fn doubt_received_ids(&mut self) {
        self.doubtful.clone_from(&self.received);
    }

    /// Sends the unacknowledged packets again if the session has continued. [MQTT-4.4.0-1]
    fn connected(&mut self, session_present: bool, out: &mut Vec<u8>) {
        if let Some(conn) = &mut self.conn {
            conn.accepted = true;
        }
        if !session_present {
            self.pending.clear();
            self.received.clear();
        }
        for pending in &self.pending {
            if pending.released {
                ack(AckKind::Pubrel, pending.packet_id, self.version, out);
            } else {
                pending.encode(self.version, true, out);
            }
        }
    }

    fn acknowledged(&mut self, answer: &Ack<'_>, events: &mut Vec<ClientEvent>, out: &mut Vec<u8>, acks: &mut Vec<u8>) {
        let id = answer.packet_id;
        if answer.kind == AckKind::Pubrel {
            self.received.remove(&id);
            return ack(AckKind::Pubcomp, id, self.version, acks);
        }
        let Some(at) = self.pending.iter().position(|p| p.packet_id == id) else { return };
        let message = self.pending[at].message;
        let failed = answer.reason.is_error();
        match answer.kind {
            AckKind::Pubrec if !failed => {
                if !std::mem::replace(&mut self.pending[at].released, true) {
                    events.push(ClientEvent::Acknowledged { message });
                }
                ack(AckKind::Pubrel, id, self.version, out);
            }
            AckKind::Puback if !failed => {
                self.pending.remove(at);
                events.push(ClientEvent::Acknowledged { message });
            }
            AckKind::Puback | AckKind::Pubrec => {
                self.pending.remove(at);
                events.push(ClientEvent::Rejected { message });
            }
            _ => drop(self.pending.remove(at)),
        }
    }
}

impl Pending {
    fn encode(&self, version: Version, dup: bool, out: &mut Vec<u8>) {
        let publish = Publish {
            dup,
            qos: self.qos,
            retain: self.retain,
            topic: &self.topic,
            packet_id: self.packet_id,
            properties: Properties::NONE,
            payload: &self.payload,
        };
        Packet::Publish(publish).encode(version, out);
    }
}

fn ack(kind: AckKind, packet_id: u16, version: Version, out: &mut Vec<u8>) {
    Ack::new(kind, packet_id, Reason::Success).encode(version, out);
}
