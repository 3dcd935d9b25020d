//! Marks tell how far the publications of each shard of the cluster have come to this one. The publications of one shard
//! arrive in order. When a session moves, its new node therefore knows which of them the old node has had already.

use std::collections::VecDeque;

use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use mqtt::Now;

use crate::frame::Publication;
use crate::mailbox::QueuedMessage;
use crate::shrink::Shrink;

/// Publications of one shard are numbered from a random start. Numbers further apart than this are of two shards.
const APART: u64 = 1 << 40;
/// Seconds after which nothing of a silent shard is in flight any more.
const SILENT_SECS: u64 = 60;
/// Milliseconds for which a slower link may still bring a message that a session has received on its old node.
const PAST_MS: u64 = 10_000;
/// Milliseconds after the end of a network split in which two sessions of one client have found one another.
const MERGED_MS: u64 = 60_000;
/// Publications that are remembered for one session, and for all sessions of a shard.
const RECEIPTS_MAX: usize = 10_000;
const RECEIPTS_OF_ALL_MAX: usize = 1 << 20;

/// The last publication of this shard, and of each other shard as far as it has come here.
pub(crate) struct PublicationMarks {
    own: u64,
    marks: Vec<Mark>,
    /// The mark that was changed last: publications come in runs.
    latest: usize,
}

struct Mark {
    last: u64,
    /// Seconds since 1970.
    at: u64,
}

impl PublicationMarks {
    /// `start` is random, so that the numbers of two shards do not meet.
    pub(crate) fn new(start: u64) -> PublicationMarks {
        PublicationMarks { own: start, marks: Vec::new(), latest: 0 }
    }

    /// Numbers a publication of this shard.
    #[inline]
    pub(crate) fn next(&mut self) -> Publication {
        self.own = self.own.wrapping_add(1);
        Publication(self.own)
    }

    /// Numbers `count` publications of this shard; returns the first.
    pub(crate) fn next_run(&mut self, count: u64) -> Publication {
        let first = self.next();
        self.own = self.own.wrapping_add(count - 1);
        first
    }

    /// The last publication of this shard.
    pub(crate) fn last(&self) -> Publication {
        Publication(self.own)
    }

    /// A publication of another shard has come; `at` in seconds since 1970.
    pub(crate) fn note(&mut self, publication: Publication, at: u64) {
        let is_of = |mark: &Mark| publication.0.wrapping_sub(mark.last) < APART;
        if !self.marks.get(self.latest).is_some_and(is_of) {
            self.latest = self.marks.iter().position(is_of).unwrap_or_else(|| {
                self.marks.retain(|mark| at.saturating_sub(mark.at) < SILENT_SECS);
                self.marks.push(Mark { last: publication.0, at });
                self.marks.len() - 1
            });
        }
        self.marks[self.latest] = Mark { last: publication.0, at };
    }

    /// The last publications of all shards from which something may still be in flight, and of this one.
    pub(crate) fn all(&self, now: u64) -> Vec<Publication> {
        let recent = self.marks.iter().filter(|mark| now.saturating_sub(mark.at) < SILENT_SECS);
        recent.map(|mark| Publication(mark.last)).chain([self.last()]).collect()
    }
}

/// Publications that sessions have received on another node. The same ones may be in transit to this node, by the link
/// of another subscriber or by a slower one.
#[derive(Default)]
pub(crate) struct MigrationDedup {
    /// By slot.
    sessions: HashMap<u32, Past, FixedState>,
    /// When the past of which slot is forgotten.
    ends: VecDeque<(Now, u32)>,
    /// Publications in all [`Receipts`].
    receipts: usize,
    /// Some node is out of reach.
    is_cut: bool,
}

/// Publications that one session has received on another node.
#[derive(Default)]
struct Past {
    /// The marks of the old node when it gave the session away.
    marks: Vec<Publication>,
    /// Publications that came to the old node since, sorted.
    late: Vec<Publication>,
    receipts: Option<Box<Receipts>>,
    /// QoS 2 messages that a peer may have delivered before it was lost.
    in_doubt: Vec<QueuedMessage>,
    forget_at: Option<Now>,
}

