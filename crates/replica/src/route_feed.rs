//! Adds the routes to the Raft log to the node's `Interest`, in batches. While the routes are incomplete, all QoS 1 and 2
//! messages go to the Raft log: the node must not acknowledge and lose a message only because it does not know the
//! subscriber yet.

use std::collections::VecDeque;
use std::sync::Arc;

use consensus::CommitOutlook;
use model::routing::routes::{Change, RouteKnowledge};
use model::{Destination, SessionGroup};

use crate::filters::{Demand, RouteChange};

/// Maximum number of routes in one batch. The control thread takes some milliseconds to apply them.
const STEP: usize = 8_192;

#[derive(Default)]
pub(crate) struct RouteFeed {
    group: SessionGroup,
    /// Set while route changes are in flight: the Raft log index that is in force once the shards see them, and whether
    /// the routes are complete then.
    under_way: Option<(u64, bool)>,
    /// All shards have the routes of the subscriptions up to this Raft log index.
    pub in_force: u64,
    /// The knowledge in the last changes; `None` before the first ones.
    knowledge: Option<RouteKnowledge>,
    reaches_quorum: Option<bool>,
    /// True once the first route changes have reached the shards.
    pub has_begun: bool,
    /// True once the shards have had all routes.
    pub was_complete: bool,
    /// The value last sent to the shards in [`crate::notice::Notice::Knowledge`].
    pub told: RouteKnowledge,
}

/// The route changes that remove all routes of a group.
pub(crate) fn forget_routes(group: SessionGroup) -> Vec<Change> {
    vec![
        Change::Forget { destination: Destination::log(group) },
        Change::Forget { destination: Destination::log_acknowledged(group) },
        Change::Knowledge(group, RouteKnowledge::Current),
        Change::Quorum { group, is_reachable: true },
    ]
}

impl RouteFeed {
    pub fn new(group: SessionGroup) -> RouteFeed {
        RouteFeed { group, ..RouteFeed::default() }
    }

    /// True once [`RouteFeed::mark_visible`] has confirmed the last changes.
    pub fn is_idle(&self) -> bool {
        self.under_way.is_none()
    }

    pub fn is_current(&self) -> bool {
        self.knowledge == Some(RouteKnowledge::Current)
    }

    /// Returns a change of the knowledge once, when the shards see its routes.
    pub fn take_visible_knowledge(&mut self) -> Option<RouteKnowledge> {
        self.knowledge.filter(|new| self.under_way.is_none() && std::mem::replace(&mut self.told, *new) != *new)
    }

    /// Returns the next route changes, which must become visible together. `routes` is `None` if the source has none yet,
    /// and replaces all earlier routes if `is_anew`. It has all subscriptions up to the Raft log entry `subscribed_in`.
    pub fn next_changes(
        &mut self,
        routes: Option<&mut VecDeque<RouteChange>>,
        is_anew: bool,
        subscribed_in: u64,
        (source, outlook): (RouteKnowledge, Option<CommitOutlook>),
    ) -> Vec<Change> {
        debug_assert!(self.is_idle(), "only one list of route changes is in flight");
        let (mut changes, group, is_missing) = (Vec::new(), self.group, routes.is_none());
        if is_anew {
            let old = [Destination::log(group), Destination::log_acknowledged(group)];
            changes.extend(old.map(|destination| Change::Forget { destination }));
        }
        // After a change of the upstream, replace all routes in one step. Between two steps the group would miss QoS 0.
        let step = if is_anew && group.is_subgroup() && self.was_complete { usize::MAX } else { STEP };
        let is_complete = routes.is_some_and(|routes| {
            routes.drain(..routes.len().min(step)).for_each(|route| push_interest_changes(group, route, &mut changes));
            if routes.is_empty() {
                routes.shrink_to(STEP);
            }
            routes.is_empty()
        });
        let knowledge = match (self.knowledge, source) {
            _ if is_complete => source,
            (Some(RouteKnowledge::Unavailable), _) => RouteKnowledge::Unavailable,
            (_, RouteKnowledge::Current) if is_anew || is_missing => RouteKnowledge::Awaited,
            (Some(earlier), RouteKnowledge::Current) => earlier,
            _ => source,
        };
        if self.knowledge.replace(knowledge) != Some(knowledge) {
            changes.push(Change::Knowledge(group, knowledge));
        }
        let is_reachable = outlook != Some(CommitOutlook::NoQuorum);
        if self.reaches_quorum.replace(is_reachable) != Some(is_reachable) {
            changes.push(Change::Quorum { group, is_reachable });
        }
        let entry = if is_complete { subscribed_in } else { self.in_force };
        if changes.is_empty() {
            (self.in_force, self.was_complete) = (entry, self.was_complete || is_complete);
        } else {
            self.under_way = Some((entry, is_complete));
        }
        changes
    }

    pub fn mark_visible(&mut self) {
        if let Some((entry, is_complete)) = self.under_way.take() {
            (self.in_force, self.has_begun, self.was_complete) = (entry, true, self.was_complete || is_complete);
        }
    }
}

fn push_interest_changes(group: SessionGroup, route: RouteChange, into: &mut Vec<Change>) {
    let destination = |demand| match demand {
        Demand::Acknowledged => Destination::log_acknowledged(group),
        Demand::All => Destination::log(group),
    };
    match route {
        RouteChange::Plain { filter, was, is } => {
            into.extend(
                was.map(destination).map(|destination| Change::Remove { destination, filter: Arc::clone(&filter) }),
            );
            into.extend(is.map(destination).map(|destination| Change::Add { destination, filter }));
        }
        RouteChange::Shared { key, count } => {
            into.push(Change::Members { destination: Destination::log(group), key, count })
        }
    }
}
