//! The plugin `emqx_exhook`: gRPC servers that receive events, and decide on authentication, authorization and messages
//! (decisions/rules.md#hook-servers). This file loads and unloads the servers. All calls run on the thread `sinks`.

mod chain;
mod health;
mod hooks;
mod messages;
mod observer;
mod requests;
mod server;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{join, join_all};
use node::{AlarmKind, Node, ObserverHandle};
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::delivery::{Delivery, QueueMetrics, QueueOptions, Storage};
use crate::events::EventState;
use chain::{EnabledServer, HookChain};
use hooks::Hook;
use observer::HookObserver;
use requests::RequestEncoder;
use server::Server;

/// Memory for the notifications that wait for one server.
const BUFFER_BYTES_MAX: u64 = 64 << 20;
/// The initial back-off before loading a server again. It grows by a quarter each time, up to `exhook.auto_reconnect`.
const RECONNECT_MIN: Duration = Duration::from_millis(250);
/// Timeout for sending the last notifications to a server. Its `OnProviderUnloaded` call has the same timeout.
const UNLOAD_LIMIT: Duration = Duration::from_secs(3);
/// Shortest time between two changes of an alarm.
const ALARM_INTERVAL: Duration = Duration::from_secs(1);

/// The hook servers of a node.
pub struct ExHook {
    node: Arc<Node>,
    delivery: Delivery,
    requests: Arc<RequestEncoder>,
    state: Mutex<State>,
    /// Held during a change, so that changes do not overlap.
    changing: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct State {
    /// The settings of the plugin, or `None` if the plugin is off.
    setup: Option<ExHookSetup>,
    /// The enabled servers, and the tasks that watch them, by name.
    members: BTreeMap<String, EnabledServer>,
    tasks: BTreeMap<String, JoinHandle<()>>,
    observation: Option<ObserverHandle<HookObserver>>,
}

/// The validated settings of the plugin `emqx_exhook`.
#[derive(Clone)]
pub struct ExHookSetup {
    servers: Vec<Arc<Server>>,
    denies_on_failure: bool,
    auto_reconnect: Option<Duration>,
}

/// A hook server as one node sees it.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct HookServerStatus {
    pub name: String,
    pub url: String,
    pub enabled: bool,
    /// It is enabled, and has named its hooks.
    pub active: bool,
    /// Its hooks with their topic filters.
    pub hooks: BTreeMap<String, Vec<String>>,
    /// Calls of each hook since the plugin was loaded.
    pub calls: BTreeMap<String, u64>,
    /// The cause of its alarm.
    pub error: Option<String>,
    pub notifications: Option<QueueMetrics>,
}

impl ExHook {
    pub(crate) fn start(node: &Arc<Node>, delivery: &Delivery) -> Result<Arc<ExHook>, String> {
        let settings = node.settings();
        let plugin = ExHook {
            node: node.clone(),
            delivery: delivery.clone(),
            requests: Arc::new(RequestEncoder::new(node.name(), &settings.cluster.name)),
            state: Mutex::default(),
            changing: Default::default(),
        };
        let setup = plugin.prepare(&settings)?;
        plugin.state.lock().setup = setup;
        Ok(Arc::new(plugin))
    }

    /// Loads the servers that are configured when the node starts. Clients must not connect before this has finished.
    pub async fn load(self: &Arc<Self>) {
        if self.state.lock().setup.is_some() {
            self.run_change(|plugin| async move {
                let setup = plugin.state.lock().setup.clone();
                plugin.replace_servers(setup).await;
            })
            .await;
        }
    }

    /// Validates the settings and reads the certificate files for [`ExHook::apply`]. Returns `None` if the plugin is off.
    ///
    /// # Errors
    /// The settings of a server cannot be used. The error names the server and the cause.
    pub fn prepare(&self, settings: &config::Settings) -> Result<Option<ExHookSetup>, String> {
        let Some(settings) = &settings.exhook else { return Ok(None) };
        self.node.access_control().prepare_hook()?;
        let mut servers = Vec::new();
        for own in &settings.servers {
            let mut server = Server::new(own, settings)?;
            if let Some(earlier) = self.server(&own.name) {
                server.counts = earlier.counts.clone();
            }
            servers.push(Arc::new(server));
        }
        Ok(Some(ExHookSetup {
            servers,
            denies_on_failure: settings.denies_on_failure,
            auto_reconnect: settings.auto_reconnect,
        }))
    }

    /// Loads or reloads the plugin; `None` unloads it. Returns when each server has answered or failed once.
    pub async fn apply(self: &Arc<Self>, setup: Option<ExHookSetup>) {
        if setup.is_some() || self.state.lock().setup.is_some() {
            self.run_change(|plugin| async move { plugin.replace_servers(setup).await }).await;
        }
    }

