//! Connections between nodes: their settings, their sockets, and the handshake that authenticates both sides.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use cluster::Cause;
use cluster::bus::handshake::{Handshake, HandshakeProgress, Peer};
use config::ssl_dist;
use net::tls::expiry::Expiry;
use net::tls::installation::Certificate;
use net::tls::{self, TlsFiles};
use net::wire::Wire;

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
    /// With TLS: the path of the file that lists the certificates, and the base directory for relative paths in that file.
    pub tls: Option<(PathBuf, PathBuf)>,
    /// The cookie of this node, followed by additional cookies that are accepted from peers.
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

/// Runs a handshake until it ends or times out. `out` holds the first bytes to send.
pub(super) async fn run_handshake(
    wire: Wire,
    mut handshake: Handshake,
    mut out: Vec<u8>,
    old_nodes: &OldNodes,
) -> Result<PeerConnection, Cause> {
    let limit = Duration::from_millis(cluster::bus::handshake::TIME_LIMIT);
    let running = async {
        let encrypted = wire.is_tls();
        let broken = |e: io::Error| {
            if encrypted && e.kind() == io::ErrorKind::InvalidData { Cause::BadCertificate } else { Cause::Closed }
        };
        let mut wire = AsyncWire::new(wire).map_err(|_| Cause::Closed)?;
        let mut buffer = [0; 4096];
        let mut end = None;
        loop {
            while !out.is_empty() {
                match wire.try_write(&out) {
                    Ok(count) => drop(out.drain(..count)),
                    Err(e) if e.kind() == io::ErrorKind::WouldBlock => break,
                    Err(e) => return Err(broken(e)),
                }
            }
            let pushed = wire.try_flush().map_err(broken)?;
            // Flush the last message, even if it is a refusal, before ending the handshake.
            if out.is_empty()
                && pushed
                && let Some(end) = end.take()
            {
                return match end {
                    Ok((peer, rest)) => Ok(PeerConnection { peer, wire: wire.into_wire(), rest }),
                    Err(cause) => Err(cause),
                };
            }
            if end.is_none() {
                match wire.try_read(&mut buffer) {
                    Ok(0) => return Err(Cause::Closed),
                    Ok(count) => {
                        // Data can only be read after the TLS handshake is complete, so the keying material is available
                        // now.
                        if let Some(material) = wire.keying_material() {
                            handshake.bind_to_tls_channel(&material);
                        } else if encrypted {
                            return Err(Cause::BadCertificate);
                        }
                        match handshake.receive(&buffer[..count], &mut out) {
                            HandshakeProgress::More => {}
                            HandshakeProgress::Done { peer, used } => {
                                end = Some(Ok((peer, buffer[used..count].to_vec())))
                            }
                            HandshakeProgress::Close(cause) => end = Some(Err(cause)),
                        }
                        continue;
                    }
                    Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                    Err(e) => return Err(broken(e)),
                }
            }
            wire.ready(!out.is_empty() || !pushed).await.map_err(|_| Cause::Closed)?;
        }
    };
    let result = tokio::time::timeout(limit, running).await.unwrap_or(Err(Cause::TimedOut));
    if let Some(name) = handshake.refused_old_peer() {
        old_nodes.record(name);
    } else if let Ok(connection) = &result {
        old_nodes.forget(&connection.peer.name);
    }
    result
}
