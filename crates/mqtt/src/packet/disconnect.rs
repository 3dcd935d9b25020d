//! DISCONNECT (§3.14).

use super::header::{kind, put_packet};
use crate::codec::property::on;
use crate::codec::{Properties, Property, Reader, Writer};
use crate::reason::CLIENT_DISCONNECT;
use crate::{Reason, Version};

/// The last packet of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Disconnect<'a> {
    /// Reason code. Always success in MQTT 3.x.
    pub reason: Reason,
    /// Reason string, user properties, server reference, or a new session expiry from the client.
    pub properties: Properties<'a>,
}

impl<'a> Disconnect<'a> {
    pub(super) fn decode(version: Version, body: &'a [u8]) -> Result<Disconnect<'a>, Reason> {
        let mut reader = Reader::new(body);
        let mut packet = Disconnect { reason: Reason::Success, properties: Properties::NONE };
        if version.is_v5() && !reader.is_empty() {
            packet.reason = Reason::read(reader.u8()?, on::DISCONNECT | CLIENT_DISCONNECT)?;
            if !reader.is_empty() {
                packet.properties = Properties::read(&mut reader, on::DISCONNECT)?;
            }
        }
        if reader.is_empty() { Ok(packet) } else { Err(Reason::MalformedPacket) }
    }

    /// Returns the reason, or an error if a client may not send it.
    pub(crate) fn client_reason(&self) -> Result<Reason, Reason> {
        Reason::read(self.reason.code(), CLIENT_DISCONNECT)
    }

    /// Returns the new Session Expiry Interval in seconds, if the client changes it.
    pub fn session_expiry(&self) -> Option<u32> {
        self.properties.find(|p| if let Property::SessionExpiry(s) = p { Some(s) } else { None })
    }

    /// Appends the encoded packet.
    pub fn encode(&self, version: Version, out: &mut Vec<u8>) {
        put_packet(kind::DISCONNECT << 4, out, |out| {
            if version.is_v5() && (self.reason != Reason::Success || !self.properties.is_empty()) {
                out.put_u8(self.reason.code());
                if !self.properties.is_empty() {
                    self.properties.write(out);
                }
            }
        });
    }
}
