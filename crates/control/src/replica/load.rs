//! The share of the time that the turns of the twelve groups take.

use std::time::Duration;

/// Milliseconds over which the load is measured.
const WINDOW_MS: u64 = 100;
/// Percent of the time in turns at which the groups leave shard 0, and at which they return.
const HIGH_PERCENT: u128 = 25;
const LOW_PERCENT: u128 = 10;

/// Tells whether the turns of the groups take so much time that a shard should not run them.
#[derive(Default)]
pub(super) struct LoadMeter {
    began_at: u64,
    spent: Duration,
    is_high: bool,
}

impl LoadMeter {
    pub fn is_high(&self) -> bool {
        self.is_high
    }

    pub fn record_turn(&mut self, spent: Duration, now: u64) {
        self.spent += spent;
        if now >= self.began_at + WINDOW_MS {
            let percent = self.spent.as_micros() / u128::from(10 * (now - self.began_at));
            let is_high = percent >= if self.is_high { LOW_PERCENT } else { HIGH_PERCENT };
            *self = LoadMeter { began_at: now, spent: Duration::ZERO, is_high };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_high_load_ends_at_a_lower_level_than_it_begins() {
        let mut meter = LoadMeter::default();
        for (window, (percent, is_high)) in (1..).zip([(20, false), (30, true), (15, true), (5, false), (15, false)]) {
            meter.record_turn(Duration::from_millis(percent * WINDOW_MS / 100), window * WINDOW_MS);
            assert_eq!(meter.is_high(), is_high, "window {window}");
        }
    }
}
