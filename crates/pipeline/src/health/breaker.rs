//! The circuit breaker of a pipeline: it detects an outage, and spaces the attempts during the outage.

use mqtt::Now;

const BACK_OFF_MS_MIN: u64 = 100;
const BACK_OFF_MS_MAX: u64 = 5_000;
/// An outage is assumed when this many queues (keys or lanes) in a row start to fail. Repeated failures of one queue do
/// not count, because a bad record causes them too.
const OUTAGE_AFTER: u32 = 3;

#[derive(Default)]
pub(crate) struct CircuitBreaker {
    new_failures: u32,
    outage: Option<Outage>,
    /// True if an outage has begun since the last successful retry of a record that had failed on its own.
    pub(super) was_down: bool,
    random: u64,
}

/// The state of an outage. Batches are sent in rounds with back-off, one batch per lane, however many keys wait.
#[derive(Default)]
struct Outage {
    rounds: u32,
    batches_left: usize,
    /// True if this retry round has sent a batch of new records. One is allowed per round, as all retries may be of bad
    /// records.
    has_first_attempt: bool,
    next_round: Now,
}

impl CircuitBreaker {
    pub fn new(seed: u64) -> CircuitBreaker {
        CircuitBreaker { random: seed | 1, ..CircuitBreaker::default() }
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

    /// Records that a queue (a key or a lane) has started to fail.
    pub fn record_new_failure(&mut self) {
        self.new_failures = self.new_failures.saturating_add(1);
        if self.new_failures >= OUTAGE_AFTER {
            self.begin_outage();
        }
    }

    pub fn begin_outage(&mut self) {
        self.was_down = true;
        self.outage.get_or_insert_default();
    }

    pub fn end_outage(&mut self) {
        (self.new_failures, self.outage) = (0, None);
    }
}
