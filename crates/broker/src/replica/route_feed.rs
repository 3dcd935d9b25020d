//! Adds the routes to the Raft log to the node's `Interest`, in batches. While the routes are incomplete, all QoS 1 and 2
//! messages go to the Raft log: the node must not acknowledge and lose a message only because it does not know the
//! subscriber yet.

use std::sync::Arc;

use super::filters::RouteChange;
use super::sessions::Sessions;
use crate::routing::routes::{Change, Destination};

/// Maximum number of routes in one batch. The control thread takes some milliseconds to apply them.
const STEP: usize = 8_192;

#[derive(Default)]
pub(super) struct RouteFeed {
    /// Set while route changes are in flight: the Raft log index that is in force once the shards see them.
    under_way: Option<u64>,
    /// All shards have the routes of the subscriptions up to this Raft log index.
    pub in_force: u64,
    /// True while the catch-all route sends all QoS 1 and 2 messages to the Raft log; `None` before the first changes.
    takes_all: Option<bool>,
    /// True once the first route changes have reached the shards.
    pub has_begun: bool,
}

/// The state of the replica that the routes are taken from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum RouteSourceState {
    /// The replica is applying a long Raft log.
    Busy,
    /// The replica may lack subscriptions.
    Behind,
    Current,
}

/// The route change that sends all QoS 1 and 2 messages to the Raft log.
pub(super) fn catch_all_route() -> Change {
    Change::Add { destination: Destination::LOG_UNKNOWN, filter: "#".into() }
}

impl RouteFeed {
    /// Returns the next route changes, which must become visible together; none until [`RouteFeed::mark_visible`] confirms
    /// the last ones. The sessions have all subscriptions up to the Raft log entry `subscribed_in`.
    pub fn next_changes(
        &mut self,
        sessions: &mut Sessions,
        subscribed_in: u64,
        source: RouteSourceState,
    ) -> Vec<Change> {
        let mut changes = Vec::new();
        if self.under_way.is_some() {
            return changes;
        }
        let is_anew = sessions.filters.changes.is_none();
        if is_anew && source != RouteSourceState::Busy {
            changes.extend(
                [Destination::LOG, Destination::LOG_ACKNOWLEDGED].map(|destination| Change::Forget { destination }),
            );
            sessions.filters.announce_all();
        }
        let is_complete = sessions.filters.changes.as_mut().is_some_and(|routes| {
            routes.drain(..routes.len().min(STEP)).for_each(|route| push_interest_changes(route, &mut changes));
            if routes.is_empty() {
                routes.shrink_to(STEP);
            }
            routes.is_empty()
        });
        let takes_all =
            source != RouteSourceState::Current || (!is_complete && (is_anew || self.takes_all == Some(true)));
        if self.takes_all.replace(takes_all) != Some(takes_all) {
            let only_known = Change::Remove { destination: Destination::LOG_UNKNOWN, filter: "#".into() };
            changes.push(if takes_all { catch_all_route() } else { only_known });
        }
        let entry = if is_complete { subscribed_in } else { self.in_force };
        if changes.is_empty() {
            self.in_force = entry;
        } else {
            self.under_way = Some(entry);
        }
        changes
    }

    pub fn mark_visible(&mut self) {
        if let Some(entry) = self.under_way.take() {
            (self.in_force, self.has_begun) = (entry, true);
        }
    }
}

fn push_interest_changes(route: RouteChange, into: &mut Vec<Change>) {
    match route {
        RouteChange::Plain { filter, was, is } => {
            into.extend(was.map(|destination| Change::Remove { destination, filter: Arc::clone(&filter) }));
            into.extend(is.map(|destination| Change::Add { destination, filter }));
        }
        RouteChange::Shared { key, count } => into.push(Change::Members { destination: Destination::LOG, key, count }),
    }
}
