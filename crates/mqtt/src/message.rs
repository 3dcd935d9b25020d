//! Application messages. [`MessageRef`] borrows the parts of a message. [`Message`] is one reference-counted buffer. Its
//! encoding is the same in queues, in the retained store, between nodes and on disk:
//!
//! ```text
//! offset  size
//! 0       1     bits 0–1: QoS, bit 2: retain, bit 3: has an expiry, bit 4: has properties, bits 5–7: layout, always 1
//! 1       6     time of creation, milliseconds since 1970
//! 7       2     length of the topic
//! 9       2     length of the publisher's client id
//! 11      4     expiry in seconds after creation; only if bit 3 is set
//!         4     length of the properties; only if bit 4 is set
//!               topic, publisher, properties, payload
//! ```
//!
//! Numbers are big-endian. Properties have the encoding of MQTT 5.0. Only those that a PUBLISH forwards are included:
//! payload format, content type, response topic, correlation data and user properties.

use std::sync::Arc;

use crate::codec::property::on;
use crate::codec::utf8;
use crate::codec::{Properties, Property};
use crate::topic;
use crate::{Epoch, QoS};

/// Minimum size at which a message is read straight into its own buffer. For a smaller message, a copy is cheaper than a
/// separate read.
pub const IN_PLACE_BYTES_MIN: usize = 32 << 10;

const LAYOUT: u8 = 1 << 5;
const LAYOUT_BITS: u8 = 7 << 5;
const HAS_EXPIRY: u8 = 1 << 3;
const HAS_PROPERTIES: u8 = 1 << 4;
/// Size of the fixed part of the header, and size of each optional field after it.
const HEADER_BYTES: usize = 11;
const OPTIONAL_BYTES: usize = 4;
/// The largest timestamp that fits in six bytes. It is in the year 10889.
const CREATED_MAX: u64 = (1 << 48) - 1;

/// An application message that borrows its parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageRef<'a> {
    /// A valid topic name of at most 65,535 bytes.
    pub topic: &'a str,
    /// The payload, which may be any bytes.
    pub payload: &'a [u8],
    /// Encoded properties that a PUBLISH forwards to subscribers; no others.
    pub properties: Properties<'a>,
    /// QoS of the publisher.
    pub qos: QoS,
    /// Retain flag of the publisher. Always set for a retained message that is sent to a new subscriber.
    pub retain: bool,
    /// Time at which this cluster received the message.
    pub created: Epoch,
    /// Lifetime in seconds, starting at `created`.
    pub expiry: Option<u32>,
    /// Client id of the publisher, at most 65,535 bytes; empty for messages of the node itself. It is not checked for valid
    /// UTF-8. A feature may append U+0000 and a suffix of its own, which no client can forge.
    pub publisher: &'a [u8],
}

