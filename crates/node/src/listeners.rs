//! All listeners of this node. They are bound early at startup, and accept clients once the node is ready. Operators can
//! stop, start and restart them without affecting connected clients. `change.rs` applies new settings.

pub(crate) mod change;
pub(crate) mod crl;
pub(crate) mod distribution_points;
mod entry;
mod gateway;
mod quic;
mod revoked;
mod settings;
mod tls;
mod upkeep;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use config::Settings;
use config::gateways::Kind;
use net::tls::expiry::Expiry;
use net::tls::installation::Certificate;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use crate::control::message::AlarmCommand;
use crate::handle::AlarmHandle;
use crate::listener::Listener;
use crate::ready::{StartError, StartupReporter};
use crate::shard::message::ShardHandle;
pub use entry::describe_bind_error;
use entry::{ListenerEntry, ListenerState};
pub use gateway::GatewayListener;
pub use settings::UnusableListeners;
use settings::{RoutingQuotas, invalid_gateways, routing_quotas};

/// All listeners that the settings define.
pub struct Listeners {
    all: watch::Sender<Vec<Arc<ListenerEntry>>>,
    quic: quic::QuicRuntime,
    /// QUIC ports of removed or moved listeners. They stay bound until their last clients have left.
    retired: Mutex<Vec<Arc<quic::QuicPort>>>,
    /// Plugins of gateways that have no listeners because their settings are invalid, with the reasons.
    invalid_gateways: Mutex<Vec<(String, String)>>,
    /// Wakes the single task that waits in [`Listeners::wait_for_change`].
    news: Notify,
    /// True from [`Listeners::open`] until the node stops.
    is_serving: AtomicBool,
    /// Lock that allows only one change of the listeners at a time.
    changing: Arc<tokio::sync::Mutex<GenerationState>>,
}

/// The state that is carried over to the new listeners when the settings change.
struct GenerationState {
    generation: u64,
    quotas: RoutingQuotas,
}

/// Error from starting, stopping or restarting a listener. The listener stays unchanged.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum ListenerControlError {
    /// No listener has this id.
    Unknown,
    /// The listener is already in the requested state (stopped or running).
    Already,
    /// The address is not available, or a TLS file is unusable.
    Failed(String),
}

impl Listeners {
    /// Binds all listeners. The error lists every listener that cannot be bound.
    pub fn bind(settings: &Settings, shards: usize) -> Result<Listeners, StartError> {
        let mut all = Vec::new();
        let mut wrong = Vec::new();
        let quotas = routing_quotas(settings, &RoutingQuotas::new());
        for from in settings.all_listeners() {
            match ListenerEntry::bind(settings, from, &quotas, shards) {
                Ok(one) => all.push(one),
                Err(why) => {
                    wrong.push(format!("Failed to start {} listener on {}: {why}", from.full_name(), from.address))
                }
            }
        }
        let is_early = |entry: &ListenerEntry| entry.fault().as_deref() == Some(entry::NO_ADDRESS);
        let of_mqtt = all.iter().filter(|entry| entry.gateway.is_none() && !is_early(entry));
        let faults: Vec<String> = of_mqtt.filter_map(ListenerEntry::fault_message).collect();
        if !wrong.is_empty() || (faults.len() == settings.listeners.len() && !faults.is_empty()) {
            return Err(StartError([wrong, faults].concat().join("\n")));
        }
        for entry in &all {
            let Some(fault) = entry.fault_message() else { continue };
            let until = if is_early(entry) {
                "It opens when the address is there"
            } else if entry.is_port_in_use() {
                "It opens when the port is free"
            } else {
                "It opens when the files are valid"
            };
            tracing::error!("{fault}. {until}");
        }
        Ok(Listeners {
            all: watch::Sender::new(all.into_iter().map(Arc::new).collect()),
            quic: quic::QuicRuntime::default(),
            retired: Mutex::default(),
            invalid_gateways: Mutex::new(invalid_gateways(settings)),
            news: Notify::new(),
            is_serving: AtomicBool::new(false),
            changing: Arc::new(GenerationState { generation: 0, quotas }.into()),
        })
    }

