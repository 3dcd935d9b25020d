//! The state of rules and resources on one node, as the REST API shows it.

use std::collections::BTreeMap;

use platform::Clock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::counters::Counters;
use crate::delivery::QueueMetrics;
use crate::error_state::ErrorState;
use crate::fault_kind::FaultKind;
use crate::source::SourceMetrics;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RuleStatus {
    pub metrics: RuleMetrics,
    /// The metrics of the rule's actions and fallbacks, by action id.
    pub actions: BTreeMap<String, ActionMetrics>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct RuleMetrics {
    /// Messages and events that fit `FROM`.
    pub matched: u64,
    /// Runs with a result.
    pub passed: u64,
    /// The sum of `exception` and `no_result`.
    pub failed: u64,
    /// Runs that ended with a fault.
    pub exception: u64,
    /// Runs that `WHERE` or `INCASE` left without a result.
    pub no_result: u64,
    /// With `at_least_once`: the events of failed runs that are kept, and those that are not.
    pub dead_letters: u64,
    pub dropped: u64,
    /// Runs in the last second.
    pub speed: f64,
    pub speed_max: f64,
    /// A moving average over five minutes.
    pub speed_last5m: f64,
    pub last_error: Option<String>,
    #[serde(flatten)]
    pub errors: ErrorState,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ActionMetrics {
    /// Results that the action got.
    pub taken: u64,
    /// Results that it has left out, because it or its resource is disabled.
    pub discarded: u64,
    /// Results in the last second.
    pub speed: f64,
    pub speed_max: f64,
    /// A moving average over five minutes.
    pub speed_last5m: f64,
    /// An action without a buffer has only `success`, `failed` and its last error.
    #[serde(flatten)]
    pub queue: QueueMetrics,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ResourceStatus {
    pub is_alive: bool,
    pub last_error: Option<String>,
    /// The time of the check that has failed, in milliseconds since 1970.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_error_at: Option<u64>,
    /// The kind of `last_error`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fault: Option<FaultKind>,
    /// Only for a source.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<SourceMetrics>,
}

impl RuleMetrics {
    pub(super) fn new(counters: &Counters, failed_sql: &QueueMetrics) -> RuleMetrics {
        let [passed, exception, no_result, _] = counters.sums();
        let [speed, speed_max, speed_last5m] = counters.rate().rounded();
        RuleMetrics {
            matched: passed + exception + no_result,
            passed,
            failed: exception + no_result,
            exception,
            no_result,
            dead_letters: failed_sql.dead_letters,
            dropped: failed_sql.dropped,
            speed,
            speed_max,
            speed_last5m,
            last_error: counters.last_error(),
            errors: ErrorState::new(counters.outcome_times(), Clock::epoch()),
        }
    }
}

impl ActionMetrics {
    pub(super) fn new(counters: &Counters, mut queue: QueueMetrics) -> ActionMetrics {
        let [success, failed, discarded, queued] = counters.sums();
        let [speed, speed_max, speed_last5m] = counters.rate().rounded();
        queue.success += success;
        queue.failed += failed;
        queue.add_error(counters.last_error(), counters.outcome_times());
        ActionMetrics { taken: success + failed + discarded + queued, discarded, speed, speed_max, speed_last5m, queue }
    }
}
