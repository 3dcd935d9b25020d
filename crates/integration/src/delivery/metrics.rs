//! The metrics of a queue, as the REST API shows them.

use mqtt::Epoch;
use pipeline::{DELAY_BOUNDS_MS, OutcomeTimes, Pipeline};
use platform::Clock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::error_state::ErrorState;

/// The metrics of a buffer on one node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct QueueMetrics {
    /// Records that the receiver has taken.
    pub success: u64,
    /// Records that were rejected or dropped.
    pub failed: u64,
    /// Records that wait or are in flight.
    pub queued: u64,
    /// Their bytes of memory, or of files.
    pub queued_bytes: u64,
    /// The limit of these bytes.
    pub max_bytes: u64,
    /// The age of the oldest record.
    pub oldest_ms: u64,
    /// Failed attempts after which the record was kept.
    pub retried: u64,
    /// Records that were lost to a full buffer, their time to live or a damaged file.
    pub dropped: u64,
    /// The shares of a full buffer and of the time to live in `dropped`.
    pub dropped_full: u64,
    pub dropped_expired: u64,
    /// Records that the receiver has got and not answered.
    pub inflight: u64,
    /// Rejected records that are kept.
    pub dead_letters: u64,
    /// With `at_least_once`: their bytes, and the limit of these.
    pub dead_letter_bytes: u64,
    pub max_dead_letter_bytes: u64,
    /// Order keys whose messages are refused, as they have taken the dead letters beyond that limit.
    pub refused_keys: u64,
    /// Records in which U+FFFD has replaced bytes that are not UTF-8.
    pub not_utf8: u64,
    /// Records wait, and no attempt has succeeded since the last failed one.
    pub is_failing: bool,
    /// The cause of the last failed attempt.
    pub last_error: Option<String>,
    #[serde(flatten)]
    pub errors: ErrorState,
    pub delay: Delays,
}

impl QueueMetrics {
    pub(super) fn add_pipeline_stats(&mut self, machine: &Pipeline) {
        let stats = &machine.stats;
        self.is_failing |= machine.failing_since().is_some() && machine.queued_count() > 0;
        self.success += stats.delivered;
        self.failed += stats.rejected + stats.dropped;
        self.retried += stats.retried;
        self.dropped += stats.dropped;
        self.dropped_full += stats.dropped_full;
        self.dropped_expired += stats.dropped_expired;
        self.inflight += machine.inflight_count();
        self.add_error(stats.last_error.clone(), stats.times);
        self.delay.bounds_ms = DELAY_BOUNDS_MS.into();
        self.delay.counts.resize(stats.delays.len(), 0);
        self.delay.counts.iter_mut().zip(stats.delays).for_each(|(sum, count)| *sum += count);
        self.delay.sum_ms = self.delay.sum_ms.saturating_add(stats.delay_sum_ms);
    }

    /// Merges an error into the metrics. The more recent error is kept.
    pub(crate) fn add_error(&mut self, error: Option<String>, times: OutcomeTimes) {
        let now = Clock::epoch();
        let state = ErrorState::new(times, now);
        if state.last_error_at >= self.errors.last_error_at {
            self.last_error = error.or(self.last_error.take());
        }
        self.errors.merge(state, now);
        self.errors.has_error |= self.is_failing;
    }

    pub(super) fn add_backlog(&mut self, records: u64, bytes: u64, oldest: Option<Epoch>) {
        self.queued += records;
        self.queued_bytes += bytes;
        self.oldest_ms = self.oldest_ms.max(age_ms(oldest));
    }
}

pub(super) fn age_ms(created: Option<Epoch>) -> u64 {
    created.map_or(0, |created| Clock::epoch().0.saturating_sub(created.0))
}

/// A histogram of the time from the creation of a record to its delivery.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Delays {
    /// Upper bounds of the buckets.
    pub bounds_ms: Vec<u64>,
    /// Records in each bucket, and in a last one without a bound.
    pub counts: Vec<u64>,
    /// The sum of all delays.
    pub sum_ms: u64,
}
