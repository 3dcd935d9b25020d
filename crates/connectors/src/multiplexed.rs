//! A connection that carries many requests at a time. Libraries speak the protocol on it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use platform::background::in_steps;
use tokio::sync::Mutex;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use crate::server::TimeLimits;

/// An open connection. It closes when this is dropped.
pub(crate) struct Connection<Handle> {
    /// Sends requests, many at a time.
    pub handle: Handle,
    driver: AbortHandle,
    opened_at: Instant,
    /// A request has ended without an answer, so new requests get another connection.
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

/// Retires a connection unless its request is answered, also if the request is dropped as another server was faster.
struct Unanswered<'a>(Option<&'a AtomicBool>);

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        if let Some(is_retired) = self.0 {
            is_retired.store(true, Ordering::Relaxed);
        }
    }
}

/// Opens connections for [`Multiplexed`].
pub(crate) trait Open: Send + Sync {
    type Handle: Clone + Send + Sync;

    fn open(&self) -> impl Future<Output = Result<Connection<Self::Handle>, String>> + Send;
}

/// A connection that all requests share. The first request opens it, and the next one after its loss.
pub(crate) struct Multiplexed<Opener: Open> {
    opener: Opener,
    limits: TimeLimits,
    state: Mutex<State<Opener::Handle>>,
}

struct State<Handle> {
    connection: Option<Arc<Connection<Handle>>>,
    /// The last connection that could not be opened. The reason answers all requests that have waited for it.
    failed: Option<(Instant, String)>,
}

impl<Opener: Open> Multiplexed<Opener> {
    pub fn new(limits: TimeLimits, opener: Opener) -> Multiplexed<Opener> {
        Multiplexed { opener, limits, state: Mutex::new(State { connection: None, failed: None }) }
    }

    /// Sends a request. If an older connection is lost meanwhile, a new one gets the request once more.
    ///
    /// # Errors
    /// The reason why there is no answer.
    pub async fn ask<Answer, Asking>(
        &self,
        request: impl Fn(Opener::Handle) -> Asking + Send,
    ) -> Result<Answer, String>
    where
        Asking: Future<Output = Result<Answer, String>> + Send,
    {
        let begun = Instant::now();
        loop {
            let connection = self.connection(begun).await?;
            let mut unanswered = Unanswered(Some(&connection.is_retired));
            let why = match self.limits.answering(request(connection.handle.clone())).await {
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

    /// Returns the connection for a request that has begun then.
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
