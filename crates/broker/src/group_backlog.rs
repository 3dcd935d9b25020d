//! Messages of QoS 1 and 2 that wait for a shared group, as none of its members can be reached. They stay on this node and not in a
//! data lane, so that the first member that appears gets them, on whichever node.

use std::collections::{BTreeMap, VecDeque};

use mqtt::{Message, Now};

use crate::routes::Destination;

/// Bytes of the messages of all groups.
pub(crate) const BYTES_MAX: usize = 32 << 20;
/// Bytes that are counted for each message beyond its own.
const OVERHEAD_BYTES: usize = 48;
/// Milliseconds between two searches for members.
const CHECK_MS: u64 = 50;
/// Messages by which the queue of a group shrinks at each search that finds a member. All at once would overflow the member's queue.
const PORTION: usize = 250;

/// The waiting messages of one shard.
#[derive(Default)]
pub(crate) struct GroupBacklog {
    /// By `$share/<group>/<filter>` or `$queue/<filter>`. No queue is empty.
    groups: BTreeMap<String, Waiting>,
    bytes: usize,
    check_at: Now,
}

/// The messages of one group.
struct Waiting {
    /// The last peer at which a member was picked.
    destination: Destination,
    messages: VecDeque<Message>,
    /// The number of messages at the last search, and at the one before.
    lengths: [usize; 2],
    bytes: usize,
}

impl GroupBacklog {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    pub(crate) fn contains(&self, key: &str) -> bool {
        self.groups.contains_key(key)
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &String> {
        self.groups.keys()
    }

    /// Adds a message whose member was picked at `destination`.
    pub(crate) fn push(&mut self, key: &str, destination: Destination, message: Message) {
        let new = || Waiting { destination, messages: VecDeque::new(), lengths: [0; 2], bytes: 0 };
        let waiting = self.groups.entry(key.to_owned()).or_insert_with(new);
        if destination.is_peer() {
            waiting.destination = destination;
        }
        waiting.bytes += size(&message);
        self.bytes += size(&message);
        waiting.messages.push_back(message);
    }

    /// Drops one message if there are too many, and returns the destination of its group. It is the oldest message of the group `key`, or of
    /// the largest group if `key` has less than the average: a busy group must not displace a quiet one.
    pub(crate) fn drop_excess(&mut self, key: &str) -> Option<Destination> {
        if self.bytes <= BYTES_MAX {
            return None;
        }
        let average = self.bytes / self.groups.len();
        let key = match self.groups.get(key) {
            Some(waiting) if waiting.bytes >= average => key.to_owned(),
            _ => self.groups.iter().max_by_key(|(_, waiting)| waiting.bytes)?.0.clone(),
        };
        let waiting = self.groups.get_mut(&key)?;
        let (bytes, destination) = (size(&waiting.messages.pop_front()?), waiting.destination);
        waiting.bytes -= bytes;
        self.bytes -= bytes;
        if waiting.messages.is_empty() {
            self.groups.remove(&key);
        }
        Some(destination)
    }

    /// Takes the oldest messages of a group, with its destination: all, or a portion and as many as have come since the last search.
    pub(crate) fn take(&mut self, key: &str, takes_all: bool) -> Option<(Destination, Vec<Message>)> {
        let waiting = self.groups.get_mut(key)?;
        let left = if takes_all { 0 } else { waiting.lengths[1].saturating_sub(PORTION) };
        let messages: Vec<Message> =
            waiting.messages.drain(..waiting.messages.len().saturating_sub(left)).collect();
        let (bytes, destination) = (messages.iter().map(size).sum::<usize>(), waiting.destination);
        (waiting.bytes, waiting.lengths[0]) = (waiting.bytes - bytes, waiting.messages.len());
        self.bytes -= bytes;
        if waiting.messages.is_empty() {
            self.groups.remove(key);
        }
        Some((destination, messages))
    }

    /// Begins a search for members. Returns the keys of all groups.
    pub(crate) fn begin_check(&mut self, now: Now) -> Vec<String> {
        self.check_at = now.plus(CHECK_MS);
        for waiting in self.groups.values_mut() {
            waiting.lengths = [waiting.messages.len(), waiting.lengths[0]];
        }
        self.keys().cloned().collect()
    }

    /// The time of the next search for members.
    #[inline]
    pub(crate) fn wake_at(&self) -> Option<Now> {
        (!self.is_empty()).then_some(self.check_at)
    }
}

fn size(message: &Message) -> usize {
    message.as_bytes().len() + OVERHEAD_BYTES
}
