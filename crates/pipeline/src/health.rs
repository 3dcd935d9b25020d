//! The health of a pipeline's receiver: whether it works, when to probe it, and the spacing of attempts during an outage.

use mqtt::Now;

use crate::record::Outcome;
use crate::stall::FailureStreak;

const BACK_OFF_MS_MIN: u64 = 100;
const BACK_OFF_MS_MAX: u64 = 5_000;
/// Number of streams in a row whose first failure means an outage. Repeated failures do not count: bad records cause them
/// too.
const OUTAGE_AFTER: u32 = 3;
/// Time after a passed probe during which failures of suspect records do not count towards an outage.
const VOUCHED_MS: u64 = 1_000;
/// A receiver is unreliable if more than one record in this many fails on its own and is delivered later.
const RELIABLE_FROM: u64 = 100;
/// Numbers of bad records and of their keys, without any delivery, after which the receiver is suspect despite passed
/// probes.
const DOUBT_RECORDS: u32 = 500;
const DOUBT_KEYS: u32 = 10;
/// Time within which each key's first bad record is given up. After it, a suspect receiver is throttled as in an outage.
const FIRST_WAVE_MS: u64 = 30_000;

/// The circuit breaker of a pipeline, and its probes.
#[derive(Default)]
pub(crate) struct ReceiverHealth {
    pub history: DeliveryCounters,
    new_failures: u32,
    outage: Option<Outage>,
    /// True if an outage has begun since a suspect record was last delivered.
    was_down: bool,
    /// The time of the first failure since the receiver's last answer.
    pub failing_since: Option<Now>,
    /// The start of the latest attempt that has delivered a record.
    delivered_at: Option<Now>,
    probes: ProbeState,
    drought: Option<BadRecordStreak>,
    pub stall: Option<FailureStreak>,
    random: u64,
}

/// The state of an outage. Batches are sent in rounds with back-off, one batch per lane, however many keys wait.
#[derive(Default)]
struct Outage {
    rounds: u32,
    batches_left: usize,
    /// True if this round has had a first attempt. Each round allows one, as all retries may be for bad records.
    has_first_attempt: bool,
    next_round: Now,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct DeliveryCounters {
    /// Number of records delivered without being suspect (`delivered`), and after having failed on their own (`recovered`).
    delivered: u64,
    recovered: u64,
    /// Number of outages that have ended with the delivery of a suspect record.
    outages: u64,
}

/// The state of the health probes. The times of past probes are their start times.
#[derive(Default)]
struct ProbeState {
    /// The time for the next probe, and the time of the latest failure that has requested it.
    wanted: Option<(Now, Now)>,
    is_running: bool,
    /// The latest failure was that of a blocked record, so a passed probe does not end an outage.
    is_for_blocked: bool,
    last: Now,
    /// The start of the last probe that passed; `None` if a later probe has failed.
    passed_at: Option<Now>,
    /// True if the last probe has written a test record, and has not merely got an answer.
    has_written: bool,
    failed_at: Option<Now>,
}

/// Counts the bad records, and their keys, since the last delivery.
struct BadRecordStreak {
    since: Now,
    keys: u32,
    records: u32,
}

impl ReceiverHealth {
    pub fn new(seed: u64) -> ReceiverHealth {
        ReceiverHealth { random: seed | 1, ..ReceiverHealth::default() }
    }

    /// Returns the exponential back-off after `failures` consecutive failures, with a jitter of up to 25 %.
    pub fn back_off_ms(&mut self, failures: u32) -> u64 {
        // Xorshift64.
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        let longest = (BACK_OFF_MS_MIN << (failures.clamp(1, 16) - 1)).min(BACK_OFF_MS_MAX);
        longest - self.random % (longest / 4)
    }

    pub fn is_down(&self) -> bool {
        self.outage.is_some()
    }

    /// The earliest time at which the circuit breaker allows the next retry.
    pub fn earliest_retry_at(&self) -> Now {
        self.outage.as_ref().filter(|it| it.batches_left == 0).map_or(Now(0), |it| it.next_round)
    }

    pub fn earliest_first_attempt_at(&self) -> Now {
        self.outage.as_ref().filter(|it| it.has_first_attempt).map_or(Now(0), |_| self.earliest_retry_at())
    }

    pub fn record_batch_sent(&mut self, lanes: usize, is_retry: bool, now: Now) {
        let Some(mut outage) = self.outage.take() else { return };
        if now >= outage.next_round {
            let rounds = outage.rounds.saturating_add(1);
            let next_round = now.plus(self.back_off_ms(rounds));
            outage = Outage { rounds, batches_left: lanes, has_first_attempt: false, next_round };
        }
        outage.batches_left = outage.batches_left.saturating_sub(1);
        outage.has_first_attempt |= !is_retry;
        self.outage = Some(outage);
    }

    pub fn restart_back_off(&mut self) {
        self.outage = self.outage.take().map(|_| Outage::default());
    }

