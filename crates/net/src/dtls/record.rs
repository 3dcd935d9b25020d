//! The parts of DTLS that are not encrypted: the headers of records and of handshake messages, and the start of a ClientHello.
#![deny(clippy::indexing_slicing)]

use crate::tls::fields::{take_length_prefixed, take_uint};

pub(super) const CHANGE_CIPHER_SPEC: u8 = 20;
pub(super) const ALERT: u8 = 21;
pub(super) const HANDSHAKE: u8 = 22;
pub(super) const APPLICATION_DATA: u8 = 23;
pub(super) const CLIENT_HELLO: u8 = 1;
pub(super) const HELLO_VERIFY_REQUEST: u8 = 3;
/// The version in the cookie exchange, regardless of the version negotiated later (RFC 6347 §4.2.1).
pub(super) const VERSION_1_0: [u8; 2] = [0xfe, 0xff];
pub(super) const VERSION_1_2: [u8; 2] = [0xfe, 0xfd];
/// Maximum plain text of a record, and maximum length of a client's handshake message.
pub(super) const TEXT_BYTES_MAX: usize = 16 << 10;
const HEADER_BYTES: usize = 13;
/// Maximum number of cookies in one handshake. A client needs a new cookie if its address changes or the cookie expires.
const COOKIES_MAX: u16 = 4;

/// A record (RFC 6347 §4.1).
#[derive(Clone, Copy, Debug)]
pub struct Record<'a> {
    pub kind: u8,
    /// True for epoch 1. Later epochs do not occur without renegotiation.
    pub is_encrypted: bool,
    pub sequence: u64,
    pub body: &'a [u8],
    /// Header and body.
    pub bytes: &'a [u8],
}

/// Returns the records of a datagram, up to the first that is malformed.
pub fn parse_records(mut datagram: &[u8]) -> impl Iterator<Item = Record<'_>> {
    std::iter::from_fn(move || {
        let [kind @ CHANGE_CIPHER_SPEC..=APPLICATION_DATA, 0xfe, _, 0, epoch @ 0..=1, rest @ ..] = datagram else {
            return None;
        };
        let mut rest = rest;
        let sequence = take_uint(&mut rest, 6)?;
        let body = take_length_prefixed(&mut rest, 2).filter(|body| !body.is_empty())?;
        let bytes = datagram.split_off(..HEADER_BYTES + body.len())?;
        Some(Record { kind: *kind, is_encrypted: *epoch == 1, sequence, body, bytes })
    })
}

impl Record<'_> {
    /// Returns whether the record can belong to a handshake whose ClientHello has the message sequence number `hello`. Any
    /// other record would make OpenSSL end the handshake or reserve memory.
    pub fn fits_handshake(&self, hello: u16) -> bool {
        match (self.kind, self.body) {
            _ if self.is_encrypted => true,
            (CHANGE_CIPHER_SPEC, [1]) | (ALERT, [1 | 2, _]) => true,
            (HANDSHAKE, mut rest) => {
                // Certificate, ClientKeyExchange and CertificateVerify may follow.
                let fits = |it: Fragment<'_>| match it.sequence.checked_sub(hello) {
                    Some(0) => it.kind == CLIENT_HELLO,
                    Some(1..=3) => matches!(it.kind, 11 | 16 | 15),
                    _ => false,
                };
                while !rest.is_empty() {
                    if !Fragment::parse_next(&mut rest).is_some_and(fits) {
                        return false;
                    }
                }
                true
            }
            _ => false,
        }
    }

    /// Appends the record to a buffer. An unencrypted record gets the sequence number `next`, which is then incremented.
    pub(super) fn append_renumbered(&self, next: &mut u64, to: &mut Vec<u8>) {
        let start = to.len();
        to.extend_from_slice(self.bytes);
        if let Some(field) = to.get_mut(start + 5..start + 11).filter(|_| !self.is_encrypted) {
            let [_, _, sequence @ ..] = next.to_be_bytes();
            field.copy_from_slice(&sequence);
            *next += 1;
        }
    }
}

/// A part of a handshake message (RFC 6347 §4.2.2).
struct Fragment<'a> {
    kind: u8,
    sequence: u16,
    offset: usize,
    bytes: &'a [u8],
}

impl<'a> Fragment<'a> {
    fn parse_next(rest: &mut &'a [u8]) -> Option<Fragment<'a>> {
        let (kind, length) = (take_uint(rest, 1)? as u8, take_uint(rest, 3)? as usize);
        let (sequence, offset) = (take_uint(rest, 2)? as u16, take_uint(rest, 3)? as usize);
        let bytes = take_length_prefixed(rest, 3)?;
        let is_valid = !bytes.is_empty() && offset + bytes.len() <= length && length <= TEXT_BYTES_MAX;
        is_valid.then_some(Fragment { kind, sequence, offset, bytes })
    }
}

/// A ClientHello up to its cookie, which must be in the first fragment.
#[derive(Debug)]
pub struct ClientHello<'a> {
    pub record_sequence: u64,
    /// The number of ClientHellos that the server has answered with a cookie.
    pub message_sequence: u16,
    pub random: &'a [u8; 32],
    pub cookie: &'a [u8],
}

impl<'a> ClientHello<'a> {
    pub fn from_record(record: &Record<'a>) -> Option<ClientHello<'a>> {
        if record.kind != HANDSHAKE || record.is_encrypted {
            return None;
        }
        let first = Fragment::parse_next(&mut { record.body })
            .filter(|it| it.kind == CLIENT_HELLO && it.offset == 0 && it.sequence <= COOKIES_MAX)?;
        let (random, mut rest) = first.bytes.get(VERSION_1_2.len()..)?.split_first_chunk()?;
        let (_session, cookie) = (take_length_prefixed(&mut rest, 1)?, take_length_prefixed(&mut rest, 1)?);
        Some(ClientHello { record_sequence: record.sequence, message_sequence: first.sequence, random, cookie })
    }
}

/// Returns a record of the cookie exchange, with one whole message.
pub fn handshake_record(sequence: u64, kind: u8, message_sequence: u16, body: &[u8]) -> Vec<u8> {
    let [_, length @ ..] = (body.len() as u32).to_be_bytes();
    let message = [&[kind][..], &length, &message_sequence.to_be_bytes(), &[0; 3], &length, body].concat();
    let length = (message.len() as u16).to_be_bytes();
    [&[HANDSHAKE][..], &VERSION_1_0, &sequence.to_be_bytes(), &length, &message].concat()
}
