//! Limits the duration and number of requests to a back end, merges identical requests, and applies the circuit breaker.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use connectors::{CircuitBreaker, Fault};
use foldhash::fast::RandomState;
use model::access::{Operation, Verdict};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::error_streak::ErrorStreak;
use super::fair_queue::FairQueue;
use super::{BackEnd, ClientProfile, LoginAnswer};
use crate::method::{Answer, Denial, UNDECIDED};
use crate::worker_pool::network_of;

/// Maximum number of concurrent requests of one kind (login or ACL). Further requests wait.
const AT_A_TIME: usize = 512;
/// The errors of requests that were never sent.
const QUEUE_FULL: &str = "too many questions wait for it";
const WAITED_TOO_LONG: &str = "it answers too slowly for so many questions";
/// Minimum timeout of a request, including a slow hash, and of its wait in the queue. See [`super::Outline::time_limit`].
const ANSWER_LIMIT_MIN: Duration = Duration::from_secs(15);

/// A back end wrapped with concurrency limits, timeouts and a circuit breaker.
pub(crate) struct BackEndLimiter {
    pub back_end: Arc<dyn BackEnd>,
    /// False with `auth.on_error = ignore`. A failure then skips the source, so only a request that was sent may fail.
    refuses_on_error: AtomicBool,
    breaker: Mutex<CircuitBreaker>,
    login_errors: Mutex<ErrorStreak>,
    acl_errors: Mutex<ErrorStreak>,
    logins: Requests<LoginKey, LoginAnswer>,
    acl_requests: Requests<AclKey, Option<Verdict>>,
    metrics: RequestCounters,
}

type LoginKey = (ClientProfile, Option<Vec<u8>>);
type AclKey = (ClientProfile, Operation, String);

/// The requests of one kind.
struct Requests<Request, T> {
    queue: FairQueue,
    in_flight: Mutex<InFlight<Request, T>>,
}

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
    /// The address of the first server, while another one of its list is in use.
    pub bypassed_server: Option<String>,
}

impl BackEndLimiter {
    pub fn new(back_end: Arc<dyn BackEnd>) -> BackEndLimiter {
        let connections = back_end.outline().pool_size.unwrap_or(AT_A_TIME).clamp(1, AT_A_TIME);
        BackEndLimiter {
            back_end,
            refuses_on_error: AtomicBool::new(true),
            breaker: Mutex::default(),
            login_errors: Mutex::default(),
            acl_errors: Mutex::default(),
            logins: Requests { queue: FairQueue::new(connections), in_flight: Mutex::default() },
            acl_requests: Requests { queue: FairQueue::new(connections), in_flight: Mutex::default() },
            metrics: RequestCounters::default(),
        }
    }

    pub fn set_refuses_on_error(&self, refuses_on_error: bool) {
        self.refuses_on_error.store(refuses_on_error, Ordering::Relaxed);
    }

    /// True if a request was never sent, and `auth.on_error = ignore` would pass it on.
    fn would_skip_source(&self, fault: &Fault) -> bool {
        !self.refuses_on_error.load(Ordering::Relaxed) && [QUEUE_FULL, WAITED_TOO_LONG].contains(&fault.reason())
    }

    /// True if the failure of a request about the ACL is a denial even with `auth.on_error = ignore`.
    pub fn is_final(&self, fault: &Fault) -> bool {
        (self.back_end.outline().is_named && matches!(fault, Fault::BadAnswer(_))) || self.would_skip_source(fault)
    }

    /// See [`BackEnd::try_login_inline`]. Returns `None` after errors of the back end, because only a normal request can
    /// close the circuit breaker or clear the alarm.
    pub fn try_login_inline(&self, client: &ClientProfile, password: Option<&[u8]>) -> Option<LoginAnswer> {
        let answer = self.back_end.try_login_inline(client, password)?;
        self.breaker.try_lock().filter(|breaker| !breaker.is_down()).map(drop)?;
        self.login_errors.try_lock()?.is_empty().then_some(())?;
        self.metrics.requests.fetch_add(1, Ordering::Relaxed);
        Some(answer)
    }

    pub async fn login(&self, client: ClientProfile, password: Option<Vec<u8>>) -> Result<LoginAnswer, Fault> {
        let request = Arc::new((client.without_source_port(), password));
        let (client, password) = &*request;
        let asking = self.back_end.login(client, password.as_deref());
        let answer = self.send_deduplicated(&self.logins, client, &request, asking).await;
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
        let asking = self.back_end.authorize(client, operation, topic);
        let answer = self.send_deduplicated(&self.acl_requests, client, &request, asking).await;
        self.acl_errors.lock().record_outcome(client, answer.as_ref().err());
        answer
    }

