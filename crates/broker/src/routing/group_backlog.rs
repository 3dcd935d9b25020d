//! Messages of QoS 1 and 2 that wait for a shared group, as none of its members can be reached. They stay on this node and not in a
//! data lane, so that the first member that appears gets them, on whichever node.

use std::collections::{BTreeMap, VecDeque};

use model::Destination;
use model::timing::shard::MEMBER_SEARCH_MS;
use mqtt::{Message, Now};

/// Maximum number of bytes of the waiting messages of all groups together.
pub(crate) const BYTES_MAX: usize = 32 << 20;
/// Bytes of overhead that are counted for each message in addition to its size.
const OVERHEAD_BYTES: usize = 48;
/// Number of messages by which a shared group's backlog shrinks in each periodic check that finds a reachable member.
/// Sending all messages at once would overflow the member's queue.
const PORTION: usize = 250;

/// The messages of one shard that wait for a reachable member of their shared group.
#[derive(Default)]
pub(crate) struct GroupBacklog {
    /// The queues by group key: `$share/<group>/<filter>` or `$queue/<filter>`. No queue is empty.
    groups: BTreeMap<String, WaitingMessages>,
    bytes: usize,
    check_at: Now,
}

/// The messages of one group.
struct WaitingMessages {
    /// The last peer at which a member was picked.
    destination: Destination,
    messages: VecDeque<Message>,
    /// The queue length at the last search for members, and at the search before that.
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

    /// The messages of a group, and their bytes.
    pub(crate) fn messages_of(&self, key: &str) -> (&VecDeque<Message>, usize) {
        static NONE: VecDeque<Message> = VecDeque::new();
        self.groups.get(key).map_or((&NONE, 0), |waiting| (&waiting.messages, waiting.bytes))
    }

    /// Adds a message whose member was picked at `destination`.
    pub(crate) fn push(&mut self, key: &str, destination: Destination, message: Message) {
        let new = || WaitingMessages { destination, messages: VecDeque::new(), lengths: [0; 2], bytes: 0 };
        let waiting = self.groups.entry(key.to_owned()).or_insert_with(new);
        if destination.is_peer() {
            waiting.destination = destination;
        }
        waiting.bytes += accounted_bytes(&message);
        self.bytes += accounted_bytes(&message);
        waiting.messages.push_back(message);
    }

    /// Drops one message if the byte limit is exceeded, and returns the destination of its group. Drops the oldest message
    /// of the group `key`, or of the largest group if the backlog of `key` is smaller than average: a busy group must not
    /// displace a quiet one.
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
        let (bytes, destination) = (accounted_bytes(&waiting.messages.pop_front()?), waiting.destination);
        waiting.bytes -= bytes;
        self.bytes -= bytes;
        if waiting.messages.is_empty() {
            self.groups.remove(&key);
        }
        Some(destination)
    }

    /// Takes the oldest messages of a group, with its destination: all, or [`PORTION`] plus as many as arrived since the
    /// last search.
    pub(crate) fn take(&mut self, key: &str, takes_all: bool) -> Option<(Destination, Vec<Message>)> {
        let waiting = self.groups.get_mut(key)?;
        let left = if takes_all { 0 } else { waiting.lengths[1].saturating_sub(PORTION) };
        let messages: Vec<Message> = waiting.messages.drain(..waiting.messages.len().saturating_sub(left)).collect();
        let (bytes, destination) = (messages.iter().map(accounted_bytes).sum::<usize>(), waiting.destination);
        (waiting.bytes, waiting.lengths[0]) = (waiting.bytes - bytes, waiting.messages.len());
        self.bytes -= bytes;
        if waiting.messages.is_empty() {
            self.groups.remove(key);
        }
        Some((destination, messages))
    }

    /// Begins a search for members. Returns the keys of all groups.
    pub(crate) fn begin_member_search(&mut self, now: Now) -> Vec<String> {
        self.check_at = now.plus(MEMBER_SEARCH_MS);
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

fn accounted_bytes(message: &Message) -> usize {
    message.as_bytes().len() + OVERHEAD_BYTES
}
