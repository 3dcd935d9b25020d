//! Starts and stops the administration of a node.

use std::sync::Arc;
use std::time::Duration;

use discovery::DiscoveryHandle;
use management::Admin;
use management::access::accounts::Accounts;
use management::access::users;
use management::audit::Audit;
use management::backup::{self, continuous};
use management::draining::donor::Donor;
use management::load_history::LoadHistory;
use management::measurements::Measurements;
use management::plugins::Plugins;
use management::plugins::handle::PluginsHandle;
use management::ports::HttpPorts;
use management::rule_engine::metrics::Snapshot;
use management::rule_engine::store::RuleStore;
use management::settings::{changes, rollout};
use management::transfer::{Transfer, backups};
use management::usage::{UsageTable, census};
use node::ready::StartError;
use node::{Node, NodeEvent};
use observe::metrics::Metrics;
use platform::task::{boxed_local, spawn_local};
use tokio::sync::{Notify, oneshot};
use tokio::task::{JoinHandle, JoinSet};

use crate::api::{certificates, cluster_traces, coordinator, message_trace, monitor, topics};
use crate::http::{router, socket};

/// Time for the requests that are in progress when the node stops.
const STOP_LIMIT: Duration = Duration::from_secs(1);

/// The running administration: the Unix socket, the HTTP ports, the replies to other nodes, and the background tasks.
pub struct Service {
    admin: Arc<Admin>,
    stop_socket: oneshot::Sender<()>,
    socket: JoinHandle<()>,
    /// Background tasks that may be aborted at any point.
    tasks: JoinSet<()>,
}

impl Service {
    /// Starts the administration service. Must be called on the control thread, before its event loop first runs.
    pub fn start(
        node: &Arc<Node>,
        metrics: Arc<Metrics>,
        integration: Arc<integration::Integration>,
        gateways: Arc<gateways::Gateways>,
        discovery: Arc<DiscoveryHandle>,
    ) -> Result<Service, StartError> {
        let settings = node.settings();
        let data_dir = &settings.node.data_dir;
        let socket = socket::bind(data_dir)
            .map_err(|e| StartError(format!("The control socket in {}: {e}", data_dir.display())))?;
        let http_ports = HttpPorts::new(node.alarms().clone())
            .map_err(|e| StartError(format!("The thread of the HTTP ports cannot start: {e}")))?;
        let (plugins, plugin_requests) = PluginsHandle::new();
        let (handle, measured) = (node.clone(), integration.clone());
        metrics.add_source(move || Snapshot::take(&handle, &measured).metrics().collect());
        let donor = Arc::new(Donor::new(node.clone(), integration.delivery.clone()));
        let source = donor.clone();
        metrics.add_source(move || source.metrics());
        let usage = Arc::new(parking_lot::Mutex::new(UsageTable::load(node)));
        let (handle, table) = (node.clone(), usage.clone());
        metrics.add_source(move || management::usage::signals::metrics(&handle, &table.lock()));
        let admin = Arc::new(Admin {
            node: node.clone(),
            publisher: node.publisher(),
            requests: Default::default(),
            metrics,
            rules: RuleStore::new(node.clone(), integration.engine.clone()),
            integration,
            gateways,
            discovery,
            accounts: Accounts::new(node.clone()),
            dashboard_sessions: Default::default(),
            tenant_rates: Default::default(),
            audit: Audit::open(settings.log.audit.as_ref()),
            donor,
            rebalance: Default::default(),
            http_ports,
            plugins,
            settings_turn: Default::default(),
            transfer: Transfer::new(node.clone()),
            backup: Default::default(),
            load: LoadHistory::new(node.name().to_owned()).into(),
            usage,
            cluster_sessions_max: Default::default(),
            traces: Default::default(),
            stalls: Default::default(),
            watches: Default::default(),
            measurements: Arc::new(Measurements::new(node)),
            is_other_better: Default::default(),
        });
        management::access::latches::close_due(node);
        register_query_responder(&admin);
        let (stop_socket, stopped) = oneshot::channel();
        let stopped = async { stopped.await.unwrap_or(()) };
        let socket = spawn_local(socket::serve(socket, router::for_socket(&admin), stopped));
        for listener in &settings.management.listeners {
            admin.http_ports.open(listener, |kind| router::port_server(&admin, kind));
        }

        let mut tasks = JoinSet::new();
        for task in [
            boxed_local(Plugins::new(admin.clone(), router::port_server).run(plugin_requests)),
            boxed_local(recreate_accounts_on_leave(
                admin.clone(),
                node.notify_on_events(|event| matches!(event, NodeEvent::LeftCluster)),
            )),
            boxed_local(follow_first_password(admin.clone())),
            boxed_local(listen_for_answers(admin.clone())),
            boxed_local(admin.rules.clone().run_apply_loop()),
            boxed_local(management::rule_engine::rollout::admit_clients_after_joins(admin.clone())),
            boxed_local(management::rule_engine::backlog::end_empty_buffers(admin.clone())),
            boxed_local(management::rule_engine::replay::run(admin.clone())),
            boxed_local(management::rule_engine::rules_file::run(admin.clone())),
            boxed_local(management::cluster_files::run(admin.clone())),
            boxed_local(management::access::people::end_outdated_sessions(admin.clone())),
            boxed_local(management::access::removed_users::start(node.clone())),
            boxed_local(management::access::latches::run(node.clone())),
            boxed_local(management::access::shipped_acl::run(node.clone())),
            boxed_local(management::access::login_keys::write_learned_digests(admin.clone())),
            boxed_local(management::access::login_keys::sweep_digests(admin.clone())),
            boxed_local(management::tenants::suspension::run(node.clone())),
            boxed_local(management::tenants::deletion::run(admin.clone())),
            boxed_local(management::tenants::deletion::catch_up(node.clone())),
            boxed_local(admin.donor.clone().run()),
            boxed_local(coordinator::run(admin.clone())),
            boxed_local(cluster_traces::run_trace_schedule(admin.clone())),
            boxed_local(admin.measurements.clone().run()),
            boxed_local(monitor::run_load_history(admin.clone())),
            boxed_local(crate::api::tenant_usage::run_exchange(admin.clone())),
            boxed_local(crate::api::tenant_usage::run_saving(admin.clone())),
            boxed_local(management::queue_view::lag::run(node.clone(), admin.metrics.clone())),
            boxed_local(admin.stalls.clone().run(admin.clone())),
            boxed_local(census::count_sessions(node.clone(), admin.integration.clone())),
            boxed_local(census::apply_limits(node.clone())),
            boxed_local(certificates::watch_expiry(admin.clone())),
            boxed_local(management::exposures::maintain_alarms(node.clone())),
            boxed_local(run_backups_and_audit(admin.clone())),
        ] {
            tasks.spawn_local(task);
        }
        Ok(Service { admin, stop_socket, socket, tasks })
    }

