//! The lists of routes for operators (decisions/management.md#pages-of-long-lists).

use std::ops::Range;
use std::sync::Arc;

use broker::replica::FilterTest;
use control::RouteOwner;
use control::replica::Routes;

use super::Node;
use crate::control::message::ControlCommand;
use crate::shard::message::ShardCommand;

impl Node {
    /// Returns the routes of all running nodes, without those that only replicated sessions have.
    pub async fn routes(&self) -> Vec<RouteOwner> {
        self.ask_control(ControlCommand::Routes).await
    }

    /// Returns the routes that only the replicated sessions have. In a divided cluster each node has a part of them.
    pub async fn replicated_routes(&self, wanted: FilterTest) -> Option<Routes> {
        self.shards[0].ask(|reply| ShardCommand::ReplicatedRoutes(wanted, reply)).await.ok()?
    }

    /// The number of entries in this node's table of routes. A route may have several.
    pub fn route_table_len(&self) -> usize {
        self.shared.interest.load().len()
    }

    /// Returns a part of the filters in this node's table of routes, in its order, and their number. It reads no session.
    pub async fn route_table_part(&self, part: Range<usize>) -> (Vec<Arc<str>>, usize) {
        let interest = self.shared.interest.clone();
        // The task only fails if the node is stopping.
        platform::task::spawn_blocking(move || interest.load_full().list(part)).await.unwrap_or_default()
    }
}
