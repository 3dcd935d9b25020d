//! Outgoing connections to other nodes: links of the cluster machine, data lanes, and probes.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use cluster::bus::handshake::{ConnectionPurpose, ENCRYPTS, Handshake, HandshakeIdentity, NO_COOKIE};
use cluster::{Cause, DialId, NodeId, NodeName};
use net::wire::Wire;
use parking_lot::RwLock;
use platform::Clock;
use rustls::pki_types::ServerName;
use tokio::net::TcpSocket;

use super::bus::{BusSettings, PeerConnection, run_handshake, set_socket_options};
use super::gate::Gate;
use super::message::ControlMessage;
use crate::shard::message::OutgoingLaneConnection;

/// Time limit for the lookup of a host name, and for a TCP connection.
const CONNECT_LIMIT: Duration = Duration::from_secs(5);

/// Opens connections to other nodes, using the identity of this node.
#[derive(Clone)]
pub struct Dialer {
    pub bus: BusSettings,
    /// This node as it presents itself in handshakes; `None` before it has an identity.
    pub local: Arc<RwLock<Option<HandshakeIdentity>>>,
    pub clock: Arc<Clock>,
    pub(super) gate: Gate,
}

impl Dialer {
    /// Returns the identity that this node currently presents in handshakes.
    ///
    /// # Errors
    /// [`Cause::Closed`] before this node has an identity.
    pub(super) fn local_identity(&self) -> Result<HandshakeIdentity, Cause> {
        self.local.read().clone().ok_or(Cause::Closed)
    }

    /// True while this node has no cookie, and its cluster of release 0.6 has not made a secret yet.
    pub fn lacks_secret(&self) -> bool {
        let configured = &self.bus.cookies;
        let has_only_these = |local: &HandshakeIdentity| local.cookies.iter().all(|it| configured.contains(it));
        configured.iter().any(|it| it == NO_COOKIE) && self.local.read().as_ref().is_some_and(has_only_these)
    }

    /// Connects to the node of that name, which must have proved a cookie or be admitted.
    pub(super) async fn dial(&self, name: NodeName, purpose: ConnectionPurpose) -> Result<PeerConnection, Cause> {
        let mut made = dial(&self.bus, self.local_identity()?, name.clone(), purpose, &self.clock).await?;
        if made.peer.name != name {
            return Err(Cause::NameMismatch);
        }
        self.gate.check_dialled(&mut made.peer, made.address).await.map(|()| made)
    }

    /// Connects to a node at an address that is known already.
    pub(super) async fn dial_address(
        &self,
        address: SocketAddr,
        name: NodeName,
        purpose: ConnectionPurpose,
    ) -> Result<PeerConnection, Cause> {
        let local = self.local_identity()?;
        let tcp = connect(address, &local).await?;
        handshake_outgoing(&self.bus, local, name, tcp, purpose, &self.clock).await
    }

    /// Opens a control link for the cluster state machine. Returns the result as a message for the control thread.
    pub(super) async fn dial_link(self, dial_id: DialId, name: NodeName) -> ControlMessage {
        // Read the identity only now, because it may have changed since the cluster state machine requested the connection.
        let local = self.local_identity();
        let own = local.as_ref().map(|local| local.id).unwrap_or_default();
        let dialled = match local {
            Ok(local) => dial(&self.bus, local, name, ConnectionPurpose::Control, &self.clock).await,
            Err(cause) => Err(cause),
        };
        match dialled {
            Ok(PeerConnection { mut peer, address, wire, rest }) => {
                // A peer that is not admitted stays a guest.
                let _ = self.gate.check_dialled(&mut peer, address).await;
                ControlMessage::LinkUp { dial: Some(dial_id), own, peer: Box::new(peer), wire: Box::new(wire), rest }
            }
            Err(cause) => ControlMessage::DialFailed { dial: dial_id, cause },
        }
    }

    /// Connects the data lane of a shard to a peer. Returns the outcome for the control thread.
    pub(super) async fn dial_lane(self, node: NodeId, name: NodeName, shard: usize) -> ControlMessage {
        let dialled = self.dial(name, ConnectionPurpose::Data(shard as u16)).await;
        let made = dialled.ok().filter(|connection| connection.peer.id == node);
        let made = made.map(|PeerConnection { peer, wire, rest, .. }| {
            Box::new(OutgoingLaneConnection { incarnation: peer.incarnation, wire, rest })
        });
        ControlMessage::LaneOut { node, shard, made }
    }

    /// Makes the connection for a data lane of a peer that cannot connect to this node. `None` if this node cannot connect
    /// either.
    pub(super) async fn dial_reverse_lane(self, name: NodeName, lane: u16) -> Option<ControlMessage> {
        let own = self.local_identity().ok()?.id;
        let PeerConnection { peer, wire, rest, .. } = self.dial(name, ConnectionPurpose::Reverse(lane)).await.ok()?;
        Some(ControlMessage::LaneIn { own, peer: Box::new(peer), lane, wire: Box::new(wire), rest })
    }
}

