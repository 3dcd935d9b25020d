//! The counters of a rule or an action on this node.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use mqtt::Epoch;
use parking_lot::Mutex;
use pipeline::OutcomeTimes;
use platform::Clock;
use platform::rate::Rate;

/// Number of copies of each counter. Threads use different copies, on separate cache lines, to avoid contention.
const STRIPES: usize = 8;
const LOG_INTERVAL: Duration = Duration::from_secs(60);
const ERROR_BYTES_MAX: usize = 500;

static THREADS: AtomicUsize = AtomicUsize::new(0);
thread_local! {
    static STRIPE: usize = THREADS.fetch_add(1, Relaxed) % STRIPES;
}

/// The outcome of one run of a rule or an action. Each run increments exactly one of these counters.
#[derive(Clone, Copy)]
pub(super) enum RunOutcome {
    Success,
    Error,
    /// For a rule, `WHERE` was false. An action is disabled.
    NoResult,
    /// Only for an action: the record was queued, and the queue counts its final outcome.
    Queued,
}

#[derive(Default)]
#[repr(align(64))]
struct CounterStripe([AtomicU64; 4]);

#[derive(Default)]
pub(super) struct Counters {
    stripes: [CounterStripe; STRIPES],
    rate: Mutex<Rate>,
    /// The last error, and the time at which an error was last logged.
    error: Mutex<Option<(String, Instant)>>,
    outcomes: Mutex<OutcomeTracker>,
}

/// The times of the last success and the last error. To save clock reads, successes are found by polling a counter, so their
/// time may be up to 1 s too early.
#[derive(Default)]
struct OutcomeTracker {
    times: OutcomeTimes,
    successes: u64,
    looked_at: Option<Epoch>,
}

impl Counters {
    #[inline]
    pub fn count(&self, count: RunOutcome) {
        self.stripes[STRIPE.with(|stripe| *stripe)].0[count as usize].fetch_add(1, Relaxed);
    }

    /// Counts an error of the rule or action `id`. Logs at most one error per minute.
    pub fn record_error(&self, id: &str, error: &str) {
        let error = &error[..error.floor_char_boundary(ERROR_BYTES_MAX)];
        let mut last = self.error.lock();
        let logged = last.take().map(|(_, logged)| logged).filter(|logged| logged.elapsed() < LOG_INTERVAL);
        if logged.is_none() {
            tracing::warn!(id, error, "a rule or an action has failed");
        }
        *last = Some((error.to_owned(), logged.unwrap_or_else(Instant::now)));
        self.update_outcome_times(OutcomeTimes::record_error);
        self.count(RunOutcome::Error);
    }

    /// Marks the earlier errors as resolved, because the rule or action has been changed.
    pub fn mark_errors_resolved(&self) {
        self.update_outcome_times(OutcomeTimes::record_success);
    }

    pub fn outcome_times(&self) -> OutcomeTimes {
        self.update_outcome_times(|_, _| ())
    }

    /// Records the time of any successes since the last call. Then calls `outcome` to record an event at the current time.
    fn update_outcome_times(&self, outcome: fn(&mut OutcomeTimes, Epoch)) -> OutcomeTimes {
        let (OutcomeTracker { times, successes, looked_at }, now) = (&mut *self.outcomes.lock(), Clock::epoch());
        let ([passed, _, no_result, _], since) = (self.sums(), looked_at.replace(now).unwrap_or(now));
        if std::mem::replace(successes, passed + no_result) < passed + no_result {
            times.record_success(since);
        }
        outcome(times, now);
        *times
    }

    /// The total of each counter over all threads, in the order of [`RunOutcome`].
    pub fn sums(&self) -> [u64; 4] {
        std::array::from_fn(|at| self.stripes.iter().map(|stripe| stripe.0[at].load(Relaxed)).sum())
    }

    pub fn last_error(&self) -> Option<String> {
        self.error.lock().as_ref().map(|(error, _)| error.clone())
    }

    pub fn rate(&self) -> Rate {
        *self.rate.lock()
    }

    /// Updates the rates. `seconds` is the time since the last call.
    pub fn update_rate(&self, seconds: f64) {
        self.outcome_times();
        self.rate.lock().update(self.sums().iter().sum(), seconds);
    }

    pub fn reset(&self) {
        self.stripes.iter().flat_map(|stripe| &stripe.0).for_each(|count| count.store(0, Relaxed));
        *self.rate.lock() = Rate::default();
        *self.error.lock() = None;
        *self.outcomes.lock() = OutcomeTracker::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_runs_of_all_threads_make_one_rate() {
        let counters = Counters::default();
        std::thread::scope(|scope| (0..19).for_each(|_| drop(scope.spawn(|| counters.count(RunOutcome::NoResult)))));
        counters.record_error("r", "bad");
        counters.update_rate(2.0);
        counters.update_rate(2.0);
        let Rate { current, max, average, .. } = counters.rate();
        assert_eq!((counters.sums(), current, max, average), ([0, 1, 19, 0], 0.0, 10.0, 5.0));
        assert!(counters.outcome_times().ends_with_error);
        counters.count(RunOutcome::Queued);
        assert!(counters.outcome_times().ends_with_error, "the queue knows the outcome");
        counters.count(RunOutcome::Success);
        assert!(!counters.outcome_times().ends_with_error);
        counters.reset();
        assert_eq!((counters.sums(), counters.last_error()), ([0; 4], None));
    }
}