    /// Returns a function that reads the message trace of this node.
    pub fn traced_messages(&self) -> impl AsyncFn() -> Vec<observe::traced_message::TracedMessage> + use<> {
        let admin = self.admin.clone();
        async move || message_trace::local_messages(&admin).await.messages
    }

    /// Creates the MQTT users of the configuration, and applies its changed passwords. Clients must not connect before that.
    pub async fn create_configured_users(&self) {
        users::configured::create_configured(&self.admin.node).await;
        self.admin.accounts.apply_default_passwords().await;
    }

    /// Returns a line for each security finding that is probably a mistake.
    pub async fn security_warnings(&self) -> Vec<String> {
        let findings = management::exposures::Snapshot::of(&self.admin.node).findings().await;
        findings.iter().filter(|finding| finding.alarm.is_some()).map(ToString::to_string).collect()
    }

    /// Resumes an evacuation that was active when the node last stopped. Returns `true` if there is one.
    pub async fn resume_evacuation(&self) -> bool {
        self.admin.donor.resume_evacuation().await
    }

    /// Makes a replicant with discovery wait until a core runs. Alone it would lack the cluster's users, settings and sessions.
    pub async fn wait_for_core(&self, ready: &node::ready::StartupReporter) {
        const POLL: std::time::Duration = std::time::Duration::from_millis(250);
        let settings = self.admin.node.settings();
        let has_core = async || {
            let running = crate::api::nodes::details_of_all(&self.admin).await;
            running.is_ok_and(|all| all.iter().any(|it| !it.is_replicant))
        };
        if !settings.node.is_replicant || !settings.cluster.discovery.is_automatic() || has_core().await {
            return;
        }
        tracing::warn!("this replicant takes no clients until it has found a core");
        ready.warn("This replicant waits for a node with node.role = core.");
        while !has_core().await {
            tokio::time::sleep(POLL).await;
        }
    }

    /// Waits until the stored rules are active. No message may be published before that.
    pub async fn apply_rules(&self) {
        self.admin.rules.apply().await;
    }

