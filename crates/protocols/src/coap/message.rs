//! CoAP messages, and the rules of RFC 7252 for rejecting one. `coap-lite` reads and writes the bytes.
#![deny(clippy::indexing_slicing)]

use coap_lite::Packet;
pub use coap_lite::{CoapOption, MessageType as Kind};

use super::block::Block;
use super::code;

/// Maximum number of options. Each takes a list node, so thousands of empty options would need far more memory than their
/// datagram.
const OPTIONS_MAX: usize = 512;

/// A request, a response, or an empty ACK or RST.
#[derive(Clone, Debug)]
pub struct Message {
    /// The fields before the options.
    pub header: Header,
    packet: Packet,
}

/// A rejected datagram, with the answer to send, if any. The answer is never longer than the datagram.
#[derive(Debug, PartialEq, Eq)]
pub struct Refusal(pub Option<Vec<u8>>);

impl Message {
    /// A message without options and payload.
    pub fn new(header: Header) -> Message {
        Message { header, packet: Packet::new() }
    }

    /// Reads a datagram.
    ///
    /// # Errors
    /// The datagram is malformed, is a ping, or has a critical option that cannot be obeyed (§4.2, §4.3, §5.4.1).
    pub fn parse(datagram: &[u8]) -> Result<Message, Refusal> {
        // Other versions than 1 are ignored (§3).
        let &[first @ 0x40..=0x7F, code, high, low, ..] = datagram else { return Err(Refusal(None)) };
        let id = u16::from_be_bytes([high, low]);
        let is_confirmable = first & 0x30 == 0;
        let reject = || Refusal(is_confirmable.then(|| reset(id).to_vec()));
        let packet = Packet::from_bytes(datagram).map_err(|_| reject())?;
        let token = Token::new(packet.get_token()).ok_or_else(reject)?;
        let header = Header { kind: packet.header.get_type(), code, id, token };
        let is_empty = code == code::EMPTY && datagram.len() == 4;
        let fits_kind = match header.kind {
            Kind::Confirmable | Kind::NonConfirmable => code::is_request(code) || code::is_response(code),
            Kind::Acknowledgement => is_empty || code::is_response(code),
            Kind::Reset => is_empty,
        };
        if !fits_kind || packet.options().map(|(_, values)| values.len()).sum::<usize>() > OPTIONS_MAX {
            return Err(reject());
        }
        // `coap-lite` accepts a payload marker without a payload, but that indicates a truncated datagram.
        if packet.payload.is_empty()
            && datagram.ends_with(&[0xFF])
            && packet.to_bytes_with_limit(datagram.len() - 1).is_ok()
        {
            return Err(reject());
        }
        let message = Message { header, packet };
        match message.option_error() {
            None => Ok(message),
            Some(error) if is_confirmable && code::is_request(code) => {
                Err(Refusal(Some(header.response(error).encode())))
            }
            Some(_) => Err(reject()),
        }
    }

    /// Reads a datagram like [`Message::parse`], but tolerates two firmware errors that EMQ X 4.4 accepts: a token in an
    /// empty ACK or RST, and a payload marker at the end of a message that needs no payload.
    pub fn parse_leniently(datagram: &[u8]) -> Result<Message, Refusal> {
        Message::parse(datagram).or_else(|refusal| match *datagram {
            [first @ (0x60..=0x68 | 0x70..=0x78), code::EMPTY, high, low, ref rest @ ..]
                if matches!(rest.get(usize::from(first & 0x0F)..), Some([] | [0xFF])) =>
            {
                Message::parse(&[first & 0xF0, code::EMPTY, high, low])
            }
            [ref head @ .., 0xFF] => Message::parse(head).ok().filter(|it| !it.needs_payload()).ok_or(refusal),
            _ => Err(refusal),
        })
    }

    /// Returns whether the message needs a payload: if that were cut off, the gateway would publish a wrong value.
    fn needs_payload(&self) -> bool {
        match self.header.code {
            code::PUT | code::CONTENT => true,
            // The only POST that needs no payload is the update of an LwM2M registration.
            code::POST => {
                let segments = self.option_values(CoapOption::UriPath).flat_map(|it| it.split(|byte| *byte == b'/'));
                self.content_format().is_some()
                    || self.block_option(CoapOption::Block1).is_some()
                    || segments.filter(|it| !it.is_empty()).count() < 2
            }
            _ => false,
        }
    }

