//! The frames between a guest and its upstream. The order of fields and variants is a format: see [`consensus::codec`].

use std::num::NonZeroU64;

use consensus::codec::{self, Raw};
use consensus::{Blob, NodeKey, Position};
use model::delayed::Key;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::notices::{CommonNotice, ShardNotice, WireWill};
use crate::buffer_query::BufferSizes;
use crate::filters::Demand;
use crate::notice::ResyncedSession;
use crate::queues::item::{JournalMessage, QueueItem};
use crate::request::{ConnAddress, QueueRules, SessionProbe};

/// The first byte of these frames. No frame of `consensus` begins with it.
pub(crate) const FIRST_BYTE: u8 = 0xfe;
/// Maximum number of a guest's unanswered calls. It sends no further call while its reads name `CALL_BLOBS_MAX` messages.
pub(super) const CALLS_MAX: usize = 1_024;
pub(super) const CALL_BLOBS_MAX: usize = 1 << 18;

/// `id` names a subscription. Frames may be lost, and any gap ends the subscription.
#[derive(Serialize, Deserialize)]
pub(super) enum Frame {
    Subscribe(Subscribe),
    Unsubscribe {
        id: u32,
    },
    /// A guest confirms `received` frames of the feed. `earlier` counts its earlier frames with calls or settings.
    Calls {
        id: u32,
        received: u64,
        earlier: u64,
        settings: Option<GuestSettings>,
        calls: Vec<(u64, Call)>,
    },
    /// [`FeedItem`]s follow. They come from entries up to the index `reach`, of which the last may be incomplete.
    Feed {
        id: u32,
        number: u64,
        reach: u64,
    },
    /// The upstream has ended or refused the subscription.
    Closed {
        id: u32,
    },
    /// The bytes that follow are for `buffers`.
    Buffers,
}

impl Frame {
    pub fn encode(&self, tail: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(32 + tail.len());
        bytes.push(FIRST_BYTE);
        codec::put(&mut bytes, self);
        bytes.extend_from_slice(tail);
        bytes
    }

    /// Returns the frame, and the bytes that follow it.
    pub fn decode(bytes: &[u8]) -> Option<(Frame, &[u8])> {
        let mut rest = bytes.strip_prefix(&[FIRST_BYTE])?;
        Some((codec::take(&mut rest)?, rest))
    }
}

pub(crate) fn buffer_frame(bytes: &[u8]) -> Vec<u8> {
    Frame::Buffers.encode(bytes)
}

#[derive(Serialize, Deserialize)]
pub(super) struct Subscribe {
    pub id: u32,
    /// The number of the guest's process, see [`consensus::Setup::run`].
    pub run: u64,
    /// True until the first proposal of that process is confirmed.
    pub is_starting: bool,
    /// The position that the upstream must have applied before the feed begins.
    pub needed: Option<Position>,
    /// The guest has got the wills and read tasks up to this one. `None` means that it wants no earlier ones.
    pub recent: Option<RecentKey>,
    pub settings: GuestSettings,
}

/// Identifies a will or a read task on all replicas: the index of its entry, and its number within that entry.
pub(super) type RecentKey = (u64, u32);

/// The settings of a guest that its upstream applies for it.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct GuestSettings {
    /// The name, the queue rules and the session expiry of each zone.
    pub zones: Vec<(String, QueueRules, u32)>,
    pub wants_session_events: bool,
}

