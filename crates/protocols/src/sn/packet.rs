//! The packets of MQTT-SN (§5). A datagram is exactly one packet. Forwarder encapsulation is not supported.
#![deny(clippy::indexing_slicing)]
#![allow(missing_docs, reason = "the names are those of the specification")]

use std::borrow::Cow;

use mqtt::QoS;

use crate::datagram::DATAGRAM_BYTES_MAX;

/// The largest payload of a PUBLISH that fits a datagram. A topic of this length fits a REGISTER.
pub const PAYLOAD_BYTES_MAX: usize = DATAGRAM_BYTES_MAX - 9;

/// Return codes (§5.3.10).
pub mod code {
    pub const ACCEPTED: u8 = 0;
    pub const CONGESTION: u8 = 1;
    pub const INVALID_TOPIC_ID: u8 = 2;
    pub const NOT_SUPPORTED: u8 = 3;
}

/// Defines [`Packet`] with its codec. Each row has the type of a packet, and its fields in wire order.
macro_rules! packets {
    ($($kind:literal $name:ident $({ $($field:ident: $type:ty),* })?)*) => {
        /// A packet. `id` is its message id.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Packet<'a> {
            $($name $({ $($field: $type),* })?),*
        }

        impl<'a> Packet<'a> {
            fn read(rest: &mut &'a [u8]) -> Option<Packet<'a>> {
                match u8::read(rest)? {
                    $($kind => Some(Packet::$name $({ $($field: Field::read(rest)?),* })?),)*
                    _ => None,
                }
            }

            fn write(self, out: &mut Vec<u8>) {
                match self {
                    $(Packet::$name $({ $($field),* })? => {
                        out.push($kind);
                        $($($field.write(out);)*)?
                    })*
                }
            }
        }
    };
}

