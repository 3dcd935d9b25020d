//! The end of an attempt: final outcomes, the search for a bad record in a batch, and the parking of its key.

use mqtt::Now;

use super::{Batch, Effects, Flight, Pipeline, due};
use crate::blame::{Failure, PATIENCE_MS, SLOW_MS, Verdict};
use crate::options::Order;
use crate::record::{Outcome, Record, Time};
use crate::streams::{Phase, Stream, StreamId};

/// Halving a batch that has failed slowly would take too long. It is cut into this many parts instead.
const SLOW_PARTS: usize = 128;

/// A batch that has come back: its size, its start and its end.
#[derive(Clone, Copy)]
pub(super) struct Attempt {
    size: usize,
    pub sent: Now,
    pub time: Time,
    /// The buffer or window has room, so no further key waits behind it.
    has_room: bool,
}

/// The consequence of an outcome for the stream of its record.
#[derive(Clone, Copy)]
pub(super) enum Step {
    /// The receiver has taken or rejected the record.
    Answered,
    /// The record is given up, and the next one may be like it.
    GivenUp,
    /// Some record of the batch is the cause.
    Search,
    BackOff,
    RepeatAt(Now),
    Skipped,
}

impl Pipeline {
    /// Ends an attempt. There is an outcome for each record; missing ones are [`Outcome::Skipped`].
    pub fn complete(&mut self, mut batch: Batch, mut outcomes: Vec<Outcome>, time: Time, out: &mut Effects) {
        if batch.is_probe() {
            return self.health.end_probe(outcomes.first(), time.now);
        }
        let Some(Flight { numbers, sent, mut stream, .. }) = self.flights.remove(&batch.slot) else { return };
        if let Some(number) = self.trial.take() {
            if self.turns.end_trial(number, outcomes.first().unwrap_or(&Outcome::Skipped), time.now) {
                self.health.note_answer();
            }
            return;
        }
        let attempt = Attempt { size: numbers.len(), sent, time, has_room: self.room() > 0 };
        outcomes.resize(attempt.size, Outcome::Skipped);
        if outcomes.iter().all(|outcome| *outcome == Outcome::Skipped) {
            // Without a back-off such a sink would be called in a busy loop.
            outcomes[0] = Outcome::Retry("the sink has made no attempt".into());
        }
        if let Some(scan) = self.scan.take_if(|scan| scan.is_in_flight && scan.stream == stream) {
            self.end_scan_attempt(
                scan,
                (numbers[0], batch.records.remove(0)),
                outcomes.remove(0),
                attempt,
                out,
            );
            return self.make_room(out);
        }
        // The streams are set aside, so that one of them and the machine can be changed together.
        let mut streams = std::mem::take(&mut self.streams);
        let by_lane = self.limits.order == Order::ByLane;
        if let (true, StreamId::Main(_), [Outcome::Failed(_) | Outcome::Blocked(_)]) =
            (by_lane, stream, &outcomes[..])
        {
            // The later records of the key follow when they reach the front of the lane.
            streams.edit(stream, |lane| self.schedule(lane, Step::Answered, attempt));
            stream = StreamId::Parked(batch.records[0].key);
        }
        let mut results = numbers.into_iter().zip(batch.records).zip(outcomes).peekable();
        while let Some(((_, Record { key, .. }), _)) = results.peek() {
            let (key, count) = (*key, if by_lane { attempt.size } else { 1 });
            streams.edit(if by_lane { stream } else { StreamId::Main(key) }, |stream| {
                self.settle(stream, results.by_ref().take(count), attempt, out);
                if !by_lane && matches!(stream.phase, Phase::Fresh(_)) && self.blame.is_known(key) {
                    stream.phase = Phase::Retrying(time.now);
                }
            });
        }
        self.streams = streams;
        self.make_room(out);
    }

    /// Applies the outcomes for the records of one stream, and schedules its next batch.
    fn settle(
        &mut self,
        stream: &mut Stream,
        results: impl Iterator<Item = ((u64, Record), Outcome)>,
        attempt: Attempt,
        out: &mut Effects,
    ) {
        let (mut next, mut suspects, mut last_suspect) = (Step::Skipped, 0_usize, 0);
        for ((number, record), outcome) in results {
            let step = self.apply(stream, (number, record), outcome, attempt, out);
            if matches!(step, Step::Search) {
                (suspects, last_suspect) = (suspects + 1, number);
            }
            next = match (next, step) {
                (Step::BackOff, _) | (_, Step::Skipped) | (Step::Search, Step::Answered) => next,
                _ => step,
            };
        }
        self.schedule(stream, next, attempt);
        if suspects > 0 && self.limits.order == Order::ByLane {
            let is_slow = attempt.time.now.since(attempt.sent) >= SLOW_MS;
            stream.batch_max = Some(suspects.div_ceil(if is_slow { SLOW_PARTS } else { 2 }));
            stream.search_until = stream.search_until.max(if is_slow { last_suspect } else { 0 });
        }
    }

