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
use crate::http::{BODY_BYTES_MAX, explain};
use crate::tls::outbound::OutboundTls;

/// Bytes before each message: a compression flag and the length.
const PREFIX_BYTES: usize = 5;

type Sender = http2::SendRequest<Full<Bytes>>;

/// Reason why a call failed.
#[derive(Debug)]
pub enum Failure {
    /// The server cannot be reached, or does not speak gRPC.
    Unreached(String),
    TimedOut,
    /// The server refused the call with this status code and text.
    Refused(u32, String),
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Failure::Unreached(why) => f.write_str(why),
            Failure::TimedOut => f.write_str("no answer in time"),
            // The text is left out, as it may quote a secret of the request.
            Failure::Refused(code, _) => write!(f, "gRPC status {code}"),
        }
    }
}

/// The way to a server.
#[derive(Clone)]
pub struct Endpoint {
    /// Scheme, host and port.
    pub origin: String,
    /// `None`: the options of [`dial::connect`].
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
            Arc::make_mut(&mut tls.config).alpn_protocols = vec![b"h2".to_vec()];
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

    /// `in_use` ends when the channel gives the connection up.
    async fn connect(&self, in_use: Weak<()>) -> Result<Sender, String> {
        let tcp = dial::connect(&self.host, self.port, 0).await?;
        if let Some(options) = self.socket {
            configure(&tcp, options).map_err(|why| why.to_string())?;
        }
        let io: Box<dyn AsyncStream> = match &self.tls {
            Some(tls) => tls.connect(tls.server_name(&self.host)?, tcp).await?,
            None => Box::new(tcp),
        };
        let (sender, connection) =
            http2::handshake(TokioExecutor::new(), TokioIo::new(io)).await.map_err(|why| explain(&why))?;
        let closed = self.closed.clone();
        // This task ends when the last sender is dropped.
        tokio::spawn(async move {
            let _ = connection.await;
            if in_use.strong_count() > 0 {
                closed.notify_waiters();
            }
        });
        Ok(sender)
    }
}

/// One connection that concurrent calls share. A call opens it if it is closed.
pub struct Channel {
    endpoint: Endpoint,
    sender: Mutex<Option<(Sender, Arc<()>)>>,
}

impl Channel {
    pub fn new(endpoint: Endpoint) -> Channel {
        Channel { endpoint, sender: Mutex::default() }
    }

    /// Calls `method`, such as `etcdserverpb.KV/Range`. The answer may be [`BODY_BYTES_MAX`] longer than twice the request.
    pub async fn call(
        &self,
        method: &str,
        metadata: &[(&str, &str)],
        message: &[u8],
        limit: Duration,
    ) -> Result<Bytes, Failure> {
        let head = Request::post(format!("{}/{method}", self.endpoint.origin));
        let head = head.header(CONTENT_TYPE, "application/grpc").header(TE, "trailers");
        let head = metadata.iter().fold(head, |head, (name, value)| head.header(*name, *value));
        let length = u32::try_from(message.len()).map_err(|why| unreached(&why))?;
        let body = [&[0], length.to_be_bytes().as_slice(), message].concat();
        let request = head.body(Full::from(body)).map_err(|why| unreached(&why))?;
        let bytes_max = BODY_BYTES_MAX + 2 * message.len();
        let exchange = async {
            let (sender, is_new) = self.sender().await?;
            match send(sender, request.clone(), bytes_max).await {
                // Servers and proxies end connections at a certain age, also while a request is on its way.
                Err(Failure::Unreached(_)) if !is_new => {
                    self.retire();
                    send(self.sender().await?.0, request, bytes_max).await
                }
                outcome => outcome,
            }
        };
        timeout(limit, Box::pin(exchange)).await.unwrap_or_else(|_| {
            // The host may have vanished without closing the connection.
            self.retire();
            Err(Failure::TimedOut)
        })
    }

    /// Returns the connection, and whether it is new.
    async fn sender(&self) -> Result<(Sender, bool), Failure> {
        let mut shared = self.sender.lock().await;
        if let Some((open, _)) = shared.as_ref().filter(|(sender, _)| !sender.is_closed()) {
            return Ok((open.clone(), false));
        }
        let in_use = Arc::new(());
        let new =
            Box::pin(self.endpoint.connect(Arc::downgrade(&in_use))).await.map_err(Failure::Unreached)?;
        Ok((shared.insert((new, in_use)).0.clone(), true))
    }

    /// Gives later calls a new connection. Running calls keep theirs.
    fn retire(&self) {
        if let Ok(mut shared) = self.sender.try_lock() {
            *shared = None;
        }
    }
}

async fn send(mut sender: Sender, request: Request<Full<Bytes>>, bytes_max: usize) -> Result<Bytes, Failure> {
    let answer = sender.send_request(request).await.map_err(|why| unreached(&why))?;
    // A refusal without a body has its status in the headers.
    let (early, http_status) = (status(answer.headers()), answer.status());
    let body = Limited::new(answer.into_body(), bytes_max).collect().await.map_err(|why| unreached(&*why))?;
    match early.or_else(|| body.trailers().and_then(status)) {
        Some((0, _)) => unframe(&body.to_bytes()).map_err(|why| Failure::Unreached(why.into())),
        Some((code, words)) => Err(Failure::Refused(code, words)),
        None => Err(Failure::Unreached(format!("it speaks no gRPC: {http_status}"))),
    }
}

fn unframe(body: &Bytes) -> Result<Bytes, &'static str> {
    match body.split_first_chunk::<PREFIX_BYTES>() {
        None => Err("the answer is empty"),
        Some(([0, length @ ..], rest)) => {
            let message = rest.get(..u32::from_be_bytes(*length) as usize).ok_or("the answer is cut off")?;
            Ok(body.slice_ref(message))
        }
        Some(_) => Err("the answer is compressed"),
    }
}

fn status(headers: &HeaderMap) -> Option<(u32, String)> {
    let code = headers.get("grpc-status")?.to_str().ok()?.parse().ok()?;
    let words = headers.get("grpc-message").and_then(|words| words.to_str().ok());
    Some((code, words.unwrap_or_default().to_owned()))
}

fn configure(tcp: &TcpStream, options: SocketOptions) -> std::io::Result<()> {
    let socket = socket2::SockRef::from(tcp);
    socket.set_keepalive(options.keepalive)?;
    options.recbuf.map_or(Ok(()), |bytes| socket.set_recv_buffer_size(bytes))?;
    options.sndbuf.map_or(Ok(()), |bytes| socket.set_send_buffer_size(bytes))?;
    tcp.set_nodelay(options.nodelay)
}

fn unreached(why: &dyn std::error::Error) -> Failure {
    Failure::Unreached(explain(why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_and_plain_answer_counts() {
        let message = |body: &'static [u8]| unframe(&Bytes::from_static(body)).ok();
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
