//! A client in its home shard: the data that outlives its connections, and its connection or handoff state.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use cluster::Stamp;
use config::{QueueLimit, Zone};
use mqtt::session::{InflightState, Session};
use mqtt::{Epoch, Now, QoS, Version};

use crate::access::{AclCache, AclSubject, Grant, UniformVerdicts};
use crate::clients::counts::Counts;
use crate::clients::endpoint::{Endpoint, Protocol};
use crate::clients::mailbox::{Mailbox, QueuedMessage};
use crate::clients::pending_conn::{PendingConn, WaitingConn};
use crate::clients::will::Will;
use crate::collections::timers;
use crate::routing::routes::{Destination, Set};
use crate::routing::subscription::{Options, Subscription};
use crate::routing::targets::RouteCache;

/// Identifies a connection of a shard's driver. The numbers are small, and may be reused after [`crate::ConnectionEffects::close`] or
/// [`crate::Shard::on_connection_closed`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnId(pub u32);

/// A client id and everything that belongs to it.
pub(crate) struct Client {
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
    pub(crate) verdicts: UniformVerdicts,
    pub(crate) acl_cache: Option<Box<AclCache>>,
    /// Set during a handoff to this node, while the old node may still have messages for the session.
    pub(crate) arriving: Option<Box<ArrivingSession>>,
    /// Serial number of the client's last accepted connection; 0 if it has had none on this shard.
    pub(crate) serial: u64,
    /// True if the session is in the local session log on disk, or has to be written to it.
    pub(crate) is_stored: bool,
    /// The session is on a quorum of disks, and attached to this connection: see [`crate::replica`].
    pub(crate) is_replicated: bool,
    /// True if the session may have changes that are not in the session log yet.
    pub(crate) has_changed: bool,
    /// The earliest time for which a timer is set; [`timers::NEVER`]: none.
    pub(crate) armed: Now,
}

/// Facts about a client's latest connection, for operators.
#[derive(Clone, Debug)]
pub(crate) struct LatestConnection {
    pub(crate) version: Version,
    pub(crate) is_bridge: bool,
    pub(crate) peer: Address,
    pub(crate) listener: Arc<Endpoint>,
    pub(crate) clean_start: bool,
    /// The session began with a clean start: an older session on another node is discarded, not merged.
    pub(crate) discards_older: bool,
    pub(crate) keepalive: u16,
    pub(crate) created_at: u64,
    pub(crate) connected_at: u64,
    /// 0: the client is connected, or never was.
    pub(crate) disconnected_at: u64,
    pub(crate) counts: Counts,
    /// Number of CONNACK, SUBACK, UNSUBACK, PINGRESP and DISCONNECT packets sent. In `Counts` it would take 8 bytes.
    pub(crate) answers: u32,
}

/// The user name, mountpoint and grant of a client. They are boxed separately, as many clients have none of them.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct LoginAttributes {
    pub(crate) username: Option<Box<str>>,
    /// The mountpoint for this client.
    pub(crate) mount: Option<Box<str>>,
    /// Permissions and attributes from the client's authentication.
    pub(crate) grant: Option<Arc<Grant>>,
}

/// An IP address and a port in 20 bytes. [`SocketAddr`] takes 32, as it also has the IPv6 scope.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Address {
    ip: IpAddr,
    port: u16,
}

impl From<SocketAddr> for Address {
    fn from(address: SocketAddr) -> Address {
        Address { ip: address.ip(), port: address.port() }
    }
}

impl From<Address> for SocketAddr {
    fn from(address: Address) -> SocketAddr {
        SocketAddr::new(address.ip, address.port)
    }
}

/// The session expiry of a session that does not expire.
pub(crate) const NEVER: u32 = u32::MAX;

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
    /// The session is being fetched from a peer: its client has connected, or the peer has offered it.
    Fetching(Box<FetchingSession>),
    /// Not connected; the session is kept.
    Disconnected(Box<DisconnectedSession>),
    /// The session was handed off to a peer. Messages that still arrive here are sent on to that peer.
    Leaving(Box<LeavingSession>),
    /// The client has connected, and waits for its session from the Raft log.
    Attaching(Box<AttachingSession>),
    /// The session moves into the Raft log.
    Adopting(Box<AdoptingSession>),
}

/// State of a connection that waits for its replicated session from the Raft log.
pub(crate) struct AttachingSession {
    /// The connection that waits for the session; `None` if the client has closed the connection.
    pub(crate) waiting: Option<WaitingConn>,
    /// Identifies the last request to the Raft log.
    pub(crate) serial: u64,
    pub(crate) since: Now,
    /// Maximum number of inflight messages of the connection.
    pub(crate) window: u16,
    pub(crate) probe: crate::replica::request::SessionProbe,
    pub(crate) restriction: crate::clients::ownership::TakeoverRestriction,
}

