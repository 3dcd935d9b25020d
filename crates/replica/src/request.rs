//! Requests of shards to the replicated sessions. They are the contents of the Raft log, so their encoding is a format on disk and on the
//! wire: see [`consensus::codec`].

mod checked;
mod terms;

use std::sync::Arc;

use consensus::codec::{self, Raw};
use consensus::{Blob, NodeKey};
use model::delayed::Key;
use model::{SessionGroup, SessionGroups};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::division::{DivideStep, DivisionAck};
use crate::queues::item::BufferRecordId;
use crate::queues::room::QueueRoom;
use crate::relays::formats::RelayRequest;
use crate::unreleased::Fingerprint;

pub use checked::{CheckedMessage, CheckedMessageBytes};
pub use terms::{AUTO, ConnectionFacts, GRANTED_MOUNT_MARK, QueueRules, SessionParameters, SessionRules};

/// The first byte of an [`Extension`]. No message frame begins with this byte.
const EXTENSION: u8 = 0xe0;

/// All requests that a shard has made to the replica in one turn of its event loop.
#[derive(Debug, Default)]
pub struct RequestBatch {
    pub shard: u16,
    pub group: SessionGroup,
    /// The sequence number of this batch among the shard's batches that have requests.
    pub number: u64,
    pub requests: Vec<u8>,
    /// True if the shard wants a notification once all nodes know the routes that these requests create.
    pub has_routes: bool,
    /// Look-ups of client ids that may have a session. The replica answers them locally, without a Raft log entry.
    pub probes: Vec<(ConnAddress, Arc<str>, SessionProbe)>,
    /// Serial numbers of the refused connections, in ascending order: see [`withdraw_refused`].
    pub refused: Vec<u64>,
    /// Messages to read from disk: the number of the read, the slot of their session, and their blobs.
    pub fetches: Vec<(u64, Option<u32>, Vec<Blob>)>,
    pub division: DivisionAck,
    /// True if the requests have messages for other groups, and so need [`RequestBatch::prepend_seen`].
    pub has_relays: bool,
}

impl RequestBatch {
    /// Records the last entry that this node has applied in each group, for the messages that will be relayed.
    pub(crate) fn prepend_seen(&mut self, seen_in: impl Fn(SessionGroup) -> u64) {
        let (mut seen, mut requests) =
            ([0; SessionGroup::SUBGROUPS + 1], Vec::with_capacity(128 + self.requests.len()));
        SessionGroups::SUBGROUPS.iter().for_each(|group| seen[group.index()] = seen_in(group));
        Extension::Relay(RelayRequest::Seen(seen)).encode_into(&mut requests);
        requests.extend_from_slice(&self.requests);
        (self.requests, self.has_relays) = (requests, false);
    }
}

