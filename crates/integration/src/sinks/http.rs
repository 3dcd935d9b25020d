//! The HTTP sink: one request for each record.
//!
//! A key has one request in flight, because a later one could succeed while an earlier one has to be repeated. Requests of different keys
//! go side by side, and are pipelined while the receiver is fast.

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
use net::http::pipelined::{Answer, Break, Connection, Endpoint, Requests, StatusCode};
use net::http::{ConnectError, Pause};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::delivery::{BoxFuture, Order, Outcome, Probed, Record, Sink, SinkLimits, pause_before_waiting};
pub use action::{DATA_TO_WEBSERVER, WEB_HOOK};
pub use completing::Completing;
use depth::Depth;
pub use request::Head;
use request::{Base, Request};

const POOL_SIZE_MAX: usize = 1_024;
/// With so many missing answers a pause is cheaper than a wake-up for each.
const PAUSE_FROM: usize = 4;

#[derive(Clone)]
pub struct HttpOptions {
    /// A user name and password in it are sent by basic authentication.
    pub url: String,
    pub tls: BackEndTls,
    /// Most connections.
    pub pool_size: usize,
    pub connect_timeout: Duration,
    pub request_timeout: Duration,
    pub is_pipelining: bool,
}

pub struct HttpSink {
    endpoint: Endpoint,
    base: Base,
    options: HttpOptions,
    /// One for each connection, for all queues together.
    permits: Semaphore,
    idle: Mutex<Vec<Connection>>,
    /// Index of the address of the host that new connections try first. A failure moves it on.
    first_address: AtomicUsize,
    depth: Mutex<Depth>,
    /// A request has got no answer since the last probe that the server has passed.
    was_silent: AtomicBool,
    /// It holds for all queues.
    pause: Pause,
}

impl HttpSink {
    /// Reads the certificate files, and opens no connection.
    ///
    /// # Errors
    /// The option that cannot be used.
    pub fn new(options: &HttpOptions) -> Result<HttpSink, String> {
        if options.connect_timeout.is_zero() || options.request_timeout.is_zero() {
            return Err("connect_timeout and request_timeout must be longer than 0".into());
        }
        let endpoint = Endpoint::new(&options.url, &options.tls)?;
        let pool_size = options.pool_size.clamp(1, POOL_SIZE_MAX);
        Ok(HttpSink {
            base: Base::new(&endpoint),
            endpoint,
            options: HttpOptions { pool_size, ..options.clone() },
            permits: Semaphore::new(pool_size),
            idle: Mutex::default(),
            first_address: AtomicUsize::new(0),
            depth: Mutex::default(),
            was_silent: AtomicBool::new(false),
            pause: Pause::default(),
        })
    }

    /// Returns outcomes for the first records. The others were not answered.
    async fn send_some(&self, batch: &[Record]) -> Vec<Outcome> {
        let requests: Vec<_> = batch.iter().map_while(|record| Request::parse(&record.data)).collect();
        if requests.is_empty() {
            return vec![Outcome::Rejected("the record is no HTTP request".into())];
        }
        let _permit = self.permits.acquire().await;
        if let Err(why) = self.check_pause() {
            return vec![Outcome::Retry(why); requests.len()];
        }
        let requests = &requests[..requests.len().min(self.limits().batch_max)];
        // Only a connection that has stayed open after an answer gets several requests.
        if requests.len() > 1
            && let Some(connection) = self.take_idle()
        {
            return self.send_pipelined(connection, requests).await;
        }
        vec![self.send_alone(&requests[0]).await]
    }

    fn check_pause(&self) -> Result<(), String> {
        self.pause.check().map_err(|why| format!("{} {why}", self.endpoint.host))
    }

