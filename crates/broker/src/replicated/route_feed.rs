//! Brings the routes to the Raft log into the node's `Interest`, some at a time. While they are incomplete, all acknowledged messages go
//! to the Raft log: the node must not acknowledge one because it does not know its subscriber.

use std::sync::Arc;

use super::filters::Route;
use super::sessions::Sessions;
use crate::routes::{Change, Destination};

/// Routes that are handed over at a time. The control thread takes some milliseconds for them.
const STEP: usize = 8_192;

#[derive(Default)]
pub(super) struct RouteFeed {
    /// Changes are in flight. When the shards see them, this entry is in force.
    under_way: Option<u64>,
    /// All shards route by the subscriptions up to this entry.
    pub in_force: u64,
    /// `None` before the first changes.
    takes_all: Option<bool>,
    /// Some changes have arrived.
    pub has_begun: bool,
}

/// The state of the replica that the routes are taken from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    /// It is applying a long log.
    Busy,
    /// It may lack subscriptions.
    Behind,
    Current,
}

/// The change by which all acknowledged messages go to the Raft log.
pub(super) fn take_all() -> Change {
    Change::Add { destination: Destination::LOG_UNKNOWN, filter: "#".into() }
}

impl RouteFeed {
    /// The next changes, which have to become visible together. None are made before the last ones have [`RouteFeed::arrived`].
    /// The sessions have all subscriptions up to the entry `subscribed_in`.
    pub fn next(&mut self, sessions: &mut Sessions, subscribed_in: u64, source: Source) -> Vec<Change> {
        let mut changes = Vec::new();
        if self.under_way.is_some() {
            return changes;
        }
        let is_anew = sessions.filters.changes.is_none();
        if is_anew && source != Source::Busy {
            changes.extend(
                [Destination::LOG, Destination::LOG_ACKNOWLEDGED]
                    .map(|destination| Change::Forget { destination }),
            );
            sessions.filters.announce_all();
        }
        let is_complete = sessions.filters.changes.as_mut().is_some_and(|routes| {
            routes.drain(..routes.len().min(STEP)).for_each(|route| translate(route, &mut changes));
            if routes.is_empty() {
                routes.shrink_to(STEP);
            }
            routes.is_empty()
        });
        let takes_all =
            source != Source::Current || (!is_complete && (is_anew || self.takes_all == Some(true)));
        if self.takes_all.replace(takes_all) != Some(takes_all) {
            let only_known = Change::Remove { destination: Destination::LOG_UNKNOWN, filter: "#".into() };
            changes.push(if takes_all { take_all() } else { only_known });
        }
        let entry = if is_complete { subscribed_in } else { self.in_force };
        if changes.is_empty() {
            self.in_force = entry;
        } else {
            self.under_way = Some(entry);
        }
        changes
    }

    pub fn arrived(&mut self) {
        if let Some(entry) = self.under_way.take() {
            (self.in_force, self.has_begun) = (entry, true);
        }
    }
}

fn translate(route: Route, into: &mut Vec<Change>) {
    match route {
        Route::Plain { filter, was, is } => {
            into.extend(was.map(|destination| Change::Remove { destination, filter: Arc::clone(&filter) }));
            into.extend(is.map(|destination| Change::Add { destination, filter }));
        }
        Route::Shared { key, count } => {
            into.push(Change::Members { destination: Destination::LOG, key, count })
        }
    }
}
