//! The look-ahead scan: if nothing else shows whether the receiver works, the records behind a failing record are sent one
//! by one (decisions/rules.md#bad-records).
//!
//! A scan ends with its first delivery, and then the failing record is repeated. So at most one record overtakes a good one when
//! an outage ends during a scan.

use mqtt::Now;

use super::outcomes::Attempt;
use super::{Batch, Effects, Pipeline};
use crate::blame::{MANY_KEYS, ScanKind};
use crate::options::KeyOrdering;
use crate::record::{Outcome, Record, Time};
use crate::send_queues::{Phase, SendQueueId};
use crate::stall::ScanLimit;

/// Maximum age of a scan's last failure. An older failure says nothing about the current state of the receiver.
const FRESH_MS: u64 = 1_000;

pub(super) struct LookaheadScan {
    pub queue: SendQueueId,
    pub is_in_flight: bool,
    kind: ScanKind,
    limit: ScanLimit,
    began: Now,
    failed_at: Now,
    /// Number of the records tried, and the sequence number of the last one.
    count: usize,
    last: u64,
    /// The phase of the queue before the scan.
    phase: Option<Phase>,
}

/// A copy of a record beyond a full read window. A scan tries it last, as bad records may fill the whole window.
pub(super) struct Sample {
    record: Record,
    has_failed: bool,
}

impl Pipeline {
    /// True if a driver that has no room to push its records should look for one to pass to [`Pipeline::offer_sample`].
    pub fn wants_sample(&self) -> bool {
        let Some(stall) = &self.health.stall else { return false };
        let could_be_better = |it: &Sample| stall.failing_keys < MANY_KEYS && self.is_failing_key(it.record.key);
        self.sample.as_ref().is_none_or(|it| it.has_failed || could_be_better(it))
    }

    /// Offers a record that has no room in the read window. If the pipeline sends it, the receiver gets it again in its turn.
    pub fn offer_sample(&mut self, record: &Record) {
        if self.wants_sample() && (!self.has_sample() || !self.is_failing_key(record.key)) {
            self.sample = Some(Sample { record: record.clone(), has_failed: false });
        }
    }

    pub(super) fn has_sample(&self) -> bool {
        self.sample.as_ref().is_some_and(|sample| !sample.has_failed)
    }

    fn is_failing_key(&self, key: u64) -> bool {
        self.queues.contains(self.own_queue_of(key))
    }

    fn own_queue_of(&self, key: u64) -> SendQueueId {
        if self.limits.order == KeyOrdering::ByKey { SendQueueId::Main(key) } else { SendQueueId::Parked(key) }
    }

    /// Starts trying the records behind the first record of a key, which has just failed on its own.
    pub(super) fn begin_scan(&mut self, kind: ScanKind, key: u64, number: u64, now: Now) {
        let Some(stall) = self.health.stall.as_ref().filter(|_| self.scan.is_none()) else { return };
        let (limit, last) = match kind {
            ScanKind::Full => (stall.scan_limit(now), number),
            ScanKind::After(last) => (Some(stall.long_scan(now)), last),
        };
        self.scan = limit.map(|limit| LookaheadScan {
            queue: self.own_queue_of(key),
            is_in_flight: false,
            kind,
            limit,
            began: now,
            failed_at: now,
            count: 0,
            last,
            phase: None,
        });
    }

    /// Starts the scan's next attempt in the slot of its previous attempt, or ends the scan.
    pub(super) fn continue_scan(&mut self, time: Time) -> Option<Batch> {
        let mut scan = self.scan.take_if(|scan| !scan.is_in_flight)?;
        let goes_on = self.next_limits.is_none() && time.now.since(scan.failed_at) <= FRESH_MS;
        let has_time = scan.count < scan.limit.records && time.now.since(scan.began) <= scan.limit.ms;
        let sample = &self.sample;
        let next = self.queues.edit(scan.queue, |queue| {
            let later = (goes_on && has_time).then(|| queue.take_after(scan.last)).flatten();
            let next = later.map(|(number, record)| (vec![number], record));
            let next = next.or_else(|| Some((Vec::new(), sample.as_ref().filter(|_| goes_on)?.record.clone())))?;
            scan.phase.get_or_insert(std::mem::replace(&mut queue.phase, Phase::InFlight));
            Some(next)
        });
        let Some((numbers, record)) = next else {
            self.record_inconclusive_scan(&scan);
            return None;
        };
        let batch = self.launch_batch(scan.queue, numbers, vec![record], true, time);
        (scan.is_in_flight, scan.count) = (true, scan.count + 1);
        self.scan = Some(scan);
        Some(batch)
    }

    fn record_inconclusive_scan(&mut self, scan: &LookaheadScan) {
        if let Some(stall) = self.health.stall.as_mut().filter(|_| scan.kind == ScanKind::Full) {
            stall.record_inconclusive_scan(scan.limit, scan.began, scan.failed_at);
        }
    }

    /// Ends an attempt of a scan. A sample has no `number`.
    pub(super) fn end_scan_attempt(
        &mut self,
        mut scan: LookaheadScan,
        (number, record): (Option<u64>, Record),
        outcome: Outcome,
        Attempt { sent, time, .. }: Attempt,
        out: &mut Effects,
    ) {
        (scan.failed_at, scan.is_in_flight, scan.last) = (time.now, false, number.unwrap_or(scan.last));
        let is_delivered = outcome == Outcome::Delivered;
        let goes_on = number.is_some() && !matches!(outcome, Outcome::Delivered | Outcome::Retry(_) | Outcome::Skipped);
        let mut kept = None;
        match (number, outcome) {
            (None, Outcome::Delivered) => {
                self.sample = None;
                self.health.record_delivery(sent);
            }
            (None, _) => self.sample.iter_mut().for_each(|sample| sample.has_failed = true),
            (Some(number), Outcome::Delivered) => self.deliver(number, &record, false, (sent, time), out),
            (Some(number), Outcome::Rejected(cause) | Outcome::BatchRejected(cause)) => {
                self.finish_record(number, &record, out);
                self.reject(number, record, cause, time, out);
            }
            (Some(number), Outcome::Failed(cause) | Outcome::Blocked(cause)) => {
                let is_first = self.blame.record_scanned_failure(record.key, number, &self.health, time.now);
                // A record that has only waited for its first attempt since before the last delivery is no sign of a new outage.
                let created = Now(time.now.0.saturating_sub(time.age(&record)));
                let is_new = is_first && !self.health.has_delivered_since(created);
                self.health.has_new_suspect |= is_new && scan.kind == ScanKind::Full;
                self.stats.record_error(cause, time.epoch);
                kept = Some((number, record));
            }
            (Some(number), Outcome::Retry(_) | Outcome::Skipped) => kept = Some((number, record)),
        }
        self.stats.retried += u64::from(kept.is_some());
        self.queues.edit(scan.queue, |queue| {
            kept.into_iter().for_each(|(number, record)| queue.insert(number, record));
            queue.phase = match scan.phase {
                Some(Phase::Retrying(at)) if !is_delivered => Phase::Retrying(at),
                _ => Phase::Retrying(time.now),
            };
        });
        if goes_on {
            self.scan = Some(scan);
        } else if !is_delivered {
            self.record_inconclusive_scan(&scan);
        }
    }
}
