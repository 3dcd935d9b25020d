//! The settings of listeners.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::value::{ListenAddress, Rate, Secret};
use crate::zone::Zone;

/// Protocol of a listener. MQTT is on top of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Protocol {
    /// TCP.
    Tcp,
    /// TLS.
    Ssl,
    /// WebSocket.
    Ws,
    /// WebSocket with TLS.
    Wss,
    /// QUIC.
    Quic,
}

impl Protocol {
    /// All protocols.
    pub const ALL: [Protocol; 5] =
        [Protocol::Tcp, Protocol::Ssl, Protocol::Ws, Protocol::Wss, Protocol::Quic];

    /// Returns the word in keys and in listener names.
    pub fn word(self) -> &'static str {
        match self {
            Protocol::Tcp => "tcp",
            Protocol::Ssl => "ssl",
            Protocol::Ws => "ws",
            Protocol::Wss => "wss",
            Protocol::Quic => "quic",
        }
    }
}

/// Settings of a listener.
#[derive(Debug, Clone)]
pub struct Listener {
    /// Protocol below MQTT.
    pub protocol: Protocol,
    /// Name, such as `external`.
    pub name: String,
    /// Address on which it listens.
    pub address: ListenAddress,
    /// Zone of its clients.
    pub zone: Arc<Zone>,
    /// Maximum number of connected clients.
    pub max_connections: usize,
    /// Maximum number of clients that connect per second.
    pub max_conn_rate: Option<u32>,
    /// Maximum number of connections that wait to be accepted.
    pub backlog: u32,
    /// Maximum number of bytes that a connection may send in a time.
    pub rate_limit: Option<Rate>,
    /// Rules for client addresses; the first match counts.
    pub access: Vec<AccessRule>,
    /// Maximum time until the PROXY header is complete; `None`: no PROXY protocol.
    pub proxy_protocol: Option<Duration>,
    /// Maximum time that a client may read nothing while data waits for it.
    pub send_timeout: Duration,
    /// True if a client that exceeds `send_timeout` is closed.
    pub send_timeout_close: bool,
    /// Receive buffer of the kernel, in bytes.
    pub recbuf: Option<usize>,
    /// Send buffer of the kernel, in bytes.
    pub sndbuf: Option<usize>,
    /// TCP_NODELAY; `None`: the server decides.
    pub nodelay: Option<bool>,
    /// Part of the client certificate that replaces the user name.
    pub peer_cert_as_username: Option<CertPart>,
    /// Part of the client certificate that replaces the client id.
    pub peer_cert_as_clientid: Option<CertPart>,
    /// TLS; `None` for TCP and WebSocket without TLS.
    pub tls: Option<ListenerTls>,
    /// WebSocket; `None` for other protocols.
    pub websocket: Option<WebSocket>,
}

impl Listener {
    /// Returns the full name, such as `mqtt:tcp:external`.
    pub fn full_name(&self) -> String {
        format!("mqtt:{}:{}", self.protocol.word(), self.name)
    }
}

/// A rule for client addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AccessRule {
    /// True if matching clients may connect.
    pub allow: bool,
    /// Network with the number of its fixed bits; `None`: all clients.
    pub network: Option<(IpAddr, u8)>,
}

impl AccessRule {
    /// Returns true if the rule matches an address.
    pub fn matches(&self, address: IpAddr) -> bool {
        let Some((network, bits)) = self.network else { return true };
        let differing = match (network, address.to_canonical()) {
            (IpAddr::V4(network), IpAddr::V4(address)) => {
                (network.to_bits() ^ address.to_bits()).leading_zeros()
            }
            (IpAddr::V6(network), IpAddr::V6(address)) => {
                (network.to_bits() ^ address.to_bits()).leading_zeros()
            }
            _ => return false,
        };
        differing >= u32::from(bits)
    }
}

/// Part of a client certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CertPart {
    /// Common name.
    CommonName,
    /// Distinguished name.
    DistinguishedName,
    /// Whole certificate, DER.
    Der,
    /// Whole certificate, PEM.
    Pem,
    /// MD5 hash of the DER bytes, in hexadecimal.
    Md5,
}