/// Acknowledged publications that a session has received while a node out of reach may have another session of its client.
/// When the two are merged, a message that both have received is delivered once.
#[derive(Default)]
struct Receipts {
    all: HashSet<Publication, FixedState>,
    /// The last one: several subscriptions of the session may match it.
    latest: Publication,
    /// Complete since the node went out of reach, not only for the older session.
    is_whole: bool,
}

impl MigrationDedup {
    /// A session begins to arrive, with the marks of its old node.
    pub(crate) fn begin(&mut self, slot: u32, marks: Vec<Publication>) {
        let past = self.sessions.entry(slot).or_default();
        (past.marks, past.late, past.forget_at) = (marks, Vec::new(), None);
    }

    /// Remembers all publications of a session from now on: a node out of reach may have another session of the client.
    pub(crate) fn remember_all(&mut self, slot: u32) {
        self.remember(slot, []);
        if let Some(receipts) = self.sessions.get_mut(&slot).and_then(|past| past.receipts.as_mut()) {
            receipts.is_whole = true;
        }
    }

    /// Remembers that the session has received these publications, and those that it receives from now on.
    pub(crate) fn remember(&mut self, slot: u32, received: impl IntoIterator<Item = Publication>) {
        let past = self.sessions.entry(slot).or_default();
        past.forget_at = None;
        let receipts = past.receipts.get_or_insert_default();
        for publication in received {
            self.receipts += usize::from(receipts.add(publication, self.receipts));
        }
        receipts.latest = Publication::default();
    }

    /// Publications that the session has received since [`MigrationDedup::remember`], sorted.
    pub(crate) fn received(&self, slot: u32) -> Vec<Publication> {
        let receipts = self.sessions.get(&slot).and_then(|past| past.receipts.as_ref());
        let mut all: Vec<_> = receipts.into_iter().flat_map(|receipts| &receipts.all).copied().collect();
        all.sort_unstable();
        all
    }

    /// Whether the session has received the publication; `None`: unknown.
    pub(crate) fn has_received(&self, slot: u32, publication: Publication) -> Option<bool> {
        let receipts = self.sessions.get(&slot)?.receipts.as_ref()?;
        let is_there = receipts.all.contains(&publication);
        let has_capacity = receipts.all.len() < RECEIPTS_MAX && self.receipts < RECEIPTS_OF_ALL_MAX;
        let is_complete = receipts.is_whole && has_capacity;
        (is_there || (is_complete && publication != Publication::default())).then_some(is_there)
    }

    /// Keeps QoS 2 messages of the session until it is known whether the client has got them from another node.
    pub(crate) fn keep_in_doubt(&mut self, slot: u32, messages: Vec<QueuedMessage>) {
        if !messages.is_empty() {
            self.sessions.entry(slot).or_default().in_doubt.extend(messages);
        }
    }

    /// The messages of [`MigrationDedup::keep_in_doubt`].
    pub(crate) fn in_doubt(&self, slot: u32) -> &[QueuedMessage] {
        self.sessions.get(&slot).map_or(&[], |past| &past.in_doubt)
    }

    /// Takes the messages of [`MigrationDedup::keep_in_doubt`].
    pub(crate) fn take_in_doubt(&mut self, slot: u32) -> Vec<QueuedMessage> {
        self.sessions.get_mut(&slot).map(|past| std::mem::take(&mut past.in_doubt)).unwrap_or_default()
    }

    /// No node is out of reach any more: receipts are kept until the last two sessions of one client are merged.
    pub(crate) fn cut_is_over(&mut self, now: Now) {
        if !std::mem::take(&mut self.is_cut) {
            return;
        }
        let forget_at = now.plus(MERGED_MS);
        let mut slots: Vec<u32> = Vec::new();
        for (slot, past) in self.sessions.iter_mut().filter(|(_, past)| past.receipts.is_some()) {
            past.forget_at = Some(forget_at);
            slots.push(*slot);
        }
        slots.sort_unstable();
        self.ends.extend(slots.into_iter().map(|slot| (forget_at, slot)));
    }

    /// A node is out of reach: receipts are kept until it is back.
    pub(crate) fn cut_begins(&mut self) {
        self.is_cut = true;
        self.sessions
            .values_mut()
            .filter(|past| past.receipts.is_some())
            .for_each(|past| past.forget_at = None);
    }

