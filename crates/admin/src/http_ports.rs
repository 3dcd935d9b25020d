//! The ports of operators: the HTTP API and the dashboard. They have a thread of their own, so that long answers delay neither
//! clients nor the cluster.
//!
//! A port that cannot be opened does not keep the node from serving clients.

use std::cell::RefCell;
use std::io;
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use crate::http::{self, Limits};
use auth::AccountKind;
use config::{HttpListener, HttpTls, ListenAddress};
use platform::file_versions::FileVersions;
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinHandle;

use crate::operator::Operator;
use net::listen;
use net::tls::installation;
use net::tls::{self, TlsFiles};
use node::listeners::explain;

/// Interval of the attempts to open a port.
const RETRY_EVERY: Duration = Duration::from_secs(1);

/// A port of operators, open or not.
pub struct HttpPort {
    pub listener: HttpListener,
    pub connections: Arc<AtomicU64>,
    pub is_open: AtomicBool,
}

impl HttpPort {
    pub fn new(listener: HttpListener) -> Arc<HttpPort> {
        Arc::new(HttpPort { listener, connections: Arc::default(), is_open: AtomicBool::new(false) })
    }
}

/// The ports and their thread, which ends when they are dropped.
pub struct HttpPorts {
    operator: Arc<Operator>,
    thread: Handle,
    /// Each port with the task that accepts its connections.
    served: RefCell<Vec<(Arc<HttpPort>, JoinHandle<()>)>>,
    _stop: oneshot::Sender<()>,
}

impl HttpPorts {
    /// Opens the ports and serves them. The free ones are open when this returns.
    ///
    /// # Errors
    /// The thread cannot start.
    pub fn open(operator: Arc<Operator>, listeners: &[HttpListener]) -> io::Result<HttpPorts> {
        let (stop, stopped) = oneshot::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let ports =
            HttpPorts { operator, thread: runtime.handle().clone(), served: RefCell::default(), _stop: stop };
        thread::Builder::new().name("http".into()).spawn(move || runtime.block_on(stopped))?;
        listeners.iter().for_each(|listener| ports.start(listener));
        Ok(ports)
    }

    /// Checks that [`HttpPorts::replace`] can open its ports.
    ///
    /// # Errors
    /// A text for the operator.
    pub fn check(&self, kind: AccountKind, listeners: &[HttpListener]) -> Result<(), String> {
        for listener in listeners.iter().filter(|listener| kind_of(listener) == kind) {
            let HttpListener { name, address, .. } = listener;
            let is_own = self.served.borrow().iter().any(|(old, _)| {
                kind_of(&old.listener) == kind && old.listener.address.port() == address.port()
            });
            if let Err(error) = bind(&HttpPort::new(listener.clone()))
                && !(is_own && error.kind() == io::ErrorKind::AddrInUse)
            {
                return Err(format!(
                    "{name} on {address}: {}",
                    explain(&error, &ListenAddress::Socket(*address))
                ));
            }
        }
        Ok(())
    }

    /// Replaces the ports of one kind of accounts. A port with the same settings stays open, unless it has certificates to read again.
    /// Requests that are under way get their answers.
    pub async fn replace(&self, kind: AccountKind, listeners: &[HttpListener]) {
        let stays =
            |old: &HttpListener| kind_of(old) != kind || (old.tls.is_none() && listeners.contains(old));
        let (kept, closed): (Vec<_>, Vec<_>) =
            self.served.take().into_iter().partition(|(port, _)| stays(&port.listener));
        self.served.replace(kept);
        self.operator.http_ports.write().retain(|port| stays(&port.listener));
        for (port, task) in closed {
            task.abort();
            // The address is free when the task has ended.
            let _ = task.await;
            self.operator.forget_http_certificate(&port.listener.name);
            self.operator.control.deactivate(&format!("listener_closed/{}", port.listener.name));
        }
        for listener in listeners.iter().filter(|listener| kind_of(listener) == kind) {
            if !self.served.borrow().iter().any(|(port, _)| port.listener == *listener) {
                self.start(listener);
            }
        }
    }

    fn start(&self, listener: &HttpListener) {
        let (port, operator) = (HttpPort::new(listener.clone()), self.operator.clone());
        operator.http_ports.write().push(port.clone());
        let files = FileVersions::of(&tls_files(listener));
        let opened = try_open(&port, &operator);
        let task = self.thread.spawn(serve(port.clone(), opened, files, operator));
        self.served.borrow_mut().push((port, task));
    }
}