/// TLS settings of a listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListenerTls {
    /// A verified certificate lets a client in without a password.
    pub certificate_is_login: bool,
    /// Files of the certificate chains, each with the file of its private key.
    pub certificates: Vec<(PathBuf, PathBuf)>,
    /// File of the CA certificates that verify client certificates.
    pub cacertfile: Option<PathBuf>,
    /// True if clients are asked for a certificate, which is then verified.
    pub verify_peer: bool,
    /// True if a client without a certificate is refused.
    pub fail_if_no_peer_cert: bool,
    /// Versions of TLS; empty: 1.2 and 1.3.
    pub versions: Vec<String>,
    /// Cipher suites by their OpenSSL names; empty: all safe ones.
    pub ciphers: Vec<String>,
    /// True if the order of `ciphers` wins over the order of the client.
    pub honor_cipher_order: bool,
    /// True if clients may resume TLS sessions.
    pub reuse_sessions: bool,
    /// Maximum time for the handshake.
    pub handshake_timeout: Duration,
    /// Maximum number of intermediate certificates in the chain of a client.
    pub depth: u8,
    /// Number of trusted certificates at the end of `cacertfile`; `None`: all.
    pub partial_chain: Option<usize>,
    /// Extended key usages that a client certificate must have, as object identifiers.
    pub ext_key_usage: Vec<String>,
    /// Revocation lists; `None`: revocation is not checked.
    pub revoked: Option<RevocationLists>,
    /// OCSP stapling of the first certificate; `None`: off.
    pub stapling: Option<Stapling>,
    /// Password of the private key.
    pub key_password: Option<Secret>,
    /// Pre-shared keys; `None`: off.
    pub psk: Option<Psk>,
    /// True if outdated TLS is refused (`node.weak_tls`).
    pub refuse_weak: bool,
}

/// Settings of pre-shared keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Psk {
    /// Cipher suites by their OpenSSL names.
    pub ciphers: Vec<String>,
    /// File of identities and keys.
    pub file: PathBuf,
    /// Separator between identity and key.
    pub delimiter: String,
    /// False: the plugin `emqx_psk_file` is unloaded, and no key is valid.
    pub is_loaded: bool,
}

/// Settings of OCSP stapling.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stapling {
    /// URL of the OCSP responder.
    pub url: String,
    /// File of the issuer's certificate.
    pub issuer: PathBuf,
    /// Interval between requests.
    pub every: Duration,
    /// Maximum time for an answer.
    pub limit: Duration,
}

/// Sources of revocation lists.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RevocationLists {
    /// File of revocation lists.
    pub file: Option<PathBuf>,
    /// URLs of revocation lists.
    pub urls: Vec<String>,
}

/// Intervals for the download of revocation lists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RevocationPace {
    /// Interval between requests.
    pub every: Duration,
    /// Maximum time for an answer.
    pub limit: Duration,
}

/// WebSocket settings of a listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WebSocket {
    /// Path in the URL, such as `/mqtt`.
    pub path: String,
    /// True if a client that names no subprotocol is refused.
    pub fail_if_no_subprotocol: bool,
    /// Accepted subprotocols.
    pub subprotocols: Vec<String>,
    /// HTTP header with the client's address from a proxy.
    pub proxy_address_header: String,
    /// HTTP header with the client's port from a proxy.
    pub proxy_port_header: String,
    /// Maximum time that a connection may be silent before its CONNECT.
    pub idle_timeout: Option<Duration>,
    /// Maximum size of a frame, in bytes.
    pub max_frame_size: Option<u64>,
    /// Check of the Origin header; `None`: off.
    pub origins: Option<Origins>,
}

/// Check of the Origin header of browsers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Origins {
    /// True if a client without the header is accepted.
    pub allow_absence: bool,
    /// Accepted origins.
    pub allowed: Vec<String>,
}