    /// Returns the maximum time until a request gets its answer or an error.
    pub fn time_limit(&self) -> Duration {
        self.response_timeout().saturating_mul(2)
    }

    fn response_timeout(&self) -> Duration {
        self.back_end.outline().time_limit.max(ANSWER_LIMIT_MIN)
    }

    pub fn metrics(&self) -> BackEndMetrics {
        let bypassed_server = self.back_end.bypassed_server();
        let breaker = self.breaker.lock();
        let RequestCounters { requests, errors, microseconds } = &self.metrics;
        BackEndMetrics {
            name: self.back_end.name(),
            bypassed_server,
            requests: requests.load(Ordering::Relaxed),
            errors: errors.load(Ordering::Relaxed),
            microseconds: microseconds.load(Ordering::Relaxed),
            in_flight: (self.logins.in_flight.lock().len() + self.acl_requests.in_flight.lock().len()) as u64,
            down: breaker
                .is_down()
                .then(|| breaker.last_error().to_owned())
                .or_else(|| self.login_errors.lock().alarm_error())
                .or_else(|| self.acl_errors.lock().alarm_error()),
        }
    }

    /// Sends a request, or waits for the answer to an identical request that is in flight.
    async fn send_deduplicated<Request: Hash + Eq, T: Clone>(
        &self,
        Requests { queue, in_flight }: &Requests<Request, T>,
        client: &ClientProfile,
        request: &Arc<Request>,
        asking: impl Future<Output = Result<T, Fault>>,
    ) -> Result<T, Fault> {
        let answer = {
            let mut in_flight = in_flight.lock();
            match in_flight.get_mut(request) {
                Some(waiting) => {
                    let (sender, answer) = oneshot::channel();
                    waiting.push(sender);
                    Some(answer)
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
        let answer = self.send_within_limits(queue, client, asking).await;
        for waiting in in_flight.lock().remove(request).unwrap_or_default() {
            let _ = waiting.send(answer.clone());
        }
        answer
    }

    async fn send_within_limits<T>(
        &self,
        queue: &FairQueue,
        client: &ClientProfile,
        asking: impl Future<Output = Result<T, Fault>>,
    ) -> Result<T, Fault> {
        let limit = self.response_timeout();
        let permit = tokio::time::timeout(limit, queue.acquire(client)).await.map_err(|_| WAITED_TOO_LONG);
        let _permit = permit.and_then(|it| it.ok_or(QUEUE_FULL)).map_err(|why| Fault::NoAnswer(why.into()))?;
        if self.refuses_on_error.load(Ordering::Relaxed) {
            self.breaker.lock().admit()?;
        }
        let began = Instant::now();
        let answer = match tokio::time::timeout(limit, asking).await {
            Ok(answer) => answer,
            Err(_) => Err(Fault::NoAnswer(format!("no answer within {} s", limit.as_secs()))),
        };
        self.metrics.requests.fetch_add(1, Ordering::Relaxed);
        self.metrics.microseconds.fetch_add(began.elapsed().as_micros() as u64, Ordering::Relaxed);
        self.record_outcome(client, answer.as_ref().err());
        answer
    }

    fn record_outcome(&self, client: &ClientProfile, error: Option<&Fault>) {
        let mut breaker = self.breaker.lock();
        if let Some(error) = error {
            self.metrics.errors.fetch_add(1, Ordering::Relaxed);
            if error.reason() != breaker.last_error() {
                let (back_end, error) = (self.back_end.name(), error.reason());
                tracing::warn!(back_end, error, "a question about a client has failed");
            }
        }
        let was_down = breaker.is_down();
        breaker.record_outcome(network_of(client.peer.ip()), error);
        if was_down && !breaker.is_down() {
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
}

impl BackEndLogin {
    pub async fn run(self) -> Answer {
        match self.limiter.login(self.client, self.password).await {
            Ok(answer) => answer.into(),
            Err(Fault::BadAnswer(_)) if self.limiter.back_end.outline().is_named => Answer::Deny(Denial::NotAuthorized),
            Err(fault) if self.limiter.would_skip_source(&fault) => Answer::Deny(Denial::ServerBusy),
            Err(fault) => Answer::Failed(fault.reason().to_owned()),
        }
    }
}
