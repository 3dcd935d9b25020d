//! The look-ahead scan: if nothing else shows whether the receiver works, the records behind a failing record are sent one
//! by one (ADR 0074).
//!
//! At the first delivery, the records that have just failed are rejected. They are never resent, so the key keeps its order.

use mqtt::Now;

use super::outcomes::{Attempt, NextStep};
use super::{Batch, Effects, Pipeline};
use crate::options::KeyOrdering;
use crate::record::{Outcome, Record, Time};
use crate::streams::{Phase, Stream, StreamId};

/// Maximum number of records that one look-ahead scan tries. The limit is lower after `Outcome::Blocked`, because such
/// records are usually good and a scan may reject them.
const RECORDS_MAX: usize = 100;
const BLOCKED_RECORDS_MAX: usize = 16;
/// Maximum age of a scan's last failure. An older failure says nothing about the current state of the receiver.
const FRESH_MS: u64 = 1_000;

pub(super) struct LookaheadScan {
    pub stream: StreamId,
    pub is_in_flight: bool,
    records_max: usize,
    began: Now,
    failed_at: Now,
    /// The numbers of the records that have failed, with their causes. The first is the suspect.
    failures: Vec<(u64, String)>,
}

impl Pipeline {
    /// Starts trying the records behind the first record of a key, which has just failed on its own.
    pub(super) fn begin_scan(&mut self, key: u64, failure: (u64, String), is_blocked: bool, now: Now) {
        let by_key = self.limits.order == KeyOrdering::ByKey;
        self.scan.get_or_insert(LookaheadScan {
            stream: if by_key { StreamId::Main(key) } else { StreamId::Parked(key) },
            is_in_flight: false,
            records_max: if is_blocked { BLOCKED_RECORDS_MAX } else { RECORDS_MAX },
            began: now,
            failed_at: now,
            failures: vec![failure],
        });
    }

    /// Starts the scan's next attempt in the slot of its previous attempt, or ends the scan.
    pub(super) fn continue_scan(&mut self, time: Time) -> Option<Batch> {
        let mut scan = self.scan.take_if(|scan| !scan.is_in_flight)?;
        let (last, _) = *scan.failures.last()?;
        let has_time = |ms_max| time.now.since(scan.began) <= ms_max || scan.failures.len() == 1;
        let goes_on = self.next_limits.is_none()
            && scan.failures.len() < scan.records_max
            && time.now.since(scan.failed_at) <= FRESH_MS
            && self.health.stall.as_ref().is_some_and(|stall| has_time(stall.scan_ms_max(time.now)));
        let take = |stream: &mut Stream| stream.take_after(last).inspect(|_| stream.phase = Phase::InFlight);
        let Some((number, record)) = goes_on.then(|| self.streams.edit(scan.stream, take)).flatten() else {
            self.record_inconclusive_scan(&scan);
            return None;
        };
        let batch = self.launch_batch(scan.stream, vec![number], vec![record], true, time);
        scan.is_in_flight = true;
        self.scan = Some(scan);
        Some(batch)
    }

    fn record_inconclusive_scan(&mut self, scan: &LookaheadScan) {
        self.health.stall.iter_mut().for_each(|stall| stall.record_inconclusive_scan(scan.began, scan.failed_at));
    }

    pub(super) fn end_scan_attempt(
        &mut self,
        mut scan: LookaheadScan,
        (number, record): (u64, Record),
        outcome: Outcome,
        attempt: Attempt,
        out: &mut Effects,
    ) {
        let Time { now, epoch } = attempt.time;
        let cause = match outcome {
            Outcome::Delivered => return self.reject_scanned_records(scan, (number, record), attempt, out),
            Outcome::Failed(cause)
            | Outcome::ServerError(cause)
            | Outcome::Blocked(cause)
            | Outcome::Rejected(cause)
            | Outcome::BatchRejected(cause) => Some(cause),
            Outcome::Retry(_) | Outcome::Skipped => None,
        };
        self.streams.edit(scan.stream, |stream| {
            stream.insert(number, record);
            stream.phase = Phase::Retrying(now.plus(self.health.breaker.back_off_ms(stream.failures)));
        });
        self.stats.retried += 1;
        (scan.failed_at, scan.is_in_flight) = (now, false);
        let Some(cause) = cause else { return self.record_inconclusive_scan(&scan) };
        self.stats.record_error(cause.clone(), epoch);
        scan.failures.push((number, cause));
        self.scan = Some(scan);
    }

    fn reject_scanned_records(
        &mut self,
        scan: LookaheadScan,
        (number, record): (u64, Record),
        attempt: Attempt,
        out: &mut Effects,
    ) {
        let time = attempt.time;
        self.health.record_delivery(attempt.sent);
        let mut streams = std::mem::take(&mut self.streams);
        streams.edit(scan.stream, |stream| {
            for (failed, cause) in scan.failures {
                // The failed record may have expired in the meantime.
                if stream.first_number() == Some(failed)
                    && let Some((_, bad)) = stream.pop()
                {
                    self.blame.record_proven_bad(bad.key, &cause, &self.health, time.now);
                    self.finish_record(failed, &bad, out);
                    self.reject(failed, bad, cause, time, out);
                }
            }
            stream.suspicion = None;
            self.schedule_next_batch(stream, NextStep::Answered, attempt);
        });
        // This delivery proves that the receiver works, so retry all other failing records now, to confirm that they are
        // bad.
        streams.make_all_due_now(time.now);
        self.streams = streams;
        self.stats.count_delivery(time.age(&record), time.epoch);
        self.finish_record(number, &record, out);
    }
}
