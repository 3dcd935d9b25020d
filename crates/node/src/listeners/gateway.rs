//! The port of a gateway. The node binds it and keeps its rules up to date; the thread of the gateway serves it.

use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::sync::{Arc, OnceLock};

use config::ListenAddress;
use config::gateways::Kind;
use parking_lot::Mutex;

use crate::listener::Listener;

/// A listener of a gateway. It is kept when the settings change, unless its address changes.
pub struct GatewayListener {
    pub kind: Kind,
    address: SocketAddr,
    current: Mutex<Arc<Listener>>,
    /// The listening socket. It stays bound while the gateway restarts.
    socket: OnceLock<OwnedFd>,
}

impl GatewayListener {
    /// Returns an unbound port; `None` for a listener of MQTT.
    pub(super) fn new(from: &config::Listener, rules: &Arc<Listener>) -> Option<Arc<GatewayListener>> {
        let (kind, &ListenAddress::Socket(address)) = (from.gateway?, &from.address) else { return None };
        Some(Arc::new(GatewayListener { kind, address, current: Mutex::new(rules.clone()), socket: OnceLock::new() }))
    }

    /// Returns the current listener rules, which apply to new clients.
    pub fn current_rules(&self) -> Arc<Listener> {
        self.current.lock().clone()
    }

    /// Returns a duplicate of the non-blocking socket's file descriptor.
    pub fn socket(&self) -> io::Result<OwnedFd> {
        self.socket.get().ok_or(io::ErrorKind::NotConnected)?.try_clone()
    }

    pub(super) fn update_rules(&self, rules: &Arc<Listener>) {
        self.socket.get().into_iter().for_each(|socket| rules.set_socket_options(socket));
        *self.current.lock() = rules.clone();
    }

    /// Binds the socket, unless it is bound.
    pub(super) fn bind(&self) -> io::Result<()> {
        if self.socket.get().is_none() {
            let _ = self.socket.set(self.bind_to(self.address)?);
        }
        Ok(())
    }

    /// Checks that the IP address is local to this host. Used while another listener still occupies the port.
    pub(super) fn check_ip(&self) -> io::Result<()> {
        self.bind_to(SocketAddr::new(self.address.ip(), 0)).map(drop)
    }

    fn bind_to(&self, address: SocketAddr) -> io::Result<OwnedFd> {
        let rules = self.current_rules();
        let socket: OwnedFd = if rules.protocol.is_over_udp() {
            net::udp::bind(address, rules.recv_buffer_bytes, rules.send_buffer_bytes)?.into()
        } else {
            net::listen::bind_exclusive(address)?.into()
        };
        rules.set_socket_options(&socket);
        Ok(socket)
    }
}
