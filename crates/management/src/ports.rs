//! The sockets and certificates of the ports of the REST API and the dashboard. They have a thread of their own, so that long answers delay neither
//! clients nor the cluster.
//!
//! A port that cannot be opened does not keep the node from serving clients.

use std::io;
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use auth::AccountKind;
use config::{HttpListener, HttpTls, ListenAddress};
use futures_util::future::BoxFuture;
use net::listen;
use net::tls::expiry::Expiry;
use net::tls::installation::{self, Certificate};
use net::tls::{self, TlsFiles};
use node::listeners::describe_bind_error;
use node::{AlarmHandle, AlarmKind};
use parking_lot::Mutex;
use platform::file_versions::FileVersions;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;

/// Interval between two attempts to open an HTTP port.
const RETRY_EVERY: Duration = Duration::from_secs(1);

/// Serves the connections of an open port, until its future is dropped.
pub type PortServer = Box<dyn FnOnce(TcpListener, PortOptions) -> BoxFuture<'static, io::Result<()>> + Send>;

/// The connection limit and the TLS configuration of an HTTP port.
#[derive(Clone)]
pub struct PortOptions {
    pub connections_max: usize,
    /// Counts the open connections.
    pub connections: Arc<AtomicU64>,
    /// The TLS configuration for new connections, which is replaced when a certificate is renewed. `None` for plain HTTP.
    pub tls: Option<tokio::sync::watch::Sender<Arc<rustls::ServerConfig>>>,
}

/// An HTTP port of the REST API or the dashboard. It may be open or closed.
pub struct HttpPort {
    pub listener: HttpListener,
    pub connections: Arc<AtomicU64>,
    pub is_open: AtomicBool,
    certificate: Mutex<Option<Certificate>>,
    expiries: Mutex<Vec<Expiry>>,
    reload_fault: Mutex<Option<String>>,
}

impl HttpPort {
    fn new(listener: HttpListener) -> Arc<HttpPort> {
        Arc::new(HttpPort {
            listener,
            connections: Arc::default(),
            is_open: AtomicBool::new(false),
            certificate: Mutex::default(),
            expiries: Mutex::default(),
            reload_fault: Mutex::default(),
        })
    }

    fn update_certificate_info(&self) {
        let HttpListener { name, tls, .. } = &self.listener;
        if let Some(tls) = tls
            && let Some(certificate) = installation::read_certificate_info(name, &tls.certfile)
        {
            *self.certificate.lock() = Some(certificate);
            *self.expiries.lock() =
                Expiry::of_files(name, &[&tls.certfile], tls.cacertfile.as_deref(), tls.verify_peer);
        }
    }
}

/// The HTTP ports and the thread that serves them.
pub struct HttpPorts {
    alarms: AlarmHandle,
    thread: Handle,
    /// Each port with the task that accepts its connections.
    served: Mutex<Vec<(Arc<HttpPort>, JoinHandle<()>)>>,
    stop: Arc<Notify>,
}

impl HttpPorts {
    /// Starts the thread, without ports.
    pub fn new(alarms: AlarmHandle) -> io::Result<HttpPorts> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.spawn(platform::allocator::release_periodically());
        let (thread, stop) = (runtime.handle().clone(), Arc::new(Notify::new()));
        let ports = HttpPorts { alarms, thread, served: Mutex::default(), stop: stop.clone() };
        thread::Builder::new().name("http".into()).spawn(move || runtime.block_on(stop.notified()))?;
        Ok(ports)
    }

    /// Closes all ports, and ends the thread.
    pub fn stop(&self) {
        self.stop.notify_one();
    }

    pub fn list(&self) -> Vec<Arc<HttpPort>> {
        self.served.lock().iter().map(|(port, _)| port.clone()).collect()
    }

    /// The certificates of the open HTTPS ports.
    pub fn certificates(&self) -> Vec<Certificate> {
        self.list().iter().filter_map(|port| port.certificate.lock().clone()).collect()
    }

    pub fn expiries(&self) -> Vec<Expiry> {
        self.list().iter().flat_map(|port| port.expiries.lock().clone()).collect()
    }

    /// Returns the ports whose changed TLS files cannot be used, with the reasons.
    pub fn reload_faults(&self) -> Vec<(String, String)> {
        self.list()
            .iter()
            .filter_map(|port| Some((port.listener.name.clone(), port.reload_fault.lock().clone()?)))
            .collect()
    }

    /// Checks that [`HttpPorts::replace`] can open its ports.
    ///
    /// # Errors
    /// A text for the operator.
    pub fn check(&self, kind: AccountKind, listeners: &[HttpListener]) -> Result<(), String> {
        for listener in listeners.iter().filter(|listener| account_kind(listener) == kind) {
            let HttpListener { name, address, .. } = listener;
            let is_own =
                self.served.lock().iter().any(|(old, _)| {
                    account_kind(&old.listener) == kind && old.listener.address.port() == address.port()
                });
            if let Err(error) = bind(&HttpPort::new(listener.clone()))
                && !(is_own && error.kind() == io::ErrorKind::AddrInUse)
            {
                return Err(format!(
                    "{name} on {address}: {}",
                    describe_bind_error(&error, &ListenAddress::Socket(*address))
                ));
            }
        }
        Ok(())
    }

    /// Replaces the ports for one kind of account. A port with unchanged settings stays open, unless it must reload
    /// certificates.
    /// Requests that are in progress get their answers.
    pub async fn replace(
        &self,
        kind: AccountKind,
        listeners: &[HttpListener],
        server: impl Fn(AccountKind) -> PortServer,
    ) {
        let stays = |old: &HttpListener| account_kind(old) != kind || (old.tls.is_none() && listeners.contains(old));
        let closed: Vec<_> = self.served.lock().extract_if(.., |(port, _)| !stays(&port.listener)).collect();
        for (port, task) in closed {
            task.abort();
            // The address is free when the task has ended.
            let _ = task.await;
            self.alarms.deactivate(AlarmKind::ListenerClosed.of(&port.listener.name));
        }
        for listener in listeners.iter().filter(|listener| account_kind(listener) == kind) {
            if !self.served.lock().iter().any(|(port, _)| port.listener == *listener) {
                self.open(listener, &server);
            }
        }
    }

    /// Serves a port. If its address is free, the port is open when this returns.
    pub fn open(&self, listener: &HttpListener, server: impl Fn(AccountKind) -> PortServer) {
        let (port, server) = (HttpPort::new(listener.clone()), server(account_kind(listener)));
        let files = FileVersions::from_paths(&tls_files(listener));
        let opened = try_open(&port, &self.alarms);
        let task = self.thread.spawn(serve(port.clone(), opened, files, server, self.alarms.clone()));
        self.served.lock().push((port, task));
    }
}