/// Connects to the node of that name, and presents `local` as the caller.
pub(super) async fn dial(
    settings: &BusSettings,
    local: HandshakeIdentity,
    name: NodeName,
    purpose: ConnectionPurpose,
    clock: &Clock,
) -> Result<PeerConnection, Cause> {
    let mut tcp = Err(Cause::TimedOut);
    for ip in resolve(name.host(), settings).await? {
        tcp = match lookup_peer_port(settings, ip, &name).await {
            Ok(port) => connect(SocketAddr::new(ip, port), &local).await,
            Err(cause) => Err(cause),
        };
        if tcp.is_ok() {
            break;
        }
    }
    if matches!(tcp, Err(Cause::NodeDown)) {
        settings.old_nodes.forget(&name);
    }
    handshake_outgoing(settings, local, name, tcp?, purpose, clock).await
}

/// Runs the TLS handshake, if TLS is enabled, and then the cluster handshake.
async fn handshake_outgoing(
    settings: &BusSettings,
    mut local: HandshakeIdentity,
    name: NodeName,
    tcp: mio::net::TcpStream,
    purpose: ConnectionPurpose,
    clock: &Clock,
) -> Result<PeerConnection, Cause> {
    // Data lanes carry no secret of the cluster, and TLS would cost their messages over a tenth more (decisions/cluster.md#encrypted-links).
    if matches!(purpose, ConnectionPurpose::Data(_) | ConnectionPurpose::Reverse(_)) {
        local.capabilities &= !ENCRYPTS;
    }
    let address = tcp.peer_addr().map_err(|_| Cause::Closed)?.ip();
    let wire = wrap_in_tls_if_enabled(settings, tcp, &name)?;
    let mut out = Vec::new();
    let handshake = Handshake::dial(local, name, purpose, platform::random::bytes(), clock.cluster_now(), &mut out);
    run_handshake(wire, address, handshake, out, None, &settings.old_nodes).await
}

/// Returns the port on which a node listens for peers.
async fn lookup_peer_port(settings: &BusSettings, host: IpAddr, name: &NodeName) -> Result<u16, Cause> {
    let Some(epmd) = settings.epmd else { return Ok(cluster::port_of(name.short_name())) };
    match discovery::epmd::lookup(host, epmd, name.short_name()).await {
        Ok(Some(port)) => Ok(port),
        Ok(None) => Err(Cause::NodeDown),
        Err(e) if e.kind() == io::ErrorKind::ConnectionRefused => Err(Cause::NodeDown),
        Err(_) => Err(Cause::TimedOut),
    }
}

async fn resolve(host: &str, settings: &BusSettings) -> Result<Vec<IpAddr>, Cause> {
    let found = tokio::time::timeout(CONNECT_LIMIT, tokio::net::lookup_host((host, 0))).await;
    let mut found: Vec<IpAddr> = match found {
        Ok(Ok(addresses)) => addresses.map(|a| a.ip()).collect(),
        Ok(Err(_)) | Err(_) => Vec::new(),
    };
    // TLS has no transport of its own for IPv6, so it takes that family for a host without another one.
    let ipv6 = settings.ipv6 || (settings.tls.is_some() && found.iter().all(IpAddr::is_ipv6));
    found.retain(|ip| ip.is_ipv6() == ipv6);
    if found.is_empty() { Err(Cause::TimedOut) } else { Ok(found) }
}

async fn connect(address: SocketAddr, local: &HandshakeIdentity) -> Result<mio::net::TcpStream, Cause> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() };
    let socket = socket.map_err(|_| Cause::TimedOut)?;
    // Without a cookie the address may have to vouch for the name, and the kernel may choose another address of this host.
    let own = local.name.host().parse::<IpAddr>().ok().filter(|own| !own.is_loopback() && !address.ip().is_loopback());
    if let Some(own) = own.filter(|_| local.cookies.iter().any(|cookie| cookie == NO_COOKIE)) {
        // This fails behind a NAT, which then sets the address.
        let _ = socket.bind(SocketAddr::new(own, 0));
    }
    let connecting = tokio::time::timeout(CONNECT_LIMIT, socket.connect(address));
    let tcp = match connecting.await {
        Ok(Ok(tcp)) => tcp,
        Ok(Err(e)) if e.kind() == io::ErrorKind::ConnectionRefused => return Err(Cause::NodeDown),
        Ok(Err(_)) | Err(_) => return Err(Cause::TimedOut),
    };
    set_socket_options(&tcp);
    tcp.into_std().map(mio::net::TcpStream::from_std).map_err(|_| Cause::Closed)
}

fn wrap_in_tls_if_enabled(settings: &BusSettings, tcp: mio::net::TcpStream, name: &NodeName) -> Result<Wire, Cause> {
    let config = settings.tls_client_config().map_err(|error| {
        tracing::error!(%error, "TLS between nodes cannot be used");
        Cause::BadCertificate
    })?;
    let Some(config) = config else { return Ok(Wire::plain(tcp)) };
    let server = ServerName::try_from(name.host().to_owned()).map_err(|_| Cause::BadCertificate)?;
    Wire::connect_link_tls(tcp, config, server).map_err(|_| Cause::BadCertificate)
}
