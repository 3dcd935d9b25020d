//! The kinds of names in the keys of records.

use serde::{Deserialize, Serialize};

/// Kind of name that a ban, a user or an ACL entry belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    ClientId,
    Username,
    /// IP address of the client.
    PeerHost,
    /// All clients. The name is empty.
    All,
    /// A network such as `10.0.0.0/8`. Only bans have this kind and the following ones.
    #[serde(rename = "peerhost_net")]
    PeerHostNet,
    /// A regular expression for client ids.
    #[serde(rename = "clientid_re")]
    ClientIdRe,
    /// A regular expression for user names.
    #[serde(rename = "username_re")]
    UsernameRe,
    /// The SHA-256 of the public key in a certificate.
    Certificate,
}

impl Kind {
    /// Returns the name of this kind in commands and record keys.
    pub fn as_str(self) -> &'static str {
        match self {
            Kind::ClientId => "clientid",
            Kind::Username => "username",
            Kind::PeerHost => "peerhost",
            Kind::All => "all",
            Kind::PeerHostNet => "peerhost_net",
            Kind::ClientIdRe => "clientid_re",
            Kind::UsernameRe => "username_re",
            Kind::Certificate => "certificate",
        }
    }

    /// Parses the name of a kind, as [`Kind::as_str`] returns it.
    pub fn parse(word: &str) -> Option<Kind> {
        let names = [Kind::ClientId, Kind::Username, Kind::PeerHost, Kind::All];
        names
            .into_iter()
            .chain([Kind::PeerHostNet, Kind::ClientIdRe, Kind::UsernameRe, Kind::Certificate])
            .find(|k| k.as_str() == word)
    }

    /// True if a name of this kind stands for many names.
    pub fn is_pattern(self) -> bool {
        matches!(self, Kind::PeerHostNet | Kind::ClientIdRe | Kind::UsernameRe)
    }

    /// EMQ X 4.4 has no such kinds.
    pub fn is_only_for_bans(self) -> bool {
        self.is_pattern() || self == Kind::Certificate
    }
}

pub(super) fn record_key(record: &str, kind: Kind, name: &str) -> Vec<u8> {
    format!("{record}\0{}\0{name}", kind.as_str()).into_bytes()
}
