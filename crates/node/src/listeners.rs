//! All listeners of this node. They are bound before anything serves and opened once the node is ready. Operators can stop, start
//! and restart them. Connected clients are not affected by that.

pub mod crl;
pub mod quic;
mod settings;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use config::{ListenAddress, Protocol, Settings};
use net::listen::{self, ListenSocket, SocketFile};
use net::tls::TlsError;
use net::tls::client_auth::RevocationLists;
use net::tls::installation;
use net::tls::installation::Certificate;
use net::tls::listener::{ListenerTls, OcspStapling};
use net::tls::watch;
use parking_lot::Mutex;
use platform::file_versions::FileVersions;

use crate::control::message::{AlarmCommand, ControlHandle};
use crate::listener::Listener;
use crate::ready::{Ready, StartError};
use crate::shard::message::{ShardCommand, ShardHandle, ShardMessage};
pub use settings::UnusableListeners;
use settings::{RoutingQuotas, listener, routing_quotas, tls_settings};

/// The listeners of the settings.
pub struct Listeners {
    all: Vec<Entry>,
    /// Present if there is a QUIC listener.
    quic: Option<quic::Threads>,
    /// Allows only one change at a time.
    changing: tokio::sync::Mutex<()>,
}

struct Entry {
    listener: Arc<Listener>,
    /// The TLS settings, for reloading the certificates.
    tls: Option<ListenerTls>,
    /// The files of `tls`, as they were at the start.
    files: Option<FileVersions>,
    /// Replaces the field of `tls`, as the plugin `emqx_psk_file` can change it.
    psk: Mutex<Option<config::Psk>>,
    /// The port of a QUIC listener, which has no sockets in the shards.
    quic: Option<quic::Port>,
    state: Mutex<State>,
    /// The fault that keeps the listener closed.
    fault: Mutex<Option<Fault>>,
    /// The certificates in use.
    certificates: Mutex<Vec<Certificate>>,
}

/// A fault that keeps one listener closed while the others serve.
struct Fault {
    why: String,
    /// True if another process has the port. Otherwise the certificates are unusable.
    is_port_taken: bool,
}

/// Interval of the attempts to open listeners whose ports were taken.
const RETRY_EVERY: Duration = Duration::from_secs(1);

/// State of a listener. The file of a Unix socket exists as long as the state holds it.
enum State {
    /// Its sockets, one for each shard, are bound, but the shards do not have them yet.
    Bound(Bound),
    /// The shards accept clients.
    Open { _file: Option<SocketFile> },
    /// An operator has stopped it, or its certificates are unusable.
    Stopped,
}

/// Error of a change. The listener is as it was.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum NotChanged {
    /// No listener has this id.
    Unknown,
    /// The listener is stopped, or runs, already.
    Already,
    /// The address is not available, or a TLS file is unusable.
    Failed(String),
}

impl Listeners {
    /// Binds all listeners. The error names all that cannot be bound.
    pub fn bind(settings: &Settings, shards: usize) -> Result<Listeners, StartError> {
        let mut all = Vec::new();
        let mut wrong = Vec::new();
        let quotas = routing_quotas(settings);
        for from in &settings.listeners {
            match Entry::bind(settings, from, &quotas, shards) {
                Ok(one) => all.push(one),
                Err(why) => wrong.push(format!(
                    "Failed to start {} listener on {}: {why}",
                    from.full_name(),
                    from.address
                )),
            }
        }
        let faults: Vec<String> = all.iter().filter_map(Entry::fault_message).collect();
        if !wrong.is_empty() || (faults.len() == all.len() && !all.is_empty()) {
            return Err(StartError([wrong, faults].concat().join("\n")));
        }
        for entry in &all {
            let Some(fault) = entry.fault_message() else { continue };
            let is_port_taken = entry.fault.lock().as_ref().is_some_and(|fault| fault.is_port_taken);
            let until = if is_port_taken {
                "It opens when the port is free"
            } else {
                "It opens when the files are valid"
            };
            tracing::error!("{fault}. {until}");
        }
        let quic = all.iter().any(|entry| entry.quic.is_some()).then(|| quic::Threads::start(shards));
        let quic =
            quic.transpose().map_err(|why| StartError(format!("The threads of QUIC cannot start: {why}")))?;
        Ok(Listeners { all, quic, changing: tokio::sync::Mutex::new(()) })
    }

