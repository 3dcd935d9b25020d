//! The HTTP sink: one request for each record.
//!
//! Each order key has at most one request in flight, because a later request could succeed while an earlier request has to
//! be retried. Requests of different keys run in parallel, and are pipelined while the receiver is fast.

mod action;
mod completing;
mod depth;
pub(crate) mod former;
mod request;
#[cfg(test)]
mod tests;

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use config::BackEndTls;
use net::http::pipelined::{Connection, Endpoint, ExchangeError, RequestBatch, ResponseHead, StatusCode};
use net::http::{ConnectError, RetryAfterPause};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::delivery::{BoxFuture, KeyOrdering, Outcome, ProbeResult, Record, Sink, SinkLimits, pause_before_waiting};
pub use action::{DATA_TO_WEBSERVER, WEB_HOOK};
pub use completing::ConstantHeadersSink;
use depth::PipelineDepth;
pub use request::RequestHead;
use request::{BaseUrlParts, Request};

const POOL_SIZE_MAX: usize = 1_024;
/// With this many responses outstanding, the thread sleeps briefly, which is cheaper than a wake-up for each response.
const PAUSE_FROM: usize = 4;

#[derive(Clone)]
pub struct HttpOptions {
    /// The URL of the server. A user name and password in the URL are sent by basic authentication.
    pub url: String,
    pub tls: BackEndTls,
    /// Maximum number of connections.
    pub pool_size: usize,
    pub connect_timeout: Duration,
    pub request_timeout: Duration,
    pub is_pipelining: bool,
}

pub struct HttpSink {
    endpoint: Endpoint,
    base: BaseUrlParts,
    options: HttpOptions,
    /// One permit for each connection of the pool, shared by all queues.
    permits: Semaphore,
    idle: Mutex<Vec<Connection>>,
    /// Index of the host address that new connections try first. A failure advances it to the next address.
    first_address: AtomicUsize,
    depth: Mutex<PipelineDepth>,
    /// Whether a request has got no response since the last successful probe.
    was_silent: AtomicBool,
    /// The pause that the server has requested with `Retry-After`. It applies to all queues.
    pause: RetryAfterPause,
}

impl HttpSink {
    /// Reads the certificate files, and opens no connection.
    ///
    /// # Errors
    /// An option is invalid. The error names the option.
    pub fn new(options: &HttpOptions) -> Result<HttpSink, String> {
        if options.connect_timeout.is_zero() || options.request_timeout.is_zero() {
            return Err("connect_timeout and request_timeout must be longer than 0".into());
        }
        let endpoint = Endpoint::new(&options.url, &options.tls)?;
        let pool_size = options.pool_size.clamp(1, POOL_SIZE_MAX);
        Ok(HttpSink {
            base: BaseUrlParts::new(&endpoint),
            endpoint,
            options: HttpOptions { pool_size, ..options.clone() },
            permits: Semaphore::new(pool_size),
            idle: Mutex::default(),
            first_address: AtomicUsize::new(0),
            depth: Mutex::default(),
            was_silent: AtomicBool::new(false),
            pause: RetryAfterPause::default(),
        })
    }

    /// Sends a prefix of a batch, and returns the outcomes of those records. The remaining records got no response.
    async fn send_first_records(&self, batch: &[Record]) -> Vec<Outcome> {
        let requests: Vec<_> = batch.iter().map_while(|record| Request::parse(&record.data)).collect();
        if requests.is_empty() {
            return vec![Outcome::Rejected("the record is no HTTP request".into())];
        }
        let _permit = self.permits.acquire().await;
        if let Err(why) = self.check_pause() {
            return vec![Outcome::Retry(why); requests.len()];
        }
        let requests = &requests[..requests.len().min(self.limits().batch_max)];
        // Pipelining is used only on a connection that has stayed open after a response.
        if requests.len() > 1
            && let Some(connection) = self.take_idle_connection()
        {
            return self.send_pipelined(connection, requests).await;
        }
        vec![self.send_unpipelined(&requests[0]).await]
    }

    fn check_pause(&self) -> Result<(), String> {
        self.pause.check().map_err(|why| format!("{} {why}", self.endpoint.host))
    }

