//! Notices of the replica to the shards of its node.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use consensus::{BlobContents, CommitOutlook, NodeKey};
use model::routing::groups::PassStep;
use model::routing::routes::RouteKnowledge;
use model::will_time::ConnectionEnd;
use model::{ConnectionEndCause, DropReason, QueueStep, SessionChange, SessionGroup};
use mqtt::{Epoch, Message};
use serde::{Deserialize, Serialize};

use crate::id_filter::IdFilter;
use crate::queues::item::{Delivery, QueueItem};
use crate::relays::formats::{RelayEnds, RelayLimit, RelayNotice};
use crate::request::{AttachmentToken, ConnAddress, Subscription};
use crate::shortage::admission::{DiskShare, FilterSums, ShortageRefusal, WeightLimits};

/// Maximum number of dropped messages that wait to be read from disk for observers. Further drops are only counted.
pub const UNREAD_DROPS_MAX: usize = 10_000;
/// A bit of [`AttachedSession::late_until`]: the Raft log still queues the session's QoS 0 messages.
pub const LOGS_QOS0: u64 = 1 << 63;
/// A bit of the round of a flush: it waits neither for members that are down, nor for relay queues.
pub const OF_RUNNING_NODES: u64 = 1 << 63;

/// The notices of one session group in one turn for one shard, in the order of the Raft log.
#[derive(Debug)]
pub struct Notices {
    pub group: SessionGroup,
    pub list: Vec<Notice>,
}

impl Notices {
    pub fn new(group: SessionGroup, list: Vec<Notice>) -> Notices {
        Notices { group, list }
    }

    pub fn group(&self) -> SessionGroup {
        self.group
    }

    /// For tests: the notice that the relay queue of `source` for `target` is full, or no longer so.
    #[doc(hidden)]
    pub fn of_full_relay_queue(source: SessionGroup, target: SessionGroup, is_full: bool) -> Notices {
        Notices::new(source, vec![Notice::Refusing(RelayLimit::Full.filter(target).into(), is_full)])
    }

    /// For tests: the number of the last batch that these notices confirm.
    #[doc(hidden)]
    pub fn last_confirmed(&self) -> Option<u64> {
        self.list.iter().filter_map(|it| if let Notice::Confirmed(batch) = it { Some(*batch) } else { None }).max()
    }

    /// For tests: loses the answers `AskAgain`, as a snapshot does that replaces their entries. A look-up has no entry.
    #[doc(hidden)]
    pub fn remove_ask_again(&mut self) {
        if self.list.iter().any(|notice| matches!(notice, Notice::Confirmed(_))) {
            self.list.retain(|notice| !matches!(notice, Notice::Answer(_, AttachAnswer::AskAgain { .. })));
        }
    }
}

