//! Requests of shards to the replicated sessions. They are the contents of the Raft log, so their encoding is a format on disk and on the
//! wire: see [`consensus::codec`].

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;

use config::{Overflow, Zone};
use consensus::codec::{self, Raw};
use consensus::{Blob, NodeKey, Written};
use mqtt::Message;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::item::{Mark, Stored};
use super::unreleased::Fingerprint;
use crate::delayed::Key;
use crate::ownership::Restriction;

/// The first byte of an [`Extension`]. No frame begins with it.
const EXTENSION: u8 = 0xe0;

/// Everything that a shard has asked for in one turn.
#[derive(Debug, Default)]
pub struct Batch {
    pub(crate) shard: u16,
    /// Counts the batches of the shard that have requests.
    pub(crate) number: u64,
    pub(crate) requests: Vec<u8>,
    /// The shard wants to know when all nodes route by these requests.
    pub(crate) has_routes: bool,
    /// Client ids that may have a session. The replica answers without the Raft log.
    pub(crate) probes: Vec<(Address, Arc<str>, Probe)>,
    /// Connections that were refused, in ascending order: see [`withdraw`].
    pub(crate) refused: Vec<u64>,
    /// Messages to read from the disk: the number of the read, and the slot of their session.
    pub(crate) fetches: Vec<(u64, Option<u32>, Vec<Blob>)>,
}