    /// The session is complete; `late` are the last publications of its old node, sorted.
    pub(crate) fn end(&mut self, slot: u32, late: Vec<Publication>, now: Now) {
        if let Some(past) = self.sessions.get_mut(&slot) {
            past.late = late;
            if past.receipts.is_none() || !self.is_cut {
                let forget_at = now.plus(PAST_MS);
                past.forget_at = Some(forget_at);
                let at = self.ends.partition_point(|(at, _)| *at <= forget_at);
                self.ends.insert(at, (forget_at, slot));
            }
        }
    }

    /// The client has left the slot.
    pub(crate) fn forget(&mut self, slot: u32) {
        if !self.sessions.is_empty() {
            self.remove(slot);
        }
    }

    /// Forgets the past of sessions to which nothing can come a second time any more.
    pub(crate) fn expire(&mut self, now: Now) {
        while let Some((at, slot)) = self.ends.pop_front_if(|(at, _)| *at <= now) {
            // Another session may have the slot by now.
            if self.sessions.get(&slot).is_some_and(|past| past.forget_at == Some(at)) {
                self.remove(slot);
            }
        }
    }

    fn remove(&mut self, slot: u32) {
        let receipts = self.sessions.remove(&slot).and_then(|past| past.receipts);
        self.receipts -= receipts.map_or(0, |receipts| receipts.all.len());
    }

    /// Whether publications are remembered for the session.
    #[inline]
    pub(crate) fn knows(&self, slot: u32) -> bool {
        !self.sessions.is_empty() && self.sessions.contains_key(&slot)
    }

    /// Whether a publication is new to the session, to which it comes now with that QoS.
    #[inline]
    pub(crate) fn is_new(&mut self, slot: u32, publication: Publication, qos: u8) -> bool {
        self.sessions.is_empty() || self.note(slot, publication, qos)
    }

    fn note(&mut self, slot: u32, publication: Publication, qos: u8) -> bool {
        let Some(past) = self.sessions.get_mut(&slot) else { return true };
        if is_before(&past.marks, publication) || past.late.binary_search(&publication).is_ok() {
            return false;
        }
        let Some(receipts) = past.receipts.as_mut().filter(|_| qos > 0) else { return true };
        if receipts.all.contains(&publication) {
            return receipts.latest == publication;
        }
        receipts.latest = publication;
        self.receipts += usize::from(receipts.add(publication, self.receipts));
        true
    }

    /// Gives up the capacity of a peak.
    pub(crate) fn shrink(&mut self) {
        self.sessions.shrink();
        self.ends.shrink();
    }
}

impl Receipts {
    /// Adds a publication where there is capacity. `of_all`: the receipts of all sessions.
    fn add(&mut self, publication: Publication, of_all: usize) -> bool {
        self.all.len() < RECEIPTS_MAX
            && of_all < RECEIPTS_OF_ALL_MAX
            && publication != Publication::default()
            && self.all.insert(publication)
    }
}

/// Whether a publication is one of the marks, or came before the mark of its shard.
fn is_before(marks: &[Publication], publication: Publication) -> bool {
    marks.iter().any(|last| last.0.wrapping_sub(publication.0) < APART)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_covers_the_earlier_publications_of_its_shard_and_no_others() {
        let (mut known, near_the_end) = (PublicationMarks::new(3 << 50), u64::MAX - 1);
        for n in 0..5 {
            known.note(Publication(1 << 50 | n), 100);
            known.note(Publication(near_the_end.wrapping_add(n)), 100);
        }
        assert_eq!((known.next(), known.next_run(3)), (Publication(3 << 50 | 1), Publication(3 << 50 | 2)));
        let marks = known.all(101);
        assert_eq!(marks, [1 << 50 | 4, 2, 3 << 50 | 4].map(Publication));
        for (publication, expected) in [
            (1 << 50 | 4, true),
            (1 << 50 | 5, false),
            (near_the_end, true),
            (3, false),
            (3 << 50 | 4, true),
            (7 << 50, false),
        ] {
            assert_eq!(is_before(&marks, Publication(publication)), expected, "{publication}");
        }
        assert_eq!(known.all(160), [known.last()], "nothing of a silent shard is under way any more");
        known.note(Publication(7 << 50), 160);
        assert_eq!(known.marks.len(), 1);
    }
}
