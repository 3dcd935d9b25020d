//! The scan: when nothing else shows whether the receiver works, the records behind a suspect are tried one by one (ADR 0074).
//!
//! The first delivery condemns those that have just failed before it. They are never sent again, so the key keeps its order.

use mqtt::Now;

use super::outcomes::{Attempt, Step};
use super::{Batch, Effects, Pipeline};
use crate::options::Order;
use crate::record::{Outcome, Record, Time};
use crate::streams::{Phase, Stream, StreamId};

/// The most records of a scan. Blocked ones are usually good, so fewer of them are put at risk.
const RECORDS_MAX: usize = 100;
const BLOCKED_RECORDS_MAX: usize = 16;
/// An older failure says nothing about the present state of the receiver.
const FRESH_MS: u64 = 1_000;

pub(super) struct Scan {
    pub stream: StreamId,
    pub is_in_flight: bool,
    records_max: usize,
    began: Now,
    failed_at: Now,
    /// The numbers of the records that have failed, with their causes. The first is the suspect.
    failures: Vec<(u64, String)>,
}

impl Pipeline {
    /// The first record of a key has just failed alone.
    pub(super) fn begin_scan(&mut self, key: u64, failure: (u64, String), is_blocked: bool, now: Now) {
        let by_key = self.limits.order == Order::ByKey;
        self.scan.get_or_insert(Scan {
            stream: if by_key { StreamId::Main(key) } else { StreamId::Parked(key) },
            is_in_flight: false,
            records_max: if is_blocked { BLOCKED_RECORDS_MAX } else { RECORDS_MAX },
            began: now,
            failed_at: now,
            failures: vec![failure],
        });
    }

    /// Starts the next attempt of the scan in the slot of its last one, or ends it.
    pub(super) fn continue_scan(&mut self, time: Time) -> Option<Batch> {
        let mut scan = self.scan.take_if(|scan| !scan.is_in_flight)?;
        let (last, _) = *scan.failures.last()?;
        let has_time = |ms_max| time.now.since(scan.began) <= ms_max || scan.failures.len() == 1;
        let goes_on = self.next_limits.is_none()
            && scan.failures.len() < scan.records_max
            && time.now.since(scan.failed_at) <= FRESH_MS
            && self.health.stall.as_ref().is_some_and(|stall| has_time(stall.scan_ms_max(time.now)));
        let take = |stream: &mut Stream| stream.take_behind(last).inspect(|_| stream.phase = Phase::InFlight);
        let Some((number, record)) = goes_on.then(|| self.streams.edit(scan.stream, take)).flatten() else {
            self.note_vain_scan(&scan);
            return None;
        };
        let batch = self.launch(scan.stream, vec![number], vec![record], true, time);
        scan.is_in_flight = true;
        self.scan = Some(scan);
        Some(batch)
    }

    fn note_vain_scan(&mut self, scan: &Scan) {
        self.health.stall.iter_mut().for_each(|stall| stall.note_vain_scan(scan.began, scan.failed_at));
    }

    pub(super) fn end_scan_attempt(
        &mut self,
        mut scan: Scan,
        (number, record): (u64, Record),
        outcome: Outcome,
        attempt: Attempt,
        out: &mut Effects,
    ) {
        let Time { now, epoch } = attempt.time;
        let cause = match outcome {
            Outcome::Delivered => return self.condemn(scan, (number, record), attempt, out),
            Outcome::Failed(cause)
            | Outcome::Blocked(cause)
            | Outcome::Rejected(cause)
            | Outcome::BatchRejected(cause) => Some(cause),
            Outcome::Retry(_) | Outcome::Skipped => None,
        };
        self.streams.edit(scan.stream, |stream| {
            stream.insert(number, record);
            stream.phase = Phase::Retrying(now.plus(self.health.back_off_ms(stream.failures)));
        });
        self.stats.retried += 1;
        (scan.failed_at, scan.is_in_flight) = (now, false);
        let Some(cause) = cause else { return self.note_vain_scan(&scan) };
        self.stats.note_error(cause.clone(), epoch);
        scan.failures.push((number, cause));
        self.scan = Some(scan);
    }

    fn condemn(&mut self, scan: Scan, (number, record): (u64, Record), attempt: Attempt, out: &mut Effects) {
        let time = attempt.time;
        self.health.note_delivery(attempt.sent);
        let mut streams = std::mem::take(&mut self.streams);
        streams.edit(scan.stream, |stream| {
            for (failed, cause) in scan.failures {
                // It may have expired meanwhile.
                if stream.first_number() == Some(failed)
                    && let Some((_, bad)) = stream.pop()
                {
                    self.blame.note_proof(bad.key, &cause, &self.health, time.now);
                    self.finish(failed, &bad, out);
                    self.reject(bad, cause, time, out);
                }
            }
            stream.suspicion = None;
            self.schedule(stream, Step::Answered, attempt);
        });
        // The next failure of each other suspect is confirmed now.
        streams.make_due(time.now);
        self.streams = streams;
        self.stats.count_delivery(time.age(&record), time.epoch);
        self.finish(number, &record, out);
    }
}
