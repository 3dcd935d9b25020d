//! The requests of a device about topics and messages (§6.5 to §6.9). Each is confirmed after the broker's answer.

use std::hash::BuildHasher;

use config::gateways::Sn;
use mqtt::packet::{AckKind, Publish, SubscriptionOptions};
use mqtt::session::{check_publish, packet_bytes_max};
use mqtt::topic::{ParsedFilter, has_discouraged_characters, has_wildcard};
use mqtt::{Properties, QoS, Reason};

use super::io::DeviceIo;
use super::packet::{Flags, Packet, TopicKind, code};
use super::repeats::{DuplicateDetector, Fingerprint};
use super::topics::{TopicFlag, TopicIdTable};
use crate::session::{Event, LossReason, Request};

const PENDING_MAX: usize = 64;
/// Maximum number of bytes of an MQTT PUBLISH or SUBSCRIBE in addition to its topic and payload.
const HEADER_BYTES: usize = 10;

#[derive(Default)]
pub struct IncomingRequests {
    /// Requests that the broker has not answered, the oldest first.
    pending: Vec<PendingRequest>,
    pub repeats: DuplicateDetector,
}

struct PendingRequest {
    answer: ExpectedAnswer,
    topic_id: u16,
    /// The fingerprint of a PUBLISH. For other requests, only the message id is set.
    print: Fingerprint,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ExpectedAnswer {
    Ack(AckKind),
    Suback,
    Unsuback,
}

impl IncomingRequests {
    pub fn receive(&mut self, packet: Packet<'_>, topics: &mut TopicIdTable, io: &mut DeviceIo<'_>) {
        match packet {
            Packet::Register { id, topic, .. } => {
                let is_filter = topic.contains(&b'+') || topic.contains(&b'#');
                let topic_id = if is_filter { 0 } else { topics.register(topic, io).unwrap_or(0) };
                topics.set_flag(topic_id, TopicFlag::Known, io);
                let code = if topic_id == 0 { code::NOT_SUPPORTED } else { code::ACCEPTED };
                io.send(Packet::Regack { topic_id, id, code });
            }
            Packet::Publish { flags, topic_id, id, payload } => {
                if let Err(code) = self.publish(flags, topic_id, id, payload, topics, io) {
                    tracing::debug!(peer = ?io.peer, topic_id, code, "an MQTT-SN PUBLISH was refused");
                    // Reject even QoS 0: a device has no other way to learn that its topic ids are no longer valid (§6.6).
                    let has_lost_id = code == code::INVALID_TOPIC_ID && !flags.has(Flags::QOS_MINUS_1);
                    if flags.qos() > QoS::AtMostOnce || has_lost_id {
                        io.send(Packet::Puback { topic_id, id, code });
                    }
                }
            }
            Packet::Pubrel { id } => {
                self.repeats.mark_released(id);
                let packet_id = self.add_pending(ExpectedAnswer::Ack(AckKind::Pubcomp), 0, id);
                io.request(Request::Ack { kind: AckKind::Pubrel, packet_id });
            }
            Packet::Subscribe { flags, id, topic } => {
                if let Err(code) = self.subscribe(flags, id, topic, topics, io) {
                    let topic_id = predefined_id(flags, topic).unwrap_or(0);
                    io.send(Packet::Suback { flags: Flags::new(flags.qos(), TopicKind::Normal), topic_id, id, code });
                }
            }
            Packet::Unsubscribe { flags, id, topic } => {
                let Ok(filter) = &topic_filter(flags, topic, topics, io) else {
                    return io.send(Packet::Unsuback { id });
                };
                let packet_id =
                    self.add_pending(ExpectedAnswer::Unsuback, topics.topic_id(filter.as_bytes(), io).unwrap_or(0), id);
                io.request(Request::Unsubscribe { packet_id, filter });
            }
            _ => {}
        }
    }

