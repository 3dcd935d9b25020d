//! The properties of MQTT 5.0 (§2.2.2). Each has one row with its identifier, its type and the packets that may carry
//! it.
//!
//! A property list is validated once. After that it is read in place, without copying.

use crate::Reason;
use crate::codec::{Reader, Writer};

/// Bit flags of the packets that carry properties. The will of a CONNECT has a flag of its own.
pub mod on {
    /// CONNECT, without the will.
    pub const CONNECT: u16 = 1 << 1;
    /// CONNACK.
    pub const CONNACK: u16 = 1 << 2;
    /// PUBLISH.
    pub const PUBLISH: u16 = 1 << 3;
    /// PUBACK.
    pub const PUBACK: u16 = 1 << 4;
    /// PUBREC.
    pub const PUBREC: u16 = 1 << 5;
    /// PUBREL.
    pub const PUBREL: u16 = 1 << 6;
    /// PUBCOMP.
    pub const PUBCOMP: u16 = 1 << 7;
    /// SUBSCRIBE.
    pub const SUBSCRIBE: u16 = 1 << 8;
    /// SUBACK.
    pub const SUBACK: u16 = 1 << 9;
    /// UNSUBSCRIBE.
    pub const UNSUBSCRIBE: u16 = 1 << 10;
    /// UNSUBACK.
    pub const UNSUBACK: u16 = 1 << 11;
    /// DISCONNECT.
    pub const DISCONNECT: u16 = 1 << 14;
    /// AUTH.
    pub const AUTH: u16 = 1 << 15;
    /// The will of a CONNECT.
    pub const WILL: u16 = 1;
    /// All packets with a reason code.
    pub const WITH_REASON: u16 = CONNACK | PUBACK | PUBREC | PUBREL | PUBCOMP | SUBACK | UNSUBACK | DISCONNECT | AUTH;
    /// All packets.
    pub const ANY: u16 = WITH_REASON | CONNECT | PUBLISH | SUBSCRIBE | UNSUBSCRIBE | WILL;
}

