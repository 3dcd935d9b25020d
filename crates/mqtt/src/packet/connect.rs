//! CONNECT (§3.1).

use super::header::{kind, put_packet};
use crate::codec::property::on;
use crate::codec::{Properties, Property, Reader, Writer};
use crate::topic;
use crate::{QoS, Reason, Version};

/// The first packet of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Connect<'a> {
    /// Protocol version of the connection.
    pub version: Version,
    /// Clean Start. In 3.x it is called Clean Session.
    pub clean_start: bool,
    /// Keep-alive in seconds; 0: none.
    pub keep_alive: u16,
    /// Empty if the server should assign a client id.
    pub client_id: &'a str,
    /// User name for authentication.
    pub username: Option<&'a str>,
    /// Only 5.0 allows a password without a user name.
    pub password: Option<&'a [u8]>,
    /// Published when the connection ends otherwise than by DISCONNECT.
    pub will: Option<Will<'a>>,
    /// Properties with the client's limits and requests, such as Receive Maximum.
    pub properties: Properties<'a>,
    /// True if the client is a bridge of Mosquitto or EMQ X, which sets the top bit of the protocol level. In 3.x the
    /// server does not send a bridge the messages that it has published itself.
    pub bridge: bool,
}

/// A message that the server publishes when the connection ends without a normal DISCONNECT.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Will<'a> {
    /// Topic of the will. Decoding does not validate the topic.
    pub topic: &'a str,
    /// Payload of the will, at most 65,535 bytes.
    pub payload: &'a [u8],
    /// QoS of the published message.
    pub qos: QoS,
    /// Retain flag of the published message.
    pub retain: bool,
    /// Properties of the published message, and the will delay.
    pub properties: Properties<'a>,
}

/// Error for an invalid CONNECT: the reason code, and the protocol version in which to respond.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectError {
    /// Reason code for the CONNACK.
    pub reason: Reason,
    /// Protocol version of the client, or `None` if it could not be read. Without a version the connection is closed
    /// without a CONNACK.
    pub version: Option<Version>,
}

impl<'a> Connect<'a> {
    /// Decodes the body of a CONNECT.
    pub fn decode(body: &'a [u8]) -> Result<Connect<'a>, ConnectError> {
        let mut reader = Reader::new(body);
        let unknown = |reason| ConnectError { reason, version: None };
        let name = reader.binary().map_err(unknown)?;
        let level = reader.u8().map_err(unknown)?;
        let bridge = level & 0x80 != 0;
        let version = match (name, level & 0x7F) {
            (b"MQIsdp", 3) => Version::V31,
            (b"MQTT", 4) => Version::V311,
            (b"MQTT", 5) => Version::V5,
            // Answer in the format of 3.1.1 [MQTT-3.1.2-2]. That format is the shortest, so every client can read it.
            (b"MQTT", _) => {
                return Err(ConnectError { reason: Reason::UnsupportedProtocolVersion, version: Some(Version::V311) });
            }
            (b"MQIsdp", _) => {
                return Err(ConnectError { reason: Reason::UnsupportedProtocolVersion, version: Some(Version::V31) });
            }
            _ => return Err(unknown(Reason::UnsupportedProtocolVersion)),
        };
        Connect::decode_after_version(version, bridge, &mut reader)
            .map_err(|reason| ConnectError { reason, version: Some(version) })
    }

    /// Returns the client id of a CONNECT that is incomplete or malformed after the client id. Used in logs.
    pub fn claimed_client_id(body: &[u8]) -> Option<&str> {
        let mut reader = Reader::new(body);
        reader.binary().ok()?;
        let level = reader.u8().ok()?;
        // Skip the connect flags and the keep-alive.
        reader.take(3).ok()?;
        if level & 0x7F == Version::V5.level() {
            let properties = reader.varint().ok()?;
            reader.take(properties as usize).ok()?;
        }
        reader.string().ok()
    }

    fn decode_after_version(version: Version, bridge: bool, reader: &mut Reader<'a>) -> Result<Connect<'a>, Reason> {
        let flags = reader.u8()?;
        // The reserved flag must be 0 [MQTT-3.1.2-3]. 3.1 has no such rule.
        if flags & 1 != 0 && version != Version::V31 {
            return Err(Reason::MalformedPacket);
        }
        let has_will = flags & 0x04 != 0;
        // 3.1 ignores the flags for QoS and retain if there is no will.
        let will_flags = if has_will || version != Version::V31 { flags } else { 0 };
        let will_qos = QoS::from_bits(will_flags >> 3 & 3).ok_or(Reason::MalformedPacket)?;
        let will_retain = will_flags & 0x20 != 0;
        if !has_will && (will_qos != QoS::AtMostOnce || will_retain) {
            return Err(Reason::MalformedPacket);
        }
        let (has_username, has_password) = (flags & 0x80 != 0, flags & 0x40 != 0);
        // 3.1.1 does not allow a password without a user name [MQTT-3.1.2-22]; 5.0 does.
        if has_password && !has_username && !version.is_v5() {
            return Err(Reason::MalformedPacket);
        }
        let keep_alive = reader.u16()?;
        let properties = if version.is_v5() { Properties::read(reader, on::CONNECT)? } else { Properties::NONE };
        check_auth_properties(&properties)?;
        let client_id = reader.string()?;
        let will = if has_will {
            let properties = if version.is_v5() { Properties::read(reader, on::WILL)? } else { Properties::NONE };
            check_response_topic(&properties)?;
            let topic = reader.string()?;
            let payload = reader.binary()?;
            Some(Will { topic, payload, qos: will_qos, retain: will_retain, properties })
        } else {
            None
        };
        // In MQTT 3.1 a client may set the user name and password flags and still omit the fields. The packet length decides
        // whether they are present (§3.1 of 3.1).
        let is_present = |flag, rest: &Reader<'_>| flag && !(version == Version::V31 && rest.is_empty());
        let username = if is_present(has_username, reader) { Some(reader.string()?) } else { None };
        let password = if is_present(has_password, reader) { Some(reader.binary()?) } else { None };
        if !reader.is_empty() {
            return Err(Reason::MalformedPacket);
        }
        Ok(Connect {
            version,
            clean_start: flags & 0x02 != 0,
            keep_alive,
            client_id,
            username,
            password,
            will,
            properties,
            bridge,
        })
    }

    /// Returns the Session Expiry Interval in seconds, or `None` if it is absent, as always in 3.x.
    pub fn session_expiry(&self) -> Option<u32> {
        self.properties.find(|p| if let Property::SessionExpiry(s) = p { Some(s) } else { None })
    }

    /// Appends the encoded packet.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_packet(kind::CONNECT << 4, out, |out| {
            out.put_binary(self.version.name().as_bytes());
            out.put_u8(self.version.level() | if self.bridge { 0x80 } else { 0 });
            let will = self.will.as_ref();
            out.put_u8(
                u8::from(self.clean_start) << 1
                    | u8::from(will.is_some()) << 2
                    | will.map_or(0, |w| (w.qos as u8) << 3 | u8::from(w.retain) << 5)
                    | u8::from(self.password.is_some()) << 6
                    | u8::from(self.username.is_some()) << 7,
            );
            out.put_u16(self.keep_alive);
            if self.version.is_v5() {
                self.properties.write(out);
            }
            out.put_binary(self.client_id.as_bytes());
            if let Some(will) = will {
                if self.version.is_v5() {
                    will.properties.write(out);
                }
                out.put_binary(will.topic.as_bytes());
                out.put_binary(will.payload);
            }
            if let Some(username) = self.username {
                out.put_binary(username.as_bytes());
            }
            if let Some(password) = self.password {
                out.put_binary(password);
            }
        });
    }
}

