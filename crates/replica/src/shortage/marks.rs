//! The filters by which a shard decides whether a message waits, is refused or passes a full queue
//! (decisions/memory.md#why-a-full-queue-holds-its-publishers). A mark is a prefix of the text in [`crate::notice::Notice::Refusing`], so guests and
//! snapshots treat all marks alike.

use std::collections::BTreeSet;
use std::ops::Bound;

use crate::queues::walk::QueueOwner;
use crate::sessions::Sessions;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// A full queue that never drops.
    Refuses,
    /// A full queue with `auto`.
    Full,
    /// A large backlog with `auto`, which must not grow during a shortage.
    Stalled,
    /// A stream or an acknowledging consumer, which a hold would starve.
    Taken,
}

impl Mark {
    /// No filter has U+0000 [MQTT-4.7.3-2]. The prefix of `Taken` sorts after those of the holds.
    pub(crate) fn prefix(self) -> &'static str {
        ["", "\0full ", "\0stalled ", "\0taken "][self as usize]
    }

    /// The text for a filter, or for the key of a shared group.
    pub(crate) fn on(self, filter: &str) -> String {
        [self.prefix(), filter].concat()
    }

    /// The inverse of `on`.
    pub fn split(text: &str) -> (Mark, &str) {
        let marked = |mark: Mark| Some((mark, text.strip_prefix(mark.prefix())?));
        [Mark::Full, Mark::Stalled, Mark::Taken].into_iter().find_map(marked).unwrap_or((Mark::Refuses, text))
    }
}

/// The marks that each replica sets by its own clock. They are no replicated state.
impl Sessions {
    pub(crate) fn set_mark(&mut self, text: &str, is_set: bool) {
        if self.refusing.contains_key(text) != is_set {
            self.adjust_full_queue_count(text, if is_set { 1 } else { -1 });
        }
    }

    pub(crate) fn remove_marks_except(&mut self, mark: Mark, kept: &BTreeSet<String>) {
        let later = self.refusing.range::<str, _>((Bound::Included(mark.prefix()), Bound::Unbounded));
        let own = later.map(|(text, _)| text).take_while(|text| text.starts_with(mark.prefix()));
        for text in Vec::from_iter(own.filter(|text| !kept.contains(&***text)).cloned()) {
            self.set_mark(&text, false);
        }
    }

    /// Call it before a queue begins to hold. A consumer must not be the reason for which its own queue drops.
    pub(crate) fn withdraw_as_taker(&mut self, owner: &QueueOwner) {
        let session = owner.slot().filter(|_| !self.refusing.is_empty()).and_then(|slot| self.table.pages.get(slot));
        for subscription in session.map(|it| it.subscriptions.clone()).unwrap_or_default() {
            self.set_mark(&Mark::Taken.on(&subscription.filter), false);
        }
    }
}
