//! The HTTP pipelining depth: the number of requests that are sent on a connection at once.
//!
//! A server processes pipelined requests in sequence. So the depth grows while the server answers quickly. For a slow server
//! it falls to 1, and the requests are spread over different connections.

use std::time::{Duration, Instant};

const REQUESTS_MAX: usize = 256;
/// Maximum time that a request should wait behind other requests on its connection.
const WAIT_MAX: Duration = Duration::from_millis(20);
/// Time for which pipelining is off after a failure: short if the server has handled pipelining before, and long otherwise.
const SHORT_SUSPENSION: Duration = Duration::from_secs(10);
const LONG_SUSPENSION: Duration = Duration::from_secs(3_600);

pub(super) struct PipelineDepth {
    pub requests: usize,
    /// Whether the server has answered pipelined requests correctly since pipelining was last switched off.
    pub is_proven: bool,
    suspended_until: Option<Instant>,
    /// The shortest round-trip time that was measured on any connection.
    round_trip: Duration,
}

impl Default for PipelineDepth {
    fn default() -> PipelineDepth {
        PipelineDepth { requests: 1, is_proven: false, suspended_until: None, round_trip: Duration::MAX }
    }
}

impl PipelineDepth {
    /// Adapts the depth to the duration of an exchange of `count` requests, after which the connection stayed open.
    pub fn adapt(&mut self, count: usize, began: Instant, now: Instant, round_trip: Duration) {
        self.round_trip = self.round_trip.min(round_trip);
        if self.suspended_until.is_some_and(|until| now < until) {
            return;
        }
        let work = (now - began).saturating_sub(self.round_trip);
        let fitting = (WAIT_MAX.as_micros() * count as u128 / work.as_micros().max(1)) as usize;
        let wanted = if work > WAIT_MAX { fitting } else { fitting.min(2 * count).max(self.requests) };
        self.requests = wanted.clamp(1, if self.is_proven { REQUESTS_MAX } else { 2 });
    }

    pub fn suspend(&mut self, now: Instant) {
        if self.suspended_until.is_none_or(|until| now >= until) {
            self.suspended_until = Some(now + if self.is_proven { SHORT_SUSPENSION } else { LONG_SUSPENSION });
        }
        (self.requests, self.is_proven) = (1, false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_depth_follows_the_speed_of_the_server_and_not_its_distance() {
        let (start, round_trip) = (Instant::now(), Duration::from_millis(70));
        let mut depth = PipelineDepth { is_proven: true, ..PipelineDepth::default() };
        let settle = |depth: &mut PipelineDepth, began: Instant, micros_each: u64| {
            for _ in 0..10 {
                let work = Duration::from_micros(micros_each * depth.requests as u64);
                depth.adapt(depth.requests, began, began + round_trip + work, round_trip);
            }
            depth.requests
        };
        assert_eq!([10, 100_000, 1_000].map(|micros| settle(&mut depth, start, micros)), [256, 1, 20]);
        depth.suspend(start);
        depth.suspend(start);
        assert_eq!([start, start + SHORT_SUSPENSION].map(|began| settle(&mut depth, began, 10)), [1, 2]);
    }
}
