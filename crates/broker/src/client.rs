//! A client as its home shard knows it: the part that outlives its connections, and its state between two of them.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use cluster::Stamp;
use config::{QueueLimit, Zone};
use mqtt::session::{Inflight, Session};
use mqtt::{Epoch, Now, QoS, Version};

use crate::access::{AclCache, Grant, Subject, Verdicts};
use crate::counts::Counts;
use crate::endpoint::{Endpoint, Protocol};
use crate::mailbox::{Mailbox, QueuedMessage};
use crate::pending_conn::{PendingConn, WaitingConn};
use crate::routes::{Destination, Set};
use crate::subscription::{Options, Subscription};
use crate::targets::RouteCache;
use crate::timers;
use crate::will::Will;

/// Names a connection of a shard's driver. Numbers are small and may be used again after
/// [`crate::Effects::close`] or [`crate::Shard::closed`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnId(pub u32);

/// A client id and everything that belongs to it.
pub(crate) struct Client {
    pub(crate) id: Arc<str>,
    /// The claim of the client id for this node.
    pub(crate) stamp: Stamp,
    pub(crate) zone: Arc<Zone>,
    pub(crate) state: State,
    pub(crate) info: Info,
    /// Seconds that the session outlives its connection; [`NEVER`]: it does not expire.
    pub(crate) expiry: u32,
    pub(crate) will: Option<Box<Will>>,
    pub(crate) names: Option<Box<Names>>,
    pub(crate) subscriptions: Option<Set<Subscription>>,
    pub(crate) mailbox: Mailbox,
    pub(crate) publisher: Option<Box<PublisherCache>>,
    pub(crate) verdicts: Verdicts,
    pub(crate) acl_cache: Option<Box<AclCache>>,
    /// Present while another node may still have messages for the session.
    pub(crate) arriving: Option<Box<Arriving>>,
    /// Serial number of its last connection that was accepted; 0: none on this shard yet.
    pub(crate) serial: u64,
    /// The session is in the session log, or belongs there.
    pub(crate) is_stored: bool,
    /// The session is on a quorum of disks, and attached to this connection: see [`crate::replicated`].
    pub(crate) is_replicated: bool,
    /// The session log may have to be told of it.
    pub(crate) has_changed: bool,
    /// The earliest time for which a timer is set; [`timers::NEVER`]: none.
    pub(crate) armed: Now,
}

/// Facts about a client's latest connection, for operators.
#[derive(Clone, Debug)]
pub(crate) struct Info {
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
    /// CONNACK, SUBACK, UNSUBACK, PINGRESP and DISCONNECT packets sent. Not among the counts, where it would take 8 bytes.
    pub(crate) answers: u32,
}

/// Names that many clients do not have.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Names {
    pub(crate) username: Option<Box<str>>,
    /// The mountpoint for this client.
    pub(crate) mount: Option<Box<str>>,
    /// Facts from its login.
    pub(crate) grant: Option<Arc<Grant>>,
}

/// An address and a port in 20 bytes, where [`SocketAddr`] takes 32: without the scope of IPv6.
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
    /// The client id, readable while the shard is borrowed for the message.
    pub(crate) client_id: Arc<str>,
    pub(crate) routes: RouteCache,
}

/// The state of a client between two connections.
pub(crate) enum State {
    Connected {
        conn: ConnId,
        session: Box<Session>,
    },
    /// The session is being fetched from a peer: its client has connected, or the peer has offered it.
    Fetching(Box<Fetching>),
    /// Not connected; the session is kept.
    Disconnected(Box<Disconnected>),
    /// A peer has the session now. Messages that still come here will follow it.
    Leaving(Box<Leaving>),
    /// Connected; the Raft log is asked for the session.
    Attaching(Box<Attaching>),
    /// The session moves into the Raft log.
    Adopting(Box<Adopting>),
}

/// A connection that waits for the Raft log.
pub(crate) struct Attaching {
    /// `None` if the client has closed it.
    pub(crate) waiting: Option<WaitingConn>,
    /// Identifies the last request to the Raft log.
    pub(crate) serial: u64,
    pub(crate) since: Now,
    /// The most messages that the connection will have in flight.
    pub(crate) window: u16,
    pub(crate) probe: crate::replicated::request::Probe,
    pub(crate) restriction: crate::ownership::Restriction,
}

/// A session in transit into the Raft log.
#[derive(Default)]
pub(crate) struct Adopting {
    /// Identifies this attempt.
    pub(crate) serial: u64,
    pub(crate) kept: Disconnected,
    pub(crate) done_at: Option<Now>,
    /// A connection, and another node, that wait for the session.
    pub(crate) waiting: Option<WaitingConn>,
    pub(crate) asked: Option<SessionRequest>,
}

