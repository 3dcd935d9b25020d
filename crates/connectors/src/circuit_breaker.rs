//! A circuit breaker: after the requests of several hosts got no answer, further requests fail immediately for a while.
//!
//! One host can neither open it nor keep it open, since its own requests may cause their failures (decisions/access.md#circuit-breaker-and-fair-queue).

use std::net::IpAddr;
use std::time::Duration;

use tokio::time::Instant;

use crate::fault::Fault;

/// Number of consecutive errors after which the server counts as down, and of their hosts that open the circuit breaker.
const ERRORS_MAX: usize = 5;
/// These bound the pause until a probe request.
const PAUSE_MIN: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(10);
/// Maximum time to wait for the outcome of a probe request before another probe is admitted.
const PROBE_LIMIT: Duration = Duration::from_secs(15);

#[derive(Default)]
pub struct CircuitBreaker {
    errors: usize,
    /// The different hosts of the latest consecutive errors, the newest first.
    hosts: Vec<IpAddr>,
    /// The end and the length of the pause. `None`: the breaker is closed.
    pause: Option<(Instant, Duration)>,
    last_error: String,
}

impl CircuitBreaker {
    /// True if the last requests, of whichever hosts, got no answer.
    pub fn is_down(&self) -> bool {
        self.errors >= ERRORS_MAX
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

    /// Records the outcome of a request that `host` has caused. Any answer closes the breaker, even a refusal.
    pub fn record_outcome(&mut self, host: IpAddr, error: Option<&Fault>) {
        error.map_or("", Fault::reason).clone_into(&mut self.last_error);
        self.errors = if matches!(error, Some(Fault::NoAnswer(_))) { self.errors + 1 } else { 0 };
        if self.errors == 0 || (self.pause.is_some() && self.hosts.first() == Some(&host)) {
            self.hosts.clear();
        } else {
            self.hosts.retain(|known| *known != host);
            self.hosts.insert(0, host);
            self.hosts.truncate(ERRORS_MAX);
        }
        let length = self.pause.map_or(PAUSE_MIN, |(_, length)| (length * 2).min(PAUSE_MAX));
        self.pause = (self.hosts.len() == ERRORS_MAX).then(|| (Instant::now() + length, length));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_host_neither_opens_the_breaker_nor_keeps_it_open() {
        let mut breaker = CircuitBreaker::default();
        for (hosts, is_open) in [(&[1; 9][..], false), (&[2, 3, 4, 5], true), (&[1], true), (&[1], false)] {
            for host in hosts {
                breaker.record_outcome([10, 0, 0, *host].into(), Some(&Fault::NoAnswer(String::new())));
            }
            assert!(breaker.is_down() && breaker.pause.is_some() == is_open, "{hosts:?}");
        }
    }
}
