//! The state of a connection from its accept until its client has logged in. `worker/connect.rs` has the transitions.

use std::net::SocketAddr;
use std::sync::Arc;

use auth::{ScramExchange, SlowAnswer};
use mqtt::Now;
use mqtt::packet::{Connect, OwnedConnect};
use net::stream::Stream;
use net::tls::identity::CertNames;

use crate::listener::Listener;

/// A connection whose client has not logged in.
pub struct PendingConnection {
    pub step: PendingStep,
    /// The connection is dropped at this time.
    pub deadline: Now,
    /// Address of the client, from the socket, the PROXY header or the upgrade request of a WebSocket.
    pub peer: SocketAddr,
    /// The loopback address of the socket, if the client is from elsewhere and `peer` is unknown. A ban on it still counts.
    pub hidden_peer: Option<SocketAddr>,
    /// Client id and user name from the client's certificate.
    pub names: Option<Arc<CertNames>>,
    pub gateway: Option<GatewayLogin>,
}

/// Information that a gateway passes in addition to its client's CONNECT: see [`crate::GatewayClient`].
pub struct GatewayLogin {
    pub endpoint: Arc<broker::Endpoint>,
    pub acts_as: Option<Arc<str>>,
    pub is_authenticated: bool,
}

/// The event that a pending connection waits for.
pub enum PendingStep {
    /// Waits for the PROXY header of a load balancer.
    ProxyHeader,
    /// Waits for the TLS handshake.
    Tls,
    /// Waits for the CONNECT and, on a WebSocket listener, for the upgrade request before it.
    Connect,
    /// Waits in the shard's queue of logins. Further input is not handled meanwhile.
    Queued(Box<Login>),
    /// Waits for the client's answer to an AUTH packet.
    Auth(Box<Login>, Box<ScramExchange>),
    /// Waits for a check on another thread, such as a password comparison. Further input is not handled meanwhile. `id`
    /// distinguishes this check from those of earlier connections in the same slot.
    Check { login: Box<Login>, id: u64, _cancels_on_drop: Arc<()> },
}

/// A decoded CONNECT, and the results of the steps so far.
pub struct Login {
    pub connect: OwnedConnect,
    /// Length of the CONNECT.
    pub bytes: usize,
    /// The effective client id. See [`broker::ConnInfo::client_id`].
    pub client_id: String,
    /// The home shard of the client id.
    pub home: usize,
    /// A user name authenticated by the certificate or by [`PendingStep::Auth`]. It overrides the user name in the CONNECT.
    pub username: Option<String>,
    /// The attributes from the expressions of the zone.
    pub attributes: broker::access::Attributes,
    /// The final authentication data from [`PendingStep::Auth`], for the CONNACK.
    pub proof: Option<Box<[u8]>>,
    /// The membership of the user that [`PendingStep::Auth`] has authenticated.
    pub membership: auth::Membership,
    /// The accepted login of a tenant's client, while it goes to the home shard of its qualified client id.
    pub accepted: Option<Box<AcceptedLogin>>,
    /// The result of [`PendingStep::Check`].
    pub answer: Option<SlowAnswer>,
    /// The time at which this login began to wait for external hooks to check the last messages of the connection that it
    /// replaces.
    pub waits_since: Option<Now>,
    /// The cause for which the login was refused after its authentication.
    pub denial: Option<auth::Denial>,
}

/// The results of an authentication.
pub struct AcceptedLogin {
    pub grant: Option<Arc<auth::Grant>>,
    /// The client as ACL back ends see it.
    pub profile: Option<Arc<auth::ClientProfile>>,
}

impl Login {
    /// Returns the CONNECT with the effective user name.
    pub fn effective_connect(&self) -> Connect<'_> {
        let connect = self.connect.as_connect();
        Connect { username: self.username.as_deref().or(connect.username), ..connect }
    }
}

impl PendingConnection {
    /// Returns the local endpoint (listener id and address) of this connection.
    pub fn endpoint<'a>(&'a self, listener: &'a Listener) -> &'a Arc<broker::Endpoint> {
        self.gateway.as_ref().map_or(&listener.endpoint, |gateway| &gateway.endpoint)
    }

    /// Returns the client id that a gateway's client uses if its CONNECT has none. See [`auth::Grant::acts_as`].
    pub fn acts_as(&self) -> Option<&Arc<str>> {
        self.gateway.as_ref()?.acts_as.as_ref()
    }

    /// Begins the first step that the stream still needs, with a deadline of its own.
    pub fn begin_next_step(&mut self, stream: &mut Stream, listener: &Listener, now: Now) {
        let (step, limit) = if matches!(stream, Stream::AwaitingProxy(_)) {
            (PendingStep::ProxyHeader, listener.proxy_timeout.unwrap_or_default())
        } else if stream.is_handshaking() {
            (PendingStep::Tls, listener.handshake_timeout)
        } else {
            (PendingStep::Connect, listener.connect_timeout)
        };
        (self.step, self.deadline) = (step, now.plus(limit.as_millis() as u64));
    }
}

impl PendingStep {
    /// Takes the login out if the step is the expected one. The caller sets the next step or ends the connection.
    pub fn take_login_if(&mut self, is_expected: impl FnOnce(&PendingStep) -> bool) -> Option<Box<Login>> {
        match is_expected(self).then(|| std::mem::replace(self, PendingStep::Connect))? {
            PendingStep::Queued(login) | PendingStep::Auth(login, _) | PendingStep::Check { login, .. } => Some(login),
            PendingStep::ProxyHeader | PendingStep::Tls | PendingStep::Connect => None,
        }
    }

    pub fn connect_packet_bytes(&self) -> usize {
        match self {
            PendingStep::Queued(login) | PendingStep::Auth(login, _) | PendingStep::Check { login, .. } => login.bytes,
            PendingStep::ProxyHeader | PendingStep::Tls | PendingStep::Connect => 0,
        }
    }

    /// Returns the cause of the disconnect if the deadline passes.
    pub fn timeout_cause(&self) -> &'static str {
        match self {
            PendingStep::ProxyHeader => "proxy_proto_timeout",
            PendingStep::Tls => "ssl_upgrade_timeout",
            _ => "idle_timeout",
        }
    }

    /// Returns the cause of the disconnect if the input is invalid.
    pub fn error_cause(&self) -> &'static str {
        match self {
            PendingStep::ProxyHeader => "proxy_proto_error",
            PendingStep::Tls => "ssl_error",
            _ => "tcp_closed",
        }
    }
}