/// The kind of a local look-up of a client id in the replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionProbe {
    Session,
    /// Asks for a session that has queued messages. While memory is short, only clients with such a session are admitted.
    Queue,
    /// Asks for the owner of the session. The address in this look-up has no slot.
    Owner,
    /// Tells that a client was refused which wanted to resume the session. Release 0.6 takes it for a plain look-up.
    Refused,
    /// Asks when the latest connection of the session began. An upstream gets this look-up as `Owner`.
    Rival,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum Request<'a> {
    /// Publishes a message. `frame` has the format of [`model::routing::frame`].
    Publish {
        by: Publisher,
        #[serde(borrow)]
        frame: Raw<'a>,
    },
    /// A change by the connection that is attached to the session. It has no effect once that connection has lost the
    /// session.
    Session(AttachmentToken, SessionUpdate<'a>),
    Attach(AttachRequest<'a>),
    /// A change by an operator, of a session without a connection.
    Absent(&'a str, SessionUpdate<'a>),
    /// Announces that an in-memory session is about to move into the Raft log. The log queues its messages from now on.
    Prepare(SessionParameters<'a>, Vec<Subscription>),
    /// Completes the move of a session from memory into the Raft log.
    Adopt(Box<AdoptedSession<'a>>),
    /// Cancels the move of a session into the Raft log: the session stays in memory.
    Unprepare(&'a str),
    /// The node has ended all its connections with replicated sessions.
    Reset,
}

/// A request that releases with storage format 1 do not support. It is encoded as a [`Request::Publish`] without a valid
/// frame, which those releases ignore. An unknown [`Request`] would make them skip the rest of the proposal.
#[derive(Debug, Serialize, Deserialize)]
pub enum Extension<'a> {
    /// A connection has sent all its QoS 0 messages before this queue position.
    Passed(AttachmentToken, u64),
    /// The shard with this number takes messages from a shared group's queue, for members without replicated sessions.
    Yield(&'a str, u16),
    /// Drops the work queue of a shared group that has no members, replicated or not.
    Abandon(&'a str),
    /// Removes the expired messages that wait for the session in this slot, or for a group.
    Expire(u32),
    ExpireInGroup(&'a str),
    /// The next [`Request::Adopt`] imports a session from another Raft history; its messages are only packet identifiers
    /// that need a PUBREL. With `subscribes`, an existing session also gets the imported subscriptions.
    Import {
        subscribes: bool,
        /// Further state of the imported session. Entries before version 3 of the state machine lack it.
        #[serde(deserialize_with = "codec::or_default")]
        past: Option<ImportedSessionState>,
    },
    /// A message from another Raft history, and whether it is a will. From state machine version 3 on, a will is dropped if
    /// its client is connected.
    Imported(CheckedMessageBytes<'a>, Vec<Recipient<'a>>, #[serde(deserialize_with = "codec::or_default")] bool),
    /// The node of a two-node cluster that ran alone is connected to a peer again.
    Reunited,
    Will(#[serde(borrow)] WillRequest<'a>),
    Delayed(#[serde(borrow)] DelayedRequest<'a>),
    /// A request about a sink buffer, with the id of one of the buffer's two sessions.
    Buffer(&'a str, BufferRequest<'a>),
    /// Drops the queued QoS 0 messages of the session in this slot, or of a group. Then drops the oldest other messages down
    /// to the given size, unless the queue refuses publishers instead. Both variants need state machine version 3.
    Shorten(u32, BacklogSize),
    ShortenGroup(&'a str, BacklogSize),
    /// Sets new limits and expiry for a session, unless a connection has attached after the Raft log entry `attached_in`.
    /// Needs state machine version 3.
    Limit {
        id: &'a str,
        attached_in: u64,
        queue: QueueRules,
        expiry: u32,
    },
    /// Asks all shards of the cluster to send [`Extension::Flushed`]. Neither request changes the replicated state.
    Flush {
        shard: u16,
        round: u64,
    },
    /// A shard confirms the flush in the entry with this index. `shards` is the number of shards of its node.
    Flushed {
        index: u64,
        shard: u16,
        shards: u16,
    },
    /// Removes a session from the Raft log, because it continues in the memory of its node. That node already has the
    /// messages before position `received`. Needs state machine version 3.
    Release {
        id: &'a str,
        attachment: u64,
        received: u64,
    },
    /// Makes each node report when it has applied this entry, as for a new subscription. Needs state machine version 3.
    Barrier,
    /// The checksum that identifies the preceding QoS 2 message of [`Publisher::Once`]. Needs state machine version 3.
    Fingerprint(AttachmentToken, Fingerprint),
    /// Only the subgroups of a divided cluster have these requests.
    Relay(#[serde(borrow)] RelayRequest<'a>),
    Divide(DivideStep),
    /// Sets [`ConnectionFacts::read_rules`] of an absent session, unless a connection has attached after the entry
    /// `attached_in`. Needs state machine version 3.
    ReadRules {
        id: &'a str,
        attached_in: u64,
        rules: Raw<'a>,
    },
    /// Clears [`ConnectionFacts::reader`], as the connection has got another zone or address. Needs state machine version 3.
    ForgetReader(AttachmentToken),
    /// Sets whether the read rules of all absent sessions are ignored. Needs state machine version 3.
    SuspendReaders(bool),
    /// Clears [`ConnectionFacts::qos0_since`]. This variant and the next need state machine version 4.
    DirectQos0(AttachmentToken),
    MissedQos0(#[serde(borrow)] MissedMessages<'a>),
    /// A retained QoS 2 message with its encoded stamp, for the store of each replica's node. It changes no replicated state.
    Retain([u8; 16], CheckedMessage),
    /// Removes the plain QoS 0 messages from this queue position on, as the connection has sent their direct copies. Needs state
    /// machine version 4.
    DropQos0(AttachmentToken, u64),
    Declared(#[serde(borrow)] DeclaredRequest<'a>),
    /// A message of this size has passed the hold of a queue with `auto`, which drops its oldest for it. With `is_short` that is
    /// a large backlog in a shortage, and otherwise a full queue. This variant and the next need state machine version 6.
    Displace {
        topic: &'a str,
        bytes: u64,
        is_short: bool,
    },
    /// The queue with `auto` of this client id or shared group drops its oldest messages until its consumer acknowledges again.
    GiveWay {
        name: &'a str,
        is_group: bool,
    },
    /// Moves the size of the limit `auto` towards this one. Needs state machine version 6.
    QueueRoom(QueueRoom),
}

/// A request about streams and declared queues. Their creation needs state machine version 5.
#[derive(Debug, Serialize, Deserialize)]
pub enum DeclaredRequest<'a> {
    /// The condition, and the pacing of a declaration, need state machine version 6.
    Change(
        #[serde(borrow)] streams::log::Change<'a>,
        #[serde(deserialize_with = "codec::or_default")] streams::log::Condition,
        #[serde(deserialize_with = "codec::or_default")] streams::declaration::Pacing,
    ),
    /// A worker has ended its connection. No message at or after this position has been sent.
    Abandoned(AttachmentToken, u64),
    /// The job with this packet identifier is a dead letter.
    Rejected(AttachmentToken, u16, streams::log::Failure),
    /// Ends the connection of a worker, unless it has made progress since the leader has looked.
    TimedOut { node: NodeKey, handle: AttachmentToken, progress: u64 },
    /// Gives the waiting jobs of the shared group with this key to idle workers.
    Serve(&'a str),
    /// Queues messages of a stream, each with its options, and stores the marker of the cursor after them.
    Advance { handle: AttachmentToken, cursor: &'a str, messages: Vec<(u32, CheckedMessageBytes<'a>)> },
}

/// The direct QoS 0 messages that a connection had not sent at its end, and those that came later.
#[derive(Debug, Serialize, Deserialize)]
pub struct MissedMessages<'a> {
    pub id: &'a str,
    pub attached_in: u64,
    /// The queue may have some of the messages from this position on.
    pub taken: u64,
    /// Each message with the queue position before which it belongs, and its options.
    pub messages: Vec<(u64, u32, CheckedMessageBytes<'a>)>,
}

/// The state of an imported session, in addition to the state in [`AdoptedSession`].
#[derive(Debug, Serialize, Deserialize)]
pub struct ImportedSessionState {
    /// The index of the last entry that both Raft histories have in common.
    pub fork: u64,
    /// The node of the session's last connection, unless that connection ended before the two Raft histories diverged.
    pub used_on: Option<NodeKey>,
    /// True if the connection ended normally, false if its node was lost. That happened at least `absent_ms` milliseconds
    /// ago.
    pub is_disconnected: bool,
    pub absent_ms: u64,
    pub fingerprints: Vec<Fingerprint>,
    pub dropped: u32,
}

/// The size of a backlog.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum BacklogSize {
    Messages(u64),
    Bytes(u64),
}

#[derive(Debug, Serialize, Deserialize)]
pub enum BufferRequest<'a> {
    /// Renews this node's lease, or takes over a lease whose last renewal was in the Raft log entry `renewed`.
    Claim {
        renewed: u64,
        is_failing: bool,
    },
    Release,
    /// Removes the records with these ids, which are sorted.
    Take(Vec<BufferRecordId>),
    /// Removes the dead letters before a position, and appends them to another session of the sink buffer if one is named.
    Move {
        before: u64,
        to: Option<&'a str>,
    },
    Delete,
}

#[derive(Debug, Serialize, Deserialize)]
pub enum DelayedRequest<'a> {
    Keep(Key, #[serde(borrow)] CheckedMessageBytes<'a>),
    /// The proposing node no longer has this delayed message.
    Remove(Key),
    /// The proposing node takes over a delayed message of a lost node, and gives it a new key.
    Inherit {
        owner: NodeKey,
        old: Key,
        new: Key,
    },
    /// The named node has left permanently, so the tombstones of its delayed messages are no longer needed.
    Forget(NodeKey),
}

/// A request about the wills that the Raft log stores as a backup. The timestamp `stamp` identifies a connection.
#[derive(Debug, Serialize, Deserialize)]
pub enum WillRequest<'a> {
    /// Stores a backup copy of a will in the Raft log. `renewed_by` names the shard if that shard has sent this will before.
    Keep { id: &'a str, stamp: u64, message: CheckedMessage, renewed_by: Option<u16> },
    /// Removes the copy of a will, because the connection has ended or its client has a newer connection.
    Remove { id: &'a str, stamp: u64 },
    /// Another Raft history has published the wills of a node up to this timestamp.
    Published(NodeKey, u64),
    /// The node has just evicted this client. The will is moved out of its session and stored separately in the Raft log. It
    /// is published after its full delay, unless the client connects again first.
    Hold(&'a str),
    /// Stores the will of an evicted client that has no session. This variant and the next need state machine version 3.
    Start { id: &'a str, stamp: u64, will: Will },
    /// Another Raft history has treated `node` as lost for `for_ms` milliseconds. That history knew the sessions that were
    /// attached up to the Raft log index `entry`; 0 means all sessions.
    Lost { node: NodeKey, for_ms: u64, entry: u64 },
    /// The connection has ended at this [`model::will_time::ConnectionEnd::Seen`] time, but its copy has to stay until other
    /// groups have the will.
    Ended { id: &'a str, stamp: u64, time: u64 },
    /// A lost node has ended or is no member, so the expiry of its sessions begins. Needs state machine version 4.
    NodeEnded(NodeKey),
    /// A client has connected while another node may still have its earlier will. This and later variants need version 4 too.
    Reconnected { id: &'a str, stamp: u64 },
    /// The next request publishes the will of this connection.
    Follows { id: &'a str, stamp: u64 },
}

/// The session or shared group that gets an imported message. The fields are those of [`crate::queues::item::QueueItem`].
#[derive(Debug, Serialize, Deserialize)]
pub enum Recipient<'a> {
    Session { id: &'a str, options: u32, group: u32 },
    Group { key: &'a str, affinity: u32 },
}

impl<'a> Extension<'a> {
    pub fn encode_into(&self, out: &mut Vec<u8>) {
        self.encode_for(Publisher::Any, out);
    }

    /// Encodes the request so that it is withdrawn with the messages of a publisher.
    pub fn encode_for(&self, by: Publisher, out: &mut Vec<u8>) {
        let mut frame = Vec::with_capacity(256);
        frame.push(EXTENSION);
        codec::put(&mut frame, self);
        codec::put(out, &Request::Publish { by, frame: Raw(&frame) });
    }

    pub fn parse(frame: &'a [u8]) -> Option<Extension<'a>> {
        codec::take(&mut frame.strip_prefix(&[EXTENSION])?)
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Publisher {
    /// No connection waits for the commit of the message, so the request is never withdrawn.
    Any,
    /// The connection with this serial number.
    Connection(u64),
    /// Like `Connection`, with a replicated session that records the packet identifier of this QoS 2 message.
    Once(u64, AttachmentToken, u16),
}

/// A change of one replicated session. The `u16` values are packet identifiers.
#[derive(Debug, Serialize, Deserialize)]
pub enum SessionUpdate<'a> {
    /// A message has reached the client, or was dropped.
    Taken(u16),
    /// The client has sent PUBREC.
    Received(u16),
    /// The client has sent PUBREL.
    Released(u16),
    Subscribe(Subscription),
    /// Ends a subscription. If an offline client has already left this shared group, the request instead lets other members
    /// take the client's messages.
    Unsubscribe(&'a str),
    /// A retained message for a new subscription. It is skipped if the queue has a newer one for the topic at or after
    /// position `since`.
    Retained {
        message: CheckedMessageBytes<'a>,
        options: u32,
        since: u64,
    },
    Will(Option<Will>),
    /// The connection has ended. No message at or after position `sent` has been sent.
    Detach {
        sent: u64,
        expiry: u32,
        will: Option<Will>,
    },
    End,
}

/// The fencing token that ties a session to one connection. Requests with an outdated token are ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AttachmentToken {
    pub slot: u32,
    pub attachment: u64,
}

/// Upper bound for the number of attach requests in one Raft log entry.
pub(crate) const ATTACHES_PER_ENTRY: u64 = 1 << 20;

impl AttachmentToken {
    /// The index of the Raft log entry that has made this attachment.
    pub fn entry_index(self) -> u64 {
        self.attachment / ATTACHES_PER_ENTRY
    }
}

/// Identifies a connection within its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnAddress {
    pub shard: u16,
    pub slot: u32,
    /// A serial number that the shard never reuses. It also differs from the serial numbers of all accepted connections.
    pub serial: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct AttachRequest<'a> {
    pub address: ConnAddress,
    #[serde(borrow)]
    pub terms: SessionParameters<'a>,
    pub clean_start: bool,
    /// True if a session is created when none exists.
    pub creates: bool,
    pub will: Option<Will>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Subscription {
    /// The topic filter with the mountpoint, and with `$share/…` or `$queue/` if it is shared.
    #[serde(with = "text")]
    pub filter: Arc<str>,
    /// See [`model::routing::subscription::Options::pack`].
    pub options: u32,
    pub is_exclusive: bool,
}

impl Subscription {
    /// See [`model::assignment`].
    pub fn from_marker(marker: String) -> Subscription {
        Subscription { filter: marker.into(), options: 0, is_exclusive: false }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Will {
    pub message: CheckedMessage,
    /// The will delay interval in seconds.
    pub delay: u32,
}

/// A session that moves from the memory of a node into the Raft log.
#[derive(Debug, Serialize, Deserialize)]
pub struct AdoptedSession<'a> {
    #[serde(borrow)]
    pub terms: SessionParameters<'a>,
    pub subscriptions: Vec<Subscription>,
    pub will: Option<Will>,
    pub awaiting_rel: Vec<u16>,
    /// Each message as packet identifier (0 if not sent), bytes, options and group, as in [`crate::queues::item::QueueItem`].
    pub messages: Vec<(u16, Option<CheckedMessageBytes<'a>>, u32, u32)>,
}

/// Serde encoding of an `Arc<str>`.
mod text {
    use super::*;

    pub fn serialize<S: Serializer>(text: &Arc<str>, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(text)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Arc<str>, D::Error> {
        <&str>::deserialize(deserializer).map(Arc::from)
    }
}

/// Returns the requests without the messages and CONNECTs of refused connections, which must not take effect long after the
/// refusal. All of a connection's pending requests are removed together: a later message must not get through without an
/// earlier one.
pub fn withdraw_refused(mut rest: &[u8], refused: &[u64]) -> Vec<u8> {
    debug_assert!(refused.is_sorted(), "the serial numbers are ascending");
    let mut kept = Vec::new();
    while let Some(request) = codec::take::<Request<'_>>(&mut rest) {
        let serial = match &request {
            Request::Publish { by: Publisher::Connection(serial) | Publisher::Once(serial, ..), .. } => Some(serial),
            Request::Attach(attach) => Some(&attach.address.serial),
            _ => None,
        };
        if serial.is_none_or(|serial| refused.binary_search(serial).is_err()) {
            codec::put(&mut kept, &request);
        }
    }
    kept
}

/// True if a proposal adds a subscription.
pub(crate) fn has_subscription(mut proposal: &[u8]) -> bool {
    std::iter::from_fn(|| codec::take::<Request<'_>>(&mut proposal)).any(|request| match request {
        Request::Session(_, update) | Request::Absent(_, update) => matches!(update, SessionUpdate::Subscribe(_)),
        Request::Prepare(_, subscriptions) => !subscriptions.is_empty(),
        Request::Publish { frame, .. } => matches!(
            Extension::parse(frame.0),
            Some(Extension::Declared(DeclaredRequest::Change(streams::log::Change::Declare(_), ..)))
        ),
        _ => false,
    })
}

/// True if a proposal has only `$SYS` messages that no client of this node has caused.
pub(crate) fn has_only_node_reports(mut proposal: &[u8]) -> bool {
    std::iter::from_fn(|| codec::take::<Request<'_>>(&mut proposal)).all(|request| {
        let Request::Publish { by: Publisher::Any, frame: Raw(bytes) } = request else { return false };
        let frame = model::routing::frame::parse(bytes).filter(|_| Extension::parse(bytes).is_none());
        frame.and_then(|frame| mqtt::message::decode(frame.message).ok()).is_some_and(|it| {
            let is_about_lost_node =
                || str::from_utf8(it.payload).is_ok_and(|it| it.contains(r#""reason":"node_down""#));
            it.publisher.is_empty()
                && it.topic.starts_with("$SYS/")
                && (!it.topic.contains("/clients/") || is_about_lost_node())
        })
    })
}