    /// Begins to accept clients. Early ones have been waiting in the backlog.
    pub fn open(&self, shards: &[ShardHandle], ready: &Ready) {
        for entry in &self.all {
            if let Some(fault) = entry.fault_message() {
                ready.warn(&fault);
            }
            let mut state = entry.state.lock();
            // An operator has stopped or restarted it in the meantime.
            let State::Bound((file, sockets)) = &mut *state else { continue };
            for (shard, socket) in shards.iter().zip(std::mem::take(sockets)) {
                shard.sender.send(ShardMessage::Listen(entry.listener.clone(), socket));
            }
            *state = State::Open { _file: file.take() };
            if let Err(why) = entry.open_quic(self.quic.as_ref(), shards) {
                tracing::error!(listener = %entry.listener.id, why, "cannot accept clients");
            }
            let Listener { id, address, .. } = &*entry.listener;
            ready.print(&format!("Start {id} listener on {address} successfully."));
        }
    }

    /// Returns each listener, and whether it accepts clients or will when the node is ready.
    pub fn each(&self) -> impl Iterator<Item = (&Arc<Listener>, bool)> {
        self.all.iter().map(|entry| (&entry.listener, !matches!(*entry.state.lock(), State::Stopped)))
    }

    /// Returns the listeners that are closed because of a fault, with the reasons.
    pub fn faults(&self) -> Vec<(String, String)> {
        let fault = |entry: &Entry| {
            Some((entry.listener.id.to_string(), entry.fault.lock().as_ref().map(|fault| fault.why.clone())?))
        };
        self.all.iter().filter_map(fault).collect()
    }

    /// Returns the certificates in use.
    pub fn certificates(&self) -> Vec<Certificate> {
        self.all.iter().flat_map(|entry| entry.certificates.lock().clone()).collect()
    }

    /// Opens the listeners whose ports were taken as soon as these are free, for as long as it is polled.
    pub async fn open_when_free(self: Arc<Self>, shards: Vec<ShardHandle>, control: ControlHandle) {
        let is_taken = |entry: &&Entry| entry.fault.lock().as_ref().is_some_and(|fault| fault.is_port_taken);
        loop {
            let mut has_changed = false;
            for entry in self.all.iter().filter(is_taken) {
                has_changed |= self.start(&entry.listener.id, &shards).await.is_ok();
            }
            if has_changed {
                control.tell(AlarmCommand::ListenerFaults(self.faults()));
            }
            tokio::time::sleep(RETRY_EVERY).await;
        }
    }

    /// Reloads the certificates, keys and lists of each listener when their files change, for as long as it is polled.
    pub async fn watch_files(self: Arc<Self>, shards: Vec<ShardHandle>, control: ControlHandle) {
        let mut watches = tokio::task::JoinSet::new();
        for (at, entry) in self.all.iter().enumerate() {
            let Some(mut files) = entry.files.clone() else { continue };
            let (listeners, shards, control) = (self.clone(), shards.clone(), control.clone());
            watches.spawn_local(async move {
                let entry = &listeners.all[at];
                loop {
                    watch::changed(&mut files, || {
                        entry.current_tls().map(|tls| tls.files()).unwrap_or_default()
                    })
                    .await;
                    listeners.use_changed_files(entry, &shards).await;
                    control.tell(AlarmCommand::ListenerFaults(listeners.faults()));
                }
            });
        }
        watches.join_all().await;
    }

    async fn use_changed_files(&self, entry: &Entry, shards: &[ShardHandle]) {
        let _changing = self.changing.lock().await;
        let has_fault = entry.fault.lock().is_some();
        let outcome = if has_fault {
            entry.reopen(self.quic.as_ref(), shards).await
        } else {
            entry.read_certificates().await
        };
        watch::report(&entry.listener.id, outcome);
    }

    /// Returns the port of a listener; 0 for a Unix socket.
    pub fn port(&self, id: &str) -> u16 {
        let found = self.all.iter().find(|entry| *entry.listener.id == id);
        found.map_or(0, |entry| match &entry.listener.address {
            ListenAddress::Socket(address) => address.port(),
            ListenAddress::Path(_) => 0,
        })
    }

