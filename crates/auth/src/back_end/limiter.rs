//! Limits the duration and number of requests to a back end, merges identical requests, and applies the circuit breaker.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use broker::access::{Operation, Verdict};
use connectors::{CircuitBreaker, Fault};
use foldhash::fast::RandomState;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::Instant;

use super::error_streak::ErrorStreak;
use super::{BackEnd, ClientProfile, LoginAnswer};
use crate::method::{Answer, Denial, UNDECIDED};

/// Maximum number of concurrent requests to a back end. Further requests wait.
const AT_A_TIME: usize = 512;
/// Maximum number of pending requests of one kind (login or ACL). Further requests fail at once.
const WAITING_MAX: usize = 50_000;
/// Maximum time that a request waits before it is sent. Clients give up soon after this time anyway.
const WAIT_LIMIT: Duration = Duration::from_secs(15);
/// Minimum timeout of a request, including the wait for a free connection and a slow hash. See [`BackEnd::time_limit`].
const ANSWER_LIMIT_MIN: Duration = Duration::from_secs(15);

/// A back end wrapped with concurrency limits, timeouts and a circuit breaker.
pub(crate) struct BackEndLimiter {
    pub back_end: Arc<dyn BackEnd>,
    free: Semaphore,
    breaker: Mutex<CircuitBreaker>,
    login_errors: Mutex<ErrorStreak>,
    acl_errors: Mutex<ErrorStreak>,
    logins: Mutex<InFlight<LoginKey, LoginAnswer>>,
    acl_requests: Mutex<InFlight<AclKey, Option<Verdict>>>,
    metrics: RequestCounters,
}

type LoginKey = (ClientProfile, Option<Vec<u8>>);
type AclKey = (ClientProfile, Operation, String);

/// Requests in flight, each with the other callers that wait for the same answer.
type InFlight<Request, T> = HashMap<Arc<Request>, Vec<oneshot::Sender<Result<T, Fault>>>, RandomState>;

#[derive(Default)]
struct RequestCounters {
    requests: AtomicU64,
    errors: AtomicU64,
    microseconds: AtomicU64,
}

/// The counters and state of a back end, as reported in metrics and alarms.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackEndMetrics {
    pub name: &'static str,
    /// Requests that were answered or have failed.
    pub requests: u64,
    pub errors: u64,
    /// Total response time of all requests, in microseconds.
    pub microseconds: u64,
    pub in_flight: u64,
    /// The last error, while the back end does not answer, or fails for all clients.
    pub down: Option<String>,
}

impl BackEndLimiter {
    pub fn new(back_end: Arc<dyn BackEnd>) -> BackEndLimiter {
        BackEndLimiter {
            back_end,
            free: Semaphore::new(AT_A_TIME),
            breaker: Mutex::default(),
            login_errors: Mutex::default(),
            acl_errors: Mutex::default(),
            logins: Mutex::default(),
            acl_requests: Mutex::default(),
            metrics: RequestCounters::default(),
        }
    }

    /// See [`BackEnd::try_login_inline`]. Returns `None` after errors of the back end, because only a normal request can
    /// close the circuit breaker or clear the alarm.
    pub fn try_login_inline(&self, client: &ClientProfile, password: Option<&[u8]>) -> Option<LoginAnswer> {
        let answer = self.back_end.try_login_inline(client, password)?;
        self.breaker.try_lock().filter(|breaker| !breaker.is_open()).map(drop)?;
        self.login_errors.try_lock()?.is_empty().then_some(())?;
        self.metrics.requests.fetch_add(1, Ordering::Relaxed);
        Some(answer)
    }

    pub async fn login(&self, client: ClientProfile, password: Option<Vec<u8>>) -> Result<LoginAnswer, Fault> {
        let request = Arc::new((client.without_source_port(), password));
        let (client, password) = &*request;
        let answer =
            self.send_deduplicated(&self.logins, &request, || self.back_end.login(client, password.as_deref())).await;
        let is_undecided = matches!(answer, Ok(LoginAnswer::Deny(Denial::ServerUnavailable | Denial::ServerBusy)));
        let undecided = is_undecided.then(|| Fault::BadAnswer(UNDECIDED.into()));
        self.login_errors.lock().record_outcome(client, answer.as_ref().err().or(undecided.as_ref()));
        answer
    }

    pub async fn authorize(
        &self,
        client: &ClientProfile,
        operation: Operation,
        topic: &str,
    ) -> Result<Option<Verdict>, Fault> {
        let request = Arc::new((client.clone().without_source_port(), operation, topic.to_owned()));
        let answer = self
            .send_deduplicated(&self.acl_requests, &request, || self.back_end.authorize(client, operation, topic))
            .await;
        self.acl_errors.lock().record_outcome(client, answer.as_ref().err());
        answer
    }