impl<'a> MessageRef<'a> {
    /// Returns the client id of the publisher, without the suffix that a feature may have appended.
    pub fn publisher_id(&self) -> &'a [u8] {
        self.publisher.split(|byte| *byte == 0).next().unwrap_or_default()
    }

    /// Returns the remaining lifetime in seconds: `Some(0)` if the message has expired, `None` if it never expires.
    pub fn seconds_left(&self, epoch: Epoch) -> Option<u32> {
        let expiry = self.expiry?;
        let passed = epoch.0.saturating_sub(self.created.0) / 1000;
        Some(u64::from(expiry).saturating_sub(passed) as u32)
    }

    /// Returns whether the message has expired.
    pub fn is_expired(&self, epoch: Epoch) -> bool {
        self.expiry.is_some_and(|seconds| {
            // A message with an expiry of 0 is still delivered if it can be sent immediately.
            let passed = epoch.0.saturating_sub(self.created.0);
            passed > 0 && passed >= u64::from(seconds) * 1000
        })
    }

    /// Returns the size of the canonical encoding in bytes.
    pub fn encoded_bytes(&self) -> usize {
        header_bytes(self.flags()) + self.parts().iter().map(|part| part.len()).sum::<usize>()
    }

    /// Appends the canonical encoding.
    pub fn encode(&self, out: &mut Vec<u8>) {
        self.encode_head(out);
        out.extend_from_slice(self.payload);
    }

    /// Appends the canonical encoding without the payload, which is its last part.
    pub fn encode_head(&self, out: &mut Vec<u8>) {
        let [topic, publisher, properties, payload] = self.parts();
        out.reserve(
            HEADER_BYTES + 2 * OPTIONAL_BYTES + topic.len() + publisher.len() + properties.len() + payload.len(),
        );
        // A copy of constant length compiles to no `memcpy` call.
        out.extend_from_slice(&self.fixed_head());
        if self.expiry.is_some() || !properties.is_empty() {
            let (head, length) = self.head();
            out.extend_from_slice(&head[HEADER_BYTES..length]);
        }
        out.extend_from_slice(topic);
        out.extend_from_slice(publisher);
        if !properties.is_empty() {
            out.extend_from_slice(properties);
        }
    }

    /// Copies the message into a buffer of its own.
    pub fn to_message(&self) -> Message {
        // Allocate once, with the exact size, and copy the parts in.
        let mut buffer: Arc<[u8]> = std::iter::repeat_n(0, self.encoded_bytes()).collect();
        let mut rest = Arc::get_mut(&mut buffer).expect("the new buffer has no other reference");
        let (head, length) = self.head();
        for part in [&head[..length]].into_iter().chain(self.parts()) {
            let (place, after) = rest.split_at_mut(part.len());
            place.copy_from_slice(part);
            rest = after;
        }
        Message(buffer)
    }

    /// Like [`MessageRef::to_message`], but encodes into `scratch` first, which is faster for small messages.
    ///
    /// `head_len` is the number of bytes in `scratch` that are still valid from a message that differs only in its
    /// payload. It is 0 if there was none, and is set for the next call.
    pub(crate) fn message_via_scratch(&self, scratch: &mut Vec<u8>, head_len: &mut usize) -> Message {
        if *head_len == 0 {
            scratch.clear();
            self.encode_head(scratch);
            *head_len = scratch.len();
        }
        scratch.truncate(*head_len);
        scratch.extend_from_slice(self.payload);
        Message(scratch.as_slice().into())
    }

    fn flags(&self) -> u8 {
        let expiry = if self.expiry.is_some() { HAS_EXPIRY } else { 0 };
        let properties = if self.properties.raw().is_empty() { 0 } else { HAS_PROPERTIES };
        LAYOUT | self.qos as u8 | u8::from(self.retain) << 2 | expiry | properties
    }

    #[inline(always)]
    fn fixed_head(&self) -> [u8; HEADER_BYTES] {
        let mut head = [0; HEADER_BYTES];
        head[0] = self.flags();
        head[1..7].copy_from_slice(&self.created.0.min(CREATED_MAX).to_be_bytes()[2..]);
        head[7..9].copy_from_slice(&(truncated(self.topic).len() as u16).to_be_bytes());
        head[9..11].copy_from_slice(&(self.publisher_bytes().len() as u16).to_be_bytes());
        head
    }

    /// Returns the header with its optional fields in an array, and its length.
    fn head(&self) -> ([u8; HEADER_BYTES + 2 * OPTIONAL_BYTES], usize) {
        let mut head = [0; HEADER_BYTES + 2 * OPTIONAL_BYTES];
        head[..HEADER_BYTES].copy_from_slice(&self.fixed_head());
        let mut length = HEADER_BYTES;
        if let Some(expiry) = self.expiry {
            head[length..length + OPTIONAL_BYTES].copy_from_slice(&expiry.to_be_bytes());
            length += OPTIONAL_BYTES;
        }
        let properties = self.properties.raw().len() as u32;
        if properties > 0 {
            head[length..length + OPTIONAL_BYTES].copy_from_slice(&properties.to_be_bytes());
            length += OPTIONAL_BYTES;
        }
        (head, length)
    }

    fn parts(&self) -> [&[u8]; 4] {
        [truncated(self.topic).as_bytes(), self.publisher_bytes(), self.properties.raw(), self.payload]
    }

    fn publisher_bytes(&self) -> &[u8] {
        &self.publisher[..self.publisher.len().min(usize::from(u16::MAX))]
    }
}

/// An error: the bytes are not a valid message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidMessage;

/// A message in its canonical encoding, validated and borrowed.
#[derive(Clone, Copy, Debug)]
pub struct EncodedMessage<'a> {
    bytes: &'a [u8],
    message: MessageRef<'a>,
}

impl<'a> EncodedMessage<'a> {
    /// Validates bytes that may come from the network.
    pub fn check(bytes: &'a [u8]) -> Result<EncodedMessage<'a>, InvalidMessage> {
        let message = parse(bytes).ok_or(InvalidMessage)?;
        let properties = message.properties;
        if !properties.is_empty() {
            let properties = Properties::check(properties.raw(), on::PUBLISH).map_err(|_| InvalidMessage)?;
            if !properties.iter().all(|p| is_forwarded(&p)) {
                return Err(InvalidMessage);
            }
        }
        if topic::valid_name(message.topic, None) { Ok(EncodedMessage { bytes, message }) } else { Err(InvalidMessage) }
    }

    /// Returns the parts of the message.
    pub fn message(&self) -> &MessageRef<'a> {
        &self.message
    }