    fn publish(
        &mut self,
        flags: Flags,
        topic_id: u16,
        id: u16,
        payload: &[u8],
        topics: &TopicIdTable,
        io: &mut DeviceIo<'_>,
    ) -> Result<(), u8> {
        let (qos, retain, field) = (flags.qos(), flags.has(Flags::RETAIN), topic_id.to_be_bytes());
        let topic = topic_name(flags, &field, topics, &io.shared.settings)?;
        check_publish(topic, qos, retain, io.fx.zone()).map_err(|_| code::NOT_SUPPORTED)?;
        if HEADER_BYTES + topic.len() + payload.len() > packet_bytes_max(io.fx.zone()) {
            if qos == QoS::AtMostOnce {
                io.fx.request(io.session, Request::Dropped { topic, qos, loss: LossReason::TooLarge });
            }
            return Err(code::NOT_SUPPORTED);
        }
        let dup = qos > QoS::AtMostOnce && flags.has(Flags::DUP);
        if qos > QoS::AtMostOnce {
            let hash = io.shared.seed.hash_one((flags.with(Flags::DUP, false), topic_id, payload)) as u32;
            let print = Fingerprint { hash, id, is_dup: dup, awaits_release: qos == QoS::ExactlyOnce };
            let answer = ExpectedAnswer::Ack(if print.awaits_release { AckKind::Pubrec } else { AckKind::Puback });
            let is_original = |old: &PendingRequest| {
                (old.answer, to_packet_id(old.print.id)) == (answer, to_packet_id(id))
                    && (print.awaits_release || old.print.hash == hash)
            };
            if self.pending.iter().any(is_original) {
                return Ok(());
            }
            if self.repeats.is_duplicate(print, io.now) {
                io.send(publish_ack_packet(topic_id, print));
                return Ok(());
            }
            self.pending.push(PendingRequest { answer, topic_id, print });
        }
        let (packet_id, properties) = (if qos == QoS::AtMostOnce { 0 } else { to_packet_id(id) }, Properties::NONE);
        io.fx
            .request(io.session, Request::Publish(Publish { dup, qos, retain, topic, packet_id, properties, payload }));
        Ok(())
    }

    fn subscribe(
        &mut self,
        flags: Flags,
        id: u16,
        topic: &[u8],
        topics: &mut TopicIdTable,
        io: &mut DeviceIo<'_>,
    ) -> Result<(), u8> {
        let filter = &topic_filter(flags, topic, topics, io)?;
        let topic_id = if flags.topic_kind() == TopicKind::Normal && !has_wildcard(filter) {
            topics.register(topic, io).ok_or(code::INVALID_TOPIC_ID)?
        } else {
            predefined_id(flags, topic).unwrap_or(0)
        };
        topics.set_flag(topic_id, TopicFlag::Known, io);
        topics.set_flag(topic_id, TopicFlag::Subscribed, io);
        let options = SubscriptionOptions { qos: flags.qos(), ..SubscriptionOptions::default() };
        let packet_id = self.add_pending(ExpectedAnswer::Suback, topic_id, id);
        io.request(Request::Subscribe { packet_id, filter, options, subscription_id: None });
        Ok(())
    }

    /// Forwards an answer of the broker to the device.
    pub fn handle(&mut self, event: Event<'_>, topics: &mut TopicIdTable, io: &mut DeviceIo<'_>) {
        let answered = match event {
            Event::Ack { kind, packet_id, .. } => (ExpectedAnswer::Ack(kind), packet_id),
            Event::Subscribed { packet_id, .. } => (ExpectedAnswer::Suback, packet_id),
            Event::Unsubscribed { packet_id } => (ExpectedAnswer::Unsuback, packet_id),
            _ => return,
        };
        let Some(index) = self.pending.iter().position(|old| (old.answer, to_packet_id(old.print.id)) == answered)
        else {
            return;
        };
        let PendingRequest { topic_id, print: print @ Fingerprint { id, .. }, .. } = self.pending.remove(index);
        if self.pending.is_empty() {
            self.pending = Vec::new();
        }
        let packet = match event {
            Event::Ack { kind: AckKind::Pubcomp, .. } => Packet::Pubcomp { id },
            // As in MQTT 3.1.1, a device does not learn that the ACL has denied its message.
            Event::Ack { reason, .. } if !reason.is_error() || reason == Reason::NotAuthorized => {
                self.repeats.remember(print, io.has_memory_for(self.repeats.bytes()), io.now);
                publish_ack_packet(topic_id, print)
            }
            Event::Ack { reason: Reason::TopicNameInvalid, .. } => {
                Packet::Puback { topic_id, id, code: code::NOT_SUPPORTED }
            }
            Event::Ack { .. } => Packet::Puback { topic_id, id, code: code::CONGESTION },
            Event::Subscribed { outcome: Ok(qos), .. } => {
                topics.set_flag(topic_id, TopicFlag::Subscribed, io);
                Packet::Suback { flags: Flags::new(qos, TopicKind::Normal), topic_id, id, code: code::ACCEPTED }
            }
            Event::Subscribed { .. } => {
                topics.clear_flag(topic_id, TopicFlag::Subscribed, io);
                topics.clear_flag(topic_id, TopicFlag::Known, io);
                Packet::Suback { flags: Flags(0), topic_id, id, code: code::NOT_SUPPORTED }
            }
            _ => {
                topics.clear_flag(topic_id, TopicFlag::Subscribed, io);
                Packet::Unsuback { id }
            }
        };
        io.send(packet);
    }