    /// Checks the critical options. Paths and queries may exceed the standard's 255 bytes, as a JWT in a query does.
    fn option_error(&self) -> Option<u8> {
        self.packet.options().filter(|(number, _)| *number & 1 == 1).find_map(|(&number, values)| {
            let bytes_max = match CoapOption::from(number) {
                CoapOption::UriPath | CoapOption::UriQuery | CoapOption::IfMatch => return None,
                CoapOption::ProxyUri | CoapOption::ProxyScheme => return Some(code::NO_PROXY),
                option @ (CoapOption::Block1 | CoapOption::Block2) if self.block_option(option).is_none() => {
                    return Some(code::BAD_REQUEST);
                }
                CoapOption::Block1 | CoapOption::Block2 => 3,
                CoapOption::UriPort | CoapOption::Accept => 2,
                CoapOption::UriHost => 255,
                CoapOption::IfNoneMatch => 0,
                _ => return Some(code::BAD_OPTION),
            };
            (values.len() > 1 || values.iter().any(|value| value.len() > bytes_max)).then_some(code::BAD_OPTION)
        })
    }

    /// The payload; empty if there is none.
    pub fn payload(&self) -> &[u8] {
        &self.packet.payload
    }

    /// The payload, without a copy.
    pub fn into_payload(self) -> Vec<u8> {
        self.packet.payload
    }

    /// The values of an option, in their order.
    pub fn option_values(&self, option: CoapOption) -> impl Iterator<Item = &[u8]> {
        self.packet.get_option(option).into_iter().flatten().map(Vec::as_slice)
    }

    /// The values of an option as text; `None` if any value is not UTF-8.
    pub fn option_texts(&self, option: CoapOption) -> Option<Vec<&str>> {
        self.option_values(option).map(|value| str::from_utf8(value).ok()).collect()
    }

    /// The first value of a numeric option. A value that is too long counts as absent (§5.4.3).
    pub fn option_number(&self, option: CoapOption) -> Option<u32> {
        let value = self.packet.get_first_option(option).filter(|value| value.len() <= 4)?;
        Some(value.iter().fold(0, |number, &byte| (number << 8) | u32::from(byte)))
    }

    /// The Content-Format option.
    pub fn content_format(&self) -> Option<u16> {
        self.option_number(CoapOption::ContentFormat)?.try_into().ok()
    }

    /// The Block1 or Block2 option.
    pub fn block_option(&self, option: CoapOption) -> Option<Block> {
        Block::decode(self.option_number(option)?)
    }

    /// Adds a value to an option. A value that does not fit a datagram makes the message too long to be sent.
    pub fn with_option(mut self, option: CoapOption, value: &[u8]) -> Message {
        self.packet.add_option(option, value.to_vec());
        self
    }

    /// Adds a numeric option, unless it is `None`.
    pub fn with_number(self, option: CoapOption, number: impl Into<Option<u32>>) -> Message {
        let Some(number) = number.into() else { return self };
        self.with_option(option, number.to_be_bytes().split_at(number.leading_zeros() as usize / 8).1)
    }

    /// Adds a Block1 or Block2 option, unless it is `None`.
    pub fn with_block(self, option: CoapOption, block: impl Into<Option<Block>>) -> Message {
        self.with_number(option, block.into().map(Block::encode))
    }

    /// Sets the payload.
    pub fn with_payload(mut self, payload: &[u8]) -> Message {
        self.packet.payload = payload.to_vec();
        self
    }

    /// Returns the datagram.
    pub fn encode(self) -> Vec<u8> {
        let Message { header, mut packet } = self;
        packet.header.set_type(header.kind);
        packet.header.code = header.code.into();
        packet.header.message_id = header.id;
        packet.set_token(header.token.as_bytes().to_vec());
        packet.to_bytes_unlimited().expect("only a size limit makes the encoder fail")
    }
}

/// The part of a message that is needed to answer it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Header {
    /// CON, NON, ACK or RST.
    pub kind: Kind,
    /// The method or response code. See [`code`].
    pub code: u8,
    /// Matches an ACK or RST with its message.
    pub id: u16,
    /// Matches a response with its request.
    pub token: Token,
}

impl Header {
    /// Creates the response to this request, with the same id: a piggybacked ACK for a CON, and otherwise a NON.
    pub fn response(self, code: u8) -> Message {
        let kind = if self.kind == Kind::Confirmable { Kind::Acknowledgement } else { Kind::NonConfirmable };
        Message::new(Header { kind, code, ..self })
    }
}

/// Up to eight bytes that the sender of a request has chosen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token {
    length: u8,
    bytes: [u8; 8],
}

impl Token {
    /// Returns `None` for more than eight bytes.
    pub fn new(token: &[u8]) -> Option<Token> {
        let mut bytes = [0; 8];
        bytes.get_mut(..token.len())?.copy_from_slice(token);
        Some(Token { length: token.len().try_into().ok()?, bytes })
    }

