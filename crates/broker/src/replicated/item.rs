//! A queued message without its bytes, which stay in the journal.

use std::cell::OnceCell;
use std::num::NonZeroU64;

use consensus::Blob;
use mqtt::message::EncodedMessage;
use mqtt::{Message, MessageRef};
use serde::{Deserialize, Serialize};

use crate::Options;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Item {
    pub position: u64,
    /// `None` after the PUBREC.
    pub stored: Option<Stored>,
    /// As in [`crate::mailbox::QueuedMessage`].
    pub options: u32,
    pub group: u32,
    /// Messages of a shared group with the same value go to the same member. 0: any member.
    pub affinity: u32,
}

/// In place of the affinity of a plain item, while one of two nodes is alone: it is the will of a connection on the other node, which
/// may be alive, or any other will.
pub(crate) const PRESUMED_WILL: u32 = 1;
pub(crate) const WILL: u32 = 2;

/// Names a record of a buffer. After a change of history another one may have its position, but not its checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Mark {
    pub position: u64,
    checksum: [u8; 4],
}

impl Item {
    pub fn mark(&self) -> Mark {
        Mark {
            position: self.position,
            checksum: self.stored.map_or(0, |stored| stored.blob.sum as u32).to_le_bytes(),
        }
    }

    pub fn bytes(&self) -> u64 {
        self.stored.map_or(0, |stored| stored.blob.len.into())
    }

    pub fn qos(&self) -> u8 {
        Options::unpack(self.options).qos
    }

    /// Milliseconds since 1970, as [`MessageRef::is_expired`] has it.
    pub fn expires_at(&self) -> u64 {
        let at =
            |stored: Stored| Some(stored.created.saturating_add((u64::from(stored.expiry?) * 1_000).max(1)));
        self.stored.and_then(at).unwrap_or(u64::MAX)
    }
}

/// A message in the journal, with all that the machine has to know of it: applying an entry never reads the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stored {
    pub blob: Blob,
    pub created: u64,
    pub expiry: Option<u32>,
    /// A hash of the topic, if the message is retained.
    pub retained: Option<NonZeroU64>,
    pub qos: u8,
}

impl Stored {
    pub fn new(blob: Blob, view: &MessageRef<'_>) -> Stored {
        let retained = view.retain.then(|| NonZeroU64::MIN | Blob::new(0, view.topic.as_bytes()).sum);
        Stored { blob, created: view.created.0, expiry: view.expiry, retained, qos: view.qos as u8 }
    }
}

/// A message in transit into queues. While its entry is applied, connections get it without a read of the disk.
pub(super) struct Arrival<'a> {
    pub stored: Stored,
    /// Its bytes, and a message that differs from it at most in the payload.
    source: Option<(&'a [u8], &'a EncodedMessage<'a>)>,
    message: OnceCell<Option<Message>>,
}

impl<'a> Arrival<'a> {
    pub fn new(address: u64, bytes: &'a [u8], like: &'a EncodedMessage<'a>) -> Arrival<'a> {
        Arrival {
            source: Some((bytes, like)),
            ..Stored::new(Blob::new(address, bytes), like.message()).into()
        }
    }

    pub fn message(&self) -> Option<Message> {
        self.message
            .get_or_init(|| self.source.and_then(|(bytes, like)| like.with_other_payload(bytes)))
            .clone()
    }
}

impl From<Stored> for Arrival<'_> {
    fn from(stored: Stored) -> Self {
        Arrival { stored, source: None, message: OnceCell::new() }
    }
}

/// An item for a shard, with its message if that is at hand.
#[derive(Debug)]
pub(crate) struct Delivery {
    pub item: Item,
    pub message: Option<Message>,
}

impl Delivery {
    /// The blob that has to be loaded.
    pub fn missing(&self) -> Option<Blob> {
        self.item.stored.filter(|_| self.message.is_none()).map(|stored| stored.blob)
    }
}

impl From<Item> for Delivery {
    fn from(item: Item) -> Delivery {
        Delivery { item, message: None }
    }
}
