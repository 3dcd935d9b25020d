//! Unary gRPC calls over hyper's HTTP/2. The callers encode their messages with prost.

use std::sync::{Arc, Weak};
use std::time::Duration;

use config::SocketOptions;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Bytes;
use hyper::client::conn::http2;
use hyper::header::{CONTENT_TYPE, HeaderMap, TE};
use hyper::{Request, Uri};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpStream;
use tokio::sync::{Mutex, Notify};
use tokio::time::timeout;

use crate::dial::{self, AsyncStream};
use crate::http::{BODY_BYTES_MAX, root_cause_text};
use crate::tls::outbound::OutboundTls;

/// Bytes before each message: a compression flag and the length.
const PREFIX_BYTES: usize = 5;

type Sender = http2::SendRequest<Full<Bytes>>;

/// Reason why a call failed.
#[derive(Debug)]
pub enum CallError {
    /// The server cannot be reached, or does not speak gRPC.
    Unreached(String),
    TimedOut,
    /// The server refused the call with this status code and text.
    Refused(u32, String),
}

impl std::fmt::Display for CallError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            CallError::Unreached(why) => f.write_str(why),
            CallError::TimedOut => f.write_str("no answer in time"),
            // The text is left out, as it may quote a secret of the request.
            CallError::Refused(code, _) => write!(f, "gRPC status {code}"),
        }
    }
}

/// The address of a gRPC server, with the socket and TLS options for connections to it.
#[derive(Clone)]
pub struct Endpoint {
    /// Scheme, host and port.
    pub origin: String,
    /// Socket options; `None` keeps the defaults of [`dial::connect`].
    pub socket: Option<SocketOptions>,
    /// Signals that the server has closed a connection.
    pub closed: Arc<Notify>,
    host: String,
    port: u16,
    tls: Option<OutboundTls>,
}

impl Endpoint {
    /// Parses a URL. `tls` is called for `https`.
    ///
    /// # Errors
    /// The URL is invalid, or the error of `tls`.
    pub fn new(
        url: &str,
        default_port: u16,
        tls: impl FnOnce() -> Result<OutboundTls, String>,
    ) -> Result<Endpoint, String> {
        let uri: Uri = url.parse().unwrap_or_default();
        let (Some(scheme @ ("http" | "https")), Some(host), Ok(_)) =
            (uri.scheme_str(), uri.host(), url::Url::parse(url))
        else {
            return Err("it is no address like http://HOST:PORT".into());
        };
        let port = uri.port_u16().unwrap_or(default_port);
        let mut tls = (scheme == "https").then(tls).transpose()?;
        if let Some(tls) = &mut tls {
            tls.alpn = Some("h2");
        }
        let origin = format!("{scheme}://{host}:{port}");
        Ok(Endpoint {
            origin,
            socket: None,
            closed: Arc::default(),
            host: host.trim_matches(['[', ']']).to_owned(),
            port,
            tls,
        })
    }

    /// Opens an HTTP/2 connection. `in_use` can no longer be upgraded once the [`Channel`] has discarded this connection.
    async fn connect(&self, in_use: Weak<()>) -> Result<Sender, String> {
        let tcp = dial::connect(&self.host, self.port, 0).await?;
        if let Some(options) = self.socket {
            apply_socket_options(&tcp, options).map_err(|why| why.to_string())?;
        }
        let io: Box<dyn AsyncStream> = match &self.tls {
            Some(tls) => tls.connect(tls.server_name(&self.host)?, tcp).await?,
            None => Box::new(tcp),
        };
        let (sender, connection) =
            http2::handshake(TokioExecutor::new(), TokioIo::new(io)).await.map_err(|why| root_cause_text(&why))?;
        let closed = self.closed.clone();
        // This task ends when the last sender is dropped.
        platform::task::spawn(async move {
            let _ = connection.await;
            if in_use.strong_count() > 0 {
                closed.notify_waiters();
            }
        });
        Ok(sender)
    }
}

/// One HTTP/2 connection that concurrent calls share. A call reconnects if the connection is closed.
pub struct Channel {
    endpoint: Endpoint,
    sender: Mutex<Option<(Sender, Arc<()>)>>,
}

impl Channel {
    pub fn new(endpoint: Endpoint) -> Channel {
        Channel { endpoint, sender: Mutex::default() }
    }

