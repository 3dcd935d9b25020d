//! The lists of routes for operators (decisions/management.md#pages-of-long-lists).

use std::ops::Range;
use std::sync::Arc;

use broker::replica::FilterTest;
use broker::routing::routes::Destination;
use control::replica::{RouteQuery, Routes};
use control::{RouteOwner, node_key};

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
        self.ask_for_routes(RouteQuery::Matching(wanted)).await
    }

    /// The number of entries in this node's table of routes. A route may have several.
    pub fn route_table_len(&self) -> usize {
        self.shared.interest.load().len()
    }

    /// Returns a part of all routes, in the order of this node's table, and their number. A route is a filter with the name of a
    /// node. It reads no session beyond those of the part. `peers` are the names of the running nodes.
    pub async fn route_table_part(&self, part: Range<usize>, peers: &[String]) -> (Vec<(Arc<str>, String)>, usize) {
        let (interest, peers, own) = (self.shared.interest.clone(), peers.to_vec(), self.name().to_owned());
        let read = platform::task::spawn_blocking(move || {
            let interest = interest.load_full();
            let name = |destination: Destination| {
                let peer = peers.iter().find(|name| node_key(name) == interest.node_key(destination));
                (!destination.is_log()).then(|| peer.filter(|_| destination.is_peer()).unwrap_or(&own).clone())
            };
            let (routes, count) = interest.list(part);
            (Vec::from_iter(routes.into_iter().map(|(filter, destination)| (filter, name(destination)))), count)
        });
        // The task only fails if the node is stopping.
        let (routes, count) = read.await.unwrap_or_default();
        let of_log = routes.iter().filter(|(_, node)| node.is_none()).map(|(filter, _)| filter.clone()).collect();
        let mut last_nodes = self.ask_for_routes(RouteQuery::OneEach(of_log)).await.into_iter().flatten();
        let mut last_node = || last_nodes.next().map_or_else(|| self.name().to_owned(), |(_, node)| node.to_string());
        (routes.into_iter().map(|(filter, node)| (filter, node.unwrap_or_else(&mut last_node))).collect(), count)
    }

    async fn ask_for_routes(&self, query: RouteQuery) -> Option<Routes> {
        self.shards[0].ask(|reply| ShardCommand::ReplicatedRoutes(query, reply)).await.ok()?
    }
}
