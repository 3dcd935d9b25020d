//! Counts the answers of each source of authentication and ACL, and measures the time that clients wait for them.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;

use model::access::Verdict;
use parking_lot::Mutex;
use platform::Clock;
use platform::rate::Rate;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::method::{Answer, CheckOutcome, CheckWork, Denial, UNDECIDED};

/// Number of recent response times that are kept for the latency percentiles.
const TIMES_MAX: usize = 200;

/// The result of one source: its verdict, `None` if it leaves the decision to the next source, or its error.
pub(crate) type Outcome<'a> = Result<Option<Verdict>, &'a str>;

/// The counters and latencies of one source, for either logins or the ACL. Counting an immediate answer takes no lock.
#[derive(Default)]
pub(crate) struct SourceUsage {
    allowed: AtomicU64,
    denied: AtomicU64,
    no_match: AtomicU64,
    failed: AtomicU64,
    is_failing: AtomicBool,
    rate: Mutex<Rate>,
    times_ms: Mutex<VecDeque<f64>>,
    last_error: Mutex<Option<(u64, String)>>,
    of_shards: Mutex<Vec<Arc<ShardAnswers>>>,
}

/// The answers that rules in memory have given to one shard. Only that shard writes them, in a cache line of their own.
#[derive(Default)]
#[repr(align(128))]
pub(crate) struct ShardAnswers {
    allowed: AtomicU64,
    denied: AtomicU64,
    no_match: AtomicU64,
}

impl ShardAnswers {
    pub fn count(&self, verdict: Option<Verdict>) {
        let counter = match verdict {
            Some(Verdict::Allow) => &self.allowed,
            Some(Verdict::Deny) => &self.denied,
            None => &self.no_match,
        };
        counter.store(counter.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
    }
}

/// A source of authentication or ACL on one node.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SourceStatus {
    /// The name in `auth_order` or `acl_order`.
    pub name: String,
    pub state: SourceState,
    /// Since the source was switched on. `null` for the ACL rules of `emqx_auth_mnesia` and `acl_file`, which are not counted.
    pub answers: Option<SourceAnswers>,
    /// The median wait for the last 200 answers, without errors and answers that needed no wait.
    pub latency_ms_p50: Option<f64>,
    pub latency_ms_p99: Option<f64>,
    /// The last error. It stays when the source answers again.
    pub error: Option<String>,
    /// Milliseconds since 1970.
    pub error_at: Option<u64>,
}

/// `unused`: no client has needed the back end since it was loaded. `failing`: its last request has failed. `down`: it has an alarm.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SourceState {
    #[default]
    Up,
    Unused,
    Failing,
    Down,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SourceAnswers {
    pub allowed: u64,
    pub denied: u64,
    /// The next source was asked.
    pub no_match: u64,
    pub failed: u64,
    /// Answers per second, over the last 10 s.
    pub speed: f64,
    pub speed_max: f64,
    /// A moving average over five minutes.
    pub speed_last5m: f64,
}

impl SourceUsage {
    /// Returns counters that no other shard has. It reuses the counters that a shard has given up, so the list does not grow.
    pub fn counters_for_shard(&self) -> Arc<ShardAnswers> {
        let mut all = self.of_shards.lock();
        let free = all.iter_mut().position(|answers| Arc::get_mut(answers).is_some()).unwrap_or(all.len());
        if free == all.len() {
            all.push(Arc::default());
        }
        all[free].clone()
    }

    /// Wraps the check of an authentication method, so that its answer is counted now or when it arrives.
    pub fn instrument_check(self: &Arc<Self>, check: CheckOutcome) -> CheckOutcome {
        let timed = |work: CheckWork| -> CheckWork {
            let (usage, began) = (self.clone(), Instant::now());
            Box::new(move |done| {
                work(Box::new(move |answer| {
                    usage.count_with_latency(began, outcome_of(&answer));
                    done(answer);
                }));
            })
        };
        match check {
            CheckOutcome::Done(answer) => {
                self.count_outcome(outcome_of(&answer));
                CheckOutcome::Done(answer)
            }
            CheckOutcome::Slow(work, comparison) => CheckOutcome::Slow(timed(work), comparison),
            CheckOutcome::Asked(work) => CheckOutcome::Asked(timed(work)),
        }
    }

    /// Counts an answer that a client has waited for since `began`, and records its latency.
    pub fn count_with_latency(&self, began: Instant, outcome: Outcome<'_>) {
        // Skip the latency of errors: an open circuit breaker fails at once, which would look like a fast server.
        if outcome.is_ok() {
            let mut times = self.times_ms.lock();
            times.truncate(TIMES_MAX - 1);
            times.push_front(began.elapsed().as_micros() as f64 / 1_000.0);
        }
        self.count_outcome(outcome);
    }

    pub fn count_outcome(&self, outcome: Outcome<'_>) {
        let counter = match outcome {
            Ok(Some(Verdict::Allow)) => &self.allowed,
            Ok(Some(Verdict::Deny)) => &self.denied,
            Ok(None) => &self.no_match,
            Err(error) => {
                *self.last_error.lock() = Some((Clock::epoch().0, error.to_owned()));
                &self.failed
            }
        };
        counter.fetch_add(1, Ordering::Relaxed);
        self.is_failing.store(outcome.is_err(), Ordering::Relaxed);
    }

    fn counts(&self) -> [u64; 4] {
        let [mut allowed, mut denied, mut no_match, failed] =
            [&self.allowed, &self.denied, &self.no_match, &self.failed].map(|count| count.load(Ordering::Relaxed));
        for shard in self.of_shards.lock().iter() {
            allowed += shard.allowed.load(Ordering::Relaxed);
            denied += shard.denied.load(Ordering::Relaxed);
            no_match += shard.no_match.load(Ordering::Relaxed);
        }
        [allowed, denied, no_match, failed]
    }

    pub fn update_rate(&self, seconds: f64) {
        let total = self.counts().iter().sum();
        self.rate.lock().update(total, seconds);
    }

    pub fn status(&self) -> SourceStatus {
        let mut times = Vec::from(self.times_ms.lock().clone());
        times.sort_by(f64::total_cmp);
        let percentile = |percent: usize| times.get(times.len() * percent / 100).copied();
        let [allowed, denied, no_match, failed] = self.counts();
        let [speed, speed_max, speed_last5m] = self.rate.lock().rounded();
        let (error_at, error) = self.last_error.lock().clone().unzip();
        SourceStatus {
            state: if self.is_failing.load(Ordering::Relaxed) { SourceState::Failing } else { SourceState::Up },
            answers: Some(SourceAnswers { allowed, denied, no_match, failed, speed, speed_max, speed_last5m }),
            latency_ms_p50: percentile(50),
            latency_ms_p99: percentile(99),
            error,
            error_at,
            ..SourceStatus::default()
        }
    }
}

fn outcome_of(answer: &Answer) -> Outcome<'_> {
    match answer {
        Answer::Allow(_) => Ok(Some(Verdict::Allow)),
        Answer::Deny(Denial::ServerUnavailable | Denial::ServerBusy) => Err(UNDECIDED),
        Answer::Deny(_) => Ok(Some(Verdict::Deny)),
        Answer::Unknown | Answer::Provisional(_) => Ok(None),
        Answer::Failed(error) | Answer::FailedClosed(error) => Err(error),
    }
}