/// A session that another node was asked for.
pub(crate) struct Fetching {
    pub(crate) from: Destination,
    pub(crate) request: u64,
    /// The claim with which the session was asked for. The client may have connected again since, with a newer claim.
    pub(crate) stamp: Stamp,
    /// The session was asked to end, not to come.
    pub(crate) discard: bool,
    /// The connection that waits, unless the client has closed it.
    pub(crate) waiting: Option<WaitingConn>,
    pub(crate) give_up_at: Now,
    /// Another node that asks for the session as soon as it is here.
    pub(crate) next: Option<SessionRequest>,
    /// The claim of the node that was asked first.
    pub(crate) old_stamp: Stamp,
    /// The timers of a session that its node has offered. They go on here.
    pub(crate) offered: Option<Disconnected>,
}

/// The request of another node for a session.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SessionRequest {
    pub(crate) from: Destination,
    pub(crate) request: u64,
    /// The session shall end, not move.
    pub(crate) discard: bool,
    pub(crate) stamp: Stamp,
}

impl SessionRequest {
    /// Puts the request in place of the next one, unless that has the newer claim. Returns the one that gets nothing.
    /// A request may come twice, after an interruption of the link.
    pub(crate) fn replace(self, next: &mut Option<SessionRequest>) -> Option<SessionRequest> {
        if next.is_some_and(|known| known.stamp > self.stamp) {
            return Some(self);
        }
        next.replace(self).filter(|known| (known.from, known.request) != (self.from, self.request))
    }
}

/// A session without a connection.
#[derive(Default)]
pub(crate) struct Disconnected {
    pub(crate) inflight: Inflight,
    /// When the session expires.
    pub(crate) ends_at: Option<Now>,
    /// When the will is published.
    pub(crate) will_at: Option<Now>,
}

impl Disconnected {
    /// The session of a client that disconnects now.
    pub(crate) fn since(now: Now, expiry_secs: u32, will: Option<&Will>) -> Disconnected {
        let in_secs = |secs: u32| now.plus(u64::from(secs) * 1000);
        Disconnected {
            inflight: Inflight::default(),
            ends_at: (expiry_secs != NEVER).then(|| in_secs(expiry_secs)),
            will_at: will.map(|will| in_secs(will.delay.min(expiry_secs))),
        }
    }
}

/// A session that was given to another node.
pub(crate) struct Leaving {
    pub(crate) to: Destination,
    pub(crate) request: u64,
    /// The claim with which the peer asked.
    pub(crate) stamp: Stamp,
    /// Kept like the mailbox, in case the peer dies before the session has settled there.
    pub(crate) kept: Disconnected,
    /// Messages that came since.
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
    /// Only of a merge: the client has a session here, and the older one was asked for.
    Asked,
    /// The session is here; some nodes do not know its routes yet.
    TakenIn,
    /// The old node was told that all nodes know them.
    Settled,
}

/// A session for which another node may still have messages.
pub(crate) struct Arriving {
    pub(crate) from: Destination,
    pub(crate) request: u64,
    /// Messages that have to wait for those of the other node.
    pub(crate) held: VecDeque<QueuedMessage>,
    /// The client has changed its subscriptions since.
    pub(crate) resubscribed: bool,
    pub(crate) give_up_at: Now,
    pub(crate) step: ArrivingStep,
    /// The client had a session here already. It keeps its subscriptions and takes only messages from the other one.
    pub(crate) is_merge: bool,
    /// Another node that asks for the session as soon as it is complete.
    pub(crate) next: Option<SessionRequest>,
}