fn kind_of(listener: &HttpListener) -> AccountKind {
    if listener.for_users { AccountKind::User } else { AccountKind::Application }
}

/// Opens a port as soon as that is possible.
async fn open_when_free(port: &HttpPort, operator: &Operator) -> (TcpListener, Limits) {
    loop {
        tokio::time::sleep(RETRY_EVERY).await;
        if let Some(opened) = try_open(port, operator) {
            return opened;
        }
    }
}

/// Opens a port. If that is not possible, an alarm reports the reason.
fn try_open(port: &HttpPort, operator: &Operator) -> Option<(TcpListener, Limits)> {
    let HttpListener { name, address, .. } = &port.listener;
    let alarm = format!("listener_closed/{name}");
    let why = match bind(port) {
        Ok(opened) => {
            port.is_open.store(true, Ordering::Relaxed);
            tracing::info!(listener = name, %address, "an HTTP port is open");
            note_certificate(&port.listener, operator);
            operator.control.deactivate(&alarm);
            return Some(opened);
        }
        Err(error) => explain(&error, &ListenAddress::Socket(*address)),
    };
    let message = format!("{name} on {address} is closed: {why}. It opens when that is mended");
    operator.control.activate(&alarm, serde_json::json!({ "reason": why }), message);
    None
}

async fn serve(
    port: Arc<HttpPort>,
    opened: Option<(TcpListener, Limits)>,
    files: FileVersions,
    operator: Arc<Operator>,
) {
    let (socket, limits) = match opened {
        Some(opened) => opened,
        None => open_when_free(&port, &operator).await,
    };
    let listener = &port.listener;
    let router = http::router(operator.clone(), kind_of(listener));
    let never = renew_certificates(listener, files, limits.tls.clone(), &operator);
    if let Err(error) = http::serve(socket, router, limits, never).await {
        tracing::error!(listener = listener.name, %error, "an HTTP port cannot be polled");
    }
}

/// Replaces the configuration of an HTTPS port whenever its files change. Never returns.
async fn renew_certificates(
    listener: &HttpListener,
    mut files: FileVersions,
    current: Option<watch::Sender<Arc<rustls::ServerConfig>>>,
    operator: &Operator,
) {
    let (Some(tls), Some(current)) = (&listener.tls, current) else { return std::future::pending().await };
    loop {
        tls::watch::changed(&mut files, || tls_files(listener)).await;
        let outcome = server_tls(tls).map(|config| {
            current.send_replace(config);
            note_certificate(listener, operator);
        });
        tls::watch::report(&listener.name, outcome.map_err(|why| why.to_string()));
    }
}

fn tls_files(listener: &HttpListener) -> Vec<PathBuf> {
    listener
        .tls
        .iter()
        .flat_map(|tls| [&tls.certfile, &tls.keyfile].into_iter().chain(&tls.cacertfile))
        .cloned()
        .collect()
}

fn note_certificate(HttpListener { name, tls, .. }: &HttpListener, operator: &Operator) {
    if let Some(certificate) = tls.as_ref().and_then(|tls| installation::read(name, &tls.certfile)) {
        operator.note_http_certificate(certificate);
    }
}

fn bind(HttpPort { listener, connections, .. }: &HttpPort) -> io::Result<(TcpListener, Limits)> {
    let tls = listener.tls.as_ref().map(server_tls).transpose()?.map(watch::Sender::new);
    let socket = listen::bind_exclusive(listener.address)?;
    // Connections inherit the option. The system then closes those whose clients do not read.
    socket2::SockRef::from(&socket).set_tcp_user_timeout(Some(listener.send_timeout))?;
    let connections = connections.clone();
    Ok((socket, Limits { connections_max: listener.connections_max, connections, tls }))
}

fn server_tls(tls: &HttpTls) -> io::Result<Arc<rustls::ServerConfig>> {
    if [&tls.certfile, &tls.keyfile].into_iter().any(|file| file.as_os_str().is_empty()) {
        return Err(io::Error::other("certfile and keyfile are not both set"));
    }
    let files = TlsFiles {
        certfile: tls.certfile.clone(),
        keyfile: tls.keyfile.clone(),
        cacertfile: tls.cacertfile.clone(),
        verify_peer: tls.verify_peer,
        peer_required: tls.fail_if_no_peer_cert,
        versions: tls.tls_versions.clone(),
    };
    tls::server(&files).map_err(io::Error::other)
}
