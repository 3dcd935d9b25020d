//! The node's part of the REST API: implements the traits of [`crate::api`] with answers of the shards, the control thread
//! and, for requests about the whole cluster, other nodes.
//!
//! Each file implements the trait in the file of the same name in `crates/admin/src/api/`. `ask.rs` sends questions to other
//! nodes, and `peers.rs` answers theirs.

mod access;
mod accounts;
mod acl;
mod alarms;
mod ask;
mod audit;
mod bans;
mod certificates;
mod clients;
mod cluster;
mod cluster_traces;
mod dashboard_sessions;
mod data;
mod delayed;
mod doctor;
mod durable;
mod explain;
mod follow;
mod health;
mod history;
mod limits;
mod links;
mod listeners;
mod log;
mod measured;
mod metrics;
mod modules;
pub mod monitor;
mod nodes;
mod pages;
mod peers;
mod publish;
mod retained;
mod settings;
mod shared;
mod subscriptions;
mod traces;
mod users;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};

use crate::api;
use crate::api::certificates::Certificate;
use auth::AccessControl;
use config::{LogTo, Settings, SharedStrategy};
use discovery::DiscoveryHandle;
use parking_lot::RwLock;
use platform::Clock;
use platform::disk::Disk;
use tokio::sync::watch;

use crate::audit::Audit;
use crate::http_ports::HttpPort;
use crate::plugins::{LiveSettings, PluginsHandle};
use crate::transfer::Transfer;
use accounts::FirstAccounts;
use measured::Measurements;
use monitor::{LastHour, PeerHours};
use node::alarms::problems::Problems;
use node::control::message::ControlHandle;
use node::control::{Control, Dialer};
use node::delayed::Delayed;
use node::drop_alarms::NodeDrops;
use node::listeners::Listeners;
use node::pressure::Gauge;
use node::retained::RetainedStore;
use node::shard::Shared;
use node::shard::message::{Reply, ShardCommand, ShardHandle, home};
use platform::host::ProcessorTime;
use traces::OpenTraces;

/// The part of its life that a node is in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The listeners are not open yet.
    Starting,
    Running,
    Stopping,
}

/// This node, as the REST API and `$SYS` see it.
pub struct Operator {
    pub(crate) name: String,
    pub control: ControlHandle,
    pub(crate) shards: Vec<ShardHandle>,
    pub(crate) listeners: Arc<Listeners>,
    pub(crate) http_ports: RwLock<Vec<Arc<HttpPort>>>,
    retained: Arc<RwLock<RetainedStore>>,
    /// Number of retained messages, for readers without the lock.
    retained_count: Arc<AtomicU64>,
    delayed: Arc<Delayed>,
    /// `broker.shared_subscription_strategy`, and that of single groups.
    shared_strategies: (SharedStrategy, BTreeMap<String, SharedStrategy>),
    plugins: PluginsHandle,
    measurements: Measurements,
    access_control: Arc<AccessControl>,
    dashboard_sessions: parking_lot::Mutex<crate::http::sessions::Sessions>,
    first_accounts: RwLock<FirstAccounts>,
    /// `mqtt.session_quorum_wait`.
    quorum_wait: std::time::Duration,
    pub transfer: Transfer,
    pub drops: Arc<NodeDrops>,
    problems: Problems,
    /// Locked while other members are asked.
    comparison: tokio::sync::Mutex<Option<health::Comparison>>,
    audit: Audit,
    memory: Arc<Gauge>,
    disk: Disk,
    phase: RwLock<Phase>,
    /// True while the node has no users and rights, because it gets them from its cluster.
    is_closed: Arc<AtomicBool>,
    dialer: Dialer,
    /// `cluster.discovery`.
    discovery_strategy: String,
    discovery: Arc<DiscoveryHandle>,
    log_to: LogTo,
    log_file: PathBuf,
    /// Locked until all shards know a change, so that they get the changes in order.
    traces: tokio::sync::Mutex<OpenTraces>,
    /// Directory of the files of traces on all nodes.
    trace_dir: PathBuf,
    peer_hours: parking_lot::Mutex<PeerHours>,
    /// Highest value of each gauge since the start.
    peaks: parking_lot::Mutex<BTreeMap<&'static str, u64>>,
    last_hour: parking_lot::Mutex<LastHour>,
    /// The settings of the start, with the changes of plugins since.
    settings: watch::Sender<Arc<Settings>>,
    http_certificates: parking_lot::Mutex<Vec<Certificate>>,
    /// The times that the processors had worked at the last look.
    processor_time: parking_lot::Mutex<ProcessorTime>,
}

