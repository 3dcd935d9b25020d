//! The buffers of actions, the web hook, bridges and hook servers, on this node and on the others.

use integration::delivery::{Backlog, QueueMetrics};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Admin, Refusal, Result, query, query_table};

query_table! {
    "Buffer" Find(name: String) -> Option<NodeBuffer> = |admin| local_buffers(admin).await.into_iter().find(|it| it.name == name);
}

/// A buffer on one node.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeBuffer {
    pub node: String,
    /// `RULE/ACTION`, `sql:RULE`, `web_hook`, `bridge:NAME` or `exhook:NAME`.
    pub name: String,
    /// Of a rule's buffer: its action and its rule, as their author has named them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    /// The rule or action is removed. The buffer ends when it has neither records nor dead letters.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub removed: bool,
    #[serde(flatten)]
    pub metrics: QueueMetrics,
}

/// Returns the named buffer of each running node that has it. Fails if no running node has it.
pub async fn find_buffer(admin: &Admin, name: &str) -> Result<Vec<NodeBuffer>> {
    let found: Vec<_> = query::ask_cluster(admin, Find(name.to_owned())).await?.into_iter().flatten().collect();
    if found.is_empty() { Err(Refusal::not_found(format!("there is no buffer {name}"))) } else { Ok(found) }
}

pub async fn local_buffers(admin: &Admin) -> Vec<NodeBuffer> {
    let tables = admin.rules.lock().await.map(|tables| tables.clone()).unwrap_or_default();
    let (queues, mut titles) = (admin.integration.delivery.queues(), admin.integration.delivery.titles());
    let buffer = |(name, metrics): (String, QueueMetrics)| NodeBuffer {
        node: admin.node.name().to_owned(),
        title: titles.remove(&name),
        removed: tables.find_retired(&name).is_some(),
        name,
        metrics,
    };
    let mut all = Vec::from_iter(queues.into_iter().map(buffer));
    // All nodes see the Raft log, so only the first lists these.
    if admin.node.cluster_status().await.running_nodes.iter().all(|other| other.as_str() >= admin.node.name()) {
        all.extend(buffers_without_rule(admin).await);
    }
    all
}

/// The buffers in the Raft log whose rule the cluster lacks. A join brings them along.
pub async fn buffers_without_rule(admin: &Admin) -> Vec<NodeBuffer> {
    let mut all = admin.integration.delivery.buffers_without_queue().await;
    // A bridge or the web hook may run on other nodes only.
    all.retain(|(name, _)| name != "web_hook" && (name.contains('/') || !name.starts_with("bridge:")));
    let buffer = |(name, backlog): (String, Backlog)| {
        let Backlog { records: queued, bytes: queued_bytes, oldest_ms, dead_letters, letter_bytes } = backlog;
        let metrics = QueueMetrics {
            queued,
            queued_bytes,
            oldest_ms,
            dead_letters,
            dead_letter_bytes: letter_bytes,
            is_failing: queued > 0,
            last_error: Some("the cluster has no rule with these ids: create it, or delete the buffer".into()),
            ..QueueMetrics::default()
        };
        NodeBuffer { node: admin.node.name().to_owned(), name, title: None, removed: true, metrics }
    };
    all.into_iter().map(buffer).collect()
}
