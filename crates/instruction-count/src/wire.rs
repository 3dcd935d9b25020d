//! A small MQTT codec for clients of version 3.1, 3.1.1 and 5.0. It shares no code with the broker, because an error in both
//! directions would go unnoticed.

/// The protocol version, by its number on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Version {
    /// MQTT 3.1
    V3 = 3,
    /// MQTT 3.1.1
    V4 = 4,
    /// MQTT 5.0
    V5 = 5,
}

/// Options of a CONNECT.
#[derive(Clone, Debug)]
pub struct Connect<'a> {
    /// The protocol version.
    pub version: Version,
    /// The client id.
    pub client_id: &'a str,
    /// Clean session or clean start.
    pub clean: bool,
    /// Keep alive in seconds.
    pub keep_alive: u16,
    /// The user name.
    pub username: Option<&'a str>,
    /// The password.
    pub password: Option<&'a str>,
    /// Session expiry in seconds; only sent with version 5.
    pub session_expiry: u32,
    /// The will.
    pub will: Option<Will<'a>>,
}

impl<'a> Connect<'a> {
    /// Returns the options of a clean session without a keep alive, a login or a will.
    pub fn new(version: Version, client_id: &'a str) -> Connect<'a> {
        Connect {
            version,
            client_id,
            clean: true,
            keep_alive: 0,
            username: None,
            password: None,
            session_expiry: 0,
            will: None,
        }
    }
}

/// The will of a CONNECT.
#[derive(Clone, Copy, Debug)]
pub struct Will<'a> {
    /// The topic.
    pub topic: &'a str,
    /// The payload.
    pub payload: &'a [u8],
    /// QoS 0, 1 or 2.
    pub qos: u8,
    /// Will delay in seconds; only sent with version 5.
    pub delay: u32,
    /// The retain flag.
    pub retain: bool,
}

/// A packet from the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Packet<'a> {
    /// The answer to CONNECT.
    ConnAck {
        /// The broker has a session of the client.
        session_present: bool,
        /// Return code or reason code; 0 is success.
        reason: u8,
    },
    /// An application message.
    Publish {
        /// QoS 0, 1 or 2.
        qos: u8,
        /// The packet id; 0 with QoS 0.
        id: u16,
        /// The retain flag.
        retain: bool,
        /// The message may have been sent before.
        dup: bool,
        /// The topic.
        topic: &'a [u8],
        /// The payload.
        payload: &'a [u8],
    },
    /// PUBACK, PUBREC, PUBREL or PUBCOMP.
    Ack {
        /// The packet type.
        kind: Ack,
        /// The packet id.
        id: u16,
        /// Reason code; 0x80 and above are refusals.
        reason: u8,
    },
    /// The answer to SUBSCRIBE.
    SubAck {
        /// The packet id.
        id: u16,
        /// A reason code for each filter.
        reasons: &'a [u8],
    },
    /// The answer to UNSUBSCRIBE.
    UnsubAck {
        /// A reason code for each filter; none before version 5.
        reasons: &'a [u8],
    },
    /// The answer to PINGREQ.
    PingResp,
    /// The broker closes the connection (version 5).
    Disconnect {
        /// The reason code.
        reason: u8,
    },
    /// AUTH, which this client does not use.
    Other,
}

/// The acknowledgements of messages, by their first byte.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Ack {
    /// The only one of QoS 1.
    PubAck = 0x40,
    /// The first of QoS 2.
    PubRec = 0x50,
    /// The second of QoS 2, from the sender.
    PubRel = 0x62,
    /// The last of QoS 2.
    PubComp = 0x70,
}

/// The bytes are not MQTT.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed;

fn remaining_length(out: &mut Vec<u8>, mut n: usize) {
    loop {
        let low = (n & 0x7f) as u8;
        n >>= 7;
        out.push(if n > 0 { low | 0x80 } else { low });
        if n == 0 {
            return;
        }
    }
}

