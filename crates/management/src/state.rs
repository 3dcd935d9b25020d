//! The state that endpoints, queries and background tasks share.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Instant;

use discovery::DiscoveryHandle;
use node::Node;
use observe::metrics::Metrics;
use parking_lot::Mutex;

use crate::access::accounts::Accounts;
use crate::access::dashboard_sessions::Sessions;
use crate::audit::Audit;
use crate::draining::donor::Donor;
use crate::draining::rebalance::Rebalance;
use crate::load_history::LoadHistory;
use crate::measurements::Measurements;
use crate::plugins::handle::PluginsHandle;
use crate::ports::HttpPorts;
use crate::rule_engine::store::RuleStore;
use crate::tenants::request_rate::TenantRates;
use crate::traces::OpenTraces;
use crate::transfer::Transfer;
use crate::usage::UsageTable;
use crate::watches::Watches;

/// The handle of the node, and the parts of the administration that have state.
pub struct Admin {
    pub node: Arc<Node>,
    pub publisher: node::Publisher,
    pub requests: crate::requests::Requests,
    pub metrics: Arc<Metrics>,
    pub integration: Arc<integration::Integration>,
    pub gateways: Arc<gateways::Gateways>,
    pub discovery: Arc<DiscoveryHandle>,
    pub accounts: Accounts,
    pub dashboard_sessions: Mutex<Sessions>,
    pub tenant_rates: TenantRates,
    pub audit: Audit,
    pub donor: Arc<Donor>,
    /// The rebalance that this node coordinates, with its random id.
    pub rebalance: tokio::sync::watch::Sender<Option<(u64, Rebalance)>>,
    pub http_ports: HttpPorts,
    pub plugins: PluginsHandle,
    /// Locked while this node coordinates a change of settings in the cluster.
    pub settings_turn: tokio::sync::Mutex<()>,
    pub rules: RuleStore,
    pub transfer: Transfer,
    pub backup: crate::backup::state::BackupState,
    pub load: Mutex<LoadHistory>,
    pub usage: Arc<Mutex<UsageTable>>,
    /// The highest number of sessions in the cluster that this node has reported.
    pub cluster_sessions_max: AtomicU64,
    /// The open traces. Locked during a change, so that the shards get the changes in order.
    pub traces: tokio::sync::Mutex<OpenTraces>,
    pub watches: Watches,
    pub stalls: crate::queue_view::stalls::Stalls,
    pub measurements: Arc<Measurements>,
    /// Time and result of the last check whether another member would serve clients better. Locked while the members are queried.
    pub is_other_better: tokio::sync::Mutex<Option<(Instant, bool)>>,
}
