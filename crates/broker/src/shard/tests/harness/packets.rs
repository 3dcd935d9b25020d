//! The packets of tests that choose each step: they send one, let the machines settle, and read the answers as lines.

use std::net::SocketAddr;
use std::sync::Arc;

use config::Zone;
use model::{ConnId, ConnectionEndCause};
use mqtt::codec::frame;
use mqtt::packet::{
    Ack, AckKind, Connect, Disconnect, Packet, Publish, Subscribe, SubscribeFilter, SubscriptionOptions, Unsubscribe,
    Will,
};
use mqtt::{Now, Properties, Property, QoS, Reason, Version};

use super::Harness;
use crate::{ConnInfo, Endpoint, Gateway};

/// A connection of a test.
#[derive(Clone, Copy, Debug)]
pub struct Conn {
    pub at: usize,
    pub conn: ConnId,
    pub version: Version,
}

/// The options of a CONNECT.
#[derive(Clone, Copy)]
pub struct ConnectOptions<'a> {
    pub version: Version,
    pub clean: bool,
    pub expiry: u32,
    pub keep_alive: u16,
    /// 0: the packet has no such property.
    pub packet_max: u32,
    pub will: Option<(&'a str, &'a str, u32)>,
    pub username: Option<&'a str>,
    pub gateway: Option<Gateway>,
}

pub const V5: ConnectOptions<'static> = ConnectOptions {
    version: Version::V5,
    clean: true,
    expiry: 0,
    keep_alive: 60,
    packet_max: 0,
    will: None,
    username: None,
    gateway: None,
};
pub const PERSISTENT: ConnectOptions<'static> = ConnectOptions { clean: false, expiry: 1000, ..V5 };

impl Harness {
    /// Connects without waiting for the answer.
    pub fn connect_only(&mut self, at: usize, id: &str, options: ConnectOptions<'_>) -> Conn {
        self.conns += 1;
        let conn = ConnId(self.conns);
        let mut list = Vec::new();
        if options.expiry > 0 {
            Property::SessionExpiry(options.expiry).write(&mut list);
        }
        if options.packet_max > 0 {
            Property::MaxPacketSize(options.packet_max).write(&mut list);
        }
        let mut will_list = Vec::new();
        if let Some((_, _, delay)) = options.will
            && delay > 0
        {
            Property::WillDelay(delay).write(&mut will_list);
        }
        let will = options.will.map(|(topic, payload, _)| Will {
            topic,
            payload: payload.as_bytes(),
            qos: QoS::AtLeastOnce,
            retain: false,
            properties: Properties::from_trusted_bytes(&will_list),
        });
        let connect = Connect {
            version: options.version,
            clean_start: options.clean,
            keep_alive: options.keep_alive,
            client_id: id,
            username: options.username,
            password: None,
            will,
            properties: Properties::from_trusted_bytes(&list),
            bridge: false,
        };
        let info = conn_info(id, self.zone.clone(), options.gateway);
        let m = &mut self.machines[at];
        m.shard.handle_connect(conn, &connect, info, Now(self.now), Now(self.now), &mut m.driver);
        Conn { at, conn, version: options.version }
    }

    pub fn connect(&mut self, at: usize, id: &str, options: ConnectOptions<'_>) -> Conn {
        let c = self.connect_only(at, id, options);
        self.settle();
        c
    }

    pub fn send(&mut self, c: Conn, bytes: &[u8]) {
        let frame = frame(bytes, bytes.len()).unwrap().unwrap();
        let packet = Packet::decode(c.version, &frame).unwrap();
        let m = &mut self.machines[c.at];
        assert!(!m.driver.paused.contains(&c.conn), "nothing is read from a paused connection");
        m.shard.handle_packet(c.conn, packet, Now(self.now), &mut m.driver);
    }

    /// Subscribes a filter, and checks the SUBACK.
    pub fn subscribe(&mut self, c: Conn, filter: &str, qos: u8) {
        self.subscribe_with(c, filter, SubscriptionOptions { qos: q(qos), ..Default::default() }, 0);
        let got = self.got(c);
        assert_eq!(got.first().map(String::as_str), Some(format!("SUBACK {qos}").as_str()), "{filter}");
    }

    pub fn subscribe_with(&mut self, c: Conn, filter: &str, options: SubscriptionOptions, id: u32) {
        let mut list = Vec::new();
        if id > 0 {
            Property::SubscriptionId(id).write(&mut list);
        }
        let mut bytes = Vec::new();
        let filters = [SubscribeFilter { filter, options }];
        Subscribe::encode_with_filters(c.version, 1, Properties::from_trusted_bytes(&list), &filters, &mut bytes);
        self.send(c, &bytes);
        self.settle();
    }

    pub fn unsubscribe(&mut self, c: Conn, filter: &str) {
        let mut bytes = Vec::new();
        Unsubscribe::encode_with_filters(c.version, 1, &[filter], &mut bytes);
        self.send(c, &bytes);
        self.settle();
    }

    /// Publishes a message. With QoS 1 and 2, `got` returns the answer.
    pub fn publish(&mut self, c: Conn, topic: &str, payload: &str, qos: u8) {
        self.publish_only(c, topic, payload, qos, false);
        self.settle();
    }

    pub fn publish_only(&mut self, c: Conn, topic: &str, payload: &str, qos: u8, retain: bool) {
        let publish = Publish {
            dup: false,
            qos: q(qos),
            retain,
            topic,
            packet_id: if qos > 0 { 9 } else { 0 },
            properties: Properties::NONE,
            payload: payload.as_bytes(),
        };
        let mut bytes = Vec::new();
        Packet::Publish(publish).encode(c.version, &mut bytes);
        self.send(c, &bytes);
    }

