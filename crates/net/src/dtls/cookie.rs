//! Stateless cookies (RFC 6347 §4.2.1). A client must prove its address before the server allocates memory or sends large
//! replies.

use std::net::{IpAddr, SocketAddr};

use super::record::{ClientHello, HELLO_VERIFY_REQUEST, VERSION_1_0, handshake_record};
use super::secret;

/// Cookies change after this many milliseconds. A cookie stays valid for the rest of its interval and for the next interval.
const PERIOD_MS: u64 = 60_000;

/// Returns whether a ClientHello has a cookie that was sent to this address lately.
pub fn is_valid(from: SocketAddr, hello: &ClientHello<'_>, now: u64) -> bool {
    let Ok(shown) = <&[u8; 16]>::try_from(hello.cookie) else { return false };
    [now, now.saturating_sub(PERIOD_MS)].iter().any(|at| openssl::memcmp::eq(shown, &compute_cookie(from, hello, *at)))
}

/// Returns the HelloVerifyRequest for a ClientHello. It is useless for amplification attacks: it has 44 bytes, and a
/// [`ClientHello`] has at least 61.
pub fn hello_verify_request(from: SocketAddr, hello: &ClientHello<'_>, now: u64) -> Vec<u8> {
    let cookie = compute_cookie(from, hello, now);
    let body = [&VERSION_1_0[..], &[cookie.len() as u8], &cookie].concat();
    handshake_record(hello.record_sequence, HELLO_VERIFY_REQUEST, hello.message_sequence, &body)
}

fn compute_cookie(from: SocketAddr, hello: &ClientHello<'_>, at: u64) -> [u8; 16] {
    let ip = match from.ip() {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    let period = at / PERIOD_MS;
    secret::keyed_hash(&[b"cookie", &period.to_be_bytes(), &ip.octets(), &from.port().to_be_bytes(), hello.random])
}
