//! Handles the outcomes of an attempt: finishes records, searches a batch for a bad record, and isolates that record's key.

use mqtt::Now;

use super::{Batch, Effects, InflightBatch, Pipeline, next_batch_due, note_fate};
use crate::blame::{BadRecordVerdict, FailedAttempt, NextRetry, PATIENCE_MS, SLOW_MS};
use crate::options::KeyOrdering;
use crate::record::{Fate, Outcome, Record, Time};
use crate::send_queues::{Phase, SendQueue, SendQueueId};

/// A batch that has failed slowly is split into this many parts, because repeated halving would take too long.
const SLOW_PARTS: usize = 128;
/// A delivery after this long without one ends the back-off of all failing records.
const RECOVERY_AFTER_MS: u64 = 5_000;

/// A finished attempt to send a batch: its number of records, its start time and its end time.
#[derive(Clone, Copy)]
pub(super) struct Attempt {
    size: usize,
    pub sent: Now,
    pub time: Time,
    /// Number of queues that wait for a retry.
    retrying: usize,
}

/// The consequence of an outcome for the queue of its record.
#[derive(Clone, Copy)]
enum NextStep {
    /// The receiver has taken or rejected the record.
    Answered,
    /// The record is given up as bad, and the next record of its key may be bad too.
    GivenUp,
    /// An unknown record of the batch has caused the failure, so the batch is split to find it.
    Search,
    /// With the latest time for the retry.
    BackOff(Option<Now>),
    RepeatAt(Now),
    Skipped,
}

impl Pipeline {
    /// Ends an attempt. There is an outcome for each record; missing ones are [`Outcome::Skipped`].
    pub fn complete_attempt(&mut self, batch: Batch, outcomes: Vec<Outcome>, time: Time, out: &mut Effects) {
        let was_stalled = self.health.stall.as_ref().is_some_and(|it| time.now.since(it.since) >= RECOVERY_AFTER_MS);
        self.apply_batch_outcomes(batch, outcomes, time, out);
        // The receiver may work only for a moment, and a good record must not miss that.
        if was_stalled && self.health.stall.is_none() {
            self.queues.make_all_due_now(time.now);
        }
    }

    fn apply_batch_outcomes(&mut self, mut batch: Batch, mut outcomes: Vec<Outcome>, time: Time, out: &mut Effects) {
        if batch.is_probe() {
            return self.health.end_probe(outcomes.first(), time.now);
        }
        let Some(InflightBatch { numbers, sent, mut queue, .. }) = self.flights.remove(&batch.slot) else {
            return;
        };
        if let Some(number) = self.trial.take() {
            if self.turns.record_test_outcome(number, outcomes.first().unwrap_or(&Outcome::Skipped), time.now) {
                self.health.record_answer();
            }
            return;
        }
        let retrying = self.queues.retrying.len() + self.queues.parked.len();
        let attempt = Attempt { size: batch.records.len(), sent, time, retrying };
        outcomes.resize(attempt.size, Outcome::Skipped);
        if outcomes.iter().all(|outcome| *outcome == Outcome::Skipped) {
            // Treat a batch without any attempt as a failure, so that the back-off keeps the sink from being called in a
            // busy loop.
            outcomes[0] = Outcome::Retry("the sink has made no attempt".into());
        }
        if let Some(scan) = self.scan.take_if(|scan| scan.is_in_flight && scan.queue == queue) {
            let tried = (numbers.first().copied(), batch.records.remove(0));
            self.end_scan_attempt(scan, tried, outcomes.remove(0), attempt, out);
            return self.make_room(out);
        }
        if numbers.is_empty() {
            // The scan of this sample has ended meanwhile.
            return self.queues.edit(queue, |queue| queue.phase = Phase::Retrying(time.now));
        }
        // Take the queues out of `self`, so that a queue and the pipeline can be borrowed mutably at the same time.
        let mut queues = std::mem::take(&mut self.queues);
        let by_lane = self.limits.order == KeyOrdering::ByLane;
        if let (true, SendQueueId::Main(_), [Outcome::Failed(_) | Outcome::Blocked(_)]) =
            (by_lane, queue, &outcomes[..])
        {
            // Only the failed record moves to its key's own queue now. Later records of that key follow when they reach the
            // front of the lane.
            queues.edit(queue, |lane| self.schedule_next_batch(lane, NextStep::Answered, attempt));
            queue = SendQueueId::Parked(batch.records[0].key);
        }
        let mut results = numbers.into_iter().zip(batch.records).zip(outcomes).peekable();
        while let Some(((_, Record { key, .. }), _)) = results.peek() {
            let (key, count) = (*key, if by_lane { attempt.size } else { 1 });
            queues.edit(if by_lane { queue } else { SendQueueId::Main(key) }, |queue| {
                self.apply_queue_outcomes(queue, results.by_ref().take(count), attempt, out);
                if !by_lane && matches!(queue.phase, Phase::Fresh(_)) && self.blame.is_suspect_key(key) {
                    queue.phase = Phase::Retrying(time.now);
                }
            });
        }
        self.queues = queues;
        self.make_room(out);
    }

