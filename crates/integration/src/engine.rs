//! The rule engine of one node. It runs the rules and resources that it is given; the cluster stores them elsewhere.
//!
//! ```text
//! shard:  event → runner → rule_set → rules::Statement → action → output ─┬→ follow-up message
//! sinks:                                      fallbacks ← failure ← queue ←┘
//! ```

mod action;
mod check;
mod counters;
mod detached;
mod failed_sql;
mod host;
mod naming;
mod output;
mod preview;
mod replay;
mod republish;
mod resource;
mod rule;
mod rule_set;
mod run;
mod runner;
mod sample;
mod sender;
mod status;
mod unpublished;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use node::{Node, NodeEvent, ObserverHandle};
use parking_lot::Mutex;
use rules::{Fault, Statement};
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use crate::definition::{Resource, Rule};
use crate::delivery::{Delivery, Queue, Storage};
use crate::environment::Environment;
use crate::events::EventState;
use crate::mqtt_sources::declare_fixed_sessions;
use crate::source::{SourceReport, Sources};
use detached::DetachedRunner;
use host::{EventHost, RuleStores};
use preview::Previewer;
use resource::{CHECK_INTERVAL, RunningResource};
use rule::{RuleBuilder, RunningRule};
use rule_set::RuleSet;
use runner::RuleRunner;

pub use check::{InvalidRule, check_resource, check_resource_change, check_rule, check_shared_action};
pub use failed_sql::SQL_BUFFER;
pub use preview::{ActionPreview, Sent};
pub use replay::Replayer;
pub use rule::DropLimits;
pub use sample::capture_event;
pub use status::{ActionMetrics, ResourceStatus, RuleMetrics, RuleStatus};

pub const PLUGIN: &str = "emqx_rule_engine";

pub struct Engine {
    node: Arc<Node>,
    delivery: Delivery,
    publisher: node::Publisher,
    memories: RuleStores,
    detached: Arc<DetachedRunner>,
    pub(crate) sources: Sources,
    /// The registration of the rule runner as an observer. Locked during a change; `None` while no rule is enabled.
    observation: tokio::sync::Mutex<Option<ObserverHandle<RuleRunner>>>,
    running: Mutex<RunningState>,
    has_changed: Notify,
    /// Whether the data of the node was wiped since the last list of rules was applied.
    was_wiped: Arc<AtomicBool>,
    /// The task that deletes the rule buffers from the cluster that this node has left. It returns the records dropped.
    leftovers: Mutex<Option<JoinHandle<u64>>>,
}

/// The reason why running rules are removed when a new list of rules is applied.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RemovalReason {
    ByOperator,
    /// The node has left its cluster, or has joined one.
    WithCluster,
}

#[derive(Default)]
struct RunningState {
    rules: BTreeMap<String, Arc<RunningRule>>,
    resources: BTreeMap<String, RunningResource>,
}

impl RunningState {
    fn is_idle(&self) -> bool {
        self.rules.is_empty() && self.resources.values().all(|resource| resource.is_open && !resource.is_source())
    }
}

impl Engine {
    pub(crate) fn start(node: &Arc<Node>, delivery: &Delivery, schemas: &Arc<crate::schemas::Schemas>) -> Arc<Engine> {
        let memories = RuleStores::new(schemas);
        let detached = Arc::new(DetachedRunner {
            set: Mutex::default(),
            node: node.name().to_owned(),
            memories: memories.clone_for_shard(),
            publisher: node.publisher(),
        });
        let weak = Arc::downgrade(&detached);
        node.watch_events(move |event| {
            if let NodeEvent::Alarm(alarm) = event
                && let Some(runner) = weak.upgrade()
            {
                runner.on_alarm(alarm);
            }
        });
        let engine = Arc::new(Engine {
            node: node.clone(),
            delivery: delivery.clone(),
            publisher: node.publisher(),
            memories,
            sources: Sources::new(node, delivery, detached.clone()),
            detached,
            observation: Default::default(),
            running: Mutex::default(),
            has_changed: Notify::new(),
            was_wiped: Arc::default(),
            leftovers: Mutex::default(),
        });
        let was_wiped = engine.was_wiped.clone();
        node.watch_events(move |event| _ = was_wiped.fetch_or(matches!(event, NodeEvent::Wiped), Ordering::Relaxed));
        platform::task::spawn_local(engine.clone().run_maintenance());
        engine
    }

