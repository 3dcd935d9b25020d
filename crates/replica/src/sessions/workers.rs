//! Chooses the workers for the jobs of declared queues. From machine version 6 on, a job goes to the one with the fewest
//! (decisions/streams.md#declared-queues).

use model::routing::groups::group_tag;
use model::routing::subscription::Target;
use streams::declaration::{Kind, QueueTerms};
use streams::jobs::{WORKERS, failures, worker_hash};

use super::Sessions;
use crate::queues::item::QueueItem;
use crate::queues::queue::AHEAD;
use crate::request::Subscription;
use crate::session::Session;

/// Maximum number of suspects that later jobs overtake.
pub(super) const HELD_MAX: usize = 16;
/// Upper bound for the inflight limit from which a shared group member's capacity is computed. A member gets twice its
/// inflight limit, and more if it acknowledges quickly.
const IN_FLIGHT_MAX: u16 = 256;
/// Maximum number of workers with room that are tried for a job. Any other one gets jobs at its next acknowledgement.
const TRIED_MAX: usize = 64;

impl Sessions {
    pub(super) fn free_worker(&mut self, key: &str, job: &QueueItem, turn: u32, reserved: &[Target]) -> Option<Target> {
        // A request to serve a queue may come after its deletion.
        let (queue, terms) = self.declared.queue(key).unwrap_or((u32::MAX, QueueTerms::default()));
        let (is_ranked, first) = (self.uses_version_6(), self.workers(key, turn).next()?.session());
        if is_ranked {
            self.rank_workers();
        }
        let mut tried = 0;
        let mut takes = |worker: &Target| {
            tried += 1;
            self.takes_job(*worker, job, &terms) && !reserved.contains(worker)
        };
        let worker = match job.affinity {
            0 if is_ranked => self.roster.free(queue, first).take(TRIED_MAX).find(takes),
            0 => self.workers(key, turn).find(takes),
            own if failures(own) == 0 => self.workers(key, own - 1).next().filter(&mut takes),
            // A suspect needs an idle worker, or one of those that are reserved for suspects.
            own if is_ranked => {
                let is_other = |it: &Target| worker_hash(&self.table[it.session()].id) != own % WORKERS;
                let least_loaded = self.roster.free(queue, first).take(2).filter(is_other);
                least_loaded.chain(self.other_workers(key, job).take(HELD_MAX + 1)).find(takes)
            }
            _ => self.other_workers(key, job).find(takes),
        };
        self.spend_budget(tried);
        worker
    }

    /// The connected members that may have jobs, beginning with that of this number.
    pub(crate) fn workers(&self, key: &str, turn: u32) -> impl Iterator<Item = Target> {
        let allows_qos0 = self.declared.queue(key).is_some_and(|(_, terms)| terms.allows_clean);
        let members = self.filters.groups.get(key).into_iter().flat_map(move |all| all.connected_from(turn));
        members.filter(move |member| allows_qos0 || member.options().qos > 0)
    }

    /// The workers that a suspect may go to.
    pub(super) fn other_workers(&self, key: &str, job: &QueueItem) -> impl Iterator<Item = Target> {
        let (hash, turn) = (job.affinity % WORKERS, failures(job.affinity).into());
        let is_other = move |it: &Target| worker_hash(&self.table[it.session()].id) != hash;
        let has_others = self.workers(key, 0).any(|it| is_other(&it));
        self.workers(key, turn).filter(move |it| !has_others || is_other(it))
    }

    /// A job never waits in the backlog of a worker, where other messages could displace it.
    pub(super) fn takes_job(&self, worker: Target, job: &QueueItem, terms: &QueueTerms) -> bool {
        let queue = self.table[worker.session()].queue();
        (failures(job.affinity) == 0 || queue.window.iter().all(|item| item.group != job.group))
            && self.has_room(worker, job.group, terms)
            && queue.hands_over_next(self.at.time)
            && self.member_has_capacity(worker)
    }

    /// True if a worker has no suspect of the queue with this tag, and fewer jobs than it may have. The time plays no part.
    fn has_room(&self, worker: Target, tag: u32, terms: &QueueTerms) -> bool {
        let queue = self.table[worker.session()].queue();
        let jobs = || queue.window.iter().filter(|item| item.group == tag);
        let most = if self.has_version_6() { terms.pacing.jobs_max(queue.pace.latest_count()) } else { usize::MAX };
        queue.backlog.len == 0
            && jobs().next().is_none_or(|first| failures(first.affinity) == 0)
            && (queue.shared_group_count() < most as u64 || jobs().count() < most)
    }

    /// True if the member can take another message of its groups within its own limits.
    pub(super) fn member_has_capacity(&self, member: Target) -> bool {
        let session = &self.table[member.session()];
        let queue = session.queue();
        let limits = if queue.has_limits() { queue.limits } else { session.queue_limits() };
        let in_flight = u64::from(limits.in_flight.wrapping_sub(1).min(IN_FLIGHT_MAX - 1)) + 1;
        let ahead = in_flight.max(queue.pace.recent_count(self.at.time).min(AHEAD) as u64);
        queue.shared_group_count() < in_flight + ahead.min(limits.count.wrapping_sub(1))
    }

    /// Brings the roster up to date.
    fn rank_workers(&mut self) {
        while let Some(slot) = self.roster.take_changed() {
            let Some(session) = self.table.pages.get(slot).filter(|it| it.is_attached()) else { continue };
            let queues = Vec::from_iter(self.queues_of(session).map(|(own, (queue, terms))| {
                let worker =
                    Some(Target::new(slot, own.options)).filter(|it| terms.allows_clean || it.options().qos > 0);
                (queue, worker.filter(|it| self.has_room(*it, group_tag(&own.filter), &terms)))
            }));
            self.roster.insert(slot, session.queue().shared_group_count(), &queues);
            self.spend_budget(queues.len() as u64);
        }
    }

    /// Tells the roster of a change to the session in this slot, if that is a declared queue.
    pub(super) fn enlist_workers(&mut self, slot: u32) {
        let own = self.declared.by_slot.get(&slot).filter(|it| it.declaration.kind() == Kind::Queue);
        let members = own.and_then(|it| self.filters.groups.get(&*it.declaration.subscription()));
        members.into_iter().flat_map(|all| all.connected_from(0)).for_each(|it| self.roster.enlist(it.session()));
    }

    /// The subscriptions of a session to declared queues.
    pub(super) fn queues_of<'a>(&self, of: &'a Session) -> impl Iterator<Item = (&'a Subscription, (u32, QueueTerms))> {
        let shared = of.subscriptions[of.subscriptions.partition_point(|it| &*it.filter < "$share/")..].iter();
        let shared = shared.take_while(|it| !self.declared.queues.is_empty() && it.filter.starts_with("$share/"));
        shared.filter_map(|it| Some((it, self.declared.queue(&it.filter)?)))
    }

    /// The sessions that may have jobs, whether or not they are still connected and subscribed.
    pub(crate) fn holders(&self) -> impl Iterator<Item = (u32, &Session)> {
        let slots = self.holders.iter().take_while(|_| !self.declared.queues.is_empty());
        slots.filter_map(|slot| Some((*slot, self.table.pages.get(*slot)?)))
    }
}
