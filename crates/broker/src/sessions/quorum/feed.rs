//! Queue items that a shard has got without their message bytes, and its requests to read the bytes. `fetch.rs` has
//! the inputs.

use std::collections::{BTreeMap, VecDeque};

use consensus::{Blob, BlobContents};
use mqtt::{Message, Now};
use replica::SessionGroup;
use replica::notice::FetchPurpose;
use replica::queues::item::Delivery;

use super::qos0::state::PathOverlap;
use crate::OwnedProfile;
use crate::clients::mailbox::QueuedMessage;

/// Maximum number of bytes that a shard has in running reads from the journal of the undivided group, and from that of one
/// subgroup.
const READING_BYTES: u64 = 4 << 20;
const SUBGROUP_READING_BYTES: u64 = 1 << 20;
/// Total bytes that the connections of a shard prefetch from disk. `SHARE_BYTES` is the allowed range for one connection.
const AHEAD_BYTES: usize = 8 << 20;
const SHARE_BYTES: (usize, usize) = (4 << 10, 512 << 10);
/// Minimum size of a message that connections share in memory after it was read.
const SHARED_BYTES_MIN: usize = 1 << 10;

/// The messages of a connection that are not in its mailbox yet.
#[derive(Default)]
pub(crate) struct DeliveryFeed {
    pub unread: VecDeque<Delivery>,
    /// True if the connection is in [`GroupReads::waiting`], or its read is in progress.
    pub is_fetching: bool,
    /// An earlier connection may have sent the messages before this queue position. It has certainly tried to send the
    /// messages before `tried_until`.
    pub repeats_until: u64,
    pub tried_until: u64,
    /// True if some of the repeated QoS 2 messages need only their PUBREL.
    pub has_pubrels: bool,
    /// New QoS 0 messages, which bypass the Raft log, wait in `late` until all before this queue position are sent.
    pub late_until: u64,
    /// The waiting QoS 0 messages, each with the value that `late_until` had at its arrival.
    pub late: VecDeque<(u64, QueuedMessage)>,
    pub late_bytes: usize,
    pub overlap: Option<PathOverlap>,
    /// The serial number of a wait for the Raft log, until which all messages stay in `late`.
    pub held_by: Option<u64>,
}

impl DeliveryFeed {
    /// True if new QoS 0 messages go through `late`.
    pub fn delays_direct(&self) -> bool {
        self.late_until > 0 || self.overlap.is_some() || self.held_by.is_some()
    }
}

/// A connection that has been sent all before the position `fed`, and can get nothing more.
pub(crate) struct BlockedConnection {
    pub serial: u64,
    pub fed: u64,
    /// `None` until a sweep has seen it.
    pub report_at: Option<Now>,
}

#[derive(Clone, Copy)]
pub(crate) enum FetchRequester {
    Connection {
        slot: u32,
        serial: u64,
    },
    ReadTasks,
    /// The relay, with its own number for the read.
    Relay(u64),
}

/// The reads from one session group. Each group has its own limit, so that one that does not answer delays no other.
#[derive(Default)]
pub(crate) struct GroupReads {
    pub waiting: VecDeque<FetchRequester>,
    /// The reads in progress, by their numbers.
    under_way: BTreeMap<u64, (FetchRequester, Vec<Blob>)>,
    bytes: u64,
    /// Messages that the shard must read from disk but not for a connection. The first is being read.
    pub tasks: VecDeque<(FetchPurpose<OwnedProfile>, Delivery)>,
}

impl GroupReads {
    #[inline]
    pub fn next_waiting_requester(&mut self, group: SessionGroup) -> Option<FetchRequester> {
        self.waiting
            .pop_front_if(|_| self.bytes < if group.is_subgroup() { SUBGROUP_READING_BYTES } else { READING_BYTES })
    }

    pub fn begin(&mut self, number: u64, reader: FetchRequester, blobs: &[Blob]) {
        debug_assert!(!self.under_way.contains_key(&number), "each read has its own number");
        self.bytes += total_bytes(blobs);
        self.under_way.insert(number, (reader, blobs.to_vec()));
    }

    pub fn finish(&mut self, number: u64) -> Option<(FetchRequester, Vec<Blob>)> {
        self.under_way.remove(&number).inspect(|(_, blobs)| self.bytes -= total_bytes(blobs))
    }

    /// Takes the readers of the reads in progress, and those that wait.
    pub fn take_readers(&mut self) -> Vec<FetchRequester> {
        self.bytes = 0;
        let under_way = std::mem::take(&mut self.under_way).into_values().map(|(reader, _)| reader);
        under_way.chain(self.waiting.drain(..)).collect()
    }
}

/// The state that the reads from all groups share.
#[derive(Default)]
pub(crate) struct MessageFetches {
    last: u64,
    /// Messages that connections may still share, by checksum. `new_bytes` counts the bytes read since unused entries were
    /// removed.
    shared: BTreeMap<u64, Message>,
    new_bytes: u64,
    /// The number of connections with a [`DeliveryFeed`].
    pub feeds: usize,
}

impl MessageFetches {
    pub fn read_ahead_per_connection(&self) -> usize {
        (AHEAD_BYTES / self.feeds.max(1)).clamp(SHARE_BYTES.0, SHARE_BYTES.1)
    }

    /// The number for a new read.
    pub fn next_number(&mut self) -> u64 {
        self.last += 1;
        self.last
    }

    /// Returns the messages of a finished read in their order, with their checksums. A message is `None` if no node has it.
    pub fn share_messages(&mut self, blobs: &[Blob], contents: BlobContents) -> Vec<(u64, Option<Message>)> {
        self.new_bytes += total_bytes(blobs);
        if self.new_bytes >= READING_BYTES {
            self.shared.retain(|_, message| message.reference_count() > 1);
            self.new_bytes = 0;
        }
        let mut read = Vec::with_capacity(blobs.len());
        for (blob, bytes) in blobs.iter().zip(contents.into_iter().chain(std::iter::repeat(None))) {
            let message = self.shared.get(&blob.sum).cloned().or_else(|| Message::from_bytes(&bytes?).ok());
            if let Some(large) = message.as_ref().filter(|_| self.feeds > 1 && blob.len as usize >= SHARED_BYTES_MIN) {
                self.shared.insert(blob.sum, large.clone());
            }
            read.push((blob.sum, message));
        }
        read
    }

    pub fn end_feed(&mut self) {
        self.feeds -= 1;
        if self.feeds == 0 {
            self.shared.clear();
        }
    }
}

fn total_bytes(blobs: &[Blob]) -> u64 {
    blobs.iter().map(|blob| u64::from(blob.len)).sum()
}

/// Returns the first blobs that have to be loaded: as many as fit into `bytes`, plus at most one more.
pub(crate) fn first_missing_blobs<'a>(all: impl Iterator<Item = &'a Delivery>, mut bytes: usize) -> Vec<Blob> {
    let fits = |blob: &Blob| {
        let left = bytes;
        bytes = bytes.saturating_sub(blob.len as usize);
        left > 0
    };
    all.filter_map(Delivery::missing_blob).take_while(fits).collect()
}

/// Gives a delivery its message if the message is in `read`. Returns false if the message is lost.
pub(crate) fn fill_in_message(delivery: &mut Delivery, read: &BTreeMap<u64, Option<Message>>) -> bool {
    let Some(message) = delivery.missing_blob().and_then(|blob| read.get(&blob.sum)) else { return true };
    delivery.message.clone_from(message);
    message.is_some()
}