    pub fn ack(&mut self, c: Conn, packet_id: u16) {
        let mut bytes = Vec::new();
        Ack::new(AckKind::Puback, packet_id, Reason::Success).encode(c.version, &mut bytes);
        self.send(c, &bytes);
        self.settle();
    }

    /// Reads and acknowledges messages until no more come. Returns their payloads.
    pub fn read_all(&mut self, c: Conn) -> Vec<String> {
        let mut got = Vec::new();
        while let Some(out) = self.machines[c.at].driver.outs.get_mut(&c.conn) {
            let bytes = out.take_bytes();
            let (mut rest, mut acks) = (&bytes[..], Vec::new());
            while let Some(frame) = frame(rest, rest.len().max(1)).unwrap() {
                rest = &rest[frame.length..];
                let publish = match Packet::decode(c.version, &frame).unwrap() {
                    Packet::Publish(publish) => publish,
                    Packet::Ack(ack) if ack.kind == AckKind::Pubrel => {
                        acks.push(Ack::new(AckKind::Pubcomp, ack.packet_id, Reason::Success));
                        continue;
                    }
                    _ => continue,
                };
                got.push(String::from_utf8_lossy(publish.payload).into_owned());
                let kinds: &[AckKind] = match publish.qos {
                    QoS::AtMostOnce => &[],
                    QoS::AtLeastOnce => &[AckKind::Puback],
                    QoS::ExactlyOnce => &[AckKind::Pubrec],
                };
                acks.extend(kinds.iter().map(|kind| Ack::new(*kind, publish.packet_id, Reason::Success)));
            }
            if bytes.is_empty() || self.closed(c).is_some() {
                break;
            }
            for ack in acks {
                let mut bytes = Vec::new();
                ack.encode(c.version, &mut bytes);
                self.send(c, &bytes);
            }
            self.settle();
        }
        got
    }

    pub fn disconnect(&mut self, c: Conn, reason: Reason) {
        let mut bytes = Vec::new();
        Disconnect { reason, properties: Properties::NONE }.encode(c.version, &mut bytes);
        self.send(c, &bytes);
        self.settle();
    }

    pub fn lose(&mut self, c: Conn) {
        let m = &mut self.machines[c.at];
        m.shard.handle_connection_closed(c.conn, Now(self.now), &mut m.driver);
        self.settle();
    }

    pub fn closed(&self, c: Conn) -> Option<ConnectionEndCause> {
        self.machines[c.at].driver.closed.iter().find(|(conn, _)| *conn == c.conn).map(|(_, cause)| *cause)
    }

    /// The packets that a connection has received since the last call, as lines.
    pub fn got(&mut self, c: Conn) -> Vec<String> {
        let Some(out) = self.machines[c.at].driver.outs.get_mut(&c.conn) else { return Vec::new() };
        let bytes = out.take_bytes();
        let mut rest = &bytes[..];
        let mut lines = Vec::new();
        while let Some(frame) = frame(rest, rest.len().max(1)).unwrap() {
            rest = &rest[frame.length..];
            lines.push(line(&Packet::decode(c.version, &frame).unwrap()));
        }
        lines
    }

    /// The payloads of the messages that a connection has received since the last call.
    pub fn payloads(&mut self, c: Conn) -> Vec<String> {
        let lines = self.got(c);
        let of = |l: &String| l.strip_prefix("PUBLISH ").and_then(|l| l.split(' ').nth(1)).map(str::to_owned);
        lines.iter().filter_map(of).collect()
    }
}

/// The facts about an admitted connection.
fn conn_info(id: &str, zone: Zone, gateway: Option<Gateway>) -> ConnInfo {
    let id_of_listener = format!("{}:tcp:external", gateway.map_or("mqtt", |gateway| gateway.kind.listener_prefix()));
    ConnInfo {
        client_id: id.to_owned(),
        assigned: false,
        peer: SocketAddr::from(([127, 0, 0, 1], 5000)),
        listener: Arc::new(Endpoint { id: id_of_listener, address: ([0; 4], 0).into(), gateway }),
        zone: Arc::new(zone),
        grant: None,
        proof: None,
    }
}

pub fn q(qos: u8) -> QoS {
    QoS::from_bits(qos).unwrap()
}

fn line(packet: &Packet<'_>) -> String {
    match packet {
        Packet::Connack(p) => {
            format!("CONNACK {}{}", p.reason.name(), if p.session_present { " present" } else { "" })
        }
        Packet::Publish(p) => {
            let mut line = format!("PUBLISH {} {} q{}", p.topic, String::from_utf8_lossy(p.payload), p.qos as u8);
            if p.retain {
                line.push_str(" retain");
            }
            if p.dup {
                line.push_str(" dup");
            }
            for property in p.properties.iter() {
                if let Property::SubscriptionId(id) = property {
                    line.push_str(&format!(" id{id}"));
                }
            }
            line
        }
        Packet::Ack(p) => format!("{:?} {} {}", p.kind, p.packet_id, p.reason.name()).to_uppercase(),
        Packet::Suback(p) => format!("SUBACK {}", codes(p.codes)),
        Packet::Unsuback(p) => format!("UNSUBACK {}", codes(p.codes)),
        Packet::Disconnect(p) => format!("DISCONNECT {}", p.reason.name()),
        other => format!("{other:?}"),
    }
}

fn codes(codes: &[u8]) -> String {
    codes.iter().map(u8::to_string).collect::<Vec<_>>().join(" ")
}
