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
use std::sync::atomic::AtomicBool;

use crate::api;
use crate::api::certificates::Certificate;
use auth::AccessControl;
use config::{LogTo, Settings, SharedStrategy};
use discovery::DiscoveryHandle;
use node::Node;
use observe::metrics::{Metric, Metrics};
use parking_lot::RwLock;
use platform::Clock;

use crate::audit::Audit;
use crate::http_ports::HttpPort;
use crate::plugins::PluginsHandle;
use crate::transfer::Transfer;
use accounts::FirstAccounts;
use measured::Measurements;
use monitor::{LastHour, PeerHours};
use node::control::{Control, Dialer};
use node::delayed::Delayed;
use node::pressure::Gauge;
use node::retained::RetainedStore;
use traces::OpenTraces;

/// This node, as the REST API and `$SYS` see it.
pub struct Operator {
    pub node: Arc<Node>,
    publisher: node::Publisher,
    pub metrics: Arc<Metrics>,
    pub(crate) http_ports: RwLock<Vec<Arc<HttpPort>>>,
    retained: Arc<RwLock<RetainedStore>>,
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
    /// Locked while other members are asked.
    comparison: tokio::sync::Mutex<Option<health::Comparison>>,
    audit: Audit,
    memory: Arc<Gauge>,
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
    last_hour: parking_lot::Mutex<LastHour>,
    http_certificates: parking_lot::Mutex<Vec<Certificate>>,
}

impl Operator {
    pub fn new(
        node: &Arc<Node>,
        metrics: Arc<Metrics>,
        control: &Control,
        discovery: Arc<DiscoveryHandle>,
        plugins: PluginsHandle,
    ) -> Operator {
        let (settings, shared, live_settings) = (node.settings(), &node.shared, node.live_settings());
        let setting = |name| settings.values.entry(name).map(|(word, _)| word);
        Operator {
            node: node.clone(),
            publisher: node.publisher(),
            metrics,
            http_ports: RwLock::default(),
            retained: shared.retained.clone(),
            delayed: shared.delayed.clone(),
            shared_strategies: (settings.broker.shared_strategy, settings.broker.shared_strategy_of.clone()),
            plugins,
            measurements: Measurements::default(),
            access_control: shared.access_control.clone(),
            dashboard_sessions: parking_lot::Mutex::default(),
            first_accounts: RwLock::new(FirstAccounts::new(&settings.management)),
            quorum_wait: settings.broker.session_quorum_wait,
            transfer: Transfer::new(live_settings, shared.control.clone(), shared.retained.clone()),
            comparison: tokio::sync::Mutex::default(),
            audit: Audit::open(settings.log.audit.as_ref()),
            memory: shared.memory.clone(),
            is_closed: shared.is_closed.clone(),
            dialer: control.dialer(),
            discovery_strategy: setting("cluster.discovery").unwrap_or("manual").to_owned(),
            discovery,
            log_to: settings.log.to,
            log_file: settings.log.dir.join(&settings.log.file),
            traces: tokio::sync::Mutex::default(),
            peer_hours: parking_lot::Mutex::default(),
            trace_dir: settings.node.data_dir.join("trace"),
            http_certificates: parking_lot::Mutex::default(),
            last_hour: parking_lot::Mutex::new(LastHour::new(Clock::epoch().0)),
        }
    }

    pub(crate) fn settings_in_force(&self) -> Arc<Settings> {
        self.node.settings()
    }

    /// Replaces the settings after a change of a plugin.
    pub(crate) fn put_in_force(&self, settings: Arc<Settings>) {
        *self.first_accounts.write() = FirstAccounts::new(&settings.management);
        self.replace_settings(settings);
    }
}

impl api::Node for Operator {
    fn name(&self) -> String {
        self.name.clone()
    }

    fn row_limit(&self) -> usize {
        self.node.settings().management.row_limit
    }
}

impl std::ops::Deref for Operator {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.node
    }
}

impl api::metrics::Metrics for Operator {
    async fn all_metrics(&self) -> Vec<Metric> {
        self.metrics.all().await
    }
}
