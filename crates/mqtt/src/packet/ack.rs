//! PUBACK, PUBREC, PUBREL and PUBCOMP (§3.4 to §3.7).

use super::header::{kind, put_packet};
use crate::codec::property::on;
use crate::codec::{Properties, Reader, Writer};
use crate::{Reason, Version};

/// The type of an acknowledgement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AckKind {
    /// Completes the exchange of a QoS 1 message.
    Puback,
    /// The receiver has the QoS 2 message.
    Pubrec,
    /// The sender has released the QoS 2 message and will not send it again.
    Pubrel,
    /// Completes the exchange of a QoS 2 message.
    Pubcomp,
}

/// An acknowledgement in the exchange of a QoS 1 or 2 message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ack<'a> {
    /// Type of the acknowledgement.
    pub kind: AckKind,
    /// Packet identifier of the PUBLISH; not 0.
    pub packet_id: u16,
    /// Always success in 3.x.
    pub reason: Reason,
    /// Reason string and user properties.
    pub properties: Properties<'a>,
}

impl<'a> Ack<'a> {
    /// Size of a plain acknowledgement, which has no reason code and no properties.
    pub const PLAIN_BYTES: usize = 4;

    /// Decodes a plain acknowledgement at the start of `bytes`. Returns `None` if there is another packet.
    #[inline]
    pub fn decode_plain(bytes: &[u8]) -> Option<Ack<'static>> {
        let [first, 2, id @ ..] = *bytes.first_chunk::<4>()? else { return None };
        let kind = AckKind::from_packet_type(first >> 4).filter(|kind| kind.first_byte() == first)?;
        let packet_id = u16::from_be_bytes(id);
        (packet_id != 0).then(|| Ack::new(kind, packet_id, Reason::Success))
    }

    /// Creates an acknowledgement without properties.
    pub fn new(kind: AckKind, packet_id: u16, reason: Reason) -> Ack<'static> {
        Ack { kind, packet_id, reason, properties: Properties::NONE }
    }

    #[inline]
    pub(super) fn decode(kind: AckKind, version: Version, body: &'a [u8]) -> Result<Ack<'a>, Reason> {
        let mut reader = Reader::new(body);
        let packet_id = reader.packet_id()?;
        let mut ack = Ack::new(kind, packet_id, Reason::Success);
        if reader.is_empty() {
            return Ok(ack);
        }
        if version.is_v5() {
            ack.reason = Reason::read(reader.u8()?, kind.packet_flag())?;
            if !reader.is_empty() {
                ack.properties = Properties::read(&mut reader, kind.packet_flag())?;
            }
        }
        if reader.is_empty() { Ok(ack) } else { Err(Reason::MalformedPacket) }
    }

    /// Appends the encoded packet in its shortest form. The reason code is omitted if it is success and there are no
    /// properties.
    #[inline]
    pub fn encode(&self, version: Version, out: &mut Vec<u8>) {
        if !version.is_v5() || (self.reason == Reason::Success && self.properties.is_empty()) {
            let [high, low] = self.packet_id.to_be_bytes();
            out.extend_from_slice(&[self.kind.first_byte(), 2, high, low]);
            return;
        }
        self.encode_with_reason(out);
    }

    fn encode_with_reason(&self, out: &mut Vec<u8>) {
        put_packet(self.kind.first_byte(), out, |out| {
            out.put_u16(self.packet_id);
            out.put_u8(self.reason.code());
            if !self.properties.is_empty() {
                self.properties.write(out);
            }
        });
    }
}

impl AckKind {
    /// Returns the kind for a packet type, or `None` if it is not an acknowledgement.
    pub(super) fn from_packet_type(packet: u8) -> Option<AckKind> {
        match packet {
            kind::PUBACK => Some(AckKind::Puback),
            kind::PUBREC => Some(AckKind::Pubrec),
            kind::PUBREL => Some(AckKind::Pubrel),
            kind::PUBCOMP => Some(AckKind::Pubcomp),
            _ => None,
        }
    }

    fn first_byte(self) -> u8 {
        match self {
            AckKind::Puback => kind::PUBACK << 4,
            AckKind::Pubrec => kind::PUBREC << 4,
            AckKind::Pubrel => kind::PUBREL << 4 | 2,
            AckKind::Pubcomp => kind::PUBCOMP << 4,
        }
    }

    /// Returns the bit flag of this packet type in the module [`on`].
    pub(crate) fn packet_flag(self) -> u16 {
        match self {
            AckKind::Puback => on::PUBACK,
            AckKind::Pubrec => on::PUBREC,
            AckKind::Pubrel => on::PUBREL,
            AckKind::Pubcomp => on::PUBCOMP,
        }
    }
}
