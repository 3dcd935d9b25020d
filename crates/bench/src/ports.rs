//! Free ports on loopback for the brokers and servers that a benchmark starts.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::net::TcpListener;
use std::ops::Range;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::{Mutex, PoisonError};

use crate::Fallible;

/// These lie below the ephemeral ports of Linux, so no socket gets the port of a stopped broker from the kernel.
const CANDIDATES: Range<u16> = 20_000..30_000;
/// The first one is the port between nodes for names without a number.
const NODE_PORTS: Range<u16> = 4_370..6_370;
/// A port looks free until its broker listens. So the last ones are reserved, also against other benchmarks, by sockets with their names.
static RECENT: Mutex<VecDeque<UnixDatagram>> = Mutex::new(VecDeque::new());
const RECENT_MAX: usize = 320;

/// The ports of a broker.
#[derive(Clone, Copy)]
pub struct Ports {
    /// TCP.
    pub plain: u16,
    /// TLS.
    pub tls: u16,
    /// WebSocket.
    pub web: u16,
    /// The HTTP API.
    pub api: u16,
    between_nodes: u16,
}

impl Ports {
    pub(crate) fn free() -> Fallible<Ports> {
        let [plain, tls, web, api] = [(); 4].map(|()| free_port(CANDIDATES));
        Ok(Ports { plain: plain?, tls: tls?, web: web?, api: api?, between_nodes: free_port(NODE_PORTS)? })
    }

    /// Returns the node name whose number results in the port between nodes.
    pub(crate) fn node_name(self) -> String {
        format!("bench{}@127.0.0.1", self.between_nodes - NODE_PORTS.start)
    }
}

/// The search begins at a random port, so that it rarely meets the reservations of others.
fn free_port(range: Range<u16>) -> Fallible<u16> {
    let mut recent = RECENT.lock().unwrap_or_else(PoisonError::into_inner);
    let mut ports =
        range.clone().cycle().skip(RandomState::new().hash_one(()) as usize % range.len()).take(range.len());
    let reserve = |port: u16| {
        let name = SocketAddr::from_abstract_name(format!("emqx_bench port {port}")).ok()?;
        let reservation = UnixDatagram::bind_addr(&name).ok()?;
        TcpListener::bind(("127.0.0.1", port)).ok().map(|_| (port, reservation))
    };
    let (port, reservation) =
        ports.find_map(reserve).ok_or_else(|| format!("no port in {range:?} is free on loopback"))?;
    recent.push_front(reservation);
    recent.truncate(RECENT_MAX);
    Ok(port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ports_of_brokers_differ_and_are_not_ephemeral() {
        let brokers = [(); 14].map(|()| Ports::free().unwrap());
        let ports =
            std::collections::BTreeSet::from_iter(brokers.iter().flat_map(|it| [it.plain, it.tls, it.web, it.api]));
        assert_eq!(ports.len(), 56);
        assert!(ports.iter().all(|port| *port < 32_768), "{ports:?}");
    }
}
