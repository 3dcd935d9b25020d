//! Requests of a gateway for which MQTT has no packet. They travel among the packets of a session with the type AUTH, so they keep
//! their order. Only connections of gateways may send them. The encoding never leaves the process.

use std::net::SocketAddr;

use crate::codec::property::on;
use crate::codec::{Reader, Writer};
use crate::packet::{Will, kind, put_packet};
use crate::{Properties, QoS, Reason};

/// The packet type of a [`Control`].
pub const CONTROL: u8 = kind::AUTH;

/// The name of the CONNACK user property that tells a gateway the mount point of its client.
pub const MOUNTPOINT: &str = "mountpoint";

/// A request of a gateway about one of its clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the fields are those of the MQTT packets")]
pub enum Control<'a> {
    /// Requests an ACL check. A PUBACK with this packet id carries the verdict.
    Authorize { packet_id: u16, topic: &'a str, access: Access },
    /// Replaces or removes the will.
    SetWill(Option<Will<'a>>),
    /// The client has a new address.
    Moved(SocketAddr),
    /// The gateway could not deliver a message.
    Dropped { topic: &'a str, qos: QoS, loss: LossReason },
    /// A persistent session must outlast the loss of its connection by these seconds, or by the expiry of its zone if that is longer.
    KeepSession(u32),
    /// Ends the connection.
    End(EndReason),
}

/// An operation that the ACL decides about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Publishing to a topic name.
    Publish,
    /// Subscribing to a topic filter.
    Subscribe,
}

/// The reason why a gateway drops a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LossReason {
    /// Too many messages wait for the client.
    QueueFull,
    /// The protocol cannot carry the message.
    TooLarge,
    /// The client has not taken the message in time.
    Expired,
    /// The client has refused the message, or the gateway cannot translate it.
    Rejected,
}

/// The reason why a gateway ends a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndReason {
    /// The client has disconnected normally. Its will is discarded.
    Normal,
    /// The client was silent for too long.
    TimedOut,
    /// A sleeping client has not woken up in time.
    Overslept,
    /// The client has broken the rules of its protocol.
    ProtocolError,
    /// The connection is gone.
    Lost,
    /// The gateway stops.
    Shutdown,
    /// The client wanted to resume an earlier session, and there is none. The new session ends too, without its will.
    Unwanted,
}

/// The type tags of the requests. The tag is the first byte of the packet body.
mod tag {
    pub const AUTHORIZE: u8 = 0;
    pub const SET_WILL: u8 = 1;
    pub const REMOVE_WILL: u8 = 2;
    pub const MOVED: u8 = 3;
    pub const DROPPED: u8 = 4;
    pub const END: u8 = 5;
    pub const KEEP_SESSION: u8 = 6;
}

// The variants of each enum, indexed by their numbers in the encoding.
const ACCESSES: [Access; 2] = [Access::Publish, Access::Subscribe];
const LOSSES: [LossReason; 4] =
    [LossReason::QueueFull, LossReason::TooLarge, LossReason::Expired, LossReason::Rejected];
const ENDS: [EndReason; 7] = [
    EndReason::Normal,
    EndReason::TimedOut,
    EndReason::Overslept,
    EndReason::ProtocolError,
    EndReason::Lost,
    EndReason::Shutdown,
    EndReason::Unwanted,
];
const LEVELS: [QoS; 3] = [QoS::AtMostOnce, QoS::AtLeastOnce, QoS::ExactlyOnce];

impl<'a> Control<'a> {
    /// Appends the encoded packet.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_packet(CONTROL << 4, out, |out| match *self {
            Control::Authorize { packet_id, topic, access } => {
                out.extend([tag::AUTHORIZE, access as u8]);
                out.put_u16(packet_id);
                out.put_binary(topic.as_bytes());
            }
            Control::SetWill(Some(will)) => {
                out.extend([tag::SET_WILL, will.qos as u8, will.retain.into()]);
                will.properties.write(out);
                out.put_binary(will.topic.as_bytes());
                out.put_binary(will.payload);
            }
            Control::SetWill(None) => out.push(tag::REMOVE_WILL),
            Control::Moved(address) => {
                out.push(tag::MOVED);
                out.put_binary(address.to_string().as_bytes());
            }
            Control::Dropped { topic, qos, loss } => {
                out.extend([tag::DROPPED, qos as u8, loss as u8]);
                out.put_binary(topic.as_bytes());
            }
            Control::KeepSession(secs) => {
                out.push(tag::KEEP_SESSION);
                out.put_u32(secs);
            }
            Control::End(end) => out.extend([tag::END, end as u8]),
        });
    }

    /// Decodes the body of a packet of the type [`CONTROL`].
    pub fn decode(body: &'a [u8]) -> Result<Control<'a>, Reason> {
        let reader = &mut Reader::new(body);
        let control = match reader.u8()? {
            tag::AUTHORIZE => Control::Authorize {
                access: read_variant(&ACCESSES, reader)?,
                packet_id: reader.packet_id()?,
                topic: reader.string()?,
            },
            tag::SET_WILL => Control::SetWill(Some(Will {
                qos: read_variant(&LEVELS, reader)?,
                retain: read_variant(&[false, true], reader)?,
                properties: Properties::read(reader, on::WILL)?,
                topic: reader.string()?,
                payload: reader.binary()?,
            })),
            tag::REMOVE_WILL => Control::SetWill(None),
            tag::MOVED => Control::Moved(reader.string()?.parse().map_err(|_| Reason::MalformedPacket)?),
            tag::DROPPED => Control::Dropped {
                qos: read_variant(&LEVELS, reader)?,
                loss: read_variant(&LOSSES, reader)?,
                topic: reader.string()?,
            },
            tag::KEEP_SESSION => Control::KeepSession(reader.u32()?),
            tag::END => Control::End(read_variant(&ENDS, reader)?),
            _ => return Err(Reason::MalformedPacket),
        };
        if reader.is_empty() { Ok(control) } else { Err(Reason::MalformedPacket) }
    }
}

fn read_variant<T: Copy>(all: &[T], reader: &mut Reader<'_>) -> Result<T, Reason> {
    all.get(usize::from(reader.u8()?)).copied().ok_or(Reason::MalformedPacket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_request_is_decoded_as_it_was_encoded_and_no_part_of_it_is_valid() {
        let (topic, qos) = ("a/b", QoS::ExactlyOnce);
        let will = Will { topic, payload: &[7; 200], qos, retain: true, properties: Properties::NONE };
        let mut all = vec![Control::SetWill(Some(will)), Control::SetWill(None), Control::KeepSession(70_000)];
        all.extend(["10.0.0.1:5", "[fe80::1%2]:5"].map(|text| Control::Moved(text.parse().unwrap())));
        all.extend(ACCESSES.map(|access| Control::Authorize { packet_id: 300, topic, access }));
        all.extend(LOSSES.map(|loss| Control::Dropped { topic, qos, loss }));
        all.extend(ENDS.map(Control::End));
        for control in all {
            let mut bytes = Vec::new();
            control.encode(&mut bytes);
            let frame = crate::frame(&bytes, usize::MAX).unwrap().unwrap();
            assert_eq!((frame.kind, frame.length, Control::decode(frame.body)), (CONTROL, bytes.len(), Ok(control)));
            assert!((0..frame.body.len()).all(|length| Control::decode(&frame.body[..length]).is_err()));
        }
    }
}
