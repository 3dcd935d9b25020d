//! The interface between the login decision and the authentication methods: built-in users and back ends.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::SocketAddr;
use std::sync::Arc;

use config::{PlaceholderRules, Zone};
use model::access::{AclSubject, Attributes, Grant};

use crate::back_end::ClientProfile;

/// Facts about a client that wants to connect.
#[derive(Clone, Copy)]
pub struct LoginRequest<'a> {
    pub client_id: &'a str,
    pub username: Option<&'a str>,
    pub password: Option<&'a [u8]>,
    pub peer: SocketAddr,
    /// True for a program or a web page of this host. A client behind a proxy, or a page of another origin, is not local.
    pub is_local: bool,
    /// The full name of the listener, such as `mqtt:tcp:external`.
    pub listener: &'a str,
    /// Port of the listener.
    pub listener_port: u16,
    /// The gateway that the client connects through; `None` for a plain MQTT client.
    pub gateway: Option<config::gateways::Kind>,
    /// Common name and subject of the client's certificate, if back ends need them.
    pub common_name: Option<&'a str>,
    pub subject: Option<&'a str>,
    /// The client's certificate in base64.
    pub cert_pem: Option<&'a str>,
    /// Name of the zone.
    pub zone: &'a str,
    pub placeholders: PlaceholderRules,
    /// The attributes that the client has before its authentication.
    pub attributes: &'a Attributes,
    /// Mountpoint of the zone, with its placeholders not yet filled in.
    pub mountpoint: Option<&'a str>,
    /// Whether the client is already authenticated, by its certificate or by SCRAM. If so, no method is consulted.
    pub is_known: bool,
    /// True if the caller needs [`Grant::is_verified`], also without a hook.
    pub needs_is_verified: bool,
    /// User name that the client's certificate gives (`peer_cert_as_username`).
    pub certificate_username: Option<&'a str>,
    /// Client id that the client's certificate gives (`peer_cert_as_clientid`).
    pub certificate_client_id: Option<&'a str>,
    /// See [`ClientProfile::tenant_field`]. [`crate::Sources::decide`] sets it.
    pub tenant_field: Option<&'a str>,
}

impl<'a> LoginRequest<'a> {
    /// Returns the request of a remote client that has only these names, and no password.
    pub fn new(client_id: &'a str, username: Option<&'a str>, peer: SocketAddr) -> LoginRequest<'a> {
        LoginRequest {
            client_id,
            username,
            password: None,
            peer,
            is_local: false,
            listener: "",
            listener_port: 0,
            gateway: None,
            common_name: None,
            subject: None,
            cert_pem: None,
            zone: "",
            placeholders: PlaceholderRules::default(),
            attributes: Attributes::NONE,
            mountpoint: None,
            is_known: false,
            needs_is_verified: false,
            certificate_username: None,
            certificate_client_id: None,
            tenant_field: None,
        }
    }

    /// Returns the client data that back ends receive.
    pub fn profile(&self) -> ClientProfile {
        let LoginRequest { zone, attributes, common_name, placeholders, .. } = *self;
        let names = AclSubject::new(self.client_id, self.username, self.peer);
        let who = AclSubject { zone, attributes, common_name, placeholders, ..names };
        let mount = self.mountpoint.and_then(|mount| model::access::mountpoint::fill_mountpoint(mount, &who).ok());
        ClientProfile {
            client_id: who.client_id.to_owned(),
            tenant: who.tenant.map(Arc::from),
            tenant_field: self.tenant_field.map(Box::from),
            username: self.username.map(str::to_owned),
            has_unproved_username: false,
            peer: self.peer,
            listener_port: self.listener_port,
            gateway: self.gateway,
            common_name: self.common_name.map(str::to_owned),
            subject: self.subject.map(str::to_owned),
            mountpoint: mount.filter(|mount| !mount.is_empty()),
            is_verified: false,
            cert_pem: self.cert_pem.map(str::to_owned),
            key_hash: None,
            zone: zone.to_owned(),
            placeholders,
            attributes: attributes.clone(),
            refuses_overlaps: false,
        }
    }
}

/// Reason why a client may not connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Denial {
    Banned,
    NotAuthorized,
    BadUserNameOrPassword,
    /// A back end that might know the client is unreachable. The client may try again.
    ServerUnavailable,
    ServerBusy,
    Tenant(TenantFault),
}

/// Reason why a login that is right gives no valid tenant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TenantFault {
    Missing,
    Ambiguous,
    Unknown,
    Inactive,
}

impl TenantFault {
    pub fn text(self) -> &'static str {
        match self {
            TenantFault::Missing => "Its login names no tenant, and tenants.required is on.",
            TenantFault::Ambiguous => "Its login names two tenants.",
            TenantFault::Unknown => "Its login names a tenant that does not exist.",
            TenantFault::Inactive => "Its tenant is suspended or does not exist.",
        }
    }
}

/// The error of a back end that answers a login with "unavailable" or "busy".
pub(crate) const UNDECIDED: &str = "it says neither yes nor no to logins";

/// Answer of a login method.
#[derive(Clone, Debug, PartialEq)]
pub enum Answer {
    /// The client may connect. The optional grant has extra permissions from the login, and is usually `None`.
    Allow(Option<Arc<Grant>>),
    Deny(Denial),
    /// The method does not know this client. The next method is asked.
    Unknown,
    /// A provisional verdict; the next method is tried. If no method knows the client, this value replaces
    /// `allow_anonymous`.
    Provisional(bool),
    /// The method failed for the given reason. The next method is tried.
    Failed(String),
    /// The method failed for the given reason, and its settings refuse the client then.
    FailedClosed(String),
}

/// A login method, such as the built-in users.
pub trait Method: Send + Sync {
    /// Checks a client. This runs on a shard thread and must not block.
    fn check(&self, request: &LoginRequest<'_>, zone: &Zone) -> CheckOutcome;

    /// Checks a client as if it had the right password, and records nothing.
    fn check_without_password(&self, request: &LoginRequest<'_>, zone: &Zone) -> CheckOutcome {
        self.check(request, zone)
    }
}

/// Result of [`Method::check`].
pub enum CheckOutcome {
    Done(Answer),
    /// The check is CPU-heavy: the work runs on one of a few worker threads.
    Slow(CheckWork, Comparison),
    /// The check needs an external server: the work starts the request and returns at once.
    Asked(CheckWork),
}

/// The facts by which the workers queue a comparison of passwords.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Comparison {
    user: u64,
    /// False if the password is known to be right or wrong, so that the work takes no time.
    pub needs_hash: bool,
    /// True if the password is known to be right, but its answer must wait like a refusal.
    pub(crate) is_right: bool,
}

impl Comparison {
    pub fn with_hash(user: &[u8]) -> Comparison {
        Comparison {
            user: BuildHasherDefault::<DefaultHasher>::new().hash_one(user),
            needs_hash: true,
            is_right: false,
        }
    }

    /// Comparisons with equal keys wait behind one another. A right password must not overtake wrong ones.
    pub(crate) fn queue_key(self) -> Comparison {
        Comparison { is_right: false, ..self }
    }

    pub fn without_hash(request: &LoginRequest<'_>) -> Comparison {
        let name = request.username.unwrap_or(request.client_id);
        Comparison { needs_hash: false, ..Comparison::with_hash(name.as_bytes()) }
    }
}

/// The slow part of an authentication check, as a closure that passes its answer to the given callback.
pub type CheckWork = Box<dyn FnOnce(Callback) + Send>;

/// Receives the answer of a slow check, on any thread.
pub type Callback = Box<dyn FnOnce(Answer) + Send>;
