//! Probes of other nodes for `cluster doctor` and for discovery: a short connection that shows the identity, version, clock and
//! certificate of a node, and whether the node can connect back.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use cluster::bus::handshake::{ConnectionPurpose, ENCRYPTS, HandshakeIdentity, MAGIC, Peer};
use cluster::{Cause, NodeName};
use discovery::{DiscoveryHandle, JoinFacts, JoinPolicy};
use platform::Clock;
use platform::product::VERSION;
use rustls::pki_types::ServerName;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::bus::{BusSettings, PeerConnection};
use super::dial::{self, Dialer};
use super::message::{ControlCommand, ControlHandle};
use super::wire::AsyncWire;
use crate::doctor::{PeerInfo, Probe, ProbeError};

/// Probe request for the version and clock of a node. The answer is a [`ProbeAnswer`].
const ASK_FACTS: u8 = b'h';
/// Probe request like `ASK_FACTS`, but the probed node first tries to connect back to the caller.
const ASK_CONNECT_BACK: u8 = b'b';
/// Probe request like `ASK_FACTS`, with which the caller says that its discovery has found the node.
const INTRODUCE: u8 = b'i';
const ANSWER_BYTES_MAX: usize = 4096;
const ANSWER_LIMIT: Duration = Duration::from_secs(3);

/// Answer to a probe.
#[derive(Serialize, Deserialize)]
struct ProbeAnswer {
    version: String,
    clock_ms: u64,
    /// Expiry time of the node's certificate, in milliseconds since 1970.
    certificate_until_ms: Option<u64>,
    /// Reason why the node cannot connect to the caller.
    trouble: Option<String>,
    /// `None` if the control thread of the node has ended.
    join: Option<JoinFacts>,
}

impl Dialer {
    /// Returns the identity of the node that runs under that name now.
    ///
    /// # Errors
    /// Fails if no node with that name answers.
    pub async fn probe_identity(&self, name: NodeName) -> Result<Peer, Cause> {
        self.dial(name, ConnectionPurpose::Probe).await.map(|made| made.peer)
    }

    /// See [`discovery::Node::introduce`].
    pub(super) async fn introduce(&self, name: NodeName, cluster_name: &str) -> Option<JoinFacts> {
        let send = async |query| ask(self.dial(name.clone(), ConnectionPurpose::Probe).await?, query).await;
        let facts = send(ASK_FACTS).await.ok()?.1.join?;
        if facts.policy == JoinPolicy::Automatic && facts.cluster_name == cluster_name {
            send(INTRODUCE).await.ok()?;
        }
        Some(facts)
    }

    /// Sends one probe request to the node at an address. Returns the node and its answer.
    async fn send_probe(&self, address: SocketAddr, name: &str, query: u8) -> Result<(Peer, ProbeAnswer), Cause> {
        let name = NodeName::parse(name).map_err(|_| Cause::NameMismatch)?;
        ask(self.dial_address(address, name, ConnectionPurpose::Probe).await?, query).await
    }

    /// Diagnoses why a probe has failed, for example because only one side uses TLS.
    async fn diagnose_probe_failure(&self, cause: Cause, address: SocketAddr) -> ProbeError {
        match cause {
            Cause::BadCookie => ProbeError::Cookie,
            Cause::NotInvited => ProbeError::NotInvited,
            Cause::IncompatibleVersion => ProbeError::Version,
            Cause::NameMismatch => ProbeError::Name("by another name".into()),
            Cause::BadCertificate | Cause::NotAPeer | Cause::Closed => {
                // The node may answer a connection of the other kind: without TLS if this node uses it, and with TLS if not.
                let encrypted = self.bus.tls.is_some();
                let greeting = if encrypted { invalid_hello() } else { tls_hello().unwrap_or_default() };
                match first_response_bytes(address, &greeting).await {
                    Some(bytes) if encrypted && bytes.starts_with(&MAGIC) => ProbeError::OnlyWeUseTls,
                    // A TLS record of the type alert or handshake.
                    Some([0x15 | 0x16, 3, ..]) if !encrypted => ProbeError::OnlyPeerUsesTls,
                    _ if cause == Cause::BadCertificate => ProbeError::Certificate("this node's, or that one's".into()),
                    _ => ProbeError::NotANode("something that is no node of this product".into()),
                }
            }
            _ => ProbeError::Silent,
        }
    }
}

impl Probe for Dialer {
    async fn handshake(&self, address: SocketAddr, name: &str) -> Result<PeerInfo, ProbeError> {
        let before = Clock::epoch().0;
        let (peer, facts) = match self.send_probe(address, name, ASK_FACTS).await {
            Ok(answer) => answer,
            Err(cause) => return Err(self.diagnose_probe_failure(cause, address).await),
        };
        let is = peer.name.to_string();
        if is != name {
            return Err(ProbeError::Name(is));
        }
        let own_clock_ms = (before + Clock::epoch().0) / 2;
        Ok(PeerInfo {
            version: facts.version,
            clock_ms: facts.clock_ms,
            own_clock_ms,
            makes_keys: peer.capabilities & ENCRYPTS != 0,
            certificate_until_ms: facts.certificate_until_ms,
        })
    }

    async fn connect_back(&self, address: SocketAddr, name: &str) -> Result<(), String> {
        match self.send_probe(address, name, ASK_CONNECT_BACK).await {
            Ok((_, ProbeAnswer { trouble: None, .. })) => Ok(()),
            Ok((_, ProbeAnswer { trouble: Some(trouble), .. })) => Err(trouble),
            Err(cause) => Err(cause.name().to_owned()),
        }
    }
}

