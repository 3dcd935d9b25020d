//! Limits the lines about single clients that the shipped level keeps. They are evidence for the next morning, so neither a fleet on
//! bad links nor one device in a loop may rotate the log files away.

use std::collections::HashMap;
use std::time::{Duration, Instant};

/// The time that pays for one line, and the unpaid time up to which lines pass: one a second, after a burst of 3,000.
const COST: Duration = Duration::from_secs(1);
const BURST: Duration = Duration::from_secs(3_000);
/// Maximum number of lines for one client and cause in each period.
const REPEATS_MAX: u8 = 3;
const PERIOD: Duration = Duration::from_secs(600);

pub(super) struct ClientLineLimit {
    paid_at: Instant,
    period_began: Instant,
    /// The lines of this period, by the hash of their client and cause. Only a line that passes adds an entry.
    repeats: HashMap<u64, u8>,
    pub omitted: u64,
}

impl ClientLineLimit {
    pub fn new(now: Instant) -> ClientLineLimit {
        ClientLineLimit { paid_at: now, period_began: now, repeats: HashMap::new(), omitted: 0 }
    }

    pub fn admit(&mut self, key: u64, now: Instant) -> bool {
        if now >= self.period_began + PERIOD {
            (self.period_began, self.repeats) = (now, HashMap::new());
        }
        let paid_at = self.paid_at.max(now) + COST;
        if paid_at > now + BURST || self.repeats.get(&key) == Some(&REPEATS_MAX) {
            self.omitted += 1;
            return false;
        }
        *self.repeats.entry(key).or_default() += 1;
        self.paid_at = paid_at;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_one_client_nor_a_fleet_fills_the_log() {
        let now = Instant::now();
        let mut limit = ClientLineLimit::new(now);
        assert_eq!((0..10_000).filter(|_| limit.admit(0, now)).count(), 3);
        assert_eq!((1..10_001).filter(|key| limit.admit(*key, now)).count(), 2_997);
        assert_eq!(limit.omitted, 17_000);
        assert!(limit.admit(0, now + PERIOD));
        assert_eq!((1..10_000).filter(|key| limit.admit(*key, now + PERIOD)).count(), 599);
    }
}
