//! The states of a session in transit: between two nodes, or between memory and the Raft log.

use std::collections::VecDeque;

use cluster::Stamp;
use model::Destination;
use model::ownership::TakeoverRestriction;
use mqtt::Now;
use mqtt::session::InflightState;
use replica::request::SessionProbe;

use crate::clients::client::{DisconnectedSession, State};
use crate::clients::mailbox::QueuedMessage;
use crate::clients::pending_conn::WaitingConn;

/// A [`Transit`] that only `sessions` can open. The box keeps [`State`] at two words.
pub(crate) struct OpaqueTransit(Box<Transit>);

/// The way in which a session moves.
pub(super) enum Transit {
    /// The session is being fetched from a peer: its client has connected, or the peer has offered it.
    Fetching(FetchingSession),
    /// The session was handed off to a peer. Messages that still arrive here are sent on to that peer.
    Leaving(LeavingSession),
    /// The client has connected, and waits for its session from the Raft log.
    Attaching(AttachingSession),
    /// The session moves into the Raft log.
    Adopting(AdoptingSession),
}

impl Transit {
    pub(super) fn into_state(self) -> State {
        State::InTransit(OpaqueTransit(Box::new(self)))
    }

    /// The time at which the present step ends, or is given up.
    pub(super) fn deadline(&self) -> Option<Now> {
        match self {
            Transit::Fetching(fetching) => Some(fetching.give_up_at),
            Transit::Leaving(leaving) => match leaving.step {
                LeavingStep::Given { give_up_at } => Some(give_up_at),
                LeavingStep::Settled { done_at } => Some(done_at),
            },
            Transit::Attaching(_) => None,
            Transit::Adopting(adopting) => adopting.done_at,
        }
    }

    /// The inflight window of a session that is moving away. A session that is still to arrive has none.
    pub(super) fn inflight(&self) -> Option<&InflightState> {
        match self {
            Transit::Leaving(LeavingSession { kept, .. }) | Transit::Adopting(AdoptingSession { kept, .. }) => {
                Some(&kept.inflight)
            }
            Transit::Fetching(_) | Transit::Attaching(_) => None,
        }
    }
}

impl State {
    pub(super) fn transit(&self) -> Option<&Transit> {
        if let State::InTransit(transit) = self { Some(&transit.0) } else { None }
    }

    pub(super) fn transit_mut(&mut self) -> Option<&mut Transit> {
        if let State::InTransit(transit) = self { Some(&mut transit.0) } else { None }
    }

    pub(super) fn into_transit(self) -> Option<Transit> {
        if let State::InTransit(transit) = self { Some(*transit.0) } else { None }
    }
}

/// State of a connection that waits for its replicated session from the Raft log.
pub(super) struct AttachingSession {
    /// The connection that waits for the session; `None` if the client has closed the connection.
    pub(super) waiting: Option<WaitingConn>,
    /// Identifies the last request to the Raft log.
    pub(super) serial: u64,
    pub(super) since: Now,
    /// Maximum number of inflight messages of the connection.
    pub(super) window: u16,
    pub(super) probe: SessionProbe,
    /// True while the last request is a [`SessionProbe::Rival`].
    pub(super) awaits_rival: bool,
    /// True while the request waits for the stand-in of the previous connection.
    pub(super) is_deferred: bool,
    pub(super) restriction: TakeoverRestriction,
    /// See [`replica::request::ConnectionFacts::is_reduced`].
    pub(super) is_reduced: bool,
}

/// State of a session that is moving from memory into the Raft log.
#[derive(Default)]
pub(super) struct AdoptingSession {
    /// Identifies this attempt to move the session into the Raft log.
    pub(super) serial: u64,
    pub(super) kept: DisconnectedSession,
    pub(super) done_at: Option<Now>,
    /// Steps that end before this time have not given up on a node.
    pub(super) sure_until: Now,
    /// The direct messages since the flush has begun. The Raft log gets them from their publishers.
    pub(super) late: Option<VecDeque<QueuedMessage>>,
    /// Set if the Raft log has got the session on its arrival. It has the messages of shared groups, which must not go there twice.
    pub(super) sent_ahead: Option<Vec<QueuedMessage>>,
    /// True once all nodes send the messages of the session to the Raft log.
    pub(super) is_routed: bool,
    /// A new connection that waits for the session. The field `asked` holds another node's waiting request for the session.
    pub(super) waiting: Option<WaitingConn>,
    pub(super) asked: Option<SessionRequest>,
}