async fn ask(PeerConnection { peer, wire, rest, .. }: PeerConnection, query: u8) -> Result<(Peer, ProbeAnswer), Cause> {
    let mut wire = AsyncWire::new(wire).map_err(|_| Cause::Closed)?;
    let answer = tokio::time::timeout(ANSWER_LIMIT, async {
        wire.write_all(&[query]).await?;
        read_to_end(&mut wire, rest).await
    });
    let answer = answer.await.map_err(|_| Cause::TimedOut)?.map_err(|_| Cause::Closed)?;
    let facts = serde_json::from_slice(&answer).map_err(|_| Cause::IncompatibleVersion)?;
    Ok((peer, facts))
}

/// Answers the request of a probe.
pub(super) async fn answer_probe(
    connection: PeerConnection,
    settings: BusSettings,
    local: HandshakeIdentity,
    clock: Arc<Clock>,
    discovery: &DiscoveryHandle,
    control: &ControlHandle,
) {
    let PeerConnection { peer: caller, wire, rest, .. } = connection;
    let Ok(mut wire) = AsyncWire::new(wire) else { return };
    let mut query = rest.first().copied();
    let served = tokio::time::timeout(ANSWER_LIMIT, async {
        let mut buffer = [0; 1];
        while query.is_none() {
            match wire.try_read(&mut buffer) {
                Ok(0) => return Ok(()),
                Ok(_) => query = Some(buffer[0]),
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => wire.ready(false).await?,
                Err(e) => return Err(e),
            }
        }
        let trouble = if query == Some(ASK_CONNECT_BACK) {
            connect_back(&caller, &settings, local, &clock).await.err()
        } else {
            None
        };
        if query == Some(INTRODUCE) {
            discovery.add_finder(caller.name.clone());
        }
        let facts = ProbeAnswer {
            join: control.ask(ControlCommand::DiscoveryState).await.ok().map(|here| discovery.join_facts(&here)),
            version: VERSION.into(),
            clock_ms: Clock::epoch().0,
            certificate_until_ms: settings.certificate().map(|certificate| certificate.not_after),
            trouble,
        };
        wire.write_all(&serde_json::to_vec(&facts).unwrap_or_default()).await
    });
    // Ignore errors: the caller has its own timeout and reports a missing answer itself.
    let _ = served.await;
}

/// Connects to the caller of a probe.
///
/// # Errors
/// Returns the reason why the connection failed, for operators.
async fn connect_back(
    caller: &Peer,
    settings: &BusSettings,
    local: HandshakeIdentity,
    clock: &Clock,
) -> Result<(), String> {
    let dialled = dial::dial(settings, local, caller.name.clone(), ConnectionPurpose::Probe, clock).await;
    let peer = dialled.map_err(|cause| cause.name().to_owned())?.peer;
    if peer.name != caller.name {
        return Err(format!("{} answers in its place", peer.name));
    }
    if (peer.id, peer.incarnation) != (caller.id, caller.incarnation) {
        return Err("another process runs under its name; was its data directory copied?".to_owned());
    }
    Ok(())
}

/// Sends a greeting to an address. Returns the first bytes of the answer, or `None` if there is no answer within a second.
async fn first_response_bytes(address: SocketAddr, greeting: &[u8]) -> Option<[u8; 8]> {
    let asking = async {
        let mut tcp = tokio::net::TcpStream::connect(address).await.ok()?;
        tcp.write_all(greeting).await.ok()?;
        let mut answer = [0; 8];
        let mut length = 0;
        while length < answer.len() {
            match tcp.read(&mut answer[length..]).await {
                Ok(0) | Err(_) => break,
                Ok(count) => length += count,
            }
        }
        (length > 0).then_some(answer)
    };
    tokio::time::timeout(Duration::from_secs(1), asking).await.ok()?
}

/// Returns the ClientHello of a TLS connection.
fn tls_hello() -> Option<Vec<u8>> {
    let no_authorities = rustls::RootCertStore::empty();
    let config = rustls::ClientConfig::builder_with_provider(net::tls::crypto_provider())
        .with_safe_default_protocol_versions()
        .ok()?
        .with_root_certificates(no_authorities)
        .with_no_client_auth();
    let name = ServerName::try_from("localhost").ok()?;
    let mut hello = Vec::new();
    rustls::ClientConnection::new(Arc::new(config), name).ok()?.write_tls(&mut hello).ok()?;
    Some(hello)
}

/// Returns an invalid cluster handshake message, to which a node without TLS replies with a recognizable refusal.
fn invalid_hello() -> Vec<u8> {
    [&MAGIC[..], &[0, 1, 1]].concat()
}

/// Reads until the other side closes the connection. `all` are the bytes that were read already.
async fn read_to_end(wire: &mut AsyncWire, mut all: Vec<u8>) -> io::Result<Vec<u8>> {
    let mut buffer = [0; 1024];
    loop {
        match wire.try_read(&mut buffer) {
            Ok(0) => return Ok(all),
            Ok(count) if all.len() + count <= ANSWER_BYTES_MAX => all.extend_from_slice(&buffer[..count]),
            Ok(_) => return Err(io::ErrorKind::InvalidData.into()),
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => wire.ready(false).await?,
            Err(e) => return Err(e),
        }
    }
}