    /// Waits for rules that were created while this node was down. Without these rules the node would acknowledge messages
    /// that never reach their sinks.
    pub async fn catch_up_with_rules(&self) {
        const LIMIT: std::time::Duration = std::time::Duration::from_secs(3);
        management::rule_engine::rollout::admit_clients_after_join(&self.admin).await;
        if self.admin.node.has_raft_log()
            && tokio::time::timeout(LIMIT, management::rule_engine::rollout::wait_for_same_rules(&self.admin))
                .await
                .is_err()
        {
            tracing::warn!("clients are let in although other nodes may have newer rules");
        }
        management::rule_engine::rules_file::apply(&self.admin).await;
    }

    /// Applies the settings that were changed while this node was down. Clients must not connect before that.
    pub async fn catch_up_with_settings(&self) {
        rollout::catch_up_with_settings(&self.admin).await;
        management::access::shipped_acl::exchange(&self.admin.node).await;
    }

    /// Exchanges the shared files of the configuration with the cluster. Clients must not connect if that fails.
    pub async fn catch_up_with_files(&self) -> Result<(), StartError> {
        management::cluster_files::catch_up(&self.admin).await.map_err(StartError)
    }

    /// Reloads the configuration files after each SIGHUP.
    pub fn reload_on_sighup(&mut self, hangup: tokio::signal::unix::Signal) {
        self.tasks.spawn_local(boxed_local(changes::reload_on_sighup(hangup, self.admin.clone())));
    }

    /// Begins to create the applications of `management.bootstrap_apps_file`.
    pub fn create_configured_applications(&mut self) {
        let admin = self.admin.clone();
        self.tasks.spawn_local(boxed_local(async move { admin.accounts.create_bootstrap_apps().await }));
    }

    /// Aborts the rebalance that this node coordinates, so that its donors accept clients and sessions again. Does not wait.
    pub fn end_rebalance(&self) {
        spawn_local(coordinator::abort_rebalance(self.admin.clone()));
    }

    /// Ends the background tasks. The API still answers while the node stops.
    pub fn abort_tasks(&mut self) {
        self.tasks.abort_all();
    }

    /// Closes the socket and the ports.
    pub async fn stop(self) {
        self.admin.usage.lock().measure(&self.admin.node);
        let _ = tokio::time::timeout(STOP_LIMIT, crate::api::tenant_usage::save(&self.admin)).await;
        drop(self.stop_socket);
        let _ = tokio::time::timeout(STOP_LIMIT, self.socket).await;
        self.admin.http_ports.stop();
    }
}

/// Runs the backups and configures the audit file, and updates both when the settings change.
async fn run_backups_and_audit(admin: Arc<Admin>) {
    let Admin { node, transfer, audit, .. } = &*admin;
    let back_up = |schedule| backups::run_backup_schedule(schedule, transfer.clone(), node);
    let weak = Arc::downgrade(&admin);
    admin.metrics.add_source(move || Vec::from_iter(weak.upgrade().map(|admin| continuous::lag_metric(&admin))));
    let schedule =
        |settings: &config::Settings| (settings.backups.clone(), settings.values.text("backup.interval").is_none());
    tokio::join!(
        backup::keep_house(&admin),
        node.clone().run_with_settings(schedule, back_up),
        node.clone()
            .run_with_settings(|settings| settings.backups.clone(), |it| continuous::take_part(admin.clone(), it)),
        node.clone().run_with_settings(|settings| settings.log.audit.clone(), |file| audit.configure(file)),
    );
}

/// Registers the callback that replies to the queries of other nodes.
fn register_query_responder(admin: &Arc<Admin>) {
    let weak = Arc::downgrade(admin);
    admin.node.watch_events(move |event| {
        let (NodeEvent::PeerQuery { request, body }, Some(admin)) = (event, weak.upgrade()) else { return };
        let query = body.to_vec();
        spawn_local(async move {
            if let Some((responder, fields)) = topics::find_responder(&query)
                && let Some(body) = responder.reply(&admin, fields).await
            {
                admin.node.answer_member(request, body);
            }
        });
    });
}

async fn listen_for_answers(admin: Arc<Admin>) {
    admin.requests.run(&admin.node).await;
}

async fn follow_first_password(admin: Arc<Admin>) {
    admin.accounts.follow_first_password().await;
}

/// Recreates the configured users and applications each time that this node has left a cluster and deleted its data.
async fn recreate_accounts_on_leave(admin: Arc<Admin>, is_alone: Arc<Notify>) {
    loop {
        is_alone.notified().await;
        users::configured::create_configured(&admin.node).await;
        admin.accounts.create_bootstrap_apps().await;
    }
}