impl Arriving {
    pub(crate) fn new(from: Destination, request: u64, step: ArrivingStep, give_up_at: Now) -> Arriving {
        Arriving {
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
    /// A client without a past on this node. It shares `id` with its claim.
    pub(crate) fn new(
        id: Arc<str>,
        pending: &PendingConn,
        stamp: Stamp,
        state: State,
        epoch: Epoch,
    ) -> Client {
        let zone = Arc::clone(&pending.info.zone);
        Client::bare(id, stamp, zone, state, pending.info(epoch))
    }

    pub(crate) fn bare(id: Arc<str>, stamp: Stamp, zone: Arc<Zone>, state: State, info: Info) -> Client {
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
            verdicts: Verdicts::default(),
            acl_cache: None,
            arriving: None,
            serial: 0,
            is_stored: false,
            is_replicated: false,
            has_changed: false,
            armed: timers::NEVER,
        }
    }

    /// Counts a packet sent that belongs to no message.
    pub(crate) fn count_answer(&mut self) {
        self.info.answers = self.info.answers.saturating_add(1);
    }

    pub(crate) fn is_connected(&self) -> bool {
        matches!(self.state, State::Connected { .. })
    }

    /// The protocol of its latest connection.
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

    /// False while the session is in transit from or to another node: lists leave it out.
    pub(crate) fn is_here(&self) -> bool {
        matches!(self.state, State::Connected { .. } | State::Disconnected(_))
    }

    /// Its client id, or [`Grant::acts_as`].
    pub(crate) fn acting_id(&self) -> &Arc<str> {
        self.names.as_ref().and_then(|names| names.grant.as_ref()?.acts_as.as_ref()).unwrap_or(&self.id)
    }

    pub(crate) fn username(&self) -> Option<&str> {
        self.names.as_ref()?.username.as_deref()
    }

    /// The mountpoint before each of its topics; mostly empty.
    pub(crate) fn mount(&self) -> &str {
        self.names.as_ref().and_then(|names| names.mount.as_deref()).unwrap_or_default()
    }

    /// A topic or filter without the mountpoint.
    pub(crate) fn unmounted<'a>(&self, topic: &'a str) -> &'a str {
        topic.strip_prefix(self.mount()).unwrap_or(topic)
    }

    /// The client as access rules see it.
    pub(crate) fn subject(&self) -> Subject<'_> {
        Subject {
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

    /// Numbers of the shared groups that it is a member of.
    pub(crate) fn groups(&self) -> Vec<u32> {
        self.subscriptions().iter().filter_map(|s| s.group()).collect()
    }

    /// The connection that waits for the session. `None`: none can wait, as the session is here.
    pub(crate) fn waiting_mut(&mut self) -> Option<&mut Option<WaitingConn>> {
        match &mut self.state {
            State::Fetching(fetching) => Some(&mut fetching.waiting),
            State::Leaving(leaving) => Some(&mut leaving.next),
            State::Attaching(attaching) => Some(&mut attaching.waiting),
            State::Adopting(adopting) => Some(&mut adopting.waiting),
            State::Connected { .. } | State::Disconnected(_) => None,
        }
    }

    /// Messages of its plain subscriptions that may be delivered again, in order.
    pub(crate) fn plain_messages(&self) -> Vec<QueuedMessage> {
        let inflight = if let State::Disconnected(kept) = &self.state { Some(&kept.inflight) } else { None };
        let window = inflight.into_iter().flat_map(unacknowledged);
        window.chain(self.mailbox.iter().cloned()).filter(|queued| queued.group == 0).collect()
    }

    /// Bytes of the messages that are kept for it.
    pub(crate) fn kept_bytes(&self) -> usize {
        let bytes = |inflight: &Inflight| inflight.messages().map(|m| m.as_bytes().len()).sum::<usize>();
        let window = match &self.state {
            State::Connected { session, .. } => session.inflight_bytes(),
            State::Disconnected(kept) => bytes(&kept.inflight),
            State::Leaving(leaving) => bytes(&leaving.kept.inflight),
            State::Adopting(adopting) => bytes(&adopting.kept.inflight),
            State::Fetching(_) | State::Attaching(_) => 0,
        };
        let replays =
            self.mailbox.replays().map(|replay| size_of_val(replay) + replay.filter.len()).sum::<usize>();
        self.mailbox.bytes() + replays + window
    }

    /// More messages wait for it than its zone allows. The mailbox of a replicated session is only a view of its queue in the Raft log,
    /// which it gets at once when it returns.
    pub(crate) fn is_overfull(&self) -> bool {
        let QueueLimit { messages, bytes } = self.zone.force_shutdown_policy;
        let is_above = messages.is_some_and(|max| self.mailbox.len() - self.mailbox.followers().0 > max)
            || bytes.is_some_and(|max| self.mailbox.bytes() - self.mailbox.followers().1 > max);
        is_above && !self.is_replicated
    }

    /// When something of it becomes due.
    pub(crate) fn wake_at(&self) -> Option<Now> {
        // A session in transit to or from another node may be overfull until it has arrived.
        if self.is_here() && self.is_overfull() {
            return Some(Now(0));
        }
        let state = match &self.state {
            State::Connected { session, .. } => session.wake_at(),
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
pub(crate) fn unacknowledged(inflight: &Inflight) -> impl Iterator<Item = QueuedMessage> {
    inflight.messages_qos1().map(|(group, message)| {
        QueuedMessage::new(message.clone(), Options { qos: 1, ..Options::default() }, group)
    })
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
