//! One listener with its sockets and its state.

use std::io;
use std::sync::Arc;

use config::{ListenAddress, Protocol, Settings};
use net::listen::{self, ListenSocket, SocketFile};
use net::tls::TlsError;
use parking_lot::Mutex;

use super::gateway::GatewayListener;
use super::quic;
use super::settings::{RoutingQuotas, build_listener};
use super::tls::ListenerTlsState;
use crate::listener::Listener;
use crate::shard::message::{ShardCommand, ShardHandle};

/// An address may come after the boot, such as that of a bridge or a tunnel.
pub(super) const NO_ADDRESS: &str = "the host does not have this address";

pub(super) struct ListenerEntry {
    pub listener: Arc<Listener>,
    pub tls: Option<Arc<ListenerTlsState>>,
    /// The port of a QUIC listener, which has no sockets in the shards.
    pub quic: Option<Arc<quic::QuicPort>>,
    /// The port of a gateway listener, which has no sockets in the shards.
    pub gateway: Option<Arc<GatewayListener>>,
    /// The state of the listener, shared by its old and new versions when the settings change.
    pub state: Arc<Mutex<ListenerState>>,
}

/// State of a listener. The file of a Unix socket exists as long as the state holds it.
pub(super) enum ListenerState {
    /// The sockets, one for each shard, are bound, but the shards do not have them yet.
    Bound(BoundSockets),
    /// The shards accept clients.
    Open { _file: Option<SocketFile> },
    /// An operator has stopped the listener.
    Stopped,
    /// The listener's address is not available; the string gives the reason. The other listeners keep serving.
    PortTaken(String),
    /// The listener's certificates are unusable, or its gateway cannot start; the string gives the reason.
    BadFiles(String),
}

impl ListenerEntry {
    /// Binds a listener at node start. A fault that can go away without a change of settings is not returned as an error,
    /// and neither is any fault of a gateway.
    pub fn bind(
        settings: &Settings,
        from: &config::Listener,
        quotas: &RoutingQuotas,
        shards: usize,
    ) -> Result<ListenerEntry, String> {
        let tls = ListenerTlsState::new(from)?;
        let bad_files = match tls.as_ref().map_or(Ok(()), |tls| tls.load_files()) {
            Ok(()) => None,
            Err(why @ TlsError::Config(_)) if from.gateway.is_none() => return Err(why.to_string()),
            Err(why) => Some(ListenerState::BadFiles(why.to_string())),
        };
        let listener = build_listener(settings, from, tls.as_ref().map(|tls| tls.current.clone()), quotas, shards);
        let listener = Arc::new(listener);
        let (quic, gateway) = (quic_port(from)?, GatewayListener::new(from, &listener));
        let bound = match (&quic, &gateway) {
            (Some(port), _) => port.bind().map(|()| BoundSockets::default()),
            _ if bad_files.is_some() => Ok(BoundSockets::default()),
            (_, Some(port)) => port.bind().map(|()| BoundSockets::default()),
            (None, None) => bind(&listener, shards),
        };
        let state = match (bound, &listener.address) {
            (Ok(bound), _) => bad_files.unwrap_or(ListenerState::Bound(bound)),
            (Err(why), ListenAddress::Socket(_))
                if matches!(why.kind(), io::ErrorKind::AddrInUse | io::ErrorKind::AddrNotAvailable)
                    || gateway.is_some() =>
            {
                ListenerState::PortTaken(describe_bind_error(&why, &listener.address))
            }
            (Err(why), address) => return Err(describe_bind_error(&why, address)),
        };
        Ok(ListenerEntry { listener, tls, quic, gateway, state: Arc::new(Mutex::new(state)) })
    }

    /// Returns true if the listener accepts clients, or will accept them when the node is ready.
    pub fn is_running(&self) -> bool {
        matches!(*self.state.lock(), ListenerState::Bound(_) | ListenerState::Open { .. })
    }

    pub fn is_port_in_use(&self) -> bool {
        matches!(*self.state.lock(), ListenerState::PortTaken(_))
    }

    /// Returns the fault that keeps the listener closed.
    pub fn fault(&self) -> Option<String> {
        match &*self.state.lock() {
            ListenerState::PortTaken(why) | ListenerState::BadFiles(why) => Some(why.clone()),
            ListenerState::Bound(_) | ListenerState::Open { .. } | ListenerState::Stopped => None,
        }
    }

    pub fn fault_message(&self) -> Option<String> {
        let Listener { id, address, .. } = &*self.listener;
        self.fault().map(|why| format!("Failed to start {id} listener on {address}: {why}"))
    }

    pub async fn reload_certificates(&self) -> Result<(), String> {
        match &self.tls {
            Some(tls) => tls.reload().await,
            None => Ok(()),
        }
    }

