//! The rules and counters of a listener, which all shards share.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use config::{AccessRule, FixedSettingReasons, ListenAddress, Protocol, Zone};
use net::socket::Socket;
use net::stream::{Stream, TransportLayers};
use net::tls::identity::CertNameMapping;
use net::tls::listener::ServerTls;
use net::tls::weak::WeakTlsWarnings;
use net::websocket::WebSocketRules;
use parking_lot::Mutex;

use crate::shard::flapping::FlappingPolicy;
use crate::shard::rate_limit::RateLimits;

/// Maximum number of gateway protocol versions for which a shared endpoint is cached.
const VERSIONS_MAX: usize = 16;

/// A listener of this node. A change of settings creates a new `Listener` that shares the counters of the old one.
#[derive(Clone)]
pub struct Listener {
    /// Number of settings changes before this `Listener` was created.
    pub generation: u64,
    /// Id of the listener, such as `mqtt:tcp:external`.
    pub id: Arc<String>,
    pub protocol: Protocol,
    /// The listen address, as given in the settings.
    pub address: ListenAddress,
    /// The listener's id and address, shared by all its clients.
    pub endpoint: Arc<broker::Endpoint>,
    /// A separate endpoint for each protocol version that the clients of a gateway have used.
    pub(crate) versions: Arc<Mutex<Vec<Arc<broker::Endpoint>>>>,
    pub backlog: u32,
    pub acceptors: u64,
    /// Access rules by client address. The first matching rule applies.
    pub access: Vec<AccessRule>,
    pub connections_max: u64,
    /// Maximum number of connections that all shards together accept per second; 0: no limit.
    pub connections_per_second_max: u64,
    pub nodelay: bool,
    pub recv_buffer_bytes: Option<usize>,
    pub send_buffer_bytes: Option<usize>,
    /// Timeout for a load balancer to send its PROXY header; `None`: no header is expected.
    pub proxy_timeout: Option<Duration>,
    /// Timeout for the TLS handshake.
    pub handshake_timeout: Duration,
    /// Timeout for receiving the CONNECT, after the TLS handshake.
    pub connect_timeout: Duration,
    /// Maximum time for which a client may not read its output; `None`: no limit.
    pub send_timeout: Option<Duration>,
    pub zone: Arc<Zone>,
    /// Selects the certificate fields that are used as client id and user name.
    pub identity: CertNameMapping,
    /// The policy for banning clients that reconnect too often.
    pub flapping: Option<FlappingPolicy>,
    /// Limits on the sending rate of clients.
    pub rate_limits: RateLimits,
    /// TLS configuration of a TLS listener, replaced when certificates are reloaded. Empty while the files are unusable.
    pub tls: Option<Arc<ArcSwapOption<ServerTls>>>,
    /// Warnings about clients with outdated TLS.
    pub weak_tls: Arc<WeakTlsWarnings>,
    /// HTTP and WebSocket rules; only set on WebSocket listeners.
    pub web: Option<Arc<WebSocketRules>>,
    pub counts: Arc<ListenerCounters>,
}

/// Counters of a listener.
#[derive(Default)]
pub struct ListenerCounters {
    current: AtomicU64,
    /// The last time at which the process had no file descriptor for a client, in milliseconds since 1970.
    pub lacked_files_at: AtomicU64,
    /// The current second, and the connections accepted in it.
    rate: Mutex<(u64, u64)>,
    ended: Mutex<BTreeMap<&'static str, u64>>,
}

impl Listener {
    /// Returns true if `other` is the same listener, possibly with other settings.
    pub fn is_same_as(&self, other: &Listener) -> bool {
        Arc::ptr_eq(&self.counts, &other.counts)
    }

    /// Returns the settings for an existing connection that was accepted under the older settings `before`.
    pub(crate) fn for_existing_connection(&self, before: &Listener, fixed: FixedSettingReasons) -> Listener {
        Listener {
            generation: self.generation,
            zone: Arc::new(self.zone.for_connection(&before.zone, fixed)),
            send_timeout: self.send_timeout,
            flapping: self.flapping,
            rate_limits: self.rate_limits.clone(),
            ..before.clone()
        }
    }

    /// Returns the maximum length of a CONNECT; a longer packet is refused before it is buffered. So a connection needs
    /// little more than 64 KiB in total before authentication. The limit is lower for QUIC, whose connections need the most
    /// memory for other state.
    pub fn connect_bytes_max(&self) -> usize {
        match self.protocol {
            Protocol::Quic => 16 << 10,
            _ => 64 << 10,
        }
    }

