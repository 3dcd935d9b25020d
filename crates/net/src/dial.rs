//! Outgoing TCP connections on a Tokio runtime.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

/// Delay before the next address of a host is tried in parallel (RFC 8305, 5).
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(250);

/// A connection with or without TLS.
pub trait AsyncStream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Sync + Unpin> AsyncStream for S {}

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
    let socket = run_hedged_attempts(addresses.len(), NEXT_ADDRESS_AFTER, attempt, &mut errors).await;
    let socket = socket.ok_or_else(|| errors.pop().unwrap_or_else(|| "the name has no address".into()))?;
    socket.set_nodelay(true).map_err(|why| why.to_string())?;
    Ok(socket)
}

/// Makes up to `count` attempts and returns the first success. The next attempt begins when an attempt fails, or after
/// `delay`. Earlier attempts continue in parallel.
pub async fn run_hedged_attempts<T, Attempt>(
    count: usize,
    delay: Duration,
    attempt: impl Fn(usize) -> Attempt,
    errors: &mut Vec<String>,
) -> Option<T>
where
    Attempt: Future<Output = Result<T, String>>,
{
    let (mut waiting, mut running) = (0..count, FuturesUnordered::new());
    loop {
        running.extend(waiting.next().map(&attempt));
        match timeout(delay, running.next()).await {
            Ok(Some(Ok(success))) => return Some(success),
            Ok(Some(Err(why))) => errors.push(why),
            Ok(None) => return None,
            Err(_) => {}
        }
    }
}
