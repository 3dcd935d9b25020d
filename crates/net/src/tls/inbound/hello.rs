//! Inspects a client's first TLS record for requests that rustls would silently ignore instead of refusing, and for
//! the host name that the client asks for.

use super::RECORD_BYTES;
use crate::tls::fields::take_length_prefixed;

const HANDSHAKE: u8 = 22;
/// The extension with the host name, SNI (RFC 6066 §3).
const SERVER_NAME: [u8; 2] = [0, 0];
/// The extension by which small devices ask for short records (RFC 6066 §4).
const MAX_FRAGMENT_LENGTH: [u8; 2] = [0, 1];

#[derive(Debug, PartialEq, Eq)]
pub(super) enum ClientHelloKind {
    Incomplete,
    /// A complete ClientHello, which rustls either handles correctly or refuses.
    Ordinary,
    /// A request for short records, a ClientHello in several records, or no TLS at all.
    Special,
}

impl ClientHelloKind {
    pub fn classify(received: &[u8]) -> ClientHelloKind {
        let Some(([kind, _, _, high, low], rest)) = received.split_first_chunk() else {
            return ClientHelloKind::Incomplete;
        };
        let length = usize::from(u16::from_be_bytes([*high, *low]));
        if *kind != HANDSHAKE || length > RECORD_BYTES {
            return ClientHelloKind::Special;
        }
        match rest.get(..length).map(wants_short_records) {
            None => ClientHelloKind::Incomplete,
            Some(Some(false)) => ClientHelloKind::Ordinary,
            Some(Some(true) | None) => ClientHelloKind::Special,
        }
    }
}

/// Returns whether a ClientHello has `max_fragment_length`; `None` if it is incomplete or has no extensions (RFC 8446
/// §4.1.2).
fn wants_short_records(record: &[u8]) -> Option<bool> {
    find_extension(record, MAX_FRAGMENT_LENGTH).map(|extension| extension.is_some())
}

/// Returns the host name in a ClientHello, if its first record has all of it.
pub(super) fn server_name(received: &[u8]) -> Option<Box<str>> {
    let record = take_length_prefixed(&mut received.get(3..)?, 2)?;
    let mut extension = find_extension(record, SERVER_NAME)??;
    // The first name of the list follows the byte of its type.
    let name = take_length_prefixed(&mut take_length_prefixed(&mut extension, 2)?.get(1..)?, 2)?;
    str::from_utf8(name).ok().filter(|name| name.len() <= 255).map(Into::into)
}

/// Returns the data of an extension, if the ClientHello has it.
fn find_extension(record: &[u8], wanted: [u8; 2]) -> Option<Option<&[u8]>> {
    let hello = take_length_prefixed(&mut record.get(1..)?, 3)?;
    // Version and random, then session id, cipher suites and compression methods.
    let mut rest = hello.get(2 + 32..)?;
    for length_bytes in [1, 2, 1] {
        take_length_prefixed(&mut rest, length_bytes)?;
    }
    let mut extensions = take_length_prefixed(&mut rest, 2)?;
    while let Some(kind) = extensions.split_off(..2) {
        let data = take_length_prefixed(&mut extensions, 2)?;
        if kind == wanted {
            return Some(Some(data));
        }
    }
    Some(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(extensions: &[u8]) -> Vec<u8> {
        let length = extensions.len() as u8;
        let head = [22, 3, 1, 0, 47 + length, 1, 0, 0, 43 + length, 3, 3];
        [&head[..], &[7; 32], &[0, 0, 2, 0x13, 1, 1, 0, 0, length], extensions].concat()
    }

    #[test]
    fn the_host_name_is_read_from_a_whole_hello() {
        let hello = record(&[0, 23, 0, 0, 0, 0, 0, 8, 0, 6, 0, 0, 3, b'a', b'.', b'b']);
        assert_eq!(server_name(&hello).as_deref(), Some("a.b"));
        assert!((0..hello.len()).all(|end| server_name(&hello[..end]).is_none()));
        assert_eq!(server_name(&record(&[0, 23, 0, 0])), None);
    }

    #[test]
    fn only_a_whole_hello_without_short_records_is_ordinary() {
        let ordinary = record(&[0, 43, 0, 3, 2, 3, 4]);
        assert_eq!(ClientHelloKind::classify(&ordinary), ClientHelloKind::Ordinary);
        assert_eq!(ClientHelloKind::classify(&record(&[0, 23, 0, 0, 0, 1, 0, 1, 2])), ClientHelloKind::Special);
        assert_eq!(ClientHelloKind::classify(b"GET / HTTP/1.1"), ClientHelloKind::Special);
        assert_eq!(ClientHelloKind::classify(&[22, 3, 1, 0xff, 0xff]), ClientHelloKind::Special);
        for end in 0..ordinary.len() {
            assert_eq!(ClientHelloKind::classify(&ordinary[..end]), ClientHelloKind::Incomplete, "{end}");
        }
        for length in 0..ordinary[4] {
            let mut fragment = ordinary.clone();
            fragment[4] = length;
            assert_eq!(ClientHelloKind::classify(&fragment), ClientHelloKind::Special, "{length}");
        }
    }
}
