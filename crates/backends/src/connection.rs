//! A connection to a server that carries the questions of many clients. Libraries speak the protocol on it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use config::{BackEndTls, ServerAddress};
use platform::background::in_steps;
use rustls::ClientConfig;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio::sync::Mutex;
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;

use crate::failover::hedge;
use crate::tls;

/// Time until the next address of a name is tried too (RFC 8305, 5).
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(250);

/// The time limits in the settings of a back end.
#[derive(Clone, Copy)]
pub struct TimeLimits {
    /// For a new connection, with DNS, TLS and the node's own login.
    pub connect: Duration,
    pub answer: Duration,
}

impl TimeLimits {
    /// Returns the time for a new connection and two queries: a login also asks for superusers, and a lost query is repeated.
    pub fn of_question(self) -> Duration {
        self.answer.saturating_mul(2).saturating_add(self.connect)
    }

    /// Opens a connection within its limit.
    pub async fn connecting<T>(self, opening: impl Future<Output = Result<T, String>>) -> Result<T, String> {
        timeout(self.connect, opening)
            .await
            .map_err(|_| format!("no connection in {} s", self.connect.as_secs_f32()))?
    }

    /// Waits for an answer within its limit.
    pub async fn answering<T>(self, asking: impl Future<Output = T>) -> Result<T, String> {
        timeout(self.answer, asking)
            .await
            .map_err(|_| format!("no answer in {} s", self.answer.as_secs_f32()))
    }
}

/// A server, and the settings for connections to it.
#[derive(Clone)]
pub struct Server {
    pub address: ServerAddress,
    pub tls: Option<(Arc<ClientConfig>, BackEndTls)>,
    pub limits: TimeLimits,
}

impl Server {
    /// Returns the servers of a back end. Reads the files for TLS.
    ///
    /// # Errors
    /// The file that cannot be used, and the reason.
    pub fn all(
        addresses: &[ServerAddress],
        tls: Option<&BackEndTls>,
        limits: TimeLimits,
    ) -> Result<Vec<Server>, String> {
        let tls =
            tls.map(|settings| Ok::<_, String>((tls::client(settings)?, settings.clone()))).transpose()?;
        Ok(addresses
            .iter()
            .map(|address| Server { address: address.clone(), tls: tls.clone(), limits })
            .collect())
    }

    /// Opens a TCP connection.
    pub async fn connect(&self) -> Result<TcpStream, String> {
        connect(&self.address.host, self.address.port, 0).await
    }

    /// Begins TLS, if the settings want it.
    ///
    /// # Errors
    /// The reason, such as a refused certificate.
    pub async fn encrypt(&self, socket: TcpStream) -> Result<Box<dyn Stream>, String> {
        let Some((config, settings)) = &self.tls else { return Ok(Box::new(socket)) };
        let name = tls::server_name(settings, &self.address.host)?;
        let stream = TlsConnector::from(config.clone()).connect(name, socket).await;
        Ok(Box::new(stream.map_err(|why| format!("TLS: {why}"))?))
    }
}

pub trait Stream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Sync + Unpin> Stream for S {}

/// Connects to any address of a host, beginning with the one at the index `first`. The name is looked up each time.
///
/// # Errors
/// The reason.
pub async fn connect(host: &str, port: u16, first: usize) -> Result<TcpStream, String> {
    let addresses: Vec<_> = lookup_host((host, port)).await.map_err(|why| why.to_string())?.collect();
    let attempt = |number: usize| {
        let address = addresses[(first + number) % addresses.len()];
        async move { TcpStream::connect(address).await.map_err(|why| why.to_string()) }
    };
    let mut errors = Vec::new();
    let socket = hedge(addresses.len(), NEXT_ADDRESS_AFTER, attempt, &mut errors).await;
    let socket = socket.ok_or_else(|| errors.pop().unwrap_or_else(|| "the name has no address".into()))?;
    socket.set_nodelay(true).map_err(|why| why.to_string())?;
    Ok(socket)
}

/// An open connection. It closes when this is dropped.
pub struct Connection<Handle> {
    /// Sends questions, many at a time.
    pub handle: Handle,
    driver: AbortHandle,
    opened_at: Instant,
    /// A question has ended without an answer, so new questions get another connection.
    is_retired: AtomicBool,
}

impl<Handle> Connection<Handle> {
    /// `driver` moves the bytes until the connection is lost.
    pub fn new(handle: Handle, driver: impl Future<Output = ()> + Send + 'static) -> Connection<Handle> {
        Connection {
            handle,
            driver: tokio::spawn(in_steps(driver)).abort_handle(),
            opened_at: Instant::now(),
            is_retired: AtomicBool::new(false),
        }
    }
}

impl<Handle> Drop for Connection<Handle> {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

/// Retires a connection unless its question is answered, also if the question is dropped as another server was faster.
struct Unanswered<'a>(Option<&'a AtomicBool>);

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        if let Some(is_retired) = self.0 {
            is_retired.store(true, Ordering::Relaxed);
        }
    }
}

/// Opens connections for [`Shared`].
pub trait Open: Send + Sync {
    type Handle: Clone + Send + Sync;

    fn open(&self) -> impl Future<Output = Result<Connection<Self::Handle>, String>> + Send;
}

/// A connection that all questions share. The first question opens it, and the next one after its loss.
pub struct Shared<Opener: Open> {
    opener: Opener,
    limits: TimeLimits,
    state: Mutex<State<Opener::Handle>>,
}

struct State<Handle> {
    connection: Option<Arc<Connection<Handle>>>,
    /// The last connection that could not be opened. The reason answers all questions that have waited for it.
    failed: Option<(Instant, String)>,
}

impl<Opener: Open> Shared<Opener> {
    pub fn new(opener: Opener, limits: TimeLimits) -> Shared<Opener> {
        Shared { opener, limits, state: Mutex::new(State { connection: None, failed: None }) }
    }

    /// Asks a question. If an older connection is lost meanwhile, a new one gets the question once more.
    ///
    /// # Errors
    /// The reason why there is no answer.
    pub async fn ask<Answer, Asking>(
        &self,
        question: impl Fn(Opener::Handle) -> Asking + Send,
    ) -> Result<Answer, String>
    where
        Asking: Future<Output = Result<Answer, String>> + Send,
    {
        let begun = Instant::now();
        loop {
            let connection = self.connection(begun).await?;
            let mut unanswered = Unanswered(Some(&connection.is_retired));
            let why = match self.limits.answering(question(connection.handle.clone())).await {
                Ok(Ok(answer)) => {
                    unanswered.0.take();
                    return Ok(answer);
                }
                Ok(Err(why)) | Err(why) => why,
            };
            if connection.opened_at >= begun {
                return Err(why);
            }
        }
    }

    /// Returns the connection for a question that has begun then.
    async fn connection(&self, begun: Instant) -> Result<Arc<Connection<Opener::Handle>>, String> {
        let mut state = self.state.lock().await;
        state.connection.take_if(|open| open.driver.is_finished() || open.is_retired.load(Ordering::Relaxed));
        if let Some(connection) = &state.connection {
            return Ok(connection.clone());
        }
        if let Some((_, why)) = state.failed.as_ref().filter(|(at, _)| *at >= begun) {
            return Err(why.clone());
        }
        match self.limits.connecting(self.opener.open()).await {
            Ok(connection) => Ok(state.connection.insert(Arc::new(connection)).clone()),
            Err(why) => {
                state.failed = Some((Instant::now(), why.clone()));
                Err(why)
            }
        }
    }
}
