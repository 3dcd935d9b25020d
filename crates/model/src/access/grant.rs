//! The permissions and attributes that a client gets from authentication.

use std::sync::{Arc, LazyLock};

use mqtt::Now;

use super::rules::Rules;
use super::{AclSubject, Approval, Attributes, Operation, Verdict};

/// The permissions and attributes that a client gets from a successful authentication.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Grant {
    /// The client may do everything.
    pub is_superuser: bool,
    /// The tenant that the login has chosen. A restored session has it only in its client id (decisions/tenants.md#a-tenant-is-a-prefix).
    pub tenant: Option<Arc<str>>,
    /// True if a client without a tenant may use the topics of tenants.
    pub is_platform: bool,
    /// Names and values from a back end that sets no attributes. One may name the tenant, and the login then drops them all.
    pub extra_fields: Box<[(String, String)]>,
    /// Replaces the mountpoint of the zone, without placeholders.
    pub mountpoint: Option<String>,
    /// The ACL in the client's token. Without one, the ACL sources are asked.
    pub acl: Option<TokenAcl>,
    /// True if an authentication source accepted the client, and not `allow_anonymous`. It is only set while a hook or
    /// `mqtt.session_owner` needs it.
    pub is_verified: bool,
    /// True if `allow_anonymous` has admitted the client. It is set like `is_verified`.
    pub is_anonymous: bool,
    /// True if the client has sent a user name that its login has not checked. No ACL rule allows anything by that name.
    /// A client that `allow_anonymous` admits has no login, so its name counts.
    pub has_unproved_username: bool,
    /// True if a password, a claim or a certificate belongs to this very client id.
    pub has_proved_client_id: bool,
    /// True if a gateway's client has sent its own password, and an authentication source has accepted that password.
    pub has_own_password: bool,
    /// True if a gateway's client has shown a pre-shared key or a certificate.
    pub has_own_key: bool,
    /// Common name and subject of the client's certificate. A missing one is empty.
    pub certificate: Option<Box<[String; 2]>>,
    /// The hash of the key in that certificate, and its end in milliseconds since 1970. It is not stored with a session.
    pub key_and_end: Option<(Arc<str>, u64)>,
    /// The certificate in base64, if the client has a will and an ACL back end wants it.
    pub cert_pem: Option<Box<str>>,
    /// The client id that the ACL, bans, messages and events use instead of the real one. Many sessions may share this id.
    pub acts_as: Option<Arc<str>>,
    pub attributes: Attributes,
    /// Milliseconds since 1970 at which the client is disconnected.
    pub expires_at: Option<u64>,
    /// The same time on the clock of the shard, which sets it when the client is connected.
    pub deadline: Option<Now>,
    /// Only [`Grant::decode`] sets this, for the session that was stored with the grant.
    pub stored_approval: Approval,
}

impl Grant {
    /// Returns a shared copy of a grant that only says what the login has proved. Most clients have such a grant.
    pub fn into_shared(self: Arc<Grant>) -> Arc<Grant> {
        static SHARED: LazyLock<[Arc<Grant>; 16]> = LazyLock::new(|| {
            std::array::from_fn(|bits| {
                let [is_verified, is_anonymous, has_unproved_username, has_proved_client_id] =
                    [1, 2, 4, 8].map(|bit| bits & bit != 0);
                Arc::new(Grant {
                    is_verified,
                    is_anonymous,
                    has_unproved_username,
                    has_proved_client_id,
                    ..Grant::default()
                })
            })
        });
        let flags = [self.has_proved_client_id, self.has_unproved_username, self.is_anonymous, self.is_verified];
        let shared = &SHARED[flags.into_iter().fold(0, |bits, flag| bits << 1 | usize::from(flag))];
        if *shared == self { shared.clone() } else { self }
    }

    /// True if the ACL needs nothing from this login but the client's names.
    pub fn has_only_names(&self) -> bool {
        !self.is_superuser
            && !self.is_platform
            && !self.has_unproved_username
            && self.acl.is_none()
            && self.acts_as.is_none()
            && self.attributes.is_empty()
    }

    pub fn common_name(&self) -> Option<&str> {
        self.certificate.as_deref().map(|[name, _]| name.as_str()).filter(|name| !name.is_empty())
    }
}

/// The ACL rules that came with a client's login.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TokenAcl {
    pub rules: Rules,
    /// Seconds since 1970 after which the token allows nothing.
    pub expires_at: Option<f64>,
    /// True if the ACL sources decide about an operation that no rule matches. Otherwise it is denied.
    pub falls_through: bool,
}

impl TokenAcl {
    /// Whether the token allows an operation; `None` if the ACL sources decide. `now_secs`: seconds since 1970.
    pub fn verdict(&self, who: &AclSubject<'_>, operation: Operation, topic: &str, now_secs: f64) -> Option<Verdict> {
        if self.expires_at.is_some_and(|end| now_secs >= end) {
            return Some(Verdict::Deny);
        }
        self.verdict_of_rules(who, operation, topic)
    }

    pub fn verdict_of_rules(&self, who: &AclSubject<'_>, operation: Operation, topic: &str) -> Option<Verdict> {
        let matched = self.rules.first_match(who, operation, topic).map(|(_, rule)| rule.verdict);
        matched.or((!self.falls_through).then_some(Verdict::Deny))
    }
}