packets! {
    0x00 Advertise { gateway_id: u8, seconds: u16 }
    0x01 SearchGw { radius: u8 }
    0x02 GwInfo { gateway_id: u8, address: &'a [u8] }
    0x04 Connect { flags: Flags, protocol_id: u8, keep_alive: u16, client_id: &'a [u8] }
    0x05 Connack { code: u8 }
    0x06 WillTopicReq
    0x07 WillTopic { flags: Option<Flags>, topic: &'a [u8] }
    0x08 WillMsgReq
    0x09 WillMsg { payload: &'a [u8] }
    0x0A Register { topic_id: u16, id: u16, topic: &'a [u8] }
    0x0B Regack { topic_id: u16, id: u16, code: u8 }
    0x0C Publish { flags: Flags, topic_id: u16, id: u16, payload: &'a [u8] }
    0x0D Puback { topic_id: u16, id: u16, code: u8 }
    0x0E Pubcomp { id: u16 }
    0x0F Pubrec { id: u16 }
    0x10 Pubrel { id: u16 }
    0x12 Subscribe { flags: Flags, id: u16, topic: &'a [u8] }
    0x13 Suback { flags: Flags, topic_id: u16, id: u16, code: u8 }
    0x14 Unsubscribe { flags: Flags, id: u16, topic: &'a [u8] }
    0x15 Unsuback { id: u16 }
    0x16 Pingreq { client_id: &'a [u8] }
    0x17 Pingresp
    0x18 Disconnect { sleep_seconds: Option<u16> }
    0x1A WillTopicUpd { flags: Option<Flags>, topic: &'a [u8] }
    0x1B WillTopicResp { code: u8 }
    0x1C WillMsgUpd { payload: &'a [u8] }
    0x1D WillMsgResp { code: u8 }
}

impl<'a> Packet<'a> {
    pub const DISCONNECT: Packet<'static> = Packet::Disconnect { sleep_seconds: None };

    /// Returns `None` if the datagram is malformed, or has another length than it declares.
    pub fn decode(datagram: &'a [u8]) -> Option<Packet<'a>> {
        let rest = &mut &*datagram;
        let length = match u8::read(rest)? {
            1 => u16::read(rest)?,
            length => length.into(),
        };
        Packet::read(rest).filter(|_| rest.is_empty() && usize::from(length) == datagram.len())
    }

    /// Encodes a packet into `buffer`, replacing its contents. The packet must fit in a datagram.
    pub fn encode(self, buffer: &mut Vec<u8>) -> &[u8] {
        buffer.clear();
        buffer.push(1);
        self.write(buffer);
        match (u8::try_from(buffer.len()), buffer.first_mut()) {
            (Ok(length), Some(first)) => *first = length,
            _ => drop(buffer.splice(1..1, ((buffer.len() + 2) as u16).to_be_bytes())),
        }
        buffer
    }

    /// Returns whether a device sends this packet only while it believes that it is connected, and not as an answer.
    pub(super) fn needs_connection(&self) -> bool {
        match self {
            Packet::Publish { flags, .. } => !flags.has(Flags::QOS_MINUS_1),
            Packet::Register { .. }
            | Packet::Subscribe { .. }
            | Packet::Unsubscribe { .. }
            | Packet::WillTopicUpd { .. }
            | Packet::WillMsgUpd { .. } => true,
            _ => false,
        }
    }
}

/// Converts a client id to valid MQTT text. EMQ X 4.4 accepts any bytes, such as a hardware address or a C string with its
/// NUL.
pub(super) fn client_id_text(client_id: &[u8]) -> Cow<'_, str> {
    match str::from_utf8(client_id) {
        Ok(text) if !text.contains('\0') => text.into(),
        _ => client_id.escape_ascii().to_string().into(),
    }
}

/// The flags of a packet (§5.3.4).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Flags(pub u8);

impl Flags {
    pub const DUP: u8 = 0x80;
    pub const QOS_MINUS_1: u8 = 0x60;
    pub const RETAIN: u8 = 0x10;
    pub const WILL: u8 = 0x08;
    pub const CLEAN: u8 = 0x04;

    pub fn new(qos: QoS, kind: TopicKind) -> Flags {
        Flags((qos as u8) << 5 | kind as u8)
    }

    pub fn with(self, bits: u8, is_set: bool) -> Flags {
        Flags(if is_set { self.0 | bits } else { self.0 & !bits })
    }

    pub fn has(self, bits: u8) -> bool {
        self.0 & bits == bits
    }

    /// The QoS level. QoS -1 counts as 0.
    pub fn qos(self) -> QoS {
        QoS::from_bits(self.0 >> 5 & 3).unwrap_or_default()
    }

    pub fn topic_kind(self) -> TopicKind {
        match self.0 & 3 {
            0 => TopicKind::Normal,
            1 => TopicKind::Predefined,
            2 => TopicKind::Short,
            _ => TopicKind::Reserved,
        }
    }
}

/// The way in which a packet names its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicKind {
    Normal,
    Predefined,
    Short,
    Reserved,
}

/// A packet field that can be read from and written to the wire.
pub(super) trait Field<'a>: Sized {
    fn read(rest: &mut &'a [u8]) -> Option<Self>;
    fn write(self, out: &mut Vec<u8>);
}

impl Field<'_> for u8 {
    fn read(rest: &mut &[u8]) -> Option<u8> {
        rest.split_off_first().copied()
    }

    fn write(self, out: &mut Vec<u8>) {
        out.push(self);
    }
}

impl Field<'_> for u16 {
    fn read(rest: &mut &[u8]) -> Option<u16> {
        Some(u16::from_be_bytes([u8::read(rest)?, u8::read(rest)?]))
    }

    fn write(self, out: &mut Vec<u8>) {
        out.extend(self.to_be_bytes());
    }
}

impl Field<'_> for Flags {
    fn read(rest: &mut &[u8]) -> Option<Flags> {
        u8::read(rest).map(Flags)
    }

    fn write(self, out: &mut Vec<u8>) {
        out.push(self.0);
    }
}

/// A byte slice takes the rest of the packet.
impl<'a> Field<'a> for &'a [u8] {
    fn read(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
        Some(std::mem::take(rest))
    }

    fn write(self, out: &mut Vec<u8>) {
        out.extend_from_slice(self);
    }
}

/// An optional field, which is absent if the packet ends before it.
impl<'a, T: Field<'a>> Field<'a> for Option<T> {
    fn read(rest: &mut &'a [u8]) -> Option<Option<T>> {
        if rest.is_empty() { Some(None) } else { T::read(rest).map(Some) }
    }

    fn write(self, out: &mut Vec<u8>) {
        if let Some(value) = self {
            value.write(out);
        }
    }
}
