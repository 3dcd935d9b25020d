//! The requests of a shard to one session group until they are committed, the answers that wait for the commit, and the
//! state of that group as the shard knows it.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use model::DropReason;
use model::collections::shrink::Shrink;
use model::routing::routes::{Member, RouteKnowledge, Table};
use model::timing::replica::LAG_MS;
use model::timing::shard::{FETCH_LIMIT_MS, LAZY_MS};
use mqtt::Now;
use replica::division::DivisionAck;
use replica::id_filter::IdFilter;
use replica::notice::ReplicaMode;
use replica::quorum_timeout::QuorumWaitPolicy;
use replica::request::withdraw_refused;
use replica::shortage::admission::{DiskShare, FilterSums, ShortageRefusal, WeightLimits};
use replica::shortage::marks::Mark;
use replica::{LogPosition, RequestBatch, SessionGroup};
use smallvec::SmallVec;

use super::feed::GroupReads;
use super::hold_state::MarkedBy;
use super::wait::{AfterCommit, CommitWait};

/// Uncommitted bytes above which waiting clients are not read (back-pressure), and QoS 0 messages are dropped. Each subgroup has
/// its own limit, so that a subgroup without a quorum slows down only its own publishers.
const BYTES_MANY: usize = 8 << 20;
const SUBGROUP_BYTES_MANY: usize = 4 << 20;
/// Approximate memory overhead of a batch or of a waiting answer, in bytes.
const OVERHEAD_BYTES: usize = 96;

/// Size from which a batch is worth a commit round of its own, and is not postponed.
const POSTPONED_BYTES_MAX: usize = 16 << 10;

/// The value of [`GroupOutbox::opened_at`] until the subgroup has a leader.
const NOT_YET: Now = Now(u64::MAX);

/// A batch that is closed but not committed.
struct UncommittedBatch {
    /// The value of [`super::outbox::RaftOutbox::next_batch`] when the batch got its first request.
    opened_in: u64,
    number: u64,
    bytes: usize,
    weight: u64,
}

#[derive(Default)]
pub struct GroupOutbox {
    group: SessionGroup,
    pub(crate) mode: ReplicaMode,
    pub(crate) quorum_timeout: QuorumWaitPolicy,
    /// The time at which the replica's mode last changed, or at which this shard last missed updates from the replica.
    pub(crate) disturbed_at: Now,
    /// The time at which a subgroup first had a leader. Changes of the mode up to then do not set `disturbed_at`.
    pub(crate) opened_at: Now,
    /// The beginning and the end of the last time without a leader.
    pub(crate) outage: (Now, Option<Now>),
    /// Bloom filters of the client ids that have a replicated session, and of those that have a will copy.
    pub(crate) ids: Option<[IdFilter; 2]>,
    /// The number of the last batch that asked for messages from a shared group's work queue.
    pub(crate) last_yield: u64,
    pub(super) knowledge: RouteKnowledge,
    pub(crate) scarcity: ShortageRefusal,
    pub(crate) weights: Option<Arc<FilterSums>>,
    pub(crate) allowance: WeightLimits,
    pub(crate) disk_share: Option<DiskShare>,
    /// The filters of the queues that are full, and of those that take the same messages, if there are any.
    pub(super) refusing: Option<Box<Table<MarkedBy>>>,
    /// True until the first notices of a subgroup. Meanwhile the outbox uses the last state of the undivided group.
    is_inherited: bool,
    /// True if the group has asked for the wills of the clean sessions.
    pub(super) wants_wills: bool,
    /// The slots of the clients whose wills have yet to be copied to the group.
    pub(super) unsent_wills: BTreeSet<u32>,
    pub(crate) reads: GroupReads,
    pub(super) batch: RequestBatch,
    /// See [`UncommittedBatch::opened_in`]; `None` while the current batch has no request.
    pub(super) opened_in: Option<u64>,
    /// True if the current batch has a request that must be sent without a batching delay.
    pub(super) is_urgent: bool,
    send_at: Option<Now>,
    /// True if the batch is due, and waits for the next commit round or `send_at`.
    is_postponed: bool,
    /// The sink buffers for which the current batch has records.
    pub(super) used_buffers: BTreeSet<Arc<str>>,
    /// Earlier batches that the driver has not taken yet.
    closed: VecDeque<RequestBatch>,
    /// The number of the last closed batch.
    pub(super) last: u64,
    /// `bytes` is the sum of the sizes of these batches.
    uncommitted: VecDeque<UncommittedBatch>,
    bytes: usize,
    /// The weight (queue insertions) of all uncommitted requests. `batch_weight` is the share of the current batch.
    weight: u64,
    batch_weight: u64,
    /// The batch for which a broadcast waits that fits only alone. Other broadcasts wait too, or its turn might never come.
    pub(crate) reserved_until: Option<u64>,
    pub(super) has_lagging_voter: bool,
    /// While a voter lags, the weight that has been committed since all nodes last applied a batch.
    pub(super) unapplied_weight: u64,
    /// The value of the shard's `staged_count` just after the last message for this group.
    pub(super) awaited_at: u64,
    /// Answers that wait for their batch to be committed, in batch order. In `unrouted` they then wait until all nodes have
    /// the routes.
    pub(super) waits: VecDeque<CommitWait>,
    pub(super) unrouted: VecDeque<CommitWait>,
    /// The batches whose messages have missed shared groups, each with the position of the requests that make up for it.
    pub(super) second_commits: VecDeque<(u64, LogPosition)>,
}

