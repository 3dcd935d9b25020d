//! Deduplication for a session that has moved or merged: the publications that it has received on another node.

use std::collections::VecDeque;

use foldhash::fast::FixedState;
use hashbrown::{HashMap, HashSet};
use model::collections::shrink::Shrink;
use model::routing::frame::PublicationId;
use model::timing::shard::{MERGED_MS, PAST_MS};
use mqtt::Now;

use crate::clients::mailbox::QueuedMessage;
use crate::routing::publication_marks::is_covered_by_marks;

/// Maximum number of publication ids that are remembered for one session, and for all sessions of a shard.
const RECEIPTS_MAX: usize = 10_000;
const RECEIPTS_OF_ALL_MAX: usize = 1 << 20;

/// Detects duplicates after a handoff. Publications that a session has received on another node may still be in transit to
/// this node, for another subscriber or over a slower link.
#[derive(Default)]
pub(crate) struct MigrationDedup {
    /// The delivery history of each session, by client slot.
    sessions: HashMap<u32, DeliveryHistory, FixedState>,
    /// The times at which delivery histories expire, each with its client slot.
    ends: VecDeque<(Now, u32)>,
    /// Total number of publication ids in all [`ReceivedIds`].
    receipts: usize,
    /// True while at least one node is unreachable.
    is_cut: bool,
}

/// Publications that one session has received on another node.
#[derive(Default)]
struct DeliveryHistory {
    /// The last publication id that the old node had seen from each shard when it handed off the session.
    marks: Vec<PublicationId>,
    /// Publications that reached the old node after it handed off the session, sorted.
    late: Vec<PublicationId>,
    receipts: Option<Box<ReceivedIds>>,
    /// QoS 2 messages that a peer may have delivered before it was lost.
    in_doubt: Vec<QueuedMessage>,
    forget_at: Option<Now>,
}

/// Ids of the QoS 1 and 2 publications that a session has received while an unreachable node may have another session of the
/// same client. When the two sessions are merged, a message that both have received is delivered once.
#[derive(Default)]
struct ReceivedIds {
    all: HashSet<PublicationId, FixedState>,
    /// The latest publication. It is no duplicate if it comes again, as several subscriptions of the session may match it.
    latest: PublicationId,
    /// True if the set has all publications since the node became unreachable. False if it has only the publications that
    /// the client's older session received.
    is_whole: bool,
}

impl MigrationDedup {
    /// Records the start of a handoff to this node, with the last publication ids that the old node has seen.
    pub(crate) fn begin_handoff(&mut self, slot: u32, marks: Vec<PublicationId>) {
        let past = self.sessions.entry(slot).or_default();
        (past.marks, past.late, past.forget_at) = (marks, Vec::new(), None);
    }

    /// Remembers all publications of a session from now on, as an unreachable node may have another session of the client.
    pub(crate) fn track_all_publications(&mut self, slot: u32) {
        self.track_publications(slot, []);
        if let Some(receipts) = self.sessions.get_mut(&slot).and_then(|past| past.receipts.as_mut()) {
            receipts.is_whole = true;
        }
    }

    /// Remembers that the session has received these publications, and those that it receives from now on.
    pub(crate) fn track_publications(&mut self, slot: u32, received: impl IntoIterator<Item = PublicationId>) {
        let past = self.sessions.entry(slot).or_default();
        past.forget_at = None;
        let receipts = past.receipts.get_or_insert_default();
        for publication in received {
            self.receipts += usize::from(receipts.add(publication, self.receipts));
        }
        receipts.latest = PublicationId::default();
    }

    /// Returns, sorted, the publications that the session has received since tracking began.
    pub(crate) fn received_publications(&self, slot: u32) -> Vec<PublicationId> {
        let receipts = self.sessions.get(&slot).and_then(|past| past.receipts.as_ref());
        let mut all: Vec<_> = receipts.into_iter().flat_map(|receipts| &receipts.all).copied().collect();
        all.sort_unstable();
        all
    }

