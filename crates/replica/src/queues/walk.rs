//! Iterates over a snapshot of all queues, a few items at a time.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use crate::queues::item::QueueItem;
use crate::queues::queue::Queue;
use crate::session::Session;
use crate::sessions::Sessions;
use crate::table::SessionPages;

/// The work queues of shared groups by their keys. No queue is empty.
pub(crate) type WorkQueues = BTreeMap<Arc<str>, Queue>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum QueueOwner {
    Session(u32),
    Group(Arc<str>),
}

impl QueueOwner {
    /// Returns the queue owner that follows `last`, or the first owner if `last` is `None`.
    pub fn next_after(last: Option<&QueueOwner>, pages: &SessionPages, groups: &WorkQueues) -> Option<QueueOwner> {
        let (first, key) = match last {
            None => (0, Bound::Unbounded),
            Some(QueueOwner::Session(slot)) => (slot + 1, Bound::Unbounded),
            Some(QueueOwner::Group(key)) => (pages.slot_end(), Bound::Excluded(&**key)),
        };
        let group =
            || groups.range::<str, _>((key, Bound::Unbounded)).next().map(|(key, _)| QueueOwner::Group(key.clone()));
        (first..pages.slot_end()).find(|slot| pages.get(*slot).is_some()).map(QueueOwner::Session).or_else(group)
    }

    pub fn slot(&self) -> Option<u32> {
        if let QueueOwner::Session(slot) = self { Some(*slot) } else { None }
    }

    /// Returns the tenant of the owner with this client id or group key. It is empty outside the tenants.
    pub fn tenant<'a>(&self, name: &'a str) -> &'a str {
        let name = streams::declaration::split_id(name).map_or(name, |(_, name)| name);
        let qualified = if self.slot().is_some() { Some(name) } else { mqtt::tenant::reserved_target(name) };
        qualified.and_then(mqtt::tenant::of).unwrap_or_default()
    }

    /// Returns the owner's client id or group key, and its queue.
    pub fn name_and_queue<'a>(
        &'a self,
        pages: &'a SessionPages,
        groups: &'a WorkQueues,
    ) -> Option<(&'a str, Cow<'a, Queue>)> {
        match self {
            QueueOwner::Session(slot) => pages.get(*slot).map(|session| (&*session.id, session.queue())),
            QueueOwner::Group(key) => Some((key, Cow::Borrowed(groups.get(key)?))),
        }
    }
}

pub(crate) struct QueueWalk {
    pub pages: SessionPages,
    pub groups: WorkQueues,
    owner: Option<QueueOwner>,
    /// The number of items of the current queue that were visited; `None` once all were visited.
    done: Option<usize>,
}

pub(crate) struct QueueWalkStep<'a> {
    pub owner: &'a QueueOwner,
    pub session: Option<&'a Session>,
    /// True if this is the first step for this queue.
    pub is_first: bool,
    pub queue: Cow<'a, Queue>,
    skipped: usize,
    done: &'a mut Option<usize>,
}

impl QueueWalk {
    pub fn new(sessions: &Sessions) -> QueueWalk {
        QueueWalk::over(sessions.table.pages.clone(), sessions.work_queues.clone())
    }

    pub fn over(pages: SessionPages, groups: WorkQueues) -> QueueWalk {
        QueueWalk { pages, groups, owner: None, done: None }
    }

    pub fn step(&mut self) -> Option<QueueWalkStep<'_>> {
        let skipped = self.done.take();
        if skipped.is_none() {
            let next = QueueOwner::next_after(self.owner.as_ref(), &self.pages, &self.groups)?;
            if let (Some(QueueOwner::Session(last)), QueueOwner::Session(next)) = (&self.owner, &next) {
                self.pages.release_page_if_passed(*last, *next);
            }
            self.owner = Some(next);
        }
        let owner = self.owner.as_ref()?;
        let ((_, queue), session) =
            (owner.name_and_queue(&self.pages, &self.groups)?, owner.slot().and_then(|slot| self.pages.get(slot)));
        Some(QueueWalkStep {
            owner,
            session,
            is_first: skipped.is_none(),
            queue,
            skipped: skipped.unwrap_or(0),
            done: &mut self.done,
        })
    }
}

impl QueueWalkStep<'_> {
    /// Passes items to `take` until it returns false. The next step continues with the remaining items.
    pub fn take_items(&mut self, mut take: impl FnMut(QueueItem) -> bool) {
        *self.done = self.queue.iter(self.skipped).position(|item| !take(item)).map(|last| self.skipped + last + 1);
    }
}