    pub fn environment(&self) -> Environment {
        let mut environment = Environment::new(self.node.name(), &self.node.settings().node.data_dir);
        environment.is_paused = self.node.is_paused_after_restore();
        environment.schemas = Arc::clone(&self.memories.schemas.registry());
        environment
    }

    /// Replaces all rules and resources, and returns when the shards use them. Unchanged rules and resources keep running. A
    /// disabled rule still sends its buffered records, and so do all rules while the plugin is unloaded.
    pub async fn apply(&self, rules: Vec<Rule>, resources: Vec<Resource>) {
        // A new rule may name a schema that has come with it.
        self.memories.schemas.update().await;
        let was_wiped = self.was_wiped.swap(false, Ordering::Relaxed);
        let removal = if was_wiped { RemovalReason::WithCluster } else { RemovalReason::ByOperator };
        self.reconfigure(removal, |_| (rules, resources)).await;
    }

    /// Waits until the rules of the node's former cluster have finished sending. Returns the number of records left unsent.
    pub async fn records_lost_with_cluster(&self) -> u64 {
        let Some(deletion) = self.leftovers.lock().take() else { return 0 };
        deletion.await.unwrap_or(0)
    }

    /// True if the next list of rules belongs to another cluster than the running rules.
    pub fn has_changed_cluster(&self) -> bool {
        self.was_wiped.load(Ordering::Relaxed)
    }

    /// Closes the connections of a resource, reads its files again, and checks it. `None` if there is no such resource.
    pub async fn reconnect(&self, id: &str) -> Option<ResourceStatus> {
        self.reopen_resource(id).await;
        let health = self.running.lock().resources.get(id)?.health.clone();
        self.delivery.spawn(async move { health.check().await }).await.ok()
    }

    /// Runs a health check of a resource now, and returns its status.
    pub async fn resource_status(&self, id: &str) -> Option<ResourceStatus> {
        let health = self.running.lock().resources.get(id)?.health.clone();
        Some(health.status(&self.delivery).await)
    }

    /// The result of the last check of each resource.
    pub fn resource_statuses(&self) -> Vec<(String, ResourceStatus)> {
        self.running.lock().resources.iter().map(|(id, resource)| (id.clone(), resource.health.last_status())).collect()
    }

    /// Returns the state of a source for a polling peer, with the wanted filters if their digest is not `known`.
    pub fn source_report(&self, id: &str, known: Option<u64>) -> SourceReport {
        self.sources.channel(id).map(|channel| channel.report_for_peer(known)).unwrap_or_default()
    }

    /// Tests the connection of a resource without storing the resource.
    pub async fn test_resource(&self, resource: &Resource) -> Result<(), String> {
        let sink = resource::open(resource, &self.environment())?;
        self.delivery.spawn(async move { sink.check().await }).await.map_err(|_| "the node stops")?
    }

    /// Runs the statement of a rule on an example event with the columns of `ctx`. Returns its result as JSON, and the
    /// records that the actions would send. Nothing is sent, and running rules do not see the values that the test stores.
    pub fn test_rule(
        &self,
        statement: &Statement,
        rule: &Rule,
        ctx: &str,
    ) -> Result<Option<(String, Vec<ActionPreview>)>, Fault> {
        let resource = |id: &str| {
            let running = self.running.lock();
            running.resources.get(id).map(|it| (it.definition.clone(), it.health.sink.clone()))
        };
        let previewer = Previewer { environment: self.environment(), resource: &resource };
        let mut host = EventHost { node: self.node.name(), client_id: "", memories: &mut self.memories.for_trial() };
        statement.test_with(ctx, &mut host, |columns, results| previewer.preview_rule(rule, columns, results))
    }

