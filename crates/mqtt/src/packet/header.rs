//! The fixed header of a packet: its type and its remaining length.

use crate::codec::Writer;

/// Packet types (§2.1.2).
pub mod kind {
    /// CONNECT.
    pub const CONNECT: u8 = 1;
    /// CONNACK.
    pub const CONNACK: u8 = 2;
    /// PUBLISH.
    pub const PUBLISH: u8 = 3;
    /// PUBACK.
    pub const PUBACK: u8 = 4;
    /// PUBREC.
    pub const PUBREC: u8 = 5;
    /// PUBREL.
    pub const PUBREL: u8 = 6;
    /// PUBCOMP.
    pub const PUBCOMP: u8 = 7;
    /// SUBSCRIBE.
    pub const SUBSCRIBE: u8 = 8;
    /// SUBACK.
    pub const SUBACK: u8 = 9;
    /// UNSUBSCRIBE.
    pub const UNSUBSCRIBE: u8 = 10;
    /// UNSUBACK.
    pub const UNSUBACK: u8 = 11;
    /// PINGREQ.
    pub const PINGREQ: u8 = 12;
    /// PINGRESP.
    pub const PINGRESP: u8 = 13;
    /// DISCONNECT.
    pub const DISCONNECT: u8 = 14;
    /// AUTH.
    pub const AUTH: u8 = 15;
}

/// Appends a packet that starts with the byte `first`. `write` appends the body, whose length is not known in advance.
pub(crate) fn put_packet(first: u8, out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.push(first);
    out.push(0);
    write(out);
    let length = out.len() - start - 2;
    if let (0..=0x7F, Some(place)) = (length, out.get_mut(start + 1)) {
        *place = length as u8;
        return;
    }
    // The length takes one byte in most control packets. For longer packets, move the body to free space for more bytes.
    let mut varint = Vec::with_capacity(4);
    varint.put_varint(length);
    out.splice(start + 1..start + 2, varint);
}
