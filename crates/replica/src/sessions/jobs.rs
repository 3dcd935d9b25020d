//! The jobs of declared queues (ADR 0155). A job whose delivery has failed is a *suspect*. It goes to another worker if there is one,
//! and only while that has no other job. So a further failure is certainly its own.

use model::routing::frame::{FrameRecipients, HOPS_MAX};
use model::routing::groups::{MemberSelector, group_tag, stable_hash};
use model::routing::subscription::Target;
use model::{ConnectionEndCause, QueueStepKind};
use streams::declaration::QueueTerms;
use streams::log::{Failure, Form, ItemId};

use super::Sessions;
use super::groups::SERVED_MAX;
use super::messages::delivery_options;
use crate::queues::backlog::Backlog;
use crate::queues::item::{ArrivingMessage, QueueItem};
use crate::queues::queue::packet_id;
use crate::session::{DetachReason, Session};

/// The `affinity` of a suspect is this value, plus its failures times [`WORKERS`], plus a hash of its last worker. That field stays
/// with a job in relay queues and imports. The range ends below that of [`model::routing::groups::PassStep`].
const SUSPECT: u32 = 0xff80_0000;
const WORKERS: u32 = 1 << 15;
/// Maximum number of suspects that later jobs overtake.
const HELD_MAX: u64 = 16;

fn failures(affinity: u32) -> u8 {
    let count = affinity.saturating_sub(SUSPECT) / WORKERS;
    if count <= QueueTerms::DELIVERIES_MAX.into() { count as u8 } else { 0 }
}

fn worker_hash(session: &Session) -> u32 {
    (stable_hash(session.id.as_bytes()) % u64::from(WORKERS)) as u32
}

/// A number that changes whenever the connection of a session acknowledges a message.
pub(crate) fn progress_of(session: &Session) -> u64 {
    let queue = session.queue();
    let acknowledged = queue.handed.wrapping_sub(queue.window.len() as u64);
    acknowledged.wrapping_add((queue.window.iter().filter(|item| item.stored.is_none()).count() as u64) << 48)
}

impl Sessions {
    #[inline(never)]
    pub(super) fn queue_job(
        &mut self,
        key: &str,
        pick: MemberSelector,
        reach: FrameRecipients,
        arrival: &ArrivingMessage<'_>,
    ) {
        let (turn, affinity) = match (pick, reach) {
            (MemberSelector::Index(index), _) => (index, 0),
            (MemberSelector::Sticky(token), FrameRecipients::Picks(1..)) => {
                (0, (token % u64::from(u32::MAX)) as u32 + 1)
            }
            (MemberSelector::Sticky(token), _) => (0, (token % u64::from(SUSPECT)) as u32 + 1),
        };
        let job = QueueItem { group: group_tag(key), affinity, ..QueueItem::default() }.with_form(Form::Message);
        let waiting = self.work_queues.get(key).and_then(|queue| queue.backlog.front());
        let worker = waiting.map_or_else(|| self.free_worker(key, &job, turn, &[]), |_| None);
        self.trace_step(arrival, (worker.map(|it| it.session()), Some(key)), QueueStepKind::Queued);
        if let Some(worker) = worker {
            let options = delivery_options(worker, &self.table[worker.session()], &arrival.stored).pack();
            return self.change_queue(worker.session(), |editor| editor.push(arrival, QueueItem { options, ..job }));
        }
        self.change_work_queue(key, |editor| editor.push(arrival, job));
        if waiting.is_some_and(|first| failures(first.affinity) > 0) {
            self.serve_jobs(key, None);
        }
    }

    /// The connected members that may have jobs, beginning with that of this number.
    pub(crate) fn workers(&self, key: &str, turn: u32) -> impl Iterator<Item = Target> {
        let allows_qos0 = self.declared.queue(key).is_some_and(|(_, terms)| terms.allows_clean);
        let members = self.filters.groups.get(key).into_iter().flat_map(move |all| all.connected_from(turn));
        members.filter(move |member| allows_qos0 || member.options().qos > 0)
    }

