//! The HTTP client for a web service, with a limited number of connections and without redirects.

mod api;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use config::BackEndTls;
use http_body_util::Full;
use hyper::body::Bytes;
use hyper::header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderValue};
use hyper::{Request, StatusCode, Uri};
use net::http::{BODY_BYTES_MAX, ConnectError, Connection, Pool, RetryAfterPause, parse_retry_after, root_cause_text};
use net::tls::outbound::OutboundTls;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::server::TimeLimits;
pub use api::{ApiClient, Reply, encode_query};

/// Maximum wait for the body of an error response. The body is read only so that the connection can be reused.
const DRAIN_LIMIT: Duration = Duration::from_millis(100);

const TIME_OUT: &str = "gave no answer within";

/// True if this error text means that a request has timed out.
pub fn is_timeout(cause: &str) -> bool {
    cause.contains(TIME_OUT)
}

pub struct Client {
    pool: Pool,
    /// Index of the host address that new connections try first. A failure advances it to the next address.
    first_address: AtomicUsize,
    limits: TimeLimits,
    /// One permit for each request that may be in flight.
    permits: Semaphore,
    /// True if the body is returned for every status, not only for 200.
    needs_every_body: bool,
    /// `Some` if the client obeys `Retry-After`.
    pause: Option<RetryAfterPause>,
}

/// A response's status and, for 200, its body, `Content-Encoding` and `Content-Type`. A body over [`BODY_BYTES_MAX`] is truncated.
pub type ResponseParts = (StatusCode, Bytes, [Option<HeaderValue>; 2]);

impl Client {
    /// Prepares up to `size` connections to the server of `url`, which has a host.
    ///
    /// # Errors
    /// A certificate file that cannot be used, or a name that no certificate can have.
    pub fn new(url: &Uri, tls: &BackEndTls, limits: TimeLimits, size: usize) -> Result<Client, String> {
        let pool = Pool::new(url, || OutboundTls::with_openssl_checks(tls))?;
        let permits = Semaphore::new(size.min(Semaphore::MAX_PERMITS));
        Ok(Client { pool, first_address: AtomicUsize::new(0), limits, permits, needs_every_body: false, pause: None })
    }

    /// Sends a request and returns the response. The timeout starts only when a connection is free, because a slow service
    /// that answers requests one by one has not failed.
    ///
    /// # Errors
    /// The reason why there is no response.
    pub async fn send(&self, request: impl Fn() -> Request<Full<Bytes>>) -> Result<ResponseParts, String> {
        let _permit = self.permits.acquire().await;
        self.pause.iter().try_for_each(RetryAfterPause::check)?;
        let first_address = self.first_address.load(Ordering::Relaxed);
        let answer = timeout(self.limits.answer, self.send_on_idle_or_new(request)).await;
        let answer = answer.unwrap_or_else(|_| Err(format!("{TIME_OUT} {:?}", self.limits.answer)));
        if answer.is_err() {
            // The host name may resolve to another address by now, or to several.
            self.pool.close_idle();
            self.first_address.fetch_max(first_address + 1, Ordering::Relaxed);
        }
        answer
    }

    async fn send_on_idle_or_new(&self, request: impl Fn() -> Request<Full<Bytes>>) -> Result<ResponseParts, String> {
        // The server may close an idle connection while the request is in flight. The request is then sent on a new
        // connection.
        if let Some(idle) = self.pool.take_idle()
            && let Ok(answer) = self.exchange(idle, request()).await
        {
            return Ok(answer);
        }
        let limit = self.limits.connect;
        // The box keeps the large state of a TLS handshake out of the future of each request.
        let connecting = Box::pin(self.pool.connect(self.first_address.load(Ordering::Relaxed)));
        match timeout(limit, connecting).await.map_err(|_| format!("took no connection within {limit:?}"))? {
            Ok(new) => self.exchange(new, request()).await.map_err(|why| format!("gave no valid answer: {why}")),
            Err(ConnectError::Tcp(why)) => Err(format!("cannot be reached: {why}")),
            Err(ConnectError::Tls(why)) => Err(format!("TLS failed: {why}")),
        }
    }

    async fn exchange(&self, connection: Connection, request: Request<Full<Bytes>>) -> Result<ResponseParts, String> {
        let response = connection.send(request).await.map_err(|why| root_cause_text(&why))?;
        let status = response.status();
        if let Some((pause, header)) = self.pause.as_ref().zip(response.headers().get("retry-after")) {
            pause.record_response(status.as_u16(), parse_retry_after(header.as_bytes()));
        }
        if status == StatusCode::OK || self.needs_every_body {
            let headers = [CONTENT_ENCODING, CONTENT_TYPE].map(|name| response.headers().get(name).cloned());
            return Ok((status, response.body_prefix(BODY_BYTES_MAX).await?.into(), headers));
        }
        let _ = timeout(DRAIN_LIMIT, response.body_prefix(BODY_BYTES_MAX)).await;
        Ok((status, Bytes::new(), [None, None]))
    }
}