    /// Returns whether another connection may be accepted in this second. If not, clients wait in the backlog of the socket.
    pub fn may_accept(&self, second: u64) -> bool {
        if self.connections_per_second_max == 0 {
            return true;
        }
        let rate = self.counts.rate.lock();
        rate.0 != second || rate.1 < self.connections_per_second_max
    }

    /// Returns whether the access rules allow an address.
    pub fn allows_address(&self, from: IpAddr) -> bool {
        self.access.iter().find(|rule| rule.matches(from)).is_none_or(|rule| rule.allow)
    }

    /// Returns the endpoint for a gateway protocol version. Devices choose the version, so the cache evicts its oldest entry
    /// when full.
    pub(crate) fn endpoint_for(&self, version: &str) -> Arc<broker::Endpoint> {
        let gateway = self.endpoint.gateway.map(|gateway| gateway.with_version(version));
        let mut versions = self.versions.lock();
        if let Some(known) = versions.iter().find(|endpoint| endpoint.gateway == gateway) {
            return known.clone();
        }
        versions.truncate(VERSIONS_MAX - 1);
        versions.insert(0, Arc::new(broker::Endpoint { gateway, ..(*self.endpoint).clone() }));
        versions[0].clone()
    }

    /// Counts a new connection, or returns the reason for refusing it.
    pub fn admit_connection(&self, from: IpAddr, second: u64) -> Result<(), &'static str> {
        if self.connections_per_second_max > 0 {
            let mut rate = self.counts.rate.lock();
            if rate.0 != second {
                *rate = (second, 0);
            }
            rate.1 += 1;
        }
        if !self.allows_address(from) {
            return Err("access");
        }
        if self.counts.current.fetch_add(1, Ordering::Relaxed) >= self.connections_max {
            self.counts.current.fetch_sub(1, Ordering::Relaxed);
            return Err("max_connections");
        }
        Ok(())
    }

    /// Creates the stream of an accepted connection.
    pub fn create_stream(&self, socket: Socket) -> io::Result<Stream> {
        let tls = match self.tls.as_ref().map(|tls| tls.load_full()) {
            None => None,
            Some(current) => match current.as_deref() {
                Some(ServerTls::Stream(context)) => Some(context.clone()),
                _ => return Err(io::Error::other("the listener has no certificates")),
            },
        };
        let layers = TransportLayers { tls, web: self.web.clone() };
        match self.proxy_timeout {
            None => Ok(Stream::new(socket, layers)),
            Some(_) => Ok(Stream::behind_proxy(socket, layers)),
        }
    }

    /// Sets the options of a socket. Connections inherit them from the listening socket, except Unix sockets. Errors are ignored,
    /// as clients can be served without these options.
    pub fn set_socket_options(&self, socket: &impl AsFd) {
        let socket = socket2::SockRef::from(socket);
        let _ = socket.set_tcp_nodelay(self.nodelay);
        if let Some(bytes) = self.recv_buffer_bytes {
            let _ = socket.set_recv_buffer_size(bytes);
        }
        if let Some(bytes) = self.send_buffer_bytes {
            let _ = socket.set_send_buffer_size(bytes);
        }
    }

    /// Switches on the keep-alive of TCP for an accepted connection, if its zone asks for that.
    pub fn set_tcp_keepalive(&self, socket: &impl AsFd) {
        let Some([idle, interval, probes]) = self.zone.tcp_keepalive else { return };
        let [idle, interval] = [idle, interval].map(|seconds| Duration::from_secs(seconds.into()));
        let times = socket2::TcpKeepalive::new().with_time(idle).with_interval(interval).with_retries(probes.into());
        let _ = socket2::SockRef::from(socket).set_tcp_keepalive(&times);
    }

    /// Removes a connection from the count, and counts the cause of its end.
    pub fn release_connection(&self, cause: &'static str) {
        self.counts.current.fetch_sub(1, Ordering::Relaxed);
        *self.counts.ended.lock().entry(cause).or_default() += 1;
    }

    /// Number of open connections.
    pub fn open_connection_count(&self) -> u64 {
        self.counts.current.load(Ordering::Relaxed)
    }

    /// Number of ended connections by cause.
    pub fn closed_counts_by_cause(&self) -> BTreeMap<&'static str, u64> {
        self.counts.ended.lock().clone()
    }
}
