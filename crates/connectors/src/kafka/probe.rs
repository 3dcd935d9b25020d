//! The health check of a cluster.

use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use super::client::{Client, Start};
use super::cluster::Cluster;

/// A request without a topic would list all of them.
const ANY_TOPIC: &str = "__consumer_offsets";
/// Each check has some threads.
const CHECKS_MAX: usize = 3;

/// Each check makes a new connection, so it tests TLS and the login too.
pub struct Probe {
    cluster: Cluster,
    topics: Vec<String>,
    permits: Semaphore,
}

impl Probe {
    /// The topics have to exist.
    pub fn new(cluster: Cluster, topics: &[String]) -> Probe {
        Probe { cluster, topics: topics.into(), permits: Semaphore::new(CHECKS_MAX) }
    }

    pub async fn check(&self) -> Result<(), String> {
        self.check_topics(&self.topics).await
    }

    /// True if all brokers of a topic work, so that a request may have timed out because of its contents.
    pub(super) async fn is_whole(&self, topic: &str) -> bool {
        let _permit = self.permits.acquire().await;
        let (topic, limit) = (topic.to_owned(), self.cluster.request_timeout);
        let client = Client::new(self.cluster.config.clone(), self.cluster.log(), None, Vec::new()).await;
        let Ok(client) = client else { return false };
        spawn_blocking(move || client.reaches_all_of(&topic, limit)).await.unwrap_or(false)
    }

    /// The same as [`Probe::check`] for other topics.
    pub async fn check_topics(&self, wanted: &[String]) -> Result<(), String> {
        let _permit = self.permits.acquire().await;
        let topics = if wanted.is_empty() { vec![ANY_TOPIC.to_owned()] } else { wanted.to_vec() };
        let client = Client::new(self.cluster.config.clone(), self.cluster.log(), None, topics).await?;
        match client.started(self.cluster.request_timeout).await {
            Start::Answered(_) if wanted.is_empty() => Ok(()),
            Start::Answered(found) => found,
            Start::Waiting | Start::Unreachable => Err(client.explain_silence()),
        }
    }
}
