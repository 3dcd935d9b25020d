//! A connection that carries many concurrent requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use platform::background::with_cpu_yields;
use tokio::sync::Mutex;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use crate::server::TimeLimits;

/// An open connection. It closes when this is dropped.
pub(crate) struct Connection<Handle> {
    /// The handle for sending requests, many at a time.
    pub handle: Handle,
    driver: AbortHandle,
    /// Number of requests that were sent on it.
    requests: AtomicU64,
    /// A request has ended without an answer, so new requests get another connection.
    is_retired: AtomicBool,
}

impl<Handle> Connection<Handle> {
    /// Spawns `driver`, the future that does the connection's I/O until the connection is lost.
    pub fn new(handle: Handle, driver: impl Future<Output = ()> + Send + 'static) -> Connection<Handle> {
        Connection {
            handle,
            driver: platform::task::spawn(with_cpu_yields(driver)).abort_handle(),
            requests: AtomicU64::new(0),
            is_retired: AtomicBool::new(false),
        }
    }
}

impl<Handle> Drop for Connection<Handle> {
    fn drop(&mut self) {
        self.driver.abort();
    }
}

/// Marks a connection as unusable if dropped before its request is answered, for example because another server was faster.
struct UnansweredGuard<'a>(Option<&'a AtomicBool>);

impl Drop for UnansweredGuard<'_> {
    fn drop(&mut self) {
        if let Some(is_retired) = self.0 {
            is_retired.store(true, Ordering::Relaxed);
        }
    }
}

/// Opens connections for [`Multiplexed`].
pub(crate) trait OpenConnections: Send + Sync {
    type Handle: Clone + Send + Sync;

    fn open(&self) -> impl Future<Output = Result<Connection<Self::Handle>, String>> + Send;
}

/// A connection that all requests share. It is opened by the first request, and reopened by the next request after a loss.
pub(crate) struct Multiplexed<Opener: OpenConnections> {
    opener: Opener,
    limits: TimeLimits,
    state: Mutex<SharedConnectionState<Opener::Handle>>,
}

struct SharedConnectionState<Handle> {
    connection: Option<Arc<Connection<Handle>>>,
    /// The time and reason of the last failed connect. All requests that were waiting for it fail with this reason.
    failed: Option<(Instant, String)>,
}

impl<Opener: OpenConnections> Multiplexed<Opener> {
    pub fn new(limits: TimeLimits, opener: Opener) -> Multiplexed<Opener> {
        Multiplexed { opener, limits, state: Mutex::new(SharedConnectionState { connection: None, failed: None }) }
    }

    /// Sends a request. If it fails on a connection that others have used, it is retried once on a connection of its own,
    /// where no other request can block it or make the server close.
    ///
    /// # Errors
    /// The reason why there is no answer.
    pub async fn send_request<Answer, Asking>(
        &self,
        request: impl Fn(Opener::Handle) -> Asking + Send,
    ) -> Result<Answer, String>
    where
        Asking: Future<Output = Result<Answer, String>> + Send,
    {
        let (mut connection, mut is_own) = (self.connection(Instant::now()).await?, false);
        loop {
            connection.requests.fetch_add(1, Ordering::Relaxed);
            let mut unanswered = UnansweredGuard(Some(&connection.is_retired));
            let why = match self.limits.with_answer_timeout(request(connection.handle.clone())).await {
                Ok(Ok(answer)) => {
                    unanswered.0.take();
                    if is_own && let Ok(mut state) = self.state.try_lock() {
                        state.connection.take_if(|open| open.is_retired.load(Ordering::Relaxed));
                        state.connection.get_or_insert_with(|| connection.clone());
                    }
                    return Ok(answer);
                }
                Ok(Err(why)) | Err(why) => why,
            };
            drop(unanswered);
            if connection.requests.load(Ordering::Relaxed) == 1 {
                return Err(why);
            }
            (connection, is_own) = (Arc::new(self.limits.with_connect_timeout(self.opener.open()).await?), true);
        }
    }

    /// Returns the shared connection for a request that started at `begun`, and opens a connection if necessary.
    async fn connection(&self, begun: Instant) -> Result<Arc<Connection<Opener::Handle>>, String> {
        let mut state = self.state.lock().await;
        state.connection.take_if(|open| open.driver.is_finished() || open.is_retired.load(Ordering::Relaxed));
        if let Some(connection) = &state.connection {
            return Ok(connection.clone());
        }
        if let Some((_, why)) = state.failed.as_ref().filter(|(at, _)| *at >= begun) {
            return Err(why.clone());
        }
        match self.limits.with_connect_timeout(self.opener.open()).await {
            Ok(connection) => Ok(state.connection.insert(Arc::new(connection)).clone()),
            Err(why) => {
                state.failed = Some((Instant::now(), why.clone()));
                Err(why)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;
    use std::time::Duration;

    use super::*;

    /// A server that answers in order. The handle tells whether a request blocks the connection.
    struct InOrder;

    impl OpenConnections for InOrder {
        type Handle = Arc<AtomicBool>;

        async fn open(&self) -> Result<Connection<Arc<AtomicBool>>, String> {
            Ok(Connection::new(Arc::default(), pending()))
        }
    }

    #[tokio::test]
    async fn a_request_that_blocks_its_connection_fails_alone() {
        let limit = Duration::from_millis(10);
        let server = Multiplexed::new(TimeLimits { connect: limit, answer: limit }, InOrder);
        let ask = |blocks: bool| {
            server.send_request(move |is_blocked| async move {
                if is_blocked.fetch_or(blocks, Ordering::Relaxed) || blocks { pending().await } else { Ok(()) }
            })
        };
        let (slow, other) = tokio::join!(ask(true), ask(false));
        assert!(slow.is_err() && other.is_ok());
    }
}
