//! Sessions on the disks of the nodes.

use admin::api::durable::{DurableSessions, NodeDurable, StoredSessions};
use admin::api::{Gathered, Result, Scope};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Operator;
use super::ask::Question;
use crate::shard::message::ShardCommand;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum DurableQuestion {
    DurableSessions,
}

impl Question for DurableQuestion {
    async fn answer(self, node: &Operator) -> Value {
        let mut all = StoredSessions::default();
        for shard in node.ask_all(ShardCommand::DurableSessions).await {
            all.enabled |= shard.enabled;
            all.replica = all.replica.or(shard.replica);
            all.sessions += shard.sessions;
            all.log_bytes += shard.log_bytes;
            all.waiting += shard.waiting;
            all.waiting_ms = all.waiting_ms.max(shard.waiting_ms);
        }
        json!(all)
    }
}

impl DurableSessions for Operator {
    async fn durable_sessions(&self) -> Result<Gathered<NodeDurable>> {
        let Gathered { items, silent } =
            self.gather(Scope::Cluster, DurableQuestion::DurableSessions).await?;
        let items = items.into_iter().map(|(node, sessions)| NodeDurable { node, sessions }).collect();
        Ok(Gathered { items, silent })
    }
}