    /// Calls `method`, such as `etcdserverpb.KV/Range`. The response limit is [`BODY_BYTES_MAX`] plus twice the request
    /// size.
    pub async fn call(
        &self,
        method: &str,
        metadata: &[(&str, &str)],
        message: &[u8],
        limit: Duration,
    ) -> Result<Bytes, CallError> {
        let head = Request::post(format!("{}/{method}", self.endpoint.origin));
        let head = head.header(CONTENT_TYPE, "application/grpc").header(TE, "trailers");
        let head = metadata.iter().fold(head, |head, (name, value)| head.header(*name, *value));
        let length = u32::try_from(message.len()).map_err(|why| unreachable_failure(&why))?;
        let body = [&[0], length.to_be_bytes().as_slice(), message].concat();
        let request = head.body(Full::from(body)).map_err(|why| unreachable_failure(&why))?;
        let bytes_max = BODY_BYTES_MAX + 2 * message.len();
        let exchange = async {
            let (sender, is_new) = self.connect_if_closed().await?;
            match send(sender, request.clone(), bytes_max).await {
                // Retry once: servers and proxies close connections at a maximum age, even while a request is in flight.
                Err(CallError::Unreached(_)) if !is_new => {
                    self.discard_connection();
                    send(self.connect_if_closed().await?.0, request, bytes_max).await
                }
                outcome => outcome,
            }
        };
        timeout(limit, Box::pin(exchange)).await.unwrap_or_else(|_| {
            // The host may have vanished without closing the connection.
            self.discard_connection();
            Err(CallError::TimedOut)
        })
    }

    /// Returns the shared connection, opening it if necessary, and whether it was just opened.
    async fn connect_if_closed(&self) -> Result<(Sender, bool), CallError> {
        let mut shared = self.sender.lock().await;
        if let Some((open, _)) = shared.as_ref().filter(|(sender, _)| !sender.is_closed()) {
            return Ok((open.clone(), false));
        }
        let in_use = Arc::new(());
        let new = Box::pin(self.endpoint.connect(Arc::downgrade(&in_use))).await.map_err(CallError::Unreached)?;
        Ok((shared.insert((new, in_use)).0.clone(), true))
    }

    /// Discards the connection, so that later calls open a new one. Running calls continue on the old connection.
    fn discard_connection(&self) {
        if let Ok(mut shared) = self.sender.try_lock() {
            *shared = None;
        }
    }
}

async fn send(mut sender: Sender, request: Request<Full<Bytes>>, bytes_max: usize) -> Result<Bytes, CallError> {
    let answer = sender.send_request(request).await.map_err(|why| unreachable_failure(&why))?;
    // A refusal without a body has its status in the headers.
    let (early, http_status) = (parse_grpc_status(answer.headers()), answer.status());
    let body = Limited::new(answer.into_body(), bytes_max).collect().await.map_err(|why| unreachable_failure(&*why))?;
    match early.or_else(|| body.trailers().and_then(parse_grpc_status)) {
        Some((0, _)) => strip_message_prefix(&body.to_bytes()).map_err(|why| CallError::Unreached(why.into())),
        Some((code, words)) => Err(CallError::Refused(code, words)),
        None => Err(CallError::Unreached(format!("it speaks no gRPC: {http_status}"))),
    }
}

fn strip_message_prefix(body: &Bytes) -> Result<Bytes, &'static str> {
    match body.split_first_chunk::<PREFIX_BYTES>() {
        None => Err("the answer is empty"),
        Some(([0, length @ ..], rest)) => {
            let message = rest.get(..u32::from_be_bytes(*length) as usize).ok_or("the answer is cut off")?;
            Ok(body.slice_ref(message))
        }
        Some(_) => Err("the answer is compressed"),
    }
}

fn parse_grpc_status(headers: &HeaderMap) -> Option<(u32, String)> {
    let code = headers.get("grpc-status")?.to_str().ok()?.parse().ok()?;
    let words = headers.get("grpc-message").and_then(|words| words.to_str().ok());
    Some((code, words.unwrap_or_default().to_owned()))
}

fn apply_socket_options(tcp: &TcpStream, options: SocketOptions) -> std::io::Result<()> {
    let socket = socket2::SockRef::from(tcp);
    socket.set_keepalive(options.keepalive)?;
    options.recbuf.map_or(Ok(()), |bytes| socket.set_recv_buffer_size(bytes))?;
    options.sndbuf.map_or(Ok(()), |bytes| socket.set_send_buffer_size(bytes))?;
    tcp.set_nodelay(options.nodelay)
}

fn unreachable_failure(why: &dyn std::error::Error) -> CallError {
    CallError::Unreached(root_cause_text(why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_and_plain_answer_counts() {
        let message = |body: &'static [u8]| strip_message_prefix(&Bytes::from_static(body)).ok();
        assert_eq!(message(b"\0\0\0\0\x02ab").as_deref(), Some(&b"ab"[..]));
        assert_eq!([b"", &b"\0\0\0\0\x03ab"[..], b"\x01\0\0\0\x02ab"].map(message), [None, None, None]);
    }

    #[test]
    fn an_origin_has_a_valid_port_and_no_password() {
        let origin = |url| Endpoint::new(url, 80, || Err(String::new())).ok().map(|it| it.origin);
        assert_eq!(origin("http://joe:secret@[::1]/").as_deref(), Some("http://[::1]:80"));
        assert_eq!(["", "h:1", "ftp://h", "http://h:99999"].map(origin), [None, None, None, None]);
    }
}
