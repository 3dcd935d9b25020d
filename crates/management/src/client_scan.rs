//! Visits all clients of this node in batches, between which the shards do their other work.

use std::sync::Arc;

use broker::ClientListFields;
use node::Node;

use crate::{Refusal, Result};

/// A scan whose function runs on the threads of the shards, and picks a value from the clients that it wants.
pub struct ClientScan<'a, F> {
    node: &'a Node,
    pick: Arc<F>,
    /// The shard of the next batch, and the cursor in it.
    position: (usize, u32),
}

impl<'a, T: Send + 'static, F: Fn(&ClientListFields<'_>) -> Option<T> + Send + Sync + 'static> ClientScan<'a, F> {
    pub fn new(node: &'a Node, pick: F) -> Self {
        ClientScan { node, pick: Arc::new(pick), position: (0, 0) }
    }

    /// Returns the next values with the number of their shard. Fails if the node stops.
    pub async fn next_batch(&mut self) -> Result<Option<(usize, Vec<T>)>> {
        while self.position.0 < self.node.shard_count() {
            let ((shard, from), pick) = (self.position, self.pick.clone());
            let step = self.node.query_shard(shard, move |view| {
                let mut found = Vec::new();
                (view.visit_clients(from, |client| found.extend(pick(client))), found)
            });
            let (next, found) = step.await.map_err(|_| Refusal::stopping())?;
            self.position = next.map_or((shard + 1, 0), |from| (shard, from));
            if !found.is_empty() {
                return Ok(Some((shard, found)));
            }
        }
        Ok(None)
    }
}
