//! Connections to one web service. They stay open between requests.

use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use config::{BackEndTls, HttpBackEnd};
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use platform::background::in_steps;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::Semaphore;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::connection::connect;
use crate::tls;

/// A body is read up to this length. The status counts at any length.
pub const BODY_BYTES_MAX: usize = 8 << 20;
/// Longest wait for the body of a refusal. It is read only to keep the connection.
const DRAIN_LIMIT: Duration = Duration::from_millis(100);
/// Most headers of an answer.
const HEADERS_MAX: usize = 1_000;

/// Connections to one web service, with one request at a time on each.
pub struct Connections {
    host: String,
    port: u16,
    /// Index of the address of the host that new connections try first. A failure moves it on.
    first_address: AtomicUsize,
    tls: Option<(Arc<ClientConfig>, ServerName<'static>)>,
    connect_timeout: Duration,
    timeout: Duration,
    /// One place for each request that may be under way.
    places: Semaphore,
    idle: Mutex<Vec<Connection>>,
}

type Connection = SendRequest<Full<Bytes>>;

/// Status of an answer, and with 200 its body, which is incomplete if it is longer than [`BODY_BYTES_MAX`].
pub type Answer = (StatusCode, Bytes);

impl Connections {
    /// Prepares connections to the server of `url`, which has a host.
    ///
    /// # Errors
    /// A certificate file that cannot be used, or a name that no certificate can have.
    pub fn new(url: &Uri, settings: &HttpBackEnd) -> Result<Connections, String> {
        let host = url.host().unwrap_or_default().trim_matches(['[', ']']).to_owned();
        let encrypted = url.scheme_str() == Some("https");
        let prepare = |tls: &BackEndTls| Ok::<_, String>((tls::client(tls)?, tls::server_name(tls, &host)?));
        let tls = encrypted.then(|| prepare(&settings.tls)).transpose()?;
        Ok(Connections {
            port: url.port_u16().unwrap_or(if encrypted { 443 } else { 80 }),
            host,
            first_address: AtomicUsize::new(0),
            tls,
            connect_timeout: settings.connect_timeout,
            timeout: settings.timeout,
            places: Semaphore::new(settings.pool_size.min(Semaphore::MAX_PERMITS)),
            idle: Mutex::default(),
        })
    }

    /// Sends a request and returns the answer. The time limit begins when a connection is free: a slow service answers one
    /// question after the other, and has not failed.
    ///
    /// # Errors
    /// The reason why there is none.
    pub async fn send(&self, request: impl Fn() -> Request<Full<Bytes>>) -> Result<Answer, String> {
        let _place = self.places.acquire().await;
        let first_address = self.first_address.load(Ordering::Relaxed);
        let answer = timeout(self.timeout, self.send_on_any(request)).await;
        let answer = answer.unwrap_or_else(|_| Err(format!("gave no answer within {:?}", self.timeout)));
        if answer.is_err() {
            // The name may have another address by now, or several.
            self.idle.lock().clear();
            self.first_address.fetch_max(first_address + 1, Ordering::Relaxed);
        }
        answer
    }

    async fn send_on_any(&self, request: impl Fn() -> Request<Full<Bytes>>) -> Result<Answer, String> {
        if let Some(idle) = self.take_idle() {
            // The server may close a connection while the request is on its way. Then a new one gets it.
            if let Ok(answer) = self.exchange(idle, request()).await {
                return Ok(answer);
            }
        }
        let new = timeout(self.connect_timeout, self.connect()).await;
        let new = new.map_err(|_| format!("took no connection within {:?}", self.connect_timeout))??;
        self.exchange(new, request())
            .await
            .map_err(|why| format!("gave no valid answer: {}", innermost(&*why)))
    }

    fn take_idle(&self) -> Option<Connection> {
        let mut idle = self.idle.lock();
        std::iter::from_fn(|| idle.pop()).find(|connection| !connection.is_closed())
    }

    async fn exchange(
        &self,
        mut connection: Connection,
        request: Request<Full<Bytes>>,
    ) -> Result<Answer, Box<dyn std::error::Error + Send + Sync>> {
        connection.ready().await?;
        let (head, body) = connection.send_request(request).await?.into_parts();
        let body = match head.status {
            StatusCode::OK => read(body).await?,
            status => match timeout(DRAIN_LIMIT, read(body)).await {
                Ok(Ok(body)) if body.len() <= BODY_BYTES_MAX => Bytes::new(),
                _ => return Ok((status, Bytes::new())),
            },
        };
        if body.len() <= BODY_BYTES_MAX {
            self.idle.lock().push(connection);
        }
        Ok((head.status, body))
    }

    /// Connects, with the addresses that the name has now.
    async fn connect(&self) -> Result<Connection, String> {
        let tcp = connect(&self.host, self.port, self.first_address.load(Ordering::Relaxed)).await;
        let tcp = tcp.map_err(|why| format!("cannot be reached: {why}"))?;
        let Some((config, name)) = &self.tls else { return open(tcp).await };
        let encrypted = TlsConnector::from(config.clone()).connect(name.clone(), tcp).await;
        open(encrypted.map_err(|why| format!("TLS failed: {why}"))?).await
    }
}

/// Reads a body until it ends or exceeds [`BODY_BYTES_MAX`].
async fn read(mut body: Incoming) -> Result<Bytes, hyper::Error> {
    let mut bytes = Vec::new();
    while bytes.len() <= BODY_BYTES_MAX
        && let Some(frame) = body.frame().await
    {
        bytes.extend_from_slice(&frame?.into_data().unwrap_or_default());
    }
    Ok(bytes.into())
}

async fn open(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) -> Result<Connection, String> {
    let opened = Builder::new().max_headers(HEADERS_MAX).handshake(TokioIo::new(stream)).await;
    let (requests, connection) = opened.map_err(|why| why.to_string())?;
    // This task ends when `requests` is dropped or the server closes the connection. An error also ends the request.
    tokio::spawn(in_steps(connection));
    Ok(requests)
}

/// Returns the innermost cause, which is the most specific one.
fn innermost<'a>(mut error: &'a (dyn std::error::Error + 'static)) -> &'a dyn Display {
    while let Some(cause) = error.source() {
        error = cause;
    }
    error
}