/// State of a session that this node has requested from another node.
pub(super) struct FetchingSession {
    pub(super) from: Destination,
    pub(super) request: u64,
    /// Timestamp of the ownership claim in the request. The client may have reconnected since, with a newer claim.
    pub(super) stamp: Stamp,
    /// True if the other node was asked to discard the session instead of sending it.
    pub(super) discard: bool,
    /// False if the other node has said that the session is only in its memory.
    pub(super) may_be_stored: bool,
    /// The connection that waits for the session; `None` if the client has closed the connection.
    pub(super) waiting: Option<WaitingConn>,
    pub(super) give_up_at: Now,
    /// The request of another node for the session. It is served as soon as the session has arrived.
    pub(super) next: Option<SessionRequest>,
    /// The claims of the nodes that were asked, in this order.
    pub(super) asked: Vec<(Destination, Stamp)>,
    /// The expiry and will timers of an offline session that another node has offered to this node. They keep running here.
    pub(super) offered: Option<DisconnectedSession>,
}

/// The request of another node for a session.
#[derive(Clone, Copy, Debug)]
pub(super) struct SessionRequest {
    pub(super) from: Destination,
    pub(super) request: u64,
    /// True if the session must be discarded instead of handed off.
    pub(super) discard: bool,
    pub(super) stamp: Stamp,
}

impl SessionRequest {
    /// Stores this session request in `next`, unless the request already there has a newer ownership claim. Returns the
    /// request that is not kept. A request may arrive twice after the link between the nodes was interrupted.
    pub(super) fn store_if_newer(self, next: &mut Option<SessionRequest>) -> Option<SessionRequest> {
        if next.is_some_and(|known| known.stamp > self.stamp) {
            return Some(self);
        }
        next.replace(self).filter(|known| (known.from, known.request) != (self.from, self.request))
    }
}

/// State of a session that was handed off to another node.
pub(super) struct LeavingSession {
    pub(super) to: Destination,
    pub(super) request: u64,
    /// Timestamp of the ownership claim in the peer's request.
    pub(super) stamp: Stamp,
    /// The session state is kept, like the mailbox, in case the peer dies before the handoff is complete.
    pub(super) kept: DisconnectedSession,
    /// Messages that have arrived since the session was sent to the peer.
    pub(super) late: VecDeque<QueuedMessage>,
    pub(super) step: LeavingStep,
    /// The last request of a third node that was passed on to the peer.
    pub(super) forwarded: Option<SessionRequest>,
    /// A new connection of the client to this node, which waits until the session has left.
    pub(super) next: Option<WaitingConn>,
}

/// Progress of a handoff, seen from the old node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LeavingStep {
    /// The new node has received the session, and is announcing the session's routes to the cluster.
    Given { give_up_at: Now },
    /// All nodes know the session's new routes. The old node still accepts messages that were already in flight to it.
    Settled { done_at: Now },
}

/// Progress of a handoff, seen from the new node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ArrivingStep {
    /// The client already has a session here, and its older session was requested from another node in order to merge both.
    Asked,
    /// The session is here, and waits for the other nodes or for the Raft log. Its timer only notifies the old node.
    TakenIn,
    /// The old node was told that all nodes know the new routes of the session.
    Settled,
}

/// State of a session that was handed off to this node, while the old node may still have messages for it.
pub(crate) struct ArrivingSession {
    pub(super) from: Destination,
    pub(super) request: u64,
    /// New messages that are held back until the older messages from the old node have arrived.
    pub(super) held: VecDeque<QueuedMessage>,
    /// True if the client has changed its subscriptions since the session arrived.
    pub(super) resubscribed: bool,
    pub(super) give_up_at: Now,
    pub(super) step: ArrivingStep,
    /// True if the client already had a session here. That session keeps its subscriptions, and takes only the older one's
    /// messages.
    pub(super) is_merge: bool,
    /// The request of another node for the session. It is served as soon as this handoff is complete.
    pub(super) next: Option<SessionRequest>,
}

impl ArrivingSession {
    pub(super) fn new(from: Destination, request: u64, step: ArrivingStep, give_up_at: Now) -> ArrivingSession {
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