/// The state of the group.
impl GroupOutbox {
    /// Creates the outbox of a subgroup from that of the undivided group. `seed` is for its table of filters.
    pub(super) fn new_subgroup(&self, group: SessionGroup, now: Now, seed: u64) -> GroupOutbox {
        debug_assert!(!self.group.is_subgroup() && group.is_subgroup(), "only the undivided group is divided");
        let mut subgroup = GroupOutbox {
            group,
            mode: ReplicaMode::Waiting,
            quorum_timeout: self.quorum_timeout.clone(),
            disturbed_at: if self.is_ready() { self.disturbed_at } else { now },
            opened_at: NOT_YET,
            outage: if self.mode == ReplicaMode::Waiting { self.outage } else { (now, None) },
            ids: self.ids.clone(),
            scarcity: self.scarcity.clone(),
            weights: self.weights.clone(),
            allowance: self.allowance,
            is_inherited: true,
            wants_wills: self.wants_wills,
            ..GroupOutbox::default()
        };
        for (_, filter, marks) in self.refusing.iter().flat_map(|table| table.iter()) {
            marks.iter().for_each(|by| subgroup.set_mark((filter, *by), true, seed));
        }
        subgroup
    }

    /// Drops the state that was copied from the undivided group. The first notices of a subgroup assume an empty state.
    #[inline]
    pub(super) fn end_inheritance(&mut self) {
        if std::mem::take(&mut self.is_inherited) {
            (self.ids, self.scarcity, self.weights, self.refusing) = Default::default();
        }
    }

    pub(crate) fn is_ready(&self) -> bool {
        self.mode == ReplicaMode::Ready
    }

    #[inline]
    pub(crate) fn is_unavailable(&self) -> bool {
        self.knowledge == RouteKnowledge::Unavailable
    }

    pub(super) fn set_mode(&mut self, mode: ReplicaMode, now: Now) {
        match (self.is_ready(), mode == ReplicaMode::Ready) {
            // Old frames of a leader end no outage, although the replica follows that leader for a moment.
            (true, false) if self.outage.1.is_some_and(|end| now.since(end) < LAG_MS) => self.outage.1 = None,
            (true, false) => self.outage = (now, None),
            (false, true) => self.outage.1 = Some(now),
            _ => {}
        }
        self.mode = mode;
        if self.opened_at != NOT_YET {
            self.disturbed_at = now;
        } else if self.is_ready() {
            self.opened_at = now;
        }
    }