    /// Closes the sockets of a listener. Its connections stay.
    pub async fn stop(&self, id: &str, shards: &[ShardHandle]) -> Result<Arc<Listener>, NotChanged> {
        let _changing = self.changing.lock().await;
        let entry = self.find(id)?;
        let was = std::mem::replace(&mut *entry.state.lock(), State::Stopped);
        // An operator who stops a listener with a fault does not want it to open by itself.
        let had_fault = entry.fault.lock().take().is_some();
        if matches!(was, State::Stopped) && !had_fault {
            return Err(NotChanged::Already);
        }
        if let Some(port) = &entry.quic {
            port.close();
        }
        for shard in shards {
            let listener = entry.listener.id.clone();
            // If the shard is stopping, its sockets close anyway.
            let _ = shard.ask(|reply| ShardCommand::Unlisten { listener, reply }).await;
        }
        // All shards have closed the socket: now its file can go.
        drop(was);
        tracing::info!(listener = id, "a listener was stopped");
        Ok(entry.listener.clone())
    }

    /// Opens a listener that was stopped.
    pub async fn start(&self, id: &str, shards: &[ShardHandle]) -> Result<Arc<Listener>, NotChanged> {
        let _changing = self.changing.lock().await;
        let entry = self.find(id)?;
        if !matches!(*entry.state.lock(), State::Stopped) {
            return Err(NotChanged::Already);
        }
        entry.reopen(self.quic.as_ref(), shards).await.map_err(NotChanged::Failed)?;
        tracing::info!(listener = id, "a listener was started");
        Ok(entry.listener.clone())
    }

    /// Reloads the certificates of a listener and replaces its sockets, or opens it if it was stopped. The new sockets are bound
    /// before the old ones are closed, so that the port is always open.
    pub async fn restart(&self, id: &str, shards: &[ShardHandle]) -> Result<Arc<Listener>, NotChanged> {
        let _changing = self.changing.lock().await;
        let entry = self.find(id)?;
        entry.reopen(self.quic.as_ref(), shards).await.map_err(NotChanged::Failed)?;
        tracing::info!(listener = id, "a listener was restarted");
        Ok(entry.listener.clone())
    }

    /// Reloads the certificates of all listeners, open or not. Existing connections are not affected. A listener with unusable
    /// files keeps its certificates; the result has a message for each of these.
    pub async fn reload_certificates(&self) -> Vec<String> {
        let _changing = self.changing.lock().await;
        let mut wrong = Vec::new();
        for entry in &self.all {
            let Entry { listener, .. } = entry;
            match entry.read_certificates().await {
                Ok(()) => {}
                Err(why) => {
                    tracing::warn!(listener = %listener.id, %why, "a listener keeps the certificates that it has");
                    wrong.push(format!("{}: {why}", listener.id));
                }
            }
        }
        if wrong.is_empty() {
            tracing::info!("the certificates of the listeners have been read anew");
        }
        wrong
    }

    /// Gives a listener other pre-shared keys. Existing connections are not affected.
    pub async fn set_psk(&self, id: &str, psk: config::Psk) -> Result<(), String> {
        let _changing = self.changing.lock().await;
        let Ok(entry) = self.find(id) else { return Ok(()) };
        *entry.psk.lock() = Some(psk);
        entry.read_certificates().await
    }

    /// Returns the addresses of revocation lists, with the index of the listener that uses them.
    pub fn revocation_urls(&self) -> impl Iterator<Item = (usize, &str)> {
        self.all.iter().enumerate().flat_map(|(at, entry)| {
            entry
                .revocation_lists()
                .into_iter()
                .flat_map(move |revoked| revoked.urls.iter().map(move |url| (at, url.as_str())))
        })
    }

    /// Installs a revocation list that was fetched. Returns false if a file of the listener is unusable.
    pub async fn update_revocation_list(&self, at: usize, url: &str, list: Vec<u8>) -> bool {
        let _changing = self.changing.lock().await;
        let Some(entry) = self.all.get(at) else { return true };
        let Some(revoked) = entry.revocation_lists() else { return true };
        let list: Arc<[u8]> = list.into();
        let before = revoked.fetched.put(url, Some(list.clone()));
        if before.as_ref() == Some(&list) {
            return true;
        }
        let outcome = entry.read_certificates().await;
        if let Err(why) = &outcome {
            let (shown, _) = config::value::without_login(url);
            tracing::warn!(listener = %entry.listener.id, url = shown, %why, "a revocation list may not count, as a file cannot be used");
        }
        outcome.is_ok()
    }

