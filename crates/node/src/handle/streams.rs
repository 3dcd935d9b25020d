//! The calls of the feature that serves streams and declared queues (decisions/streams.md#a-stream-is-a-session-without-a-client). It asks the Raft
//! log through [`Node::sink_buffers`].

use std::sync::Arc;

use broker::streams::catalog::Catalog;
use broker::streams::readers::{Batch, Demand};
use tokio::sync::mpsc::UnboundedSender;

use super::Node;
use crate::shard::message::ShardCommand;

impl Node {
    /// Tells the shards the declarations. Each reader has at most one demand in `readers`.
    pub fn set_catalog(&self, catalog: Catalog, readers: &UnboundedSender<Demand>) {
        let catalog = Arc::new(catalog);
        self.shards.iter().for_each(|shard| shard.tell(ShardCommand::SetCatalog(catalog.clone(), readers.clone())));
    }

    /// Answers a [`Demand`].
    pub fn deliver_history(&self, batch: Batch) {
        self.shards[usize::from(batch.id.shard)].tell(ShardCommand::StreamRead(Box::new(batch)));
    }
}
