//! The counters of a pipeline.

use mqtt::Epoch;

/// Upper bounds of the buckets of [`Stats::delays`]. The last bucket has no bound.
pub const DELAY_BOUNDS_MS: [u64; 12] = [1, 5, 10, 25, 50, 100, 250, 1_000, 5_000, 30_000, 300_000, 3_600_000];

/// The counters of a pipeline. Each record is finally counted as delivered, rejected or dropped.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    pub delivered: u64,
    pub rejected: u64,
    pub dropped: u64,
    /// The dropped records that found the buffer full, and those whose time to live was over.
    pub dropped_full: u64,
    pub dropped_expired: u64,
    /// Failed attempts after which the record was kept.
    pub retried: u64,
    /// Histogram of the ages of records at their delivery, and the sum of these ages.
    pub delays: [u64; DELAY_BOUNDS_MS.len() + 1],
    pub delay_sum_ms: u64,
    /// The last cause that the sink has reported.
    pub last_error: Option<String>,
    pub times: OutcomeTimes,
}

/// The times of the last error and of the last success.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OutcomeTimes {
    pub error: Option<Epoch>,
    pub success: Option<Epoch>,
    /// True if the error came after the success. The times cannot tell, as both may have the same millisecond.
    pub ends_with_error: bool,
}

impl OutcomeTimes {
    pub fn record_error(&mut self, at: Epoch) {
        (self.error, self.ends_with_error) = (Some(at), true);
    }

    pub fn record_success(&mut self, at: Epoch) {
        (self.success, self.ends_with_error) = (Some(at), false);
    }
}

impl Stats {
    pub(crate) fn record_error(&mut self, cause: String, at: Epoch) {
        self.last_error = Some(cause);
        self.times.record_error(at);
    }

    pub(crate) fn count_delivery(&mut self, age_ms: u64, at: Epoch) {
        self.times.record_success(at);
        self.delivered += 1;
        self.delays[DELAY_BOUNDS_MS.partition_point(|bound| *bound < age_ms)] += 1;
        self.delay_sum_ms = self.delay_sum_ms.saturating_add(age_ms);
    }
}
