//! The address of a WebSocket client for which a proxy or a web page has connected (decisions/management.md#the-first-password).

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use config::TrustedProxies;

/// The headers that show that a request has passed a proxy.
pub const PROXY_HEADERS: [&str; 4] = ["forwarded", "x-forwarded-for", "x-real-ip", "via"];

/// The statements of an upgrade request about its client.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Relay {
    /// True if the request has the header of a proxy.
    pub(super) is_proxied: bool,
    /// The addresses in the listener's `proxy_address_header`.
    pub(super) hops: Vec<Option<IpAddr>>,
    pub(super) port: Option<u16>,
    /// True if a web page that is not from loopback has opened the connection.
    pub(super) is_foreign_page: bool,
}

impl Relay {
    /// Returns the address of the client. It is a loopback address only if the client is a program or a page of this host. Any
    /// other client that arrives by loopback gets 0.0.0.0, so that no login or ACL source takes it for a local one.
    pub fn client_address(&self, peer: SocketAddr, proxies: &TrustedProxies) -> SocketAddr {
        let named = proxies.client_of(peer.ip(), &self.hops);
        let mut client = named.map_or(peer, |ip| SocketAddr::new(ip, self.port.unwrap_or(peer.port())));
        let is_from_elsewhere = self.is_foreign_page || (self.is_proxied && named.is_none());
        if is_from_elsewhere && client.ip().to_canonical().is_loopback() {
            client.set_ip(Ipv4Addr::UNSPECIFIED.into());
        }
        client
    }
}

/// True if the value of an `Origin` header names this host. Paho sends the address that it has dialled, also IPv6 without
/// brackets. A name other than `localhost` does not count even if it leads here, because any site can point its name at loopback.
pub(super) fn is_loopback_origin(origin: &str) -> bool {
    let Some((_, place)) = origin.trim_end_matches('/').split_once("://") else { return false };
    let without_port = place.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok()).map(|(host, _)| host);
    [place, without_port.unwrap_or(place)].iter().any(|host| {
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
        host.eq_ignore_ascii_case("localhost")
            || address.is_ok_and(|address| address.to_canonical().is_loopback() || address.is_unspecified())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_origins_on_loopback_are_local() {
        let local = "http://localhost:18083 https://LOCALHOST ws://127.0.0.1:8083/ http://[::1]:80 http://[::1] http://::1:8083";
        local.split(' ').for_each(|origin| assert!(is_loopback_origin(origin), "{origin}"));
        let foreign = "null file:// localhost http://10.0.0.1 http://localhost.example http://127.0.0.1.example:80 http://localhost:80@example";
        foreign.split(' ').for_each(|origin| assert!(!is_loopback_origin(origin), "{origin}"));
    }
}
