//! The messages that a shard has got without their bytes, and its requests for these. `shard/fetch.rs` has the inputs.

use std::collections::{BTreeMap, VecDeque};

use consensus::{Blob, Contents};
use mqtt::Message;

use super::item::Delivery;
use super::notice::Errand;
use crate::mailbox::QueuedMessage;

/// Bytes that a shard reads at a time.
const READING_BYTES: u64 = 4 << 20;
/// Bytes that all connections of a shard read ahead, and the range of one's share.
const AHEAD_BYTES: usize = 8 << 20;
const SHARE_BYTES: (usize, usize) = (4 << 10, 512 << 10);
/// Connections share the messages that they have read from this size on.
const SHARED_BYTES_MIN: usize = 1 << 10;

/// The messages of a connection that are not in its mailbox yet.
#[derive(Default)]
pub(crate) struct Feed {
    pub unread: VecDeque<Delivery>,
    /// It is in [`Fetches::waiting`], or its read is in progress.
    pub is_fetching: bool,
    /// An earlier connection may have sent the messages before this position. It has surely tried those before the second one.
    pub repeats_until: u64,
    pub tried_until: u64,
    /// Some of them have only their PUBREL left.
    pub has_pubrels: bool,
    /// New messages of QoS 0 pass by the Raft log. They wait here for the older ones before this position.
    pub late_until: u64,
    /// Each with the value that this position had at its arrival.
    pub late: VecDeque<(u64, QueuedMessage)>,
    pub late_bytes: usize,
}

#[derive(Clone, Copy)]
pub(crate) enum Reader {
    Connection { slot: u32, serial: u64 },
    Errands,
}

#[derive(Default)]
pub(crate) struct Fetches {
    pub waiting: VecDeque<Reader>,
    /// By their numbers.
    under_way: BTreeMap<u64, (Reader, Vec<Blob>)>,
    bytes: u64,
    last: u64,
    /// Messages that connections may still have, by their checksums, and the bytes that have come since unused ones were removed.
    shared: BTreeMap<u64, Message>,
    new_bytes: u64,
    /// The number of connections with a [`Feed`].
    pub feeds: usize,
    /// If there is any, the first one is being read.
    pub errands: VecDeque<(Errand, Delivery)>,
}

impl Fetches {
    pub fn share(&self) -> usize {
        (AHEAD_BYTES / self.feeds.max(1)).clamp(SHARE_BYTES.0, SHARE_BYTES.1)
    }

    pub fn next_reader(&mut self) -> Option<Reader> {
        self.waiting.pop_front_if(|_| self.bytes < READING_BYTES)
    }

    /// Returns the number of the read.
    pub fn begin(&mut self, reader: Reader, blobs: &[Blob]) -> u64 {
        (self.last, self.bytes) = (self.last + 1, self.bytes + total(blobs));
        self.under_way.insert(self.last, (reader, blobs.to_vec()));
        self.last
    }

    /// Returns the messages by their checksums. `None`: no node has that one.
    pub fn end(
        &mut self,
        number: u64,
        contents: Contents,
    ) -> Option<(Reader, BTreeMap<u64, Option<Message>>)> {
        let (reader, blobs) = self.under_way.remove(&number)?;
        self.bytes -= total(&blobs);
        self.new_bytes += total(&blobs);
        if self.new_bytes >= READING_BYTES {
            self.shared.retain(|_, message| message.reference_count() > 1);
            self.new_bytes = 0;
        }
        let mut read = BTreeMap::new();
        for (blob, bytes) in blobs.iter().zip(contents.into_iter().chain(std::iter::repeat(None))) {
            let message = self.shared.get(&blob.sum).cloned().or_else(|| Message::from_bytes(&bytes?).ok());
            if let Some(large) =
                message.as_ref().filter(|_| self.feeds > 1 && blob.len as usize >= SHARED_BYTES_MIN)
            {
                self.shared.insert(blob.sum, large.clone());
            }
            read.insert(blob.sum, message);
        }
        Some((reader, read))
    }

    pub fn end_feed(&mut self) {
        self.feeds -= 1;
        if self.feeds == 0 {
            self.shared.clear();
        }
    }
}

fn total(blobs: &[Blob]) -> u64 {
    blobs.iter().map(|blob| u64::from(blob.len)).sum()
}

/// The first blobs that have to be loaded, up to one more than fit into `bytes`.
pub(crate) fn first_missing<'a>(all: impl Iterator<Item = &'a Delivery>, mut bytes: usize) -> Vec<Blob> {
    let fits = |blob: &Blob| {
        let left = bytes;
        bytes = bytes.saturating_sub(blob.len as usize);
        left > 0
    };
    all.filter_map(Delivery::missing).take_while(fits).collect()
}

/// Gives a delivery its message if that was read. Returns false if it is lost.
pub(crate) fn complete(delivery: &mut Delivery, read: &BTreeMap<u64, Option<Message>>) -> bool {
    let Some(message) = delivery.missing().and_then(|blob| read.get(&blob.sum)) else { return true };
    delivery.message.clone_from(message);
    message.is_some()
}
