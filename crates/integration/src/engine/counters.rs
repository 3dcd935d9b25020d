//! The counters of a rule or an action on this node.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use mqtt::Epoch;
use parking_lot::Mutex;
use pipeline::OutcomeTimes;
use platform::Clock;

/// Threads count on different cache lines, up to this number.
const STRIPES: usize = 8;
/// Seconds of the long average of a rate.
const AVERAGE_SECONDS: f64 = 300.0;
const LOG_INTERVAL: Duration = Duration::from_secs(60);
const ERROR_BYTES_MAX: usize = 500;

static THREADS: AtomicUsize = AtomicUsize::new(0);
thread_local! {
    static STRIPE: usize = THREADS.fetch_add(1, Relaxed) % STRIPES;
}

/// The end of one run. Each run counts once.
#[derive(Clone, Copy)]
pub(super) enum Count {
    Success,
    Error,
    /// Of a rule: `WHERE` was false.
    NoResult,
    /// Of an action: the queue counts the outcome.
    Queued,
}

#[derive(Default)]
#[repr(align(64))]
struct Stripe([AtomicU64; 4]);

#[derive(Default)]
pub(super) struct Counters {
    stripes: [Stripe; STRIPES],
    rate: Mutex<Rate>,
    /// The last error, and the time at which one was last logged.
    error: Mutex<Option<(String, Instant)>>,
    outcomes: Mutex<Outcomes>,
}

/// A successful run reads no clock. It gets the time of the last look at the counters before it, which is up to a second early.
#[derive(Default)]
struct Outcomes {
    times: OutcomeTimes,
    successes: u64,
    looked_at: Option<Epoch>,
}

/// Runs in a second.
#[derive(Clone, Copy, Default)]
pub(super) struct Rate {
    pub current: f64,
    pub max: f64,
    pub average: f64,
    total: u64,
    seconds: f64,
}

impl Counters {
    #[inline]
    pub fn count(&self, count: Count) {
        self.stripes[STRIPE.with(|stripe| *stripe)].0[count as usize].fetch_add(1, Relaxed);
    }

    /// Counts an error of the rule or action `id`, and logs one a minute.
    pub fn fail(&self, id: &str, error: &str) {
        let error = &error[..error.floor_char_boundary(ERROR_BYTES_MAX)];
        let mut last = self.error.lock();
        let logged = last.take().map(|(_, logged)| logged).filter(|logged| logged.elapsed() < LOG_INTERVAL);
        if logged.is_none() {
            tracing::warn!(id, error, "a rule or an action has failed");
        }
        *last = Some((error.to_owned(), logged.unwrap_or_else(Instant::now)));
        self.note(OutcomeTimes::note_error);
        self.count(Count::Error);
    }

    /// Takes the errors so far for mended, as their rule or action has changed.
    pub fn note_change(&self) {
        self.note(OutcomeTimes::note_success);
    }

    pub fn times(&self) -> OutcomeTimes {
        self.note(|_, _| ())
    }

    /// Notes the successes since the last call, and then an outcome of this moment.
    fn note(&self, outcome: fn(&mut OutcomeTimes, Epoch)) -> OutcomeTimes {
        let (Outcomes { times, successes, looked_at }, now) = (&mut *self.outcomes.lock(), Clock::epoch());
        let ([passed, _, no_result, _], since) = (self.sums(), looked_at.replace(now).unwrap_or(now));
        if std::mem::replace(successes, passed + no_result) < passed + no_result {
            times.note_success(since);
        }
        outcome(times, now);
        *times
    }

    /// The sums, in the order of [`Count`].
    pub fn sums(&self) -> [u64; 4] {
        std::array::from_fn(|at| self.stripes.iter().map(|stripe| stripe.0[at].load(Relaxed)).sum())
    }

    pub fn last_error(&self) -> Option<String> {
        self.error.lock().as_ref().map(|(error, _)| error.clone())
    }

    pub fn rate(&self) -> Rate {
        *self.rate.lock()
    }

    /// Updates the rate, `seconds` after the last call.
    pub fn tick(&self, seconds: f64) {
        self.times();
        let (rate, total) = (&mut *self.rate.lock(), self.sums().iter().sum::<u64>());
        rate.current = total.saturating_sub(std::mem::replace(&mut rate.total, total)) as f64 / seconds;
        rate.max = rate.max.max(rate.current);
        rate.seconds = (rate.seconds + seconds).min(AVERAGE_SECONDS);
        rate.average += (rate.current - rate.average) * (seconds / rate.seconds).min(1.0);
    }

    pub fn reset(&self) {
        self.stripes.iter().flat_map(|stripe| &stripe.0).for_each(|count| count.store(0, Relaxed));
        *self.rate.lock() = Rate::default();
        *self.error.lock() = None;
        *self.outcomes.lock() = Outcomes::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_runs_of_all_threads_make_one_rate() {
        let counters = Counters::default();
        std::thread::scope(|scope| {
            (0..19).for_each(|_| drop(scope.spawn(|| counters.count(Count::NoResult))))
        });
        counters.fail("r", "bad");
        counters.tick(2.0);
        counters.tick(2.0);
        let Rate { current, max, average, .. } = counters.rate();
        assert_eq!((counters.sums(), current, max, average), ([0, 1, 19, 0], 0.0, 10.0, 5.0));
        assert!(counters.times().ends_with_error);
        counters.count(Count::Queued);
        assert!(counters.times().ends_with_error, "the queue knows the outcome");
        counters.count(Count::Success);
        assert!(!counters.times().ends_with_error);
        counters.reset();
        assert_eq!((counters.sums(), counters.last_error()), ([0; 4], None));
    }
}
