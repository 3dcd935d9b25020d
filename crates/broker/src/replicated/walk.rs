//! A walk through all queues as they were at one moment, a few items at a time.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use super::item::Item;
use super::queue::Queue;
use super::session::Session;
use super::sessions::Sessions;
use super::table::Pages;

/// The work queues of shared groups by their keys. None is empty.
pub(super) type WorkQueues = BTreeMap<Arc<str>, Queue>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Owner {
    Session(u32),
    Group(Arc<str>),
}

impl Owner {
    /// The first one without a `last` one.
    pub fn after(last: Option<&Owner>, pages: &Pages, groups: &WorkQueues) -> Option<Owner> {
        let (first, key) = match last {
            None => (0, Bound::Unbounded),
            Some(Owner::Session(slot)) => (slot + 1, Bound::Unbounded),
            Some(Owner::Group(key)) => (pages.end(), Bound::Excluded(&**key)),
        };
        let group = || {
            groups.range::<str, _>((key, Bound::Unbounded)).next().map(|(key, _)| Owner::Group(key.clone()))
        };
        (first..pages.end()).find(|slot| pages.get(*slot).is_some()).map(Owner::Session).or_else(group)
    }

    pub fn slot(&self) -> Option<u32> {
        if let Owner::Session(slot) = self { Some(*slot) } else { None }
    }

    /// Its client id or key, and its queue.
    pub fn find<'a>(&'a self, pages: &'a Pages, groups: &'a WorkQueues) -> Option<(&'a str, Cow<'a, Queue>)> {
        match self {
            Owner::Session(slot) => pages.get(*slot).map(|session| (&*session.id, session.queue())),
            Owner::Group(key) => Some((key, Cow::Borrowed(groups.get(key)?))),
        }
    }
}

pub(super) struct Walk {
    pub pages: Pages,
    pub groups: WorkQueues,
    owner: Option<Owner>,
    /// The number of its items that are done, unless all are.
    done: Option<usize>,
}

pub(super) struct Step<'a> {
    pub owner: &'a Owner,
    pub session: Option<&'a Session>,
    /// No earlier step has had this owner.
    pub is_first: bool,
    pub queue: Cow<'a, Queue>,
    skipped: usize,
    done: &'a mut Option<usize>,
}

impl Walk {
    pub fn new(sessions: &Sessions) -> Walk {
        Walk {
            pages: sessions.table.pages.clone(),
            groups: sessions.work_queues.clone(),
            owner: None,
            done: None,
        }
    }

    pub fn step(&mut self) -> Option<Step<'_>> {
        let skipped = self.done.take();
        if skipped.is_none() {
            let next = Owner::after(self.owner.as_ref(), &self.pages, &self.groups)?;
            if let (Some(Owner::Session(last)), Owner::Session(next)) = (&self.owner, &next) {
                self.pages.release(*last, *next);
            }
            self.owner = Some(next);
        }
        let owner = self.owner.as_ref()?;
        let ((_, queue), session) =
            (owner.find(&self.pages, &self.groups)?, owner.slot().and_then(|slot| self.pages.get(slot)));
        Some(Step {
            owner,
            session,
            is_first: skipped.is_none(),
            queue,
            skipped: skipped.unwrap_or(0),
            done: &mut self.done,
        })
    }
}

impl Step<'_> {
    /// Gives `take` items until it returns false. The next step has the rest.
    pub fn take_items(&mut self, mut take: impl FnMut(Item) -> bool) {
        *self.done =
            self.queue.iter(self.skipped).position(|item| !take(item)).map(|last| self.skipped + last + 1);
    }
}
