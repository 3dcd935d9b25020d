//! Back ends: external systems, such as a database, that authenticate clients and authorize their operations.

mod batching;
pub(crate) mod dialect;
mod directory_hash;
mod error_streak;
mod fair_queue;
pub(crate) mod limiter;
pub(crate) mod password_hash;
pub(crate) mod placeholders;
pub(crate) mod question;
pub(crate) mod reloading;
pub(crate) mod rule;
pub(crate) mod shipped_acl;
pub(crate) mod tenant_fields;
pub(crate) mod thread;

use std::borrow::Cow;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use config::{PlaceholderRules, SourceConnection, SourceDatabase};
use connectors::{Fault, Server, TimeLimits};
use model::access::{AclSubject, Attributes, Denials, Grant, Operation, Verdict};

use crate::method::{Answer, Denial};
use question::Question;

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
    /// The hash of the public key in that certificate, for bans.
    pub key_hash: Option<Arc<str>>,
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
            key_hash: None,
            zone: String::new(),
            placeholders: PlaceholderRules::default(),
            attributes: Attributes::default(),
            refuses_overlaps: false,
        }
    }

    /// Returns a client without names, for a request that is the same for all.
    pub(crate) fn nobody() -> ClientProfile {
        ClientProfile::new(String::new(), None, ([0; 4], 0).into())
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

/// An answer, and its cause in words for the test of a named source. The cause has no secret, and is empty for a plugin.
pub type Explained<T> = (T, Cow<'static, str>);

/// The facts about a back end that follow from its settings.
#[derive(Clone, Copy)]
pub struct Outline {
    /// The name in `auth_order`, such as `mysql`, or the key of a named source.
    pub name: &'static str,
    /// The time that the settings allow for a request. Its future is not dropped earlier, so that the back end's own timeouts
    /// fire first and close unresponsive connections.
    pub time_limit: Duration,
    /// The number of requests that its connections carry at once, if that has a limit.
    pub pool_size: Option<usize>,
    pub has_acl: bool,
    /// An unusable answer of a named source refuses the client even with `auth.on_error = ignore`, as it may be a denial.
    pub is_named: bool,
}

/// An external authentication or ACL system. Its futures run concurrently on the back-end thread and are dropped on timeout.
pub trait BackEnd: Send + Sync {
    fn outline(&self) -> Outline;

    /// Returns the address of the first server of a list while another one is in use.
    fn bypassed_server(&self) -> Option<String> {
        None
    }

    /// Returns whether a client may connect.
    fn ask_login<'a>(&'a self, question: Question<'a>) -> BackEndFuture<'a, Explained<LoginAnswer>>;

    /// Returns the answer to a login if it needs no external system and costs no more than handling a CONNECT. This runs on a
    /// shard thread.
    fn try_login_inline(&self, _client: &ClientProfile, _password: Option<&[u8]>) -> Option<LoginAnswer> {
        None
    }

    /// Returns false if [`BackEnd::ask_acl`] passes this client on without a request to the server.
    fn looks_up_acl_of(&self, _client: &ClientProfile) -> bool {
        true
    }

    /// Returns whether a client may publish to a topic or subscribe a filter; `None`: the next source is asked.
    fn ask_acl<'a>(&'a self, _question: Question<'a>) -> BackEndFuture<'a, Explained<Option<Verdict>>> {
        Box::pin(async { Ok((None, "it has no ACL rules".into())) })
    }
}

impl dyn BackEnd + '_ {
    pub fn name(&self) -> &'static str {
        self.outline().name
    }

    pub fn has_acl(&self) -> bool {
        self.outline().has_acl
    }

    /// [`BackEnd::ask_login`] without the cause.
    pub async fn login(&self, client: &ClientProfile, password: Option<&[u8]>) -> Result<LoginAnswer, Fault> {
        Ok(self.ask_login(Question::of_login(client, password)).await?.0)
    }

    /// [`BackEnd::ask_acl`] without the cause.
    pub async fn authorize(
        &self,
        client: &ClientProfile,
        operation: Operation,
        topic: &str,
    ) -> Result<Option<Verdict>, Fault> {
        Ok(self.ask_acl(Question::of_acl(client, operation, topic)).await?.0)
    }
}

/// A back end, or the reason why its settings cannot be used.
pub(crate) type Opened = Result<Arc<dyn BackEnd>, String>;

/// Returns the time limit for a back-end request: one connect and two queries, because a login also runs the superuser
/// query, and a lost query is retried.
pub(crate) fn request_time_limit(limits: TimeLimits) -> Duration {
    limits.answer.saturating_mul(2).saturating_add(limits.connect)
}

pub(crate) fn time_limits(connection: &SourceConnection) -> TimeLimits {
    TimeLimits { connect: connection.connect_timeout, answer: connection.timeout }
}

/// Returns the servers of a named source.
pub(crate) fn servers_of(database: &SourceDatabase) -> Result<Vec<Server>, String> {
    let tls = database.has_tls.then_some(&database.connection.tls);
    Server::for_addresses(&database.addresses, tls, time_limits(&database.connection))
}
