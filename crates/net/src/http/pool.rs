//! Connections to one HTTP server. They stay open between requests, and carry one request at a time.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Bytes, Incoming};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper::{HeaderMap, Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use platform::background::with_cpu_yields;
use rustls::pki_types::ServerName;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout_at};

use crate::dial::{self, AsyncStream};
use crate::tls::outbound::OutboundTls;

/// The usual limit for the body of a response.
pub const BODY_BYTES_MAX: usize = 8 << 20;
/// Maximum number of headers in a response.
pub(super) const HEADERS_MAX: usize = 1_000;
/// Idle time after which a connection is not used again.
pub(super) const IDLE_MAX: Duration = Duration::from_secs(90);
/// Interval of TCP keep-alive. A long response, such as a watch of Kubernetes, ends if the host is gone for two intervals.
const KEEPALIVE: Duration = Duration::from_secs(15);
pub(super) const TIMED_OUT: &str = "no answer in time";

/// Idle connections, each with the time at which its last response ended. The newest is last.
type IdleConnections = Arc<Mutex<Vec<(SendRequest<Full<Bytes>>, Instant)>>>;

/// The connections to one server. The caller limits their number, and decides which requests may be repeated.
pub struct Pool {
    host: String,
    port: u16,
    tls: Option<(OutboundTls, ServerName<'static>)>,
    idle: IdleConnections,
}

/// The step of a new connection that has failed, with the reason.
pub enum ConnectError {
    Tcp(String),
    Tls(String),
}

impl Pool {
    /// Prepares connections to the server of `url`. `tls` is called for `https` only.
    ///
    /// # Errors
    /// The error of `tls`, or a name that no certificate can have.
    pub fn new(url: &Uri, tls: impl FnOnce() -> Result<OutboundTls, String>) -> Result<Pool, String> {
        let host = url.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let tls = (url.scheme_str() == Some("https")).then(tls).transpose()?;
        let name = tls.as_ref().map(|tls| tls.server_name(&host)).transpose()?;
        let port = url.port_u16().unwrap_or(if tls.is_some() { 443 } else { 80 });
        Ok(Pool { host, port, tls: tls.zip(name), idle: IdleConnections::default() })
    }

    /// Takes an idle connection from the pool. The server may close it at any time.
    pub fn take_idle(&self) -> Option<Connection> {
        let mut idle = self.idle.lock();
        let (sender, _) = std::iter::from_fn(|| idle.pop())
            .find(|(sender, since)| !sender.is_closed() && since.elapsed() < IDLE_MAX)?;
        Some(Connection { sender, idle: self.idle.clone() })
    }

    pub fn close_idle(&self) {
        self.idle.lock().clear();
    }

    /// Opens a connection, see [`dial::connect`].
    pub async fn connect(&self, first_address: usize) -> Result<Connection, ConnectError> {
        let stream = self.upgrade_to_tls(self.dial(first_address).await?).await?;
        let opened = Builder::new().max_headers(HEADERS_MAX).handshake(TokioIo::new(stream)).await;
        let (sender, driver) = opened.map_err(|why| ConnectError::Tcp(why.to_string()))?;
        // This task ends when `sender` is dropped or the server closes the connection. An error also ends the request.
        platform::task::spawn(with_cpu_yields(driver));
        Ok(Connection { sender, idle: self.idle.clone() })
    }

    pub(super) async fn dial(&self, first_address: usize) -> Result<TcpStream, ConnectError> {
        let tcp = dial::connect(&self.host, self.port, first_address).await.map_err(ConnectError::Tcp)?;
        // A connection also works without these options.
        let keepalive = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE).with_retries(3);
        let _ = SockRef::from(&tcp).set_tcp_keepalive(&keepalive);
        let _ = SockRef::from(&tcp).set_tcp_user_timeout(Some(2 * KEEPALIVE));
        Ok(tcp)
    }

    /// Performs the TLS handshake if the server's URL is `https`.
    pub(super) async fn upgrade_to_tls(&self, tcp: TcpStream) -> Result<Box<dyn AsyncStream>, ConnectError> {
        match &self.tls {
            Some((tls, name)) => tls.connect(name.clone(), tcp).await.map_err(ConnectError::Tls),
            None => Ok(Box::new(tcp)),
        }
    }
}

/// A connection of a [`Pool`]. It returns to the pool when the body of its response has ended, and closes otherwise.
pub struct Connection {
    sender: SendRequest<Full<Bytes>>,
    idle: IdleConnections,
}

impl Connection {
    /// Sends a request, and waits for the head of the response.
    pub async fn send(mut self, request: Request<Full<Bytes>>) -> hyper::Result<Response> {
        self.sender.ready().await?;
        let inner = self.sender.send_request(request).await?;
        let mut response = Response { inner, connection: Some(self), deadline: None };
        if response.inner.is_end_stream() {
            response.return_to_pool();
        }
        Ok(response)
    }
}

/// A response whose body is still to be read.
pub struct Response {
    inner: hyper::Response<Incoming>,
    connection: Option<Connection>,
    pub(super) deadline: Option<Instant>,
}

impl Response {
    pub fn status(&self) -> StatusCode {
        self.inner.status()
    }

    pub fn headers(&self) -> &HeaderMap {
        self.inner.headers()
    }

    /// Fails unless the status is 2xx.
    pub fn require_success(self) -> Result<Response, String> {
        if self.status().is_success() { Ok(self) } else { Err(format!("the answer is {}", self.status())) }
    }

    /// Returns the next piece of the body, or `None` at its end.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, String> {
        let frame = match self.deadline {
            Some(deadline) => timeout_at(deadline, self.inner.frame()).await.map_err(|_| TIMED_OUT)?,
            None => self.inner.frame().await,
        };
        if frame.is_none() {
            self.return_to_pool();
        }
        let frame = frame.transpose().map_err(|why| root_cause_text(&why))?;
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }

    /// Reads the body until it ends or exceeds `bytes_max`.
    pub async fn body_prefix(mut self, bytes_max: usize) -> Result<Vec<u8>, String> {
        let mut body = Vec::new();
        while body.len() <= bytes_max
            && let Some(chunk) = self.chunk().await?
        {
            body.extend_from_slice(&chunk);
        }
        Ok(body)
    }

    /// Reads the whole body, and fails if it exceeds `bytes_max`.
    pub async fn body(self, bytes_max: usize) -> Result<Vec<u8>, String> {
        let body = Some(self.body_prefix(bytes_max).await?).filter(|body| body.len() <= bytes_max);
        body.ok_or_else(|| format!("the answer is longer than {} MB", bytes_max >> 20))
    }

    fn return_to_pool(&mut self) {
        if let Some(Connection { sender, idle }) = self.connection.take() {
            idle.lock().push((sender, Instant::now()));
        }
    }
}

/// Returns the text of an error's innermost cause, which is the most specific.
pub fn root_cause_text(error: &dyn Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause_text)
}
