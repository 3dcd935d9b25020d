//! Slows a client down if the broker throttles it (decisions/rules.md#bad-records). A smaller window would not do that on a fast link.

use mqtt::Now;

/// A broker that takes fewer messages than this in a second is not taken to throttle.
const RATE_MIN: u64 = 4;
/// The limit ends at this many messages a second.
const RATE_MAX: u64 = 100_000;
/// The rate rises by a sixteenth after the messages of this many seconds, which doubles it in a minute.
const STEP_SECS: u64 = 5;

#[derive(Default)]
pub(super) struct Pace {
    /// The limit, in messages a second.
    rate: Option<u64>,
    /// The earliest time for the next message, in microseconds.
    next_us: u64,
    accepted_at_rate: u64,
    /// The start of the last second in which the broker has accepted messages, their number, and that of the second before.
    second: Now,
    accepted: [u64; 2],
}

impl Pace {
    /// The earliest time for the next message.
    pub fn next_at(&self) -> Now {
        Now(self.next_us / 1_000)
    }

    pub fn record_sent(&mut self, now: Now) {
        self.next_us = self.rate.map_or(0, |rate| self.next_us.max(now.0 * 1_000) + 1_000_000 / rate);
    }

    pub fn record_accepted(&mut self, now: Now) {
        match now.since(self.second) {
            0..1_000 => self.accepted[0] += 1,
            1_000..2_000 => (self.second, self.accepted) = (now, [1, self.accepted[0]]),
            _ => (self.second, self.accepted) = (now, [1, 0]),
        }
        self.accepted_at_rate += 1;
        if let Some(rate) = self.rate.filter(|rate| self.accepted_at_rate >= STEP_SECS * rate) {
            (self.rate, self.accepted_at_rate) = (Some(rate + rate.div_ceil(16)).filter(|it| *it < RATE_MAX), 0);
        }
    }

    /// Goes on with half of the rate that the broker has just accepted.
    pub fn slow_down(&mut self) {
        let [last, earlier] = std::mem::take(&mut self.accepted);
        if last.max(earlier) >= RATE_MIN {
            (self.rate, self.accepted_at_rate) = (Some(last.max(earlier) / 2), 0);
            tracing::warn!(
                messages_per_second = self.rate,
                "another broker does not take all messages, so they go more slowly"
            );
        }
    }
}
