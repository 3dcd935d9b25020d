//! Detection of clients that reconnect too often (`flapping_detect_policy`). A client id has one home shard, so each shard
//! counts the connects of its own client ids.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use mqtt::Now;

/// Maximum number of client ids in the current map of connect counts. A full map replaces the previous map, and both are
/// searched. This avoids scanning all counts for expired entries while a client waits.
const COUNTED_MAX: usize = 50_000;

/// Thresholds and ban duration for flapping detection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FlappingPolicy {
    /// Number of connections after which a client is banned.
    pub connects_max: u32,
    /// Time window in which the connections are counted.
    pub within: Duration,
    /// Duration of the ban.
    pub banned_for: Duration,
}

/// Milliseconds for which this shard refuses a flapping client directly, until the cluster-wide ban is in effect.
const KEPT_OUT_MS: u64 = 1_000;

/// Connection counts by hash of the client id, as client ids can be long.
#[derive(Default)]
pub struct FlappingDetector {
    hasher: RandomState,
    counts: HashMap<u64, ConnectCount>,
    before: HashMap<u64, ConnectCount>,
}

struct ConnectCount {
    since: Now,
    connects: u32,
    kept_out_until: Now,
}

impl FlappingDetector {
    /// Counts a connection. Returns whether the client must be refused.
    pub fn count_connect_and_is_flapping(&mut self, client: &str, policy: FlappingPolicy, now: Now) -> bool {
        let within = policy.within.as_millis() as u64;
        let client = self.hasher.hash_one(client);
        if self.counts.len() >= COUNTED_MAX {
            self.before = std::mem::take(&mut self.counts);
        }
        let count = self.counts.entry(client).or_insert_with(|| {
            let new = ConnectCount { since: now, connects: 0, kept_out_until: Now(0) };
            self.before.remove(&client).unwrap_or(new)
        });
        if now < count.kept_out_until {
            return true;
        }
        if now.since(count.since) >= within {
            (count.since, count.connects) = (now, 0);
        }
        count.connects += 1;
        let too_often = count.connects >= policy.connects_max;
        if too_often {
            *count = ConnectCount { since: now, connects: 0, kept_out_until: now.plus(KEPT_OUT_MS) };
        }
        too_often
    }

    /// Adds `connects`, which may be negative, to the connection count of a client.
    pub fn adjust_count(&mut self, client: &str, connects: i32) {
        if let Some(count) = self.counts.get_mut(&self.hasher.hash_one(client)) {
            count.connects = count.connects.saturating_add_signed(connects);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_are_counted_per_client_within_a_time() {
        let policy =
            FlappingPolicy { connects_max: 3, within: Duration::from_secs(1), banned_for: Duration::from_secs(9) };
        let mut flapping = FlappingDetector::default();
        assert!(!flapping.count_connect_and_is_flapping("a", policy, Now(1)));
        assert!(!flapping.count_connect_and_is_flapping("a", policy, Now(2)));
        assert!(!flapping.count_connect_and_is_flapping("b", policy, Now(3)));
        assert!(!flapping.count_connect_and_is_flapping("a", policy, Now(1_001)));
        assert!(!flapping.count_connect_and_is_flapping("a", policy, Now(1_002)));
        assert!(flapping.count_connect_and_is_flapping("a", policy, Now(1_003)));
        assert!(flapping.count_connect_and_is_flapping("a", policy, Now(1_004)));
        assert!(!flapping.count_connect_and_is_flapping("a", policy, Now(2_003)));
    }

    #[test]
    fn connections_of_many_other_clients_do_not_reset_a_count() {
        let policy =
            FlappingPolicy { connects_max: 3, within: Duration::from_secs(60), banned_for: Duration::from_secs(9) };
        let mut flapping = FlappingDetector::default();
        for round in 0..2 {
            assert!(!flapping.count_connect_and_is_flapping("a", policy, Now(round)));
            (0..COUNTED_MAX).for_each(|n| {
                flapping.count_connect_and_is_flapping(&format!("{round}-{n}"), policy, Now(round));
            });
            assert!(flapping.counts.len() + flapping.before.len() <= 2 * COUNTED_MAX);
        }
        assert!(flapping.count_connect_and_is_flapping("a", policy, Now(2)));
    }
}
