//! The PROXY protocol of load balancers, versions 1 and 2. The header comes before the first byte of the client, also before TLS,
//! and names the client's address (haproxy.org, `proxy-protocol.txt`).
//!
//! No byte after the header is taken from the socket, as the next layer must read it there.

use std::io::{self, Read};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use crate::socket::Socket;
use crate::wire::retry_on_interrupt;

/// The first bytes of version 2.
const SIGNATURE: &[u8; 12] = b"\r\n\r\n\0\r\nQUIT\n";
/// Maximum length of a version 1 header, with the end of line.
const LINE_BYTES_MAX: usize = 107;
/// Length of the fixed part of version 2: signature, version and command, family, length.
const HEAD_BYTES: usize = 16;
/// Maximum length of a version 2 header that is accepted, with the addresses and further values.
pub(crate) const HEADER_BYTES_MAX: usize = 4096;
/// Minimum header length of both versions: this many bytes can be read before the version is known.
const FIRST_BYTES: usize = 12;

/// The content of a header.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProxyInfo {
    /// The client's address. `None` if the load balancer connects for itself, or for an unknown address family.
    pub peer: Option<SocketAddr>,
    /// The common name of the client's certificate. The load balancer has verified it.
    pub common_name: Option<String>,
}

/// A partly read PROXY header of at most [`HEADER_BYTES_MAX`] bytes.
#[derive(Debug, Default)]
pub struct PartialProxyHeader(Vec<u8>);

