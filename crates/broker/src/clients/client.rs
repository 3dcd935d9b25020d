//! A client in its home shard: the data that outlives its connections, and its connection.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use cluster::Stamp;
use config::Zone;
use model::access::{AclCache, AclSubject, AllTopicsVerdicts, Approval, Grant};
use model::assignment::LoginDigest;
use model::collections::timers;
use model::ending::NEVER;
use model::routing::routes::Set;
use model::routing::subscription::Subscription;
use model::{ConnId, Endpoint, Options, Protocol};
use mqtt::session::{InflightState, Session};
use mqtt::{Epoch, Now, QoS, Version};

use crate::clients::counts::Counts;
use crate::clients::mailbox::{Mailbox, QueuedMessage};
use crate::clients::pending_conn::PendingConn;
use crate::clients::will::Will;
use crate::routing::targets::RouteCache;
use crate::sessions::{ArrivingSession, OpaqueDurability, OpaqueTransit};

/// A client id and everything that belongs to it.
pub struct Client {
    pub(crate) id: Arc<str>,
    /// Timestamp of this node's ownership claim for the client id.
    pub(crate) stamp: Stamp,
    pub(crate) zone: Arc<Zone>,
    pub(crate) state: State,
    pub(crate) info: LatestConnection,
    /// Seconds that the session outlives its connection; [`NEVER`]: it does not expire.
    pub(crate) expiry: u32,
    pub(crate) will: Option<Box<Will>>,
    pub(crate) names: Option<Box<LoginAttributes>>,
    pub(crate) subscriptions: Option<Set<Subscription>>,
    pub(crate) mailbox: Mailbox,
    pub(crate) publisher: Option<Box<PublisherCache>>,
    pub(crate) verdicts: AllTopicsVerdicts,
    pub(crate) acl_cache: Option<Box<AclCache>>,
    /// Set during a handoff to this node, while the old node may still have messages for the session.
    pub(crate) arriving: Option<Box<ArrivingSession>>,
    /// Serial number of the client's last accepted connection; 0 if it has had none on this shard.
    pub(crate) serial: u64,
    /// The way in which the session is kept.
    pub(crate) durability: OpaqueDurability,
    /// The earliest time for which a timer of this client is set, or [`timers::NEVER`] if no timer is set.
    pub(crate) armed: Now,
}

/// Facts about a client's latest connection, for operators.
#[derive(Clone, Debug)]
pub(crate) struct LatestConnection {
    pub(crate) version: Version,
    pub(crate) is_bridge: bool,
    pub(crate) peer: CompactSocketAddr,
    pub(crate) listener: Arc<Endpoint>,
    pub(crate) clean_start: bool,
    /// The session began with a clean start: an older session on another node is discarded, not merged.
    pub(crate) discards_older: bool,
    pub(crate) approval: Approval,
    pub(crate) keepalive: u16,
    pub(crate) created_at: u64,
    pub(crate) connected_at: u64,
    /// Time of the last disconnect; 0 if the client is connected or has never connected.
    pub(crate) disconnected_at: u64,
    pub(crate) counts: Counts,
    /// Number of CONNACK, SUBACK, UNSUBACK, PINGRESP and DISCONNECT packets sent. Kept outside `Counts` to save memory.
    pub(crate) answers: u32,
}

/// The user name, mountpoint and grant of a client. They are boxed separately, as many clients have none of them.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct LoginAttributes {
    pub(crate) username: Option<Box<str>>,
    /// The mountpoint for this client.
    pub(crate) mount: Option<Box<str>>,
    /// True if the mountpoint came from the login, and not from the zone alone.
    pub(crate) is_mount_granted: bool,
    /// Permissions and attributes from the client's authentication.
    pub(crate) grant: Option<Arc<Grant>>,
}

impl LoginAttributes {
    /// Converts the expiry of the login, if it has one, to the clock of the shard's timers.
    pub(crate) fn start_expiry(&mut self, now: Now, epoch: Epoch) {
        if let Some(grant) = &mut self.grant
            && let Some(end) = grant.expires_at
        {
            Arc::make_mut(grant).deadline = Some(Now(now.0.saturating_add(end.saturating_sub(epoch.0))));
        }
    }
}

