//! Facts that came with a client's login.

use std::sync::Arc;

use super::rules::Rules;
use super::{Operation, Subject, Verdict};

/// Facts that come with a successful login.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Grant {
    /// The client may do everything.
    pub is_superuser: bool,
    /// Replaces the mountpoint of the zone, without placeholders.
    pub mountpoint: Option<String>,
    /// The ACL in the client's token. Without one, the ACL sources are asked.
    pub acl: Option<TokenAcl>,
    /// A source has let the client in, and not `allow_anonymous`. This and `certificate` are only set while a hook wants them.
    pub is_verified: bool,
    /// A source has accepted a password that the client of a gateway has sent itself.
    pub has_own_password: bool,
    /// Common name and subject of the client's certificate.
    pub certificate: Option<Box<[String; 2]>>,
    /// The client id for the ACL, bans, messages and events, in place of its own. Many sessions may act as the same one.
    pub acts_as: Option<Arc<str>>,
}

/// The ACL in a token. It allows nothing else.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TokenAcl {
    pub rules: Rules,
    /// Seconds since 1970 after which the token allows nothing.
    pub expires_at: Option<f64>,
}

impl TokenAcl {
    /// Whether the token allows an operation. `now_secs`: seconds since 1970.
    pub fn verdict(&self, who: &Subject<'_>, operation: Operation, topic: &str, now_secs: f64) -> Verdict {
        let is_valid = self.expires_at.is_none_or(|end| now_secs < end);
        let rule = self.rules.first(who, operation, topic).filter(|_| is_valid);
        rule.map_or(Verdict::Deny, |(_, rule)| rule.verdict)
    }
}
