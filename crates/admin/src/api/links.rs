//! The cluster as its nodes see it: the connections between them, and the latest events.

use std::future::Future;
use std::sync::Arc;

pub use node::status::{ClusterEvent, Link, LinkWord};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::answer::{Answer, Gathered};
use super::endpoint::{Endpoint, endpoint_table};
use super::refusal::Result;
use super::request::Request;

pub(super) fn endpoints<N: Links>() -> Vec<Endpoint<N>> {
    endpoint_table! {
        GET "/api/v4/cluster/links" links, "Lists the connections of each running node to the other members, with their delays and the messages that wait." -> Gathered<NodeLinks>;
        GET "/api/v4/cluster/events" events, "Lists the last 100 events of the cluster that this node has seen, the latest first." -> Vec<ClusterEvent>;
    }
}

pub trait Links: Send + Sync + 'static {
    /// The connections of each running node. Takes up to 6 s if nodes do not answer.
    fn links(&self) -> impl Future<Output = Result<Gathered<NodeLinks>>> + Send;

    /// The latest events, the latest first.
    fn cluster_events(&self) -> impl Future<Output = Vec<ClusterEvent>> + Send;
}

/// The connections of one node.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct NodeLinks {
    pub node: String,
    pub links: Vec<Link>,
}

async fn links<N: Links>(node: Arc<N>, _: Request) -> Result<Answer> {
    Answer::gathered(&node.links().await?)
}

async fn events<N: Links>(node: Arc<N>, _: Request) -> Result<Answer> {
    Answer::data(&node.cluster_events().await)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::fake::{FakeNode, Server, check_endpoints};

    impl Links for FakeNode {
        async fn links(&self) -> Result<Gathered<NodeLinks>> {
            let link = Link {
                node: "emqx@s2.emqx.io".into(),
                state: LinkWord::Silent,
                round_trip_ms: None,
                waiting_bytes: 7,
                waiting_frames: 1,
                since: Some(1_582_249_657_000),
                error: Some("Nothing arrives from it.".into()),
            };
            let node = NodeLinks { node: self.own_name(), links: vec![link] };
            Ok(Gathered { items: vec![node], silent: Vec::new() })
        }

        async fn cluster_events(&self) -> Vec<ClusterEvent> {
            let (node, text) = ("emqx@s2.emqx.io".into(), "Nothing arrives from it.".into());
            vec![ClusterEvent { at: 1_582_249_657_000, node, event: "silent".into(), text }]
        }
    }

    #[test]
    fn every_endpoint_answers() {
        check_endpoints(&endpoints(), json!({}));
    }

    #[test]
    fn a_link_without_an_answer_has_no_round_trip() {
        let answer = Server::start(FakeNode::default()).get("/api/v4/cluster/links");
        let link = &answer["data"][0]["links"][0];
        assert_eq!((&link["state"], &link["round_trip_ms"]), (&json!("silent"), &json!(null)));
        assert_eq!(answer["meta"]["silent"], json!([]));
    }
}