impl Operator {
    pub fn new(
        settings: &Settings,
        control: &mut Control,
        shared: &Shared,
        shards: Vec<ShardHandle>,
        listeners: Arc<Listeners>,
        discovery: Arc<DiscoveryHandle>,
        plugins: PluginsHandle,
    ) -> Operator {
        let (in_force, live_settings) = watch::channel(Arc::new(settings.clone()));
        let setting = |name| settings.values.entry(name).map(|(word, _)| word);
        Operator {
            name: settings.node.name.clone(),
            control: shared.control.clone(),
            shards,
            listeners,
            http_ports: RwLock::default(),
            retained: shared.retained.clone(),
            retained_count: shared.retained.read().count(),
            delayed: shared.delayed.clone(),
            shared_strategies: (settings.broker.shared_strategy, settings.broker.shared_strategy_of.clone()),
            plugins,
            measurements: Measurements::default(),
            access_control: shared.access_control.clone(),
            dashboard_sessions: parking_lot::Mutex::default(),
            first_accounts: RwLock::new(FirstAccounts::new(&settings.management)),
            quorum_wait: settings.broker.session_quorum_wait,
            transfer: Transfer::new(live_settings, shared.control.clone(), shared.retained.clone()),
            drops: Arc::default(),
            problems: control.alarms().problems(),
            comparison: tokio::sync::Mutex::default(),
            audit: Audit::open(settings.log.audit.as_ref()),
            memory: shared.memory.clone(),
            disk: shared.disk.clone(),
            phase: RwLock::new(Phase::Starting),
            is_closed: shared.is_closed.clone(),
            dialer: control.dialer(),
            discovery_strategy: setting("cluster.discovery").unwrap_or("manual").to_owned(),
            discovery,
            log_to: settings.log.to,
            log_file: settings.log.dir.join(&settings.log.file),
            traces: tokio::sync::Mutex::default(),
            peer_hours: parking_lot::Mutex::default(),
            trace_dir: settings.node.data_dir.join("trace"),
            peaks: parking_lot::Mutex::default(),
            settings: in_force,
            http_certificates: parking_lot::Mutex::default(),
            last_hour: parking_lot::Mutex::new(LastHour::new(Clock::epoch().0)),
            processor_time: parking_lot::Mutex::default(),
        }
    }

    pub(crate) fn settings_in_force(&self) -> Arc<Settings> {
        self.settings.borrow().clone()
    }

    pub fn live_settings(&self) -> LiveSettings {
        self.settings.subscribe()
    }

    /// Replaces the settings after a change of a plugin.
    pub(crate) fn put_in_force(&self, settings: Arc<Settings>) {
        *self.first_accounts.write() = FirstAccounts::new(&settings.management);
        self.settings.send_replace(settings);
    }

    pub fn set_phase(&self, phase: Phase) {
        *self.phase.write() = phase;
    }

    /// Sends a command to the home shard of a client id. `None` if the shard is stopping.
    async fn ask_home<T>(&self, client: &str, command: impl FnOnce(Reply<T>) -> ShardCommand) -> Option<T> {
        self.shards[home(client, self.shards.len())].ask(command).await.ok()
    }

    /// Has a session changed where it is: on its home shard, or on shard 0 if it is replicated and has no connection.
    async fn change_session(&self, client: &str, command: impl Fn(Reply<bool>) -> ShardCommand) -> bool {
        self.ask_home(client, &command).await == Some(true) || self.shards[0].ask(command).await == Ok(true)
    }

    /// Sends a command to all shards, and returns the answers.
    pub(crate) async fn ask_all<T>(&self, command: impl Fn(Reply<T>) -> ShardCommand) -> Vec<T> {
        let asked: Vec<_> = self.shards.iter().map(|shard| shard.ask(&command)).collect();
        let mut all = Vec::new();
        for answer in asked {
            all.extend(answer.await.ok());
        }
        all
    }
}

impl api::Node for Operator {
    fn name(&self) -> String {
        self.name.clone()
    }

    fn row_limit(&self) -> usize {
        self.settings.borrow().management.row_limit
    }
}