macro_rules! properties {
    ($($(#[$doc:meta])* $name:ident $(<$lt:lifetime>)? = $id:literal, $ty:ty, $read:ident, $write:ident, $on:expr;)*) => {
        /// A property.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Property<'a> { $($(#[$doc])* $name($ty),)* }

        impl<'a> Property<'a> {
            /// Returns the identifier on the wire.
            pub fn id(&self) -> u8 {
                match self { $(Property::$name(_) => $id,)* }
            }

            fn read(reader: &mut Reader<'a>) -> Result<(Property<'a>, u16), Reason> {
                // An identifier is a variable byte integer. All known identifiers fit in one byte.
                match reader.varint()? {
                    $($id => Ok((Property::$name($read(reader)?), $on)),)*
                    _ => Err(Reason::MalformedPacket),
                }
            }

            /// Appends the identifier and the value.
            pub fn write(&self, out: &mut Vec<u8>) {
                out.put_u8(self.id());
                match self { $(Property::$name(value) => $write(*value, out),)* }
            }
        }
    };
}

properties! {
    /// Payload Format Indicator. 0: bytes, 1: UTF-8 text.
    PayloadFormat = 1, u8, bit, put_u8, on::PUBLISH | on::WILL;
    /// Lifetime of the message in seconds.
    MessageExpiry = 2, u32, u32, put_u32, on::PUBLISH | on::WILL;
    /// MIME type of the payload, or any other text.
    ContentType<'a> = 3, &'a str, string, put_string, on::PUBLISH | on::WILL;
    /// Topic for the response.
    ResponseTopic<'a> = 8, &'a str, string, put_string, on::PUBLISH | on::WILL;
    /// Data that the response repeats, so that the requester can match it to its request.
    CorrelationData<'a> = 9, &'a [u8], binary, put_binary, on::PUBLISH | on::WILL;
    /// Subscription identifier, from 1 to 268,435,455.
    SubscriptionId = 11, u32, subscription_id, put_varint, on::PUBLISH | on::SUBSCRIBE;
    /// Seconds that the session outlives its connection. 0xFFFFFFFF: it never expires.
    SessionExpiry = 17, u32, u32, put_u32, on::CONNECT | on::CONNACK | on::DISCONNECT;
    /// Client id that the server has assigned.
    AssignedClientId<'a> = 18, &'a str, string, put_string, on::CONNACK;
    /// Keep-alive in seconds that the server sets in place of the client's.
    ServerKeepAlive = 19, u16, u16, put_u16, on::CONNACK;
    /// Method of an extended authentication.
    AuthMethod<'a> = 21, &'a str, string, put_string, on::CONNECT | on::CONNACK | on::AUTH;
    /// Data of an extended authentication.
    AuthData<'a> = 22, &'a [u8], binary, put_binary, on::CONNECT | on::CONNACK | on::AUTH;
    /// 1 if the client accepts reason strings and user properties in all packets.
    RequestProblemInfo = 23, u8, bit, put_u8, on::CONNECT;
    /// Seconds between the end of the connection and the publication of the will.
    WillDelay = 24, u32, u32, put_u32, on::WILL;
    /// 1 if the client requests response information.
    RequestResponseInfo = 25, u8, bit, put_u8, on::CONNECT;
    /// Text from which the client can build its response topics.
    ResponseInfo<'a> = 26, &'a str, string, put_string, on::CONNACK;
    /// Another server that the client can use.
    ServerReference<'a> = 28, &'a str, string, put_string, on::CONNACK | on::DISCONNECT;
    /// Human readable reason, for diagnosis.
    ReasonString<'a> = 31, &'a str, string, put_string, on::WITH_REASON;
    /// Maximum number of unacknowledged QoS 1 and 2 messages; not 0.
    ReceiveMax = 33, u16, nonzero_u16, put_u16, on::CONNECT | on::CONNACK;
    /// Largest topic alias that the sender accepts.
    TopicAliasMax = 34, u16, u16, put_u16, on::CONNECT | on::CONNACK;
    /// Number in place of a topic. The session refuses 0, not the codec.
    TopicAlias = 35, u16, u16, put_u16, on::PUBLISH;
    /// Maximum QoS, 0 or 1.
    MaxQos = 36, u8, bit, put_u8, on::CONNACK;
    /// 1 if the server supports retained messages.
    RetainAvailable = 37, u8, bit, put_u8, on::CONNACK;
    /// A name and a value. May occur more than once.
    User<'a> = 38, (&'a str, &'a str), pair, put_pair, on::ANY;
    /// Maximum size of a packet in bytes; not 0.
    MaxPacketSize = 39, u32, nonzero_u32, put_u32, on::CONNECT | on::CONNACK;
    /// 1 if the server supports wildcard subscriptions.
    WildcardAvailable = 40, u8, bit, put_u8, on::CONNACK;
    /// 1 if the server supports subscription identifiers.
    SubscriptionIdAvailable = 41, u8, bit, put_u8, on::CONNACK;
    /// 1 if the server supports shared subscriptions.
    SharedAvailable = 42, u8, bit, put_u8, on::CONNACK;
}

fn bit(r: &mut Reader<'_>) -> Result<u8, Reason> {
    r.u8().and_then(|v| if v <= 1 { Ok(v) } else { Err(Reason::ProtocolError) })
}
fn u16(r: &mut Reader<'_>) -> Result<u16, Reason> {
    r.u16()
}
fn u32(r: &mut Reader<'_>) -> Result<u32, Reason> {
    r.u32()
}
fn nonzero_u16(r: &mut Reader<'_>) -> Result<u16, Reason> {
    r.u16().and_then(|v| if v == 0 { Err(Reason::ProtocolError) } else { Ok(v) })
}
fn nonzero_u32(r: &mut Reader<'_>) -> Result<u32, Reason> {
    r.u32().and_then(|v| if v == 0 { Err(Reason::ProtocolError) } else { Ok(v) })
}
fn subscription_id(r: &mut Reader<'_>) -> Result<u32, Reason> {
    r.varint().and_then(|v| if v == 0 { Err(Reason::ProtocolError) } else { Ok(v) })
}
fn string<'a>(r: &mut Reader<'a>) -> Result<&'a str, Reason> {
    r.string()
}
fn binary<'a>(r: &mut Reader<'a>) -> Result<&'a [u8], Reason> {
    r.binary()
}
fn pair<'a>(r: &mut Reader<'a>) -> Result<(&'a str, &'a str), Reason> {
    Ok((r.string()?, r.string()?))
}
fn put_u8(v: u8, out: &mut Vec<u8>) {
    out.put_u8(v);
}
fn put_u16(v: u16, out: &mut Vec<u8>) {
    out.put_u16(v);
}
fn put_u32(v: u32, out: &mut Vec<u8>) {
    out.put_u32(v);
}
fn put_varint(v: u32, out: &mut Vec<u8>) {
    out.put_varint(v as usize);
}
fn put_string(v: &str, out: &mut Vec<u8>) {
    out.put_binary(v.as_bytes());
}
fn put_binary(v: &[u8], out: &mut Vec<u8>) {
    out.put_binary(v);
}
fn put_pair(v: (&str, &str), out: &mut Vec<u8>) {
    out.put_binary(v.0.as_bytes());
    out.put_binary(v.1.as_bytes());
}

/// An encoded property list, without its length prefix. It is valid for its packet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Properties<'a> {
    raw: &'a [u8],
}

impl<'a> Properties<'a> {
    /// The empty list.
    pub const NONE: Properties<'static> = Properties { raw: &[] };

