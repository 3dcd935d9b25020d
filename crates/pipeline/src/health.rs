//! Judges from deliveries, failures and probes whether the receiver of a pipeline works.

mod breaker;
mod probes;

use mqtt::Now;

use crate::record::Outcome;
use crate::stall::FailureStreak;
use breaker::CircuitBreaker;
use probes::Probes;

/// Time after a passed probe during which failures of suspect records do not count towards an outage.
const VOUCHED_MS: u64 = 1_000;
/// A receiver is unreliable if more than one record in this many fails on its own and is delivered later.
const RELIABLE_FROM: u64 = 100;
/// Time in which the first bad record of every failing key is expected to be rejected. If failures go on for longer,
/// attempts are throttled as in an outage.
const FIRST_WAVE_MS: u64 = 30_000;

#[derive(Default)]
pub(crate) struct ReceiverHealth {
    pub history: DeliveryCounters,
    pub breaker: CircuitBreaker,
    pub probes: Probes,
    /// The time of the first failure since the receiver's last answer.
    pub failing_since: Option<Now>,
    /// The start of the latest attempt that has delivered a record.
    delivered_at: Option<Now>,
    /// True if a record has begun to fail on its own since the last delivery.
    pub has_new_suspect: bool,
    pub stall: Option<FailureStreak>,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct DeliveryCounters {
    /// Number of records delivered without being suspect (`delivered`), and after having failed on their own (`recovered`).
    delivered: u64,
    recovered: u64,
    /// Number of outages that ended when a record that had failed on its own was delivered.
    outages: u64,
}

impl ReceiverHealth {
    pub fn new(seed: u64) -> ReceiverHealth {
        ReceiverHealth { breaker: CircuitBreaker::new(seed), ..ReceiverHealth::default() }
    }

    /// Records that the receiver has accepted or rejected a record, which shows that it works.
    pub fn record_answer(&mut self) {
        self.breaker.end_outage();
        self.failing_since = None;
    }

    /// Records a delivery by the attempt that began at `sent`. This proves that the receiver works, so a probe may be
    /// skipped.
    pub fn record_delivery(&mut self, sent: Now) {
        self.record_answer();
        self.history.delivered += 1;
        (self.delivered_at, self.has_new_suspect, self.stall) = (self.delivered_at.max(Some(sent)), false, None);
        self.probes.cancel_requested_until(sent);
    }

    /// Records the delivery of a record that had failed on its own before, which shows that the receiver was at fault.
    pub fn record_recovery(&mut self, sent: Now) {
        self.record_delivery(sent);
        self.history.delivered -= 1;
        self.history.recovered += 1;
        self.history.outages += u64::from(std::mem::take(&mut self.breaker.was_down));
    }

    /// True if a trusted probe has just passed, so that failures can be attributed to their records.
    pub fn has_recent_passed_probe(&self, now: Now) -> bool {
        self.probes.passed_at.is_some_and(|at| now.since(at) < VOUCHED_MS) && !self.has_long_failure_streak(now)
    }

    /// Returns true if several keys have long been failing without any delivery. Probes do not show every outage.
    fn has_long_failure_streak(&self, now: Now) -> bool {
        self.stall.as_ref().is_some_and(|stall| stall.failing_keys > 1 && now.since(stall.since) >= FIRST_WAVE_MS)
    }

    /// Records that a record has failed on its own.
    pub fn record_suspect_failure(&mut self, failing_keys: usize, now: Now) {
        self.stall.get_or_insert_with(|| FailureStreak::new(now)).failing_keys = failing_keys;
    }

    /// Records the outcome of a health probe. See [`crate::Batch::is_probe`].
    pub fn end_probe(&mut self, outcome: Option<&Outcome>, now: Now) {
        if !self.probes.end(outcome, now) {
            if !self.has_delivered_since(self.probes.last) {
                self.breaker.begin_outage();
            }
        } else if self.has_long_failure_streak(now) {
            self.breaker.begin_outage();
        } else {
            self.breaker.end_outage();
        }
    }

    pub fn has_delivered_since(&self, time: Now) -> bool {
        self.delivered_at >= Some(time)
    }

    /// Returns the number of records that were delivered without a failure since the counters were `before`.
    pub fn delivered_since(&self, before: DeliveryCounters) -> u64 {
        self.history.delivered - before.delivered
    }

    pub fn has_failed_probe_since(&self, time: Now) -> bool {
        self.probes.failed_at >= Some(time) && !self.has_delivered_since(time)
    }

    /// False if the receiver, not the records, has often caused the failures since the counters were `before`.
    pub fn is_reliable_since(&self, before: DeliveryCounters) -> bool {
        let DeliveryCounters { delivered, recovered, outages } = self.history;
        outages == before.outages && (recovered - before.recovered) * RELIABLE_FROM <= delivered - before.delivered
    }
}
