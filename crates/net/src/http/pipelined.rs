//! A connection that writes several requests before it reads their answers (RFC 9112, 9.3.2), which hyper cannot do. The caller encodes
//! the requests, and gets only the status of each answer.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use config::BackEndTls;
use config::value::split_credentials;
pub use hyper::StatusCode;
use hyper::Uri;
use socket2::{SockRef, Socket};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, timeout_at};
use url::{Position, Url};

pub use super::framing::ResponseHead;
use super::framing::ResponsePart;
use super::pool::{ConnectError, IDLE_MAX, Pool};
use crate::dial::AsyncStream;
use crate::tls::outbound::OutboundTls;

/// Size of the read buffer, which is also the maximum length of a response head.
const INPUT_BYTES: usize = 64 << 10;
/// Maximum wait for the body of the last response. The body is read only so that the server gets no TCP reset.
const LAST_BODY_LIMIT: Duration = Duration::from_millis(100);

/// The parts of a URL, encoded for a request, and the means to connect to its server.
pub struct Endpoint {
    /// The host name, with the port unless that is the default port.
    pub host: String,
    pub path: String,
    pub query: Option<String>,
    /// User name and password.
    pub login: Option<(String, String)>,
    pool: Pool,
}

impl Endpoint {
    /// # Errors
    /// A URL or a certificate file that cannot be used. The text does not quote the URL, which may have a password.
    pub fn new(url: &str, tls: &BackEndTls) -> Result<Endpoint, String> {
        let is_http = |(scheme, _): (&str, _)| ["http", "https"].contains(&&*scheme.trim().to_lowercase());
        if !url.split_once("://").is_some_and(is_http) {
            return Err("the URL must begin with http:// or https://".into());
        }
        let url = Url::parse(url).map_err(|why| format!("the URL is not valid: {why}"))?;
        let origin = Uri::try_from(url.origin().ascii_serialization()).map_err(|_| "the URL has no valid host")?;
        Ok(Endpoint {
            host: url[Position::BeforeHost..Position::AfterPort].to_owned(),
            path: url.path().to_owned(),
            query: url.query().map(str::to_owned),
            login: split_credentials(&url[..Position::AfterPort]).1,
            pool: Pool::new(&origin, || OutboundTls::with_openssl_checks(tls))?,
        })
    }

    /// Opens a connection, see [`crate::dial::connect`].
    pub async fn connect(&self, first_address: usize) -> Result<Connection, ConnectError> {
        let began = Instant::now();
        let tcp = self.pool.dial(first_address).await?;
        let socket = SockRef::from(&tcp).try_clone().map_err(|why| ConnectError::Tcp(why.to_string()))?;
        let round_trip = began.elapsed();
        let stream = self.pool.upgrade_to_tls(tcp).await?;
        Ok(Connection { stream, socket, round_trip, input: vec![0; INPUT_BYTES], filled: 0, idle_since: None })
    }
}

pub struct Connection {
    stream: Box<dyn AsyncStream>,
    /// A handle of the underlying socket, for setting socket options.
    socket: Socket,
    /// The time that the TCP connect took.
    pub round_trip: Duration,
    input: Vec<u8>,
    filled: usize,
    /// The time at which the last exchange ended; `None` if the connection cannot be reused.
    idle_since: Option<Instant>,
}

/// A batch of encoded requests that are written together.
pub struct RequestBatch<'a> {
    pub bytes: &'a [u8],
    pub count: usize,
    /// The timeout for each response, counted from the previous response.
    pub limit: Duration,
    /// Called before each wait, with the number of outstanding responses.
    pub on_wait: fn(usize),
}

/// The reason why an exchange has ended early.
#[derive(Debug, PartialEq, Eq)]
pub enum ExchangeError {
    TimedOut,
    Closed(String),
    Invalid(&'static str),
}

impl Connection {
    /// True if the last exchange has left the connection open, and the server has neither closed it nor sent anything since.
    pub fn is_reusable(&mut self) -> bool {
        self.idle_since.is_some_and(|since| since.elapsed() < IDLE_MAX)
            && self.poll_input(&mut Context::from_waker(Waker::noop())).is_pending()
    }

    /// Sends the requests and fills the empty `answers`. Responses are missing if the server closes early, or after an
    /// error.
    pub async fn exchange(
        &mut self,
        requests: RequestBatch<'_>,
        answers: &mut Vec<ResponseHead>,
    ) -> Result<(), ExchangeError> {
        let (mut output, mut part) = (WriteState::Writing(requests.bytes), ResponsePart::Head);
        let mut deadline = Instant::now() + requests.limit;
        let is_closing = |answers: &[ResponseHead]| answers.last().is_some_and(|answer| answer.is_last);
        self.idle_since = None;
        loop {
            let known = answers.len();
            (requests.on_wait)(requests.count - known);
            // A server may answer before it has read everything, and may stop reading until its answers are read.
            let transfer = poll_fn(|context| {
                let _ = output.poll(&mut self.stream, context);
                self.poll_input(context)
            });
            match timeout_at(deadline, transfer).await.unwrap_or(Err(ExchangeError::TimedOut)) {
                Err(_) if is_closing(answers) => return Ok(()),
                other => other?,
            }
            let mut used = 0;
            while let length @ 1.. =
                part.parse_next_part(&self.input[used..self.filled], answers).map_err(ExchangeError::Invalid)?
            {
                used += length;
                if part == ResponsePart::Head && (answers.len() == requests.count || is_closing(answers)) {
                    let is_clean = used == self.filled && output == WriteState::Done && !is_closing(answers);
                    (self.filled, self.idle_since) = (0, is_clean.then(Instant::now));
                    return Ok(());
                }
            }
            self.input.copy_within(used..self.filled, 0);
            self.filled -= used;
            if answers.len() > known {
                deadline = Instant::now() + if is_closing(answers) { LAST_BODY_LIMIT } else { requests.limit };
            }
            // Acknowledge at once: a server with Nagle's algorithm sends no more until then, and Linux would delay the ACK
            // by 40 ms.
            let _ = self.socket.set_tcp_quickack(true);
        }
    }

    fn poll_input(&mut self, context: &mut Context<'_>) -> Poll<Result<(), ExchangeError>> {
        let mut free = ReadBuf::new(&mut self.input[self.filled..]);
        if free.remaining() == 0 {
            return Poll::Ready(Err(ExchangeError::Invalid("its head is too long")));
        }
        ready!(Pin::new(&mut self.stream).poll_read(context, &mut free))
            .map_err(|why| ExchangeError::Closed(why.to_string()))?;
        self.filled += free.filled().len();
        Poll::Ready(if free.filled().is_empty() {
            Err(ExchangeError::Closed("the connection was closed".into()))
        } else {
            Ok(())
        })
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum WriteState<'a> {
    Writing(&'a [u8]),
    Done,
    /// The write has failed. Responses may still be readable, so only a read error ends the exchange.
    Failed,
}

impl WriteState<'_> {
    fn poll(&mut self, stream: &mut Box<dyn AsyncStream>, context: &mut Context<'_>) -> Poll<()> {
        while let WriteState::Writing(rest) = *self {
            let stream = Pin::new(&mut *stream);
            *self = match rest {
                [] => ready!(stream.poll_flush(context)).map_or(WriteState::Failed, |()| WriteState::Done),
                _ => match ready!(stream.poll_write(context, rest)) {
                    Ok(0) | Err(_) => WriteState::Failed,
                    Ok(written) => WriteState::Writing(&rest[written..]),
                },
            };
        }
        Poll::Ready(())
    }
}

#[cfg(test)]
mod fuzz;