    /// Applies the outcomes for the records of one queue, and schedules its next batch.
    fn apply_queue_outcomes(
        &mut self,
        queue: &mut SendQueue,
        results: impl Iterator<Item = ((u64, Record), Outcome)>,
        attempt: Attempt,
        out: &mut Effects,
    ) {
        let (mut next, mut suspects, mut last_suspect) = (NextStep::Skipped, 0_usize, 0);
        for ((number, record), outcome) in results {
            let step = self.apply_outcome(queue, (number, record), outcome, attempt, out);
            if matches!(step, NextStep::Search) {
                (suspects, last_suspect) = (suspects + 1, number);
            }
            next = match (next, step) {
                (NextStep::BackOff(_), _) | (_, NextStep::Skipped) | (NextStep::Search, NextStep::Answered) => next,
                _ => step,
            };
        }
        self.schedule_next_batch(queue, next, attempt);
        if suspects > 0 && self.limits.order == KeyOrdering::ByLane {
            let is_slow = attempt.time.now.since(attempt.sent) >= SLOW_MS;
            queue.batch_max = Some(suspects.div_ceil(if is_slow { SLOW_PARTS } else { 2 }));
            queue.search_until = queue.search_until.max(if is_slow { last_suspect } else { 0 });
        }
    }

    fn schedule_next_batch(&mut self, queue: &mut SendQueue, step: NextStep, Attempt { sent, time, .. }: Attempt) {
        let by_key = self.limits.order == KeyOrdering::ByKey;
        if queue.first_number().is_none_or(|first| first > queue.search_until) {
            queue.batch_max = queue.batch_max.map(|max| 2 * max).filter(|max| *max < self.batch_size());
        }
        match step {
            NextStep::Answered => (queue.failures, queue.is_stuck) = (0, false),
            NextStep::GivenUp | NextStep::RepeatAt(_) => (queue.failures, queue.is_stuck) = (0, by_key),
            NextStep::BackOff(_) => {
                let is_own_fault = queue.suspicion.is_some() && self.health.has_recent_passed_probe(time.now);
                if queue.failures == 0 && !is_own_fault {
                    self.health.breaker.record_new_failure();
                }
                (queue.failures, queue.is_stuck) = (queue.failures.saturating_add(1), by_key);
            }
            NextStep::Search | NextStep::Skipped => {}
        }
        if !by_key && (queue.suspicion.is_some() || matches!(step, NextStep::GivenUp)) {
            queue.batch_max = Some(1);
        }
        queue.phase = match step {
            // The back-off counts from the start of the attempt, so it includes any wait for a timeout.
            NextStep::BackOff(latest) => {
                let at = sent.plus(self.health.breaker.back_off_ms(queue.failures));
                Phase::Retrying(latest.map_or(at, |latest| at.min(latest)).max(time.now))
            }
            NextStep::RepeatAt(at) => Phase::Retrying(at),
            NextStep::Search => Phase::Retrying(time.now),
            NextStep::Answered | NextStep::GivenUp | NextStep::Skipped => {
                Phase::Fresh(next_batch_due(queue, self.batch_size(), self.options.batch_ms, time))
            }
        };
    }

