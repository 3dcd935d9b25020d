//! SUBSCRIBE (§3.8).

use super::header::{kind, put_packet};
use crate::codec::property::on;
use crate::codec::{Properties, Property, Reader, Writer};
use crate::{QoS, Reason, Version};

/// Topic filters that a client subscribes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subscribe<'a> {
    /// Packet identifier, which the SUBACK repeats.
    pub packet_id: u16,
    /// Subscription identifier and user properties.
    pub properties: Properties<'a>,
    /// Encoded filters and options. There is at least one, and the encoding is valid.
    filters: &'a [u8],
    /// Mask of the option bits that have a meaning in the client's version.
    options: u8,
}

/// One topic filter of a SUBSCRIBE with its options. The filter is not validated yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SubscribeFilter<'a> {
    /// Topic filter as the client sent it, including a prefix such as `$share/…`.
    pub filter: &'a str,
    /// Subscription options.
    pub options: SubscriptionOptions,
}

/// Subscription options (§3.8.3.1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SubscriptionOptions {
    /// Maximum QoS of deliveries.
    pub qos: QoS,
    /// True if the client does not want to receive its own messages.
    pub no_local: bool,
    /// True if deliveries keep the retain flag of the publisher.
    pub retain_as_published: bool,
    /// Condition for sending retained messages.
    pub retain_handling: RetainHandling,
}

/// Condition for sending retained messages after a SUBSCRIBE.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RetainHandling {
    /// Send retained messages after each SUBSCRIBE.
    #[default]
    Always,
    /// Send retained messages only if the subscription did not exist before.
    IfNew,
    /// Never send retained messages.
    Never,
}

impl SubscriptionOptions {
    /// Encodes the options as in 5.0. In 3.x only the QoS is transmitted.
    pub fn to_byte(self) -> u8 {
        self.qos as u8
            | u8::from(self.no_local) << 2
            | u8::from(self.retain_as_published) << 3
            | (self.retain_handling as u8) << 4
    }

    /// Decodes the options [MQTT-3.8.3-5].
    pub fn from_byte(byte: u8, version: Version) -> Result<SubscriptionOptions, Reason> {
        let qos = QoS::from_bits(byte & 3).ok_or(Reason::MalformedPacket)?;
        let reserved = if version.is_v5() { 0xC0 } else { 0xFC };
        if byte & reserved != 0 {
            return Err(Reason::MalformedPacket);
        }
        let retain_handling = match byte >> 4 & 3 {
            0 => RetainHandling::Always,
            1 => RetainHandling::IfNew,
            2 => RetainHandling::Never,
            _ => return Err(Reason::ProtocolError),
        };
        Ok(SubscriptionOptions {
            qos,
            no_local: byte & 0x04 != 0,
            retain_as_published: byte & 0x08 != 0,
            retain_handling,
        })
    }
}

impl<'a> Subscribe<'a> {
    pub(super) fn decode(version: Version, body: &'a [u8]) -> Result<Subscribe<'a>, Reason> {
        let mut reader = Reader::new(body);
        let packet_id = reader.packet_id().map_err(|_| Reason::MalformedPacket)?;
        let properties = if version.is_v5() { Properties::read(&mut reader, on::SUBSCRIBE)? } else { Properties::NONE };
        let filters = reader.rest();
        // In 3.1 all bits except the QoS are unused.
        let used = if version == Version::V31 { 0x03 } else { 0xFF };
        // At least one filter is required [MQTT-3.8.3-2].
        if filters.is_empty() {
            return Err(Reason::ProtocolError);
        }
        while !reader.is_empty() {
            let filter = reader.string()?;
            let options = SubscriptionOptions::from_byte(reader.u8()? & used, version)?;
            // A shared subscription must not set No Local [MQTT-3.8.3-4].
            if options.no_local && filter.starts_with("$share/") {
                return Err(Reason::ProtocolError);
            }
        }
        Ok(Subscribe { packet_id, properties, filters, options: used })
    }

    /// Iterates over the filters in order.
    pub fn filters(&self) -> impl Iterator<Item = SubscribeFilter<'a>> + use<'a> {
        let (mut reader, used) = (Reader::new(self.filters), self.options);
        std::iter::from_fn(move || {
            let filter = reader.string().ok()?;
            // All options were validated before. The options of 3.x are also valid in 5.0.
            let options = SubscriptionOptions::from_byte(reader.u8().ok()? & used, Version::V5).ok()?;
            Some(SubscribeFilter { filter, options })
        })
    }

    /// Returns the subscription identifier, which the server includes in matching deliveries.
    pub fn subscription_id(&self) -> Option<u32> {
        self.properties.find(|p| if let Property::SubscriptionId(id) = p { Some(id) } else { None })
    }

    /// Appends a SUBSCRIBE with these filters.
    pub fn encode_with_filters(
        version: Version,
        packet_id: u16,
        properties: Properties<'_>,
        filters: &[SubscribeFilter<'_>],
        out: &mut Vec<u8>,
    ) {
        let mut list = Vec::new();
        for filter in filters {
            list.put_binary(filter.filter.as_bytes());
            list.put_u8(if version.is_v5() { filter.options.to_byte() } else { filter.options.qos as u8 });
        }
        Subscribe { packet_id, properties, filters: &list, options: 0xFF }.encode(version, out);
    }

    pub(super) fn encode(&self, version: Version, out: &mut Vec<u8>) {
        put_packet(kind::SUBSCRIBE << 4 | 2, out, |out| {
            out.put_u16(self.packet_id);
            if version.is_v5() {
                self.properties.write(out);
            }
            out.extend_from_slice(self.filters);
        });
    }
}