/// An IP address and a port in 20 bytes. [`SocketAddr`] takes 32, as it also has the IPv6 scope.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CompactSocketAddr {
    ip: IpAddr,
    port: u16,
}

impl From<SocketAddr> for CompactSocketAddr {
    fn from(address: SocketAddr) -> CompactSocketAddr {
        CompactSocketAddr { ip: address.ip(), port: address.port() }
    }
}

impl From<CompactSocketAddr> for SocketAddr {
    fn from(address: CompactSocketAddr) -> SocketAddr {
        SocketAddr::new(address.ip, address.port)
    }
}

/// Data that a publishing client needs for each message.
#[derive(Debug)]
pub(crate) struct PublisherCache {
    /// A copy of the client id that can be read while the shard is borrowed to publish a message.
    pub(crate) client_id: Arc<str>,
    pub(crate) routes: RouteCache,
}

/// The state of a client: connected, disconnected, or waiting for its session to move.
pub(crate) enum State {
    Connected {
        conn: ConnId,
        session: Box<Session>,
    },
    /// Not connected; the session is kept.
    Disconnected(Box<DisconnectedSession>),
    /// The session moves between nodes, or between memory and the Raft log.
    InTransit(OpaqueTransit),
}

/// A session without a connection.
#[derive(Default)]
pub(crate) struct DisconnectedSession {
    pub(crate) inflight: InflightState,
    /// The end of the last connection by [`crate::NodeEffects::steady_epoch`]; 0 if it is unknown.
    pub(crate) absent_since: u64,
    /// When the session expires.
    pub(crate) ends_at: Option<Now>,
    /// When the will is published.
    pub(crate) will_at: Option<Now>,
}

impl DisconnectedSession {
    /// The milliseconds that are left of an interval which began with the end of the last connection.
    pub(crate) fn left_of(&self, secs: u32, steady: Epoch) -> u64 {
        let absent_ms = if self.absent_since == 0 { 0 } else { steady.0.saturating_sub(self.absent_since) };
        (u64::from(secs) * 1_000).saturating_sub(absent_ms)
    }

    /// The session of a client that disconnects now.
    pub(crate) fn starting_at(now: Now, expiry_secs: u32, will: Option<&Will>) -> DisconnectedSession {
        let in_secs = |secs: u32| now.plus(u64::from(secs) * 1000);
        DisconnectedSession {
            inflight: InflightState::default(),
            absent_since: 0,
            ends_at: (expiry_secs != NEVER).then(|| in_secs(expiry_secs)),
            will_at: will.map(|will| in_secs(will.delay.min(expiry_secs))),
        }
    }
}

impl Client {
    /// Creates a client that has no earlier state on this node. The string `id` is shared with the ownership claim.
    pub(crate) fn new(id: Arc<str>, pending: &PendingConn, stamp: Stamp, state: State, epoch: Epoch) -> Client {
        let zone = Arc::clone(&pending.info.zone);
        Client::from_parts(id, stamp, zone, state, pending.latest_connection(epoch))
    }

    pub(crate) fn from_parts(
        id: Arc<str>,
        stamp: Stamp,
        zone: Arc<Zone>,
        state: State,
        info: LatestConnection,
    ) -> Client {
        Client {
            id,
            stamp,
            zone,
            state,
            info,
            expiry: 0,
            will: None,
            names: None,
            subscriptions: None,
            mailbox: Mailbox::default(),
            publisher: None,
            verdicts: AllTopicsVerdicts::default(),
            acl_cache: None,
            arriving: None,
            serial: 0,
            durability: OpaqueDurability::default(),
            armed: timers::NEVER,
        }
    }

    /// Counts a sent control packet that is not part of a message flow, such as SUBACK or PINGRESP.
    pub(crate) fn count_control_packet(&mut self) {
        self.info.answers = self.info.answers.saturating_add(1);
    }

    pub(crate) fn is_connected(&self) -> bool {
        matches!(self.state, State::Connected { .. })
    }

    /// The protocol of the client's latest connection.
    pub(crate) fn protocol(&self) -> Protocol {
        Protocol::new(self.info.version.level(), self.info.listener.gateway)
    }

    /// See [`Session::message_qos`].
    pub(crate) fn message_qos(&self, qos: QoS) -> QoS {
        if let State::Connected { session, .. } = &self.state { session.message_qos(qos) } else { qos }
    }

