//! The well-known default password, and the places from which it counts.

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

/// True if a POST request comes straight from a private network. A program may name the node as it likes. A browser, which
/// sends `Origin` with each POST, must show a page of the node under its address, because any site can point a name there.
pub(super) fn is_from_private_network(peer: Peer, headers: &HeaderMap) -> bool {
    let is_own_page = |origin| origin == host(headers) && has_plain_host(headers);
    is_private(peer.address.ip()) && !is_forwarded(headers) && cross_site::origin(headers).is_none_or(is_own_page)
}

fn is_private(address: IpAddr) -> bool {
    match address.to_canonical() {
        // 100.64.0.0/10 (RFC 6598) is common for pods.
        IpAddr::V4(v4) => {
            v4.is_private() || v4.is_loopback() || v4.is_link_local() || matches!(v4.octets(), [100, 64..128, ..])
        }
        IpAddr::V6(v6) => v6.is_unique_local() || v6.is_loopback() || v6.is_unicast_link_local(),
    }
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

    #[test]
    fn private_networks_end_at_their_borders_and_at_proxies_and_named_pages() {
        let from = |address| is_from_private_network(peer(address), &headers(&[("host", "emqx:18083")]));
        let private = "10.1.2.3 172.16.0.1 172.31.255.1 192.168.0.1 100.64.0.1 100.127.0.1 169.254.0.1 127.0.0.9 ::1 fd00::1 fe80::1 ::ffff:10.0.0.1";
        private.split(' ').for_each(|address| assert!(from(address), "{address}"));
        let public = "172.32.0.1 100.63.0.1 100.128.0.1 192.0.2.1 2001:db8::1 ::ffff:192.0.2.1";
        public.split(' ').for_each(|address| assert!(!from(address), "{address}"));
        let with = |pairs: &[_]| is_from_private_network(peer("172.17.0.1"), &headers(pairs));
        assert!(with(&[("host", "localhost:18083"), ("origin", "http://localhost:18083")]));
        assert!(!with(&[("host", "evil.example:18083"), ("origin", "http://evil.example:18083")]));
        assert!(!with(&[("host", "10.0.0.2:18083"), ("origin", "https://proxy.example")]));
        assert!(!with(&[("host", "10.0.0.2:18083"), ("via", "1.1 proxy")]));
    }
}
