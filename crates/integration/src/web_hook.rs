//! The plugin `emqx_web_hook`: the shards turn events into JSON bodies, and one queue posts these to a web server.

mod body;
mod hooks;
mod observer;
mod sink;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use node::{AlarmKind, Node, ObserverHandle};
use parking_lot::Mutex;
use serde_json::json;

use crate::delivery::{Delivery, Queue, QueueOptions, Storage};
use crate::sinks::http::ConstantHeadersSink;
use body::BodyBuilder;
use hooks::{HOOKS, Hooks};
use observer::{Counts, WebHookObserver};

/// The name of the queue in alarms and metrics, and of its directory.
const QUEUE: &str = "web_hook";

/// The web hook plugin of a node. This value exists whether or not the plugin is loaded.
pub struct WebHook {
    node: Arc<Node>,
    delivery: Delivery,
    counts: Arc<Counts>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The queue of events to post. It stays open after an unload, so that queued events are still sent.
    queue: Option<Queue>,
    observation: Option<ObserverHandle<WebHookObserver>>,
    error: Option<String>,
}

/// The validated settings of the web hook plugin.
pub struct WebHookSetup {
    bodies: Arc<BodyBuilder>,
    sink: Arc<ConstantHeadersSink>,
    options: QueueOptions,
}

impl WebHookSetup {
    /// Validates the settings and reads the certificate files, without applying them. Returns `None` if the plugin is off.
    ///
    /// # Errors
    /// A setting is invalid. The error names the setting.
    pub fn new(settings: &config::WebHook) -> Result<Option<WebHookSetup>, String> {
        if !settings.enabled {
            return Ok(None);
        }
        let bodies = Arc::new(BodyBuilder {
            hooks: Hooks::parse(&settings.rules)?,
            encoding: settings.encoding,
            have_ids: settings.is_at_least_once,
        });
        let storage = if settings.is_at_least_once {
            Storage::Replicated
        } else if settings.is_on_disk {
            Storage::Disk
        } else {
            Storage::Memory
        };
        let ttl = settings.request_ttl.filter(|ttl| !ttl.is_zero());
        let options = QueueOptions { storage, ttl, bytes_max: settings.buffer_bytes_max, ..QueueOptions::default() };
        Ok(Some(WebHookSetup { bodies, sink: Arc::new(sink::open(settings)?), options }))
    }
}

impl WebHook {
    /// Loads the plugin if it is enabled. With invalid settings it stays off, but the node still starts.
    pub(crate) fn start(node: &Arc<Node>, delivery: &Delivery) -> WebHook {
        let hook =
            WebHook { node: node.clone(), delivery: delivery.clone(), counts: Arc::default(), state: Mutex::default() };
        hook.update_error_alarm(WebHookSetup::new(&node.settings().web_hook).and_then(|setup| hook.apply_setup(setup)));
        hook
    }

    /// Loads or reloads the plugin; `None` unloads it. Returns when all shards have applied this and queued their earlier
    /// events.
    pub async fn apply(&self, setup: Option<WebHookSetup>) {
        self.update_error_alarm(self.apply_setup(setup));
        self.node.query_all_shards(|_| ()).await;
    }

    fn apply_setup(&self, setup: Option<WebHookSetup>) -> Result<(), String> {
        let state = &mut *self.state.lock();
        let Some(WebHookSetup { bodies, sink, options }) = setup else {
            state.observation = None;
            return Ok(());
        };
        let queue = state.queue.insert(self.delivery.open(QUEUE, options, sink)?).clone();
        if let Some(observation) = &state.observation {
            observation.update(move |poster| poster.configure(bodies, queue));
        } else {
            let poster = WebHookObserver::new(self.node.name(), bodies, queue, self.counts.clone());
            state.observation = Some(self.node.add_observer(poster));
        }
        Ok(())
    }

    fn update_error_alarm(&self, outcome: Result<(), String>) {
        if let Err(why) = &outcome {
            tracing::error!(why, "emqx_web_hook posts no events until its settings are corrected and it is reloaded");
            let message = format!("The web hook posts no events: {why}");
            self.node.alarms().update(AlarmKind::WebHookInvalid, json!({ "error": why }), message);
        } else {
            self.node.alarms().deactivate(AlarmKind::WebHookInvalid);
        }
        self.state.lock().error = outcome.err();
    }

    /// The reason why the plugin does not run although it is switched on.
    pub fn error(&self) -> Option<String> {
        self.state.lock().error.clone()
    }

    /// True while new events are posted.
    pub fn is_active(&self) -> bool {
        self.state.lock().observation.is_some()
    }

    /// The queue with the unsent events and the dead letters. `None` until the plugin is first loaded.
    pub fn queue(&self) -> Option<Queue> {
        self.state.lock().queue.clone()
    }

    /// The number of events of each hook, by metric name. As in EMQ X 4.4, the metrics exist once the plugin has been
    /// loaded.
    pub fn counters(&self) -> Vec<(String, u64)> {
        let all = HOOKS
            .iter()
            .zip(&*self.counts)
            .map(|((action, _), count)| (format!("webhook.{action}"), count.load(Ordering::Relaxed)));
        self.queue().map(|_| all.collect()).unwrap_or_default()
    }
}