    /// False while the session is in transit from or to another node. Client lists then omit the client.
    pub(crate) fn is_here(&self) -> bool {
        matches!(self.state, State::Connected { .. } | State::Disconnected(_))
    }

    /// The client id for the ACL and for messages: [`Grant::acts_as`] if it is set, otherwise the real client id.
    pub(crate) fn acting_id(&self) -> &Arc<str> {
        self.names.as_ref().and_then(|names| names.grant.as_ref()?.acts_as.as_ref()).unwrap_or(&self.id)
    }

    pub(crate) fn username(&self) -> Option<&str> {
        self.names.as_ref()?.username.as_deref()
    }

    /// The mountpoint that is put before each topic of the client; usually empty.
    pub(crate) fn mountpoint(&self) -> &str {
        self.names.as_ref().and_then(|names| names.mount.as_deref()).unwrap_or_default()
    }

    /// A topic or filter without the mountpoint.
    pub(crate) fn strip_mountpoint<'a>(&self, topic: &'a str) -> &'a str {
        topic.strip_prefix(self.mountpoint()).unwrap_or(topic)
    }

    /// Returns the attributes of the client that ACL rules can test.
    pub(crate) fn acl_subject(&self) -> AclSubject<'_> {
        AclSubject::new(self.acting_id(), self.username(), self.info.peer.into()).logged_in(&self.zone, self.grant())
    }

    /// The permissions and attributes from the client's authentication.
    #[inline]
    pub(crate) fn grant(&self) -> Option<&Grant> {
        self.names.as_ref()?.grant.as_deref()
    }

    /// The login and the approval, as an offer carries them.
    pub(crate) fn encode_login(&self) -> Vec<u8> {
        match self.grant() {
            Some(grant) => grant.encode(self.info.approval),
            None if self.has_known_login() => Grant::default().encode(self.info.approval),
            None => Vec::new(),
        }
    }

    pub(crate) fn login_digest(&self) -> LoginDigest {
        LoginDigest::new(&self.zone.name, self.username(), &self.grant().map(Grant::encode_tenant).unwrap_or_default())
    }

    pub(crate) fn is_mount_granted(&self) -> bool {
        self.names.as_ref().is_some_and(|names| names.is_mount_granted)
    }

    /// False for a restored or moved session that has come without the rights of its login.
    pub(crate) fn has_known_login(&self) -> bool {
        self.serial > 0 || self.grant().is_some()
    }

    /// The time at which the client's login expires.
    #[inline]
    pub(crate) fn login_deadline(&self) -> Option<Now> {
        self.grant()?.deadline
    }

    pub(crate) fn subscriptions(&self) -> &[Subscription] {
        self.subscriptions.as_ref().map_or(&[], Set::as_slice)
    }

    pub(crate) fn subscription(&self, key: u64) -> Option<Subscription> {
        self.subscriptions.as_ref()?.find(key).copied()
    }

    /// The ids of the shared groups that the client is a member of.
    pub(crate) fn groups(&self) -> Vec<u32> {
        self.subscriptions().iter().filter_map(|s| s.group()).collect()
    }

    /// The client's queued and unacknowledged messages from non-shared subscriptions that may be delivered again, in order.
    pub(crate) fn non_shared_messages(&self) -> Vec<QueuedMessage> {
        let inflight = if let State::Disconnected(kept) = &self.state { Some(&kept.inflight) } else { None };
        let window = inflight.into_iter().flat_map(unacknowledged_messages);
        window.chain(self.mailbox.iter().cloned()).filter(|queued| queued.group == 0).collect()
    }
}

/// The QoS 1 messages of a session's window, which may be delivered again.
pub(crate) fn unacknowledged_messages(inflight: &InflightState) -> impl Iterator<Item = QueuedMessage> {
    inflight
        .messages_qos1()
        .map(|(group, message)| QueuedMessage::new(message.clone(), Options { qos: 1, ..Options::default() }, group))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A million clients are a million of these: see docs/performance.md.
    #[test]
    fn a_client_takes_at_most_256_bytes_with_its_info() {
        assert!(size_of::<Client>() <= 256, "{}", size_of::<Client>());
    }
}
