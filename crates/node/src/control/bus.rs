//! Connections between nodes: their settings, their sockets, and the handshake that authenticates both sides.

use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use cluster::Cause;
use cluster::bus::handshake::{Handshake, HandshakeProgress, Peer, Trust};
use config::ssl_dist;
use net::tls::expiry::Expiry;
use net::tls::installation::Certificate;
use net::tls::{self, TlsFiles};
use net::wire::Wire;

use super::gate::Gate;
use super::old_nodes::OldNodes;
use super::wire::AsyncWire;

/// TCP user timeout: maximum time that sent data may stay unacknowledged by the peer's kernel.
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(12);

/// Settings of the connections between nodes.
#[derive(Clone, Debug)]
pub struct BusSettings {
    /// Use IPv6 only.
    pub ipv6: bool,
    /// Port of epmd on every host, in epmd mode. Otherwise the number in a node's name determines its port.
    pub epmd: Option<u16>,
    /// With the certificates of an operator: the path of the file that lists the certificates, and the base directory for relative paths in that file.
    pub tls: Option<(PathBuf, PathBuf)>,
    /// The cookie of this node, followed by additional cookies that are accepted from peers. A node without a cookie has
    /// [`cluster::bus::handshake::NO_COOKIE`] in its place.
    pub cookies: Vec<Vec<u8>>,
    /// The nodes that handshakes have refused because of their release.
    pub old_nodes: OldNodes,
}

impl BusSettings {
    /// Builds the TLS config for outgoing connections. Reads the files each time, so new certificates need no restart.
    pub(super) fn tls_client_config(&self) -> Result<Option<Arc<rustls::ClientConfig>>, String> {
        let Some((path, root)) = &self.tls else { return Ok(None) };
        let side = ssl_dist::read(path, root)?.client;
        tls::client_config(&tls_files(&side)).map(Some).map_err(|e| e.to_string())
    }

    /// Builds the TLS config for incoming connections.
    pub(super) fn tls_server_config(&self) -> Result<Option<Arc<rustls::ServerConfig>>, String> {
        let Some((path, root)) = &self.tls else { return Ok(None) };
        let side = ssl_dist::read(path, root)?.server;
        tls::server_config(&tls_files(&side)).map(Some).map_err(|e| e.to_string())
    }

    /// The certificate for incoming connections.
    pub fn certificate(&self) -> Option<Certificate> {
        let (path, root) = self.tls.as_ref()?;
        net::tls::installation::read_certificate_info("cluster", &ssl_dist::read(path, root).ok()?.server.certfile?)
    }

    /// Reads the ends of the certificates and CAs of both directions.
    pub fn expiries(&self) -> Vec<Expiry> {
        let both = self
            .tls
            .iter()
            .filter_map(|(path, root)| ssl_dist::read(path, root).ok())
            .flat_map(|it| [it.server, it.client]);
        both.flat_map(|it| {
            Expiry::of_files("cluster", it.certfile.as_deref().as_slice(), it.cacertfile.as_deref(), true)
        })
        .collect()
    }

    /// Checks that the certificate files are usable.
    ///
    /// # Errors
    /// Returns a description of the first fault, for operators.
    pub fn check_certificates(&self) -> Result<(), String> {
        self.tls_client_config()?;
        self.tls_server_config()?;
        Ok(())
    }
}

fn tls_files(side: &ssl_dist::DistTlsOptions) -> TlsFiles {
    TlsFiles {
        certfile: side.certfile.clone().unwrap_or_default(),
        keyfile: side.keyfile.clone().unwrap_or_default(),
        cacertfile: side.cacertfile.clone(),
        verify_peer: side.verify_peer,
        peer_required: side.fail_if_no_peer_cert,
        versions: Vec::new(),
    }
}

/// A connection to a peer whose handshake has succeeded.
pub struct PeerConnection {
    pub peer: Peer,
    pub address: IpAddr,
    pub wire: Wire,
    /// Bytes that were received after the end of the handshake.
    pub rest: Vec<u8>,
}

/// Sets the socket options of a connection between nodes. Small messages are sent without delay. Lost packets are
/// retransmitted at a constant interval: with exponential back-off, a link that loses a third of its packets is silent for
/// so long that its node counts as down.
pub(super) fn set_socket_options(tcp: &tokio::net::TcpStream) {
    let socket = socket2::SockRef::from(tcp);
    let _ = socket.set_tcp_nodelay(true);
    let _ = socket.set_tcp_thin_linear_timeouts(true);
    // A firewall may silently drop an idle connection's packets. This timeout closes it, so that it is reopened.
    let _ = socket.set_tcp_user_timeout(Some(UNACKNOWLEDGED_MAX));
}

