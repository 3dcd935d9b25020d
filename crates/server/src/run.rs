//! The start and the stop of a node, step by step. All sockets are bound and all data is opened before anything serves, so that a
//! fault ends the start at once. The stop is the reverse.

mod announce;
pub(crate) mod emqx5;
mod examine;
mod first_start;
mod import;
mod own_data;
mod prepare;
mod reaper;
mod reunion;
mod settings;
mod sockets;
mod stopping;
mod storage;
mod takeover;

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use broker::routing::routes::Destination;
use broker::{ShardConfig, StoredSession};
use tokio::sync::oneshot;
use tokio::task::{self, spawn_local};

use crate::stop;
use auth::Authorizer;
use config::Settings;
use discovery::{DiscoveryHandle, DiscoveryTask};
use gateways::Gateways;
use integration::Integration;
use net::tls;
use node::control;
use node::ready::{StartError, StartupReporter};
use node::replica::ReplicaHost;
use node::shard::{ShardHandle, SharedNodeState, UnstartedShard};
use node::{LifecyclePhase, Node};
use observe::metrics::{Kind, Metric, Metrics, Values};
use platform::disk::DiskThread;
use prepare::PreparedNode;
use takeover::TakenMessages;

pub use examine::{StartCheckResults, check_start_files};
pub use import::{RecordCounts, import, import_with_sessions};
use node::settings::broker_settings;

/// Maximum time that clients wait at a start for members that do not answer.
const CONNECT_LIMIT: Duration = Duration::from_secs(2);

/// Runs a node until it is told to stop.
pub fn run(settings: Settings, ready: StartupReporter) -> Result<(), StartError> {
    tls::install_provider();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|e| StartError(format!("The control thread cannot start: {e}")))?;
    stop::spawn_watchdog().map_err(|e| StartError(format!("The thread that limits a stop cannot start: {e}")))?;
    let local = task::LocalSet::new();
    let ended = local.block_on(&runtime, serve(settings, ready));
    drop(local);
    // A DNS lookup without an answer blocks a thread of the runtime for many seconds. The process does not wait for such
    // threads.
    runtime.shutdown_background();
    ended
}

async fn serve(settings: Settings, ready: StartupReporter) -> Result<(), StartError> {
    let mut stop_signal = std::pin::pin!(stop::wait_for_signal());
    let hangup = stop::reload_signal();
    let mut prepared = PreparedNode::new(&settings).await?;
    let stored_sessions = std::mem::take(&mut prepared.stored_sessions);
    let first_wait = prepared.first_wait;
    let (mut node, first_round) = RunningNode::start(prepared, &settings)?;
    own_data::mark_as_used(&settings.node.data_dir).map_err(StartError)?;
    let prepared = tokio::select! {
        () = &mut stop_signal => None,
        prepared = node.prepare_for_clients(&settings, first_wait, first_round, stored_sessions) => Some(prepared),
    };
    if let Some(Ok(has_all_crls)) = prepared {
        node.admit_clients(&settings, &ready, has_all_crls).await;
        hangup.into_iter().for_each(|signal| node.admin.reload_on_sighup(signal));
        stop_signal.await;
    }
    node.stop().await;
    prepared.transpose().map(drop)
}

/// A node whose threads and tasks run.
struct RunningNode {
    node: Arc<Node>,
    shard_threads: Vec<thread::JoinHandle<()>>,
    disk: DiskThread,
    control: StoppableTask,
    admin: admin::Service,
    integration: Arc<Integration>,
    gateways: Arc<Gateways>,
    accepting_peers: task::JoinHandle<()>,
    discovering: Option<DiscoveryTask>,
    taken_messages: Option<Arc<TakenMessages>>,
    /// Background tasks that may be aborted at any point.
    background: Vec<task::JoinHandle<()>>,
}

/// A task that ends by itself after it is told to stop.
struct StoppableTask {
    stop: oneshot::Sender<()>,
    task: task::JoinHandle<()>,
}