    /// Starts accepting clients. Clients that connected earlier have been waiting in the socket backlog.
    pub(crate) async fn open(&self, shards: &[ShardHandle], ready: &StartupReporter) {
        let _changing = self.changing.lock().await;
        self.is_serving.store(true, Ordering::Relaxed);
        for entry in self.entries() {
            if entry.open_if_bound(&self.quic, shards) {
                let Listener { id, address, .. } = &*entry.listener;
                ready.print(&format!("Start {id} listener on {address} successfully."));
            } else if let Some(fault) = entry.fault_message() {
                ready.warn(&fault);
            }
        }
        for (plugin, why) in self.invalid_gateways.lock().iter() {
            ready.warn(&format!("Failed to start {plugin}: {why}"));
        }
    }

    /// Waits until listeners may have opened or closed.
    pub async fn wait_for_change(&self) {
        self.news.notified().await;
    }

    /// Returns the open ports of a gateway. Waits for a change of the listeners that is in progress.
    pub async fn open_ports_of_gateway(&self, kind: Kind) -> Vec<Arc<GatewayListener>> {
        let _changing = self.changing.lock().await;
        let open = self.entries().filter(|entry| matches!(*entry.state.lock(), ListenerState::Open { .. }));
        open.filter_map(|entry| entry.gateway.clone()).filter(|port| port.kind == kind).collect()
    }

    /// Binds the gateway ports that could not be bound earlier, because an old listener was still using them.
    pub fn bind_gateways(&self, AlarmHandle(control): &AlarmHandle) {
        for entry in self.entries().filter(|entry| entry.is_running()) {
            if let Some(Err(why)) = entry.gateway.as_ref().map(|port| port.bind()) {
                *entry.state.lock() = entry.state_after_error(describe_bind_error(&why, &entry.listener.address));
                control.tell(AlarmCommand::ListenerFaults(self.faults()));
            }
        }
    }

    /// Closes the listeners of a gateway that cannot start, until they are restarted.
    pub fn fail_gateway(&self, kind: Kind, why: &str, AlarmHandle(control): &AlarmHandle) {
        for entry in self.entries().filter(|entry| entry.gateway.as_ref().is_some_and(|port| port.kind == kind)) {
            *entry.state.lock() = ListenerState::BadFiles(why.to_owned());
        }
        control.tell(AlarmCommand::ListenerFaults(self.faults()));
    }

    /// Returns each listener, and whether it accepts clients or will when the node is ready.
    pub fn all_with_status(&self) -> impl Iterator<Item = (Arc<Listener>, bool)> + use<> {
        self.entries().map(|entry| (entry.listener.clone(), entry.is_running()))
    }

    /// Returns the listeners that are closed because of a fault, with the reasons.
    pub fn faults(&self) -> Vec<(String, String)> {
        let closed = self.entries().filter_map(|entry| Some((entry.listener.id.to_string(), entry.fault()?)));
        closed.chain(self.invalid_gateways.lock().clone()).collect()
    }

    /// Returns the certificates in use.
    pub fn certificates(&self) -> Vec<Certificate> {
        self.tls_states().flat_map(|tls| tls.certificates.lock().clone()).collect()
    }

    /// Returns the ends of all that the listeners need for TLS, and the missing revocation lists of each listener.
    pub fn expiries_and_missing_lists(&self) -> (Vec<Expiry>, Vec<(String, String)>) {
        const NAMED: &str = "distribution_points";
        let of_listeners =
            self.tls_states().map(|tls| (tls.settings().list_expiries_and_missing(&tls.id), tls.id.clone()));
        let (mut ends, mut missing) =
            (Vec::from_iter(self.tls_states().flat_map(|tls| tls.expiries.lock().clone())), Vec::new());
        for ((of_lists, lacking), id) in
            of_listeners.chain([(distribution_points::CACHE.expiries_and_missing(NAMED), NAMED.into())])
        {
            ends.extend(of_lists);
            missing.extend((!lacking.is_empty()).then(|| (id, lacking.join(", "))));
        }
        (ends, missing)
    }

    /// Returns the listeners whose changed TLS files cannot be used, with the reasons.
    pub fn reload_faults(&self) -> Vec<(String, String)> {
        self.tls_states().filter_map(|tls| tls.reload_fault.lock().clone().map(|why| (tls.id.clone(), why))).collect()
    }

