//! Sessions on the disks of the nodes.

use crate::api::durable::{Adoption, DurableSessions, NodeDurable, StoredSessions};
use crate::api::{Gathered, Result, Scope};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Operator;
use super::ask::Question;
use node::replica::{self, ReplicaMessage};
use node::shard::message::ShardCommand;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum DurableQuestion {
    DurableSessions,
    AdoptSessions,
    FoundLog,
}

impl Question for DurableQuestion {
    async fn answer(self, node: &Operator) -> Value {
        match self {
            DurableQuestion::DurableSessions => json!(node.stored_sessions().await),
            DurableQuestion::AdoptSessions => {
                let left = replica::hand_over::adopt_all(&node.shards).await;
                json!((left, node.stored_sessions().await.replica.is_some_and(|replica| replica.has_quorum)))
            }
            DurableQuestion::FoundLog => {
                json!(replica::ask(&node.shards, ReplicaMessage::Found).await == Some(true))
            }
        }
    }
}

impl Operator {
    async fn stored_sessions(&self) -> StoredSessions {
        let mut all = StoredSessions::default();
        for shard in self.ask_all(ShardCommand::DurableSessions).await {
            all.enabled |= shard.enabled;
            all.replica = all.replica.or(shard.replica);
            all.sessions += shard.sessions;
            all.log_bytes += shard.log_bytes;
            all.waiting += shard.waiting;
            all.waiting_ms = all.waiting_ms.max(shard.waiting_ms);
        }
        all
    }
}

impl DurableSessions for Operator {
    async fn durable_sessions(&self) -> Result<Gathered<NodeDurable>> {
        let Gathered { items, silent } =
            self.gather(Scope::Cluster, DurableQuestion::DurableSessions).await?;
        let items = items.into_iter().map(|(node, sessions)| NodeDurable { node, sessions }).collect();
        Ok(Gathered { items, silent })
    }

    async fn adopt_sessions(&self) -> Result<Adoption> {
        let Gathered { items, mut silent } =
            self.gather::<(u64, bool)>(Scope::Cluster, DurableQuestion::AdoptSessions).await?;
        silent.extend(self.status().await.stopped_nodes);
        silent.sort();
        silent.dedup();
        Ok(Adoption {
            left: items.iter().map(|(_, (left, _))| left).sum(),
            has_quorum: items.iter().all(|(_, (_, has_quorum))| *has_quorum),
            silent,
        })
    }

    async fn found_sessions(&self) -> bool {
        let answers = self.gather::<bool>(Scope::Cluster, DurableQuestion::FoundLog).await;
        answers.is_ok_and(|answers| answers.items.iter().any(|(_, was_waiting)| *was_waiting))
    }
}