impl StoppableTask {
    fn start<F>(run: impl FnOnce(oneshot::Receiver<()>) -> F) -> StoppableTask
    where
        F: Future<Output = ()> + 'static,
    {
        let (stop, stopped) = oneshot::channel();
        StoppableTask { stop, task: spawn_local(run(stopped)) }
    }
}

/// Signals the end of the first round of discovery; `None` without automatic discovery.
type FirstDiscoveryRound = Option<oneshot::Receiver<()>>;

impl RunningNode {
    /// Starts all threads and tasks. Clients cannot connect yet.
    fn start(prepared: PreparedNode, settings: &Settings) -> Result<(RunningNode, FirstDiscoveryRound), StartError> {
        let PreparedNode { name, peers, registration, listeners, store, disk, .. } = prepared;
        let PreparedNode { shared, unstarted, shards, mut control, inbox, bell, discovery, .. } = prepared;
        let dialer = control.dialer();
        let shard_threads = start_shards(unstarted, prepared.replica, settings, &shared, &shards)?;
        let node = Arc::new(Node::new(settings, shared.clone(), shards, listeners, &mut control));
        let metrics = Arc::new(Metrics::new(node.clone()));
        let integration = Integration::start(&node).map_err(StartError)?;
        add_plugin_counters(&metrics, integration.clone());
        let gateways = Gateways::new(node.clone());
        let admin =
            admin::Service::start(&node, metrics.clone(), integration.clone(), gateways.clone(), discovery.clone())?;
        let accepting_peers = accept_peers(peers, &dialer, &shared, &discovery)?;
        if let Some(registration) = registration {
            // epmd frees the node's name when this connection ends, so the connection stays open until the process ends.
            spawn_local(registration.keep_registered());
        }
        let control = StoppableTask::start(|stopped| control.run(inbox, bell, stopped));

        let mut background = node.spawn_monitors();
        background.extend([
            spawn_local(observe::alarms::watch(node.clone(), store, disk.disk())),
            spawn_local(observe::sys::start(&node, metrics.clone())),
            spawn_local(integration::control_topics::refuse_commands(node.clone())),
            spawn_local(observe::push_gateway::run(node.clone(), metrics.clone())),
            spawn_local(observe::opentelemetry::export(node.clone(), metrics, admin.traced_messages())),
        ]);
        if std::process::id() == 1 {
            background.push(spawn_local(reaper::reap_orphans()));
        }

        let cookies = dialer.bus.cookies.clone();
        let this_node = control::DiscoveryAdapter { control: shared.control.clone(), dialer };
        let cluster = reunion::discovery_settings(&settings.cluster, &prepared.old_members);
        let (mut discovering, first_round) = discovery::start(&cluster, &name, &cookies, this_node, discovery).unzip();
        if let Some(task) = discovering.take_if(|_| !prepared.old_members.is_empty()) {
            background.push(spawn_local(reunion::end_when_complete(node.clone(), prepared.old_members, task)));
        }
        let taken_messages = prepared.taken_messages.map(Arc::new);
        background.extend(taken_messages.clone().map(|taken| spawn_local(taken.watch(node.clone()))));
        let node = RunningNode {
            node,
            shard_threads,
            disk,
            control,
            admin,
            integration,
            gateways,
            accepting_peers,
            discovering,
            taken_messages,
            background,
        };
        Ok((node, first_round))
    }