    /// Returns the settings for OCSP stapling of all listeners that have it.
    pub fn ocsp_staplings(&self) -> impl Iterator<Item = &OcspStapling> {
        self.all.iter().filter_map(|entry| entry.tls.as_ref()?.stapled.as_ref())
    }

    /// Stops accepting clients over QUIC.
    pub fn close_quic(&self) {
        self.all.iter().filter_map(|entry| entry.quic.as_ref()).for_each(quic::Port::close);
    }

    /// Closes the QUIC connections. They first get time to end by themselves.
    pub async fn end_quic(&self) {
        for port in self.all.iter().filter_map(|entry| entry.quic.as_ref()) {
            port.end().await;
        }
    }

    /// Removes the files of Unix sockets. The shards must have closed the sockets.
    pub fn remove_socket_files(&self) {
        for entry in &self.all {
            *entry.state.lock() = State::Stopped;
        }
    }

    fn find(&self, id: &str) -> Result<&Entry, NotChanged> {
        self.all.iter().find(|entry| *entry.listener.id == *id).ok_or(NotChanged::Unknown)
    }
}

impl Entry {
    fn bind(
        settings: &Settings,
        from: &config::Listener,
        quotas: &RoutingQuotas,
        shards: usize,
    ) -> Result<Entry, String> {
        let tls = from.tls.as_ref().map(|tls| tls_settings(tls, from.protocol)).transpose()?;
        let unknown = tls.as_ref().map_or(Vec::new(), |tls| tls.unknown_ciphers());
        // The shipped list needs no warning, as the operator has not chosen it.
        if !unknown.is_empty()
            && !from.tls.as_ref().is_some_and(|tls| config::are_shipped_ciphers(&tls.ciphers))
        {
            let (listener, ciphers) = (from.full_name(), unknown.join(", "));
            tracing::warn!(listener, ciphers, "cipher suites that are not spoken here are left out");
        }
        let files = tls.as_ref().map(|tls| FileVersions::of(&tls.files()));
        let mut fault = None;
        let config = match tls.as_ref().map(|tls| tls.config(from.protocol == Protocol::Quic)).transpose() {
            Ok(config) => config.map(Arc::new),
            // The other listeners can serve while an operator repairs the files. A wrong setting needs a new start anyway.
            Err(why @ TlsError::File { .. }) => {
                fault = Some(Fault { why: why.to_string(), is_port_taken: false });
                None
            }
            Err(why @ TlsError::Config(_)) => return Err(why.to_string()),
        };
        let current = tls.is_some().then(|| ArcSwapOption::new(config));
        let listener = listener(settings, from, current, quotas, shards)?;
        let is_quic = from.protocol == Protocol::Quic;
        let bound = match &listener.address {
            ListenAddress::Path(_) if is_quic => {
                return Err("QUIC needs a port, with an address or without".to_owned());
            }
            ListenAddress::Socket(address) if is_quic => {
                quic::Port::bind(*address, &listener).map(|port| (Some(port), Bound::default()))
            }
            _ if fault.is_some() => Ok((None, Bound::default())),
            _ => bind(&listener, shards).map(|bound| (None, bound)),
        };
        let (quic, bound) = match (bound, &listener.address) {
            (Ok(bound), _) => bound,
            (Err(why), ListenAddress::Socket(_)) if why.kind() == io::ErrorKind::AddrInUse => {
                fault = Some(Fault { why: explain(&why, &listener.address), is_port_taken: true });
                (is_quic.then(quic::Port::unbound), Bound::default())
            }
            (Err(why), address) => return Err(explain(&why, address)),
        };
        let state = Mutex::new(if fault.is_some() { State::Stopped } else { State::Bound(bound) });
        let certificates = tls.as_ref().map_or_else(Vec::new, |tls| certificates(&listener.id, tls));
        Ok(Entry {
            listener: Arc::new(listener),
            psk: Mutex::new(tls.as_ref().and_then(|tls| tls.psk.clone())),
            tls,
            files,
            quic,
            state,
            fault: Mutex::new(fault),
            certificates: Mutex::new(certificates),
        })
    }

    fn fault_message(&self) -> Option<String> {
        let Listener { id, address, .. } = &*self.listener;
        let message = |fault: &Fault| format!("Failed to start {id} listener on {address}: {}", fault.why);
        self.fault.lock().as_ref().map(message)
    }