    /// Enables a configured server, and tries to load its hooks unless it is already active.
    pub async fn enable(self: &Arc<Self>, name: String) {
        self.run_change(|plugin| async move {
            let is_active = plugin.state.lock().members.get(&name).is_some_and(|it| it.hooks.is_some());
            if let Some(server) = plugin.server(&name).filter(|_| !is_active) {
                let member = plugin.open_server(server).await;
                plugin.update_state_and_shards(|state| plugin.add_server(state, member)).await;
            }
        })
        .await;
    }

    /// Takes a server out of use until it is enabled, or the plugin is loaded again.
    pub async fn disable(self: &Arc<Self>, name: String) {
        self.run_change(|plugin| async move {
            if let Some(member) = plugin.update_state_and_shards(|state| plugin.remove_server(state, &name)).await {
                plugin.unload(&member).await;
            }
        })
        .await;
    }

    /// The status of each hook server, or `None` if the plugin is off.
    pub fn status(&self) -> Option<Vec<HookServerStatus>> {
        let state = self.state.lock();
        let servers = &state.setup.as_ref()?.servers;
        Some(servers.iter().map(|server| status(server, state.members.get(&server.name))).collect())
    }

    /// The number of calls per server and hook, by metric name.
    pub fn counters(&self) -> Vec<(String, u64)> {
        let of_server = |HookServerStatus { name, calls, .. }| {
            calls.into_iter().map(move |(hook, count)| (format!("exhook.{name}.{hook}"), count))
        };
        self.status().into_iter().flatten().flat_map(of_server).collect()
    }

    fn server(&self, name: &str) -> Option<Arc<Server>> {
        self.state.lock().setup.as_ref()?.servers.iter().find(|server| server.name == name).cloned()
    }