    /// True if wills can be sent to the group now. Without a quorum wills stay with their clients, to save memory.
    pub(super) fn has_wills_to_send(&self) -> bool {
        !self.unsent_wills.is_empty() && self.is_ready()
    }
}

/// Admission of messages.
impl GroupOutbox {
    pub(super) fn set_mark(&mut self, (filter, by): (&str, MarkedBy), is_set: bool, seed: u64) {
        let table = self.refusing.get_or_insert_with(|| Box::new(Table::new(seed)));
        if is_set {
            table.insert(filter, by);
        } else if let Some(id) = table.find(filter) {
            table.remove(id, by.key());
        }
        self.refusing.take_if(|table| table.is_empty());
    }

    /// The marks of the filters that match a topic.
    pub(super) fn marks_for(&self, topic: &str) -> SmallVec<MarkedBy, 4> {
        let mut marks = SmallVec::new();
        self.refusing.iter().for_each(|table| table.matches(topic, |_, all| marks.extend(all)));
        marks
    }

    pub(super) fn has_mark(&self, mark: Mark, topic: &str) -> bool {
        self.refusing.is_some() && self.marks_for(topic).iter().any(|by| by.mark == mark)
    }

    #[inline]
    pub(crate) fn fan_out_weight(&self, topic: &str) -> u64 {
        self.weights.as_ref().map_or(0, |weights| weights.sum_for_topic(topic))
    }

    pub(crate) fn admits_weight(&self, weight: u64) -> bool {
        self.allowance.admits(weight, self.weight)
    }

    /// True if a message to this topic does not fit now, or has to let another broadcast go first.
    pub(crate) fn delays_broadcast(&self, topic: &str) -> bool {
        let weight = self.fan_out_weight(topic);
        weight > 0 && !self.is_unavailable() && (self.reserved_until.is_some() || !self.admits_weight(weight))
    }

    /// Number of further messages with this fan-out weight that are accepted before publishers get back-pressure.
    pub(crate) fn capacity_for(&self, weight: u64) -> usize {
        let free = self.allowance.many.saturating_sub(self.weight + self.unapplied_weight);
        free.checked_div(weight).map_or(usize::MAX, |count| count as usize)
    }

    pub(super) fn set_lagging_voter(&mut self, lags: bool) {
        (self.has_lagging_voter, self.unapplied_weight) = (lags, 0);
    }

    pub(super) fn add_weight(&mut self, weight: u64) {
        (self.weight, self.batch_weight) = (self.weight + weight, self.batch_weight + weight);
    }

    /// True if disk, memory or missing routes do not allow a message to this topic now.
    pub(crate) fn lacks_capacity_for(&self, topic: &str) -> bool {
        self.is_unavailable() || self.scarcity.refuses_topic(topic) || !self.admits_weight(self.fan_out_weight(topic))
    }

    /// False if the group refuses no topic.
    #[inline]
    pub(super) fn may_refuse(&self) -> bool {
        self.scarcity.is_active()
            || self.refusing.is_some()
            || self.weights.is_some()
            || self.is_unavailable()
            || self.disk_share.as_ref().is_some_and(DiskShare::may_refuse)
    }

    /// Returns the reason why the group now refuses messages to this topic, if it does.
    pub(crate) fn refusal_reason(&self, topic: &str) -> Option<DropReason> {
        if self.is_unavailable() {
            return Some(DropReason::NoQuorum);
        }
        let is_full = self.has_mark(Mark::Refuses, topic).then_some(DropReason::QueueRefuses);
        is_full.or_else(|| self.lacks_capacity_for(topic).then_some(DropReason::NoCapacity))
    }

    #[inline]
    pub(crate) fn needs_backpressure(&self) -> bool {
        self.held_bytes() > if self.group.is_subgroup() { SUBGROUP_BYTES_MANY } else { BYTES_MANY }
    }

