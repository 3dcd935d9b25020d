//! The side of the node that a running source sees.

use std::sync::Arc;
use std::time::{Duration, Instant};

use mqtt::Message;
use node::{Admission, Node, Phase, Publisher};
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, watch};
use tokio::time::sleep;

const BUSY_PAUSE: Duration = Duration::from_millis(20);
/// After a failed write. Connected subscribers get the messages again with each attempt.
const FAILURE_PAUSE: Duration = Duration::from_secs(5);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Publishes the messages of one source, and counts them.
pub struct Inlet {
    /// Of the resource.
    pub id: String,
    pub node: Arc<Node>,
    publisher: Publisher,
    pub(super) metrics: Mutex<SourceMetrics>,
    pub(super) is_ending: watch::Sender<bool>,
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
    /// Copies, and messages that would loop.
    pub skipped: u64,
    /// Messages that were dropped because they cannot be published.
    pub failed: u64,
    /// The cause for the last of them.
    pub last_failure: Option<String>,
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
            wants_check,
            logged_at: Mutex::default(),
        }
    }

    /// Publishes messages with valid topics in their order, and returns when a client would have got its PUBACK for each. Under
    /// back-pressure it waits without a limit, and on a node that stops it may never return.
    pub async fn publish(&self, messages: &[Message]) {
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
        metrics.last_failure = Some(why);
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.metrics.lock().waiting -= self.1;
    }
}

/// Returns when the messages are safe. A node that starts or stops takes nothing, so the other system keeps them.
pub(crate) async fn publish_safely(node: &Node, publisher: &Publisher, messages: &[Message]) {
    if messages.is_empty() {
        return;
    }
    loop {
        if node.phase() == Phase::Running
            && let Ok(receipt) = publisher.publish(messages.to_vec(), Admission::New).await
        {
            if receipt.confirmed().await {
                return;
            }
            sleep(FAILURE_PAUSE).await;
        }
        sleep(BUSY_PAUSE).await;
    }
}
