//! Delayed messages. Each node keeps its own on disk.

use crate::api::delayed::{DelayedMessage, DelayedMessages};
use crate::api::{Listing, Page, Result, Scope};
use broker::replicated::CopyQuery;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Operator;
use super::ask::Question;
use super::pages::{Part, Slice};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum DelayedQuestion {
    Delayed(Part),
    /// The key of a message.
    DeleteDelayed(String),
}

impl Question for DelayedQuestion {
    async fn answer(self, node: &Operator) -> Value {
        match self {
            DelayedQuestion::Delayed(part) => json!(node.local_delayed(part).await),
            DelayedQuestion::DeleteDelayed(key) => json!(node.delete_local_delayed(&key).await),
        }
    }
}

impl DelayedMessages for Operator {
    async fn delayed_messages(&self, page: Page) -> Result<Listing<DelayedMessage>> {
        self.page(Scope::Cluster, page, DelayedQuestion::Delayed).await
    }

    async fn delete_delayed(&self, id: String) -> Result<bool> {
        let Some((key, node)) = id.split_once('@') else { return Ok(false) };
        let scope = if node == self.name { Scope::ThisNode } else { Scope::Node(node.to_owned()) };
        self.change_client(scope, DelayedQuestion::DeleteDelayed(key.to_owned())).await
    }
}

impl Operator {
    async fn local_delayed(&self, part: Part) -> Slice<DelayedMessage> {
        let (delayed, name) = (self.delayed.clone(), self.name.clone());
        // The messages are read from the disk, which may be slow.
        let read = tokio::task::spawn_blocking(move || {
            let messages = delayed.waiting(part.skip, part.limit).unwrap_or_else(|error| {
                tracing::error!(%error, "delayed messages cannot be read");
                Vec::new()
            });
            let message = |(key, message): (u128, mqtt::Message)| {
                let view = message.view();
                DelayedMessage {
                    id: format!("{key:032x}@{name}"),
                    topic: view.topic.to_owned(),
                    qos: view.qos as u8,
                    size: view.payload.len(),
                    publisher: String::from_utf8_lossy(view.publisher).into_owned(),
                    at: node::delayed::due(key).0,
                }
            };
            messages.into_iter().map(message).collect()
        });
        let count = usize::try_from(self.delayed.count()).unwrap_or(usize::MAX);
        Slice::new(read.await.unwrap_or_default(), count, part)
    }

    async fn delete_local_delayed(&self, key: &str) -> bool {
        let Ok(key) = u128::from_str_radix(key, 16) else { return false };
        let delayed = self.delayed.clone();
        let deleted = tokio::task::spawn_blocking(move || delayed.delete(key));
        let is_deleted = matches!(deleted.await, Ok(Ok(true)));
        if is_deleted {
            // Without a quorum the copy is removed later.
            let removed = node::delayed::copies::query(&self.shards[0], CopyQuery::Remove(vec![key]));
            let _ = tokio::time::timeout(node::delayed::LOG_LIMIT, removed).await;
        }
        is_deleted
    }
}