fn text(out: &mut Vec<u8>, bytes: &[u8]) {
    let length = u16::try_from(bytes.len()).unwrap_or(u16::MAX);
    out.extend_from_slice(&length.to_be_bytes());
    out.extend_from_slice(&bytes[..usize::from(length)]);
}

/// Appends a CONNECT.
pub fn connect(out: &mut Vec<u8>, options: &Connect<'_>) {
    let mut body = Vec::with_capacity(64);
    text(&mut body, if options.version == Version::V3 { b"MQIsdp" } else { b"MQTT" });
    body.push(options.version as u8);
    let flags = u8::from(options.username.is_some()) << 7
        | u8::from(options.password.is_some()) << 6
        | options.will.map_or(0, |will| u8::from(will.retain) << 5 | will.qos << 3 | 4)
        | u8::from(options.clean) << 1;
    body.push(flags);
    body.extend_from_slice(&options.keep_alive.to_be_bytes());
    if options.version == Version::V5 {
        if options.session_expiry > 0 {
            body.push(5);
            body.push(0x11);
            body.extend_from_slice(&options.session_expiry.to_be_bytes());
        } else {
            body.push(0);
        }
    }
    text(&mut body, options.client_id.as_bytes());
    if let Some(will) = options.will {
        if options.version == Version::V5 {
            body.extend_from_slice(&[5, 0x18]);
            body.extend_from_slice(&will.delay.to_be_bytes());
        }
        text(&mut body, will.topic.as_bytes());
        text(&mut body, will.payload);
    }
    for part in [options.username, options.password].into_iter().flatten() {
        text(&mut body, part.as_bytes());
    }
    out.push(0x10);
    remaining_length(out, body.len());
    out.extend_from_slice(&body);
}

/// Appends a SUBSCRIBE for all filters at one QoS.
pub fn subscribe(out: &mut Vec<u8>, version: Version, id: u16, filters: &[&str], qos: u8) {
    let properties = usize::from(version == Version::V5);
    let length = 2 + properties + filters.iter().map(|f| f.len() + 3).sum::<usize>();
    out.push(0x82);
    remaining_length(out, length);
    out.extend_from_slice(&id.to_be_bytes());
    if version == Version::V5 {
        out.push(0);
    }
    for filter in filters {
        text(out, filter.as_bytes());
        out.push(qos);
    }
}

/// Appends an UNSUBSCRIBE.
pub fn unsubscribe(out: &mut Vec<u8>, version: Version, id: u16, filter: &str) {
    let properties: &[u8] = if version == Version::V5 { &[0] } else { &[] };
    out.push(0xa2);
    remaining_length(out, 4 + properties.len() + filter.len());
    out.extend_from_slice(&id.to_be_bytes());
    out.extend_from_slice(properties);
    text(out, filter.as_bytes());
}

/// Appends an acknowledgement in the short template, which is the same in all versions.
pub fn ack(out: &mut Vec<u8>, kind: Ack, id: u16) {
    let [high, low] = id.to_be_bytes();
    out.extend_from_slice(&[kind as u8, 2, high, low]);
}

/// Appends a PINGREQ.
pub fn ping(out: &mut Vec<u8>) {
    out.extend_from_slice(&[0xc0, 0]);
}

/// Appends a DISCONNECT.
pub fn disconnect(out: &mut Vec<u8>) {
    out.extend_from_slice(&[0xe0, 0]);
}

/// An encoded PUBLISH that serves as a template. Each message is a copy with its own packet id and payload header.
#[derive(Clone, Debug)]
pub struct PublishTemplate {
    bytes: Vec<u8>,
    id_at: Option<usize>,
    payload_at: usize,
}