/// Runs a handshake until it ends or times out. The dialling side has its first bytes in `out`, and the accepting side a `gate`.
pub(super) async fn run_handshake(
    wire: Wire,
    address: IpAddr,
    mut handshake: Handshake,
    out: Vec<u8>,
    gate: Option<&Gate>,
    old_nodes: &OldNodes,
) -> Result<PeerConnection, Cause> {
    let limit = Duration::from_millis(cluster::bus::handshake::TIME_LIMIT);
    let running = exchange(wire, address.to_canonical(), &mut handshake, out, gate);
    let result = tokio::time::timeout(limit, running).await.unwrap_or(Err(Cause::TimedOut));
    if let Some(name) = handshake.refused_old_peer() {
        old_nodes.record(name);
    } else if let Ok(connection) = &result {
        old_nodes.forget(&connection.peer.name);
    }
    result
}

async fn exchange(
    wire: Wire,
    address: IpAddr,
    handshake: &mut Handshake,
    mut out: Vec<u8>,
    gate: Option<&Gate>,
) -> Result<PeerConnection, Cause> {
    let has_certificates = wire.is_tls();
    let broken = |e: io::Error| match e.kind() {
        io::ErrorKind::InvalidData if has_certificates => Cause::BadCertificate,
        _ => Cause::Closed,
    };
    let (mut wire, mut buffer) = (AsyncWire::new(wire).map_err(broken)?, [0; 4096]);
    let end = loop {
        wire.write_all(&std::mem::take(&mut out)).await.map_err(broken)?;
        let read = wire.try_read(&mut buffer);
        // A read also advances TLS, which has keying material before its first data.
        if let Some(material) = wire.keying_material() {
            handshake.bind_to_tls_channel(&material, &mut out);
        } else if has_certificates && matches!(read, Ok(1..)) {
            return Err(Cause::BadCertificate);
        }
        match read {
            Ok(0) => return Err(Cause::Closed),
            Ok(count) => match handshake.receive(&buffer[..count], &mut out) {
                HandshakeProgress::More => {}
                HandshakeProgress::Encrypt => {
                    wire.write_all(&std::mem::take(&mut out)).await.map_err(broken)?;
                    wire = AsyncWire::new(start_tls(wire.into_wire(), gate.is_some())?).map_err(broken)?;
                }
                HandshakeProgress::Done { mut peer, used } => {
                    if let Some(gate) = gate.filter(|_| peer.trust == Trust::Guest)
                        && let Err(cause) = gate.check_caller(&mut peer, address).await
                    {
                        out = Handshake::refusal(cause);
                        break Err(cause);
                    }
                    break Ok((peer, buffer[used..count].to_vec()));
                }
                HandshakeProgress::Close(cause) => break Err(cause),
            },
            Err(e) if e.kind() != io::ErrorKind::WouldBlock => return Err(broken(e)),
            Err(_) if out.is_empty() => {
                let is_flushed = wire.try_flush().map_err(broken)?;
                wire.ready(!is_flushed).await.map_err(broken)?;
            }
            Err(_) => {}
        }
    };
    // The last message goes out also if it is a refusal.
    wire.write_all(&out).await.map_err(broken)?;
    end.map(|(peer, rest)| PeerConnection { peer, address, wire: wire.into_wire(), rest })
}

/// Starts TLS on a plain connection, with a key that lives as long as this process (decisions/cluster.md#encrypted-links).
fn start_tls(wire: Wire, is_server: bool) -> Result<Wire, Cause> {
    static CONFIGS: LazyLock<Option<(Arc<rustls::ServerConfig>, Arc<rustls::ClientConfig>)>> = LazyLock::new(|| {
        tls::self_made_configs().inspect_err(|error| tracing::error!(%error, "TLS between nodes cannot be used")).ok()
    });
    let (Wire::Plain(socket), Some((server, client))) = (wire, CONFIGS.clone()) else { return Err(Cause::Closed) };
    let wire = match is_server {
        true => Wire::accept_link_tls(socket, server),
        false => Wire::connect_link_tls(socket, client, IpAddr::V4(Ipv4Addr::UNSPECIFIED).into()),
    };
    wire.map_err(|_| Cause::Closed)
}
