//! The time from reading a message to writing it, for the metrics.
//!
//! A turn of the shard reads first and writes last. So one look at the clock at each end of the turn is enough for all messages
//! in between, however many they are.

use std::time::Instant;

use platform::histogram::Histogram;

/// Measures the messages of a shard to clients.
pub struct LatencyMeter {
    turn_began: Instant,
    /// Messages that the shard had sent before this turn.
    sent_before: u64,
    /// When siblings read messages that arrived in this turn, and how many were sent to clients.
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

    /// A turn begins. `sent` is the number of messages to clients since the start.
    pub fn begin_turn(&mut self, sent: u64) {
        self.turn_began = Instant::now();
        self.sent_before = sent;
    }

    /// Returns when this turn has begun to read.
    pub fn turn_began(&self) -> Instant {
        self.turn_began
    }

    /// A batch of messages that a sibling has read has led to `count` messages to clients.
    pub fn sibling_sent(&mut self, read_at: Instant, count: u64) {
        if count > 0 {
            self.from_siblings.push((read_at, count));
        }
    }

    /// All output of the turn has been written.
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

    /// The times so far.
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
        let long_ago =
            meter.turn_began().checked_sub(Duration::from_secs(100)).expect("the clock runs longer");
        meter.sibling_sent(long_ago, 3);
        meter.end_turn(15);
        meter.begin_turn(15);
        meter.end_turn(15);
        let histogram = meter.histogram();
        assert_eq!(histogram.counts.iter().sum::<u64>(), 5);
        assert_eq!(histogram.counts.last(), Some(&3));
        assert!((300.0..301.0).contains(&histogram.sum));
    }
}
