//! A histogram of durations. It uses no atomics, so only one thread may update it.

use std::time::Duration;

/// Upper bounds of the buckets, in seconds. The last bucket has no bound.
pub const BOUNDS: [f64; 12] = [0.0001, 0.000_25, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1.0];

/// The number of observed durations in each bucket, and the sum of all durations.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Histogram {
    pub counts: [u64; BOUNDS.len() + 1],
    /// Sum of all observed durations, in seconds.
    pub sum: f64,
}

impl Histogram {
    /// Records a duration that was observed `count` times.
    pub fn observe(&mut self, time: Duration, count: u64) {
        let seconds = time.as_secs_f64();
        self.counts[BOUNDS.partition_point(|bound| *bound < seconds)] += count;
        self.sum += seconds * count as f64;
    }

    /// Adds the observations of another thread.
    pub fn add(&mut self, other: &Histogram) {
        self.counts.iter_mut().zip(other.counts).for_each(|(count, more)| *count += more);
        self.sum += other.sum;
    }

    /// Returns the observations since an earlier state of this histogram.
    pub fn since(&self, earlier: &Histogram) -> Histogram {
        let mut since = self.clone();
        since.counts.iter_mut().zip(earlier.counts).for_each(|(count, before)| *count -= before.min(*count));
        since.sum -= earlier.sum;
        since
    }

    /// Estimates the quantile `share` (0 to 1) in seconds, capped at the last of the [`BOUNDS`]. Returns `None` if there are
    /// no observations.
    pub fn quantile(&self, share: f64) -> Option<f64> {
        let all: u64 = self.counts.iter().sum();
        let wanted = share * all as f64;
        let mut below = 0.0;
        for (at, count) in self.counts.iter().enumerate().filter(|(_, count)| **count > 0) {
            let count = *count as f64;
            if below + count >= wanted {
                let low = if at == 0 { 0.0 } else { BOUNDS[at - 1] };
                let high = BOUNDS.get(at).copied().unwrap_or(low);
                return Some(low + (high - low) * (wanted - below) / count);
            }
            below += count;
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_counts_in_the_first_bucket_whose_bound_it_does_not_exceed() {
        let mut histogram = Histogram::default();
        histogram.observe(Duration::from_micros(100), 3);
        histogram.observe(Duration::from_micros(101), 1);
        histogram.observe(Duration::from_secs(2), 1);
        let mut both = histogram.clone();
        both.add(&histogram);
        assert_eq!((both.counts[0], both.counts[1], both.counts[12]), (6, 2, 2));
        assert!((both.sum - 4.0008).abs() < 0.0001);
    }

    #[test]
    fn a_quantile_lies_in_the_bucket_of_its_observation() {
        let mut earlier = Histogram::default();
        assert_eq!(earlier.quantile(0.5), None);
        earlier.observe(Duration::from_secs(2), 1_000);
        let mut histogram = earlier.clone();
        histogram.observe(Duration::from_millis(2), 90);
        histogram.observe(Duration::from_millis(30), 9);
        histogram.observe(Duration::from_secs(9), 1);
        let latest = histogram.since(&earlier);
        let quantile = |share| latest.quantile(share).map(|seconds| (seconds * 10_000.0).round());
        assert_eq!([0.45, 0.9, 0.99, 1.0].map(quantile), [17.5_f64.round(), 25.0, 500.0, 10_000.0].map(Some));
    }
}
