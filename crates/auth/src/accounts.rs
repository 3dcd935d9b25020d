//! Accounts of operators: dashboard users and applications of the HTTP API. All nodes replicate their records.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::lists::Kind;

/// Kind of account. An application is also called an API key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum AccountKind {
    Application,
    User,
}

impl AccountKind {
    /// Returns the [`Kind`] used in this account kind's record keys. Every version of FlockMQ replicates these kinds.
    pub(crate) fn record_key_kind(self) -> Kind {
        match self {
            AccountKind::Application => Kind::ClientId,
            AccountKind::User => Kind::Username,
        }
    }
}

/// Role of an account. A later one includes the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Reads everything but accounts.
    Viewer,
    /// Also changes what clients do: their sessions, subscriptions and messages, and bans.
    Operator,
    /// Also changes accounts, users, ACL entries, settings and the cluster.
    Administrator,
}

impl Role {
    /// Returns the role of that name.
    pub fn parse(word: &str) -> Option<Role> {
        serde_json::from_value(word.into()).ok()
    }
}

/// An account.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct Account {
    /// Password hash for [`super::passwords::verify`].
    #[serde(alias = "tenant_hash")]
    pub hash: String,
    pub role: Role,
    /// Display name of an application, and the name of an API key. The key itself is the id in the record's key.
    pub name: String,
    /// `desc` of an application, `tags` of a user.
    pub description: String,
    /// False if the account is locked.
    pub enabled: bool,
    /// Expiry time of the account, in seconds since 1970.
    pub expires_at: Option<u64>,
    /// Creation time in seconds since 1970, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub created_at: Option<u64>,
    /// The tenant to which the account is confined. `None` for an account of the platform.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
}

impl Account {
    /// Returns the record key of an account.
    pub fn key(kind: AccountKind, name: &str) -> Vec<u8> {
        format!("{ACCOUNT}\0{}\0{name}", kind.record_key_kind().as_str()).into_bytes()
    }

    /// True if the account may log in at `now` (seconds since 1970).
    pub fn may_log_in(&self, now: u64) -> bool {
        self.enabled && self.expires_at.is_none_or(|end| end > now)
    }
}

/// First word of the record key of every account.
pub const ACCOUNT: &str = "account";