    pub fn statement(&self, rule_id: &str) -> Option<Arc<Statement>> {
        self.rule(rule_id)?.statement.clone()
    }

    pub fn rule_status(&self, id: &str) -> Option<RuleStatus> {
        Some(self.rule(id)?.status())
    }

    pub fn reset_metrics(&self, rule_id: &str) {
        self.rule(rule_id).iter().flat_map(|rule| rule.all_counters()).for_each(|counters| counters.reset());
        self.queues(rule_id).iter().for_each(|(_, queue)| queue.reset_metrics());
    }

    /// The queues of a rule, with the ids of their actions. The queue for events on which the SQL failed has an empty id.
    pub fn queues(&self, rule_id: &str) -> Vec<(String, Queue)> {
        let Some(rule) = self.rule(rule_id) else { return Vec::new() };
        rule.all_actions()
            .filter_map(|action| Some((action.id.clone(), action.queue.as_deref()?.clone())))
            .chain(rule.failed_sql.as_deref().map(|queue| (String::new(), queue.clone())))
            .collect()
    }

    /// The bytes in memory and on disk of each buffer whose rule reads only the topics of one tenant.
    pub fn buffers_of_tenants(&self) -> Vec<(Box<str>, [u64; 2])> {
        let rules = Vec::from_iter(self.running.lock().rules.values().cloned());
        let mut found = Vec::new();
        for rule in &rules {
            let mut owners = rule.statement.iter().flat_map(|it| it.topics()).map(|topic| mqtt::tenant::of(topic));
            let Some(tenant) = owners.next().flatten().filter(|first| owners.all(|it| it == Some(first))) else {
                continue;
            };
            for queue in rule.all_actions().filter_map(|action| action.queue.as_deref()) {
                let (bytes, is_in_memory) = (queue.metrics().queued_bytes, queue.options().storage == Storage::Memory);
                found.push((tenant.into(), if is_in_memory { [bytes, 0] } else { [0, bytes] }));
            }
        }
        found
    }

    fn rule(&self, id: &str) -> Option<Arc<RunningRule>> {
        self.running.lock().rules.get(id).cloned()
    }

    async fn reopen_resource(&self, id: &str) {
        self.reconfigure(RemovalReason::ByOperator, |RunningState { rules, resources }| {
            let all = resources.values().map(|resource| resource.definition.clone()).collect();
            resources.remove(id);
            (rules.values().map(|rule| rule.definition.clone()).collect(), all)
        })
        .await;
    }

    async fn reconfigure(
        &self,
        removal: RemovalReason,
        wanted: impl FnOnce(&mut RunningState) -> (Vec<Rule>, Vec<Resource>),
    ) {
        let mut observation = self.observation.lock().await;
        let (retired, set) = {
            let running = &mut *self.running.lock();
            let (rules, resources) = wanted(running);
            let changed = self.replace_resources(running, resources);
            (self.replace_rules(running, rules, &changed), Arc::new(self.rule_set(running)))
        };
        self.has_changed.notify_one();
        *self.detached.set.lock() = Some(set.clone()).filter(|set| !set.rules.is_empty());
        match &*observation {
            _ if set.rules.is_empty() => *observation = None,
            Some(observation) => observation.update(|runner| runner.replace_rules(set)),
            None => {
                let runner = RuleRunner::new(set, EventState::new(self.node.name()), &self.memories);
                *observation = Some(self.node.add_observer(runner));
            }
        }
        self.node.query_all_shards(|_| ()).await;
        // Deletes the queues of the old rules. A queue that a new version of its action has taken over ignores the deletion.
        let queues =
            retired.iter().flat_map(|rule| rule.all_actions().flat_map(|action| &action.queue).chain(&rule.failed_sql));
        if removal == RemovalReason::ByOperator {
            return queues.for_each(|queue| queue.delete());
        }
        let deletions: Vec<_> = queues.map(|queue| queue.drain_and_delete()).collect();
        *self.leftovers.lock() = (!deletions.is_empty())
            .then(|| self.delivery.spawn(async { join_all(deletions).await.into_iter().sum::<u64>() }));
    }

