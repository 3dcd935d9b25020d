//! The time from reading a message to writing it, for the metrics.
//!
//! Each loop iteration (turn) of the shard reads first and writes last. So reading the clock once at each end of the
//! iteration is enough for any number of messages.

use std::time::Instant;

use platform::histogram::Histogram;

/// Measures the latency of the messages that a shard sends to clients.
pub struct LatencyMeter {
    turn_began: Instant,
    /// Number of messages that the shard had sent before this loop iteration.
    sent_before: u64,
    /// For each batch from a sibling shard in this iteration: when it was read, and how many messages were sent to clients.
    from_siblings: Vec<(Instant, u64)>,
    histogram: Histogram,
}

impl LatencyMeter {
    pub fn new() -> LatencyMeter {
        LatencyMeter {
            turn_began: Instant::now(),
            sent_before: 0,
            from_siblings: Vec::new(),
            histogram: Histogram::default(),
        }
    }

    /// Starts a loop iteration. `sent` is the total number of messages sent to clients so far.
    pub fn begin_turn(&mut self, sent: u64) {
        self.turn_began = Instant::now();
        self.sent_before = sent;
    }

    /// Returns the time at which the current loop iteration started.
    pub fn turn_began(&self) -> Instant {
        self.turn_began
    }

    /// Records that a batch, which a sibling shard read at `read_at`, has resulted in `count` messages to clients.
    pub fn record_sibling_batch(&mut self, read_at: Instant, count: u64) {
        if count > 0 {
            self.from_siblings.push((read_at, count));
        }
    }

    /// Records the latencies of this loop iteration. Call this after all its output has been written.
    pub fn end_turn(&mut self, sent: u64) {
        let mut own = sent - self.sent_before;
        if own == 0 {
            return;
        }
        let now = Instant::now();
        for (read_at, count) in self.from_siblings.drain(..) {
            self.histogram.observe(now - read_at, count);
            own -= count;
        }
        if own > 0 {
            self.histogram.observe(now - self.turn_began, own);
        }
    }

    /// Returns the histogram of all latencies measured so far.
    pub fn histogram(&self) -> &Histogram {
        &self.histogram
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn messages_from_siblings_count_from_the_time_when_those_read_them() {
        let mut meter = LatencyMeter::new();
        meter.begin_turn(10);
        let long_ago = meter.turn_began().checked_sub(Duration::from_secs(100)).expect("the clock runs longer");
        meter.record_sibling_batch(long_ago, 3);
        meter.end_turn(15);
        meter.begin_turn(15);
        meter.end_turn(15);
        let histogram = meter.histogram();
        assert_eq!(histogram.counts.iter().sum::<u64>(), 5);
        assert_eq!(histogram.counts.last(), Some(&3));
        assert!((300.0..301.0).contains(&histogram.sum));
    }
}