    /// Reads the length prefix and the list, and validates it with [`Properties::check`].
    pub fn read(reader: &mut Reader<'a>, on: u16) -> Result<Properties<'a>, Reason> {
        let length = reader.varint()?;
        Properties::check(reader.take(length as usize)?, on)
    }

    /// Validates a list for the packet `on`, a flag of the [`on`](self::on) module. All properties must be known and
    /// allowed there. Only user properties and, in a PUBLISH, subscription identifiers may occur more than once.
    pub fn check(raw: &'a [u8], on: u16) -> Result<Properties<'a>, Reason> {
        if raw.is_empty() {
            return Ok(Properties { raw });
        }
        let mut seen = 0u64;
        let mut list = Reader::new(raw);
        while !list.is_empty() {
            let (property, allowed) = Property::read(&mut list)?;
            if allowed & on == 0 {
                // §2.2.2.2 requires reason code 0x81 for a misplaced property. Other brokers answer 0x82 for packets without
                // a topic, and the test suites of clients expect 0x82.
                let with_topics = self::on::PUBLISH | self::on::SUBSCRIBE | self::on::UNSUBSCRIBE;
                let is_malformed = on & with_topics != 0;
                return Err(if is_malformed { Reason::MalformedPacket } else { Reason::ProtocolError });
            }
            let repeatable = matches!(property, Property::User(_))
                || (matches!(property, Property::SubscriptionId(_)) && on == self::on::PUBLISH);
            let bit = 1u64 << property.id();
            if seen & bit != 0 && !repeatable {
                return Err(Reason::ProtocolError);
            }
            seen |= bit;
        }
        Ok(Properties { raw })
    }

    /// Wraps a list without a check. It must come from [`Properties::check`] or [`Property::write`].
    pub fn from_trusted_bytes(raw: &'a [u8]) -> Properties<'a> {
        Properties { raw }
    }

    /// Returns the encoded list.
    pub fn raw(&self) -> &'a [u8] {
        self.raw
    }

    /// Returns whether the list is empty.
    pub fn is_empty(&self) -> bool {
        self.raw.is_empty()
    }

    /// Iterates over the properties in order.
    pub fn iter(&self) -> impl Iterator<Item = Property<'a>> + use<'a> {
        let mut list = Reader::new(self.raw);
        std::iter::from_fn(move || Property::read(&mut list).ok().map(|(property, _)| property))
    }

    /// Iterates over the properties in order, each with its encoding.
    pub(crate) fn iter_with_bytes(&self) -> impl Iterator<Item = (Property<'a>, &'a [u8])> + use<'a> {
        let mut list = Reader::new(self.raw);
        std::iter::from_fn(move || {
            let before = list.rest();
            let (property, _) = Property::read(&mut list).ok()?;
            Some((property, before.get(..before.len() - list.rest().len())?))
        })
    }

    /// Returns the first result of `pick` that is not `None`.
    pub fn find<T>(&self, pick: impl FnMut(Property<'a>) -> Option<T>) -> Option<T> {
        self.iter().find_map(pick)
    }

    /// Appends the length prefix and the list.
    pub fn write(&self, out: &mut Vec<u8>) {
        out.put_varint(self.raw.len());
        out.extend_from_slice(self.raw);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(raw: &[u8], on: u16) -> Result<usize, Reason> {
        let mut bytes = Vec::new();
        bytes.put_varint(raw.len());
        bytes.extend_from_slice(raw);
        Properties::read(&mut Reader::new(&bytes), on).map(|p| p.iter().count())
    }

    #[test]
    fn misplaced_repeated_and_out_of_range_properties_are_refused() {
        assert_eq!(read(&[1, 0], on::PUBLISH), Ok(1));
        assert_eq!(read(&[1, 0], on::CONNECT), Err(Reason::ProtocolError));
        assert_eq!(read(&[1, 0, 1, 0], on::PUBLISH), Err(Reason::ProtocolError));
        assert_eq!(read(&[1, 2], on::PUBLISH), Err(Reason::ProtocolError));
        assert_eq!(read(&[33, 0, 0], on::CONNECT), Err(Reason::ProtocolError));
        assert_eq!(read(&[39, 0, 0, 0, 0], on::CONNECT), Err(Reason::ProtocolError));
        assert_eq!(read(&[11, 0], on::SUBSCRIBE), Err(Reason::ProtocolError));
        assert_eq!(read(&[11, 1, 11, 2], on::PUBLISH), Ok(2));
        assert_eq!(read(&[11, 1, 11, 2], on::SUBSCRIBE), Err(Reason::ProtocolError));
        assert_eq!(read(&[38, 0, 1, b'a', 0, 1, b'b', 38, 0, 1, b'a', 0, 1, b'c'], on::CONNECT), Ok(2));
        assert_eq!(read(&[0x7E], on::PUBLISH), Err(Reason::MalformedPacket));
        assert_eq!(read(&[2, 0, 0], on::PUBLISH), Err(Reason::MalformedPacket));
    }
}