    pub fn is_idle(&self) -> bool {
        self.pending.is_empty()
    }

    pub fn is_full(&self) -> bool {
        self.pending.len() >= PENDING_MAX
    }

    pub fn awaits_publish_ack(&self) -> bool {
        self.pending
            .iter()
            .any(|pending| matches!(pending.answer, ExpectedAnswer::Ack(AckKind::Puback | AckKind::Pubrec)))
    }

    pub fn awaits_suback(&self) -> bool {
        self.pending.iter().any(|pending| pending.answer == ExpectedAnswer::Suback)
    }

    fn add_pending(&mut self, answer: ExpectedAnswer, topic_id: u16, id: u16) -> u16 {
        self.pending.push(PendingRequest { answer, topic_id, print: Fingerprint { id, ..Fingerprint::default() } });
        to_packet_id(id)
    }
}

/// Refuses a PUBLISH that cannot be queued. Other requests are ignored, because the device retransmits them.
pub fn refuse_congested(packet: Packet<'_>, topics: &TopicIdTable, io: &mut DeviceIo<'_>) {
    let Packet::Publish { flags, topic_id, id, .. } = packet else { return };
    if flags.qos() > QoS::AtMostOnce {
        io.send(Packet::Puback { topic_id, id, code: code::CONGESTION });
    } else if let Ok(topic) = topic_name(flags, &topic_id.to_be_bytes(), topics, &io.shared.settings) {
        io.fx.request(io.session, Request::Dropped { topic, qos: QoS::AtMostOnce, loss: LossReason::QueueFull });
    }
}

/// Returns the topic of a PUBLISH, or the MQTT-SN return code that refuses it.
pub fn topic_name<'a>(
    flags: Flags,
    field: &'a [u8; 2],
    topics: &'a TopicIdTable,
    settings: &'a Sn,
) -> Result<&'a str, u8> {
    let name = match flags.topic_kind() {
        TopicKind::Short => field,
        TopicKind::Reserved => return Err(code::NOT_SUPPORTED),
        kind => topics.topic_name(kind, u16::from_be_bytes(*field), settings).ok_or(code::INVALID_TOPIC_ID)?,
    };
    str::from_utf8(name).ok().filter(|name| mqtt::topic::valid_new_name(name, None)).ok_or(code::NOT_SUPPORTED)
}

/// Returns the filter of a SUBSCRIBE or an UNSUBSCRIBE, or the MQTT-SN return code that refuses it.
fn topic_filter(flags: Flags, field: &[u8], topics: &TopicIdTable, io: &DeviceIo<'_>) -> Result<String, u8> {
    let name = match flags.topic_kind() {
        TopicKind::Normal | TopicKind::Short => Some(field),
        kind => predefined_id(flags, field).and_then(|id| topics.topic_name(kind, id, &io.shared.settings)),
    };
    let filter = str::from_utf8(name.ok_or(code::INVALID_TOPIC_ID)?).map_err(|_| code::NOT_SUPPORTED)?;
    let zone = io.fx.zone();
    let is_valid = ParsedFilter::parse(filter, zone.max_topic_levels).is_some()
        && !has_discouraged_characters(filter)
        && HEADER_BYTES + filter.len() <= packet_bytes_max(zone);
    if is_valid { Ok(filter.into()) } else { Err(code::NOT_SUPPORTED) }
}

fn predefined_id(flags: Flags, field: &[u8]) -> Option<u16> {
    field.try_into().ok().filter(|_| flags.topic_kind() == TopicKind::Predefined).map(u16::from_be_bytes)
}

/// The MQTT packet id for an MQTT-SN message id. They are equal, so that a QoS 2 exchange can continue on another node. The
/// exception is 0, which MQTT does not allow.
fn to_packet_id(id: u16) -> u16 {
    if id == 0 { 0x8000 } else { id }
}

fn publish_ack_packet(topic_id: u16, Fingerprint { id, awaits_release, .. }: Fingerprint) -> Packet<'static> {
    if awaits_release { Packet::Pubrec { id } } else { Packet::Puback { topic_id, id, code: code::ACCEPTED } }
}
