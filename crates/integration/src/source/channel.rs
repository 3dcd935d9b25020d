//! The source channel: the interface through which a running source or bridge uses its node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use mqtt::Message;
use node::{Node, Publisher};
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::delivery::BoxFuture;

const LOG_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of messages on which the rules run before other tasks of the thread get their turn.
const RULE_BATCH_MAX: usize = 100;

/// The rules of the node, for a source whose messages they read.
pub(crate) trait SourceRules: Send + Sync {
    /// Runs the rules, and waits until their records are buffered. Returns the messages that they republish.
    fn run<'a>(&'a self, remote: RemoteMessages<'a>) -> BoxFuture<'a, Result<Vec<Message>, String>>;
}

/// Messages of a source that are only for rules.
#[derive(Clone, Copy)]
pub(crate) struct RemoteMessages<'a> {
    /// The name behind `$sources/` in `FROM`.
    pub source_name: &'a str,
    pub server: &'a str,
    pub messages: &'a [Message],
}

/// Publishes the messages of one source, and counts them.
pub struct SourceChannel {
    /// The id of the resource, or `bridge.mqtt.NAME`.
    pub id: String,
    pub node: Arc<Node>,
    pub(super) publisher: Publisher,
    /// `None` for a bridge.
    pub(super) rules: Option<Arc<dyn SourceRules>>,
    pub(crate) metrics: Mutex<SourceMetrics>,
    pub(super) is_ending: watch::Sender<bool>,
    is_deleted: AtomicBool,
    pub(super) demand: Mutex<Arc<WantedFilters>>,
    /// The topic filters that each peer last reported as wanted.
    pub(super) demands_of_peers: Mutex<BTreeMap<String, Arc<WantedFilters>>>,
    wants_check: Arc<Notify>,
    logged_at: Mutex<Option<Instant>>,
}

/// The state of a source on one node.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SourceMetrics {
    /// This node takes the messages. Otherwise it stands by.
    pub is_active: bool,
    /// Messages that were published, or passed to rules, and are safe.
    pub published: u64,
    /// Messages that were received and are not safe yet.
    pub waiting: u64,
    /// Messages that would loop, or are outdated.
    pub skipped: u64,
    /// Messages that were dropped because they cannot be published.
    pub failed: u64,
    /// The cause for the last of them.
    pub last_failure: Option<String>,
    /// Its time, in milliseconds since 1970.
    pub last_failure_at: Option<u64>,
    /// Messages that were published in the last second.
    pub speed: f64,
    pub speed_max: f64,
    /// A moving average over five minutes.
    pub speed_last5m: f64,
}

/// The filters that the clients of one node want from a source.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct WantedFilters {
    /// A hash of the filters, or 0 if there are none.
    pub digest: u64,
    pub filters: BTreeSet<String>,
}

/// A guard that counts messages as `waiting` until it is dropped, so the count stays right if the wait is cancelled.
struct WaitingGuard<'a>(&'a SourceChannel, u64);

impl SourceChannel {
    pub(crate) fn new(
        id: &str,
        node: &Arc<Node>,
        rules: Option<Arc<dyn SourceRules>>,
        wants_check: Arc<Notify>,
    ) -> SourceChannel {
        SourceChannel {
            id: id.to_owned(),
            node: node.clone(),
            publisher: node.publisher(),
            rules,
            metrics: Mutex::default(),
            is_ending: watch::Sender::new(false),
            is_deleted: AtomicBool::new(false),
            demand: Mutex::default(),
            demands_of_peers: Mutex::default(),
            wants_check,
            logged_at: Mutex::default(),
        }
    }

    /// Publishes the messages with valid topics in order, and returns when a client would have got a PUBACK for each. Under
    /// back-pressure it waits without a time limit, and on a stopping node it may never return.
    pub async fn publish(&self, messages: &[Message]) {
        let messages = &self.filter_publishable(messages);
        let count = messages.len() as u64;
        self.metrics.lock().waiting += count;
        let _waiting = WaitingGuard(self, count);
        self.publish_for_tenants(messages).await;
        self.metrics.lock().published += count;
    }

    /// Passes messages to the rules that read the source, and returns when their results are safe. Subscribers get only what
    /// these rules republish.
    pub(crate) async fn pass_to_rules(&self, remote: RemoteMessages<'_>) {
        let Some(rules) = &self.rules else { return };
        for messages in remote.messages.chunks(RULE_BATCH_MAX) {
            let count = messages.len() as u64;
            self.metrics.lock().waiting += count;
            let _waiting = WaitingGuard(self, count);
            match rules.run(RemoteMessages { messages, ..remote }).await {
                Ok(results) => {
                    self.publish_for_tenants(&self.filter_publishable(&results)).await;
                    self.metrics.lock().published += count;
                }
                Err(why) => messages.iter().for_each(|_| self.count_failed(why.clone())),
            }
            tokio::task::yield_now().await;
        }
    }

    /// Waits until the source has to stop, because the resource was changed or deleted, or the node is stopping.
    pub async fn wait_for_stop(&self) {
        let _ = self.is_ending.subscribe().wait_for(|is_ending| *is_ending).await;
    }

    /// True if the source stops because this node no longer has the resource. A cluster that the node has left may still
    /// have it.
    pub(crate) fn is_deleted(&self) -> bool {
        self.is_deleted.load(Ordering::Relaxed)
    }

    pub(crate) fn mark_deleted(&self) {
        self.is_deleted.store(true, Ordering::Relaxed);
    }

    pub(crate) fn set_wanted_filters(&self, filters: BTreeSet<String>) {
        let digest = filters.iter().fold(0, |seed, filter| xxh3_64_with_seed(filter.as_bytes(), seed));
        *self.demand.lock() = Arc::new(WantedFilters { digest, filters });
    }

    pub fn set_active(&self, is_active: bool) {
        self.metrics.lock().is_active = is_active;
    }

    /// Triggers [`super::Source::check`] now, so that the status and the alarm reflect a change immediately.
    pub fn request_health_check(&self) {
        self.wants_check.notify_one();
    }

    pub fn count_skipped(&self, count: usize) {
        self.metrics.lock().skipped += count as u64;
    }

    /// Counts and logs a message that the source drops because it can never be published.
    pub fn count_failed(&self, why: String) {
        self.count_lost(1, why);
    }

    pub fn count_lost(&self, count: u64, why: String) {
        let (mut metrics, mut logged_at) = (self.metrics.lock(), self.logged_at.lock());
        metrics.failed += count;
        if logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            *logged_at = Some(Instant::now());
            tracing::error!(resource = self.id, why, total = metrics.failed, "a source drops a message");
        }
        (metrics.last_failure, metrics.last_failure_at) = (Some(why), Some(platform::Clock::epoch().0));
    }
}

impl Drop for WaitingGuard<'_> {
    fn drop(&mut self) {
        self.0.metrics.lock().waiting -= self.1;
    }
}
