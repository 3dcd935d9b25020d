//! Frames, and the escapes of their headers in each version.
#![deny(clippy::indexing_slicing)]

use std::borrow::Cow;

use super::fault::Fault;

/// The command of a client's frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "these are the names of the standard")]
pub enum Command {
    Connect,
    Stomp,
    Send,
    Subscribe,
    Unsubscribe,
    Ack,
    Nack,
    Begin,
    Commit,
    Abort,
    Disconnect,
}

impl Command {
    pub(super) const BYTES_MAX: usize = "UNSUBSCRIBE".len();

    pub(super) fn parse(line: &[u8]) -> Option<Command> {
        Some(match line {
            b"CONNECT" => Command::Connect,
            b"STOMP" => Command::Stomp,
            b"SEND" => Command::Send,
            b"SUBSCRIBE" => Command::Subscribe,
            b"UNSUBSCRIBE" => Command::Unsubscribe,
            b"ACK" => Command::Ack,
            b"NACK" => Command::Nack,
            b"BEGIN" => Command::Begin,
            b"COMMIT" => Command::Commit,
            b"ABORT" => Command::Abort,
            b"DISCONNECT" => Command::Disconnect,
            _ => return None,
        })
    }
}

/// A frame of a client. It borrows from the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Frame<'a> {
    /// The first line.
    pub command: Command,
    /// The header lines, still escaped.
    pub head: &'a str,
    /// The body, without the NUL that ends it.
    pub body: &'a [u8],
}

impl<'a> Frame<'a> {
    /// The names and values of the headers, still escaped.
    pub(super) fn headers(&self) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        let mut rest = self.head;
        std::iter::from_fn(move || {
            let (line, behind) = rest.split_at_checked(memchr::memchr(b'\n', rest.as_bytes())?)?;
            rest = behind.get(1..)?;
            let (name, value) = line.split_at_checked(line.bytes().position(|byte| byte == b':')?)?;
            Some((name, value.strip_suffix('\r').unwrap_or(value).get(1..)?))
        })
    }

    /// The values of the named headers, still escaped. If a header is repeated, its first value counts.
    #[inline]
    pub(super) fn header_values<const N: usize>(&self, names: [&str; N]) -> [Option<&'a str>; N] {
        let mut values = [None; N];
        for (name, value) in self.headers() {
            if let Some((_, slot)) = names.iter().zip(&mut values).find(|(wanted, _)| **wanted == name) {
                slot.get_or_insert(value);
            }
        }
        values
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Version {
    #[default]
    V10,
    V11,
    V12,
}

impl Version {
    /// Returns the highest supported version that an `accept-version` header lists.
    pub fn negotiate(accepted: &str) -> Option<Version> {
        let is_accepted = |version: &Version| accepted.split(',').any(|name| name.trim() == version.name());
        [Version::V12, Version::V11, Version::V10].into_iter().find(is_accepted)
    }

    pub fn name(self) -> &'static str {
        match self {
            Version::V10 => "1.0",
            Version::V11 => "1.1",
            Version::V12 => "1.2",
        }
    }

    pub fn unescape(self, text: &str) -> Result<Cow<'_, str>, Fault> {
        if self == Version::V10 || !text.contains('\\') {
            return Ok(Cow::Borrowed(text));
        }
        let (mut plain, mut characters) = (String::with_capacity(text.len()), text.chars());
        while let Some(character) = characters.next() {
            plain.push(match character {
                '\\' => match characters.next() {
                    Some('n') => '\n',
                    Some('r') => '\r',
                    Some('c') => ':',
                    Some('\\') => '\\',
                    _ => {
                        return Err(Fault::Rule(r"A header has an undefined escape; a backslash is written \\"));
                    }
                },
                other => other,
            });
        }
        Ok(Cow::Owned(plain))
    }

    /// Unescapes the value of a header that a frame must have.
    pub fn unescape_required<'a>(self, name: &'static str, value: Option<&'a str>) -> Result<Cow<'a, str>, Fault> {
        self.unescape(value.ok_or(Fault::Missing(name))?)
    }

    /// Escapes a header text. A line break is always escaped, because it would begin another header. If the STOMP version
    /// has no such escape, the client sees a literal backslash and a letter.
    fn escape(self, mut text: &[u8], colon: &[u8], out: &mut Vec<u8>) {
        while let Some(at) = text.iter().position(|byte| matches!(byte, b'\n' | b'\r' | b':' | b'\\'))
            && let (plain, [special, rest @ ..]) = text.split_at(at)
        {
            out.extend_from_slice(plain);
            out.extend_from_slice(match (special, self) {
                (b':', _) => colon,
                (b'\n', _) => br"\n",
                (b'\r', Version::V11) => br"\\r",
                (b'\r', _) => br"\r",
                (_, Version::V10) => br"\",
                _ => br"\\",
            });
            text = rest;
        }
        out.extend_from_slice(text);
    }
}

/// Appends a server frame to a buffer. No header contains a NUL, because both the decoder and MQTT reject that byte.
pub(super) struct FrameWriter<'a> {
    version: Version,
    out: &'a mut Vec<u8>,
}

impl<'a> FrameWriter<'a> {
    pub fn begin(command: &str, version: Version, out: &'a mut Vec<u8>) -> FrameWriter<'a> {
        out.reserve(256);
        out.extend_from_slice(command.as_bytes());
        out.push(b'\n');
        FrameWriter { version, out }
    }

    /// Appends a header that the STOMP standard defines.
    #[inline]
    pub fn header(&mut self, name: &'static str, value: &str) -> &mut Self {
        self.out.extend_from_slice(name.as_bytes());
        self.write_header_value(value)
    }

    /// Appends a header whose name a publisher has chosen.
    pub fn user_header(&mut self, name: &str, value: &str) -> &mut Self {
        self.version.escape(name.as_bytes(), br"\c", self.out);
        self.write_header_value(value)
    }

    fn write_header_value(&mut self, value: &str) -> &mut Self {
        self.out.push(b':');
        self.version.escape(value.as_bytes(), if self.version == Version::V10 { b":" } else { br"\c" }, self.out);
        self.out.push(b'\n');
        self
    }

    pub fn finish_with_body(&mut self, body: &[u8]) {
        if !body.is_empty() {
            self.header("content-length", itoa::Buffer::new().format(body.len()));
        }
        self.out.reserve(body.len() + 2);
        self.out.push(b'\n');
        self.out.extend_from_slice(body);
        self.out.push(0);
    }
}
