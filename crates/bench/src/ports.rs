//! Free ports on loopback for the brokers and servers that a benchmark starts.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::net::TcpListener;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use crate::Fallible;

/// These lie below the ephemeral ports of Linux, so no socket gets the port of a stopped broker from the kernel.
const CANDIDATES: Range<u16> = 20_000..30_000;
/// The ports that were handed out last. Their brokers may not listen yet, so they still look free.
static RECENT: Mutex<VecDeque<[u16; 4]>> = Mutex::new(VecDeque::new());
const RECENT_MAX: usize = 64;

/// The ports of a broker.
#[derive(Clone, Copy)]
pub struct Ports {
    /// TCP.
    pub plain: u16,
    /// TLS.
    pub tls: u16,
    /// WebSocket.
    pub web: u16,
}

impl Ports {
    /// Finds free ports. The port between nodes that results from the node's name is free too.
    pub(crate) fn free() -> Fallible<Ports> {
        loop {
            // All are held at once, so that they differ.
            let held = [free_port()?, free_port()?, free_port()?];
            let ports = Ports { plain: held[0].1, tls: held[1].1, web: held[2].1 };
            let between_nodes = FIRST_NODE_PORT + ports.node_number();
            let all = [ports.plain, ports.tls, ports.web, between_nodes];
            let mut recent = RECENT.lock().unwrap_or_else(PoisonError::into_inner);
            if !recent.iter().flatten().any(|port| all.contains(port))
                && TcpListener::bind(("127.0.0.1", between_nodes)).is_ok()
            {
                recent.push_front(all);
                recent.truncate(RECENT_MAX);
                return Ok(ports);
            }
        }
    }

    /// Returns the number in the node's name.
    fn node_number(self) -> u16 {
        self.plain % 2000
    }
}

/// The port between nodes, for names without a number.
const FIRST_NODE_PORT: u16 = 4370;

/// Returns a node name whose number gives the node a port of its own between nodes.
pub(crate) fn node_name(ports: Ports) -> String {
    format!("bench{}@127.0.0.1", ports.node_number())
}

/// The search begins at a random port, so that benchmarks can run side by side.
fn free_port() -> Fallible<(TcpListener, u16)> {
    let first = RandomState::new().hash_one(()) as usize % CANDIDATES.len();
    let mut ports = CANDIDATES.cycle().skip(first).take(CANDIDATES.len());
    let found = ports.find_map(|port| Some((TcpListener::bind(("127.0.0.1", port)).ok()?, port)));
    found.ok_or_else(|| format!("no port in {CANDIDATES:?} is free on loopback").into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ports_of_brokers_differ_and_are_not_ephemeral() {
        let brokers = [(); 14].map(|()| Ports::free().unwrap());
        let ports = std::collections::BTreeSet::from_iter(brokers.iter().flat_map(|it| [it.plain, it.tls, it.web]));
        assert_eq!(ports.len(), 42);
        assert!(ports.iter().all(|port| *port < 32_768), "{ports:?}");
    }
}