fn account_kind(listener: &HttpListener) -> AccountKind {
    if listener.for_users { AccountKind::User } else { AccountKind::Application }
}

/// Opens a port. If that is not possible, an alarm reports the reason.
fn try_open(port: &HttpPort, alarms: &AlarmHandle) -> Option<(TcpListener, PortOptions)> {
    let HttpListener { name, address, .. } = &port.listener;
    let alarm = AlarmKind::ListenerClosed.of(name);
    let why = match bind(port) {
        Ok(opened) => {
            port.is_open.store(true, Ordering::Relaxed);
            tracing::info!(listener = name, %address, "an HTTP port is open");
            port.update_certificate_info();
            alarms.deactivate(&alarm);
            return Some(opened);
        }
        Err(error) => describe_bind_error(&error, &ListenAddress::Socket(*address)),
    };
    let message = format!("{name} on {address} is closed: {why}. It opens when that is mended");
    alarms.activate(&alarm, serde_json::json!({ "reason": why }), message);
    None
}

async fn serve(
    port: Arc<HttpPort>,
    mut opened: Option<(TcpListener, PortOptions)>,
    files: FileVersions,
    server: PortServer,
    alarms: AlarmHandle,
) {
    let (socket, limits) = loop {
        if let Some(opened) = opened {
            break opened;
        }
        tokio::time::sleep(RETRY_EVERY).await;
        opened = try_open(&port, &alarms);
    };
    tokio::select! {
        () = renew_certificates(&port, files, limits.tls.clone()) => {}
        Err(error) = server(socket, limits) => {
            tracing::error!(listener = port.listener.name, %error, "an HTTP port cannot be polled");
        }
    }
}

/// Reloads the TLS configuration of an HTTPS port whenever its certificate files change. Never returns.
async fn renew_certificates(
    port: &HttpPort,
    mut files: FileVersions,
    current: Option<watch::Sender<Arc<rustls::ServerConfig>>>,
) {
    let listener = &port.listener;
    let (Some(tls), Some(current)) = (&listener.tls, current) else { return std::future::pending().await };
    loop {
        tls::watch::wait_for_change(&mut files, || tls_files(listener)).await;
        let outcome = server_tls(tls).map(|config| {
            current.send_replace(config);
            port.update_certificate_info();
        });
        *port.reload_fault.lock() = outcome.as_ref().err().map(ToString::to_string);
        tls::watch::log_reload_outcome(&listener.name, outcome.map_err(|why| why.to_string()));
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

fn bind(HttpPort { listener, connections, .. }: &HttpPort) -> io::Result<(TcpListener, PortOptions)> {
    let tls = listener.tls.as_ref().map(server_tls).transpose()?.map(watch::Sender::new);
    let socket = listen::bind_exclusive(listener.address)?;
    // Accepted connections inherit `TCP_USER_TIMEOUT`. The kernel then closes connections whose clients do not read.
    socket2::SockRef::from(&socket).set_tcp_user_timeout(Some(listener.send_timeout))?;
    let connections = connections.clone();
    Ok((socket, PortOptions { connections_max: listener.connections_max, connections, tls }))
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
    let config = if tls.needs_root { tls::server_config_for_full_chains(&files) } else { tls::server_config(&files) };
    config.map_err(io::Error::other)
}