impl PublishTemplate {
    /// Encodes a message to `topic` with `payload`.
    pub fn new(version: Version, topic: &str, qos: u8, retain: bool, payload: &[u8]) -> PublishTemplate {
        let mut bytes = Vec::with_capacity(topic.len() + payload.len() + 12);
        let properties = usize::from(version == Version::V5);
        let id_bytes = if qos > 0 { 2 } else { 0 };
        bytes.push(0x30 | qos << 1 | u8::from(retain));
        remaining_length(&mut bytes, 2 + topic.len() + id_bytes + properties + payload.len());
        text(&mut bytes, topic.as_bytes());
        let id_at = (qos > 0).then_some(bytes.len());
        bytes.extend_from_slice(&[0, 0][..id_bytes]);
        if version == Version::V5 {
            bytes.push(0);
        }
        let payload_at = bytes.len();
        bytes.extend_from_slice(payload);
        PublishTemplate { bytes, id_at, payload_at }
    }

    /// Gives the template another packet id, and returns its payload for changes.
    pub fn renumber(&mut self, id: u16) -> &mut [u8] {
        if let Some(at) = self.id_at {
            self.bytes[at..at + 2].copy_from_slice(&id.to_be_bytes());
        }
        &mut self.bytes[self.payload_at..]
    }

    /// The whole packet.
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Appends a message, and returns its payload for changes.
    pub fn write<'o>(&self, out: &'o mut Vec<u8>, id: u16) -> &'o mut [u8] {
        let start = out.len();
        out.extend_from_slice(&self.bytes);
        if let Some(at) = self.id_at {
            out[start + at..start + at + 2].copy_from_slice(&id.to_be_bytes());
        }
        &mut out[start + self.payload_at..]
    }
}

/// Returns the lengths of the fixed header and of the packet, or `None` if the header is incomplete.
pub fn lengths(bytes: &[u8]) -> Option<(usize, usize)> {
    let mut length = 0;
    for (at, byte) in bytes.iter().skip(1).take(4).enumerate() {
        length |= usize::from(byte & 0x7f) << (7 * at);
        if byte & 0x80 == 0 {
            return Some((at + 2, at + 2 + length));
        }
    }
    None
}

/// Decodes the first packet of `bytes`, and returns it with its length. Returns `None` if it is incomplete.
pub fn split(bytes: &[u8], version: Version) -> Result<Option<(Packet<'_>, usize)>, Malformed> {
    let Some((header, total)) = lengths(bytes) else {
        // The remaining length has at most four bytes.
        return if bytes.len() > 4 { Err(Malformed) } else { Ok(None) };
    };
    let Some(body) = bytes.get(header..total) else { return Ok(None) };
    Ok(Some((parse(bytes[0], body, version).ok_or(Malformed)?, total)))
}

fn number(body: &[u8], at: usize) -> Option<u16> {
    Some(u16::from_be_bytes([*body.get(at)?, *body.get(at + 1)?]))
}

/// Returns the end of the properties that begin at `at`.
fn skip_properties(body: &[u8], at: usize, version: Version) -> Option<usize> {
    if version != Version::V5 {
        return Some(at);
    }
    let mut length = 0usize;
    for shift in 0..4 {
        let byte = *body.get(at + shift)?;
        length |= usize::from(byte & 0x7f) << (7 * shift);
        if byte & 0x80 == 0 {
            let end = at + shift + 1 + length;
            return (end <= body.len()).then_some(end);
        }
    }
    None
}

