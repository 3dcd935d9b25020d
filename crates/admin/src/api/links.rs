//! The cluster as its nodes see it: the connections between them, and the latest events.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use management::Admin;
use node::Node;
use node::status::{ClusterEvent, Link, LinkWord};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rest::schema::ClusterWideAnswer;
use crate::rest::{Answer, Endpoint, Request, Result, Scope, endpoint_table, query, query_table};

/// Time limit for an echo query, which measures the round trip to a node. Shorter than the limit for listing the links.
const ECHO_LIMIT: Duration = Duration::from_secs(1);

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/cluster/links" links, "Lists the connections of each running node to the other members, with their delays and the messages that wait." -> ClusterWideAnswer<NodeLinks>;
    GET "/api/v4/cluster/events" events, "Lists the last 100 events of the cluster that this node has seen, the latest first." -> Vec<ClusterEvent>;
};

query_table! {
    "Links" ListLinks -> Vec<Link> = |admin| local_links(&admin.node).await;
    "Echo" Echo -> bool = |_| true;
}

/// The connections of one node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NodeLinks {
    pub node: String,
    pub links: Vec<Link>,
}

async fn links(admin: &Admin, _: Request) -> Result<Answer> {
    let all = query::ask_scope(admin, Scope::Cluster, ListLinks).await?.into_iter();
    Answer::from_all_nodes(all.map(|(node, links)| NodeLinks { node, links }))
}

async fn events(admin: &Admin, _: Request) -> Result<Answer> {
    Answer::data(&admin.node.cluster_events().await)
}

async fn local_links(node: &Node) -> Vec<Link> {
    let mut links = node.links().await;
    let connected = links.iter_mut().filter(|link| link.state == LinkWord::Connected);
    join_all(connected.map(|link| measure_round_trip(node, link))).await;
    links
}

async fn measure_round_trip(node: &Node, link: &mut Link) {
    let began = Instant::now();
    let is_answered = matches!(query::send(node, &link.node, ECHO_LIMIT, &Echo).await, Some(Ok(_)));
    link.round_trip_ms = is_answered.then(|| (began.elapsed().as_secs_f64() * 100_000.0).round() / 100.0);
}