    /// The bytes of the token, as they appear in a datagram.
    pub fn as_bytes(&self) -> &[u8] {
        self.bytes.split_at(self.length.into()).0
    }
}

impl From<[u8; 8]> for Token {
    fn from(bytes: [u8; 8]) -> Token {
        Token { length: 8, bytes }
    }
}

/// An empty ACK.
pub fn ack(id: u16) -> [u8; 4] {
    empty_message(0x60, id)
}

/// An empty Reset (RST) message.
pub fn reset(id: u16) -> [u8; 4] {
    empty_message(0x70, id)
}

/// An empty CON, which a live peer answers with RST (§4.3).
pub fn ping(id: u16) -> [u8; 4] {
    empty_message(0x40, id)
}

fn empty_message(first: u8, id: u16) -> [u8; 4] {
    let [high, low] = id.to_be_bytes();
    [first, code::EMPTY, high, low]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bad_datagrams_get_the_refusal_of_the_standard() {
        let rst = Some(&b"\x70\0id"[..]);
        let cases: [(_, &[u8], _); 16] = [
            ("cut header", b"\x40\x01i", None),
            ("version 2", b"\x80\x01id", None),
            ("ping", b"\x40\0id", rst),
            ("empty NON", b"\x50\0id", None),
            ("empty ACK with a token", b"\x61\0idt", None),
            ("request in an ACK", b"\x60\x01id", None),
            ("RST with a code", b"\x70\x45id", None),
            ("reserved class", b"\x40\xE1id", rst),
            ("long token", b"\x49\x01id123456789", rst),
            ("cut option", b"\x40\x01id\xB4mq", rst),
            ("marker without a payload", b"\x40\x03id\xB1a\xFF", rst),
            ("unknown critical option", b"\x41\x01idt\x90", Some(b"\x61\x82idt")),
            ("the same in a response", b"\x41\x45idt\x90", rst),
            ("two Block1", b"\x40\x03id\xD0\x0E\x00", Some(b"\x60\x82id")),
            ("reserved block size", b"\x40\x03id\xD1\x0E\x07", Some(b"\x60\x80id")),
            ("proxy", b"\x40\x01id\xD1\x16x", Some(b"\x60\xA5id")),
        ];
        for (name, datagram, answer) in cases {
            assert_eq!(Message::parse(datagram).unwrap_err().0.as_deref(), answer, "{name}");
        }
    }

    #[test]
    fn a_needless_token_or_marker_is_forgiven_unless_a_payload_may_be_lost() {
        let cases: [(&[u8], Option<&[u8]>); 13] = [
            (b"\x61\0idt", Some(b"\x60\0id")),
            (b"\x71\0idt", Some(b"\x70\0id")),
            (b"\x60\0id\xFF", Some(b"\x60\0id")),
            (b"\x40\x01id\xB1a\xFF", Some(b"\x40\x01id\xB1a")),
            (b"\x61\x44idt\xFF", Some(b"\x61\x44idt")),
            (b"\x40\x02id\xB2rd\x01d\xFF", Some(b"\x40\x02id\xB2rd\x01d")),
            (b"\x40\x02id\xB4rd/d\xFF", Some(b"\x40\x02id\xB4rd/d")),
            (b"\x40\x02id\xB2rd\0\xFF", None),
            (b"\x62\0idt", None),
            (b"\x40\x02id\xB2rd\xFF", None),
            (b"\x40\x02id\xB2ps\x01a\x11\x2A\xFF", None),
            (b"\x40\x03id\xB1a\xFF", None),
            (b"\x61\x45idt\xFF", None),
        ];
        for (datagram, read) in cases {
            assert_eq!(Message::parse_leniently(datagram).ok().map(Message::encode).as_deref(), read);
        }
    }

    #[test]
    fn a_last_byte_that_only_looks_like_a_marker_is_accepted() {
        for datagram in [&b"\x60\0i\xFF"[..], b"\x41\x01id\xFF", b"\x40\x01id\x21\xFF"] {
            assert_eq!(Message::parse(datagram).unwrap().encode(), datagram);
        }
    }

    #[test]
    fn long_messages_and_high_block_numbers_survive() {
        let header = Header { kind: Kind::Confirmable, code: code::PUT, id: 7, token: [1; 8].into() };
        let block = Block { number: 0xF_FFFF, more: true, exponent: 0 };
        let message =
            Message::new(header).with_block(CoapOption::Block1, block).with_number(CoapOption::ContentFormat, 0);
        let read = Message::parse(&message.with_payload(&[9; 60_000]).encode()).unwrap();
        assert_eq!(
            (read.header, read.block_option(CoapOption::Block1), read.content_format()),
            (header, Some(block), Some(0))
        );
        assert_eq!(read.payload(), [9; 60_000]);
    }
}