impl PartialProxyHeader {
    /// Reads more of the header. Fails with `WouldBlock` if it is incomplete, with `InvalidData` if it is invalid, and with
    /// `UnexpectedEof` if the connection has ended.
    pub fn read(&mut self, socket: &mut Socket) -> io::Result<ProxyInfo> {
        loop {
            let count = match self.missing_bytes()? {
                MissingBytes::Bytes(0) => {
                    return parse(&self.0).ok_or_else(|| invalid_header_error("it cannot be understood"));
                }
                MissingBytes::Bytes(count) => count,
                MissingBytes::RestOfLine => peek_line_length(socket, LINE_BYTES_MAX - self.0.len())?,
            };
            let had = self.0.len();
            self.0.resize(had + count, 0);
            let read = retry_on_interrupt(|| socket.read(&mut self.0[had..]));
            self.0.truncate(had + read.as_ref().map_or(0, |count| *count));
            if read? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }

    /// Returns how many more bytes can be read without reading beyond the header.
    fn missing_bytes(&self) -> io::Result<MissingBytes> {
        let have = &self.0;
        let common = have.len().min(FIRST_BYTES);
        if have.is_empty() {
            return Ok(MissingBytes::Bytes(FIRST_BYTES));
        }
        if have[..common] == SIGNATURE[..common] {
            return match have.get(..HEAD_BYTES) {
                None => {
                    Ok(MissingBytes::Bytes(if common < FIRST_BYTES { FIRST_BYTES } else { HEAD_BYTES } - have.len()))
                }
                Some(head) => {
                    let whole = HEAD_BYTES + usize::from(u16::from_be_bytes([head[14], head[15]]));
                    if whole > HEADER_BYTES_MAX {
                        return Err(invalid_header_error("it is longer than 4096 bytes"));
                    }
                    Ok(MissingBytes::Bytes(whole - have.len()))
                }
            };
        }
        let word = b"PROXY ";
        let common = have.len().min(word.len());
        if have[..common] != word[..common] {
            return Err(invalid_header_error("it is neither of version 1 nor of version 2"));
        }
        if have.len() < FIRST_BYTES {
            return Ok(MissingBytes::Bytes(FIRST_BYTES - have.len()));
        }
        match (have.ends_with(b"\n"), have.len() < LINE_BYTES_MAX) {
            (true, _) => Ok(MissingBytes::Bytes(0)),
            (false, true) => Ok(MissingBytes::RestOfLine),
            (false, false) => Err(invalid_header_error("its line does not end")),
        }
    }
}

enum MissingBytes {
    Bytes(usize),
    /// The bytes up to the end of the line.
    RestOfLine,
}

/// Peeks at the socket and returns the number of bytes up to the line end, or all available bytes if there is none.
fn peek_line_length(socket: &Socket, most: usize) -> io::Result<usize> {
    let mut waiting = [0; LINE_BYTES_MAX];
    let (_, count) =
        rustix::io::retry_on_intr(|| rustix::net::recv(socket, &mut waiting[..most], rustix::net::RecvFlags::PEEK))?;
    let waiting = &waiting[..count.min(most)];
    match waiting.iter().position(|byte| *byte == b'\n') {
        _ if waiting.is_empty() => Err(io::ErrorKind::UnexpectedEof.into()),
        Some(end) => Ok(end + 1),
        None => Ok(waiting.len()),
    }
}

fn invalid_header_error(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the PROXY header: {why}"))
}

/// Parses a complete header. Returns `None` if it is malformed.
fn parse(header: &[u8]) -> Option<ProxyInfo> {
    if header.starts_with(SIGNATURE) { parse_v2(header) } else { parse_v1(header) }
}

fn parse_v1(header: &[u8]) -> Option<ProxyInfo> {
    let line = std::str::from_utf8(header.strip_suffix(b"\r\n")?).ok()?;
    let mut words = line.strip_prefix("PROXY ")?.split(' ');
    let family = words.next()?;
    if family == "UNKNOWN" {
        // The rest of the line must be ignored.
        return Some(ProxyInfo::default());
    }
    let address = |word: &str| -> Option<IpAddr> {
        match family {
            "TCP4" => word.parse().ok().map(IpAddr::V4),
            "TCP6" => word.parse().ok().map(IpAddr::V6),
            _ => None,
        }
    };
    let port = |word: &str| -> Option<u16> {
        word.bytes().all(|byte| byte.is_ascii_digit()).then(|| word.parse().ok()).flatten()
    };
    let (source, _) = (address(words.next()?)?, address(words.next()?)?);
    let (source_port, _) = (port(words.next()?)?, port(words.next()?)?);
    if words.next().is_some() {
        return None;
    }
    Some(ProxyInfo { peer: Some(SocketAddr::new(source, source_port)), common_name: None })
}

fn parse_v2(header: &[u8]) -> Option<ProxyInfo> {
    let (head, body) = header.split_at_checked(HEAD_BYTES)?;
    match head[12] {
        // LOCAL: the load balancer connects for itself, for example as a health check.
        0x20 => return Some(ProxyInfo::default()),
        0x21 => {}
        _ => return None,
    }
    let address_bytes = match head[13] {
        0x00 => return Some(ProxyInfo::default()),
        0x11 | 0x12 => 12,
        0x21 | 0x22 => 36,
        0x31 | 0x32 => 216,
        _ => return None,
    };
    let (addresses, extras) = body.split_at_checked(address_bytes)?;
    let port = |at: usize| Some(u16::from_be_bytes([*addresses.get(at)?, *addresses.get(at + 1)?]));
    let peer = match address_bytes {
        12 => {
            let ip: [u8; 4] = addresses.get(..4)?.try_into().ok()?;
            Some(SocketAddr::new(Ipv4Addr::from(ip).into(), port(8)?))
        }
        36 => {
            let ip: [u8; 16] = addresses.get(..16)?.try_into().ok()?;
            Some(SocketAddr::new(Ipv6Addr::from(ip).into(), port(32)?))
        }
        _ => None,
    };
    Some(ProxyInfo { peer, common_name: common_name(extras)? })
}

/// Finds the verified common name among the TLVs (type, length, value). The outer `None` means that they are malformed.
fn common_name(extras: &[u8]) -> Option<Option<String>> {
    const SSL: u8 = 0x20;
    const COMMON_NAME: u8 = 0x22;
    let mut found = None;
    for extra in tlvs(extras) {
        let (kind, value) = extra?;
        if kind != SSL {
            continue;
        }
        // The flags tell whether the client has presented a certificate, on this connection or in this TLS session. The next
        // four bytes are 0 if the certificate was verified.
        let (flags, rest) = value.split_first()?;
        let (verified, rest) = rest.split_at_checked(4)?;
        for inner in tlvs(rest) {
            let (kind, value) = inner?;
            if kind == COMMON_NAME && flags & 0x06 != 0 && verified == [0; 4] {
                found = Some(std::str::from_utf8(value).ok()?.to_owned());
            }
        }
    }
    Some(found)
}

/// Returns type and value of each TLV, and `None` once if the rest is malformed.
fn tlvs(mut rest: &[u8]) -> impl Iterator<Item = Option<(u8, &[u8])>> {
    std::iter::from_fn(move || {
        let bytes = std::mem::take(&mut rest);
        let (kind, after) = bytes.split_first()?;
        let tlv = after.split_first_chunk::<2>().and_then(|(length, after)| {
            let (value, after) = after.split_at_checked(usize::from(u16::from_be_bytes(*length)))?;
            rest = after;
            Some((*kind, value))
        });
        Some(tlv)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    fn peer(text: &str) -> ProxyInfo {
        ProxyInfo { peer: Some(text.parse().expect("an address")), common_name: None }
    }

    fn v2(command: u8, family: u8, body: &[u8]) -> Vec<u8> {
        let mut header = SIGNATURE.to_vec();
        header.extend([command, family]);
        header.extend((body.len() as u16).to_be_bytes());
        header.extend(body);
        header
    }

    const V4: [u8; 12] = [10, 1, 2, 3, 10, 0, 0, 1, 0x1f, 0x90, 0x07, 0x5b];

    #[test]
    fn headers_of_both_versions_name_the_address_of_the_client() {
        let mut v6 = [0; 36];
        (v6[0], v6[1], v6[15], v6[32], v6[33]) = (0xfd, 0x77, 0x05, 0x12, 0x34);
        let ssl = [&[0x20, 0, 12, 0x07, 0, 0, 0, 0, 0x22, 0, 4][..], b"Ann1"].concat();
        let unverified = [&[0x20, 0, 12, 0x07, 0, 0, 0, 1, 0x22, 0, 4][..], b"Ann1"].concat();
        let named = ProxyInfo { common_name: Some("Ann1".into()), ..peer("10.1.2.3:8080") };
        let cases = [
            (b"PROXY TCP4 10.1.2.3 10.0.0.1 8080 1883\r\n".to_vec(), peer("10.1.2.3:8080")),
            (b"PROXY TCP6 fd77::5 fd77::1 4660 1883\r\n".to_vec(), peer("[fd77::5]:4660")),
            (b"PROXY UNKNOWN\r\n".to_vec(), ProxyInfo::default()),
            (b"PROXY UNKNOWN ffff::1 whatever\r\n".to_vec(), ProxyInfo::default()),
            (v2(0x21, 0x11, &V4), peer("10.1.2.3:8080")),
            (v2(0x21, 0x12, &V4), peer("10.1.2.3:8080")),
            (v2(0x21, 0x21, &v6), peer("[fd77::5]:4660")),
            (v2(0x20, 0x00, &[]), ProxyInfo::default()),
            (v2(0x20, 0x11, &V4), ProxyInfo::default()),
            (v2(0x21, 0x00, &[1, 2, 3]), ProxyInfo::default()),
            (v2(0x21, 0x31, &[0; 216]), ProxyInfo::default()),
            (v2(0x21, 0x11, &[&V4[..], &[0x01, 0, 2, b'h', b'2'][..]].concat()), peer("10.1.2.3:8080")),
            (v2(0x21, 0x11, &[&V4[..], &ssl].concat()), named),
            (v2(0x21, 0x11, &[&V4[..], &unverified].concat()), peer("10.1.2.3:8080")),
        ];
        for (header, says) in cases {
            assert_eq!(parse(&header), Some(says), "{header:?}");
        }
    }

    #[test]
    fn malformed_headers_are_rejected() {
        let cases = [
            b"PROXY TCP4 10.1.2.3 10.0.0.1 8080\r\n".to_vec(),
            b"PROXY TCP4 10.1.2.3 10.0.0.1 8080 1883 1\r\n".to_vec(),
            b"PROXY TCP4 fd77::5 fd77::1 8080 1883\r\n".to_vec(),
            b"PROXY TCP6 10.1.2.3 10.0.0.1 8080 1883\r\n".to_vec(),
            b"PROXY TCP4 10.1.2.3 10.0.0.1 +80 1883\r\n".to_vec(),
            b"PROXY TCP4 10.1.2.3 10.0.0.1 99999 1883\r\n".to_vec(),
            b"PROXY TCP4  10.1.2.3 10.0.0.1 80 1883\r\n".to_vec(),
            b"PROXY UDP4 10.1.2.3 10.0.0.1 80 1883\r\n".to_vec(),
            b"PROXY TCP4 10.1.2.3 10.0.0.1 8080 1883\n".to_vec(),
            v2(0x22, 0x11, &V4),
            v2(0x11, 0x11, &V4),
            v2(0x21, 0x41, &V4),
            v2(0x21, 0x11, &V4[..11]),
            v2(0x21, 0x21, &V4),
            v2(0x21, 0x11, &[&V4[..], &[0x01, 0, 2, 1][..]].concat()),
            v2(0x21, 0x11, &[&V4[..], &[0x20, 0, 1, 1][..]].concat()),
        ];
        for header in cases {
            assert_eq!(parse(&header), None, "{header:?}");
        }
    }

    /// Sends the bytes in pieces. Returns the outcome and the bytes that are left in the socket.
    fn through_a_socket(pieces: &[&[u8]]) -> (io::Result<ProxyInfo>, Vec<u8>) {
        let (mut near, far) = std::os::unix::net::UnixStream::pair().expect("a pair");
        far.set_nonblocking(true).expect("options");
        let mut socket = Socket::from(mio::net::UnixStream::from_std(far));
        let mut header = PartialProxyHeader::default();
        let mut outcome: io::Result<ProxyInfo> = Err(io::ErrorKind::WouldBlock.into());
        for piece in pieces {
            near.write_all(piece).expect("room");
            let waits = matches!(&outcome, Err(e) if e.kind() == io::ErrorKind::WouldBlock);
            if waits {
                outcome = header.read(&mut socket);
            }
        }
        drop(near);
        let mut rest = Vec::new();
        socket.read_to_end(&mut rest).expect("the rest");
        (outcome, rest)
    }

    #[test]
    fn a_header_in_any_pieces_is_read_to_its_end_and_no_further() {
        for header in [b"PROXY TCP4 10.1.2.3 10.0.0.1 8080 1883\r\n".to_vec(), v2(0x21, 0x11, &V4)] {
            let all = [&header[..], b"\r\nMQTT"].concat();
            for cut in 0..=header.len() {
                let (outcome, rest) = through_a_socket(&[&all[..cut], &all[cut..]]);
                assert_eq!(outcome.expect("a header"), peer("10.1.2.3:8080"), "{cut}");
                assert_eq!(rest, b"\r\nMQTT", "{cut}");
            }
            let single: Vec<&[u8]> = all.chunks(1).collect();
            assert_eq!(through_a_socket(&single).0.expect("a header"), peer("10.1.2.3:8080"));
        }
    }

    #[test]
    fn a_header_that_is_too_long_or_invalid_is_refused_early() {
        let endless = [&b"PROXY UNKNOWN "[..], &[b'x'; 200]].concat();
        let huge = v2(0x21, 0x11, &[0; 5000]);
        for bytes in [&endless[..], &huge, b"\x10\x0c\0\x04MQTT", b"PROXX TCP4 1.1.1.1", b"\r\n\r\n\0\r\nQUIX\n"] {
            let error = through_a_socket(&[bytes]).0.expect_err("no header");
            assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{bytes:?}");
        }
    }
}
