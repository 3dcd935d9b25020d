//! A circuit breaker: after several requests without an answer, further requests fail immediately for a while.

use std::time::Duration;

use tokio::time::Instant;

use crate::fault::Fault;

/// Number of consecutive errors that open the circuit breaker. The next constants bound the pause until a probe request.
const ERRORS_MAX: u32 = 5;
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// Maximum time to wait for the outcome of a probe request before another probe is admitted.
const PROBE_LIMIT: Duration = Duration::from_secs(15);

#[derive(Default)]
pub struct CircuitBreaker {
    errors: u32,
    /// The end and the length of the pause. `None`: the breaker is closed.
    pause: Option<(Instant, Duration)>,
    last_error: String,
}

impl CircuitBreaker {
    pub fn is_open(&self) -> bool {
        self.pause.is_some()
    }

    /// Returns the error of the last request, which is empty after a success.
    pub fn last_error(&self) -> &str {
        &self.last_error
    }

    /// Fails during a pause. After the pause one request is admitted as a probe.
    pub fn admit(&mut self) -> Result<(), Fault> {
        let Some((until, _)) = &mut self.pause else { return Ok(()) };
        let now = Instant::now();
        if now < *until {
            let why = format!("not asked for a moment after this error: {}", self.last_error);
            return Err(Fault::NoAnswer(why));
        }
        *until = now + PROBE_LIMIT;
        Ok(())
    }

    /// Records the outcome of a request. Any answer closes the breaker, even a refusal.
    pub fn record_outcome(&mut self, error: Option<&Fault>) {
        error.map_or("", Fault::reason).clone_into(&mut self.last_error);
        self.errors = if matches!(error, Some(Fault::NoAnswer(_))) { self.errors + 1 } else { 0 };
        let length = self.pause.map_or(PAUSE_MIN, |(_, length)| (length * 2).min(PAUSE_MAX));
        self.pause = (self.errors >= ERRORS_MAX).then(|| (Instant::now() + length, length));
    }
}
