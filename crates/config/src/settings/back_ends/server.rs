//! Settings that the servers of all back ends share: addresses, TLS and time limits.

use std::path::PathBuf;
use std::time::Duration;

use crate::reader::{Setting, flag, list, optional, path, string};
use crate::value;

/// Address of a server. The host name is resolved again for each new connection.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ServerAddress {
    /// A name or an IP address, without brackets.
    pub host: String,
    pub port: u16,
}

impl ServerAddress {
    /// Parses `HOST` or `HOST:PORT`. An IPv6 address with a port needs brackets.
    pub fn parse(text: &str, default_port: u16) -> Option<ServerAddress> {
        let (host, port) = match text.rsplit_once(':') {
            Some((host, port)) if !host.contains(':') || host.ends_with(']') => (host, port.parse().ok()?),
            _ => (text, default_port),
        };
        let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        (!host.is_empty() && port != 0).then(|| ServerAddress { host: host.to_owned(), port })
    }
}

impl std::fmt::Display for ServerAddress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

/// The TLS settings for connections to a back end.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BackEndTls {
    /// Names the bridge, resource or back end in the list of certificates and in alarms. Empty for a mere check, which is not listed.
    pub user: String,
    /// The file of trusted CA certificates. Without it, the system's CA certificates are trusted.
    pub cacertfile: Option<PathBuf>,
    /// The node's client certificate. `keyfile` holds its private key.
    pub certfile: Option<PathBuf>,
    pub keyfile: Option<PathBuf>,
    /// Whether the server's certificate is verified.
    pub verify: bool,
    /// The name that the server's certificate must have; `None` means the host of the server's address.
    pub server_name_indication: Option<String>,
}

impl BackEndTls {
    pub(crate) fn read([cacertfile, certfile, keyfile, verify, name]: [&Setting; 5]) -> Self {
        let user = keyfile.key.trim_end_matches(".keyfile").trim_end_matches(".ssl").to_owned();
        let [cacertfile, certfile, keyfile] = [cacertfile, certfile, keyfile].map(optional(path));
        let verify = flag(verify) || verify.has_value("verify_peer");
        Self { user, cacertfile, certfile, keyfile, verify, server_name_indication: optional(string)(name) }
    }
}

/// Reads a list of at least one server.
pub(super) fn addresses(setting: &Setting, default_port: u16) -> Vec<ServerAddress> {
    let parsed: Option<Vec<_>> = list(setting).iter().map(|text| ServerAddress::parse(text, default_port)).collect();
    let addresses = parsed.unwrap_or_default();
    setting.require(!addresses.is_empty(), "must be a list of servers as HOST:PORT");
    addresses
}

/// Reads a time limit. If the setting is not set and has no default, the limit is five seconds.
pub(super) fn time_limit(setting: &Setting) -> Duration {
    let limit = value::duration(setting.text().unwrap_or("5s")).unwrap_or_default();
    setting.require(!limit.is_zero(), "must be a time such as 5s");
    limit
}
