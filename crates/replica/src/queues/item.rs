//! A queued message without its bytes, which stay in the journal.

use std::cell::OnceCell;
use std::num::NonZeroU64;

use consensus::Blob;
use model::Options;
use mqtt::message::EncodedMessage;
use mqtt::{Message, MessageRef, gap};
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QueueItem {
    pub position: u64,
    /// The stored message; `None` for a QoS 2 message after its PUBREC.
    pub stored: Option<JournalMessage>,
    /// The packed delivery options, as in `clients::mailbox::QueuedMessage`.
    pub options: u32,
    pub group: u32,
    /// Messages of a shared group with the same value go to the same member. 0: any member.
    pub affinity: u32,
}

/// Values of the `affinity` field that mark wills while one node of a two-node cluster runs alone. `PRESUMED_WILL` is the
/// will of a connection on the unreachable node, which may be alive. `WILL` is any other will.
pub(crate) const PRESUMED_WILL: u32 = 1;
pub const WILL: u32 = 2;
/// The `affinity` of the first message after dropped ones. It lies below those of suspect jobs and of passed messages.
pub(crate) const AFTER_GAP: u32 = 0xff7f_ffff;

/// Identifies a record of a sink buffer by position and checksum. The position alone is not enough, because a merge of Raft
/// histories may give it to another record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BufferRecordId {
    pub position: u64,
    checksum: [u8; 4],
}

impl QueueItem {
    pub fn record_id(&self) -> BufferRecordId {
        BufferRecordId {
            position: self.position,
            checksum: self.stored.map_or(0, |stored| stored.blob.sum as u32).to_le_bytes(),
        }
    }

    pub fn bytes(&self) -> u64 {
        self.stored.map_or(0, |stored| stored.blob.len.into())
    }

    pub fn is_after_gap(&self) -> bool {
        self.affinity == AFTER_GAP
    }

    pub fn qos(&self) -> u8 {
        Options::unpack(self.options).qos
    }

    /// The expiry time of the message in milliseconds since 1970, consistent with [`MessageRef::is_expired`].
    pub fn expires_at(&self) -> u64 {
        let at =
            |stored: JournalMessage| Some(stored.created.saturating_add((u64::from(stored.expiry?) * 1_000).max(1)));
        self.stored.and_then(at).unwrap_or(u64::MAX)
    }
}

/// A message in the journal, with all that the state machine needs to know about it, so that applying an entry never reads
/// the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalMessage {
    pub blob: Blob,
    pub created: u64,
    pub expiry: Option<u32>,
    /// A hash of the topic, if the message is retained.
    pub retained: Option<NonZeroU64>,
    pub qos: u8,
}

impl JournalMessage {
    pub fn new(blob: Blob, view: &MessageRef<'_>) -> JournalMessage {
        let retained = view.retain.then(|| NonZeroU64::MIN | Blob::new(0, view.topic.as_bytes()).sum);
        JournalMessage { blob, created: view.created.0, expiry: view.expiry, retained, qos: view.qos as u8 }
    }
}

/// A message that is being added to queues. While its Raft log entry is applied, connections get it without a disk read.
pub(crate) struct ArrivingMessage<'a> {
    pub stored: JournalMessage,
    /// The encoded message, and an already decoded message that differs from it at most in the payload.
    source: Option<(&'a [u8], &'a EncodedMessage<'a>)>,
    message: OnceCell<Option<Message>>,
}

impl<'a> ArrivingMessage<'a> {
    pub fn new(address: u64, bytes: &'a [u8], like: &'a EncodedMessage<'a>) -> ArrivingMessage<'a> {
        ArrivingMessage {
            source: Some((bytes, like)),
            ..JournalMessage::new(Blob::new(address, bytes), like.message()).into()
        }
    }

    /// The fields of the message, but perhaps with another payload. `None` if the message is only on the disk.
    pub fn head(&self) -> Option<&MessageRef<'a>> {
        self.source.map(|(_, like)| like.message())
    }

    /// The message in a buffer that all its readers share.
    pub fn message(&self) -> Option<Message> {
        self.message.get_or_init(|| self.copy()).clone()
    }

    pub fn copy(&self) -> Option<Message> {
        self.source.and_then(|(bytes, like)| like.with_other_payload(bytes))
    }
}

impl From<JournalMessage> for ArrivingMessage<'_> {
    fn from(stored: JournalMessage) -> Self {
        ArrivingMessage { stored, source: None, message: OnceCell::new() }
    }
}

/// A queue item for a shard, with its message if that is already in memory.
#[derive(Debug)]
pub struct Delivery {
    pub item: QueueItem,
    pub message: Option<Message>,
}

impl Delivery {
    /// The blob that has to be loaded, if the message is not in memory.
    pub fn missing_blob(&self) -> Option<Blob> {
        self.item.stored.filter(|_| self.message.is_none()).map(|stored| stored.blob)
    }

    /// Adds the user property that tells the consumer of a drop, if this is the message after it.
    #[inline]
    pub fn with_gap_told(self) -> Delivery {
        if self.item.is_after_gap() {
            Delivery { message: self.message.as_ref().map(gap::added_to), ..self }
        } else {
            self
        }
    }
}

impl From<QueueItem> for Delivery {
    fn from(item: QueueItem) -> Delivery {
        Delivery { item, message: None }
    }
}
