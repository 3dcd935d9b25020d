//! Gives the routes of a participant to `Interest`, and tells the shards when all nodes have the routes of their requests.

use consensus::{MarkedEntryProgress, Now};
use model::routing::routes::{Change, RouteKnowledge};
use streams::log::Answer;

use crate::buffer_query::BufferAnswer;
use crate::instance::{ProposalOrigin, Replica};
use crate::notice::{Notice, ReplicaMode};

impl Replica {
    /// Reports that all shards see the last [`super::ReplicaOutput::routes`].
    pub fn on_routes_visible(&mut self) {
        self.feed.mark_visible();
    }

    /// True once the shards have seen all routes of this group.
    pub(crate) fn has_routes(&self) -> bool {
        self.feed.was_complete
    }

    /// True if this node is the leader, and its shards have routes by which they can pass on queued messages. Without any routes
    /// a shard would find no subscriber, and drop the message.
    pub(crate) fn is_in_charge_of_queues(&self, now: Now) -> bool {
        self.mode == ReplicaMode::Ready && self.feed.has_begun && self.group.leader(now) == Some(self.node)
    }

    /// True while a starting node waits for the routes of a subgroup, and its shards do not refuse messages yet.
    pub(super) fn awaits_first_routes(&self, now: Now) -> bool {
        let is_open = self.session_group.is_subgroup()
            && !self.feed.was_complete
            && self.feed.told != RouteKnowledge::Unavailable;
        is_open && (now.at < self.starts_until || self.is_guest_without_routes())
    }

    fn is_guest_without_routes(&self) -> bool {
        self.remote.guest.as_ref().is_some_and(|guest| guest.routes.is_none())
    }

    pub(super) fn next_route_changes(&mut self, now: Now) -> Vec<Change> {
        let (subscribed_in, source) = (self.last_subscription_index(), self.judge_knowledge(now));
        let is_replaying = self.is_starting(now) && self.is_loading();
        if let Some(knowledge) = self.feed.take_visible_knowledge() {
            self.notify_all_shards(|| Notice::Knowledge(knowledge));
        }
        let mut changes = Vec::new();
        if self.feed.is_idle() {
            let (routes, is_anew) = match &mut self.remote.guest {
                Some(guest) => (guest.routes.as_mut(), std::mem::take(&mut guest.are_routes_new)),
                None => {
                    let filters = &mut self.group.machine_mut().filters;
                    let is_anew = filters.changes.is_none() && !is_replaying;
                    if is_anew {
                        filters.changes = Some(filters.all_routes());
                    }
                    (filters.changes.as_mut(), is_anew)
                }
            };
            changes = self.feed.next_changes(routes, is_anew, subscribed_in, (source, self.outlook));
        }
        let applied = self.subscribed_in().max(self.doubtful_subscription);
        let progress = MarkedEntryProgress { applied, in_force: self.feed.in_force };
        self.group.set_marked_entry_progress(progress, now);
        changes
    }

    /// Returns the number of import proposals among these batches.
    pub(super) fn notify_routed_batches(&mut self, now: Now) -> usize {
        if self.unrouted.is_empty() {
            return 0;
        }
        let mut imported = 0;
        let everywhere =
            self.group.marked_progress_of_peers().map(|marks| marks.in_force).fold(self.feed.in_force, u64::min);
        while let Some(done) = self.unrouted.pop_front_if(|first| first.entry <= everywhere || first.until <= now.at) {
            match done.origin {
                ProposalOrigin::Shard { shard, batch, .. } => {
                    self.group.machine_mut().notify_shard(shard, Notice::Routed(batch))
                }
                ProposalOrigin::Declared(query) => {
                    self.consumers.answers.push((query, BufferAnswer::Declared(Answer::Applied)))
                }
                _ => imported += 1,
            }
        }
        imported
    }
}
