//! Accepts and serves the connections of an HTTP port, with or without TLS.

use std::net::{SocketAddr, TcpListener as StdListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::uri::PathAndQuery;
use axum::http::{Method, Uri};
use hyper::body::Incoming;
use management::ports::PortOptions;
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};
use tokio_rustls::TlsAcceptor;

use super::socket::serve_connection;

/// Time limit for a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The remote end of an HTTP connection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Peer {
    pub address: SocketAddr,
    /// True if the connection comes from the host of the node.
    pub is_this_host: bool,
    /// True if the connection uses TLS.
    pub is_encrypted: bool,
}

/// Serves a non-blocking listener until the future is dropped. Connections beyond the limit wait in the accept queue.
pub async fn serve(listener: StdListener, router: Router, limits: PortOptions) -> std::io::Result<()> {
    let listener = TcpListener::from_std(listener)?;
    let permits = Arc::new(Semaphore::new(limits.connections_max.max(1)));
    // When the sender is dropped, each connection ends after its current request.
    let (_is_open, closed) = watch::channel(());
    loop {
        let permit = Arc::clone(&permits).acquire_owned().await.expect("the semaphore is never closed");
        let (stream, address) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                // The process is probably out of descriptors. Retry at a bounded rate.
                tracing::warn!(%error, "the HTTP port cannot accept");
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        let acceptor = limits.tls.as_ref().map(|tls| TlsAcceptor::from(tls.borrow().clone()));
        let own = stream.local_addr().map(|own| own.ip());
        let is_this_host = address.ip().to_canonical().is_loopback() || own.is_ok_and(|own| own == address.ip());
        let peer = Peer { address, is_this_host, is_encrypted: acceptor.is_some() };
        let (router, closed) = (router.clone(), closed.clone());
        let prepare = move |request: &mut Request<Incoming>| prepare(request, peer);
        let counted = OpenConnectionGuard::new(&limits.connections);
        platform::task::spawn(async move {
            let _ = stream.set_nodelay(true);
            match acceptor {
                None => serve_connection(stream, router, closed, prepare).await,
                Some(acceptor) => match tokio::time::timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream)).await {
                    Ok(Ok(stream)) => serve_connection(stream, router, closed, prepare).await,
                    Ok(Err(error)) => tracing::debug!(%error, peer = %address, "HTTP port: no TLS handshake"),
                    Err(_) => tracing::debug!(peer = %address, "HTTP port: the TLS handshake took too long"),
                },
            }
            drop((permit, counted));
        });
    }
}

/// A guard that counts a connection as open until it is dropped.
struct OpenConnectionGuard(Arc<AtomicU64>);

impl OpenConnectionGuard {
    fn new(connections: &Arc<AtomicU64>) -> OpenConnectionGuard {
        connections.fetch_add(1, Ordering::Relaxed);
        OpenConnectionGuard(Arc::clone(connections))
    }
}

impl Drop for OpenConnectionGuard {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

fn prepare(request: &mut Request<Incoming>, peer: Peer) {
    // 4.4 ignores empty segments of a path.
    if let Some(uri) = without_empty_segments(request.uri()) {
        *request.uri_mut() = uri;
    }
    // A GET may have its parameters in the body, if they are too long for an address. A browser sends no body with that method.
    if request.method() == Method::POST && request.headers().get("x-http-method-override").is_some_and(|it| it == "GET")
    {
        *request.method_mut() = Method::GET;
    }
    request.extensions_mut().insert(peer);
}

fn without_empty_segments(uri: &Uri) -> Option<Uri> {
    let path = uri.path();
    if !path.contains("//") && (path.len() == 1 || !path.ends_with('/')) {
        return None;
    }
    let mut wanted: String = path.split('/').filter(|part| !part.is_empty()).map(|part| format!("/{part}")).collect();
    if wanted.is_empty() {
        wanted.push('/');
    }
    if let Some(query) = uri.query() {
        wanted = format!("{wanted}?{query}");
    }
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(PathAndQuery::try_from(wanted).ok()?);
    Uri::from_parts(parts).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_segments_of_a_path_are_ignored() {
        for (given, expected) in [
            ("/api/v4//nodes/", Some("/api/v4/nodes")),
            ("/api/v4/nodes/?_page=1", Some("/api/v4/nodes?_page=1")),
            ("//", Some("/")),
            ("/", None),
            ("/api/v4/nodes", None),
        ] {
            let uri = without_empty_segments(&given.parse().expect("a URI"));
            assert_eq!(uri.map(|uri| uri.to_string()).as_deref(), expected);
        }
    }
}
