//! The HTTP proxies that may name the address of their clients, on WebSocket listeners and HTTP ports.

use std::net::IpAddr;

use super::listener::{AccessRule, parse_access_rule};
use crate::reader::{Setting, list};
use crate::table::settings;

settings! {
    /// The proxies that the operator has named.
    #[derive(Debug, Clone, Default, PartialEq, Eq)]
    pub struct TrustedProxies(reader) @ NewConnections {
        /// Addresses or networks of HTTP proxies, separated by commas. Only their `X-Forwarded-For` counts, on WebSocket listeners
        /// and HTTP ports.
        networks: Vec<AccessRule> = networks, ["node.trusted_proxies": Text];
    }
}

impl TrustedProxies {
    /// Trusts every host.
    pub fn all() -> TrustedProxies {
        TrustedProxies { networks: vec![AccessRule { allow: true, network: None }] }
    }

    pub fn contains(&self, address: IpAddr) -> bool {
        self.networks.iter().any(|network| network.matches(address))
    }

    /// Returns the client in a list of addresses that `peer` has sent; `None` if the list does not count. An element is `None` if
    /// it is no address.
    ///
    /// Each proxy appends the address of its own peer, so the client may have made up all that precedes the last untrusted one.
    /// A loopback address means this host only if the request has passed no other host.
    pub fn client_of(&self, peer: IpAddr, hops: &[Option<IpAddr>]) -> Option<IpAddr> {
        let is_here = |address: IpAddr| address.to_canonical().is_loopback();
        let at = hops.iter().rposition(|hop| !hop.is_some_and(|hop| self.contains(hop))).unwrap_or(0);
        let has_stayed_here = is_here(peer) && hops[at..].iter().all(|hop| hop.is_some_and(is_here));
        hops.get(at)?.filter(|client| self.contains(peer) && (has_stayed_here || !is_here(*client)))
    }
}

fn networks(setting: &Setting) -> Vec<AccessRule> {
    let networks: Option<_> = list(setting).iter().map(|it| parse_access_rule(&format!("allow {it}"))).collect();
    setting.require(networks.is_some(), "must be addresses or networks such as 10.0.0.0/8");
    networks.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_is_the_last_address_that_a_named_proxy_has_added() {
        let rule = |text| parse_access_rule(text).expect("a rule");
        let named = TrustedProxies { networks: vec![rule("allow 127.0.0.1"), rule("allow 10.0.0.0/24")] };
        let (nobody, all) = (TrustedProxies::default(), TrustedProxies::all());
        for (proxies, peer, list, client) in [
            (&nobody, "127.0.0.1", "192.0.2.1", ""),
            (&named, "10.0.1.1", "192.0.2.1", ""),
            (&named, "::ffff:10.0.0.1", "192.0.2.1", "192.0.2.1"),
            (&named, "127.0.0.1", "127.0.0.1 192.0.2.9 192.0.2.1 10.0.0.2", "192.0.2.1"),
            (&named, "127.0.0.1", "192.0.2.1 unknown", ""),
            (&named, "127.0.0.1", "", ""),
            (&named, "127.0.0.1", "127.0.0.1", "127.0.0.1"),
            (&named, "127.0.0.1", "127.0.0.1 10.0.0.2", ""),
            (&named, "10.0.0.1", "127.0.0.1", ""),
            (&all, "192.0.2.1", "192.0.2.2 192.0.2.3", "192.0.2.2"),
            (&all, "127.0.0.1", "127.0.0.1 192.0.2.3", ""),
        ] {
            let hops: Vec<_> = list.split_whitespace().map(|hop| hop.parse().ok()).collect();
            assert_eq!(
                proxies.client_of(peer.parse().expect("an address"), &hops),
                client.parse().ok(),
                "{peer} {list}"
            );
        }
    }
}