/// State of a session that is moving from memory into the Raft log.
#[derive(Default)]
pub(crate) struct AdoptingSession {
    /// Identifies this attempt to move the session into the Raft log.
    pub(crate) serial: u64,
    pub(crate) kept: DisconnectedSession,
    pub(crate) done_at: Option<Now>,
    /// A new connection that waits for the session. `asked` is the request of another node that also waits.
    pub(crate) waiting: Option<WaitingConn>,
    pub(crate) asked: Option<SessionRequest>,
}

/// State of a session that this node has requested from another node.
pub(crate) struct FetchingSession {
    pub(crate) from: Destination,
    pub(crate) request: u64,
    /// Timestamp of the ownership claim in the request. The client may have reconnected since, with a newer claim.
    pub(crate) stamp: Stamp,
    /// True if the other node was asked to discard the session instead of sending it.
    pub(crate) discard: bool,
    /// The connection that waits for the session; `None` if the client has closed the connection.
    pub(crate) waiting: Option<WaitingConn>,
    pub(crate) give_up_at: Now,
    /// The request of another node for the session. It is served as soon as the session has arrived.
    pub(crate) next: Option<SessionRequest>,
    /// Timestamp of the ownership claim of the node that was asked first.
    pub(crate) old_stamp: Stamp,
    /// The expiry and will timers of a session that its old node has offered. The timers continue on this node.
    pub(crate) offered: Option<DisconnectedSession>,
}

/// The request of another node for a session.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SessionRequest {
    pub(crate) from: Destination,
    pub(crate) request: u64,
    /// True if the session must be discarded instead of handed off.
    pub(crate) discard: bool,
    pub(crate) stamp: Stamp,
}

impl SessionRequest {
    /// Stores this request in `next`, unless the request there has the newer claim. Returns the request that loses. A
    /// request may arrive twice after an interruption of the link.
    pub(crate) fn store_if_newer(self, next: &mut Option<SessionRequest>) -> Option<SessionRequest> {
        if next.is_some_and(|known| known.stamp > self.stamp) {
            return Some(self);
        }
        next.replace(self).filter(|known| (known.from, known.request) != (self.from, self.request))
    }
}

/// A session without a connection.
#[derive(Default)]
pub(crate) struct DisconnectedSession {
    pub(crate) inflight: InflightState,
    /// When the session expires.
    pub(crate) ends_at: Option<Now>,
    /// When the will is published.
    pub(crate) will_at: Option<Now>,
}

impl DisconnectedSession {
    /// The session of a client that disconnects now.
    pub(crate) fn starting_at(now: Now, expiry_secs: u32, will: Option<&Will>) -> DisconnectedSession {
        let in_secs = |secs: u32| now.plus(u64::from(secs) * 1000);
        DisconnectedSession {
            inflight: InflightState::default(),
            ends_at: (expiry_secs != NEVER).then(|| in_secs(expiry_secs)),
            will_at: will.map(|will| in_secs(will.delay.min(expiry_secs))),
        }
    }
}

/// State of a session that was handed off to another node.
pub(crate) struct LeavingSession {
    pub(crate) to: Destination,
    pub(crate) request: u64,
    /// Timestamp of the ownership claim in the peer's request.
    pub(crate) stamp: Stamp,
    /// The session state is kept, like the mailbox, in case the peer dies before the handoff is complete.
    pub(crate) kept: DisconnectedSession,
    /// Messages that have arrived since the session was sent to the peer.
    pub(crate) late: VecDeque<QueuedMessage>,
    pub(crate) step: LeavingStep,
    /// A new connection of the client to this node, which waits until the session has left.
    pub(crate) next: Option<WaitingConn>,
}

/// Progress of a handoff, seen from the old node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LeavingStep {
    /// The peer has the session and is making its routes known.
    Given { give_up_at: Now },
    /// All nodes know the new routes; messages that were in flight here are still accepted.
    Settled { done_at: Now },
}

/// Progress of a handoff, seen from the new node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ArrivingStep {
    /// Only in a merge: the client has a session here, and its older session was requested from another node.
    Asked,
    /// The session is here; some nodes do not know its routes yet.
    TakenIn,
    /// The old node was told that all nodes know the new routes of the session.
    Settled,
}

/// State of a session that was handed off to this node, while the old node may still have messages for it.
pub(crate) struct ArrivingSession {
    pub(crate) from: Destination,
    pub(crate) request: u64,
    /// New messages that are held back until the older messages from the old node have arrived.
    pub(crate) held: VecDeque<QueuedMessage>,
    /// True if the client has changed its subscriptions since the session arrived.
    pub(crate) resubscribed: bool,
    pub(crate) give_up_at: Now,
    pub(crate) step: ArrivingStep,
    /// True if the client already had a session here. That session keeps its subscriptions, and takes only the older one's
    /// messages.
    pub(crate) is_merge: bool,
    /// The request of another node for the session. It is served as soon as this handoff is complete.
    pub(crate) next: Option<SessionRequest>,
}

