//! The speed of evictions: small batches at a rate, and a back-off while sessions do not move.

use std::time::{Duration, Instant};

/// The longest delay that a batch makes up for, so that a busy node keeps the rate.
const CATCH_UP_MAX: Duration = Duration::from_secs(1);
/// Failures in a row after which sessions count as stuck. The pauses between them add up to 3.5 s.
const ATTEMPTS: u32 = 4;
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// A token bucket. It spreads a rate over the second, because one batch a second would delay the messages of other clients.
pub struct Pacer {
    /// The fraction that the last batch has left.
    credit: f64,
    at: Instant,
}

impl Pacer {
    pub fn new(now: Instant) -> Pacer {
        Pacer { credit: 0.0, at: now }
    }

    /// Returns the size of the batch that is due at `rate` a second.
    pub fn batch(&mut self, rate: u32, now: Instant) -> u64 {
        let due = self.credit + (now - self.at).min(CATCH_UP_MAX).as_secs_f64() * f64::from(rate);
        (self.credit, self.at) = (due.fract(), now);
        due as u64
    }
}

/// The attempts in a row that have moved no session.
#[derive(Default)]
pub struct Backoff {
    failures: u32,
    until: Option<Instant>,
}

impl Backoff {
    pub fn is_due(&self, now: Instant) -> bool {
        self.until.is_none_or(|until| now >= until)
    }

    pub fn is_stuck(&self) -> bool {
        self.failures >= ATTEMPTS
    }

    pub fn fail(&mut self, now: Instant) {
        self.until = Some(now + PAUSE_MIN.saturating_mul(2_u32.saturating_pow(self.failures)).min(PAUSE_MAX));
        self.failures = self.failures.saturating_add(1);
    }
}