    /// Returns the maximum time until a request gets its answer or an error.
    pub fn time_limit(&self) -> Duration {
        self.response_timeout().saturating_add(WAIT_LIMIT)
    }

    fn response_timeout(&self) -> Duration {
        self.back_end.time_limit().max(ANSWER_LIMIT_MIN)
    }

    pub fn metrics(&self) -> BackEndMetrics {
        let breaker = self.breaker.lock();
        let RequestCounters { requests, errors, microseconds } = &self.metrics;
        BackEndMetrics {
            name: self.back_end.name(),
            requests: requests.load(Ordering::Relaxed),
            errors: errors.load(Ordering::Relaxed),
            microseconds: microseconds.load(Ordering::Relaxed),
            in_flight: (self.logins.lock().len() + self.acl_requests.lock().len()) as u64,
            down: breaker
                .is_open()
                .then(|| breaker.last_error().to_owned())
                .or_else(|| self.login_errors.lock().alarm_error())
                .or_else(|| self.acl_errors.lock().alarm_error()),
        }
    }

    /// Sends a request, or waits for the answer to an identical request that is in flight.
    async fn send_deduplicated<Request: Hash + Eq, T: Clone, Asking>(
        &self,
        in_flight: &Mutex<InFlight<Request, T>>,
        request: &Arc<Request>,
        ask: impl FnOnce() -> Asking,
    ) -> Result<T, Fault>
    where
        Asking: Future<Output = Result<T, Fault>>,
    {
        let answer = {
            let mut in_flight = in_flight.lock();
            let count = in_flight.len();
            match in_flight.get_mut(request) {
                Some(waiting) => {
                    let (sender, answer) = oneshot::channel();
                    waiting.push(sender);
                    Some(answer)
                }
                None if count >= WAITING_MAX => {
                    return Err(Fault::NoAnswer("too many questions wait for it".into()));
                }
                None => {
                    in_flight.insert(request.clone(), Vec::new());
                    None
                }
            }
        };
        if let Some(answer) = answer {
            return answer.await.unwrap_or_else(|_| Err(Fault::NoAnswer("the question was dropped".into())));
        }
        let answer = self.send_within_limits(ask).await;
        for waiting in in_flight.lock().remove(request).unwrap_or_default() {
            let _ = waiting.send(answer.clone());
        }
        answer
    }

    async fn send_within_limits<T, Asking>(&self, ask: impl FnOnce() -> Asking) -> Result<T, Fault>
    where
        Asking: Future<Output = Result<T, Fault>>,
    {
        let Ok(_turn) = tokio::time::timeout(WAIT_LIMIT, self.free.acquire()).await else {
            return Err(Fault::NoAnswer("it answers too slowly for so many questions".into()));
        };
        let limit = self.response_timeout();
        self.breaker.lock().admit()?;
        let began = Instant::now();
        let answer = match tokio::time::timeout(limit, ask()).await {
            Ok(answer) => answer,
            Err(_) => Err(Fault::NoAnswer(format!("no answer within {} s", limit.as_secs()))),
        };
        self.metrics.requests.fetch_add(1, Ordering::Relaxed);
        self.metrics.microseconds.fetch_add(began.elapsed().as_micros() as u64, Ordering::Relaxed);
        self.record_outcome(answer.as_ref().err());
        answer
    }

    fn record_outcome(&self, error: Option<&Fault>) {
        let mut breaker = self.breaker.lock();
        if let Some(error) = error {
            self.metrics.errors.fetch_add(1, Ordering::Relaxed);
            if error.reason() != breaker.last_error() {
                let (back_end, error) = (self.back_end.name(), error.reason());
                tracing::warn!(back_end, error, "a question about a client has failed");
            }
        }
        let was_open = breaker.is_open();
        breaker.record_outcome(error);
        if was_open && !breaker.is_open() {
            tracing::info!(back_end = self.back_end.name(), "a back end for logins answers again");
            self.login_errors.lock().clear();
            self.acl_errors.lock().clear();
        }
    }
}

/// A login that a shard hands to the thread for back ends.
pub(super) struct BackEndLogin {
    pub limiter: Arc<BackEndLimiter>,
    pub client: ClientProfile,
    pub password: Option<Vec<u8>>,
    pub refuses_bad_answers: bool,
}

impl BackEndLogin {
    pub async fn run(self) -> Answer {
        match self.limiter.login(self.client, self.password).await {
            Ok(answer) => answer.into(),
            Err(Fault::BadAnswer(_)) if self.refuses_bad_answers => Answer::Deny(Denial::NotAuthorized),
            Err(fault) => Answer::Failed(fault.reason().to_owned()),
        }
    }
}