impl ArrivingSession {
    pub(crate) fn new(from: Destination, request: u64, step: ArrivingStep, give_up_at: Now) -> ArrivingSession {
        ArrivingSession {
            from,
            request,
            held: VecDeque::new(),
            resubscribed: false,
            give_up_at,
            step,
            is_merge: step == ArrivingStep::Asked,
            next: None,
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
            verdicts: UniformVerdicts::default(),
            acl_cache: None,
            arriving: None,
            serial: 0,
            is_stored: false,
            is_replicated: false,
            has_changed: false,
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

    /// True if this node keeps the session when its connection ends.
    pub(crate) fn is_kept_here(&self) -> bool {
        self.expiry > 0 && !self.is_replicated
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
    pub(crate) fn subject(&self) -> AclSubject<'_> {
        AclSubject {
            client_id: self.acting_id(),
            username: self.username(),
            peer: self.info.peer.into(),
            no_match: self.zone.acl_nomatch,
            sources: &self.zone.acl_sources,
            grant: self.names.as_ref().and_then(|names| names.grant.as_deref()),
        }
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

    /// The place for a connection that waits for the session. `None` if the session is here, so that no connection can wait.
    pub(crate) fn waiting_conn_mut(&mut self) -> Option<&mut Option<WaitingConn>> {
        match &mut self.state {
            State::Fetching(fetching) => Some(&mut fetching.waiting),
            State::Leaving(leaving) => Some(&mut leaving.next),
            State::Attaching(attaching) => Some(&mut attaching.waiting),
            State::Adopting(adopting) => Some(&mut adopting.waiting),
            State::Connected { .. } | State::Disconnected(_) => None,
        }
    }

    /// The client's queued and unacknowledged messages from non-shared subscriptions that may be delivered again, in order.
    pub(crate) fn non_shared_messages(&self) -> Vec<QueuedMessage> {
        let inflight = if let State::Disconnected(kept) = &self.state { Some(&kept.inflight) } else { None };
        let window = inflight.into_iter().flat_map(unacknowledged_messages);
        window.chain(self.mailbox.iter().cloned()).filter(|queued| queued.group == 0).collect()
    }

    /// Total bytes of the queued and inflight messages of the client.
    pub(crate) fn kept_bytes(&self) -> usize {
        let bytes = |inflight: &InflightState| inflight.messages().map(|m| m.as_bytes().len()).sum::<usize>();
        let window = match &self.state {
            State::Connected { session, .. } => session.inflight_bytes(),
            State::Disconnected(kept) => bytes(&kept.inflight),
            State::Leaving(leaving) => bytes(&leaving.kept.inflight),
            State::Adopting(adopting) => bytes(&adopting.kept.inflight),
            State::Fetching(_) | State::Attaching(_) => 0,
        };
        let replays = self.mailbox.replays().map(|replay| size_of_val(replay) + replay.filter.len()).sum::<usize>();
        self.mailbox.bytes() + replays + window
    }

    /// True if more messages are queued for the client than its zone allows. A replicated session is exempt: its mailbox is
    /// only a view of its queue in the Raft log, and is filled at once when the client reconnects.
    pub(crate) fn is_overfull(&self) -> bool {
        let QueueLimit { messages, bytes } = self.zone.force_shutdown_policy;
        let is_above = messages.is_some_and(|max| self.mailbox.len() - self.mailbox.queued_behind_wills().0 > max)
            || bytes.is_some_and(|max| self.mailbox.bytes() - self.mailbox.queued_behind_wills().1 > max);
        is_above && !self.is_replicated
    }

    /// The earliest time at which a timer of the client is due.
    pub(crate) fn wake_at(&self) -> Option<Now> {
        // A session in transit to or from another node may be overfull until it has arrived.
        if self.is_here() && self.is_overfull() {
            return Some(Now(0));
        }
        let state = match &self.state {
            State::Connected { session, .. } => session.next_deadline(),
            State::Fetching(fetching) => Some(fetching.give_up_at),
            State::Attaching(_) => None,
            State::Adopting(adopting) => adopting.done_at,
            State::Disconnected(kept) => earlier(kept.ends_at, kept.will_at),
            State::Leaving(leaving) => match leaving.step {
                LeavingStep::Given { give_up_at } => Some(give_up_at),
                LeavingStep::Settled { done_at } => Some(done_at),
            },
        };
        earlier(state, self.arriving.as_ref().map(|a| a.give_up_at))
    }
}

/// The QoS 1 messages of a session's window, which may be delivered again.
pub(crate) fn unacknowledged_messages(inflight: &InflightState) -> impl Iterator<Item = QueuedMessage> {
    inflight
        .messages_qos1()
        .map(|(group, message)| QueuedMessage::new(message.clone(), Options { qos: 1, ..Options::default() }, group))
}

pub(crate) fn earlier(a: Option<Now>, b: Option<Now>) -> Option<Now> {
    match (a, b) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (a, None) => a,
        (None, b) => b,
    }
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
