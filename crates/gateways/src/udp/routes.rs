//! The local ends of datagrams, by number. A device keeps one byte for its listener, local address and network interface.

use std::net::{IpAddr, SocketAddr, SocketAddrV6};

use net::udp::Path;
use protocols::datagram::Peer;

/// The most listeners of a gateway. The other numbers are for the local addresses of wildcard listeners.
pub const PORTS_MAX: usize = 128;

#[derive(Clone, Copy, PartialEq)]
struct Route {
    port: usize,
    local: Option<IpAddr>,
    /// The interface of a link-local IPv6 address.
    scope: u32,
}

/// The meanings of [`Peer::via`].
pub struct Routes(Vec<Route>);

impl Routes {
    pub fn new(ports: usize) -> Routes {
        Routes((0..ports).map(|port| Route { port, local: None, scope: 0 }).collect())
    }

    /// Returns the sender of a datagram. Once all numbers are taken, the kernel chooses the local address for further ones.
    pub fn peer(&mut self, port: usize, path: &Path) -> Peer {
        let scope = if let SocketAddr::V6(remote) = path.remote { remote.scope_id() } else { 0 };
        let route = Route { port, local: path.local, scope };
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
    pub fn has_local(&self, ip: IpAddr) -> bool {
        self.0.iter().any(|route| route.local == Some(ip))
    }

    /// Returns the port and the path that lead to a peer.
    pub fn back_to(&self, peer: &Peer) -> (usize, Path) {
        let Route { port, local, scope } = self.0[usize::from(peer.via)];
        let remote = match peer.ip {
            IpAddr::V4(_) => peer.address(),
            IpAddr::V6(ip) => SocketAddrV6::new(ip, peer.port, 0, scope).into(),
        };
        (port, Path { remote, local })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_way_back_is_the_way_in_and_a_full_table_keeps_the_listener() {
        let (mut routes, remote) = (Routes::new(2), "[fe80::1%3]:7".parse().unwrap());
        for host in 0..300_u16 {
            let path = Path { remote, local: Some([0xfe80, 0, 0, 0, 0, 0, 0, host].into()) };
            let peer = routes.peer(1, &path);
            let (port, back) = routes.back_to(&peer);
            assert_eq!((port, back == path), (1, host < 254));
        }
    }
}
