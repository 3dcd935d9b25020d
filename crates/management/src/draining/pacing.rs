//! The speed of evictions: small batches at a rate, and a back-off while sessions do not move.

use std::time::{Duration, Instant};

/// Maximum lag that one batch of evictions makes up for. Making up for lag lets a busy node keep the eviction rate.
const CATCH_UP_MAX: Duration = Duration::from_secs(1);
/// Number of consecutive failures after which sessions count as stuck. The pauses between them add up to 3.5 s.
const ATTEMPTS: u32 = 4;
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// A token bucket that spreads evictions evenly. One large batch per second would delay the messages of other clients.
pub struct Pacer {
    /// The fraction of a token that is left over from the last batch.
    credit: f64,
    at: Instant,
}

impl Pacer {
    pub fn new(now: Instant) -> Pacer {
        Pacer { credit: 0.0, at: now }
    }

    /// Returns the number of evictions that are due now, at `rate` per second.
    pub fn take_due_count(&mut self, rate: u32, now: Instant) -> u64 {
        let due = self.credit + (now - self.at).min(CATCH_UP_MAX).as_secs_f64() * f64::from(rate);
        (self.credit, self.at) = (due.fract(), now);
        due as u64
    }
}

/// Exponential back-off after consecutive attempts that have moved no session.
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

    pub fn record_failure(&mut self, now: Instant) {
        self.until = Some(now + PAUSE_MIN.saturating_mul(2_u32.saturating_pow(self.failures)).min(PAUSE_MAX));
        self.failures = self.failures.saturating_add(1);
    }
}