    /// The workers that a suspect may go to.
    fn other_workers(&self, key: &str, job: &QueueItem) -> impl Iterator<Item = Target> {
        let (hash, turn) = (job.affinity % WORKERS, failures(job.affinity).into());
        let is_other = move |it: &Target| worker_hash(&self.table[it.session()]) != hash;
        let has_others = self.workers(key, 0).any(|it| is_other(&it));
        self.workers(key, turn).filter(move |it| !has_others || is_other(it))
    }

    fn free_worker(&self, key: &str, job: &QueueItem, turn: u32, reserved: &[Target]) -> Option<Target> {
        let takes = |worker: &Target| self.takes_job(*worker, job) && !reserved.contains(worker);
        match job.affinity {
            0 => self.workers(key, turn).find(takes),
            own if failures(own) == 0 => self.workers(key, own - 1).next().filter(takes),
            _ => self.other_workers(key, job).find(takes),
        }
    }

    /// A job never waits in the backlog of a worker, where other messages could displace it.
    fn takes_job(&self, worker: Target, job: &QueueItem) -> bool {
        let queue = self.table[worker.session()].queue();
        let first = queue.window.iter().find(|item| item.group == job.group);
        first.is_none_or(|first| failures(first.affinity) == 0 && failures(job.affinity) == 0)
            && queue.hands_over_next(self.at.time)
            && self.member_has_capacity(worker)
    }

    /// Gives waiting jobs to workers. With `only`, the others are known to have no capacity for an ordinary job.
    #[inline(never)]
    pub(super) fn serve_jobs(&mut self, key: &str, mut only: Option<Target>) {
        let (mut held, mut reserved) = (Backlog::default(), Vec::new());
        let allows_qos0 = self.declared.queue(key).is_some_and(|(_, terms)| terms.allows_clean);
        let turns = self.workers(key, 0).next().map_or(0, |_| SERVED_MAX as u32);
        for turn in 0..turns {
            let Some(job) = self.work_queues.get(key).and_then(|queue| queue.backlog.front()) else { break };
            only = only.filter(|it| job.affinity == 0 && (allows_qos0 || it.options().qos > 0));
            let worker = match only {
                Some(worker) => self.takes_job(worker, &job).then_some(worker),
                None => self.free_worker(key, &job, turn.wrapping_add(self.at.index as u32), &reserved),
            };
            if worker.is_none() && (failures(job.affinity) == 0 || held.len >= HELD_MAX) {
                break;
            }
            self.change_work_queue(key, |editor| editor.queue.backlog.pop());
            if let Some(worker) = worker {
                self.assign_to_member(key, worker, job);
            } else {
                // One worker gets no further jobs, so that it becomes free for the suspect.
                let waiting_for = self.other_workers(key, &job).find(|it| !reserved.contains(it));
                reserved.extend(waiting_for);
                held.push(&job);
            }
        }
        if held.len > 0 {
            self.change_work_queue(key, |editor| editor.queue.backlog.prepend(held));
        }
    }

    /// The declared queue from which a session has got this item.
    pub(super) fn queue_of_job(&self, session: &Session, item: &QueueItem) -> Option<(u32, QueueTerms)> {
        let own = session.subscriptions.iter().filter(|_| item.group != 0 && item.stored.is_some());
        own.filter(|it| group_tag(&it.filter) == item.group).find_map(|it| self.declared.queue(&it.filter))
    }