    #[inline]
    pub(super) fn held_bytes(&self) -> usize {
        self.bytes + self.batch.requests.len() + self.waits.len() * OVERHEAD_BYTES
    }
}

/// Batches and waits.
impl GroupOutbox {
    /// Takes a batch that is due. `last` is the shard's counter of batches.
    #[inline]
    pub(super) fn take_batch(&mut self, last: &mut u64, now: Now) -> Option<RequestBatch> {
        if let Some(batch) = self.closed.pop_front() {
            return Some(batch);
        }
        let has_queries = self.has_queries();
        let RequestBatch { requests, probes, refused, fetches, .. } = &mut self.batch;
        let is_waiting = self.is_postponed || !requests.is_empty();
        // Queries must not overtake the urgent requests that were made before them.
        if self.is_urgent
            || (self.is_postponed && has_queries)
            || (is_waiting && *self.send_at.get_or_insert(now.plus(LAZY_MS)) <= now)
        {
            return Some(self.seal_batch(last));
        }
        has_queries.then(|| RequestBatch {
            group: self.group,
            probes: std::mem::take(probes),
            refused: std::mem::take(refused),
            fetches: std::mem::take(fetches),
            ..RequestBatch::default()
        })
    }

    /// True if the current batch has look-ups, withdrawals or reads, which never wait for later requests.
    #[inline]
    fn has_queries(&self) -> bool {
        !self.batch.probes.is_empty() || !self.batch.refused.is_empty() || !self.batch.fetches.is_empty()
    }

    /// Lets a small batch that is due wait for [`GroupOutbox::release`], at most for [`LAZY_MS`]. Returns true if it waits.
    #[inline]
    pub(super) fn postpone(&mut self, now: Now) -> bool {
        let is_due = self.is_urgent || self.send_at.is_some_and(|at| at <= now);
        if is_due && self.closed.is_empty() && self.batch.requests.len() < POSTPONED_BYTES_MAX && !self.has_queries() {
            self.is_urgent = false;
            if !std::mem::replace(&mut self.is_postponed, true) {
                self.send_at = Some(now.plus(LAZY_MS));
            }
        }
        self.is_postponed
    }

    pub(super) fn release(&mut self) {
        self.is_urgent |= self.is_postponed;
    }

    /// Closes the current batch, so that later requests go into a new one.
    pub(super) fn close_batch(&mut self, last: &mut u64) {
        if self.opened_in.is_some() {
            let batch = self.seal_batch(last);
            self.closed.push_back(batch);
        }
    }

    /// Tells the replicas, after all closed batches, that the shard has taken a step of the division.
    pub(super) fn acknowledge(&mut self, division: DivisionAck) {
        self.closed.push_back(RequestBatch { division, ..RequestBatch::default() });
    }

    fn seal_batch(&mut self, last: &mut u64) -> RequestBatch {
        debug_assert!(self.last <= *last, "one counter numbers the batches of all groups");
        *last += 1;
        let (number, bytes) = (*last, self.batch.requests.len());
        (self.is_urgent, self.is_postponed, self.send_at, self.last) = (false, false, None, number);
        self.used_buffers.clear();
        let (opened_in, weight) = (self.opened_in.take().unwrap_or(number), std::mem::take(&mut self.batch_weight));
        self.uncommitted.push_back(UncommittedBatch { opened_in, number, bytes: bytes + OVERHEAD_BYTES, weight });
        self.bytes += bytes + OVERHEAD_BYTES;
        // The next batch is likely to be as large, and should not be copied while it grows.
        let next = RequestBatch { requests: Vec::with_capacity((2 * bytes).min(512 << 10)), ..RequestBatch::default() };
        RequestBatch { group: self.group, number, ..std::mem::replace(&mut self.batch, next) }
    }