    async fn send_pipelined(&self, connection: Connection, requests: &[Request<'_>]) -> Vec<Outcome> {
        let is_proven = self.depth.lock().is_proven;
        let (answers, ended) = self.exchange(connection, requests).await;
        let mut outcomes = Vec::with_capacity(requests.len());
        for (answer, request) in answers.iter().zip(requests) {
            let mut outcome = classify_status(answer.status);
            // A server that does not support pipelining may reject a valid pipelined request as malformed. So a rejected
            // request is sent again on its own.
            if matches!(outcome, Outcome::Rejected(_)) && (!is_proven || (answer.status == 400 && answer.is_last)) {
                outcome = self.send_unpipelined(request).await;
                if outcome == Outcome::Delivered {
                    self.depth.lock().suspend(Instant::now());
                }
            }
            outcomes.push(outcome);
        }
        if let Some(why) = ended.err().filter(|_| answers.len() < requests.len()) {
            self.depth.lock().suspend(Instant::now());
            outcomes.push(Outcome::Retry(self.describe_exchange_error(&why)));
        }
        outcomes
    }

    async fn send_unpipelined(&self, request: &Request<'_>) -> Outcome {
        let mut idle = self.take_idle_connection();
        loop {
            let (connection, is_reused) = match idle.take() {
                Some(idle) => (idle, true),
                None => match self.connect().await {
                    Ok(new) => (new, false),
                    Err(why) => return Outcome::Retry(why),
                },
            };
            match self.exchange(connection, std::slice::from_ref(request)).await {
                // The server may have closed the idle connection just now.
                (answers, Err(ExchangeError::Closed(_))) if answers.is_empty() && is_reused => {}
                (answers, Err(why)) if answers.is_empty() => {
                    self.was_silent.store(true, Ordering::Relaxed);
                    return Outcome::Failed(self.describe_exchange_error(&why));
                }
                (answers, _) => return classify_status(answers[0].status),
            }
        }
    }

    /// Tests the server with an `OPTIONS` request, which has no side effects (RFC 9110, 9.2.1). Many healthy servers answer
    /// it with an error, so most statuses count as success.
    async fn probe_with_options(&self) -> Result<(), String> {
        let mut data = Vec::new();
        RequestHead::new("OPTIONS", [])?.encode(&[], &mut data);
        let bytes = self.base.encode(Request::parse(&data).as_slice());
        let requests = RequestBatch { bytes: &bytes, count: 1, limit: self.options.request_timeout, on_wait: |_| () };
        let mut answers = Vec::new();
        let ended = self.connect().await?.exchange(requests, &mut answers).await;
        match answers.first().map(|answer| classify_status(answer.status)) {
            Some(Outcome::Retry(why)) => Err(why),
            Some(_) => Ok(()),
            None => ended.map_err(|why| self.describe_exchange_error(&why)),
        }
    }

    async fn exchange(
        &self,
        mut connection: Connection,
        requests: &[Request<'_>],
    ) -> (Vec<ResponseHead>, Result<(), ExchangeError>) {
        let (bytes, count) = (self.base.encode(requests), requests.len());
        let on_wait = |missing| {
            if missing >= PAUSE_FROM {
                pause_before_waiting();
            }
        };
        let (began, first_address) = (Instant::now(), self.first_address.load(Ordering::Relaxed));
        let mut answers = Vec::with_capacity(count);
        let requests = RequestBatch { bytes: &bytes, count, limit: self.options.request_timeout, on_wait };
        let ended = connection.exchange(requests, &mut answers).await;
        answers.iter().for_each(|answer| self.pause.record_response(answer.status, answer.retry_after));
        if connection.is_reusable() {
            let mut depth = self.depth.lock();
            depth.is_proven |= count > 1 && answers.iter().all(|answer| answer.status < 300);
            depth.adapt(count, began, Instant::now(), connection.round_trip);
            self.idle.lock().push(connection);
        } else if ended == Err(ExchangeError::TimedOut) {
            // Discards the idle connections: the host may be gone, and its name may resolve to another address now.
            self.idle.lock().clear();
            self.first_address.fetch_max(first_address + 1, Ordering::Relaxed);
        }
        (answers, ended)
    }

    fn take_idle_connection(&self) -> Option<Connection> {
        let mut idle = self.idle.lock();
        std::iter::from_fn(|| idle.pop()).find_map(|mut connection| connection.is_reusable().then_some(connection))
    }

    async fn connect(&self) -> Result<Connection, String> {
        let (host, limit) = (&self.endpoint.host, self.options.connect_timeout);
        let first_address = self.first_address.load(Ordering::Relaxed);
        // The box keeps the large state of a TLS handshake out of the future of each batch.
        let why = match timeout(limit, Box::pin(self.endpoint.connect(first_address))).await {
            Ok(Ok(connection)) => return Ok(connection),
            Ok(Err(ConnectError::Tcp(why))) => format!("{host} cannot be reached: {why}"),
            Ok(Err(ConnectError::Tls(why))) => format!("TLS with {host} failed: {why}"),
            Err(_) => format!("{host} took no connection within {limit:?}"),
        };
        self.first_address.fetch_max(first_address + 1, Ordering::Relaxed);
        Err(why)
    }

    fn describe_exchange_error(&self, why: &ExchangeError) -> String {
        let host = &self.endpoint.host;
        match why {
            ExchangeError::TimedOut => {
                format!("{host} gave no answer within {:?}", self.options.request_timeout)
            }
            ExchangeError::Closed(why) => format!("{host} gave no answer: {why}"),
            ExchangeError::Invalid(why) => format!("{host} gave no valid answer: {why}"),
        }
    }
}

impl Sink for HttpSink {
    fn send<'a>(&'a self, _lane: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        Box::pin(async move {
            let mut outcomes = self.send_first_records(batch).await;
            outcomes.resize(batch.len(), Outcome::Skipped);
            outcomes
        })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { self.connect().await.map(drop) })
    }