#[derive(Debug)]
pub enum Notice {
    Mode(ReplicaMode),
    /// True while this node of a two-node cluster runs without its peer.
    Alone(bool),
    Outlook(CommitOutlook),
    /// Bloom filters of the client ids with a session and with a will copy. `None` means that any client id may have a
    /// session.
    Ids(Option<[IdFilter; 2]>),
    /// The state of the routes that the shard sees in `Interest`, for the admission of messages.
    Knowledge(RouteKnowledge),
    Scarcity(ShortageRefusal),
    /// The admission cost (number of subscriptions) of each filter; `None` if all filters have few subscriptions.
    Weights(Option<Arc<FilterSums>>),
    Allowance(WeightLimits),
    /// `None` while the disks have ample room.
    DiskShare(Option<DiskShare>),
    /// True while another voter of a subgroup lags, so that broadcasts have to wait for all nodes.
    LaggingVoter(bool),
    /// The shard has missed updates of the replica, or can get none. It must close its replicated sessions' connections.
    Reset,
    /// The shard has missed updates, by a Raft snapshot or a change of upstream. The list has all connections that now have a
    /// session.
    Resync(Vec<ResyncedSession>),
    /// The request batches up to this number are committed on a quorum of disks.
    Confirmed(u64),
    /// All running nodes have the routes of the request batches up to this number.
    Routed(u64),
    Answer(ConnAddress, AttachAnswer),
    /// The answer to the owner query with this serial number: the encoded connection details of the session, or empty.
    Owner(u64, Box<[u8]>),
    Deliver(ConnAddress, Delivery),
    Backlog(ConnAddress, BacklogSummary),
    /// Inflight messages were renumbered to later queue positions, which are all before this position.
    Moved(ConnAddress, u64),
    /// The Raft log has stopped queuing QoS 0 messages for the connection. The queued ones are before this position.
    DirectQos0(ConnAddress, u64),
    /// A message for the retained store, which may have it already.
    Retain(Message, cluster::Stamp),
    /// The answer to the read with this number.
    Fetched(u64, BlobContents),
    /// Sets or removes a filter with its [`crate::shortage::marks::Mark`], such as that of a full queue.
    Refusing(Arc<str>, bool),
    /// The ids of the buffers that have reached their limits.
    FullBuffers(BTreeSet<Arc<str>>),
    /// This many queued messages have expired.
    Expired(u64),
    /// This many messages were not queued for absent sessions that may not read them.
    Denied(u64),
    /// A session event to count in the metrics of the node.
    Count(CountedSessionEvent),
    /// A session event to report to the observers.
    Event(Box<StoredProfile>, Box<SessionEvent>),
    /// The next message for this connection was taken over from a shared group member that has left.
    Inherits(ConnAddress),
    /// The connection has lost its session.
    Displaced(ConnAddress, ConnectionEndCause),
    Will(Box<LoggedWill>),
    /// A retained will in an entry that is older than this process. All nodes may have crashed before they applied that entry.
    ReplayedWill(Box<LoggedWill>),
    /// The connection's queue has a will before the given position. The other number is the hash of the will's client id.
    QueuedWill(ConnAddress, u64, u64),
    ReadTask(Box<(FetchPurpose, Delivery)>),
    /// The queue of this shared group in the Raft log has messages. The shard with `is_in_charge` also deletes that queue if
    /// the group has no members.
    Offer {
        key: Arc<str>,
        is_in_charge: bool,
    },
    /// True if all members keep their sessions outside the Raft log, so that replicated sessions may move back into memory.
    Unwanted(bool),
    /// Asks the shard to send [`crate::request::Extension::Flushed`].
    Flush {
        index: u64,
        shards: u16,
    },
    /// All requests that any shard of the cluster made before this flush barrier are applied. The set has the shared groups
    /// with queued messages.
    Flushed(u64, BTreeSet<Arc<str>>),
    /// Asks the shard to resend the wills of all clean sessions: the Raft log may lack them, or counts this node as lost.
    RenewWills,
    /// The Raft log has published the will of the connection with this client id and stamp.
    WillPublished(Arc<str>, u64),
    /// A task for the leader's shard that forwards the relay queues.
    Relay(Box<RelayNotice>),
    /// The answer to the `RelayRequest::Await` with this number: the targets have applied all items that were queued before it.
    RelaysDrained(u64),
    /// The division has begun. The shard sends all further requests to the session groups.
    Dividing,
    /// The undivided group has ended, and will confirm no further request.
    Divided,
    /// The node has left its divided cluster, and begins again with an empty undivided group.
    Undivided,
}

/// A will that the Raft log has published, passed to a shard for its subscribers without replicated sessions. One shard of
/// the cluster also reports the will to observers and delivers it to shared groups.
#[derive(Debug)]
pub struct LoggedWill {
    pub message: Message,
    pub end: ConnectionEnd,
    /// The node of the connection that left the will.
    pub node: NodeKey,
    /// True if the will is published only because that node is lost. The connection may still exist.
    pub is_presumed: bool,
    /// True if this node reaches that node again. Its retained messages may arrive before its first proposal.
    pub is_node_back: bool,
    pub is_in_charge: bool,
    /// The client of the will, for the observers of the shard that reports it.
    pub owner: Option<Box<StoredProfile>>,
}

/// The client of an event, as its replicated session describes it. Guests get it in this encoding.
#[derive(Debug, Serialize, Deserialize)]
pub struct StoredProfile {
    pub id: String,
    pub username: Option<String>,
    pub peer: SocketAddr,
    /// The protocol level of MQTT.
    pub level: u8,
    pub mount: String,
    pub listener: String,
}

/// A session event that is counted in the metrics.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum CountedSessionEvent {
    /// The session has moved from this node to another node, or the other way.
    TakenOver,
    Discarded,
    Terminated,
}

/// The events that observers of this node want.
#[derive(Clone, Copy, Default)]
pub struct WantedEvents {
    pub sessions: bool,
    pub wills: bool,
    pub drop_events: bool,
    /// True if dropped queue items are collected, for `drop_events` or for a message trace.
    pub drops: bool,
}

/// An event of a replicated session whose client is not connected to any shard.
#[derive(Debug)]
pub enum SessionEvent {
    Changed(SessionChange),
    Subscribed { subscription: Subscription, is_new: bool },
    Unsubscribed(Subscription),
}

