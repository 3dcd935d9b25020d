//! Background tasks of the listeners: retrying ports that were in use, reloading changed TLS files, and refreshing OCSP
//! responses.

use std::sync::Arc;
use std::time::Duration;

use net::tls::{ocsp, watch};
use tokio::task::JoinSet;

use super::Listeners;
use super::tls::ListenerTlsState;
use crate::control::message::{AlarmCommand, ControlHandle};
use crate::shard::message::ShardHandle;

/// Interval between attempts to open listeners whose ports were in use.
const RETRY_EVERY: Duration = Duration::from_secs(1);

impl Listeners {
    /// Runs the background tasks until the future is dropped. Listeners that are added later are included.
    pub async fn run_background_tasks(self: Arc<Self>, shards: Vec<ShardHandle>, control: ControlHandle) {
        tokio::join!(self.retry_ports_in_use(&shards, &control), self.watch_tls(&shards, &control));
    }

    async fn retry_ports_in_use(&self, shards: &[ShardHandle], control: &ControlHandle) {
        loop {
            let changing = self.changing.lock().await;
            self.retired.lock().retain(|port| port.has_clients());
            for entry in self.entries() {
                if entry.is_port_in_use() && self.reopen(&entry, shards).await.is_ok() {
                    tracing::info!(listener = %entry.listener.id, "a listener was started");
                    control.tell(AlarmCommand::ListenerFaults(self.faults()));
                }
            }
            drop(changing);
            platform::task::tick(RETRY_EVERY).await;
        }
    }

    /// Runs the file watcher and OCSP refresh of each [`ListenerTlsState`] for as long as a listener uses that state.
    async fn watch_tls(self: &Arc<Self>, shards: &[ShardHandle], control: &ControlHandle) {
        let mut changes = self.all.subscribe();
        let mut running: Vec<(Arc<ListenerTlsState>, JoinSet<()>)> = Vec::new();
        loop {
            running.retain(|(known, _)| self.tls_states().any(|tls| Arc::ptr_eq(&tls, known)));
            for tls in self.tls_states() {
                if running.iter().any(|(known, _)| Arc::ptr_eq(&tls, known)) {
                    continue;
                }
                let mut tasks = JoinSet::new();
                tasks.spawn_local(self.clone().watch_files(tls.clone(), shards.to_vec(), control.clone()));
                if tls.revocation_lists().is_some() {
                    tasks.spawn_local(super::revoked::disconnect_revoked(tls.clone(), shards.to_vec()));
                }
                if let Some(stapling) = tls.settings().stapled {
                    tasks.spawn_local(ocsp::run_refresh_loop(stapling));
                }
                running.push((tls, tasks));
            }
            // This cannot fail, because `self` owns the sender of the channel.
            let _ = changes.changed().await;
        }
    }

    /// Reloads the certificates, keys and revocation lists of a listener when their files change.
    async fn watch_files(
        self: Arc<Self>,
        tls: Arc<ListenerTlsState>,
        shards: Vec<ShardHandle>,
        control: ControlHandle,
    ) {
        let mut files = tls.first_files.clone();
        loop {
            watch::wait_for_change(&mut files, || tls.settings().files()).await;
            let _changing = self.changing.lock().await;
            let outcome = match self.find(&tls.id) {
                Ok(entry) if entry.fault().is_some() => self.reopen(&entry, &shards).await,
                _ => tls.reload().await,
            };
            watch::log_reload_outcome(&tls.id, outcome);
            control.tell(AlarmCommand::ListenerFaults(self.faults()));
        }
    }
}
