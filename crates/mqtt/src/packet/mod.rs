//! The MQTT control packets. Each file decodes and encodes one packet for all protocol versions. Decoded packets borrow
//! from the read buffer. [`crate::session`] decides how to respond to them.
#![cfg_attr(
    not(test),
    deny(clippy::indexing_slicing, reason = "invalid bytes from the network must not cause a panic")
)]

mod ack;
mod auth;
mod connack;
mod connect;
mod disconnect;
mod header;
mod publish;
mod suback;
mod subscribe;
mod unsubscribe;

pub use ack::{Ack, AckKind};
pub use auth::Auth;
pub use connack::Connack;
pub use connect::{Connect, ConnectError, OwnedConnect, Will};
pub use disconnect::Disconnect;
pub use header::kind;
pub(crate) use header::put_packet;
pub use publish::{Alias, ForwardedPublish, Publish};
pub use suback::{Suback, Unsuback};
pub use subscribe::{RetainHandling, Subscribe, SubscribeFilter, SubscriptionOptions};
pub use unsubscribe::Unsubscribe;

use crate::codec::Frame;
use crate::{Reason, Version};

/// A decoded control packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Packet<'a> {
    /// The first packet of a client.
    Connect(Connect<'a>),
    /// The response to CONNECT.
    Connack(Connack<'a>),
    /// An application message, in either direction.
    Publish(Publish<'a>),
    /// PUBACK, PUBREC, PUBREL or PUBCOMP.
    Ack(Ack<'a>),
    /// A client subscribes to topics.
    Subscribe(Subscribe<'a>),
    /// The response to SUBSCRIBE.
    Suback(Suback<'a>),
    /// A client removes subscriptions.
    Unsubscribe(Unsubscribe<'a>),
    /// The response to UNSUBSCRIBE.
    Unsuback(Unsuback<'a>),
    /// A keep-alive request.
    Pingreq,
    /// The response to PINGREQ.
    Pingresp,
    /// The last packet of a connection.
    Disconnect(Disconnect<'a>),
    /// A step of an extended authentication.
    Auth(Auth<'a>),
}

impl<'a> Packet<'a> {
    /// Decodes a packet of a connection with this protocol version. `frame` must have been read with the same version. A
    /// CONNECT contains its own version; [`Connect::decode`] returns more precise errors for it.
    #[inline]
    pub fn decode(version: Version, frame: &Frame<'a>) -> Result<Packet<'a>, Reason> {
        if frame.kind == kind::PUBLISH {
            return Publish::decode::<false>(version, frame.flags, frame.body).map(Packet::Publish);
        }
        match AckKind::from_packet_type(frame.kind) {
            Some(kind) => Ack::decode(kind, version, frame.body).map(Packet::Ack),
            None => Packet::decode_less_frequent(version, frame),
        }
    }

    /// Decodes the less frequent packets. Kept apart so that the code for PUBLISH and its acknowledgements stays small.
    fn decode_less_frequent(version: Version, frame: &Frame<'a>) -> Result<Packet<'a>, Reason> {
        let body = frame.body;
        Ok(match frame.kind {
            kind::CONNECT => Packet::Connect(Connect::decode(body).map_err(|e| e.reason)?),
            kind::CONNACK => Packet::Connack(Connack::decode(version, body)?),
            kind::SUBSCRIBE => Packet::Subscribe(Subscribe::decode(version, body)?),
            kind::SUBACK => Packet::Suback(Suback::decode(version, body)?),
            kind::UNSUBSCRIBE => Packet::Unsubscribe(Unsubscribe::decode(version, body)?),
            kind::UNSUBACK => Packet::Unsuback(Unsuback::decode(version, body)?),
            kind::PINGREQ if body.is_empty() => Packet::Pingreq,
            kind::PINGRESP if body.is_empty() => Packet::Pingresp,
            kind::PINGREQ | kind::PINGRESP => return Err(Reason::MalformedPacket),
            kind::DISCONNECT => Packet::Disconnect(Disconnect::decode(version, body)?),
            // Only MQTT 5.0 has AUTH.
            kind::AUTH if version.is_v5() => Packet::Auth(Auth::decode(body)?),
            _ => return Err(Reason::ProtocolError),
        })
    }

    /// Like [`Packet::decode`], but refuses packets that a client may not send, without decoding them. This includes
    /// AUTH, which only clients with an authentication method may send [MQTT-4.12.0-7]: decode theirs with [`Packet::decode`].
    /// It also refuses a PUBLISH whose topic has discouraged characters.
    pub fn decode_from_client(version: Version, frame: &Frame<'a>) -> Result<Packet<'a>, Reason> {
        match frame.kind {
            kind::PUBLISH => Publish::decode::<true>(version, frame.flags, frame.body).map(Packet::Publish),
            kind::CONNECT | kind::CONNACK | kind::SUBACK | kind::UNSUBACK | kind::PINGRESP | kind::AUTH => {
                Err(Reason::ProtocolError)
            }
            _ => Packet::decode(version, frame),
        }
    }

    /// Appends the encoded packet.
    pub fn encode(&self, version: Version, out: &mut Vec<u8>) {
        match self {
            Packet::Connect(p) => p.encode(out),
            Packet::Connack(p) => p.encode(version, out),
            Packet::Publish(p) => p.encode(version, out),
            Packet::Ack(p) => p.encode(version, out),
            Packet::Subscribe(p) => p.encode(version, out),
            Packet::Suback(p) => p.encode(version, out),
            Packet::Unsubscribe(p) => p.encode(version, out),
            Packet::Unsuback(p) => p.encode(version, out),
            Packet::Pingreq => out.extend_from_slice(&[kind::PINGREQ << 4, 0]),
            Packet::Pingresp => out.extend_from_slice(&[kind::PINGRESP << 4, 0]),
            Packet::Disconnect(p) => p.encode(version, out),
            Packet::Auth(p) => p.encode(out),
        }
    }
}

#[cfg(test)]
mod tests;