    /// Replaces the running resources, and returns the ids of those that were added, changed or removed.
    fn replace_resources(&self, running: &mut RunningState, resources: Vec<Resource>) -> BTreeSet<String> {
        declare_fixed_sessions(&resources, self.node.name());
        let (mut before, mut changed) = (std::mem::take(&mut running.resources), BTreeSet::new());
        for new in resources {
            let is_same = |old: &Resource| {
                (&old.type_name, &old.config, old.disabled) == (&new.type_name, &new.config, new.disabled)
            };
            let resource = before.remove(&new.id).filter(|old| is_same(&old.definition)).unwrap_or_else(|| {
                changed.insert(new.id.clone());
                let mut environment = self.environment();
                environment.resource = new.id.clone();
                RunningResource::start(new.clone(), &environment, &self.delivery, self.node.alarms().clone())
            });
            resource.start_or_stop_source(self.node.settings().modules.plugins.is_on(PLUGIN).then_some(&self.sources));
            running.resources.insert(new.id, resource);
        }
        before.keys().filter_map(|id| self.sources.channel(id)).for_each(|channel| channel.mark_deleted());
        changed.extend(before.into_keys());
        changed
    }

    /// Returns the rules that were replaced or deleted.
    fn replace_rules(
        &self,
        running: &mut RunningState,
        rules: Vec<Rule>,
        changed: &BTreeSet<String>,
    ) -> Vec<Arc<RunningRule>> {
        let Engine { delivery, publisher, memories, .. } = self;
        let builder = RuleBuilder {
            resources: &running.resources,
            environment: &self.environment(),
            delivery,
            publisher,
            memories,
        };
        let mut before = std::mem::take(&mut running.rules);
        for new in rules {
            let id = new.id.clone();
            let is_same = before.get(&id).is_some_and(|old| old.definition == new)
                && !new.all_actions().filter_map(|action| action.resource()).any(|id| changed.contains(id));
            let same = if is_same { before.remove(&id) } else { None };
            if let Some(old) = before.get(&id) {
                old.resolve_errors_after_change(&new, changed);
            }
            let rule = same.unwrap_or_else(|| Arc::new(builder.build_rule(new, before.get(&id).map(|old| &**old))));
            running.rules.insert(id, rule);
        }
        before.into_values().collect()
    }

    fn rule_set(&self, running: &RunningState) -> RuleSet {
        let settings = self.node.settings();
        let is_loaded = settings.modules.plugins.is_on(PLUGIN);
        RuleSet::new(
            running.rules.values().filter(|rule| is_loaded && rule.definition.enabled).cloned().collect(),
            &settings,
        )
    }

    /// Updates the rates of rules, and reopens resources whose files were missing. Sleeps while there is no such work.
    async fn run_maintenance(self: Arc<Self>) {
        let mut last_attempt = Instant::now();
        loop {
            while self.running.lock().is_idle() {
                self.has_changed.notified().await;
            }
            let began = Instant::now();
            tokio::time::sleep(Duration::from_secs(1)).await;
            let seconds = began.elapsed().as_secs_f64();
            self.running
                .lock()
                .rules
                .values()
                .flat_map(|rule| rule.all_counters())
                .for_each(|counters| counters.update_rate(seconds));
            self.running.lock().resources.values().for_each(|resource| resource.update_rate(seconds));
            if last_attempt.elapsed() >= CHECK_INTERVAL {
                last_attempt = Instant::now();
                for id in self.resources_ready_to_reopen() {
                    self.reopen_resource(&id).await;
                }
            }
        }
    }

    fn resources_ready_to_reopen(&self) -> Vec<String> {
        let outdated = net::tls::in_use::take_outdated();
        let is_repaired = |it: &&RunningResource| {
            (!it.is_open || outdated.contains(&crate::environment::tls_user(&it.definition.id)))
                && resource::open_for_use(&it.definition, &self.environment()).is_ok()
        };
        self.running.lock().resources.values().filter(is_repaired).map(|it| it.definition.id.clone()).collect()
    }
}