    /// The value of [`UncommittedBatch::opened_in`] for the oldest uncommitted request.
    #[inline]
    pub(super) fn uncommitted_since(&self) -> Option<u64> {
        self.uncommitted.front().map(|batch| batch.opened_in).or(self.opened_in)
    }

    pub(super) fn mark_confirmed(&mut self, number: u64) {
        while let Some(batch) = self.uncommitted.pop_front_if(|batch| batch.number <= number) {
            (self.bytes, self.weight) = (self.bytes - batch.bytes, self.weight - batch.weight);
            if self.has_lagging_voter {
                self.unapplied_weight += batch.weight;
            }
        }
        debug_assert!(
            !self.uncommitted.is_empty() || self.weight == self.batch_weight,
            "committed requests have no weight"
        );
    }

    /// Forgets the waits and the state of a Raft log that has ended. Closed batches are still sent, as they may contain sessions
    /// that have left the shard's memory.
    pub(super) fn end(&mut self) {
        *self = GroupOutbox { group: self.group, closed: std::mem::take(&mut self.closed), ..GroupOutbox::default() };
    }

    /// The serial numbers of the connections with a wait that has timed out, in ascending order.
    pub(super) fn overdue_serials(&self, now: Now) -> Vec<u64> {
        // A claim ends before the CONNECT that waits for it on another node is refused.
        let is_patient = |w: &CommitWait| {
            w.is_patient
                && !(matches!(w.then, AfterCommit::ReleaseApplied(_)) && now.since(w.since) >= FETCH_LIMIT_MS - LAG_MS)
        };
        let is_overdue =
            |w: &&CommitWait| w.until <= now && !(is_patient(w) && self.quorum_timeout.may_wait_longer(w.since, now));
        let mut serials: Vec<u64> = self.waits.iter().filter(is_overdue).map(|w| w.serial).collect();
        serials.sort_unstable();
        serials.dedup();
        serials
    }

    /// Takes all waits of these connections, and withdraws their requests. `serials` is sorted.
    pub(super) fn withdraw(&mut self, serials: &[u64]) -> VecDeque<CommitWait> {
        let (refused, others) = self.waits.drain(..).partition(|wait| serials.binary_search(&wait.serial).is_ok());
        self.waits = others;
        self.batch.requests = withdraw_refused(&self.batch.requests, serials);
        self.batch.refused.extend_from_slice(serials);
        self.batch.refused.sort_unstable();
        refused
    }

    /// The time at which the driver has to take a batch, or `sweep_at` if the shard has deadlines to check before.
    #[inline]
    pub(super) fn wake_at(&self, sweep_at: Now) -> Option<Now> {
        let is_unseen = !self.batch.requests.is_empty() && self.send_at.is_none();
        if self.is_urgent || is_unseen || self.has_queries() || !self.closed.is_empty() {
            return Some(Now(0));
        }
        let check_at = match self.mode {
            _ if !self.waits.is_empty() || self.has_wills_to_send() => Some(sweep_at),
            ReplicaMode::Waiting => self.quorum_timeout.lease_check_at.map(|at| at.max(sweep_at)),
            _ => None,
        };
        cluster::earlier(check_at, self.send_at)
    }

    pub(super) fn shrink(&mut self) {
        self.closed.shrink();
        self.uncommitted.shrink();
        self.waits.shrink();
        self.unrouted.shrink();
        if self.group.is_subgroup() {
            self.batch.requests.shrink_to_fit();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lazy_request_waits_for_the_round_after_its_time_but_not_for_ever() {
        let mut outbox = GroupOutbox::default();
        outbox.batch.requests.push(0);
        for (at, waits, leaves) in [(0, false, false), (LAZY_MS, true, false), (2 * LAZY_MS, true, true)] {
            let (is_waiting, batch) = (outbox.postpone(Now(at)), outbox.take_batch(&mut 0, Now(at)));
            assert_eq!((is_waiting, batch.is_some()), (waits, leaves), "{at}");
        }
    }
}
