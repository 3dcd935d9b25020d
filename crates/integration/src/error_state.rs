//! The time of the last error of a rule, an action or a buffer, and whether that error is resolved.

use mqtt::Epoch;
use pipeline::OutcomeTimes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Minimum time for which an error counts as active. Otherwise one device's success would hide another's failure.
const RECENT_MS: u64 = 5_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct ErrorState {
    /// The time of `last_error`, in milliseconds since 1970.
    pub last_error_at: Option<u64>,
    /// The time of the last success, or of a later change that may have mended the error.
    pub mended_at: Option<u64>,
    /// The last error is less than 5 s old, or has been followed by no success and no change.
    pub has_error: bool,
}

impl ErrorState {
    pub(crate) fn new(times: OutcomeTimes, now: Epoch) -> ErrorState {
        let (last_error_at, mended_at) = (times.error.map(|at| at.0), times.success.map(|at| at.0));
        let has_error = times.ends_with_error || is_recent(last_error_at, now);
        ErrorState { last_error_at, mended_at, has_error }
    }

    /// Merges the error state of another component of the same action, such as its queue. A later success in either
    /// component resolves the error of the other.
    pub(crate) fn merge(&mut self, other: ErrorState, now: Epoch) {
        let lasts = |own: &ErrorState, other: &ErrorState| {
            own.has_error && (other.mended_at <= own.last_error_at || is_recent(own.last_error_at, now))
        };
        self.has_error = lasts(self, &other) || lasts(&other, self);
        self.last_error_at = self.last_error_at.max(other.last_error_at);
        self.mended_at = self.mended_at.max(other.mended_at);
    }
}

fn is_recent(time: Option<u64>, now: Epoch) -> bool {
    time.is_some_and(|time| now.0.abs_diff(time) < RECENT_MS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_counts_until_a_later_success_and_for_some_seconds() {
        let (mut times, mut other) = (OutcomeTimes::default(), OutcomeTimes::default());
        let has_error = |times, other, now| {
            let mut state = ErrorState::new(times, Epoch(now));
            state.merge(ErrorState::new(other, Epoch(now)), Epoch(now));
            state.has_error
        };
        assert!(!has_error(times, other, 0));
        times.record_success(Epoch(1_000));
        times.record_error(Epoch(1_000));
        other.record_success(Epoch(999));
        assert!(has_error(times, other, 900_000));
        other.record_success(Epoch(1_001));
        assert_eq!([5_999, 6_000].map(|now| has_error(times, other, now)), [true, false]);
        times.record_success(Epoch(1_000));
        assert!(!has_error(times, OutcomeTimes::default(), 6_000));
    }
}
