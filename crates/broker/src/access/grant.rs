//! The permissions and attributes that a client gets from authentication.

use std::sync::Arc;

use super::rules::Rules;
use super::{AclSubject, Operation, Verdict};

/// The permissions and attributes that a client gets from a successful authentication.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Grant {
    /// The client may do everything.
    pub is_superuser: bool,
    /// Replaces the mountpoint of the zone, without placeholders.
    pub mountpoint: Option<String>,
    /// The ACL in the client's token. Without one, the ACL sources are asked.
    pub acl: Option<TokenAcl>,
    /// True if an authentication source accepted the client, and not `allow_anonymous`. It is only set while a hook or
    /// `mqtt.session_owner` needs it.
    pub is_verified: bool,
    /// True if a gateway's client has sent its own password, and an authentication source has accepted that password.
    pub has_own_password: bool,
    /// True if a gateway's client has shown a pre-shared key or a certificate.
    pub has_own_key: bool,
    /// Common name and subject of the client's certificate, while a hook needs them.
    pub certificate: Option<Box<[String; 2]>>,
    /// The client id that the ACL, bans, messages and events use instead of the real one. Many sessions may share this id.
    pub acts_as: Option<Arc<str>>,
}

/// The ACL rules in a client's token. An operation that no rule allows is denied.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TokenAcl {
    pub rules: Rules,
    /// Seconds since 1970 after which the token allows nothing.
    pub expires_at: Option<f64>,
}

impl TokenAcl {
    /// Whether the token allows an operation. `now_secs`: seconds since 1970.
    pub fn verdict(&self, who: &AclSubject<'_>, operation: Operation, topic: &str, now_secs: f64) -> Verdict {
        let is_valid = self.expires_at.is_none_or(|end| now_secs < end);
        let rule = self.rules.first_match(who, operation, topic).filter(|_| is_valid);
        rule.map_or(Verdict::Deny, |(_, rule)| rule.verdict)
    }
}