    /// Records that the receiver has accepted or rejected a record, which shows that it works.
    pub fn record_answer(&mut self) {
        (self.new_failures, self.outage, self.failing_since) = (0, None, None);
    }

    /// Records a delivery by the attempt that began at `sent`. A delivery proves more than a probe, so it may replace one.
    pub fn record_delivery(&mut self, sent: Now) {
        self.record_answer();
        self.history.delivered += 1;
        (self.delivered_at, self.drought, self.stall) = (self.delivered_at.max(Some(sent)), None, None);
        self.probes.wanted.take_if(|(_, failure)| *failure <= sent);
    }

    /// Records the delivery of a record that had failed on its own before, which shows that the receiver was at fault.
    pub fn record_recovery(&mut self, sent: Now) {
        self.record_delivery(sent);
        self.history.delivered -= 1;
        self.history.recovered += 1;
        self.history.outages += u64::from(std::mem::take(&mut self.was_down));
    }

    /// Records that a stream (a key or a lane) has started to fail.
    pub fn record_new_failure(&mut self) {
        self.new_failures = self.new_failures.saturating_add(1);
        if self.new_failures >= OUTAGE_AFTER {
            self.begin_outage();
        }
    }

    /// True if a trusted probe has just passed, so that failures can be attributed to their records.
    pub fn has_recent_passed_probe(&self, now: Now) -> bool {
        self.probes.passed_at.is_some_and(|at| now.since(at) < VOUCHED_MS) && self.trusts_probes(now)
    }

    fn trusts_probes(&self, now: Now) -> bool {
        self.suspect_since().is_none_or(|since| now.since(since) < FIRST_WAVE_MS) && !self.has_long_failure_streak(now)
    }

    /// True if the receiver has only answered its probes for a long time, and the failures look like an outage.
    fn has_long_failure_streak(&self, now: Now) -> bool {
        let is_long = |stall: &FailureStreak| stall.looks_like_outage() && now.since(stall.since) >= FIRST_WAVE_MS;
        !self.probes.has_written && self.stall.as_ref().is_some_and(is_long)
    }

    fn begin_outage(&mut self) {
        self.was_down = true;
        self.outage.get_or_insert_default();
    }

    /// Records that a record, which has been failing from the time `since`, is given up as bad.
    pub fn record_bad_record(&mut self, since: Now, is_first_of_key: bool) {
        let drought = self.drought.get_or_insert(BadRecordStreak { since, keys: 0, records: 0 });
        drought.keys = drought.keys.saturating_add(u32::from(is_first_of_key));
        drought.records = drought.records.saturating_add(1);
    }

    pub fn given_up_since_delivery(&self) -> usize {
        self.drought.as_ref().map_or(0, |drought| drought.records as usize)
    }

    /// The time since which the receiver has passed its probes but accepted no record, although many keys were tried.
    pub fn suspect_since(&self) -> Option<Now> {
        self.drought.as_ref().filter(|it| it.keys >= DOUBT_KEYS && it.records >= DOUBT_RECORDS).map(|it| it.since)
    }

    /// Requests a probe after a failure, at least `interval_ms` after the last probe. A delivery in the meantime cancels it.
    pub fn request_probe(&mut self, interval_ms: u64, is_for_blocked: bool, now: Now) {
        self.probes.is_for_blocked = is_for_blocked;
        let at = now.plus(interval_ms / 5).max(self.probes.last.plus(interval_ms));
        self.probes.wanted = Some((self.probes.wanted.map_or(at, |(earlier, _)| earlier.min(at)), now));
    }

    pub fn probe_at(&self) -> Option<Now> {
        self.probes.wanted.filter(|_| !self.probes.is_running).map(|(at, _)| at)
    }

    pub fn begin_probe(&mut self, now: Now) {
        (self.probes.wanted, self.probes.is_running, self.probes.last) = (None, true, now);
    }

    /// Records the outcome of a health probe. See [`crate::Batch::is_probe`].
    pub fn end_probe(&mut self, outcome: Option<&Outcome>, now: Now) {
        self.probes.has_written = outcome == Some(&Outcome::Delivered);
        let (began, has_passed) =
            (Some(self.probes.last), self.probes.has_written || outcome == Some(&Outcome::Skipped));
        (self.probes.is_running, self.probes.passed_at) = (false, began.filter(|_| has_passed));
        if !has_passed {
            self.probes.failed_at = began;
            if self.delivered_at < began {
                self.begin_outage();
            }
        } else if self.has_long_failure_streak(now) {
            self.begin_outage();
        } else if self.trusts_probes(now) && !self.probes.is_for_blocked {
            (self.new_failures, self.outage) = (0, None);
        }
    }

    pub fn has_delivered_since(&self, time: Now) -> bool {
        self.delivered_at >= Some(time)
    }

    pub fn has_passed_probe_since(&self, time: Now) -> bool {
        self.probes.passed_at >= Some(time)
    }

    pub fn has_probe_written_since(&self, time: Now) -> bool {
        self.probes.has_written && self.has_passed_probe_since(time)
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
