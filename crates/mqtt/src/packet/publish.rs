//! PUBLISH (§3.3).

use super::connect::check_response_topic;
use super::header::kind;
use crate::codec::property::on;
use crate::codec::{Properties, Property, Reader, Writer, varint_len};
use crate::{MessageRef, QoS, Reason, Version};

/// An application message, in either direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Publish<'a> {
    /// True if the packet may be a retransmission. Never set with QoS 0.
    pub dup: bool,
    /// Quality of service.
    pub qos: QoS,
    /// From a client: the server should retain the message. From the server: the message was retained.
    pub retain: bool,
    /// Topic name. May be empty only if there is a topic alias.
    pub topic: &'a str,
    /// Packet identifier; 0 with QoS 0.
    pub packet_id: u16,
    /// MQTT 5.0 properties. Always empty in 3.x.
    pub properties: Properties<'a>,
    /// Application payload, which may contain any bytes.
    pub payload: &'a [u8],
}

impl<'a> Publish<'a> {
    #[inline]
    pub(super) fn decode<const IS_FROM_CLIENT: bool>(
        version: Version,
        flags: u8,
        body: &'a [u8],
    ) -> Result<Publish<'a>, Reason> {
        let qos = QoS::from_bits(flags >> 1 & 3).ok_or(Reason::MalformedPacket)?;
        let mut dup = flags & 0x08 != 0;
        if dup && qos == QoS::AtMostOnce {
            // DUP must be 0 with QoS 0 [MQTT-3.3.1-2]. In 3.1 the flag has no meaning with QoS 0 and is ignored.
            if version != Version::V31 {
                return Err(Reason::MalformedPacket);
            }
            dup = false;
        }
        let mut reader = Reader::new(body);
        // An empty topic name is valid only with a topic alias. The session checks this rule later.
        let topic = if IS_FROM_CLIENT { reader.new_topic_name()? } else { reader.topic_name()? };
        let packet_id = if qos == QoS::AtMostOnce { 0 } else { reader.packet_id()? };
        let properties = if version.is_v5() {
            let properties = Properties::read(&mut reader, on::PUBLISH)?;
            check_response_topic(&properties)?;
            properties
        } else {
            if topic.is_empty() {
                return Err(Reason::TopicNameInvalid);
            }
            Properties::NONE
        };
        Ok(Publish { dup, qos, retain: flags & 1 != 0, topic, packet_id, properties, payload: reader.rest() })
    }

    /// Appends the encoded packet.
    pub fn encode(&self, version: Version, out: &mut Vec<u8>) {
        let properties = self.properties.raw();
        out.put_u8(first_byte(self.dup, self.qos, self.retain));
        let property_bytes = if version.is_v5() { varint_len(properties.len()) + properties.len() } else { 0 };
        let id_bytes = if self.qos == QoS::AtMostOnce { 0 } else { 2 };
        out.put_varint(2 + self.topic.len() + id_bytes + property_bytes + self.payload.len());
        out.put_binary(self.topic.as_bytes());
        if self.qos != QoS::AtMostOnce {
            out.put_u16(self.packet_id);
        }
        if version.is_v5() {
            self.properties.write(out);
        }
        out.extend_from_slice(self.payload);
    }
}

fn first_byte(dup: bool, qos: QoS, retain: bool) -> u8 {
    kind::PUBLISH << 4 | u8::from(dup) << 3 | (qos as u8) << 1 | u8::from(retain)
}

/// A PUBLISH to one subscriber, encoded directly from the parts of the message.
#[derive(Clone, Copy, Debug)]
pub struct ForwardedPublish<'a> {
    /// The message. Its own QoS, retain flag and expiry are not used.
    pub message: &'a MessageRef<'a>,
    /// True if the packet was sent before, on another connection of the session.
    pub dup: bool,
    /// QoS of this delivery.
    pub qos: QoS,
    /// Retain flag of this delivery.
    pub retain: bool,
    /// Packet identifier; 0 with QoS 0.
    pub packet_id: u16,
    /// Remaining lifetime in seconds.
    pub expiry: Option<u32>,
    /// Identifiers of all matching subscriptions, each from 1 to 268,435,455.
    pub subscription_ids: &'a [u32],
    /// Alias for the topic.
    pub alias: Option<Alias>,
}

/// A topic alias: a number that replaces a topic, valid for one connection and one direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Alias {
    /// Number on the wire; not 0.
    pub number: u16,
    /// True if the receiver knows the alias already. Then the packet does not contain the topic.
    pub is_known: bool,
}

impl ForwardedPublish<'_> {
    /// Returns the size of the packet in bytes, including the payload.
    pub fn encoded_len(&self, version: Version) -> usize {
        let body = self.body_bytes(version);
        1 + varint_len(body) + body
    }

    /// Returns the position of the packet identifier in the packet. Only valid with QoS 1 and 2.
    pub fn packet_id_offset(&self, version: Version) -> usize {
        1 + varint_len(self.body_bytes(version)) + 2 + self.topic().len()
    }

    /// Appends the packet without its payload.
    #[inline(always)]
    pub fn encode_head(&self, version: Version, out: &mut Vec<u8>) {
        let first = first_byte(self.dup, self.qos, self.retain);
        match self.body_bytes(version) {
            length @ 0..=0x7F => {
                out.extend_from_slice(&[first, length as u8, 0, self.topic().len() as u8]);
                out.extend_from_slice(self.topic().as_bytes());
            }
            length => {
                out.put_u8(first);
                out.put_varint(length);
                out.put_binary(self.topic().as_bytes());
            }
        }
        if self.qos != QoS::AtMostOnce {
            out.put_u16(self.packet_id);
        }
        if version.is_v5() {
            self.encode_properties(out);
        }
    }

    fn encode_properties(&self, out: &mut Vec<u8>) {
        out.put_varint(self.properties_bytes());
        // MQTT does not prescribe an order of properties. As in other brokers, the publisher's properties come first.
        out.extend_from_slice(self.message.properties.raw());
        if let Some(seconds) = self.expiry {
            Property::MessageExpiry(seconds).write(out);
        }
        if let Some(alias) = self.alias {
            Property::TopicAlias(alias.number).write(out);
        }
        for id in self.subscription_ids {
            Property::SubscriptionId(*id).write(out);
        }
    }

    fn topic(&self) -> &str {
        if self.alias.is_some_and(|a| a.is_known) { "" } else { self.message.topic }
    }

    fn body_bytes(&self, version: Version) -> usize {
        let id_bytes = if self.qos == QoS::AtMostOnce { 0 } else { 2 };
        let property_bytes = if version.is_v5() { self.properties_bytes() } else { 0 };
        let property_bytes = if version.is_v5() { varint_len(property_bytes) + property_bytes } else { 0 };
        2 + self.topic().len() + id_bytes + property_bytes + self.message.payload.len()
    }

    fn properties_bytes(&self) -> usize {
        let ids: usize = self.subscription_ids.iter().map(|id| 1 + varint_len(*id as usize)).sum();
        self.message.properties.raw().len()
            + ids
            + if self.expiry.is_some() { 5 } else { 0 }
            + if self.alias.is_some() { 3 } else { 0 }
    }
}
