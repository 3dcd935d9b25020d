//! Sessions for the clients of gateways (ADR 0055).

use std::net::SocketAddr;
use std::sync::Arc;

use mqtt::Reason;
use net::pipe::ClientEnd;
use net::tls::identity::Credential;
use platform::Clock;

use super::Node;
use crate::availability::Phase;
use crate::listener::Listener;
use crate::shard::pending::GatewayLogin;

/// The facts about a gateway's client that its CONNECT cannot carry.
#[derive(Clone, Copy, Debug)]
pub struct GatewayClient<'a> {
    pub peer: SocketAddr,
    /// The client id of the CONNECT. It only chooses the shard.
    pub client_id: &'a str,
    /// For a CONNECT without a client id: see [`auth::Grant::acts_as`]. The login uses it too.
    pub acts_as: Option<&'a str>,
    /// The version of its own protocol.
    pub version: &'a str,
    /// The gateway admits it, so no back end is asked. Bans and the ACL still apply.
    pub is_authenticated: bool,
    /// The PSK identity or the certificate that it has proved.
    pub credential: Option<&'a Credential>,
}

impl Node {
    /// Opens a connection without a socket. The caller speaks MQTT on it, beginning with CONNECT, and on the listener of a gateway
    /// also [`mqtt::gateway::Control`]. Authentication, the ACL and the limits of the listener and its zone apply as for any client.
    ///
    /// # Errors
    /// The node is not running, or a rule of the listener refuses the client.
    pub fn open_gateway_session(
        &self,
        listener: &Arc<Listener>,
        client: GatewayClient<'_>,
    ) -> Result<ClientEnd, Reason> {
        let GatewayClient { peer, client_id, acts_as, version, is_authenticated, credential } = client;
        let second = Clock::epoch().0 / 1_000;
        if self.phase() != Phase::Running {
            return Err(Reason::ServerUnavailable);
        }
        if !listener.may_accept(second) {
            return Err(Reason::ConnectionRateExceeded);
        }
        if let Err(cause) = listener.admit(peer.ip(), second) {
            tracing::debug!(listener = %listener.id, %peer, cause, "a client was turned away");
            return Err(if listener.allows(peer.ip()) { Reason::ServerBusy } else { Reason::NotAuthorized });
        }
        let names = credential.map(|credential| Arc::new(listener.identity.of_credential(credential)));
        let gateway = GatewayLogin {
            endpoint: listener.endpoint_for(version),
            acts_as: acts_as.map(Arc::from),
            is_authenticated,
        };
        // A shard assigns only client ids whose home it is. The ban of an id goes only to its home.
        let id = acts_as.unwrap_or(client_id);
        let shard = if id.is_empty() { self.next_shard() } else { self.home(id) };
        Ok(shard.connect(listener.clone(), peer, names, Some(gateway)))
    }
}
