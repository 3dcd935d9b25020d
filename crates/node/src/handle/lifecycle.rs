//! The steps of a start and a stop that involve the threads of the node. [`control::lifecycle`] sets their order.

use std::ops::DerefMut;
use std::sync::Arc;

use control::lifecycle::{LifecycleDriver, NodeFacts, ServiceState, StopSettings};
use control::shard_task::{AskShards, ShardTask};
use control::{CatchUpProgress, PeerHandoffStatus, delayed};
use platform::task::{spawn_blocking, spawn_local};
use tokio::task::JoinHandle;

use super::Node;
use crate::control::message::ControlCommand;
use crate::listeners::{crl, distribution_points};
use crate::ready::StartupReporter;
use crate::replica::is_replication_enabled;
use crate::shard::message::{ShardCommand, ShardMessage, send_to_all_shards};
use crate::{drop_alarms, expiry, reclaim};

impl Node {
    /// Starts the tasks that remove expired records, and that watch the memory, the dropped messages and the edited ACL file.
    pub fn spawn_monitors(self: &Arc<Self>) -> Vec<JoinHandle<()>> {
        let Node { shards, control, drops, .. } = &**self;
        let node = self.clone();
        vec![
            spawn_local(self.clone().follow_acl_file()),
            spawn_local(expiry::sweep_expired_records(control.clone())),
            spawn_local(async move { control::memory::monitor_memory(&*node).await }),
            spawn_local(drop_alarms::run_drop_alarms(drops.clone(), shards.clone(), control.clone())),
        ]
    }

    /// Fetches the certificate revocation lists of the listeners. Returns true if all could be fetched.
    pub async fn fetch_crls(&self, pace: config::RevocationPace) -> bool {
        crl::fetch_all_crls(&self.listeners, pace).await
    }

    /// Opens the listeners, and starts the tasks that run while the node serves.
    pub async fn start_serving(self: &Arc<Self>, ready: &StartupReporter, has_all_crls: bool) -> Vec<JoinHandle<()>> {
        let Node { shared, shards, control, listeners, .. } = &**self;
        let all = listeners.clone();
        let refresh = move |pace| crl::refresh_crls_periodically(all.clone(), pace, has_all_crls);
        let mut tasks = vec![spawn_local(self.clone().run_with_settings(|settings| settings.revocation, refresh))];
        // The first client may come before the task has run.
        distribution_points::CACHE.set_capacity(self.settings().revocation.capacity);
        let download = distribution_points::download_when_due;
        tasks.push(spawn_local(self.clone().run_with_settings(|settings| settings.revocation, download)));
        listeners.open(shards, ready).await;
        let node = self.clone();
        tasks.extend([
            spawn_local(listeners.clone().run_background_tasks(shards.clone(), control.clone())),
            spawn_local(delayed::publish_when_due(self.clone(), self.next_shard_index())),
            spawn_local(async move { delayed::sync_copies(&*node).await }),
            spawn_local(reclaim::run(shared.memory.clone(), control.clone())),
        ]);
        tasks
    }

    /// Closes the last sockets of the listeners, and reports the messages that the stop drops.
    pub async fn abandon_output(&self) {
        self.listeners.close_quic_connections().await;
        self.listeners.remove_socket_files();
        drop_alarms::report_shutdown_drops(&self.drops, &self.shards, &self.control).await;
    }

    /// Tells the shard threads to end.
    pub fn stop_shards(&self) {
        send_to_all_shards(&self.shards, || ShardMessage::Stop);
    }
}

impl AskShards for Node {
    fn shard_count(&self) -> usize {
        self.shards.len()
    }

    fn send_task(&self, shard: usize, task: ShardTask) {
        self.shards[shard].tell(match task {
            ShardTask::Query(query) => ShardMessage::Query(Box::new(|view| query(view.shard))),
            task => ShardCommand::Task(task).into(),
        });
    }
}

impl LifecycleDriver for Node {
    fn service(&self) -> impl DerefMut<Target = ServiceState> {
        self.shared.service.write()
    }

    async fn facts(&self) -> NodeFacts {
        let settings = self.settings();
        NodeFacts {
            stop: StopSettings {
                timeout: settings.node.stop_timeout,
                health_check_wait: settings.node.stop_wait_health_check,
                will_delay: settings.node.stop_will_delay,
            },
            replicates: is_replication_enabled(&settings),
            is_divided: self.is_divided(),
            has_peers: self.has_peers(),
            has_delayed_copies: self.has_delayed_copies(),
            delayed_count: self.delayed_count(),
        }
    }

    /// The files are read on another thread, so that peer links stay alive.
    async fn will_replicate(&self) -> bool {
        let root = self.settings().root.clone();
        let read = move || {
            config::load(&root, &config::Environment::from_process()).is_ok_and(|next| is_replication_enabled(&next))
        };
        spawn_blocking(read).await.unwrap_or(false)
    }

    async fn catch_up_progress(&self) -> CatchUpProgress {
        self.control.ask(ControlCommand::CatchUp).await.unwrap_or(CatchUpProgress::Done)
    }

    async fn handoff_statuses(&self) -> Vec<PeerHandoffStatus> {
        if !self.settings().broker.enable_session_registry {
            return Vec::new();
        }
        self.ask_control(ControlCommand::HandoffStatuses).await
    }

    async fn has_queued_handoffs(&self) -> bool {
        self.ask_control(ControlCommand::HasQueuedHandoffs).await
    }

    async fn close_listeners(&self) {
        self.listeners.begin_stop();
        self.ask_all(ShardCommand::UnlistenAll).await;
    }

    async fn drain_shard(&self, shard: usize) {
        let _ = self.shards[shard].ask(ShardCommand::Drain).await;
    }

    async fn has_unflushed_output(&self) -> bool {
        self.ask_all(ShardCommand::Unflushed).await.iter().any(|count| *count > 0)
    }
}
