//! The latest messages of a stream, and the readers that wait for the next one of their filter.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use model::routing::routes::{Member, Table};
use mqtt::Message;

use super::{Read, ReadId};
use crate::log::Horizon;
use crate::page::{PAGE_BYTES, Page};

const RECENT_BYTES_MAX: usize = 1 << 20;
/// A stream that no reader has used for this time is not followed any more.
const IDLE_MS: u64 = 3_000;

impl Member for ReadId {
    fn key(&self) -> u64 {
        self.number << 16 | u64::from(self.shard)
    }
}

pub(super) struct Tail {
    /// `None` while the stream cannot be read.
    known: Option<Recent>,
    /// The readers that have got all their messages of `known`.
    waiting: Table<ReadId>,
    /// The readers that could not use `known`. They try again after the next successful read.
    retrying: BTreeSet<ReadId>,
    is_used: bool,
    used_at: u64,
}

/// All messages from the position `since` to that before `end`.
struct Recent {
    horizon: Horizon,
    since: u64,
    end: u64,
    messages: VecDeque<(u64, Message)>,
    bytes: usize,
}

impl Tail {
    pub fn new(now: u64) -> Tail {
        Tail { known: None, waiting: Table::new(now), retrying: BTreeSet::new(), is_used: true, used_at: now }
    }

    pub fn end(&self) -> Option<u64> {
        self.known.as_ref().map(|known| known.end)
    }

    pub fn is_idle(&mut self, now: u64) -> bool {
        if std::mem::take(&mut self.is_used) || !self.waiting.is_empty() || !self.retrying.is_empty() {
            self.used_at = now;
        }
        self.used_at + IDLE_MS <= now
    }

    /// Returns the next messages of a reader, and advances it. It waits if there are none. `None` if it has to read from the disk.
    pub fn read_or_wait(&mut self, Read { id, cursor, limit, .. }: &mut Read) -> Option<Vec<Message>> {
        let known = self.known.as_ref().filter(|known| cursor.continues(known.horizon, known.since))?;
        let (mut found, mut bytes, mut next) = (Vec::new(), 0, known.end);
        let first = known.messages.partition_point(|(position, _)| *position < cursor.position);
        for (position, message) in known.messages.range(first..) {
            if found.len() >= *limit || bytes >= PAGE_BYTES {
                next = *position;
                break;
            } else if mqtt::topic::matches(&cursor.filter, message.view().topic) {
                bytes += message.as_bytes().len();
                found.push(message.clone());
            }
        }
        cursor.advance(next, known.horizon);
        self.is_used = true;
        if found.is_empty() {
            self.waiting.insert(&*cursor.filter, *id);
        }
        Some(found)
    }

    pub fn retry_later(&mut self, id: ReadId) {
        self.retrying.insert(id);
    }

    /// Ends the wait of a reader. It advances past the messages that have come meanwhile, as none was for it.
    pub fn release(&mut self, Read { id, cursor, .. }: &mut Read) {
        self.retrying.remove(id);
        let has_waited = self.waiting.find(&cursor.filter).and_then(|filter| self.waiting.remove(filter, id.key()));
        if let Some(known) = self.known.as_ref().filter(|_| has_waited.is_some()) {
            cursor.advance(known.end, known.horizon);
        }
    }

    /// Takes the outcome of a read from the end. Returns the readers that have to be routed again.
    pub fn extend(&mut self, page: Option<Page>, open: &mut BTreeMap<ReadId, (Read, u64)>) -> BTreeSet<ReadId> {
        let is_sequel = |page: &&Page| {
            let follows =
                |it: &Recent| it.horizon.history == page.horizon.history && it.end >= page.horizon.trimmed_until;
            !page.has_gap && self.known.as_ref().is_some_and(follows)
        };
        let (sequel, mut woken) = (page.as_ref().filter(is_sequel), BTreeSet::new());
        match sequel {
            Some(page) => (page.messages.iter())
                .for_each(|(_, message)| self.waiting.matches(message.view().topic, |_, ids| woken.extend(ids))),
            None => woken.extend(self.waiting.iter().flat_map(|(_, _, ids)| ids)),
        }
        let is_sequel = sequel.is_some();
        woken.extend(self.retrying.iter().filter(|_| page.is_some()));
        woken.iter().for_each(|id| open.get_mut(id).into_iter().for_each(|(read, _)| self.release(read)));
        self.known = page.map(|Page { horizon, messages, next, .. }| match self.known.take().filter(|_| is_sequel) {
            Some(known) => Recent { horizon, end: next, ..known }.with(messages),
            None => Recent { horizon, since: horizon.end, end: horizon.end, messages: VecDeque::new(), bytes: 0 },
        });
        woken
    }
}

impl Recent {
    fn with(mut self, new: Vec<(u64, Message)>) -> Recent {
        while self.bytes > RECENT_BYTES_MAX
            && let Some((position, oldest)) = self.messages.pop_front()
        {
            (self.since, self.bytes) = (position + 1, self.bytes - oldest.as_bytes().len());
        }
        self.bytes += new.iter().map(|(_, message)| message.as_bytes().len()).sum::<usize>();
        self.messages.extend(new);
        self
    }
}