/// The reason why a shard has to read a queued message from disk: usually to find a member of a shared group for it.
#[derive(Debug)]
pub enum FetchPurpose<C = Box<StoredProfile>> {
    /// No replicated member of the shared group takes the message. It may be forwarded `hops` more times.
    Orphan { key: Arc<str>, hops: u8 },
    /// The shard has asked for the message, for its own members of this shared group.
    Yielded(Arc<str>),
    /// No absent member of the message's shared group may read it. It goes to the members from this step on.
    Denied(PassStep),
    /// The message's session has ended, and the Raft log knows the shared group only by its tag.
    Stray,
    /// This offline client has left the message's shared group. The client keeps the message unless the group has another
    /// member.
    Left(Arc<str>),
    /// The session of this client has dropped the message, and an observer wants to see it.
    Dropped(C, DropReason),
    /// A message trace wants this step of the message.
    Traced(Box<QueueStep>),
}

impl<C> FetchPurpose<C> {
    /// True if only observers need the message, so that the read may be left out.
    pub fn is_for_observers(&self) -> bool {
        matches!(self, FetchPurpose::Dropped(..) | FetchPurpose::Traced(_))
    }
}

impl FetchPurpose {
    /// Converts the client of a dropped message to the form that a shard gives to its observers.
    pub fn convert<C: From<StoredProfile>>(self) -> FetchPurpose<C> {
        match self {
            FetchPurpose::Orphan { key, hops } => FetchPurpose::Orphan { key, hops },
            FetchPurpose::Yielded(key) => FetchPurpose::Yielded(key),
            FetchPurpose::Denied(step) => FetchPurpose::Denied(step),
            FetchPurpose::Stray => FetchPurpose::Stray,
            FetchPurpose::Traced(step) => FetchPurpose::Traced(step),
            FetchPurpose::Left(id) => FetchPurpose::Left(id),
            FetchPurpose::Dropped(client, reason) => FetchPurpose::Dropped((*client).into(), reason),
        }
    }
}

/// A summary of the queued messages that a connection has not got yet.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct BacklogSummary {
    pub len: u64,
    /// The queue position after the last of these messages.
    pub end: u64,
    pub has_qos0: bool,
}

/// A connection's session after a Raft snapshot, with all messages that the connection should have received.
#[derive(Debug, Serialize, Deserialize)]
pub struct ResyncedSession {
    pub address: ConnAddress,
    pub handle: AttachmentToken,
    pub expiry: u32,
    pub items: Vec<QueueItem>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReplicaMode {
    /// The cluster has no Raft log, and all sessions are in memory.
    #[default]
    Off,
    /// Requests wait for a leader.
    Waiting,
    Ready,
}

/// The replica's answer when a connection looks for its replicated session, or attaches to it.
#[derive(Debug)]
pub enum AttachAnswer {
    /// The client id has no replicated session.
    NoSession,
    /// A session may exist, or was attached in a Raft log entry that this node had not seen. The connection has to attach it
    /// now.
    AskAgain {
        /// The time of the competing CONNECT in that Raft log entry.
        rival_at: Option<Epoch>,
    },
    /// The session belongs to another user, and was not changed.
    Foreign,
    Attached(Box<AttachedSession>),
}

#[derive(Debug, Serialize, Deserialize)]
pub struct AttachedSession {
    pub handle: AttachmentToken,
    pub is_present: bool,
    pub expiry: u32,
    pub created_at: u64,
    pub subscriptions: Box<[Subscription]>,
    pub awaiting_rel: Vec<u16>,
    pub doubtful: Box<[crate::unreleased::Fingerprint]>,
    /// Messages before this queue position may have been sent. They are in `window`; later ones arrive separately.
    pub sent: u64,
    pub window: Vec<QueueItem>,
    pub backlog: BacklogSummary,
    /// New messages of QoS 0 must not overtake the messages before this position.
    pub late_until: u64,
}

/// A barrier for which a shard waits until every shard of the cluster has confirmed a Raft log entry. Only the replica that
/// serves the waiting shard tracks the barrier.
pub(crate) struct FlushBarrier {
    pub round: u64,
    pub index: u64,
    /// The shards of each node that have not confirmed the flush yet.
    pub awaited: BTreeMap<NodeKey, BTreeSet<u16>>,
    /// The ends of the relay queues at the last confirmation. Their items are part of the flushed requests.
    pub relay_ends: RelayEnds,
}
