//! The health check of a cluster.

use platform::task::spawn_blocking;
use tokio::sync::Semaphore;

use super::client::{Client, FirstContact};
use super::cluster::Cluster;

/// The topic to query if none is configured, because a metadata request without a topic would list all topics.
const ANY_TOPIC: &str = "__consumer_offsets";
/// Maximum number of concurrent health checks, as each check starts several threads.
const CHECKS_MAX: usize = 3;

/// Checks the health of a Kafka cluster. Each check opens a new connection, so it also tests TLS and authentication.
pub struct HealthCheck {
    cluster: Cluster,
    topics: Vec<String>,
    permits: Semaphore,
}

impl HealthCheck {
    /// Creates a health check that also requires `topics` to exist.
    pub fn new(cluster: Cluster, topics: &[String]) -> HealthCheck {
        HealthCheck { cluster, topics: topics.into(), permits: Semaphore::new(CHECKS_MAX) }
    }

    pub async fn check(&self) -> Result<(), String> {
        self.check_topics(&self.topics).await
    }

    /// Returns true if all Kafka brokers of a topic work. A timeout may then be caused by the messages in the request.
    pub(super) async fn is_topic_healthy(&self, topic: &str) -> bool {
        let _permit = self.permits.acquire().await;
        let (topic, limit) = (topic.to_owned(), self.cluster.request_timeout);
        let client = Client::new(self.cluster.config.clone(), self.cluster.new_client_log(), None, Vec::new()).await;
        let Ok(client) = client else { return false };
        spawn_blocking(move || client.is_topic_fully_available(&topic, limit)).await.unwrap_or(false)
    }

    /// Like [`HealthCheck::check`], but requires the `wanted` topics to exist.
    pub async fn check_topics(&self, wanted: &[String]) -> Result<(), String> {
        let _permit = self.permits.acquire().await;
        let topics = if wanted.is_empty() { vec![ANY_TOPIC.to_owned()] } else { wanted.to_vec() };
        let client = Client::new(self.cluster.config.clone(), self.cluster.new_client_log(), None, topics).await?;
        match client.await_first_contact(self.cluster.request_timeout).await {
            FirstContact::Answered(_) if wanted.is_empty() => Ok(()),
            FirstContact::Answered(found) => found,
            FirstContact::Waiting | FirstContact::Unreachable => Err(client.explain_missing_answer()),
        }
    }
}
