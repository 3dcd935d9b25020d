//! A host of the cluster.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};

use rustls::pki_types::DnsName;
use serde::{Deserialize, Serialize};

/// A host name in lower case, or an IP address in its shortest form. It is valid in a node name, in a certificate and as the
/// name of a directory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub(super) struct Host(String);

impl TryFrom<String> for Host {
    type Error = String;

    fn try_from(text: String) -> Result<Host, String> {
        let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(&text);
        if let Ok(address) = bare.parse::<IpAddr>().map(|address| address.to_canonical()) {
            let is_special = match address {
                IpAddr::V4(address) => address.is_broadcast(),
                IpAddr::V6(address) => address.is_unicast_link_local(),
            };
            if is_special || address.is_unspecified() || address.is_multicast() {
                return Err(format!("Other nodes cannot reach a host by the address {address}"));
            }
            return Ok(Host(address.to_string()));
        }
        let host = Host(text.strip_suffix('.').unwrap_or(&text).to_ascii_lowercase());
        if DnsName::try_from(text.as_str()).is_err() || config::validate_node_name(&host.node_name()).is_err() {
            let shown = text.escape_debug();
            return Err(format!("`{shown}` is no host name or IP address, such as s1.example.com or 10.0.0.1"));
        }
        Ok(host)
    }
}

impl Host {
    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub fn node_name(&self) -> String {
        format!("emqx@{self}")
    }

    /// Returns the directory of the host's installation.
    pub fn root(&self, dir: &Path) -> PathBuf {
        dir.join(&self.0)
    }

    pub fn is_ipv6(&self) -> bool {
        self.0.contains(':')
    }

    /// Returns the address of a host that only this machine can reach.
    pub fn loopback(&self) -> Option<IpAddr> {
        if self.0 == "localhost" {
            return Some(Ipv4Addr::LOCALHOST.into());
        }
        self.0.parse().ok().filter(IpAddr::is_loopback)
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
