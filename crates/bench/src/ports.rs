//! Free ports on loopback for the brokers and servers that a benchmark starts.

use std::collections::VecDeque;
use std::net::TcpListener;
use std::sync::{Mutex, PoisonError};

use crate::Fallible;

/// The ports that were handed out last. Their brokers may not listen yet, so the kernel may offer them again.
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
            // All are held at once, or the kernel might offer a port twice.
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

fn free_port() -> Fallible<(TcpListener, u16)> {
    let socket = TcpListener::bind("127.0.0.1:0")?;
    let port = socket.local_addr()?.port();
    Ok((socket, port))
}
