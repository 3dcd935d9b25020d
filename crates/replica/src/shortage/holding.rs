//! Watches the queues with `auto` that hold their publishers back (decisions/memory.md#why-a-full-queue-holds-its-publishers). Each replica tells its
//! shards who else takes these messages. The leader lets a queue give way whose consumer has acknowledged nothing for an hour.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use consensus::{NodeKey, Now, Shortage};
use model::Options;
use model::routing::routes::split_shared_filter;
use model::timing::replica::{ACTIVE_MS, GIVE_WAY_MS};
use streams::declaration::Kind;

use crate::queues::walk::QueueOwner;
use crate::request::Extension;
use crate::sessions::Sessions;
use crate::shortage::marks::Mark;

/// Number of comparisons of two filters after which a step of the search ends. A session counts as `SESSION_TESTS` more.
const STEP_TESTS: usize = 1 << 17;
const SESSION_TESTS: usize = 16;

#[derive(Default)]
pub(crate) struct HoldWatch {
    /// The filters that hold publishers back in any session group of this node.
    pub held: Arc<[Arc<str>]>,
    stalled: BTreeSet<QueueOwner>,
    /// The next attached session of the search, and the marks that it has found so far.
    next: Option<(NodeKey, u32)>,
    found: BTreeSet<String>,
    /// The time at which each consumer was last seen to acknowledge, by slot.
    acknowledged_at: BTreeMap<u32, u64>,
}

impl HoldWatch {
    /// Sets the large backlogs that a round of the shortage has found.
    pub fn set_stalled(&mut self, sessions: &mut Sessions, mut stalled: BTreeSet<QueueOwner>) {
        if stalled.is_empty() && self.stalled.is_empty() {
            return;
        }
        stalled.retain(|owner| sessions.queue_of(owner).is_some());
        stalled.difference(&self.stalled).for_each(|owner| sessions.withdraw_as_taker(owner));
        let filters = stalled.iter().flat_map(|owner| sessions.filters_of(owner));
        let marks = BTreeSet::from_iter(filters.map(|filter| Mark::Stalled.on(&filter)));
        marks.iter().for_each(|text| sessions.set_mark(text, true));
        sessions.remove_marks_except(Mark::Stalled, &marks);
        self.stalled = stalled;
    }

    /// Appends the requests that let queues give way. `shortage` is the one during which the large backlogs hold their publishers.
    pub fn end_long_holds(&self, sessions: &mut Sessions, shortage: Option<Shortage>, now: Now, out: &mut Vec<u8>) {
        let earlier = std::mem::take(&mut sessions.held_since);
        let full = sessions.crowded.iter().filter(|(_, mark)| **mark == Some(Mark::Full)).map(|(owner, _)| owner);
        let holding = full.chain(self.stalled.iter().filter(|_| shortage.is_some()));
        sessions.held_since = holding.map(|it| (it.clone(), earlier.get(it).copied().unwrap_or(now.at))).collect();
        for (owner, _) in sessions.held_since.iter().filter(|(_, since)| now.at >= **since + GIVE_WAY_MS) {
            if let Some((name, _)) = sessions.queue_of(owner) {
                Extension::GiveWay { name, is_group: owner.slot().is_none() }.encode_into(out);
            }
        }
    }

    /// Goes on with the search for the streams and consumers that take held messages.
    pub fn find_takers(&mut self, sessions: &mut Sessions, now: Now) {
        let (mut filters, mut tests) = (Vec::<Arc<str>>::new(), 0);
        let first = self.next.take().map_or(Bound::Unbounded, Bound::Included);
        for &(node, slot) in sessions.attached.range((first, Bound::Unbounded)).take_while(|_| !self.held.is_empty()) {
            if tests >= STEP_TESTS {
                self.next = Some((node, slot));
                break;
            }
            let (session, owner) = (&sessions.table[slot], QueueOwner::Session(slot));
            let queue = session.queue();
            if queue.pace.recent_count(sessions.at.time) > 0 {
                self.acknowledged_at.insert(slot, now.at);
            }
            let acknowledges = queue.len() == 0 || self.acknowledged_at.contains_key(&slot);
            if acknowledges && !sessions.crowded.contains_key(&owner) && !self.stalled.contains(&owner) {
                let acknowledged = session.subscriptions.iter().filter(|it| Options::unpack(it.options).qos > 0);
                filters.extend(acknowledged.map(|it| it.filter.clone()));
            }
            tests += SESSION_TESTS + session.subscriptions.len() * self.held.len();
        }
        let streams =
            sessions.declared.by_slot.values().map(|it| &it.declaration).filter(|it| it.kind() != Kind::Queue);
        filters.extend(streams.take_while(|_| !self.held.is_empty()).map(|it| it.filter.as_str().into()));
        for filter in filters.iter().filter(|filter| self.held.iter().any(|held| may_overlap(held, plain(filter)))) {
            let text = Mark::Taken.on(filter);
            sessions.set_mark(&text, true);
            self.found.insert(text);
        }
        if self.next.is_none() {
            sessions.remove_marks_except(Mark::Taken, &std::mem::take(&mut self.found));
            self.acknowledged_at.retain(|_, at| now.at < *at + ACTIVE_MS);
        }
    }
}

/// The filter of a subscription, without the name of its shared group.
pub(crate) fn plain(key: &str) -> &str {
    split_shared_filter(key).map_or(key, |(_, filter)| filter)
}

/// False if no topic matches both filters.
fn may_overlap(one: &str, other: &str) -> bool {
    let mut levels = one.split('/').zip(other.split('/')).take_while(|(a, b)| *a != "#" && *b != "#");
    levels.all(|(a, b)| a == b || a == "+" || b == "+")
}
