//! The handle of a running node: the one way in which features reach it (decisions/structure.md#events-and-the-handle).

mod alarms;
pub(crate) mod backup;
mod buffers;
mod clients;
mod evacuate;
mod gateway;
mod lifecycle;
mod listeners;
mod log_migration;
mod members;
mod memory;
mod messages;
mod metrics;
pub(crate) mod observe;
mod publish;
mod records;
mod replica;
mod routes;
mod streams;
mod tenant_meters;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use config::Settings;
use control::lifecycle::LifecyclePhase;
use parking_lot::RwLock;
use tokio::sync::{Notify, oneshot, watch};

use crate::alarms::problems::ActiveProblems;
use crate::control::message::{ControlCommand, ControlHandle};
use crate::control::{Control, Dialer};
use crate::drop_alarms::NodeDrops;
use crate::events::NodeEvent;
use crate::listeners::Listeners;
use crate::records::FeatureRecords;
use crate::settings::{LiveSettings, broker_settings};
use crate::shard::SharedNodeState;
use crate::shard::message::{Reply, ShardCommand, ShardHandle, ShardMessage, home_shard_index};
use crate::shard::view::ShardView;

pub use alarms::AlarmHandle;
pub use buffers::SinkBuffersHandle;
pub use gateway::GatewayClient;
pub use metrics::NodeMetrics;
pub use publish::{Busy, PublishReceipt, Publisher};
pub use records::Records;

/// Handle of a running node, usable from any thread.
pub struct Node {
    name: String,
    pub(crate) control: ControlHandle,
    pub(crate) shards: Vec<ShardHandle>,
    pub(crate) listeners: Arc<Listeners>,
    /// The stores and gauges that all threads share.
    pub(crate) shared: Arc<SharedNodeState>,
    pub(crate) drops: Arc<NodeDrops>,
    alarms: AlarmHandle,
    feature_records: Arc<RwLock<FeatureRecords>>,
    problems: ActiveProblems,
    /// Dialer that connects to other nodes with this node's identity.
    dialer: Dialer,
    settings: watch::Sender<Arc<Settings>>,
    /// Round-robin counter for distributing publishers and sessions over the shards.
    turns: AtomicUsize,
    replicated_route_count: parking_lot::Mutex<crate::replica::RouteCount>,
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
            alarms: AlarmHandle(shared.control.clone()),
            shards,
            listeners,
            shared,
            drops: Arc::default(),
            problems: control.alarms().active_problems(),
            feature_records: control.feature_records(),
            dialer: control.dialer(),
            turns: AtomicUsize::new(0),
            replicated_route_count: Default::default(),
            settings: watch::Sender::new(Arc::new(settings.clone())),
        }
    }

    /// Returns `Name@Host`.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the time on the clock of the shards.
    #[inline]
    pub fn now(&self) -> mqtt::Now {
        self.shared.clock.now()
    }

    pub fn alarms(&self) -> &AlarmHandle {
        &self.alarms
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
        self.shared.service.read().phase()
    }

    pub async fn uptime(&self) -> Duration {
        self.ask_control(ControlCommand::Uptime).await
    }

    /// Registers `watcher` to be called for each node event from now on. It runs on the control thread and must not block.
    pub fn watch_events(&self, watcher: impl Fn(NodeEvent<'_>) + Send + Sync + 'static) {
        self.shared.watchers.add(Box::new(watcher));
    }

    /// Returns a `Notify` that fires for the events accepted by `is_wanted`. Events between two waits are merged into one.
    pub fn notify_on_events(&self, is_wanted: impl Fn(NodeEvent<'_>) -> bool + Send + Sync + 'static) -> Arc<Notify> {
        let signal = Arc::new(Notify::new());
        let notified = signal.clone();
        self.watch_events(move |event| {
            if is_wanted(event) {
                notified.notify_one();
            }
        });
        signal
    }

    /// True if a client in the cluster subscribes to `$SYS` topics about clients.
    #[inline]
    pub fn is_sys_wanted(&self) -> bool {
        self.shared.is_sys_wanted.load(Ordering::Relaxed)
    }

    pub fn sink_buffers(&self) -> SinkBuffersHandle {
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

    pub fn shard_count(&self) -> usize {
        self.shards.len()
    }

    /// Returns the number of the home shard of a client id.
    pub fn home_shard_index(&self, client: &str) -> usize {
        home_shard_index(client, self.shards.len())
    }

    /// Runs a query on all shards at once. Shards that are stopping do not answer.
    pub async fn query_all_shards<T: Send + 'static>(
        &self,
        query: impl FnOnce(ShardView<'_>) -> T + Clone + Send + 'static,
    ) -> Vec<T> {
        let asked = self.shards.iter().map(|shard| shard.query(query.clone())).collect();
        collect_answers(asked).await
    }

    /// Starts a query on one shard, whose number is below [`Node::shard_count`]. A shard that is stopping does not answer.
    pub fn query_shard<T: Send + 'static>(
        &self,
        shard: usize,
        query: impl FnOnce(ShardView<'_>) -> T + Send + 'static,
    ) -> oneshot::Receiver<T> {
        self.shards[shard].query(query)
    }

    /// Waits until each shard has handled all earlier calls, and has handed over their effects.
    pub async fn wait_for_shards(&self) {
        self.ask_all(ShardCommand::Barrier).await;
    }

    /// Replaces the settings of the shards' state machines.
    pub(crate) async fn configure_shards(&self, settings: &Settings) {
        let settings = Box::new(broker_settings(settings));
        self.ask_all(|reply| ShardCommand::Configure { settings: settings.clone(), reply }).await;
    }

    /// Returns the next shard in round-robin order. Shard 0 comes last, because it also drives the replica.
    fn next_shard(&self) -> &ShardHandle {
        &self.shards[self.next_shard_index()]
    }

    fn next_shard_index(&self) -> usize {
        (self.turns.fetch_add(1, Ordering::Relaxed) + 1) % self.shards.len()
    }

    fn home_shard(&self, client: &str) -> &ShardHandle {
        &self.shards[self.home_shard_index(client)]
    }

    /// Sends a command to all shards at once.
    pub(crate) async fn ask_all<T, C: Into<ShardMessage>>(&self, command: impl Fn(Reply<T>) -> C) -> Vec<T> {
        let asked = self.shards.iter().map(|shard| shard.ask(&command)).collect();
        collect_answers(asked).await
    }

    /// Sends a command to the control thread. Returns the default value if the node stops.
    async fn ask_control<T: Default, C: Into<ControlCommand>>(&self, command: impl FnOnce(Reply<T>) -> C) -> T {
        self.control.ask(command).await.unwrap_or_default()
    }
}

async fn collect_answers<T>(asked: Vec<oneshot::Receiver<T>>) -> Vec<T> {
    let mut all = Vec::new();
    for answer in asked {
        all.extend(answer.await.ok());
    }
    all
}

impl control::replica::AskReplica for Node {
    fn tell_replica(&self, message: control::replica::ReplicaMessage) {
        self.shards[0].tell(message);
    }
}

impl control::Timer for Node {
    fn now(&self) -> mqtt::Now {
        self.shared.clock.now()
    }

    fn epoch(&self) -> mqtt::Epoch {
        platform::Clock::epoch()
    }

    async fn sleep(&self, time: std::time::Duration) {
        tokio::time::sleep(time).await;
    }
}
