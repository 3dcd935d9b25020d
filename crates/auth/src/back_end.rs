//! Back ends: external systems, such as a database, that authenticate clients and authorize their operations.

mod batching;
mod error_streak;
mod fair_queue;
pub(crate) mod limiter;
pub(crate) mod password_hash;
pub(crate) mod placeholders;
pub(crate) mod reloading;
pub(crate) mod rule;
pub(crate) mod shipped_acl;
pub(crate) mod superuser;
pub(crate) mod tenant_fields;
pub(crate) mod thread;

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use config::PlaceholderRules;
use connectors::{Fault, TimeLimits};
use model::access::{AclSubject, Attributes, Denials, Grant, Operation, Verdict};

use crate::method::{Answer, Denial};

/// The client data that back ends receive. Names are exactly as the client sent them: they are passed as parameters, never
/// spliced into a query, path, filter or command.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ClientProfile {
    pub client_id: String,
    /// The tenant, once the login has chosen one. No other field has its prefix.
    pub tenant: Option<Arc<str>>,
    /// During a login, the plain claim or field that may name the tenant.
    pub tenant_field: Option<Box<str>>,
    pub username: Option<String>,
    /// See [`Grant::has_unproved_username`].
    pub has_unproved_username: bool,
    pub peer: SocketAddr,
    /// Port of the listener.
    pub listener_port: u16,
    /// The gateway that the client connects through; `None` for a plain MQTT client.
    pub gateway: Option<config::gateways::Kind>,
    /// The common name of the client's certificate. `subject` is from the same certificate.
    pub common_name: Option<String>,
    pub subject: Option<String>,
    /// The mountpoint, with the client id and user name filled into its placeholders.
    pub mountpoint: Option<String>,
    /// True if an authentication method has accepted the client. See [`Grant::is_verified`].
    pub is_verified: bool,
    /// The client's certificate in base64.
    pub cert_pem: Option<String>,
    /// Name of the zone.
    pub zone: String,
    pub placeholders: PlaceholderRules,
    pub attributes: Attributes,
    /// True if a rule that denies a part of a filter refuses its SUBSCRIBE.
    pub refuses_overlaps: bool,
}

impl ClientProfile {
    /// Creates a profile with only a client id, user name and address. A qualified client id gives the tenant.
    pub fn new(client_id: String, username: Option<String>, peer: SocketAddr) -> ClientProfile {
        ClientProfile {
            tenant: mqtt::tenant::of(&client_id).map(Arc::from),
            client_id: mqtt::tenant::split(&client_id).map(|(_, id)| id.to_owned()).unwrap_or(client_id),
            tenant_field: None,
            username,
            has_unproved_username: false,
            peer,
            listener_port: 0,
            gateway: None,
            common_name: None,
            subject: None,
            mountpoint: None,
            is_verified: false,
            cert_pem: None,
            zone: String::new(),
            placeholders: PlaceholderRules::default(),
            attributes: Attributes::default(),
            refuses_overlaps: false,
        }
    }

    /// Returns the client in the form that ACL rules match against.
    pub fn as_subject(&self) -> AclSubject<'_> {
        AclSubject {
            tenant: self.tenant.as_deref(),
            has_unproved_username: self.has_unproved_username,
            denials: if self.refuses_overlaps { Denials::Overlapping } else { Denials::Covering },
            zone: &self.zone,
            attributes: &self.attributes,
            common_name: self.common_name.as_deref(),
            placeholders: self.placeholders,
            ..AclSubject::new(&self.client_id, self.username.as_deref(), self.peer)
        }
    }

    /// Returns the profile with the source port set to 0, because the answers of back ends do not depend on that port.
    pub(crate) fn without_source_port(self) -> ClientProfile {
        ClientProfile { peer: SocketAddr::new(self.peer.ip(), 0), ..self }
    }
}

/// The answer of a back end to an authentication request.
#[derive(Clone, Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "most answers allow, and none is kept")]
pub enum LoginAnswer {
    Allow(Grant),
    Deny(Denial),
    /// The back end does not know this client. The next authentication method is tried.
    Unknown,
}

impl From<LoginAnswer> for Answer {
    fn from(answer: LoginAnswer) -> Answer {
        match answer {
            LoginAnswer::Allow(grant) => Answer::Allow((grant != Grant::default()).then(|| Arc::new(grant))),
            LoginAnswer::Deny(reason) => Answer::Deny(reason),
            LoginAnswer::Unknown => Answer::Unknown,
        }
    }
}

/// The future of a request to a back end.
pub type BackEndFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, Fault>> + Send + 'a>>;

/// An external authentication or ACL system. Its futures run concurrently on the back-end thread and are dropped on timeout.
pub trait BackEnd: Send + Sync {
    /// The name in `auth_order`, such as `mysql`.
    fn name(&self) -> &'static str;

    /// Returns the time that the back end's settings allow for a request. The future is not dropped earlier, so that the
    /// back end's own timeouts fire first and close unresponsive connections.
    fn time_limit(&self) -> Duration;

    /// Returns the number of requests that its connections carry at once, if that has a limit.
    fn pool_size(&self) -> Option<usize> {
        None
    }

    /// Returns the address of the first server of a list while another one is in use.
    fn bypassed_server(&self) -> Option<String> {
        None
    }

    /// Returns whether a client may connect.
    fn login<'a>(&'a self, client: &'a ClientProfile, password: Option<&'a [u8]>) -> BackEndFuture<'a, LoginAnswer>;

    /// Returns the answer of [`BackEnd::login`] if it needs no external system and costs no more than handling a CONNECT.
    /// This runs on a shard thread.
    fn try_login_inline(&self, _client: &ClientProfile, _password: Option<&[u8]>) -> Option<LoginAnswer> {
        None
    }

    /// Returns whether the back end is queried for ACL decisions.
    fn has_acl(&self) -> bool {
        false
    }

    /// Returns false if [`BackEnd::authorize`] answers for this client without a request to the server.
    fn looks_up_acl_of(&self, _client: &ClientProfile) -> bool {
        true
    }

    /// Returns whether a client may publish to a topic or subscribe a filter; `None`: the next source is asked.
    fn authorize<'a>(
        &'a self,
        _client: &'a ClientProfile,
        _operation: Operation,
        _topic: &'a str,
    ) -> BackEndFuture<'a, Option<Verdict>> {
        Box::pin(async { Ok(None) })
    }
}

/// Returns the time limit for a back-end request: one connect and two queries, because a login also runs the superuser
/// query, and a lost query is retried.
pub(crate) fn request_time_limit(limits: TimeLimits) -> Duration {
    limits.answer.saturating_mul(2).saturating_add(limits.connect)
}
