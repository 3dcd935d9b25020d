//! The well-known password of EMQ X. An account that has it can log in only on the host of the node.

use std::net::IpAddr;

use axum::http::{HeaderMap, header};

use super::connections::Peer;
use super::cross_site;

pub(super) const KNOWN_PASSWORD: &str = "public";

/// True if the request was made on the host of the node. False if a proxy has forwarded it. Also false if it comes from a
/// web page whose domain name resolves to this host (DNS rebinding): its `Host` header is that name.
pub(super) fn is_local(peer: Peer, headers: &HeaderMap) -> bool {
    // A proxy that adds no header is detected by the `Origin` header of the page.
    let is_page_here = cross_site::origin(headers).is_none_or(|origin| {
        origin == host(headers) || ["localhost", "127.0.0.1", "::1"].contains(&without_port(origin))
    });
    peer.is_this_host && !is_forwarded(headers) && has_plain_host(headers) && is_page_here
}

fn is_forwarded(headers: &HeaderMap) -> bool {
    net::websocket::PROXY_HEADERS.iter().any(|name| headers.contains_key(*name))
}

fn host(headers: &HeaderMap) -> &str {
    headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default()
}

/// True if the header `Host` is an address or `localhost`.
fn has_plain_host(headers: &HeaderMap) -> bool {
    let name = without_port(host(headers));
    name == "localhost" || host(headers).parse::<IpAddr>().is_ok() || name.parse::<IpAddr>().is_ok()
}

fn without_port(host: &str) -> &str {
    host.rsplit_once(':').map_or(host, |(name, _)| name).trim_matches(['[', ']'])
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderName, HeaderValue};

    use super::*;

    fn headers(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
        pairs.iter().map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value))).collect()
    }

    fn peer(address: &str) -> Peer {
        let ip: IpAddr = address.parse().expect("an address");
        Peer { address: (ip, 5).into(), is_this_host: ip.is_loopback(), is_encrypted: false }
    }

    #[test]
    fn only_requests_that_were_made_on_the_host_are_local() {
        let is_local_with = |pairs: &[_]| is_local(peer("127.0.0.1"), &headers(pairs));
        assert!(is_local_with(&[("host", "localhost:8081")]) && is_local_with(&[("host", "[::1]:8081")]));
        assert!(is_local_with(&[("host", "127.0.0.1")]));
        assert!(!is_local_with(&[("host", "localhost"), ("x-forwarded-for", "10.0.0.1")]), "a proxy");
        assert!(!is_local_with(&[("host", "evil.example:8081")]), "a name that leads here");
        assert!(!is_local(peer("10.0.0.1"), &headers(&[("host", "localhost")])));
    }
}
