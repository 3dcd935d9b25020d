//! Numbers for the local ends of datagrams, so that a device needs only one byte for its listener, local address and
//! interface.

use std::net::{IpAddr, SocketAddr, SocketAddrV6};

use net::udp::UdpPath;
use protocols::datagram::Peer;

/// Maximum number of listeners of a gateway. The remaining numbers are for the local addresses of wildcard listeners.
pub const PORTS_MAX: usize = 128;

#[derive(Clone, Copy, PartialEq)]
struct LocalEndpoint {
    port: usize,
    local: Option<IpAddr>,
    /// The interface of a link-local IPv6 address.
    scope: u32,
}

/// The listener, local address and interface for each value of [`Peer::via`].
pub struct LocalEndpoints(Vec<LocalEndpoint>);

impl LocalEndpoints {
    pub fn new(ports: usize) -> LocalEndpoints {
        LocalEndpoints((0..ports).map(|port| LocalEndpoint { port, local: None, scope: 0 }).collect())
    }

    /// Returns the sender of a datagram. If all [`Peer::via`] numbers are in use, a new local address gets none, and the
    /// kernel then chooses the source address of the replies.
    pub fn peer_for_path(&mut self, port: usize, path: &UdpPath) -> Peer {
        let scope = if let SocketAddr::V6(remote) = path.remote { remote.scope_id() } else { 0 };
        let route = LocalEndpoint { port, local: path.local, scope };
        let via = match self.0.iter().position(|known| *known == route) {
            Some(via) => via,
            None if self.0.len() > usize::from(u8::MAX) => port,
            None => {
                self.0.push(route);
                self.0.len() - 1
            }
        };
        Peer::plain(path.remote, via as u8)
    }

    /// Returns whether datagrams have come to this local address.
    pub fn has_local_address(&self, ip: IpAddr) -> bool {
        self.0.iter().any(|route| route.local == Some(ip))
    }

    /// Returns the port and the path that lead to a peer.
    pub fn path_to_peer(&self, peer: &Peer) -> (usize, UdpPath) {
        let LocalEndpoint { port, local, scope } = self.0[usize::from(peer.via)];
        let remote = match peer.ip {
            IpAddr::V4(_) => peer.address(),
            IpAddr::V6(ip) => SocketAddrV6::new(ip, peer.port, 0, scope).into(),
        };
        (port, UdpPath { remote, local })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_way_back_is_the_way_in_and_a_full_table_keeps_the_listener() {
        let (mut routes, remote) = (LocalEndpoints::new(2), "[fe80::1%3]:7".parse().unwrap());
        for host in 0..300_u16 {
            let path = UdpPath { remote, local: Some([0xfe80, 0, 0, 0, 0, 0, 0, host].into()) };
            let peer = routes.peer_for_path(1, &path);
            let (port, back) = routes.path_to_peer(&peer);
            assert_eq!((port, back == path), (1, host < 254));
        }
    }
}