    /// Finishes a record that the attempt which began at `sent` has delivered.
    pub(super) fn deliver(
        &mut self,
        number: u64,
        record: &Record,
        was_suspect: bool,
        (sent, time): (Now, Time),
        out: &mut Effects,
    ) {
        match self.blame.record_delivery(record.key, number) || was_suspect {
            true => self.health.record_recovery(sent),
            false => self.health.record_delivery(sent),
        }
        self.stats.count_delivery(time.age(record), time.epoch);
        self.finish_record(number, record, out);
        note_fate(&mut self.fates, record, Fate::Delivered, "");
    }

    /// Finishes a record, or returns it to its queue.
    fn apply_outcome(
        &mut self,
        queue: &mut SendQueue,
        (number, record): (u64, Record),
        outcome: Outcome,
        Attempt { size, sent, time, retrying }: Attempt,
        out: &mut Effects,
    ) -> NextStep {
        let is_blocked = matches!(outcome, Outcome::Blocked(_));
        let is_alone = size == 1 || self.limits.order == KeyOrdering::ByKey;
        let (step, cause) = match outcome {
            Outcome::Delivered => {
                let was_suspect = queue.suspicion.take().is_some_and(|it| it.number == number);
                self.deliver(number, &record, was_suspect, (sent, time), out);
                return NextStep::Answered;
            }
            Outcome::BatchRejected(_) if size > 1 => {
                self.health.record_answer();
                queue.insert(number, record);
                return NextStep::Search;
            }
            Outcome::Skipped => {
                queue.insert(number, record);
                return NextStep::Skipped;
            }
            Outcome::BatchRejected(cause) => {
                self.blame.record_batch_rejection(record.key, time.now);
                (NextStep::Answered, cause)
            }
            Outcome::Rejected(cause) => (NextStep::Answered, cause),
            Outcome::Retry(cause) => {
                queue.suspicion = None;
                (NextStep::BackOff(None), cause)
            }
            Outcome::Failed(cause) | Outcome::Blocked(cause) if !is_alone => (NextStep::Search, cause),
            Outcome::Failed(cause) | Outcome::Blocked(cause) => {
                // Give up a bad record within half of the time to live, so that the records behind it do not expire with it.
                let patience_ms = self.options.ttl_ms.map_or(PATIENCE_MS, |ttl| PATIENCE_MS.min(ttl / 2));
                let failure = FailedAttempt {
                    number,
                    key: record.key,
                    is_blocked,
                    failing_keys: retrying + 1,
                    waiting: queue.count(),
                    last_waiting: queue.last_number(),
                    has_sample: self.has_sample(),
                    sent,
                    now: time.now,
                    patience_ms,
                };
                match self.blame.judge_failure(&mut queue.suspicion, &failure, &mut self.health) {
                    BadRecordVerdict::Bad => (NextStep::GivenUp, cause),
                    BadRecordVerdict::Open(retry, scan) => {
                        if let Some(kind) = scan {
                            self.begin_scan(kind, record.key, number, time.now);
                        }
                        match retry {
                            NextRetry::BackOff(latest) => (NextStep::BackOff(latest), cause),
                            NextRetry::At(at) => (NextStep::RepeatAt(at), cause),
                        }
                    }
                }
            }
        };
        if matches!(step, NextStep::Answered | NextStep::GivenUp) {
            queue.suspicion = None;
            self.finish_record(number, &record, out);
            self.reject(number, record, cause, time, out);
            if matches!(step, NextStep::Answered) || self.count == 0 {
                self.health.record_answer();
            }
        } else {
            self.health.failing_since.get_or_insert(time.now);
            self.stats.retried += 1;
            note_fate(&mut self.fates, &record, Fate::Retried, &cause);
            self.stats.record_error(cause, time.epoch);
            queue.insert(number, record);
        }
        step
    }
}
