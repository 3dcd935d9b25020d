//! The times at which the requests of many quiet clients leave for the Raft log, so that they share a commit round
//! (decisions/replication.md#why-there-is-one-commit-round). [`super::coalescing`] decides whether the clients are quiet.

use std::time::{Duration, Instant};

/// Time for which shard 0 lets the batches of its siblings arrive. The first of them ends that wait.
const SIBLING_WAIT: Duration = Duration::from_micros(40);

/// Returns the time between two rounds. It grows with the number of journals that a round syncs.
pub fn interval(has_peers: bool, is_divided: bool) -> Duration {
    Duration::from_micros(match (has_peers, is_divided) {
        (false, false) => 800,
        (true, false) => 2_000,
        (_, true) => 4_000,
    })
}

/// The round for which the requests of a shard wait.
#[derive(Clone, Copy)]
pub struct CommitRound {
    begins_at: Instant,
}

impl CommitRound {
    /// Returns the next round. Rounds are on a grid of the wall clock, so that the batches of all shards and nodes reach a leader
    /// together. A later jump of that clock does not move the round.
    pub fn next(interval: Duration, now: Instant, since_1970: Duration) -> CommitRound {
        let passed = since_1970.as_nanos() % interval.as_nanos();
        CommitRound { begins_at: now + (interval - Duration::from_nanos(passed as u64)) }
    }

    pub fn has_begun(self, now: Instant) -> bool {
        self.begins_at <= now
    }

    /// The time at which the shard with this number has to wake up.
    pub fn wake_at(self, shard: usize) -> Instant {
        if shard == 0 { self.begins_at + SIBLING_WAIT } else { self.begins_at }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_requests_of_an_interval_get_the_round_at_its_end() {
        let (start, micros) = (Instant::now(), Duration::from_micros);
        for (at, end) in [(0, 600), (1, 600), (599, 600), (600, 1_200), (601, 1_200)] {
            let round = CommitRound::next(micros(600), start + micros(at), micros(6_000_000 + at));
            assert!(!round.has_begun(start + micros(end - 1)) && round.has_begun(start + micros(end)), "{at}");
            assert!(round.has_begun(round.wake_at(1)) && round.wake_at(1) < round.wake_at(0));
        }
    }
}