    /// Whether the session has received the publication; `None`: unknown.
    pub(crate) fn has_received(&self, slot: u32, publication: PublicationId) -> Option<bool> {
        let receipts = self.sessions.get(&slot)?.receipts.as_ref()?;
        let is_there = receipts.all.contains(&publication);
        let has_capacity = receipts.all.len() < RECEIPTS_MAX && self.receipts < RECEIPTS_OF_ALL_MAX;
        let is_complete = receipts.is_whole && has_capacity;
        (is_there || (is_complete && publication != PublicationId::default())).then_some(is_there)
    }

    /// Keeps QoS 2 messages of the session until it is known whether the client has got them from another node.
    pub(crate) fn keep_in_doubt(&mut self, slot: u32, messages: Vec<QueuedMessage>) {
        if !messages.is_empty() {
            self.sessions.entry(slot).or_default().in_doubt.extend(messages);
        }
    }

    /// The QoS 2 messages that were stored by [`MigrationDedup::keep_in_doubt`].
    pub(crate) fn in_doubt_messages(&self, slot: u32) -> &[QueuedMessage] {
        self.sessions.get(&slot).map_or(&[], |past| &past.in_doubt)
    }

    /// Takes the messages of [`MigrationDedup::keep_in_doubt`].
    pub(crate) fn take_in_doubt(&mut self, slot: u32) -> Vec<QueuedMessage> {
        self.sessions.get_mut(&slot).map(|past| std::mem::take(&mut past.in_doubt)).unwrap_or_default()
    }

    /// Records that all nodes are reachable again. The received ids are kept until duplicate sessions have had time to
    /// merge.
    pub(crate) fn on_split_healed(&mut self, now: Now) {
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

    /// Records that a node is unreachable. The received ids are kept until that node is back.
    pub(crate) fn on_split_started(&mut self) {
        self.is_cut = true;
        self.sessions.values_mut().filter(|past| past.receipts.is_some()).for_each(|past| past.forget_at = None);
    }

    /// Records that a handoff is complete. `late` are the last publications that reached the old node, sorted.
    pub(crate) fn finish_handoff(&mut self, slot: u32, late: Vec<PublicationId>, now: Now) {
        debug_assert!(late.is_sorted(), "the late publications are sorted");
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

    /// Drops the delivery history of a client that has left its slot.
    pub(crate) fn forget(&mut self, slot: u32) {
        if !self.sessions.is_empty() {
            self.remove(slot);
        }
    }

    /// Drops the delivery history of the sessions that can no longer get a duplicate.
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
    pub(crate) fn has_history(&self, slot: u32) -> bool {
        !self.sessions.is_empty() && self.sessions.contains_key(&slot)
    }

    /// True if the publication, which arrives now with this QoS, is not a duplicate for the session.
    #[inline]
    pub(crate) fn is_new(&mut self, slot: u32, publication: PublicationId, qos: u8) -> bool {
        self.sessions.is_empty() || self.record_if_new(slot, publication, qos)
    }

    fn record_if_new(&mut self, slot: u32, publication: PublicationId, qos: u8) -> bool {
        let Some(past) = self.sessions.get_mut(&slot) else { return true };
        if is_covered_by_marks(&past.marks, publication) || past.late.binary_search(&publication).is_ok() {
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

    /// Frees the memory that is left over from a peak.
    pub(crate) fn shrink(&mut self) {
        self.sessions.shrink();
        self.ends.shrink();
    }
}

impl ReceivedIds {
    /// Adds a publication id unless a limit is reached. `of_all` is the number of ids that all sessions have stored.
    fn add(&mut self, publication: PublicationId, of_all: usize) -> bool {
        self.all.len() < RECEIPTS_MAX
            && of_all < RECEIPTS_OF_ALL_MAX
            && publication != PublicationId::default()
            && self.all.insert(publication)
    }
}