    /// Waits for the data without which clients must not connect. Returns `true` if every revocation list could be fetched.
    async fn prepare_for_clients(
        &self,
        settings: &Settings,
        first_wait: Duration,
        first_round: FirstDiscoveryRound,
        stored_sessions: Vec<StoredSession>,
    ) -> Result<bool, StartError> {
        let began = Instant::now();
        self.integration.exhook.load().await;
        if !first_wait.is_zero() {
            tracing::info!(time = ?first_wait, "the node is new: clients wait in case a cluster knows its name");
            tokio::time::sleep(first_wait).await;
        }
        // Joining a cluster disconnects all clients, so none are accepted until the first round of discovery has ended.
        if let Some(first_round) = first_round {
            let limit = settings.cluster.join_wait;
            if tokio::time::timeout(limit, first_round).await.is_err() {
                tracing::warn!(
                    limit_ms = limit.as_millis(),
                    "discovery takes longer than cluster.join_wait: clients are let in before it ends"
                );
            }
        }
        self.admin.apply_rules().await;
        self.integration.bridges.start().await;
        self.node.restore_sessions(stored_sessions).await;
        self.node.catch_up_with_peers(began + CONNECT_LIMIT.min(settings.cluster.join_wait)).await;
        self.node.wait_for_replica().await;
        self.taken_messages.iter().for_each(|taken| taken.drop_if_taken_twice(&self.node));
        self.admin.catch_up_with_files().await?;
        self.admin.catch_up_with_settings().await;
        self.admin.catch_up_with_rules().await;
        self.integration.delivery.resume();
        self.admin.create_configured_users().await;
        // Without its revocation lists a listener refuses valid clients.
        Ok(self.node.fetch_crls(settings.revocation).await)
    }

    /// Opens the listeners, starts the remaining tasks and the gateways, and reports that the node is ready.
    async fn admit_clients(&mut self, settings: &Settings, ready: &StartupReporter, has_all_crls: bool) {
        if self.admin.resume_evacuation().await {
            ready.warn("The node is evacuated, and refuses clients until `emqx_ctl rebalance stop`.");
        }
        self.admin.security_warnings().await.iter().for_each(|line| ready.warn(&format!("WARNING: {line}")));
        let status = self.node.cluster_status().await;
        self.background.extend(self.node.start_serving(ready, has_all_crls).await);
        self.admin.create_configured_applications();
        self.node.set_phase(LifecyclePhase::Running);
        self.gateways.apply().await;
        self.background.push(spawn_local(self.gateways.clone().follow_listener_changes()));
        announce::log_started(settings, self.node.listeners(), &status);
        ready.report_ready();
        tracing::info!(shards = self.node.shard_count(), "the node serves");
        // Release the program's code pages from memory: most of the code has run only for the start.
        platform::host::release_code_pages();
    }
}

fn start_shards(
    unstarted: Vec<UnstartedShard>,
    replica: Box<ReplicaHost>,
    settings: &Settings,
    shared: &Arc<SharedNodeState>,
    handles: &[ShardHandle],
) -> Result<Vec<thread::JoinHandle<()>>, StartError> {
    let node_key = control::node_key(&settings.node.name);
    let (mut threads, mut replica) = (Vec::new(), Some(replica));
    for (number, unstarted) in unstarted.into_iter().enumerate() {
        let config = ShardConfig {
            destination: Destination::shard(number as u16),
            node_key,
            seed: u64::from_ne_bytes(platform::random::bytes()),
            settings: broker_settings(settings),
            access: Box::new(Authorizer::new(shared.access_control.sources())),
        };
        let thread = unstarted
            .start(number, config, shared.clone(), handles.to_vec(), replica.take())
            .map_err(|e| StartError(format!("A shard's thread cannot start: {e}")))?;
        threads.push(thread);
    }
    Ok(threads)
}

/// Accepts connections of other nodes.
fn accept_peers(
    socket: std::net::TcpListener,
    dialer: &control::Dialer,
    shared: &SharedNodeState,
    discovery: &Arc<DiscoveryHandle>,
) -> Result<task::JoinHandle<()>, StartError> {
    let socket = tokio::net::TcpListener::from_std(socket)
        .map_err(|e| StartError(format!("The cluster port cannot be polled: {e}")))?;
    let local = dialer.local.clone();
    let local = move || local.read().clone().expect("the control thread has set the identity");
    let (bus, clock, control) = (dialer.bus.clone(), shared.clock.clone(), shared.control.clone());
    Ok(spawn_local(control::accept_peers(socket, bus, local, clock, control, discovery.clone())))
}

#[cfg(test)]
mod tests;

fn add_plugin_counters(metrics: &Metrics, integration: Arc<Integration>) {
    let metric = |(name, count)| Metric::new(name, Kind::Counter, "Events of a plugin.", Values::One(count as f64));
    metrics.add_source(move || integration.counters().into_iter().map(metric).collect());
}