    pub(crate) async fn stop(&self, id: &str, shards: &[ShardHandle]) -> Result<Arc<Listener>, ListenerControlError> {
        let _changing = self.changing.lock().await;
        let entry = self.find(id)?;
        if let Some(port) = &entry.gateway {
            let plugin = port.kind.plugin();
            return Err(ListenerControlError::Failed(format!("it closes with `flockmq plugins unload {plugin}`")));
        }
        // A listener that is closed by a fault can also be stopped, so that it does not reopen automatically.
        if matches!(*entry.state.lock(), ListenerState::Stopped) {
            return Err(ListenerControlError::Already);
        }
        entry.close(ListenerState::Stopped, shards).await;
        tracing::info!(listener = id, "a listener was stopped");
        Ok(entry.listener.clone())
    }

    pub(crate) async fn start(&self, id: &str, shards: &[ShardHandle]) -> Result<Arc<Listener>, ListenerControlError> {
        let _changing = self.changing.lock().await;
        let entry = self.find(id)?;
        if entry.is_running() {
            return Err(ListenerControlError::Already);
        }
        self.reopen(&entry, shards).await.map_err(ListenerControlError::Failed)?;
        tracing::info!(listener = id, "a listener was started");
        Ok(entry.listener.clone())
    }

    /// The new sockets are bound before the old ones are closed, so that the port is always open.
    pub(crate) async fn restart(
        &self,
        id: &str,
        shards: &[ShardHandle],
    ) -> Result<Arc<Listener>, ListenerControlError> {
        let _changing = self.changing.lock().await;
        let entry = self.find(id)?;
        self.reopen(&entry, shards).await.map_err(ListenerControlError::Failed)?;
        tracing::info!(listener = id, "a listener was restarted");
        Ok(entry.listener.clone())
    }

    /// Reloads the certificates of all listeners, open or not. Existing connections are not affected. A listener with
    /// unusable files keeps its old certificates; the result has an error message for each such listener.
    pub async fn reload_certificates(&self) -> Vec<String> {
        let _changing = self.changing.lock().await;
        let mut wrong = Vec::new();
        for entry in self.entries() {
            let listener = &entry.listener;
            if let Err(why) = entry.reload_certificates().await {
                tracing::warn!(listener = %listener.id, %why, "a listener keeps the certificates that it has");
                wrong.push(format!("{}: {why}", listener.id));
            }
        }
        if wrong.is_empty() {
            tracing::info!("the certificates of the listeners have been read anew");
        }
        wrong
    }

    /// Replaces the pre-shared keys of a listener. Existing connections are not affected.
    pub async fn set_psk(&self, id: &str, psk: config::Psk) -> Result<(), String> {
        let _changing = self.changing.lock().await;
        let Some(tls) = self.tls_states().find(|tls| tls.id == id) else { return Ok(()) };
        tls.from.lock().psk = Some(psk);
        tls.reload().await
    }

    /// Stops accepting QUIC clients when the node stops. After this call, new settings do not open any listener.
    pub(crate) fn begin_stop(&self) {
        self.is_serving.store(false, Ordering::Relaxed);
        for entry in self.entries() {
            entry.quic.iter().for_each(|port| port.close(&entry.listener));
        }
    }

    /// Closes all QUIC connections, after giving them time to end by themselves.
    pub(crate) async fn close_quic_connections(&self) {
        for port in self.quic_ports() {
            port.close_connections().await;
        }
    }

    /// Removes the files of Unix sockets. The shards must have closed the sockets.
    pub(crate) fn remove_socket_files(&self) {
        for entry in self.entries() {
            *entry.state.lock() = ListenerState::Stopped;
        }
    }

    async fn reopen(&self, entry: &ListenerEntry, shards: &[ShardHandle]) -> Result<(), String> {
        entry.reopen(&self.quic, shards).await.inspect(|()| self.news.notify_one())
    }

    fn entries(&self) -> std::vec::IntoIter<Arc<ListenerEntry>> {
        self.all.borrow().clone().into_iter()
    }

    fn tls_states(&self) -> impl Iterator<Item = Arc<tls::ListenerTlsState>> + use<> {
        self.entries().filter_map(|entry| entry.tls.clone())
    }

    fn quic_ports(&self) -> Vec<Arc<quic::QuicPort>> {
        self.entries().filter_map(|entry| entry.quic.clone()).chain(self.retired.lock().clone()).collect()
    }

    fn find(&self, id: &str) -> Result<Arc<ListenerEntry>, ListenerControlError> {
        self.entries().find(|entry| *entry.listener.id == *id).ok_or(ListenerControlError::Unknown)
    }
}