    /// Counts a failure for the oldest job that a connection has got before position `sent`, as it is about to end.
    pub(super) fn fail_oldest_job(&mut self, slot: u32, sent: u64, cause: Failure) {
        let (session, queue) = (&self.table[slot], self.table[slot].queue());
        let mut got = queue.window.iter().enumerate().take_while(|(_, item)| item.position < sent);
        let Some((at, job, (letters, terms))) =
            got.find_map(|(at, it)| Some((at, *it, self.queue_of_job(session, it)?)))
        else {
            return;
        };
        let (count, hash) = (failures(job.affinity) + 1, worker_hash(session));
        // A crash also loses the last acknowledgements, so a later job may be to blame. The suspect gets a try alone.
        let is_in_doubt = count == 1 && cause == Failure::Disconnected && got.any(|(_, it)| it.group == job.group);
        let is_dead = count >= terms.max_deliveries && !is_in_doubt;
        self.change_queue(slot, |editor| match job.qos() {
            _ if !is_dead => editor.queue.window[at].affinity = SUSPECT + u32::from(count) * WORKERS + hash,
            // The worker may have the packet identifier, which a PUBREL frees.
            2 => editor.queue.mark_pubrec_received(packet_id(job.position)),
            _ => _ = editor.queue.remove_by_packet_id(packet_id(job.position)),
        });
        if is_dead {
            self.add_dead_letter(letters, job, cause);
        }
    }

    /// Makes a job a dead letter. The next request removes it from the session.
    pub(super) fn reject_job(&mut self, slot: u32, id: u16, cause: Failure) {
        let job = self.table[slot].queue().in_flight(id);
        if let Some((job, (letters, _))) = job.and_then(|it| Some((it, self.queue_of_job(&self.table[slot], &it)?))) {
            self.add_dead_letter(letters, job, cause);
        }
    }

    /// Makes the expired jobs of a queue dead letters.
    pub(super) fn expire_jobs(&mut self, key: &str, letters: u32) {
        let (unix, waiting) = (self.at.unix, self.work_queues.get(key).into_iter().flat_map(|it| it.backlog.iter(0)));
        let expired = Vec::from_iter(waiting.filter(|job| job.expires_at() <= unix));
        self.spend_budget(expired.len() as u64);
        expired.into_iter().for_each(|job| self.add_dead_letter(letters, job, Failure::Expired));
        self.change_work_queue(key, |editor| editor.queue.backlog.remove_expired(unix, false));
    }

    pub(super) fn time_out_worker(&mut self, slot: u32, progress: u64) {
        if progress_of(&self.table[slot]) == progress {
            self.fail_oldest_job(slot, u64::MAX, Failure::TimedOut);
            self.evict_connection(slot, ConnectionEndCause::AckTimeout, DetachReason::Disconnected);
        }
    }

    pub(super) fn add_dead_letter(&mut self, slot: u32, job: QueueItem, cause: Failure) {
        let letter = QueueItem::default().with_form(Form::DeadLetter(cause, failures(job.affinity) + 1));
        self.date_next_item(slot);
        job.stored.inspect(|stored| self.change_queue(slot, |editor| editor.push(&(*stored).into(), letter)));
    }

    /// Removes dead letters, and gives them to the shared group with the key `resend_to`.
    pub(super) fn remove_letters(&mut self, slot: u32, ids: &[ItemId], resend_to: Option<String>) {
        let Some(range) = ids.first().zip(ids.last()).map(|(first, last)| first.position..=last.position) else {
            return;
        };
        let is_named = |it: &QueueItem| {
            ids.binary_search_by_key(&it.position, |id| id.position).is_ok_and(|at| ids[at] == it.item_id())
        };
        let queue = self.table[slot].queue();
        let within = queue.iter_from_position(*range.start()).take_while(|it| range.contains(&it.position));
        let (removed, kept): (Vec<_>, Vec<_>) = within.partition(is_named);
        self.change_queue(slot, |editor| editor.queue.backlog.replace(range, &kept));
        self.spend_budget((removed.len() + kept.len()) as u64);
        let Some(key) = resend_to else { return };
        for (stored, turn) in removed.iter().filter_map(|it| it.stored).zip(0..) {
            self.queue_shared(&key, MemberSelector::Index(turn), FrameRecipients::Picks(HOPS_MAX), &stored.into());
        }
    }
}
