//! Gives the routes of a participant to `Interest`, and tells the shards when all nodes have the routes of their requests.

use consensus::{MarkedEntryProgress, Now};

use crate::replica::instance::Replica;
use crate::replica::notice::{Notice, ReplicaMode};
use crate::replica::route_feed::RouteSourceState;
use crate::routing::routes::Change;

impl Replica {
    /// Reports that all shards see the last [`super::ReplicaOutput::routes`].
    pub fn on_routes_visible(&mut self) {
        self.feed.mark_visible();
    }

    /// True once the shards have seen all routes of this group.
    pub(in crate::replica) fn has_routes(&self) -> bool {
        self.feed.was_complete
    }

    /// True if this node is the leader, and its shards have routes by which they can pass on queued messages. Without any routes
    /// a shard would find no subscriber, and drop the message.
    pub(in crate::replica) fn is_in_charge_of_queues(&self, now: Now) -> bool {
        self.mode == ReplicaMode::Ready && self.feed.has_begun && self.group.leader(now) == Some(self.node)
    }

    /// True while a starting node waits for the routes of a subgroup, and its shards do not refuse messages yet.
    pub(super) fn awaits_first_routes(&self, now: Now) -> bool {
        let is_open = self.session_group.is_subgroup() && !self.feed.was_complete && !self.feed.is_lacking;
        is_open && (now.at < self.starts_until || self.is_guest_without_routes())
    }

    fn is_guest_without_routes(&self) -> bool {
        self.remote.guest.as_ref().is_some_and(|guest| guest.routes.is_none())
    }

    /// Makes the shards refuse messages if a guest still has no routes at the end of its start. The catch-all route does not
    /// suffice: it misses shared groups, because the publisher's shard chooses their members.
    pub(super) fn notify_lack_of_routes(&mut self, now: Now) {
        let is_lacking = !self.feed.was_complete
            && (self.feed.is_lacking || (now.at >= self.starts_until && self.is_guest_without_routes()));
        if std::mem::replace(&mut self.feed.is_lacking, is_lacking) != is_lacking {
            self.notify_all_shards(|| Notice::LacksRoutes(is_lacking));
        }
    }

    pub(super) fn next_route_changes(&mut self, now: Now) -> Vec<Change> {
        let (subscribed_in, source) = (self.last_subscription_index(), self.route_source_state(now));
        let mut changes = Vec::new();
        if self.feed.is_idle() {
            let (routes, is_anew) = match &mut self.remote.guest {
                Some(guest) => (guest.routes.as_mut(), std::mem::take(&mut guest.are_routes_new)),
                None => {
                    let filters = &mut self.group.machine_mut().filters;
                    let is_anew = filters.changes.is_none() && source != RouteSourceState::Busy;
                    if is_anew {
                        filters.changes = Some(filters.all_routes());
                    }
                    (filters.changes.as_mut(), is_anew)
                }
            };
            changes = self.feed.next_changes(routes, is_anew, subscribed_in, source);
        }
        let applied = self.subscribed_in().max(self.doubtful_subscription);
        let progress = MarkedEntryProgress { applied, in_force: self.feed.in_force };
        self.group.set_marked_entry_progress(progress, now);
        changes
    }

    pub(super) fn notify_routed_batches(&mut self, now: Now) {
        if self.unrouted.is_empty() {
            return;
        }
        let everywhere =
            self.group.marked_progress_of_peers().map(|marks| marks.in_force).fold(self.feed.in_force, u64::min);
        while let Some(done) = self.unrouted.pop_front_if(|first| first.entry <= everywhere || first.until <= now.at) {
            self.group.machine_mut().notify_shard(done.shard, Notice::Routed(done.batch));
        }
    }
}
