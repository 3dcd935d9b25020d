//! The counters of a pipeline.

/// Upper bounds of the buckets of [`Stats::delays`]. The last bucket has no bound.
pub const DELAY_BOUNDS_MS: [u64; 12] = [1, 5, 10, 25, 50, 100, 250, 1_000, 5_000, 30_000, 300_000, 3_600_000];

/// Each record ends as delivered, rejected or dropped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    pub delivered: u64,
    pub rejected: u64,
    pub dropped: u64,
    /// Failed attempts after which the record was kept.
    pub retried: u64,
    /// Delivered records by their age, and the sum of these ages.
    pub delays: [u64; DELAY_BOUNDS_MS.len() + 1],
    pub delay_sum_ms: u64,
    /// The last cause that the sink has reported.
    pub last_error: Option<String>,
}

impl Stats {
    pub(crate) fn count_delivery(&mut self, age_ms: u64) {
        self.delivered += 1;
        self.delays[DELAY_BOUNDS_MS.partition_point(|bound| *bound < age_ms)] += 1;
        self.delay_sum_ms = self.delay_sum_ms.saturating_add(age_ms);
    }
}
