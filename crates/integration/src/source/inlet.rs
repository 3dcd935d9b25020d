//! The side of the node that a running source sees.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use mqtt::Message;
use node::{Node, Phase, Publisher};
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::publishing::{publish_safely, publishable};

const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Publishes the messages of one source, and counts them.
pub struct Inlet {
    /// Of the resource.
    pub id: String,
    pub node: Arc<Node>,
    publisher: Publisher,
    pub(super) metrics: Mutex<SourceMetrics>,
    pub(super) is_ending: watch::Sender<bool>,
    is_deleted: AtomicBool,
    pub(super) demand: Mutex<Demand>,
    wants_check: Arc<Notify>,
    logged_at: Mutex<Option<Instant>>,
}

/// The state of a source on one node.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SourceMetrics {
    /// This node takes the messages. Otherwise it stands by.
    pub is_active: bool,
    /// Messages that were published and are safe.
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
}

/// The state of a source that peers poll.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// The node runs the source, or stands by.
    pub(super) is_candidate: bool,
    pub(super) is_active: bool,
    pub(super) demand: Option<Demand>,
}

/// The filters that the clients of one node want from a source.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Demand {
    /// 0 without any filter.
    pub digest: u64,
    #[serde(serialize_with = "serialize_shared", deserialize_with = "deserialize_shared")]
    pub filters: Arc<BTreeSet<String>>,
}

fn serialize_shared<S: serde::Serializer>(filters: &BTreeSet<String>, to: S) -> Result<S::Ok, S::Error> {
    filters.serialize(to)
}

fn deserialize_shared<'a, D: serde::Deserializer<'a>>(from: D) -> Result<Arc<BTreeSet<String>>, D::Error> {
    BTreeSet::deserialize(from).map(Arc::new)
}

/// Counts messages as waiting, also if the wait is cancelled.
struct Waiting<'a>(&'a Inlet, u64);

impl Inlet {
    pub(super) fn new(id: &str, node: &Arc<Node>, wants_check: Arc<Notify>) -> Inlet {
        Inlet {
            id: id.to_owned(),
            node: node.clone(),
            publisher: node.publisher(),
            metrics: Mutex::default(),
            is_ending: watch::Sender::new(false),
            is_deleted: AtomicBool::new(false),
            demand: Mutex::default(),
            wants_check,
            logged_at: Mutex::default(),
        }
    }

    /// Publishes messages with valid topics in their order, and returns when a client would have got its PUBACK for each. Under
    /// back-pressure it waits without a limit, and on a node that stops it may never return.
    pub async fn publish(&self, messages: &[Message]) {
        let messages = &publishable(&self.node, messages, |why| self.count_failed(why));
        let count = messages.len() as u64;
        self.metrics.lock().waiting += count;
        let _waiting = Waiting(self, count);
        publish_safely(&self.node, &self.publisher, messages).await;
        self.metrics.lock().published += count;
    }

    /// Returns when the resource was changed or deleted, or the node stops.
    pub async fn ending(&self) {
        let _ = self.is_ending.subscribe().wait_for(|is_ending| *is_ending).await;
    }

    /// True if the source ends because this node no longer has the resource. A cluster that the node has left may still have it.
    pub(crate) fn is_deleted(&self) -> bool {
        self.is_deleted.load(Ordering::Relaxed)
    }

    pub(crate) fn mark_deleted(&self) {
        self.is_deleted.store(true, Ordering::Relaxed);
    }

    pub(crate) fn set_demand(&self, filters: BTreeSet<String>) {
        let digest = filters.iter().fold(0, |seed, filter| xxh3_64_with_seed(filter.as_bytes(), seed));
        *self.demand.lock() = Demand { digest, filters: Arc::new(filters) };
    }

    pub(crate) fn report(&self, known: Option<u64>) -> Report {
        let demand = self.demand.lock().clone();
        Report {
            is_candidate: self.node.phase() == Phase::Running && !*self.is_ending.borrow(),
            is_active: self.metrics.lock().is_active,
            demand: known.is_some_and(|known| known != demand.digest).then_some(demand),
        }
    }

    pub fn set_active(&self, is_active: bool) {
        self.metrics.lock().is_active = is_active;
    }

    /// Has [`super::Source::check`] called now, so that the status and the alarm follow a change at once.
    pub fn health_has_changed(&self) {
        self.wants_check.notify_one();
    }

    pub fn count_skipped(&self, count: usize) {
        self.metrics.lock().skipped += count as u64;
    }

    /// Counts and logs a message that the source drops because it can never be published.
    pub fn count_failed(&self, why: String) {
        let (mut metrics, mut logged_at) = (self.metrics.lock(), self.logged_at.lock());
        metrics.failed += 1;
        if logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
            *logged_at = Some(Instant::now());
            tracing::error!(resource = self.id, why, total = metrics.failed, "a source drops a message");
        }
        (metrics.last_failure, metrics.last_failure_at) = (Some(why), Some(platform::Clock::epoch().0));
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.metrics.lock().waiting -= self.1;
    }
}