    async fn send_pipelined(&self, connection: Connection, requests: &[Request<'_>]) -> Vec<Outcome> {
        let is_proven = self.depth.lock().is_proven;
        let (answers, ended) = self.exchange(connection, requests).await;
        let mut outcomes = Vec::with_capacity(requests.len());
        for (answer, request) in answers.iter().zip(requests) {
            let mut outcome = classify(answer.status);
            // A server that cannot pipeline may take good requests for a malformed one.
            if matches!(outcome, Outcome::Rejected(_))
                && (!is_proven || (answer.status == 400 && answer.is_last))
            {
                outcome = self.send_alone(request).await;
                if outcome == Outcome::Delivered {
                    self.depth.lock().suspend(Instant::now());
                }
            }
            outcomes.push(outcome);
        }
        if let Some(why) = ended.err().filter(|_| answers.len() < requests.len()) {
            self.depth.lock().suspend(Instant::now());
            outcomes.push(Outcome::Retry(self.explain(&why)));
        }
        outcomes
    }

    async fn send_alone(&self, request: &Request<'_>) -> Outcome {
        let mut idle = self.take_idle();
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
                (answers, Err(Break::Closed(_))) if answers.is_empty() && is_reused => {}
                (answers, Err(why)) if answers.is_empty() => {
                    self.was_silent.store(true, Ordering::Relaxed);
                    return Outcome::Failed(self.explain(&why));
                }
                (answers, _) => return classify(answers[0].status),
            }
        }
    }

    /// Sends `OPTIONS`, which has no effect (RFC 9110, 9.2.1). Many handlers answer it with an error, so most statuses will do.
    async fn ask_for_options(&self) -> Result<(), String> {
        let mut data = Vec::new();
        Head::new("OPTIONS", [])?.encode(&[], &mut data);
        let bytes = self.base.encode(Request::parse(&data).as_slice());
        let requests =
            Requests { bytes: &bytes, count: 1, limit: self.options.request_timeout, on_wait: |_| () };
        let mut answers = Vec::new();
        let ended = self.connect().await?.exchange(requests, &mut answers).await;
        match answers.first().map(|answer| classify(answer.status)) {
            Some(Outcome::Retry(why)) => Err(why),
            Some(_) => Ok(()),
            None => ended.map_err(|why| self.explain(&why)),
        }
    }

    async fn exchange(
        &self,
        mut connection: Connection,
        requests: &[Request<'_>],
    ) -> (Vec<Answer>, Result<(), Break>) {
        let (bytes, count) = (self.base.encode(requests), requests.len());
        let on_wait = |missing| {
            if missing >= PAUSE_FROM {
                pause_before_waiting();
            }
        };
        let (began, first_address) = (Instant::now(), self.first_address.load(Ordering::Relaxed));
        let mut answers = Vec::with_capacity(count);
        let requests = Requests { bytes: &bytes, count, limit: self.options.request_timeout, on_wait };
        let ended = connection.exchange(requests, &mut answers).await;
        answers.iter().for_each(|answer| self.pause.note(answer.status, answer.retry_after));
        if connection.is_reusable() {
            let mut depth = self.depth.lock();
            depth.is_proven |= count > 1 && answers.iter().all(|answer| answer.status < 300);
            depth.adapt(count, began, Instant::now(), connection.round_trip);
            self.idle.lock().push(connection);
        } else if ended == Err(Break::TimedOut) {
            // The host may be gone, and its name may have another address.
            self.idle.lock().clear();
            self.first_address.fetch_max(first_address + 1, Ordering::Relaxed);
        }
        (answers, ended)
    }

    fn take_idle(&self) -> Option<Connection> {
        let mut idle = self.idle.lock();
        std::iter::from_fn(|| idle.pop())
            .find_map(|mut connection| connection.is_reusable().then_some(connection))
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

    fn explain(&self, why: &Break) -> String {
        let host = &self.endpoint.host;
        match why {
            Break::TimedOut => format!("{host} gave no answer within {:?}", self.options.request_timeout),
            Break::Closed(why) => format!("{host} gave no answer: {why}"),
            Break::Invalid(why) => format!("{host} gave no valid answer: {why}"),
        }
    }
}

impl Sink for HttpSink {
    fn send<'a>(&'a self, _lane: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        Box::pin(async move {
            let mut outcomes = self.send_some(batch).await;
            outcomes.resize(batch.len(), Outcome::Skipped);
            outcomes
        })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { self.connect().await.map(drop) })
    }

    /// The status of an answer has said whether the server is sick. So only silence needs a further request. A repeated
    /// request would show more, but may have an effect.
    fn probe(&self) -> BoxFuture<'_, Result<Probed, String>> {
        Box::pin(async {
            self.check_pause()?;
            if self.was_silent.load(Ordering::Relaxed) {
                self.ask_for_options().await?;
                self.was_silent.store(false, Ordering::Relaxed);
            }
            Ok(Probed::Answers)
        })
    }

    fn limits(&self) -> SinkLimits {
        let batch_max = if self.options.is_pipelining { self.depth.lock().requests } else { 1 };
        SinkLimits { lanes: self.options.pool_size, batch_max, order: Order::ByKey }
    }

    /// Headers and queries are left out, as they may have secrets.
    fn describe(&self, data: &[u8]) -> Value {
        let request = Request::parse(data);
        let target = request.as_ref().map(|request| self.base.method_and_path(request)).unwrap_or_default();
        json!({ "target": target, "payload": String::from_utf8_lossy(request.map_or(data, |request| request.body())) })
    }
}

/// The cause does not quote the body, in which a server may echo a secret.
fn classify(status: u16) -> Outcome {
    let cause = || {
        let reason = StatusCode::from_u16(status).ok().and_then(|status| status.canonical_reason());
        format!("the answer is {status} {}", reason.unwrap_or_default()).trim_end().to_owned()
    };
    match status {
        200..300 => Outcome::Delivered,
        // With 409 an earlier request with the same `Idempotency-Key` is still at work, and may yet fail.
        409 | 429 | 502..=504 => Outcome::Retry(cause()),
        // A wrong setting, a deployment or a quota causes these for all records.
        300..=399 | 401..=405 | 407 | 507 | 509 | 511 | 520..=530 => Outcome::Blocked(cause()),
        408 => Outcome::Failed(cause()),
        _ if status / 100 == 4 => Outcome::Rejected(cause()),
        _ => Outcome::Failed(cause()),
    }
}