/// A decoded CONNECT that outlives the read buffer.
pub struct OwnedConnect {
    version: Version,
    clean_start: bool,
    keep_alive: u16,
    client_id: Box<str>,
    username: Option<Box<str>>,
    password: Option<Box<[u8]>>,
    will: Option<OwnedWill>,
    properties: Box<[u8]>,
    bridge: bool,
}

struct OwnedWill {
    topic: Box<str>,
    payload: Box<[u8]>,
    qos: QoS,
    retain: bool,
    properties: Box<[u8]>,
}

impl OwnedConnect {
    /// Copies the fields of a packet.
    #[inline]
    pub fn new(connect: &Connect<'_>) -> OwnedConnect {
        let Connect { version, clean_start, keep_alive, bridge, .. } = *connect;
        let will = connect.will.map(|Will { topic, payload, qos, retain, properties }| {
            let (topic, payload, properties) = (topic.into(), payload.into(), properties.raw().into());
            OwnedWill { topic, payload, qos, retain, properties }
        });
        let (username, password) = (connect.username.map(Into::into), connect.password.map(Into::into));
        let (client_id, properties) = (connect.client_id.into(), connect.properties.raw().into());
        OwnedConnect { version, clean_start, keep_alive, client_id, username, password, will, properties, bridge }
    }

    /// Returns a [`Connect`] that borrows the stored fields, without decoding them again.
    #[inline]
    pub fn as_connect(&self) -> Connect<'_> {
        let OwnedConnect { version, clean_start, keep_alive, bridge, .. } = *self;
        let will = self.will.as_ref().map(|OwnedWill { topic, payload, qos, retain, properties }| {
            let properties = Properties::from_trusted_bytes(properties);
            Will { topic, payload, qos: *qos, retain: *retain, properties }
        });
        let (username, password) = (self.username.as_deref(), self.password.as_deref());
        let (client_id, properties) = (&*self.client_id, Properties::from_trusted_bytes(&self.properties));
        Connect { version, clean_start, keep_alive, client_id, username, password, will, properties, bridge }
    }
}

/// Checks that a response topic is a valid topic name [MQTT-3.3.2-14].
pub(super) fn check_response_topic(properties: &Properties<'_>) -> Result<(), Reason> {
    let valid = |p| !matches!(p, Property::ResponseTopic(name) if !topic::valid_name(name, None));
    if properties.iter().all(valid) { Ok(()) } else { Err(Reason::ProtocolError) }
}

/// Refuses authentication data without an authentication method (§3.1.2.11.10).
fn check_auth_properties(properties: &Properties<'_>) -> Result<(), Reason> {
    let has = |id| properties.iter().any(|p| p.id() == id);
    if has(22) && !has(21) { Err(Reason::ProtocolError) } else { Ok(()) }
}