    pub(super) fn schedule(&mut self, stream: &mut Stream, step: Step, Attempt { sent, time, .. }: Attempt) {
        let by_key = self.limits.order == Order::ByKey;
        if stream.first_number().is_none_or(|first| first > stream.search_until) {
            stream.batch_max = stream.batch_max.map(|max| 2 * max).filter(|max| *max < self.batch_size());
        }
        match step {
            Step::Answered => (stream.failures, stream.is_stuck) = (0, false),
            Step::GivenUp | Step::RepeatAt(_) => (stream.failures, stream.is_stuck) = (0, by_key),
            Step::BackOff => {
                let is_own_fault = stream.suspicion.is_some() && self.health.is_vouched_for(time.now);
                if stream.failures == 0 && !is_own_fault {
                    self.health.note_new_failure();
                }
                (stream.failures, stream.is_stuck) = (stream.failures.saturating_add(1), by_key);
            }
            Step::Search | Step::Skipped => {}
        }
        if !by_key && (stream.suspicion.is_some() || matches!(step, Step::GivenUp)) {
            stream.batch_max = Some(1);
        }
        stream.phase = match step {
            // The wait for a time-out is part of the back-off.
            Step::BackOff => {
                Phase::Retrying(sent.plus(self.health.back_off_ms(stream.failures)).max(time.now))
            }
            Step::RepeatAt(at) => Phase::Retrying(at),
            Step::Search => Phase::Retrying(time.now),
            Step::Answered | Step::GivenUp | Step::Skipped => {
                Phase::Fresh(due(stream, self.batch_size(), self.options.batch_ms, time))
            }
        };
    }

    /// True if a further dead letter would remove one since which the receiver has taken nothing. Its probes may pass in an outage.
    fn would_lose_a_letter(&self, weight: u64) -> bool {
        self.dead.are_full(weight, self.dead_bytes_max())
            && self.health.given_up_since_delivery() >= self.dead.letters.len()
    }

    /// Finishes a record, or returns it to its stream.
    fn apply(
        &mut self,
        stream: &mut Stream,
        (number, record): (u64, Record),
        outcome: Outcome,
        Attempt { size, sent, time, has_room }: Attempt,
        out: &mut Effects,
    ) -> Step {
        let is_blocked = matches!(outcome, Outcome::Blocked(_));
        let is_alone = size == 1 || self.limits.order == Order::ByKey;
        let (step, cause) = match outcome {
            Outcome::Delivered => {
                match stream.suspicion.take().filter(|it| it.number == number) {
                    Some(_) => self.health.note_recovery(sent),
                    None => self.health.note_delivery(sent),
                }
                self.stats.count_delivery(time.age(&record), time.epoch);
                self.finish(number, &record, out);
                return Step::Answered;
            }
            Outcome::BatchRejected(_) if size > 1 => {
                self.health.note_answer();
                stream.insert(number, record);
                return Step::Search;
            }
            Outcome::Skipped => {
                stream.insert(number, record);
                return Step::Skipped;
            }
            Outcome::BatchRejected(cause) => {
                self.blame.note_rejection(record.key, time.now);
                (Step::Answered, cause)
            }
            Outcome::Rejected(cause) => (Step::Answered, cause),
            Outcome::Retry(cause) => {
                stream.suspicion = None;
                (Step::BackOff, cause)
            }
            Outcome::Failed(cause) | Outcome::Blocked(cause) if !is_alone => (Step::Search, cause),
            Outcome::Failed(cause) | Outcome::Blocked(cause) => {
                // The records behind a bad one must not expire with it.
                let patience_ms = self.options.ttl_ms.map_or(PATIENCE_MS, |ttl| PATIENCE_MS.min(ttl / 2));
                let failure = Failure {
                    number,
                    key: record.key,
                    cause: &cause,
                    is_blocked,
                    waiting: stream.count(),
                    has_room,
                    is_spared: has_room && self.would_lose_a_letter(record.weight() + cause.len() as u64),
                    sent,
                    now: time.now,
                    patience_ms,
                };
                match self.blame.judge(&mut stream.suspicion, &failure, &mut self.health) {
                    Verdict::Bad => (Step::GivenUp, cause),
                    Verdict::Open => (Step::BackOff, cause),
                    Verdict::Scan => {
                        self.begin_scan(record.key, (number, cause.clone()), is_blocked, time.now);
                        (Step::BackOff, cause)
                    }
                    Verdict::RepeatAt(at) => (Step::RepeatAt(at), cause),
                }
            }
        };
        if matches!(step, Step::Answered | Step::GivenUp) {
            stream.suspicion = None;
            self.finish(number, &record, out);
            self.reject(record, cause, time, out);
            if matches!(step, Step::Answered) || self.count == 0 {
                self.health.note_answer();
            }
        } else {
            self.health.failing_since.get_or_insert(time.now);
            self.stats.retried += 1;
            self.stats.note_error(cause, time.epoch);
            stream.insert(number, record);
        }
        step
    }
}