    /// Copies the message into a buffer of its own.
    pub fn to_message(&self) -> Message {
        Message(self.bytes.into())
    }

    /// Copies an encoded message if it differs from `self` at most in its payload. Such a message needs no further
    /// validation.
    pub fn with_other_payload(&self, bytes: &[u8]) -> Option<Message> {
        let head = &self.bytes[..self.bytes.len() - self.message.payload.len()];
        bytes.starts_with(head).then(|| Message(bytes.into()))
    }
}

/// Validates a message in its canonical encoding and returns its parts.
pub fn decode(bytes: &[u8]) -> Result<MessageRef<'_>, InvalidMessage> {
    EncodedMessage::check(bytes).map(|encoded| encoded.message)
}

#[inline(always)]
fn parse(bytes: &[u8]) -> Option<MessageRef<'_>> {
    let (head, mut rest) = bytes.split_first_chunk::<HEADER_BYTES>()?;
    let flags = head[0];
    if flags & LAYOUT_BITS != LAYOUT {
        return None;
    }
    let mut extra = |bit| {
        if flags & bit == 0 {
            return Some(None);
        }
        let (number, after) = rest.split_first_chunk::<OPTIONAL_BYTES>()?;
        rest = after;
        Some(Some(u32::from_be_bytes(*number)))
    };
    let (expiry, properties) = (extra(HAS_EXPIRY)?, extra(HAS_PROPERTIES)?);
    // Reject a property list of length 0: each message must have exactly one encoding, which omits an empty list.
    if properties == Some(0) {
        return None;
    }
    let (topic, rest) = rest.split_at_checked(u16_at(head, 7))?;
    let (publisher, rest) = rest.split_at_checked(u16_at(head, 9))?;
    let (properties, payload) = rest.split_at_checked(properties.unwrap_or(0) as usize)?;
    let created = [0, 0, head[1], head[2], head[3], head[4], head[5], head[6]];
    Some(MessageRef {
        topic: utf8(topic)?,
        publisher,
        properties: Properties::from_trusted_bytes(properties),
        payload,
        qos: QoS::from_bits(flags & 3)?,
        retain: flags & 4 != 0,
        created: Epoch(u64::from_be_bytes(created)),
        expiry,
    })
}

/// Returns the size of a header with these flags.
fn header_bytes(flags: u8) -> usize {
    HEADER_BYTES + (flags & (HAS_EXPIRY | HAS_PROPERTIES)).count_ones() as usize * OPTIONAL_BYTES
}

/// Reads a two byte length from the header.
fn u16_at(header: &[u8], at: usize) -> usize {
    usize::from(u16::from_be_bytes([header[at], header[at + 1]]))
}

/// Cuts a text to at most 65,535 bytes. Topics from a packet are never longer, but a mountpoint can make them longer.
/// Such a message cannot be delivered, but it must not corrupt the encoding.
fn truncated(text: &str) -> &str {
    &text[..text.floor_char_boundary(usize::from(u16::MAX))]
}

/// Returns whether a PUBLISH forwards this property to subscribers unchanged (§3.3.2.3).
pub fn is_forwarded(property: &Property<'_>) -> bool {
    matches!(
        property,
        Property::PayloadFormat(_)
            | Property::ContentType(_)
            | Property::ResponseTopic(_)
            | Property::CorrelationData(_)
            | Property::User(_)
    )
}

/// An application message in a reference-counted buffer. Cloning it copies no bytes.
#[derive(Clone, PartialEq, Eq)]
pub struct Message(Arc<[u8]>);

impl Message {
    /// Validates the canonical encoding and copies it.
    pub fn from_bytes(bytes: &[u8]) -> Result<Message, InvalidMessage> {
        EncodedMessage::check(bytes).map(|encoded| encoded.to_message())
    }

    /// Validates the canonical encoding, and copies nothing.
    pub fn from_buffer(buffer: Arc<[u8]>) -> Result<Message, InvalidMessage> {
        EncodedMessage::check(&buffer)?;
        Ok(Message(buffer))
    }