/// The subject of a probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Probe {
    Session,
    /// A session with messages. Only its client is admitted while memory is short.
    Queue,
    /// The owner of the session. The address has no slot.
    Owner,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request<'a> {
    /// `frame` is that of [`crate::frame`].
    Publish {
        by: Publisher,
        #[serde(borrow)]
        frame: Raw<'a>,
    },
    /// A change by the connection that has the session. It has no effect once that has lost the session.
    Session(Handle, Change<'a>),
    Attach(Attach<'a>),
    /// A change by an operator, of a session without a connection.
    Absent(&'a str, Change<'a>),
    /// A session in memory is about to move into the Raft log, which keeps messages for it from now on.
    Prepare(Terms<'a>, Vec<Subscription>),
    /// It has moved.
    Adopt(Box<Adopted<'a>>),
    /// It stays in memory.
    Unprepare(&'a str),
    /// The node has ended all its connections with replicated sessions.
    Reset,
}

/// A request of the current rules. It travels as a [`Request::Publish`] without a valid frame, which has no effect with the rules of
/// format 1. An unknown [`Request`] would end the whole proposal there.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Extension<'a> {
    /// A connection has sent its messages of QoS 0 before this position.
    Passed(Handle, u64),
    /// The shard with this number takes messages from the work queue of a group, for members without replicated sessions.
    Yield(&'a str, u16),
    /// The group has no member of any kind.
    Abandon(&'a str),
    /// Removes the expired messages that wait for the session in this slot, or for a group.
    Expire(u32),
    ExpireInGroup(&'a str),
    /// The [`Request::Adopt`] that follows is from another history. It has only packet identifiers to release. With `subscribes` an
    /// existing session gets its subscriptions too.
    Import {
        subscribes: bool,
        /// Release 0.3 neither writes nor reads it. It needs rules 3.
        #[serde(deserialize_with = "codec::or_default")]
        past: Option<Past>,
    },
    /// A message from another history, and whether it is a will. With rules 3 that is dropped if its client is connected.
    Imported(Checked<'a>, Vec<Recipient<'a>>, #[serde(deserialize_with = "codec::or_default")] bool),
    /// The node that went on alone has company again.
    Reunited,
    Will(#[serde(borrow)] WillRequest<'a>),
    Delayed(#[serde(borrow)] DelayedRequest<'a>),
    /// With the id of one of its two sessions.
    Buffer(&'a str, BufferRequest<'a>),
    /// Drops the messages of QoS 0 that wait for the session in this slot, or for a group. Unless the queue refuses publishers instead,
    /// the oldest others follow down to a size. Both need rules 3.
    Shorten(u32, Amount),
    ShortenGroup(&'a str, Amount),
    /// New limits and expiry for a session, unless it has had a connection after that of the entry `attached_in`. It needs rules 3.
    Limit {
        id: &'a str,
        attached_in: u64,
        queue: QueueRules,
        expiry: u32,
    },
    /// Asks all shards of the cluster for [`Extension::Flushed`]. Neither changes the state.
    Flush {
        shard: u16,
        round: u64,
    },
    /// One of so many shards of a node has made this request behind the entry with this index.
    Flushed {
        index: u64,
        shard: u16,
        shards: u16,
    },
    /// The session goes on in the memory of its node, which has the messages before the position `received`. It needs rules 3.
    Release {
        id: &'a str,
        attachment: u64,
        received: u64,
    },
    /// Has each node report when it has applied this entry, as for a new subscription. It needs rules 3.
    Barrier,
    /// Follows a message of [`Publisher::Once`]. It needs rules 3.
    Fingerprint(Handle, Fingerprint),
}

/// The state of an imported session beside that in [`Adopted`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Past {
    /// The last entry that both histories have.
    pub fork: u64,
    /// The node of its last connection, unless that has ended before the fork.
    pub used_on: Option<NodeKey>,
    /// Its connection has ended in order, at least so many milliseconds ago. Otherwise its node was lost then.
    pub is_disconnected: bool,
    pub absent_ms: u64,
    pub fingerprints: Vec<Fingerprint>,
    pub dropped: u32,
}

/// The settings of a zone for a queue. A limit of 0 is none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct QueueRules {
    pub count: u32,
    pub bytes: u64,
    pub refuses: bool,
    pub qos0: u32,
    pub keeps_qos0: bool,
}

impl QueueRules {
    pub fn of(zone: &Zone) -> QueueRules {
        // In a mailbox each priority has the whole limit.
        let queues =
            1 + zone.mqueue_priorities.iter().map(|(_, priority)| priority).collect::<BTreeSet<_>>().len();
        QueueRules {
            count: zone.max_mqueue_len.and_then(|max| max.checked_mul(queues)?.try_into().ok()).unwrap_or(0),
            bytes: zone.max_mqueue_bytes.unwrap_or(0),
            refuses: zone.mqueue_overflow == Overflow::Refuse,
            qos0: zone.max_mqueue_qos0_len.map_or(0, |len| u32::try_from(len).unwrap_or(u32::MAX)),
            keeps_qos0: zone.mqueue_store_qos0,
        }
    }

    /// Writes them into the fields that a session has for them.
    pub fn set_in(self, rules: &mut Rules, facts: &mut Facts<'_>) {
        (rules.queue_max, rules.keeps_qos0) = (if self.refuses { 0 } else { self.count }, self.keeps_qos0);
        (facts.queue_bytes_max, facts.qos0_max) = (self.bytes, self.qos0);
        facts.refuses_at = self.refuses.then_some(self.count);
    }
}

/// The size of a backlog.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Amount {
    Messages(u64),
    Bytes(u64),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum BufferRequest<'a> {
    /// Renews the lease of this node, or takes one that was last `renewed` in this entry.
    Claim {
        renewed: u64,
        is_failing: bool,
    },
    Release,
    /// Removes these records. They are sorted.
    Take(Vec<Mark>),
    /// Removes the dead letters before a position, and appends them to another session if one is named.
    Move {
        before: u64,
        to: Option<&'a str>,
    },
    Delete,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum DelayedRequest<'a> {
    Keep(Key, #[serde(borrow)] Checked<'a>),
    /// The node does not have this message any more.
    Remove(Key),
    /// The node takes the message of a lost one, and gives it a new key.
    Inherit {
        owner: NodeKey,
        old: Key,
        new: Key,
    },
    /// This node cannot return, and needs no tombstones.
    Forget(NodeKey),
}

/// A `stamp` is the time of the claim of a client id, and tells its connections apart.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum WillRequest<'a> {
    /// `renewed_by`: the shard, if it has sent this will before.
    Keep { id: &'a str, stamp: u64, message: Body, renewed_by: Option<u16> },
    /// The connection has ended, or its client has a newer one.
    Remove { id: &'a str, stamp: u64 },
    /// Another history has published the wills of a node up to this stamp.
    Published(NodeKey, u64),
    /// The node has just evicted this client. The will of its session becomes a copy, which waits for its whole delay or for any CONNECT.
    Hold(&'a str),
    /// The same for a client without a session. It needs rules 3, like the next one.
    Start { id: &'a str, stamp: u64, will: Will },
    /// Another history has counted a node as lost for so long, and had the sessions that were attached up to this entry. 0: any.
    Lost { node: NodeKey, for_ms: u64, entry: u64 },
}

/// The fields are those of [`super::item::Item`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Recipient<'a> {
    Session { id: &'a str, options: u32, group: u32 },
    Group { key: &'a str, affinity: u32 },
}

impl<'a> Extension<'a> {
    pub fn put(&self, out: &mut Vec<u8>) {
        let mut frame = Vec::with_capacity(256);
        frame.push(EXTENSION);
        codec::put(&mut frame, self);
        codec::put(out, &Request::Publish { by: Publisher::Any, frame: Raw(&frame) });
    }

    pub fn parse(frame: &'a [u8]) -> Option<Extension<'a>> {
        codec::take(&mut frame.strip_prefix(&[EXTENSION])?)
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Publisher {
    /// The message is never withdrawn.
    Any,
    /// The connection with this serial number.
    Connection(u64),
    /// The same with a replicated session, which notes the packet identifier of this QoS 2 message.
    Once(u64, Handle, u16),
}

/// Numbers are packet identifiers.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Change<'a> {
    /// A message has reached the client, or was dropped.
    Taken(u16),
    /// The client has sent PUBREC.
    Received(u16),
    /// The client has sent PUBREL.
    Released(u16),
    Subscribe(Subscription),
    /// For a group that an absent client has left before, it says that the group has members to take its messages.
    Unsubscribe(&'a str),
    /// A retained message for a new subscription, unless the queue has a newer one from the position `since` on.
    Retained {
        message: Checked<'a>,
        options: u32,
        since: u64,
    },
    Will(Option<Will>),
    /// The connection has ended. No message from the position `sent` on has left.
    Detach {
        sent: u64,
        expiry: u32,
        will: Option<Will>,
    },
    End,
}

/// One attachment of a session: the fencing token of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Handle {
    pub slot: u32,
    pub attachment: u64,
}

/// A connection on its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Address {
    pub shard: u16,
    pub slot: u32,
    /// Never used again in the shard, also not as the serial number of a connection.
    pub serial: u64,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Attach<'a> {
    pub address: Address,
    #[serde(borrow)]
    pub terms: Terms<'a>,
    pub clean_start: bool,
    /// A session begins if there is none.
    pub creates: bool,
    pub will: Option<Will>,
}

/// The part of a session that each connection sets anew.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Terms<'a> {
    pub id: &'a str,
    pub rules: Rules,
    /// Encoded [`Facts`].
    pub facts: Raw<'a>,
}

/// The settings that decide about a session. They are in the Raft log, as nodes may have different ones.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Rules {
    /// Seconds.
    pub expiry: u32,
    /// Messages beyond which the oldest are dropped. 0: no limit.
    pub queue_max: u32,
    pub keeps_qos0: bool,
    pub upgrades_qos: bool,
}

/// The latest connection of a session. Earlier versions keep these bytes as they are, and overlook the last fields.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Facts<'a> {
    pub level: u8,
    pub is_bridge: bool,
    pub clean_start: bool,
    pub can_be_banned: bool,
    pub keepalive: u16,
    pub connected_at: u64,
    pub peer: SocketAddr,
    pub listener: &'a str,
    pub zone: &'a str,
    pub username: Option<&'a str>,
    pub mount: &'a str,
    /// The most messages that it has in flight. 0: unknown, or they do not leave in the order of the queue.
    #[serde(deserialize_with = "codec::or_default")]
    pub window: u16,
    /// The limit of the queue in bytes. 0: there is none.
    #[serde(deserialize_with = "codec::or_default")]
    pub queue_bytes_max: u64,
    /// A full queue refuses publishers, and has this limit in place of [`Rules::queue_max`].
    #[serde(deserialize_with = "codec::or_default")]
    pub refuses_at: Option<u32>,
    /// The most messages of QoS 0 in the backlog, with rules 3. 0: no limit.
    #[serde(deserialize_with = "codec::or_default")]
    pub qos0_max: u32,
    /// The sessions that the connection may take, with rules 3.
    #[serde(deserialize_with = "codec::or_default")]
    pub restriction: Restriction,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Subscription {
    /// With the mountpoint, and with `$share/…` or `$queue/` if it is shared.
    #[serde(with = "text")]
    pub filter: Arc<str>,
    /// See [`crate::Options::pack`].
    pub options: u32,
    pub is_exclusive: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Will {
    pub message: Body,
    /// Seconds.
    pub delay: u32,
}

/// A session that was in memory.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Adopted<'a> {
    #[serde(borrow)]
    pub terms: Terms<'a>,
    pub subscriptions: Vec<Subscription>,
    pub will: Option<Will>,
    pub awaiting_rel: Vec<u16>,
    /// Packet identifier (0: not sent), message, options and group, as in [`super::item::Item`].
    pub messages: Vec<(u16, Option<Checked<'a>>, u32, u32)>,
}

/// A message that is checked when it is decoded.
#[derive(Clone, Debug)]
pub(crate) struct Body(pub Message);

impl Serialize for Body {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0.as_bytes())
    }
}

impl<'de> Deserialize<'de> for Body {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Body, D::Error> {
        let message = Message::from_bytes(<&[u8]>::deserialize(deserializer)?);
        message.map(Body).map_err(|_| de::Error::custom("not a message"))
    }
}

/// The same without a copy.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Checked<'a>(pub &'a [u8]);

impl Checked<'_> {
    /// `whole` has these bytes in it.
    pub fn stored(self, whole: Written<'_>) -> Option<Stored> {
        Some(Stored::new(Blob::new(whole.address_of(self.0), self.0), &mqtt::message::decode(self.0).ok()?))
    }
}

impl Serialize for Checked<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for Checked<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Checked<'a>, D::Error> {
        let bytes = <&[u8]>::deserialize(deserializer)?;
        mqtt::message::decode(bytes).map(|_| Checked(bytes)).map_err(|_| de::Error::custom("not a message"))
    }
}

/// The encoding of a shared text.
mod text {
    use super::*;

    pub fn serialize<S: Serializer>(text: &Arc<str>, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(text)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Arc<str>, D::Error> {
        <&str>::deserialize(deserializer).map(Arc::from)
    }
}

/// Removes the messages and CONNECTs of refused connections, so that they do not take effect long after the refusal. All that one
/// connection has in flight go at once: a later message must not get through without an earlier one. Returns the others.
pub(crate) fn withdraw(mut rest: &[u8], refused: &[u64]) -> Vec<u8> {
    let mut kept = Vec::new();
    while let Some(request) = codec::take::<Request<'_>>(&mut rest) {
        let serial = match &request {
            Request::Publish { by: Publisher::Connection(serial) | Publisher::Once(serial, ..), .. } => {
                Some(serial)
            }
            Request::Attach(attach) => Some(&attach.address.serial),
            _ => None,
        };
        if serial.is_none_or(|serial| refused.binary_search(serial).is_err()) {
            codec::put(&mut kept, &request);
        }
    }
    kept
}
