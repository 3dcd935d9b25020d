//! Queries to the other nodes. The tables of queries in `admin` answer them.

use std::time::Duration;

use cluster::NodeName;
use node::Node;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// The names of the other running nodes.
pub(crate) async fn running(node: &Node) -> Vec<String> {
    let mut peers = if node.has_peers() { node.cluster_status().await.running_nodes } else { Vec::new() };
    peers.retain(|peer| peer != node.name());
    peers
}

pub(crate) async fn ask<T: DeserializeOwned>(
    node: &Node,
    peer: &str,
    query: Value,
    limit: Duration,
) -> Result<T, String> {
    let name = NodeName::parse(peer).map_err(|why| why.to_string())?;
    let answer = node.ask_member(name, query.to_string().into_bytes(), limit).await.map_err(|_| "the node stops")?;
    serde_json::from_slice(&answer.map_err(|why| format!("{peer}: {why}"))?).map_err(|why| format!("{peer}: {why}"))
}