    /// Returns whether `view` is this message and borrows its payload.
    pub fn is_buffer_of(&self, view: &MessageRef<'_>) -> bool {
        std::ptr::eq(self.payload(), view.payload)
            && MessageRef { payload: &[], ..self.view() } == MessageRef { payload: &[], ..*view }
    }

    /// Returns the canonical encoding.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// Returns the number of references to the buffer.
    pub fn reference_count(&self) -> usize {
        Arc::strong_count(&self.0)
    }

    /// Returns the parts of the message.
    pub fn view(&self) -> MessageRef<'_> {
        parse(&self.0).expect("a Message always contains a valid encoding")
    }

    /// Returns the topic as bytes. Faster than [`Message::view`], which checks that texts are valid UTF-8.
    #[inline]
    pub fn topic_bytes(&self) -> &[u8] {
        let at = header_bytes(self.0[0]);
        &self.0[at..at + u16_at(&self.0, 7)]
    }

    /// Returns the payload. Faster than [`Message::view`], which checks that texts are valid UTF-8.
    pub fn payload(&self) -> &[u8] {
        let parts = header_bytes(self.0[0]);
        let properties = match self.0[0] & HAS_PROPERTIES {
            0 => 0,
            _ => u32::from_be_bytes(self.0[parts - OPTIONAL_BYTES..parts].try_into().expect("four bytes")) as usize,
        };
        &self.0[parts + u16_at(&self.0, 7) + u16_at(&self.0, 9) + properties..]
    }
}

impl AsRef<[u8]> for Message {
    fn as_ref(&self) -> &[u8] {
        self.as_bytes()
    }
}

impl std::fmt::Debug for Message {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let view = self.view();
        write!(f, "Message({} {:?} {} bytes)", view.topic, view.qos, view.payload.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> MessageRef<'static> {
        MessageRef {
            topic: "a/b",
            payload: b"payload",
            properties: Properties::from_trusted_bytes(&[1, 1, 38, 0, 1, b'k', 0, 1, b'v']),
            qos: QoS::AtLeastOnce,
            retain: true,
            created: Epoch(1_700_000_000_123),
            expiry: Some(60),
            publisher: b"client",
        }
    }

    #[test]
    fn a_message_is_unchanged_after_encoding_and_decoding() {
        let message = sample().to_message();
        assert_eq!(message.view(), sample());
        assert_eq!(decode(message.as_bytes()), Ok(sample()));
        assert_eq!(message.as_bytes().len(), sample().encoded_bytes());
        assert_eq!((message.topic_bytes(), message.payload()), (&b"a/b"[..], &b"payload"[..]));
    }

    #[test]
    fn absent_fields_take_no_bytes() {
        for (expiry, properties, head) in [(None, 0, 11), (Some(60), 0, 15), (None, 9, 15), (Some(0), 9, 19)] {
            let properties = Properties::from_trusted_bytes(&sample().properties.raw()[..properties]);
            let message = MessageRef { expiry, properties, ..sample() };
            let parts = "a/b".len() + "client".len() + properties.raw().len() + "payload".len();
            assert_eq!(message.encoded_bytes(), head + parts);
            let kept = message.to_message();
            assert_eq!((kept.view(), kept.payload()), (message, &b"payload"[..]));
            assert_eq!(kept.as_bytes().len(), head + parts);
        }
    }

    #[test]
    fn truncated_messages_are_refused_and_changed_ones_never_panic() {
        let bytes = sample().to_message().as_bytes().to_vec();
        for cut in 0..bytes.len() - sample().payload.len() {
            assert_eq!(decode(&bytes[..cut]), Err(InvalidMessage), "cut at {cut}");
        }
        for position in 0..bytes.len() {
            for value in [0, 1, 0x7F, 0x80, 0xFF] {
                let mut changed = bytes.clone();
                changed[position] = value;
                let _ = decode(&changed);
            }
        }
    }

    #[test]
    fn a_topic_that_is_too_long_is_cut_at_a_character_boundary() {
        let topic = "é".repeat(40_000);
        let message = MessageRef { topic: &topic, ..sample() }.to_message();
        assert_eq!(message.view(), MessageRef { topic: &topic[..65_534], ..sample() });
        assert_eq!(message.payload(), b"payload");
    }

    #[test]
    fn the_lifetime_starts_at_creation() {
        let message = sample();
        assert_eq!(message.seconds_left(Epoch(message.created.0 + 10_500)), Some(50));
        assert!(!message.is_expired(Epoch(message.created.0 + 59_999)));
        assert!(message.is_expired(Epoch(message.created.0 + 60_000)));
    }
}
