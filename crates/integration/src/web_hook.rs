//! The plugin `emqx_web_hook`: the shards turn events into JSON bodies, and one queue posts these to a web server.

mod body;
mod hooks;
mod observer;
mod sink;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use node::{Node, Observation};
use parking_lot::Mutex;
use serde_json::json;

use crate::delivery::{Delivery, Queue, QueueOptions, Storage};
use crate::sinks::http::Completing;
use body::Bodies;
use hooks::{HOOKS, Hooks};
use observer::{Counts, Poster};

/// The name of the queue in alarms and metrics, and of its directory.
const QUEUE: &str = "web_hook";
const ALARM: &str = "web_hook_invalid";

/// The web hook of a node, loaded or not.
pub struct WebHook {
    node: Arc<Node>,
    delivery: Delivery,
    counts: Arc<Counts>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// It stays open after an unload, so that waiting events are still sent.
    queue: Option<Queue>,
    observation: Option<Observation<Poster>>,
    error: Option<String>,
}

/// Settings that have been checked.
pub struct Setup {
    bodies: Arc<Bodies>,
    sink: Arc<Completing>,
    options: QueueOptions,
}

impl Setup {
    /// Reads the certificate files, and changes nothing. Returns `None` if the plugin is off.
    ///
    /// # Errors
    /// The setting that cannot be used.
    pub fn new(settings: &config::WebHook) -> Result<Option<Setup>, String> {
        if !settings.enabled {
            return Ok(None);
        }
        let bodies = Arc::new(Bodies {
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
        let options =
            QueueOptions { storage, ttl, bytes_max: settings.buffer_bytes_max, ..QueueOptions::default() };
        Ok(Some(Setup { bodies, sink: Arc::new(sink::open(settings)?), options }))
    }
}

impl WebHook {
    /// Loads the plugin if it is on. Invalid settings leave it off, and the node starts all the same.
    pub(crate) fn start(node: &Arc<Node>, delivery: &Delivery) -> WebHook {
        let hook = WebHook {
            node: node.clone(),
            delivery: delivery.clone(),
            counts: Arc::default(),
            state: Mutex::default(),
        };
        hook.note_error(Setup::new(&node.settings().web_hook).and_then(|setup| hook.change(setup)));
        hook
    }

    /// Loads or reloads the plugin; `None` unloads it. Returns when all shards have the change, and the queue has their earlier events.
    pub async fn apply(&self, setup: Option<Setup>) {
        self.note_error(self.change(setup));
        self.node.query(|_| ()).await;
    }

    fn change(&self, setup: Option<Setup>) -> Result<(), String> {
        let state = &mut *self.state.lock();
        let Some(Setup { bodies, sink, options }) = setup else {
            state.observation = None;
            return Ok(());
        };
        let queue = state.queue.insert(self.delivery.open(QUEUE, options, sink)?).clone();
        if let Some(observation) = &state.observation {
            observation.update(move |poster| poster.configure(bodies, queue));
        } else {
            let poster = Poster::new(&self.node.name, bodies, queue, self.counts.clone());
            state.observation = Some(self.node.observe(poster));
        }
        Ok(())
    }

    fn note_error(&self, outcome: Result<(), String>) {
        if let Err(why) = &outcome {
            tracing::error!(
                why,
                "emqx_web_hook posts no events until its settings are corrected and it is reloaded"
            );
            self.node.control.update_alarm(
                ALARM,
                json!({ "error": why }),
                format!("The web hook posts no events: {why}"),
            );
        } else {
            self.node.control.deactivate(ALARM);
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

    /// The waiting events and the dead letters; `None` before the first load.
    pub fn queue(&self) -> Option<Queue> {
        self.state.lock().queue.clone()
    }

    /// The events so far, by the names of their metrics. As in 4.4, these exist from the first load on.
    pub fn counters(&self) -> Vec<(String, u64)> {
        let all = HOOKS
            .iter()
            .zip(&*self.counts)
            .map(|((action, _), count)| (format!("webhook.{action}"), count.load(Ordering::Relaxed)));
        self.queue().map(|_| all.collect()).unwrap_or_default()
    }
}