    fn current_tls(&self) -> Option<ListenerTls> {
        Some(ListenerTls { psk: self.psk.lock().clone(), ..self.tls.clone()? })
    }

    /// Reloads the certificates for new clients. The old contents of unusable files stay in use.
    async fn read_certificates(&self) -> Result<(), String> {
        let (Some(files), Some(current)) = (self.current_tls(), &self.listener.tls) else { return Ok(()) };
        let is_quic = self.quic.is_some();
        // Revocation lists can be large and must not block the control thread.
        let id = self.listener.id.clone();
        let read = move || match files.config(is_quic) {
            Ok(config) => (Some(config), Ok(certificates(&id, &files))),
            Err(why) => (files.config_with_last_certificates(is_quic), Err(why.to_string())),
        };
        let (config, certificates) =
            tokio::task::spawn_blocking(read).await.map_err(|why| why.to_string())?;
        if let Some(config) = config {
            current.store(Some(Arc::new(config)));
        }
        *self.certificates.lock() = certificates?;
        Ok(())
    }

    fn revocation_lists(&self) -> Option<&RevocationLists> {
        self.tls.as_ref()?.client_auth.as_ref()?.revoked.as_ref()
    }

    fn open_quic(&self, threads: Option<&quic::Threads>, shards: &[ShardHandle]) -> Result<(), String> {
        match (&self.quic, threads) {
            (Some(port), Some(threads)) => port.open(threads, &self.listener, shards),
            _ => Ok(()),
        }
    }

    /// Replaces the sockets and reloads the certificates. The UDP port of QUIC stays bound.
    async fn reopen(&self, threads: Option<&quic::Threads>, shards: &[ShardHandle]) -> Result<(), String> {
        self.read_certificates().await?;
        let bound = match &*self.state.lock() {
            State::Open { .. } | State::Stopped if self.quic.is_some() => Some(Ok(Bound::default())),
            // The node is not ready yet: its sockets are new.
            State::Bound(_) => None,
            State::Open { .. } => Some(bind_additional(&self.listener, shards.len())),
            State::Stopped => Some(bind(&self.listener, shards.len())),
        };
        let bound = bound.transpose().map_err(|why| explain(&why, &self.listener.address))?;
        let Some((file, sockets)) = bound else { return Ok(()) };
        self.open_quic(threads, shards)?;
        *self.state.lock() = State::Open { _file: file };
        *self.fault.lock() = None;
        for (shard, socket) in shards.iter().zip(sockets) {
            let listener = self.listener.clone();
            let _ = shard.ask(|reply| ShardCommand::ListenAnew { listener, socket, reply }).await;
        }
        Ok(())
    }
}

/// One socket for each shard, and the file of a Unix socket.
type Bound = (Option<SocketFile>, Vec<ListenSocket>);

fn bind(listener: &Listener, shards: usize) -> io::Result<Bound> {
    match &listener.address {
        ListenAddress::Socket(address) => {
            listen::bind(*address, listener.backlog, shards).map(|sockets| (None, sockets))
        }
        ListenAddress::Path(path) => {
            listen::bind_unix(path, listener.backlog, shards).map(|(file, sockets)| (Some(file), sockets))
        }
    }
}

/// Returns the reason why an address cannot be listened on.
pub fn explain(why: &io::Error, address: &ListenAddress) -> String {
    match address {
        ListenAddress::Socket(address) if why.kind() == io::ErrorKind::AddrInUse => {
            format!("port {} is in use", address.port())
        }
        _ => why.to_string(),
    }
}

fn certificates(listener: &str, tls: &ListenerTls) -> Vec<Certificate> {
    tls.certificates.iter().filter_map(|(certfile, _)| installation::read(listener, certfile)).collect()
}

/// Binds the sockets of a listener that may be open already.
fn bind_additional(listener: &Listener, shards: usize) -> io::Result<Bound> {
    match &listener.address {
        ListenAddress::Socket(address) => {
            listen::bind_additional(*address, listener.backlog, shards).map(|sockets| (None, sockets))
        }
        ListenAddress::Path(path) => listen::bind_unix_replacing(path, listener.backlog, shards)
            .map(|(file, sockets)| (Some(file), sockets)),
    }
}