fn parse(first: u8, body: &[u8], version: Version) -> Option<Packet<'_>> {
    let acknowledge =
        |kind| Some(Packet::Ack { kind, id: number(body, 0)?, reason: body.get(2).copied().unwrap_or(0) });
    match first >> 4 {
        2 => Some(Packet::ConnAck { session_present: *body.first()? & 1 == 1, reason: *body.get(1)? }),
        3 => {
            let qos = first >> 1 & 3;
            let topic_end = 2 + usize::from(number(body, 0)?);
            let topic = body.get(2..topic_end)?;
            let (id, at) = if qos > 0 { (number(body, topic_end)?, topic_end + 2) } else { (0, topic_end) };
            let payload = body.get(skip_properties(body, at, version)?..)?;
            let (retain, dup) = (first & 1 == 1, first & 8 == 8);
            (qos < 3).then_some(Packet::Publish { qos, id, retain, dup, topic, payload })
        }
        4 => acknowledge(Ack::PubAck),
        5 => acknowledge(Ack::PubRec),
        6 => acknowledge(Ack::PubRel),
        7 => acknowledge(Ack::PubComp),
        9 => Some(Packet::SubAck { id: number(body, 0)?, reasons: body.get(skip_properties(body, 2, version)?..)? }),
        11 => Some(Packet::UnsubAck { reasons: body.get(skip_properties(body, 2, version)?..)? }),
        13 => Some(Packet::PingResp),
        14 => Some(Packet::Disconnect { reason: body.first().copied().unwrap_or(0) }),
        15 => Some(Packet::Other),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connect_is_encoded_as_specified_in_each_version() {
        let mut out = vec![];
        let mut options = Connect {
            version: Version::V4,
            client_id: "ab",
            clean: true,
            keep_alive: 300,
            username: Some("u"),
            password: None,
            session_expiry: 0,
            will: None,
        };
        connect(&mut out, &options);
        assert_eq!(out, b"\x10\x11\x00\x04MQTT\x04\x82\x01\x2c\x00\x02ab\x00\x01u");
        out.clear();
        options.version = Version::V5;
        options.session_expiry = 7;
        options.username = None;
        connect(&mut out, &options);
        assert_eq!(out, b"\x10\x14\x00\x04MQTT\x05\x02\x01\x2c\x05\x11\x00\x00\x00\x07\x00\x02ab");
        out.clear();
        options.version = Version::V3;
        connect(&mut out, &options);
        assert_eq!(out, b"\x10\x10\x00\x06MQIsdp\x03\x02\x01\x2c\x00\x02ab");
    }

    #[test]
    fn a_publish_template_can_be_decoded_in_each_version_and_qos() {
        for version in [Version::V3, Version::V4, Version::V5] {
            for qos in 0..3 {
                let template = PublishTemplate::new(version, "a/b", qos, false, &[0; 200]);
                let mut out = vec![];
                template.write(&mut out, 7)[0] = 9;
                let (packet, used) = split(&out, version).unwrap().unwrap();
                assert_eq!(used, out.len());
                let Packet::Publish { qos: got, id, topic, payload, .. } = packet else { panic!() };
                assert_eq!((got, id, topic), (qos, if qos > 0 { 7 } else { 0 }, &b"a/b"[..]));
                assert_eq!((payload.len(), payload[0]), (200, 9));
                for cut in 0..out.len() {
                    assert_eq!(split(&out[..cut], version), Ok(None));
                }
            }
        }
    }

    #[test]
    fn answers_of_a_broker_are_decoded() {
        let reads: [(&[u8], Version, Packet); 6] = [
            (b"\x20\x02\x01\x00", Version::V4, Packet::ConnAck { session_present: true, reason: 0 }),
            (b"\x20\x03\x00\x87\x00", Version::V5, Packet::ConnAck { session_present: false, reason: 0x87 }),
            (b"\x40\x02\x00\x07", Version::V5, Packet::Ack { kind: Ack::PubAck, id: 7, reason: 0 }),
            (b"\x50\x04\x00\x07\x97\x00", Version::V5, Packet::Ack { kind: Ack::PubRec, id: 7, reason: 0x97 }),
            (b"\x90\x05\x00\x01\x00\x01\x80", Version::V5, Packet::SubAck { id: 1, reasons: &[1, 0x80] }),
            (b"\xe0\x00", Version::V5, Packet::Disconnect { reason: 0 }),
        ];
        for (bytes, version, packet) in reads {
            assert_eq!(split(bytes, version), Ok(Some((packet, bytes.len()))));
        }
    }

    #[test]
    fn invalid_bytes_are_malformed() {
        assert_eq!(split(b"\x30\xff\xff\xff\xff\x01", Version::V4), Err(Malformed));
        assert_eq!(split(b"\x00\x00", Version::V4), Err(Malformed));
        assert_eq!(split(b"\x30\x03\x00\x09a", Version::V4), Err(Malformed));
    }
}
