//! The jobs of declared queues, their failures and their dead letters (decisions/streams.md#a-stream-is-a-session-without-a-client,
//! decisions/streams.md#declared-queues). A job whose delivery has failed is a *suspect*. After a pause it goes to another worker if there is one,
//! and only while that has no other job. So a further failure is certainly its own.

use std::sync::Arc;

use model::routing::frame::{FrameRecipients, HOPS_MAX};
use model::routing::groups::{MemberSelector, PassStep, group_tag};
use model::routing::subscription::Target;
use model::{ConnectionEndCause, QueueStepKind};
use mqtt::tenant;
use streams::declaration::QueueTerms;
use streams::jobs::{SUSPECT, WORKERS, affinity_after_failure, failures, worker_hash};
use streams::log::{Failure, Form, ItemId};

use super::Sessions;
use super::groups::SERVED_MAX;
use super::workers::HELD_MAX;
use crate::queues::backlog::Backlog;
use crate::queues::item::{ArrivingMessage, QueueItem};
use crate::queues::queue::packet_id;
use crate::session::{DetachReason, Session};

fn after_failure(job: QueueItem, worker: u32) -> QueueItem {
    QueueItem { affinity: affinity_after_failure(job.affinity, worker), ..job }
}

/// A number that changes whenever the connection of a session acknowledges a message.
fn progress_of(session: &Session) -> u64 {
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
        // A job that the ACL has denied to a worker keeps its step, or its search would never end.
        let step = PassStep::from_selector(pick).filter(|_| self.uses_version_6());
        let (turn, affinity) = match (pick, reach) {
            _ if let Some((step, _)) = step => (0, step.to_affinity()),
            (MemberSelector::Index(index), _) => (index, 0),
            (MemberSelector::Sticky(token), FrameRecipients::Picks(1..)) => {
                (0, (token % u64::from(u32::MAX)) as u32 + 1)
            }
            (MemberSelector::Sticky(token), _) => (0, (token % u64::from(SUSPECT)) as u32 + 1),
        };
        let job = QueueItem { group: group_tag(key), affinity, ..QueueItem::default() }.with_form(Form::Message);
        let waiting = self.next_job(key);
        let worker = waiting.map_or_else(|| self.free_worker(key, &job, turn, &[]), |_| None);
        self.trace_step(arrival, (worker.map(|it| it.session()), Some(key)), QueueStepKind::Queued);
        if let Some(worker) = worker {
            let options = self.member_options(key, worker, &arrival.stored);
            return self.change_queue(worker.session(), |editor| editor.push(arrival, QueueItem { options, ..job }));
        }
        self.change_work_queue(key, |editor| editor.push(arrival, job));
        if waiting.is_some_and(|first| failures(first.affinity) > 0) {
            self.serve_jobs(key, None);
        }
    }

    pub(crate) fn next_job(&self, key: &str) -> Option<QueueItem> {
        self.work_queues.get(key)?.backlog.front()
    }

    /// Gives waiting jobs to workers. With `only`, the others are known to have no capacity for an ordinary job.
    #[inline(never)]
    pub(super) fn serve_jobs(&mut self, key: &str, mut only: Option<Target>) {
        let (mut held, mut reserved) = (Backlog::default(), Vec::new());
        let (_, terms) = self.declared.queue(key).unwrap_or_default();
        let turns = self.workers(key, 0).next().map_or(0, |_| SERVED_MAX as u32);
        for turn in 0..turns {
            let Some(job) = self.next_job(key) else { break };
            self.work.needs_new_version |= self.has_version_6();
            only = only.filter(|it| job.affinity == 0 && (terms.allows_clean || it.options().qos > 0));
            let worker = match only {
                Some(worker) => self.takes_job(worker, &job, &terms).then_some(worker),
                None => self.free_worker(key, &job, turn.wrapping_add(self.at.index as u32), &reserved),
            };
            self.spend_budget(1);
            if worker.is_none() && (failures(job.affinity) == 0 || held.len >= HELD_MAX as u64) {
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

    /// The declared queue from which a session has got this item. Two keys may have one tag, so a subscription or the tenant decides.
    pub(super) fn key_of_job(&self, session: &Session, item: &QueueItem) -> Option<&Arc<str>> {
        let mut keys = item.stored.map(|_| self.declared.queues.keys_with_tag(item.group))?;
        let own = keys.clone().find(|key| session.subscriptions.binary_search_by(|it| it.filter.cmp(key)).is_ok());
        let is_within_reach = |key: &str| !tenant::is_reserved(&session.id) || tenant::is_same_owner(&session.id, key);
        own.or_else(|| keys.find(|key| self.has_version_6() && is_within_reach(key)))
    }

    pub(super) fn queue_of_job(&self, session: &Session, item: &QueueItem) -> Option<(u32, QueueTerms)> {
        self.declared.queue(self.key_of_job(session, item)?)
    }

    /// Counts a failure for the oldest job that a connection has got before position `sent`, as it is about to end. With `has_moved`
    /// its client has connected to another node, perhaps because the former one is lost.
    pub(super) fn fail_oldest_job(&mut self, slot: u32, sent: u64, cause: Failure, has_moved: bool) {
        let (session, queue, is_new) = (&self.table[slot], self.table[slot].queue(), self.has_version_6());
        let mut got = queue.window.iter().enumerate().take_while(|(_, item)| item.position < sent);
        let can_fail = |it: &(u32, QueueTerms)| !is_new || cause != Failure::TimedOut || it.1.ack_timeout_secs > 0;
        let Some((at, job, (letters, terms))) =
            got.find_map(|(at, it)| Some((at, *it, self.queue_of_job(session, it).filter(can_fail)?)))
        else {
            return;
        };
        let (count, mut hash) = (failures(job.affinity) + 1, worker_hash(&session.id));
        // A crash also loses the last acknowledgements, so a later job may be to blame. The suspect gets a try alone.
        let has_excuse = (has_moved && is_new) || got.any(|(_, it)| it.group == job.group);
        let is_dead = count >= terms.max_deliveries && !(count == 1 && cause == Failure::Disconnected && has_excuse);
        // A job with QoS 2 stays with its worker, and cannot pause. It notes the time instead, and fails only once in a pause.
        if self.uses_version_6() && job.qos() == 2 {
            hash = (self.at.time / 1_000) as u32 % WORKERS;
            if hash.wrapping_sub(job.affinity) % WORKERS < terms.pacing.pause_after(count - 1).min(WORKERS / 2) {
                return;
            }
        }
        self.trace_items([job], (Some(slot), None), QueueStepKind::JobFailed(cause.text()));
        let pauses = !is_dead && job.qos() == 1 && self.pause_job(letters, terms, after_failure(job, hash));
        self.change_queue(slot, |editor| match job.qos() {
            _ if !is_dead && !pauses => editor.queue.window[at] = after_failure(job, hash),
            // The worker may have the packet identifier, which a PUBREL frees.
            2 => editor.queue.mark_pubrec_received(packet_id(job.position)),
            _ => _ = editor.queue.remove_by_packet_id(packet_id(job.position)),
        });
        if is_dead {
            self.add_dead_letter(letters, job, cause);
        }
    }

    /// Lets a job pause, or makes it a dead letter. The next request removes it from the session.
    pub(super) fn reject_job(&mut self, slot: u32, id: u16, cause: Failure) {
        let (session, job) = (&self.table[slot], self.table[slot].queue().in_flight(id));
        let Some((job, (letters, terms))) = job.and_then(|it| Some((it, self.queue_of_job(session, &it)?))) else {
            return;
        };
        let (suspect, has_tries) =
            (after_failure(job, worker_hash(&session.id)), failures(job.affinity) + 1 < terms.max_deliveries);
        if !(self.uses_version_6() && cause.may_pass() && has_tries && self.pause_job(letters, terms, suspect)) {
            self.add_dead_letter(letters, job, cause);
        }
    }

    /// Gives a suspect back to the queue in this slot. Returns false if that has no pauses.
    fn pause_job(&mut self, slot: u32, terms: QueueTerms, job: QueueItem) -> bool {
        let secs = if self.has_version_6() { terms.pacing.pause_after(failures(job.affinity)) } else { 0 };
        let (key, until) =
            (self.declared.by_slot[&slot].declaration.subscription(), u64::from(secs) * 1_000 + self.at.time);
        (secs > 0).then(|| self.change_work_queue(&key, |editor| editor.queue.pause(job, until))).is_some()
    }

    /// Release 0.6 loads the jobs that pause as waiting ones, and keeps their positions. So each change of the version clears those.
    pub(super) fn end_all_pauses(&mut self) {
        for key in Vec::from_iter(self.declared.queues.keys().cloned()) {
            let jobs = self.take_work_queue(&key).iter(0).map(|job| QueueItem { position: 0, ..job }).collect();
            self.change_work_queue(&key, |editor| editor.queue.backlog = jobs);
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

    /// The same for the backlog of a session: a relay queue, or an absent worker. The caller removes them.
    pub(super) fn expire_held_jobs(&mut self, slot: u32) {
        if !self.declared.queues.is_empty() && self.holders.contains(&slot) && self.uses_version_6() {
            let (session, queue) = (&self.table[slot], self.table[slot].queue());
            let expired = queue.backlog.iter(0).filter(|it| it.expires_at() <= self.at.unix);
            for (letters, job) in
                Vec::from_iter(expired.filter_map(|it| Some((self.queue_of_job(session, &it)?.0, it))))
            {
                self.add_dead_letter(letters, QueueItem { affinity: 0, ..job }, Failure::Expired);
            }
        }
    }

    /// For the oldest job of a session that has a time-out: a number that changes when it or an earlier message is acknowledged, and that
    /// time-out. Before version 6 any acknowledgement counts.
    pub(crate) fn timed_progress(&self, session: &Session) -> Option<(u64, u32)> {
        session.queue().window.iter().zip(0..).find_map(|(job, earlier): (_, u64)| {
            let secs = Some(self.queue_of_job(session, job)?.1.ack_timeout_secs).filter(|secs| *secs > 0)?;
            let own = job.item_id().sum ^ (earlier << 16 | u64::from(packet_id(job.position)));
            Some((if self.has_version_6() { own } else { progress_of(session) }, secs))
        })
    }

    pub(super) fn time_out_worker(&mut self, slot: u32, progress: u64) {
        let is_stuck = match self.uses_version_6() {
            true => self.timed_progress(&self.table[slot]).is_some_and(|(own, _)| own == progress),
            false => progress_of(&self.table[slot]) == progress,
        };
        if is_stuck {
            self.fail_oldest_job(slot, u64::MAX, Failure::TimedOut, false);
            self.evict_connection(slot, ConnectionEndCause::AckTimeout, DetachReason::Disconnected);
        }
    }

    pub(super) fn add_dead_letter(&mut self, slot: u32, job: QueueItem, cause: Failure) {
        let letter = QueueItem::default().with_form(Form::DeadLetter(cause, failures(job.affinity) + 1));
        self.trace_items([job], (Some(slot), None), QueueStepKind::DeadLetter(cause.text()));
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
