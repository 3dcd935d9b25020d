//! Reads the protocol's data types (§1.5 of MQTT 5.0) from a borrowed buffer. Nothing is copied, and every length is
//! checked against the size of the buffer.

use ascii::AsciiStr;

use crate::Reason;
use crate::topic::{contains_any, has_discouraged_characters, has_wildcard, is_plain_name};

/// Returns the text in these bytes; `None` if they are not UTF-8. Most texts are short and ASCII, where this is faster than the
/// standard library.
#[inline(always)]
pub fn utf8(bytes: &[u8]) -> Option<&str> {
    match AsciiStr::from_ascii(bytes) {
        Ok(text) => Some(text.as_str()),
        Err(_) => std::str::from_utf8(bytes).ok(),
    }
}

#[inline(never)]
fn check_unusual_name(text: &str) -> Result<(), Reason> {
    if has_discouraged_characters(text) {
        return Err(Reason::MalformedPacket);
    }
    if has_wildcard(text) { Err(Reason::TopicNameInvalid) } else { Ok(()) }
}

/// A cursor over the bytes of a packet.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    /// Starts at the first of these bytes.
    pub fn new(bytes: &'a [u8]) -> Reader<'a> {
        Reader { rest: bytes }
    }

    /// Returns the bytes that are not read yet.
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Returns whether all bytes are read.
    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// Reads `count` bytes.
    pub fn take(&mut self, count: usize) -> Result<&'a [u8], Reason> {
        let (taken, rest) = self.rest.split_at_checked(count).ok_or(Reason::MalformedPacket)?;
        self.rest = rest;
        Ok(taken)
    }

    /// Reads one byte.
    pub fn u8(&mut self) -> Result<u8, Reason> {
        let (&byte, rest) = self.rest.split_first().ok_or(Reason::MalformedPacket)?;
        self.rest = rest;
        Ok(byte)
    }

    /// Reads a two byte integer.
    pub fn u16(&mut self) -> Result<u16, Reason> {
        let (bytes, rest) = self.rest.split_first_chunk::<2>().ok_or(Reason::MalformedPacket)?;
        self.rest = rest;
        Ok(u16::from_be_bytes(*bytes))
    }

    /// Reads a four byte integer.
    pub fn u32(&mut self) -> Result<u32, Reason> {
        let (bytes, rest) = self.rest.split_first_chunk::<4>().ok_or(Reason::MalformedPacket)?;
        self.rest = rest;
        Ok(u32::from_be_bytes(*bytes))
    }

    /// Reads a variable byte integer. It must have the shortest form [MQTT-1.5.5-1].
    pub fn varint(&mut self) -> Result<u32, Reason> {
        let mut value = 0u32;
        for position in 0..4 {
            let byte = self.u8()?;
            value |= u32::from(byte & 0x7F) << (7 * position);
            if byte & 0x80 == 0 {
                if byte == 0 && position > 0 {
                    return Err(Reason::MalformedPacket);
                }
                return Ok(value);
            }
        }
        Err(Reason::MalformedPacket)
    }

    /// Reads binary data with a length prefix.
    pub fn binary(&mut self) -> Result<&'a [u8], Reason> {
        let length = self.u16()?;
        self.take(usize::from(length))
    }

    /// Reads a string: valid UTF-8 without U+0000 [MQTT-1.5.4-1] [MQTT-1.5.4-2].
    pub fn string(&mut self) -> Result<&'a str, Reason> {
        let text = self.utf8_string()?;
        if contains_any(text.as_bytes(), [0]) { Err(Reason::MalformedPacket) } else { Ok(text) }
    }

    /// Reads a string without wildcards [MQTT-3.3.2-2]. One pass searches for wildcards and for U+0000.
    #[inline(always)]
    pub fn topic_name(&mut self) -> Result<&'a str, Reason> {
        let text = self.utf8_string()?;
        if !contains_any(text.as_bytes(), [b'+', b'#', 0]) {
            return Ok(text);
        }
        Err(if text.contains('\0') { Reason::MalformedPacket } else { Reason::TopicNameInvalid })
    }

    /// Like [`Reader::topic_name`], for the message of a client: see [`crate::topic::valid_new_name`].
    #[inline(always)]
    pub fn new_topic_name(&mut self) -> Result<&'a str, Reason> {
        let text = self.utf8_string()?;
        if is_plain_name(text.as_bytes()) { Ok(text) } else { check_unusual_name(text).map(|()| text) }
    }

    fn utf8_string(&mut self) -> Result<&'a str, Reason> {
        utf8(self.binary()?).ok_or(Reason::MalformedPacket)
    }

    /// Reads a packet identifier, which must not be 0 [MQTT-2.2.1-3].
    pub fn packet_id(&mut self) -> Result<u16, Reason> {
        match self.u16()? {
            0 => Err(Reason::ProtocolError),
            id => Ok(id),
        }
    }
}
