//! Sessions for the clients of gateways (decisions/gateways.md#gateways-are-clients-of-the-node).

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use control::lifecycle::LifecyclePhase;
use mqtt::Reason;
use net::pipe::ClientEnd;
use net::tls::identity::Credential;
use parking_lot::RwLockReadGuard;
use platform::Clock;
use tokio::sync::oneshot;

use super::Node;
use crate::control::message::RecordCommand;
use crate::listener::Listener;
use crate::registrations::Registrations;
use crate::shard::message::ShardCommand;
use crate::shard::pending::GatewayLogin;

/// Information about a gateway's client that does not fit into an MQTT CONNECT packet.
#[derive(Clone, Copy, Debug)]
pub struct GatewayClient<'a> {
    pub peer: SocketAddr,
    /// The client id of the CONNECT. Here it is only used to choose the shard.
    pub client_id: &'a str,
    /// The client id to use if the CONNECT has none, also for authentication: see [`auth::Grant::acts_as`].
    pub acts_as: Option<&'a str>,
    /// The version of the gateway protocol that the client speaks.
    pub version: &'a str,
    /// True if the gateway has authenticated the client, so no back end is asked. Bans and the ACL still apply.
    pub is_authenticated: bool,
    /// The PSK identity or the certificate with which the client has authenticated.
    pub credential: Option<&'a Credential>,
}

impl Node {
    /// Counts messages that still waited in a gateway when their sessions ended.
    pub fn count_gateway_drops(&self, count: usize) {
        self.shards[0].tell(ShardCommand::CountGatewayDrops(count));
    }

    /// Opens a connection without a socket. The caller speaks MQTT on it, beginning with CONNECT, and on the listener of a gateway
    /// also [`mqtt::gateway::Control`]. Authentication, the ACL and the limits of the listener and its zone apply as for any client.
    ///
    /// # Errors
    /// Fails if the node is not running, or if a rule of the listener refuses the client.
    pub fn open_gateway_session(
        &self,
        listener: &Arc<Listener>,
        client: GatewayClient<'_>,
    ) -> Result<ClientEnd, Reason> {
        let GatewayClient { peer, client_id, acts_as, version, is_authenticated, credential } = client;
        let second = Clock::epoch().0 / 1_000;
        if self.phase() != LifecyclePhase::Running {
            return Err(Reason::ServerUnavailable);
        }
        if !listener.may_accept(second) {
            return Err(Reason::ConnectionRateExceeded);
        }
        if let Err(cause) = listener.admit_connection(peer.ip(), second) {
            tracing::debug!(listener = %listener.id, %peer, cause, "a client was turned away");
            return Err(if listener.allows_address(peer.ip()) { Reason::ServerBusy } else { Reason::NotAuthorized });
        }
        let names = credential.map(|credential| Arc::new(listener.identity.names_from_credential(credential)));
        let gateway = GatewayLogin {
            endpoint: listener.endpoint_for(version),
            acts_as: acts_as.map(Arc::from),
            is_authenticated,
        };
        // Use the home shard of the client id, because only that shard is told when the id is banned. For an empty id any
        // shard will do, because it assigns an id whose home it is.
        let id = acts_as.unwrap_or(client_id);
        let shard = if id.is_empty() { self.next_shard() } else { self.home_shard(id) };
        Ok(shard.connect_via_pipe(listener.clone(), peer, names, Some(gateway)))
    }

    /// Counts a TLS or DTLS handshake of a gateway in the metrics of the node.
    pub fn count_gateway_handshake(&self) {
        self.shared.gateway_traffic.lock().tls_handshakes += 1;
    }

    pub fn count_failed_gateway_handshake(&self) {
        self.shared.gateway_traffic.lock().tls_failures += 1;
    }

    /// Returns the setting `node.coalesce_wakeups`, without the lock that [`Node::settings`] takes.
    #[inline]
    pub fn coalesces_wakeups(&self) -> bool {
        self.shared.coalesces_wakeups.load(Ordering::Relaxed)
    }

    /// Locks the registrations of the cluster for reading.
    pub fn registrations(&self) -> RwLockReadGuard<'_, Registrations> {
        self.shared.registrations.read()
    }

    /// Writes or removes a registration in the whole cluster. Answers like [`Node::write_records`].
    pub fn write_registration(&self, key: Vec<u8>, value: Option<Vec<u8>>) -> oneshot::Receiver<bool> {
        self.control.ask(|reply| RecordCommand::WriteRegistration { key, value, reply })
    }
}