    /// Opens the listener if its state is [`ListenerState::Bound`]. Returns true if it has opened.
    pub fn open_if_bound(&self, threads: &quic::QuicRuntime, shards: &[ShardHandle]) -> bool {
        let bound = match &mut *self.state.lock() {
            ListenerState::Bound(bound) => std::mem::take(bound),
            _ => return false,
        };
        let Err(why) = self.open(bound, threads, shards) else { return true };
        *self.state.lock() = self.state_after_error(why);
        false
    }

    /// Starts accepting clients on the given sockets, which replace any earlier sockets.
    fn open(
        &self,
        (file, sockets): BoundSockets,
        threads: &quic::QuicRuntime,
        shards: &[ShardHandle],
    ) -> Result<(), String> {
        if let Some(port) = &self.quic {
            port.open(threads, &self.listener, shards)?;
        }
        *self.state.lock() = ListenerState::Open { _file: file };
        for (shard, socket) in shards.iter().zip(sockets) {
            shard.tell(ShardCommand::Listen(self.listener.clone(), socket));
        }
        Ok(())
    }

    /// Replaces the sockets and reloads the certificates. The ports of QUIC and of gateways stay bound.
    pub async fn reopen(&self, threads: &quic::QuicRuntime, shards: &[ShardHandle]) -> Result<(), String> {
        self.reload_certificates().await?;
        let bound = match (&*self.state.lock(), &self.quic, &self.gateway) {
            // The node is not ready yet, so the sockets are still new and need no replacement.
            (ListenerState::Bound(_), ..) => return Ok(()),
            (_, Some(port), _) => port.bind().map(|()| BoundSockets::default()),
            (_, _, Some(port)) => port.bind().map(|()| BoundSockets::default()),
            (ListenerState::Open { .. }, ..) => bind_replacement_sockets(&self.listener, shards.len()),
            _ => bind(&self.listener, shards.len()),
        };
        self.open(bound.map_err(|why| describe_bind_error(&why, &self.listener.address))?, threads, shards)?;
        for shard in shards {
            let _ = shard.ask(ShardCommand::Barrier).await;
        }
        Ok(())
    }

    /// Closes the listening sockets and enters the given closed state. Existing connections stay open.
    pub async fn close(&self, state: ListenerState, shards: &[ShardHandle]) {
        let was = std::mem::replace(&mut *self.state.lock(), state);
        if let Some(port) = &self.quic {
            port.close(&self.listener);
        }
        for shard in shards {
            let listener = self.listener.id.clone();
            // If the shard is stopping, its sockets close anyway.
            let _ = shard.ask(|reply| ShardCommand::Unlisten { listener, reply }).await;
        }
        // All shards have closed the Unix socket, so dropping the old state can now remove its file.
        drop(was);
    }

    /// Logs an unexpected error and returns the resulting state, in which the node retries as for a port that is in use.
    pub fn state_after_error(&self, why: String) -> ListenerState {
        tracing::error!(listener = %self.listener.id, why, "cannot accept clients");
        ListenerState::PortTaken(why)
    }
}

/// Returns the unbound port of a QUIC listener; `None` for other protocols.
pub(super) fn quic_port(from: &config::Listener) -> Result<Option<Arc<quic::QuicPort>>, String> {
    match from.address {
        _ if from.protocol != Protocol::Quic => Ok(None),
        ListenAddress::Socket(address) => Ok(Some(Arc::new(quic::QuicPort::new(address)))),
        ListenAddress::Path(_) => Err("QUIC needs a port, with an address or without".to_owned()),
    }
}

/// One socket for each shard, and the file of a Unix socket.
pub(super) type BoundSockets = (Option<SocketFile>, Vec<ListenSocket>);

pub(super) fn bind(listener: &Listener, shards: usize) -> io::Result<BoundSockets> {
    match &listener.address {
        ListenAddress::Socket(address) => {
            listen::bind(*address, listener.backlog, shards).map(|sockets| (None, sockets))
        }
        ListenAddress::Path(path) => {
            listen::bind_unix(path, listener.backlog, shards).map(|(file, sockets)| (Some(file), sockets))
        }
    }
}

/// Returns the reason why an address cannot be listened on.
pub fn describe_bind_error(why: &io::Error, address: &ListenAddress) -> String {
    match address {
        ListenAddress::Socket(address) if why.kind() == io::ErrorKind::AddrInUse => {
            format!("port {} is in use", address.port())
        }
        _ if why.kind() == io::ErrorKind::AddrNotAvailable => NO_ADDRESS.to_owned(),
        _ => why.to_string(),
    }
}

/// Binds the sockets of a listener that may be open already.
pub(super) fn bind_replacement_sockets(listener: &Listener, shards: usize) -> io::Result<BoundSockets> {
    match &listener.address {
        ListenAddress::Socket(address) => {
            listen::bind_with_reuse_port(*address, listener.backlog, shards).map(|sockets| (None, sockets))
        }
        ListenAddress::Path(path) => {
            listen::bind_unix_replacing(path, listener.backlog, shards).map(|(file, sockets)| (Some(file), sockets))
        }
    }
}
