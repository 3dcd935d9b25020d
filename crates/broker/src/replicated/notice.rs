//! Notices of the replica to the shards of its node.

use std::collections::BTreeSet;
use std::sync::Arc;

use consensus::{Contents, NodeKey, Outlook};
use mqtt::{Epoch, Message};

use super::admission::{Allowance, FilterSums, Scarcity};
use super::id_filter::IdFilter;
use super::item::{Delivery, Item};
use super::request::{Address, Handle, Subscription};
use crate::will::End;
use crate::{Cause, DropReason, EventKind, OwnedProfile, Selection, SessionChange};

/// Dropped messages that wait to be read for observers, at most. Further ones are only counted.
pub(crate) const UNREAD_DROPS_MAX: usize = 10_000;

/// The notices of one turn for one shard, in the order of the Raft log.
#[derive(Debug)]
pub struct Notices(pub(crate) Vec<Notice>);

#[derive(Debug)]
pub(crate) enum Notice {
    Mode(Mode),
    /// `is_alone`: the other one of two nodes may have a history of its own.
    History {
        has_rules_3: bool,
        is_alone: bool,
    },
    Outlook(Outlook),
    /// `None`: any client id may have a session.
    Ids(Option<[IdFilter; 2]>),
    Scarcity(Scarcity),
    /// `None`: no filter has a weight.
    Weights(Option<Arc<FilterSums>>),
    Allowance(Allowance),
    /// Notices were missed, or none can come: all connections with replicated sessions have to end.
    Reset,
    /// A snapshot has taken the place of some notices. These connections have a session now, and no others.
    Resync(Vec<Held>),
    /// The batches up to this one are on a quorum of disks.
    Confirmed(u64),
    /// All running nodes route by the batches up to this one.
    Routed(u64),
    Answer(Address, Answer),
    /// The answer to the probe for an owner with this serial number: the facts of the session, or nothing.
    Owner(u64, Box<[u8]>),
    Deliver(Address, Delivery),
    Backlog(Address, Backlog),
    /// Messages in flight have got later positions, all before this one.
    Moved(Address, u64),
    /// The answer to the read with this number.
    Fetched(u64, Contents),
    /// Whether messages for this filter are refused, as a queue is full.
    Refusing(Arc<str>, bool),
    /// The ids of the buffers that have reached their limits.
    FullBuffers(BTreeSet<Arc<str>>),
    /// So many queued messages have expired.
    Expired(u64),
    /// For the metrics of the node.
    Count(Counted),
    /// For the observers.
    Event(OwnedProfile, Box<SessionEvent>),
    /// The next delivery comes from a member of a shared group that has gone.
    Inherits(Address),
    /// The connection has lost its session.
    Displaced(Address, Cause),
    Will(Box<LoggedWill>),
    /// The queue has the will of the client with this hash before this position.
    QueuedWill(Address, u64, u64),
    Errand(Box<(Errand, Delivery)>),
    /// The work queue of this group has messages. One shard of the cluster also ends it if the group has no members.
    Offer {
        key: Arc<str>,
        is_in_charge: bool,
    },
    /// Whether all members keep their sessions elsewhere, so that replicated ones may go back into memory.
    Unwanted(bool),
    /// Asks for [`super::request::Extension::Flushed`].
    Flush {
        index: u64,
        shards: u16,
    },
    /// All requests that any shard of the cluster had made before the flush of this round are applied. These groups have a work queue.
    Flushed(u64, BTreeSet<Arc<str>>),
    /// The Raft log needs the wills of all clean sessions: it may lack them, or counts this node as lost.
    RenewWills,
    /// The Raft log has published the will of the connection with this client id and stamp.
    WillPublished(Arc<str>, u64),
}

/// A will for a shard's subscribers in memory. One shard of the cluster also reports it, and gives it to shared groups.
#[derive(Debug)]
pub(crate) struct LoggedWill {
    pub message: Message,
    pub end: End,
    /// Of its connection.
    pub node: NodeKey,
    /// That node is lost, so the connection may still exist.
    pub is_presumed: bool,
    pub is_in_charge: bool,
    /// For the observers of that shard.
    pub owner: Option<OwnedProfile>,
}

/// Something that has happened to a session.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Counted {
    /// It has moved from this node to another one, or the other way.
    TakenOver,
    Discarded,
    Terminated,
}

/// The events that observers of this node want.
#[derive(Clone, Copy, Default)]
pub(super) struct Wanted {
    pub sessions: bool,
    pub wills: bool,
    pub drops: bool,
}

impl From<&Selection> for Wanted {
    fn from(selection: &Selection) -> Wanted {
        Wanted {
            sessions: selection.has(EventKind::Session),
            wills: selection.has(EventKind::Published) || selection.has(EventKind::Dropped),
            drops: selection.has(EventKind::DroppedOnDisk),
        }
    }
}

/// An event of a session that no shard has.
#[derive(Debug)]
pub(crate) enum SessionEvent {
    Changed(SessionChange),
    Subscribed { subscription: Subscription, is_new: bool },
    Unsubscribed(Subscription),
}

/// The reason why a shard has to read a message: mostly to find a member of a shared group for it.
#[derive(Debug)]
pub(crate) enum Errand {
    /// The group has no replicated member that takes it. It may move on so many times.
    Orphan { key: Arc<str>, hops: u8 },
    /// The shard has asked for it, for its own members of this group.
    Yielded(Arc<str>),
    /// Its session has ended, and the Raft log knows the group only by its tag.
    Stray,
    /// The same of this absent client, which has left the group. It keeps such messages unless the group has a member.
    Left(Arc<str>),
    /// The session of this client has dropped it, and an observer wants to see it.
    Dropped(OwnedProfile, DropReason),
}

/// The messages that a connection has not got yet.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Backlog {
    pub len: u64,
    /// The position behind them.
    pub end: u64,
    pub has_qos0: bool,
}

/// The session of a connection, with all messages that the connection has to have.
#[derive(Debug)]
pub(crate) struct Held {
    pub address: Address,
    pub handle: Handle,
    pub expiry: u32,
    pub items: Vec<Item>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Mode {
    /// The cluster has no log, and all sessions are in memory.
    #[default]
    Off,
    /// Requests wait for a leader.
    Waiting,
    Ready,
}

/// The answer to a probe or to an attach.
#[derive(Debug)]
pub(crate) enum Answer {
    /// The client id has no replicated session.
    NoSession,
    /// It may have one, or that was attached in an entry which this node had not seen: the connection has to attach it now.
    AskAgain {
        /// The time of the CONNECT in that entry.
        rival_at: Option<Epoch>,
    },
    /// The session has another owner, and is untouched.
    Foreign,
    Attached(Box<Attached>),
}

#[derive(Debug)]
pub(crate) struct Attached {
    pub handle: Handle,
    pub is_present: bool,
    pub expiry: u32,
    pub created_at: u64,
    pub subscriptions: Box<[Subscription]>,
    pub awaiting_rel: Vec<u16>,
    pub doubtful: Box<[super::unreleased::Fingerprint]>,
    /// The messages before this position may have been sent. They are `window`; the others follow as deliveries.
    pub sent: u64,
    pub window: Vec<Item>,
    pub backlog: Backlog,
    /// New messages of QoS 0 must not overtake the messages before this position.
    pub late_until: u64,
}