/// One element of a feed. A feed begins with the state, up to `StateEnd`. Notices about connections begin after `Opened`.
#[derive(Serialize, Deserialize)]
pub(super) enum FeedItem<'a> {
    /// A message with its journal address. The messages of a frame are numbered from 0.
    Message(u64, #[serde(borrow)] Raw<'a>),
    /// Delivers a message of this frame.
    Deliver {
        to: ConnAddress,
        position: u64,
        options: u32,
        /// The affinity is in the upper 32 bits. It is usually 0, and then adds no byte to the varint.
        group_and_affinity: u64,
        message: u32,
    },
    ForShard(u16, ShardNotice),
    ForAll(CommonNotice),
    Will(RecentKey, WireWill),
    /// Messages that have left the work queue of a shared group, for a shard of the guest.
    Yielded(RecentKey, u16, &'a str, Vec<QueueItem>),
    Route {
        filter: &'a str,
        was: Option<Demand>,
        is: Option<Demand>,
    },
    Members {
        key: &'a str,
        members: u32,
        online: u32,
    },
    /// Hashes of client ids, in four bytes each. `AllIds` replaces the earlier ones.
    AllIds(Raw<'a>),
    MoreIds(Raw<'a>),
    StateEnd,
    Resynced(ResyncedSession),
    /// Ends the list of the guest's sessions. The fields are those of `Progress`.
    Opened(Position, u64),
    /// The upstream is between two entries. `subscribed_in` is the last entry with a subscription or a barrier.
    Progress {
        position: Position,
        subscribed_in: u64,
    },
    Copies(CopyFlags),
    Totals(GroupTotals),
    BufferSizes(BufferSizes),
    Reply(u64, Reply<'a>),
}

/// A summary of the copies of a guest's delayed messages. With it the guest answers most queries without a call.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CopyFlags {
    /// True if the Raft log counts the guest as lost.
    pub is_lost: bool,
    pub has_tombstones: bool,
    pub has_chores: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GroupTotals {
    pub sessions: u64,
    pub queued: u64,
    pub queued_bytes: u64,
}

/// A query of a guest to its upstream. It is idempotent, so the guest may repeat it at another upstream.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum Call {
    /// Reads messages. The number is the slot of their session.
    Read(Option<u32>, Vec<WireBlob>),
    Probe(String, SessionProbe),
    Copies(CopyLookup),
    LoadCopies(Vec<Key>),
}

impl Call {
    pub fn blob_count(&self) -> usize {
        match self {
            Call::Read(_, blobs) => blobs.len(),
            Call::LoadCopies(keys) => keys.len(),
            Call::Probe(..) | Call::Copies(_) => 0,
        }
    }
}

/// The queries about copies of delayed messages that only read the memory of a replica.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum CopyLookup {
    Chores,
    From(Key),
    Unknown(Vec<Key>),
    Inherited(Vec<Key>),
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Reply<'a> {
    /// The bytes of messages. For copies, `keys` has their keys, and `rest` the keys that are left for another call.
    Loaded {
        #[serde(borrow)]
        contents: Vec<Option<Raw<'a>>>,
        keys: Vec<Key>,
        rest: Vec<Key>,
    },
    MayExist(bool),
    Owner(Box<[u8]>),
    Keys(Vec<Key>),
    Chores {
        overdue: Vec<Key>,
        orphans: Option<(NodeKey, Vec<Key>)>,
    },
}

/// Address, length and checksum. The address may be that of another replica: the checksum then finds the message.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct WireBlob(u64, u32, [u8; 8]);

impl From<Blob> for WireBlob {
    fn from(Blob { address, len, sum }: Blob) -> WireBlob {
        WireBlob(address, len, sum.to_le_bytes())
    }
}

impl From<WireBlob> for Blob {
    fn from(WireBlob(address, len, sum): WireBlob) -> Blob {
        // No journal has such high addresses, and the end of the blob must not overflow.
        Blob { address: address.min(1 << 62), len, sum: u64::from_le_bytes(sum) }
    }
}

/// The fields of a queue item.
type WireItem = (u64, u32, u32, u32, Option<(WireBlob, u64, Option<u32>, Option<NonZeroU64>, u8)>);

impl Serialize for QueueItem {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let stored = self.stored.map(|it| (it.blob.into(), it.created, it.expiry, it.retained, it.qos));
        WireItem::serialize(&(self.position, self.options, self.group, self.affinity, stored), serializer)
    }
}

impl<'de> Deserialize<'de> for QueueItem {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<QueueItem, D::Error> {
        let (position, options, group, affinity, stored) = WireItem::deserialize(deserializer)?;
        let stored = stored.map(|(blob, created, expiry, retained, qos)| JournalMessage {
            blob: blob.into(),
            created,
            expiry,
            retained,
            qos,
        });
        Ok(QueueItem { position, stored, options, group, affinity })
    }
}
