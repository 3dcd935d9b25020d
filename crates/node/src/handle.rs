//! The handle of a running node: the one way in which features reach it (ADR 0037).

mod buffers;
mod evacuate;
mod gateway;
pub(crate) mod observe;
mod publish;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use config::Settings;
use tokio::sync::{Notify, oneshot, watch};

use crate::alarms::problems::ActiveProblems;
use crate::availability::LifecyclePhase;
use crate::control::message::{ControlCommand, ControlHandle};
use crate::control::{Control, Dialer};
use crate::drop_alarms::{self, NodeDrops};
use crate::events::NodeEvent;
use crate::listeners::Listeners;
use crate::settings::LiveSettings;
use crate::shard::SharedNodeState;
use crate::shard::message::{ClientCommand, Reply, ShardCommand, ShardHandle, ShardMessage, home_shard_index};
use crate::shard::view::ShardView;
use crate::status::ClusterStatus;

pub use buffers::SinkBuffersHandle;
pub use gateway::GatewayClient;
pub use publish::{Busy, PublishReceipt, Publisher};

/// Handle of a running node, usable from any thread.
pub struct Node {
    /// `Name@Host`.
    pub name: String,
    pub control: ControlHandle,
    pub shards: Vec<ShardHandle>,
    pub listeners: Arc<Listeners>,
    /// The stores and gauges that all threads share.
    pub shared: Arc<SharedNodeState>,
    pub drops: Arc<NodeDrops>,
    pub problems: ActiveProblems,
    /// Dialer that connects to other nodes with this node's identity.
    pub dialer: Dialer,
    settings: watch::Sender<Arc<Settings>>,
    /// Round-robin counter for distributing publishers and sessions over the shards.
    turns: AtomicUsize,
}

impl Node {
    pub fn new(
        settings: &Settings,
        shared: Arc<SharedNodeState>,
        shards: Vec<ShardHandle>,
        listeners: Arc<Listeners>,
        control: &mut Control,
    ) -> Node {
        Node {
            name: settings.node.name.clone(),
            control: shared.control.clone(),
            shards,
            listeners,
            shared,
            drops: Arc::default(),
            problems: control.alarms().problems(),
            dialer: control.dialer(),
            turns: AtomicUsize::new(0),
            settings: watch::Sender::new(Arc::new(settings.clone())),
        }
    }

    /// Returns the current settings.
    pub fn settings(&self) -> Arc<Settings> {
        self.settings.borrow().clone()
    }

    pub fn live_settings(&self) -> LiveSettings {
        self.settings.subscribe()
    }

    pub fn replace_settings(&self, settings: Arc<Settings>) {
        self.settings.send_replace(settings);
    }

    pub fn phase(&self) -> LifecyclePhase {
        self.shared.service.read().phase
    }

    pub fn set_phase(&self, phase: LifecyclePhase) {
        self.shared.service.write().phase = phase;
    }

    pub async fn cluster_status(&self) -> ClusterStatus {
        self.control.ask(ControlCommand::Status).await.unwrap_or_default()
    }

    pub async fn uptime(&self) -> Duration {
        self.control.ask(ControlCommand::Uptime).await.unwrap_or_default()
    }

    /// Registers `watcher` to be called for each node event from now on. It runs on the control thread and must not block.
    pub fn watch_events(&self, watcher: impl Fn(NodeEvent<'_>) + Send + Sync + 'static) {
        self.shared.watchers.add(Box::new(watcher));
    }

    /// Returns a `Notify` that fires for the events accepted by `is_wanted`. Events between two waits are merged into one.
    pub fn notify_on_events(&self, is_wanted: fn(NodeEvent<'_>) -> bool) -> Arc<Notify> {
        let signal = Arc::new(Notify::new());
        let notified = signal.clone();
        self.watch_events(move |event| {
            if is_wanted(event) {
                notified.notify_one();
            }
        });
        signal
    }

    pub fn buffers(&self) -> SinkBuffersHandle {
        SinkBuffersHandle { shard: self.shards[0].clone() }
    }

    /// Returns a new publisher.
    pub fn publisher(&self) -> Publisher {
        Publisher { shard: self.next_shard().clone() }
    }

    /// Returns a publisher for messages about a client. It publishes through the client's home shard.
    pub fn publisher_about(&self, client: &str) -> Publisher {
        Publisher { shard: self.home_shard(client).clone() }
    }

    /// Closes the listeners, tells all clients that the node stops, and waits up to `limit` for their output to be flushed.
    pub async fn drain(&self, limit: Duration) {
        self.listeners.begin_stop();
        for shard in &self.shards {
            let _ = shard.ask(ShardCommand::Drain).await;
        }
        let all_are_flushed = async {
            while self.ask_all(ShardCommand::Unflushed).await.iter().any(|count| *count > 0) {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        if tokio::time::timeout(limit, all_are_flushed).await.is_err() {
            tracing::warn!("some clients did not take their last bytes and are cut off");
        }
        self.listeners.close_quic_connections().await;
        self.listeners.remove_socket_files();
        drop_alarms::report_shutdown_drops(&self.drops, &self.shards, &self.control).await;
    }

    /// Returns the next shard in round-robin order. Shard 0 comes last, because it also drives the replica.
    fn next_shard(&self) -> &ShardHandle {
        &self.shards[(self.turns.fetch_add(1, Ordering::Relaxed) + 1) % self.shards.len()]
    }

    /// The home shard of a client id.
    pub fn home_shard(&self, client: &str) -> &ShardHandle {
        &self.shards[home_shard_index(client, self.shards.len())]
    }

    /// Runs a query on all shards at once. Shards that are stopping do not answer.
    pub async fn query<T: Send + 'static>(
        &self,
        query: impl FnOnce(ShardView<'_>) -> T + Clone + Send + 'static,
    ) -> Vec<T> {
        let asked = self.shards.iter().map(|shard| shard.query(query.clone())).collect();
        collect_answers(asked).await
    }

    /// Sends a command to all shards at once.
    pub async fn ask_all<T, C: Into<ShardMessage>>(&self, command: impl Fn(Reply<T>) -> C) -> Vec<T> {
        let asked = self.shards.iter().map(|shard| shard.ask(&command)).collect();
        collect_answers(asked).await
    }

    /// Sends a command to the home shard of a client id. `None` if the shard is stopping.
    pub async fn ask_home<T>(&self, client: &str, command: impl FnOnce(Reply<T>) -> ClientCommand) -> Option<T> {
        self.home_shard(client).ask(command).await.ok()
    }

    /// Sends a session command to the client's home shard or, for a disconnected replicated session, to shard 0.
    pub async fn change_session(&self, client: &str, command: impl Fn(Reply<bool>) -> ClientCommand) -> bool {
        self.ask_home(client, &command).await == Some(true) || self.shards[0].ask(command).await == Ok(true)
    }
}

async fn collect_answers<T>(asked: Vec<oneshot::Receiver<T>>) -> Vec<T> {
    let mut all = Vec::new();
    for answer in asked {
        all.extend(answer.await.ok());
    }
    all
}