    /// The status of a response already shows whether the server is healthy, so a probe request is sent only after a missing
    /// response. Repeating the real request would show more, but may have side effects.
    fn probe(&self) -> BoxFuture<'_, Result<ProbeResult, String>> {
        Box::pin(async {
            self.check_pause()?;
            if self.was_silent.load(Ordering::Relaxed) {
                self.probe_with_options().await?;
                self.was_silent.store(false, Ordering::Relaxed);
            }
            Ok(ProbeResult::Answers)
        })
    }

    fn limits(&self) -> SinkLimits {
        let batch_max = if self.options.is_pipelining { self.depth.lock().requests } else { 1 };
        SinkLimits { lanes: self.options.pool_size, batch_max, order: KeyOrdering::ByKey }
    }

    /// Headers and the query string are omitted, because they may contain secrets.
    fn describe(&self, data: &[u8]) -> Value {
        let request = Request::parse(data);
        let target = request.as_ref().map(|request| self.base.method_and_path(request)).unwrap_or_default();
        json!({ "target": target, "payload": String::from_utf8_lossy(request.map_or(data, |request| request.body())) })
    }
}

/// Maps an HTTP status to an outcome. The error text does not quote the body, in which a server may echo a secret.
fn classify_status(status: u16) -> Outcome {
    let cause = || {
        let reason = StatusCode::from_u16(status).ok().and_then(|status| status.canonical_reason());
        format!("the answer is {status} {}", reason.unwrap_or_default()).trim_end().to_owned()
    };
    match status {
        200..300 => Outcome::Delivered,
        // 409 means that an earlier request with the same `Idempotency-Key` is still being processed, and may still fail.
        409 | 425 => Outcome::Retry(cause()),
        // A throttle or a quota; an outage, also as Cloudflare reports it.
        402 | 420 | 429 | 507 | 509 | 502..=504 | 521..=523 | 525 | 526 | 529 | 530 => Outcome::Retry(cause()),
        // These statuses come from a wrong setting, a deployment or a lock, and so usually affect all records.
        300..=399 | 401..=405 | 407 | 410 | 421 | 423 | 424 | 426 | 511 | 520..=530 => Outcome::Blocked(cause()),
        408 => Outcome::Failed(cause()),
        _ if status / 100 == 4 => Outcome::Rejected(cause()),
        _ => Outcome::Failed(cause()),
    }
}
