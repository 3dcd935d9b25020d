//! A web service, with a limited number of connections and without redirects.

mod api;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use config::BackEndTls;
use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{CONTENT_ENCODING, HeaderValue};
use hyper::{Request, StatusCode, Uri};
use net::http::{BODY_BYTES_MAX, ConnectError, Connection, Pause, Pool, explain, retry_after};
use net::tls::outbound::OutboundTls;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::server::TimeLimits;
pub use api::{Api, Reply, query};

/// Longest wait for the body of a refusal. It is read only to keep the connection.
const DRAIN_LIMIT: Duration = Duration::from_millis(100);

const TIME_OUT: &str = "gave no answer within";

/// True if a request has ended with this cause because its time was over.
pub fn is_time_out(cause: &str) -> bool {
    cause.contains(TIME_OUT)
}

pub struct Client {
    pool: Pool,
    /// Index of the address of the host that new connections try first. A failure moves it on.
    first_address: AtomicUsize,
    limits: TimeLimits,
    /// One permit for each request that may be in flight.
    permits: Semaphore,
    /// The body of a refusal is a part of the answer too.
    needs_every_body: bool,
    /// `Some` if the client obeys `Retry-After`.
    pause: Option<Pause>,
}

/// Status of an answer, and with 200 its body and its `Content-Encoding`. The body is incomplete if it is longer than [`BODY_BYTES_MAX`].
pub type Answer = (StatusCode, Bytes, Option<HeaderValue>);

impl Client {
    /// Prepares up to `size` connections to the server of `url`, which has a host.
    ///
    /// # Errors
    /// A certificate file that cannot be used, or a name that no certificate can have.
    pub fn new(url: &Uri, tls: &BackEndTls, limits: TimeLimits, size: usize) -> Result<Client, String> {
        let pool = Pool::new(url, || OutboundTls::lenient(tls))?;
        let permits = Semaphore::new(size.min(Semaphore::MAX_PERMITS));
        Ok(Client {
            pool,
            first_address: AtomicUsize::new(0),
            limits,
            permits,
            needs_every_body: false,
            pause: None,
        })
    }

    /// Sends a request and returns the answer. The time limit begins when a connection is free: a slow service answers one
    /// request after the other, and has not failed.
    ///
    /// # Errors
    /// The reason why there is none.
    pub async fn send(&self, request: impl Fn() -> Request<Full<Bytes>>) -> Result<Answer, String> {
        let _permit = self.permits.acquire().await;
        self.pause.iter().try_for_each(Pause::check)?;
        let first_address = self.first_address.load(Ordering::Relaxed);
        let answer = timeout(self.limits.answer, self.send_on_any(request)).await;
        let answer = answer.unwrap_or_else(|_| Err(format!("{TIME_OUT} {:?}", self.limits.answer)));
        if answer.is_err() {
            // The name may have another address by now, or several.
            self.pool.close_idle();
            self.first_address.fetch_max(first_address + 1, Ordering::Relaxed);
        }
        answer
    }

    async fn send_on_any(&self, request: impl Fn() -> Request<Full<Bytes>>) -> Result<Answer, String> {
        // The server may close a connection while the request is in flight. Then a new one gets it.
        if let Some(idle) = self.pool.take_idle()
            && let Ok(answer) = self.exchange(idle, request()).await
        {
            return Ok(answer);
        }
        let limit = self.limits.connect;
        // The box keeps the large state of a TLS handshake out of the future of each request.
        let connecting = Box::pin(self.pool.connect(self.first_address.load(Ordering::Relaxed)));
        match timeout(limit, connecting).await.map_err(|_| format!("took no connection within {limit:?}"))? {
            Ok(new) => {
                self.exchange(new, request()).await.map_err(|why| format!("gave no valid answer: {why}"))
            }
            Err(ConnectError::Tcp(why)) => Err(format!("cannot be reached: {why}")),
            Err(ConnectError::Tls(why)) => Err(format!("TLS failed: {why}")),
        }
    }

    async fn exchange(
        &self,
        connection: Connection,
        request: Request<Full<Bytes>>,
    ) -> Result<Answer, String> {
        let response = connection.send(request).await.map_err(|why| explain(&why))?;
        let status = response.status();
        if let Some((pause, header)) = self.pause.as_ref().zip(response.headers().get("retry-after")) {
            pause.note(status.as_u16(), retry_after(header.as_bytes()));
        }
        if status == StatusCode::OK || self.needs_every_body {
            let encoding = response.headers().get(CONTENT_ENCODING).cloned();
            return Ok((status, response.body_prefix(BODY_BYTES_MAX).await?.into(), encoding));
        }
        let _ = timeout(DRAIN_LIMIT, response.body_prefix(BODY_BYTES_MAX)).await;
        Ok((status, Bytes::new(), None))
    }
}
