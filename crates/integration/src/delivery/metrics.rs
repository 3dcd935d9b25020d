//! The metrics of a queue, as the REST API shows them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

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
    /// The age of the oldest one.
    pub oldest_ms: u64,
    /// Failed attempts after which the record was kept.
    pub retried: u64,
    /// Records that were lost to a full buffer, their time to live or a damaged file.
    pub dropped: u64,
    /// Rejected records that are kept.
    pub dead_letters: u64,
    /// The cause of the last failed attempt.
    pub last_error: Option<String>,
    pub delay: Delays,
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