    /// Runs a change on the thread `sinks`, which owns the connections. The change completes even if the caller is
    /// cancelled.
    async fn run_change<F: Future<Output = ()> + Send + 'static>(
        self: &Arc<Self>,
        change: impl FnOnce(Arc<ExHook>) -> F,
    ) {
        let (plugin, change) = (self.clone(), change(self.clone()));
        let task = self.delivery.spawn(async move {
            let _turn = plugin.changing.lock().await;
            change.await;
        });
        let _ = task.await;
    }

    /// Replaces all servers. The old servers stay in use until the new servers are loaded, so that no client passes
    /// unchecked.
    async fn replace_servers(self: &Arc<Self>, setup: Option<ExHookSetup>) {
        let servers = setup.as_ref().map(|setup| setup.servers.clone()).unwrap_or_default();
        let earlier: Vec<EnabledServer> = self.state.lock().members.values().cloned().collect();
        // A server in both lists is unloaded before the reload, so that the last call it gets is `OnProviderLoaded`.
        let (staying, leaving): (Vec<_>, Vec<_>) =
            earlier.iter().partition(|old| servers.iter().any(|new| new.url == old.server.url));
        join_all(staying.into_iter().map(|member| self.unload(member))).await;
        let opened = join_all(servers.into_iter().map(|server| self.open_server(server))).await;
        self.update_state_and_shards(|state| {
            state.setup = setup;
            earlier.iter().for_each(|member| drop(self.remove_server(state, &member.server.name)));
            opened.into_iter().for_each(|member| self.add_server(state, member));
        })
        .await;
        join_all(leaving.into_iter().map(|member| self.unload(member))).await;
    }

    /// Tries once to load the hooks of a server. A server that is down during a reload keeps its previous hooks.
    async fn open_server(&self, server: Arc<Server>) -> EnabledServer {
        let hooks = server.load(&self.requests.encode_provider_loaded(self.node.uptime().await)).await.or_else(|| {
            self.state.lock().members.get(&server.name).filter(|old| old.server.url == server.url)?.hooks.clone()
        });
        let options = QueueOptions {
            batch_size: 1,
            storage: Storage::Transient,
            bytes_max: Some(BUFFER_BYTES_MAX),
            // The queue counts the failure, and keeps no dead letter.
            on_failure: Some(Arc::new(|_, why| tracing::debug!(why, "a hook server has missed a notification"))),
            ..QueueOptions::default()
        };
        let queue = self.delivery.open(&format!("exhook:{}", server.name), options, server.clone());
        EnabledServer { server, hooks, notifications: queue.expect("a queue in memory shares no directory") }
    }

    async fn unload(&self, member: &EnabledServer) {
        let sent = async {
            while member.notifications.metrics().queued > 0 && member.server.error().is_none() {
                sleep(Duration::from_millis(10)).await;
            }
        };
        if member.hooks.is_some() {
            let _ = timeout(UNLOAD_LIMIT, sent).await;
            let _ = timeout(UNLOAD_LIMIT, member.server.unload(&self.requests.encode_provider_unloaded())).await;
        }
    }

    fn add_server(self: &Arc<Self>, state: &mut State, member: EnabledServer) {
        let (plugin, server, name) = (self.clone(), member.server.clone(), member.server.name.clone());
        let wait_max = state.setup.as_ref().and_then(|setup| setup.auto_reconnect);
        self.remove_server(state, &name);
        let watch = async move {
            join(plugin.maintain_alarm(&server), plugin.reload_on_disconnect(&server, wait_max)).await;
        };
        state.tasks.insert(name.clone(), self.delivery.spawn(watch));
        state.members.insert(name, member);
    }

    fn remove_server(&self, state: &mut State, name: &str) -> Option<EnabledServer> {
        state.tasks.remove(name)?.abort();
        self.node.alarms().deactivate(AlarmKind::HookServerDown.of(name));
        state.members.remove(name)
    }

    /// Changes the state, and returns when all shards use the resulting list of servers.
    async fn update_state_and_shards<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let result = {
            let state = &mut *self.state.lock();
            let result = change(state);
            let chain = state.setup.as_ref().map(|setup| {
                Arc::new(HookChain {
                    members: state.members.values().cloned().collect(),
                    denies_on_failure: setup.denies_on_failure,
                    requests: self.requests.clone(),
                    delivery: self.delivery.clone(),
                    has_warned: false.into(),
                })
            });
            self.node.access_control().set_hook(chain.clone().map(|chain| chain as _));
            match (chain, &state.observation) {
                (Some(chain), Some(observation)) => observation.update(|observer| observer.chain = chain),
                (chain, _) => {
                    let observer = |chain| HookObserver { chain, state: EventState::new(self.node.name()) };
                    state.observation = chain.map(|chain| self.node.add_observer(observer(chain)));
                }
            }
            result
        };
        self.node.renew_auth_sources().await;
        result
    }

    /// Retries loading a server until it is reached, and loads it again after each lost connection.
    async fn reload_on_disconnect(&self, server: &Server, wait_max: Option<Duration>) {
        let Some(wait_max) = wait_max else { return };
        loop {
            if server.error().is_none() {
                server.lost.notified().await;
            }
            let (mut hooks, mut wait) = (None, RECONNECT_MIN);
            while hooks.is_none() {
                sleep(wait).await;
                wait = (wait + wait / 4).min(wait_max).max(RECONNECT_MIN);
                hooks = server.load(&self.requests.encode_provider_loaded(self.node.uptime().await)).await;
            }
            let _turn = self.changing.lock().await;
            // Updates the shards only if the hooks have changed, because that clears the ACL caches of all clients.
            if self.state.lock().members.get(&server.name).is_some_and(|member| member.hooks != hooks) {
                self.update_state_and_shards(|state| {
                    state.members.get_mut(&server.name).map(|member| member.hooks = hooks)
                })
                .await;
            }
        }
    }

    async fn maintain_alarm(&self, server: &Server) {
        let (Server { name, url, .. }, alarm) = (server, AlarmKind::HookServerDown.of(&server.name));
        loop {
            match server.error() {
                Some(error) => {
                    let message = format!("The hook server {name} at {url} fails: {error}");
                    self.node.alarms().update(&alarm, json!({"server": name, "url": url, "error": error}), message);
                }
                None => self.node.alarms().deactivate(&alarm),
            }
            sleep(ALARM_INTERVAL).await;
            server.error_changed.notified().await;
        }
    }
}

fn status(server: &Server, member: Option<&EnabledServer>) -> HookServerStatus {
    let hooks = member.and_then(|member| member.hooks.as_ref()).map(|hooks| &hooks.0);
    let counts = Hook::ALL.iter().map(|hook| (hook, server.counts[*hook as usize].load(Ordering::Relaxed)));
    let used = counts.filter(|(hook, count)| *count > 0 || hooks.is_some_and(|hooks| hooks.contains_key(hook)));
    HookServerStatus {
        name: server.name.clone(),
        url: server.url.clone(),
        enabled: member.is_some(),
        active: hooks.is_some(),
        hooks: hooks.into_iter().flatten().map(|(hook, topics)| (hook.name().into(), topics.clone())).collect(),
        calls: used.map(|(hook, count)| (hook.name().into(), count)).collect(),
        error: member.and_then(|_| server.error()),
        notifications: member.map(|member| member.notifications.metrics()),
    }
}
