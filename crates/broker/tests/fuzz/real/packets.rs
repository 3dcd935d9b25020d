//! The packets that programs send, and lines that describe received ones.

use std::collections::BTreeMap;

use mqtt::packet::{
    Ack, AckKind, Connect, Disconnect, Publish, RetainHandling, Subscribe, SubscribeFilter, SubscriptionOptions,
    Unsubscribe, Will,
};
use mqtt::{Packet, Properties, Property, QoS, Reason, Version};

use crate::model::publish_line;
use crate::op::{ConnectOptions, Op};

fn qos(bits: u8) -> QoS {
    QoS::from_bits(bits).unwrap()
}

fn list(properties: &[Option<Property<'_>>]) -> Vec<u8> {
    let mut list = Vec::new();
    properties.iter().flatten().for_each(|p| p.write(&mut list));
    list
}

pub(super) fn hello(id: &str, options: &ConnectOptions) -> Vec<u8> {
    let asked = list(&[
        (options.expiry > 0).then_some(Property::SessionExpiry(options.expiry)),
        (options.receive_max > 0).then_some(Property::ReceiveMax(options.receive_max)),
        (options.alias_max > 0).then_some(Property::TopicAliasMax(options.alias_max)),
        (options.packet_max > 0).then_some(Property::MaxPacketSize(options.packet_max)),
    ]);
    let delay = options.will.map_or(0, |w| w.delay);
    let of_will = list(&[(delay > 0).then_some(Property::WillDelay(delay))]);
    let payload = format!("will of {id}");
    let will = options.will.map(|will| Will {
        topic: will.topic,
        payload: payload.as_bytes(),
        qos: qos(will.qos),
        retain: will.retain,
        properties: Properties::from_trusted_bytes(&of_will),
    });
    let connect = Connect {
        version: if options.v5 { Version::V5 } else { Version::V311 },
        clean_start: options.clean,
        keep_alive: options.keep_alive,
        client_id: id,
        username: None,
        password: None,
        will,
        properties: Properties::from_trusted_bytes(&asked),
        bridge: false,
    };
    let mut bytes = Vec::new();
    connect.encode(&mut bytes);
    bytes
}

pub(super) fn encoded(op: &Op, version: Version, payload: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    match *op {
        Op::ConnectAgain { .. } => {
            let v5 = version.is_v5();
            return hello("again", &ConnectOptions { v5, clean: true, ..ConnectOptions::default() });
        }
        Op::Subscribe { filter, options, .. } => {
            let identifier = options.identifier;
            let list = list(&[(identifier > 0).then_some(Property::SubscriptionId(identifier))]);
            let retain_handling =
                [RetainHandling::Always, RetainHandling::IfNew, RetainHandling::Never][usize::from(options.handling)];
            let options = SubscriptionOptions {
                qos: qos(options.qos),
                no_local: options.no_local,
                retain_as_published: options.retain_as_published,
                retain_handling,
            };
            let filters = [SubscribeFilter { filter, options }];
            Subscribe::encode_with_filters(version, 7, Properties::from_trusted_bytes(&list), &filters, &mut bytes);
        }
        Op::Unsubscribe { filter, .. } => Unsubscribe::encode_with_filters(version, 7, &[filter], &mut bytes),
        Op::Publish { topic, packet_id, options, .. } => {
            let alias = (options.alias > 0).then_some(Property::TopicAlias(options.alias));
            let list = list(&[options.expiry.map(Property::MessageExpiry), alias]);
            let is_by_alias = options.by_alias && version.is_v5();
            let publish = Publish {
                dup: options.dup,
                qos: qos(options.qos),
                retain: options.retain,
                topic: if is_by_alias { "" } else { topic },
                packet_id: if options.qos > 0 { packet_id } else { 0 },
                properties: Properties::from_trusted_bytes(&list),
                payload: if options.empty { b"" } else { payload.as_bytes() },
            };
            Packet::Publish(publish).encode(version, &mut bytes);
        }
        Op::Ack { kind, packet_id, error, .. } => {
            let reason = match kind {
                _ if !error => Reason::Success,
                AckKind::Puback | AckKind::Pubrec => Reason::Unspecified,
                AckKind::Pubrel | AckKind::Pubcomp => Reason::PacketIdNotFound,
            };
            Ack::new(kind, packet_id, reason).encode(version, &mut bytes);
        }
        Op::Ping { .. } => Packet::Pingreq.encode(version, &mut bytes),
        Op::Disconnect { reason, expiry, .. } => {
            let list = list(&[expiry.map(Property::SessionExpiry)]);
            let reason = Reason::from_code(reason).unwrap();
            Disconnect { reason, properties: Properties::from_trusted_bytes(&list) }.encode(version, &mut bytes);
        }
        Op::Connect { .. }
        | Op::Answer { .. }
        | Op::Lose { .. }
        | Op::Malformed { .. }
        | Op::Wait { .. }
        | Op::Forward { .. } => panic!("{op:?} is no packet"),
    }
    bytes
}

/// The acknowledgement that a client has to send.
pub(super) fn answer(packet: &Packet<'_>) -> Option<(AckKind, u16)> {
    match packet {
        Packet::Publish(p) if p.qos == QoS::AtLeastOnce => Some((AckKind::Puback, p.packet_id)),
        Packet::Publish(p) if p.qos == QoS::ExactlyOnce => Some((AckKind::Pubrec, p.packet_id)),
        Packet::Ack(p) if p.kind == AckKind::Pubrec => Some((AckKind::Pubrel, p.packet_id)),
        Packet::Ack(p) if p.kind == AckKind::Pubrel => Some((AckKind::Pubcomp, p.packet_id)),
        _ => None,
    }
}

/// The limits of a client, and the topic aliases that the broker has set (§3.3.2.3.4).
#[derive(Default)]
pub(super) struct Receiver {
    alias_max: u16,
    packet_max: usize,
    topics: BTreeMap<u16, String>,
}

impl Receiver {
    pub(super) fn new(options: &ConnectOptions) -> Receiver {
        let packet_max = if options.packet_max == 0 { usize::MAX } else { options.packet_max as usize };
        Receiver { alias_max: options.alias_max, packet_max, topics: BTreeMap::new() }
    }

    /// Checks the length of a packet and describes it as a line.
    pub(super) fn line(&mut self, packet: &Packet<'_>, bytes: usize) -> String {
        assert!(bytes <= self.packet_max, "{bytes} bytes of at most {}", self.packet_max);
        line(packet, self)
    }

    /// The topic of a PUBLISH, which may have an alias. [MQTT-3.1.2-26] [MQTT-3.1.2-27]
    fn topic(&mut self, publish: &Publish<'_>) -> String {
        let alias = publish.properties.find(|p| if let Property::TopicAlias(n) = p { Some(n) } else { None });
        let Some(alias) = alias else { return publish.topic.to_owned() };
        assert!((1..=self.alias_max).contains(&alias), "alias {alias} of at most {}", self.alias_max);
        if !publish.topic.is_empty() {
            self.topics.insert(alias, publish.topic.to_owned());
        }
        self.topics.get(&alias).expect("an alias is set before it is used").clone()
    }
}

fn line(packet: &Packet<'_>, receiver: &mut Receiver) -> String {
    let codes = |codes: &[u8]| codes.iter().map(u8::to_string).collect::<Vec<_>>().join(" ");
    match packet {
        Packet::Connack(p) => {
            format!("CONNACK {}{}", p.reason.name(), if p.session_present { " present" } else { "" })
        }
        Packet::Publish(p) => {
            let id = (p.qos > QoS::AtMostOnce).then_some(p.packet_id);
            let identifier = p.properties.find(|p| if let Property::SubscriptionId(n) = p { Some(n) } else { None });
            let expiry = p.properties.find(|p| if let Property::MessageExpiry(n) = p { Some(n) } else { None });
            let payload = String::from_utf8_lossy(p.payload);
            publish_line(&receiver.topic(p), &payload, p.qos as u8, id, (p.retain, p.dup), identifier, expiry)
        }
        Packet::Ack(p) => {
            let kind = format!("{:?}", p.kind).to_uppercase();
            format!("{kind} {} {}", p.packet_id, p.reason.name())
        }
        Packet::Suback(p) => format!("SUBACK {}", codes(p.codes)),
        Packet::Unsuback(p) => format!("UNSUBACK {}", codes(p.codes)),
        Packet::Disconnect(p) => format!("DISCONNECT {}", p.reason.name()),
        Packet::Pingresp => "PINGRESP".to_owned(),
        other => format!("{other:?}"),
    }
}
