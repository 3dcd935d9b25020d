//! The knowledge of a pipeline about its receiver: whether it works, when to ask it, and the spacing of attempts during an outage.

use mqtt::Now;

use crate::record::Outcome;
use crate::stall::Stall;

const BACK_OFF_MS_MIN: u64 = 100;
const BACK_OFF_MS_MAX: u64 = 5_000;
/// So many streams in a row that begin to fail are an outage. Repeated failures do not count: they may be those of bad records.
const OUTAGE_AFTER: u32 = 3;
/// Suspects do not count either for so long after a probe has passed.
const VOUCHED_MS: u64 = 1_000;
/// A receiver is unreliable if more than one of so many records fails alone and is delivered later.
const RELIABLE_FROM: u64 = 100;
/// A receiver that passes its probes is in doubt after so many bad records, of so many keys, without one delivery.
const DOUBT_RECORDS: u32 = 500;
const DOUBT_KEYS: u32 = 10;
/// The first bad record of each key ends within this time. Afterwards a receiver in doubt gets only the attempts of an outage.
const FIRST_WAVE_MS: u64 = 30_000;

/// The circuit breaker of a pipeline, and its probes.
#[derive(Default)]
pub(crate) struct Health {
    pub history: History,
    new_failures: u32,
    outage: Option<Outage>,
    /// An outage has begun since the last recovery of a suspect.
    was_down: bool,
    /// The first failure since the last answer.
    pub failing_since: Option<Now>,
    /// The start of the latest attempt that has delivered a record.
    delivered_at: Option<Now>,
    probes: Probes,
    drought: Option<Drought>,
    pub stall: Option<Stall>,
    random: u64,
}

/// Batches leave in rounds, one for each lane, however many keys wait.
#[derive(Default)]
struct Outage {
    rounds: u32,
    batches_left: usize,
    /// A round always has room for one first attempt, as all others may be those of bad records.
    has_first_attempt: bool,
    next_round: Now,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct History {
    /// Records that were delivered without a suspicion, and after one.
    delivered: u64,
    recovered: u64,
    /// Outages that have ended with such a recovery.
    outages: u64,
}

/// All times are those at which a probe has begun.
#[derive(Default)]
struct Probes {
    /// The time for the next one, and the latest failure that asks for it.
    wanted: Option<(Now, Now)>,
    is_running: bool,
    /// The latest failure was that of a blocked record, so a passed probe does not end an outage.
    is_for_blocked: bool,
    last: Now,
    /// `None` if a later one has failed.
    passed_at: Option<Now>,
    /// That one has written a record on trial.
    has_written: bool,
    failed_at: Option<Now>,
}

/// The bad records since the last delivery.
struct Drought {
    since: Now,
    keys: u32,
    records: u32,
}

impl Health {
    pub fn new(seed: u64) -> Health {
        Health { random: seed | 1, ..Health::default() }
    }

    /// The wait after a number of failures in a row, with a jitter of a quarter.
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

    /// The earliest time for the next repeated attempt.
    pub fn allows_retry_at(&self) -> Now {
        self.outage.as_ref().filter(|it| it.batches_left == 0).map_or(Now(0), |it| it.next_round)
    }

    pub fn allows_first_attempt_at(&self) -> Now {
        self.outage.as_ref().filter(|it| it.has_first_attempt).map_or(Now(0), |_| self.allows_retry_at())
    }

    pub fn note_batch(&mut self, lanes: usize, is_retry: bool, now: Now) {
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

    /// The receiver has taken or rejected a record, so it works.
    pub fn note_answer(&mut self) {
        (self.new_failures, self.outage, self.failing_since) = (0, None, None);
    }

    /// The attempt that has begun at `sent` has delivered a record. That says more than a probe could.
    pub fn note_delivery(&mut self, sent: Now) {
        self.note_answer();
        self.history.delivered += 1;
        (self.delivered_at, self.drought, self.stall) = (self.delivered_at.max(Some(sent)), None, None);
        self.probes.wanted.take_if(|(_, failure)| *failure <= sent);
    }

    /// The same for a record that has failed alone before. So the receiver was the cause.
    pub fn note_recovery(&mut self, sent: Now) {
        self.note_delivery(sent);
        self.history.delivered -= 1;
        self.history.recovered += 1;
        self.history.outages += u64::from(std::mem::take(&mut self.was_down));
    }

    /// A stream has failed for the first time in a row.
    pub fn note_new_failure(&mut self) {
        self.new_failures = self.new_failures.saturating_add(1);
        if self.new_failures >= OUTAGE_AFTER {
            self.begin_outage();
        }
    }

    /// True if a probe has just shown that failures are those of their records.
    pub fn is_vouched_for(&self, now: Now) -> bool {
        self.probes.passed_at.is_some_and(|at| now.since(at) < VOUCHED_MS) && self.trusts_probes(now)
    }

    fn trusts_probes(&self, now: Now) -> bool {
        self.in_doubt_since().is_none_or(|since| now.since(since) < FIRST_WAVE_MS)
            && !self.has_long_stall(now)
    }

    /// True if the receiver has only answered its probes for a long time, and the failures look like an outage.
    fn has_long_stall(&self, now: Now) -> bool {
        let is_long = |stall: &Stall| stall.looks_like_outage() && now.since(stall.since) >= FIRST_WAVE_MS;
        !self.probes.has_written && self.stall.as_ref().is_some_and(is_long)
    }

    fn begin_outage(&mut self) {
        self.was_down = true;
        self.outage.get_or_insert_default();
    }

    /// A record that has failed since some time is given up.
    pub fn note_bad_record(&mut self, since: Now, is_first_of_key: bool) {
        let drought = self.drought.get_or_insert(Drought { since, keys: 0, records: 0 });
        drought.keys = drought.keys.saturating_add(u32::from(is_first_of_key));
        drought.records = drought.records.saturating_add(1);
    }

    pub fn given_up_since_delivery(&self) -> usize {
        self.drought.as_ref().map_or(0, |drought| drought.records as usize)
    }

    /// The time since which the receiver has passed its probes and has taken no record, although many keys have tried.
    pub fn in_doubt_since(&self) -> Option<Now> {
        self.drought
            .as_ref()
            .filter(|it| it.keys >= DOUBT_KEYS && it.records >= DOUBT_RECORDS)
            .map(|it| it.since)
    }

    /// Asks for a probe after a failure, at least `interval_ms` after the last one. A delivery in the meantime makes it needless.
    pub fn want_probe(&mut self, interval_ms: u64, is_for_blocked: bool, now: Now) {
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

    /// See [`crate::Batch::is_probe`].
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
        } else if self.has_long_stall(now) {
            self.begin_outage();
        } else if self.trusts_probes(now) && !self.probes.is_for_blocked {
            (self.new_failures, self.outage) = (0, None);
        }
    }

    pub fn has_delivered_since(&self, time: Now) -> bool {
        self.delivered_at >= Some(time)
    }

    pub fn has_passed_since(&self, time: Now) -> bool {
        self.probes.passed_at >= Some(time)
    }

    pub fn has_written_since(&self, time: Now) -> bool {
        self.probes.has_written && self.has_passed_since(time)
    }

    pub fn was_sick_since(&self, time: Now) -> bool {
        self.probes.failed_at >= Some(time) && !self.has_delivered_since(time)
    }

    /// False if failures since then have often been those of the receiver.
    pub fn is_reliable_since(&self, before: History) -> bool {
        let History { delivered, recovered, outages } = self.history;
        outages == before.outages
            && (recovered - before.recovered) * RELIABLE_FROM <= delivered - before.delivered
    }
}
