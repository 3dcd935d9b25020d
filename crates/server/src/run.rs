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
mod restore;
mod reunion;
mod settings;
mod sockets;
mod stopping;
mod storage;
mod takeover;

use std::sync::Arc;
use std::thread;

use broker::ShardConfig;
use broker::routing::routes::Destination;
use platform::task::spawn_local;
use tokio::sync::oneshot;
use tokio::task;

use crate::stop;
use ::control::lifecycle::{self, StartSettings, StartStep};
use auth::Authorizer;
use config::Settings;
use discovery::{DiscoveryHandle, DiscoveryTask};
use gateways::Gateways;
use integration::Integration;
use net::tls;
use node::Node;
use node::control;
use node::log_migration::SessionLogs;
use node::ready::{StartError, StartupReporter};
use node::replica::ReplicaHost;
use node::shard::{ShardHandle, SharedNodeState, UnstartedShard};
use node::status::ClusterStatus;
use observe::metrics::{Kind, Metric, Metrics, Values};
use platform::disk::DiskThread;
use prepare::PreparedNode;
use takeover::TakenMessages;

pub use examine::{StartCheckResults, check_start_files};
pub use import::{RecordCounts, import, import_with_sessions};
use node::settings::broker_settings;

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

async fn serve(mut settings: Settings, ready: StartupReporter) -> Result<(), StartError> {
    restore::pause_discovery(&mut settings);
    let mut stop_signal = std::pin::pin!(stop::wait_for_signal());
    let hangup = stop::reload_signal();
    examine::check_encodings(&settings).map_err(StartError)?;
    let (mut node, pending) = RunningNode::start(PreparedNode::new(&settings).await?, &settings)?;
    own_data::mark_as_used(&settings.node.data_dir).map_err(StartError)?;
    let opened = node.open(&settings, pending, &ready, &mut stop_signal).await;
    if opened == Ok(true) {
        hangup.into_iter().for_each(|signal| node.admin.reload_on_sighup(signal));
        stop_signal.await;
    }
    node.stop().await;
    opened.map(drop)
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

/// The inputs of the steps that follow the start of the threads.
struct PendingStart {
    may_replace_member: bool,
    /// Signals the end of the first round of discovery; `None` without automatic discovery.
    first_round: Option<oneshot::Receiver<()>>,
    session_logs: Option<SessionLogs>,
}

impl RunningNode {
    /// Starts all threads and tasks. Clients cannot connect yet.
    fn start(prepared: PreparedNode, settings: &Settings) -> Result<(RunningNode, PendingStart), StartError> {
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
            spawn_local(observe::devices::start(&node, &metrics)),
            spawn_local(integration::control_topics::refuse_commands(node.clone())),
            spawn_local(streaming::start(node.clone(), &metrics)),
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
        let PreparedNode { may_replace_member, session_logs, .. } = prepared;
        Ok((node, PendingStart { may_replace_member, first_round, session_logs: Some(session_logs) }))
    }

    /// Runs the steps of [`lifecycle::start`]. Returns true if the node serves.
    async fn open(
        &mut self,
        settings: &Settings,
        mut pending: PendingStart,
        ready: &StartupReporter,
        stop_signal: impl Future<Output = ()>,
    ) -> Result<bool, StartError> {
        let waits =
            StartSettings { join_wait: settings.cluster.join_wait, may_replace_member: pending.may_replace_member };
        let (node, mut has_all_crls, mut status) = (self.node.clone(), false, ClusterStatus::default());
        let run = async |step| {
            match step {
                StartStep::LoadHooks => self.integration.exhook.load().await,
                StartStep::AwaitDiscovery => {
                    if let Some(first_round) = pending.first_round.take() {
                        let _ = first_round.await;
                    }
                }
                StartStep::AwaitCore => self.admin.wait_for_core(ready).await,
                StartStep::StartRules => {
                    self.admin.apply_rules().await;
                    self.integration.bridges.start().await;
                }
                StartStep::RestoreSessions => {
                    if let Some(logs) = pending.session_logs.take() {
                        tokio::select! {
                            () = node.migrate_session_logs(logs) => {}
                            () = announce::warn_of_awaited_members(&node, ready) => {}
                        }
                    }
                }
                StartStep::ApplyAcl => node.apply_acl_file().await,
                StartStep::CatchUpFeatures => {
                    self.taken_messages.iter().for_each(|taken| taken.drop_if_taken_twice(&node));
                    self.admin.catch_up_with_files().await?;
                    self.admin.catch_up_with_settings().await;
                    self.admin.catch_up_with_rules().await;
                    self.integration.delivery.resume();
                    self.admin.create_configured_users().await;
                    // Without its revocation lists a listener refuses valid clients.
                    has_all_crls = node.fetch_crls(settings.revocation).await;
                }
                StartStep::OpenListeners => {
                    if self.admin.resume_evacuation().await {
                        ready.warn("The node is evacuated, and refuses clients until `emqx_ctl rebalance stop`.");
                    }
                    self.admin
                        .security_warnings()
                        .await
                        .iter()
                        .for_each(|line| ready.warn(&format!("WARNING: {line}")));
                    status = node.cluster_status().await;
                    self.background.extend(node.start_serving(ready, has_all_crls).await);
                    self.admin.create_configured_applications();
                }
                StartStep::Announce => {
                    self.gateways.apply().await;
                    self.background.push(spawn_local(self.gateways.clone().follow_listener_changes()));
                    announce::log_started(settings, node.listeners(), &status);
                    ready.report_ready();
                    tracing::info!(shards = node.shard_count(), "the node serves");
                    // Release the program's code pages from memory: most of the code has run only for the start.
                    platform::host::release_code_pages();
                }
            }
            Ok(())
        };
        lifecycle::start(&*node, waits, stop_signal, run).await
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
