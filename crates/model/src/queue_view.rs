//! A read-only view into a queue, for operators (decisions/management.md#views-into-queues). The queues keep no state for it.

use consensus::Blob;
use mqtt::Message;
use serde::{Deserialize, Serialize};

/// Maximum number of messages in one step.
pub const STEP_MESSAGES: usize = 512;
/// Maximum bytes of the messages in one step, unless it has only one.
pub const STEP_BYTES: usize = 256 << 10;
/// Number of chunks that one step searches for a bookmark.
const SEARCHED_CHUNKS: usize = 16;
/// A search begins so many chunks behind the bookmark, because members return their messages to the front of a shared group.
const RETURNED_CHUNKS: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum QueueName {
    /// The unsent messages of a client id.
    Queued(String),
    /// The unacknowledged messages of a client id.
    Inflight(String),
    /// The backlog of `$share/GROUP/FILTER` or `$queue/FILTER`.
    Shared(String),
}

/// The place at which a message was seen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bookmark {
    /// Orders the priority queues of a mailbox.
    pub rank: u64,
    pub chunk: usize,
    pub offset: usize,
    /// The position of the message in a replicated session, and otherwise its fingerprint.
    pub id: u64,
}

/// The part of a replicated queue that its connection has not sent. The replicas do not know that.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Unsent {
    pub from: u64,
    /// The sorted positions of later messages that were sent first, for their priority.
    pub except: Vec<u64>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct QueueRange {
    pub queue: QueueName,
    pub unsent: Option<Unsent>,
    pub after: Option<Bookmark>,
    pub limit: usize,
    /// The value of the last [`Step::Searching`].
    #[serde(skip)]
    pub search_below: Option<usize>,
}

/// The size of a queue in one shard or one replica. A maximum of 0 means no limit.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct QueueSummary {
    pub count: u64,
    pub bytes: u64,
    pub count_max: u64,
    pub bytes_max: u64,
    pub first: Option<Bookmark>,
    /// The publication of the message that has waited longest, in milliseconds since 1970.
    pub oldest: Option<u64>,
    /// Set in the shard of a connected client whose session is replicated.
    pub unsent: Option<Unsent>,
}

/// The properties that a message has in one queue.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Placement {
    pub at: Bookmark,
    pub qos: u8,
    pub retain: bool,
    pub priority: u32,
}

pub enum Content {
    Memory(Message),
    Journal(Blob),
}

impl Content {
    pub fn size(&self) -> usize {
        match self {
            Content::Memory(message) => message.as_bytes().len(),
            Content::Journal(blob) => blob.len as usize,
        }
    }
}

/// The checksum that the journal has for an encoded message.
pub fn checksum(bytes: &[u8]) -> u64 {
    Blob::new(0, bytes).sum
}

/// The result of a bounded amount of work.
pub enum Step {
    Found {
        entries: Vec<(Placement, Content)>,
        has_more: bool,
    },
    /// The bookmark was not found yet. Ask again with this [`QueueRange::search_below`].
    Searching(usize),
}

impl QueueRange {
    pub fn from_start(queue: QueueName, unsent: Option<Unsent>, limit: usize) -> QueueRange {
        QueueRange { queue, unsent, after: None, limit, search_below: None }
    }

    /// Takes the entries of one step.
    pub fn take(&self, all: impl Iterator<Item = (Placement, Content)>) -> Step {
        let (mut entries, mut bytes) = (Vec::new(), 0);
        for entry in all {
            bytes += entry.1.size();
            if !entries.is_empty() && (entries.len() >= self.limit.min(STEP_MESSAGES) || bytes > STEP_BYTES) {
                return Step::Found { entries, has_more: true };
            }
            entries.push(entry);
        }
        Step::Found { entries, has_more: false }
    }
}

/// Iterates over a queue without positions, behind a bookmark. `chunk` returns the items of a chunk with their fingerprints.
///
/// A message moves towards the front, so the search costs as much as was consumed since the bookmark. If the message has left,
/// the iterator begins at the front. The error is the value for [`Step::Searching`].
pub fn resume<T, I: Iterator<Item = (u64, T)>>(
    chunks: usize,
    chunk: impl Fn(usize) -> I,
    after: Option<Bookmark>,
    search_below: Option<usize>,
) -> Result<impl Iterator<Item = (Bookmark, T)>, usize> {
    let (first, skipped) = match after {
        None => (0, 0),
        Some(at) if at.chunk < chunks && chunk(at.chunk).nth(at.offset).is_some_and(|(id, _)| id == at.id) => {
            (at.chunk, at.offset + 1)
        }
        Some(at) => {
            let end = search_below.unwrap_or(at.chunk.saturating_add(RETURNED_CHUNKS)).min(chunks);
            let start = end.saturating_sub(SEARCHED_CHUNKS);
            match (start..end).find_map(|n| Some((n, chunk(n).position(|(id, _)| id == at.id)? + 1))) {
                None if start > 0 => return Err(start),
                found => found.unwrap_or_default(),
            }
        }
    };
    let marked = move |n| {
        chunk(n).enumerate().map(move |(offset, (id, item))| (Bookmark { rank: 0, chunk: n, offset, id }, item))
    };
    Ok((first..chunks).flat_map(marked).skip(skipped))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Returns the item behind a bookmark, and the number of chunks that were read.
    fn next(queue: &[u64], after: Bookmark) -> (Option<u64>, usize) {
        let (reads, mut below) = (Cell::new(0), None);
        let chunk = |n: usize| {
            reads.set(reads.get() + 1);
            queue[10 * n..].iter().take(10).map(|id| (*id, *id))
        };
        loop {
            let before = reads.get();
            match resume(queue.len().div_ceil(10), chunk, Some(after), below) {
                Ok(mut rest) => return (rest.next().map(|(_, item)| item), reads.get()),
                Err(start) => below = Some(start),
            }
            assert!(reads.get() - before <= SEARCHED_CHUNKS + 1, "a step is bounded");
        }
    }

    #[test]
    fn a_bookmark_follows_its_message_at_the_cost_of_the_change() {
        let (all, at) = (Vec::from_iter(0..100_000), Bookmark { rank: 0, chunk: 5_000, offset: 3, id: 50_003 });
        assert_eq!(next(&all, at), (Some(50_004), 2));
        for consumed in [1, 777, 50_003] {
            let (item, reads) = next(&all[consumed..], at);
            assert_eq!(item, Some(50_004));
            assert!(reads < 100 + consumed / 9, "{reads}");
        }
        assert_eq!(next(&all[60_000..], at).0, Some(60_000));
        assert_eq!(next(&[&[7; 300], &all[..]].concat(), at).0, Some(50_004));
        assert_eq!(next(&Vec::from_iter((1..100_000).step_by(2)), at).0, Some(50_005));
        assert_eq!([next(&all[..50_004], at).0, next(&[], at).0], [None, None]);
    }

    #[test]
    fn an_invented_bookmark_begins_at_the_front() {
        for chunk in [0, usize::MAX] {
            assert_eq!(next(&[4, 5], Bookmark { rank: 0, chunk, offset: usize::MAX, id: 9 }).0, Some(4));
        }
    }
}
