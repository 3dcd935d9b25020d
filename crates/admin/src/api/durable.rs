//! Sessions on the disks of the nodes.

use std::future::Future;
use std::sync::Arc;

pub use node::status::{ImportProgress, QueueStatus, ReplicaStatus, Role, StoredSessions};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::answer::{Answer, Gathered};
use super::endpoint::{Endpoint, endpoint_table};
use super::refusal::Result;
use super::request::Request;

pub(super) fn endpoints<N: DurableSessions>() -> Vec<Endpoint<N>> {
    endpoint_table! {
        GET "/api/v4/durable_sessions" durable_sessions, "Shows how many sessions each running node has on disk, the state of its replica, and whether clients wait for the disk." -> Gathered<NodeDurable>;
        POST "/api/v4/durable_sessions/adopt" adopt, "Has all nodes replicate all their persistent sessions until they restart, whatever their settings say. Repeat it to see the progress." -> Adoption;
        POST "/api/v4/durable_sessions/found" found, "Lets a new node begin the replicated sessions of a new cluster although some of its seeds are silent." -> Founding;
    }
}

pub trait DurableSessions: Send + Sync + 'static {
    /// The state of each running node.
    fn durable_sessions(&self) -> impl Future<Output = Result<Gathered<NodeDurable>>> + Send;

    fn adopt_sessions(&self) -> impl Future<Output = Result<Adoption>> + Send;

    /// Returns false if this node was not waiting for its seeds.
    fn found_sessions(&self) -> impl Future<Output = bool> + Send;
}

/// The progress of the persistent sessions on their way to a quorum of disks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Adoption {
    /// Sessions that are not replicated yet.
    pub left: u64,
    /// Each node that has answered has a quorum.
    pub has_quorum: bool,
    /// Members that are down, do not answer, or run a version that cannot do this.
    pub silent: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Founding {
    /// False if the node was not waiting for its seeds.
    pub founded: bool,
}

/// The sessions on the disk of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeDurable {
    pub node: String,
    #[serde(flatten)]
    pub sessions: StoredSessions,
}

async fn durable_sessions<N: DurableSessions>(node: Arc<N>, _: Request) -> Result<Answer> {
    Answer::gathered(&node.durable_sessions().await?)
}

async fn adopt<N: DurableSessions>(node: Arc<N>, _: Request) -> Result<Answer> {
    Answer::data(&node.adopt_sessions().await?)
}

async fn found<N: DurableSessions>(node: Arc<N>, _: Request) -> Result<Answer> {
    Answer::data(&Founding { founded: node.found_sessions().await })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::fake::{FakeNode, Server, check_endpoints};

    impl DurableSessions for FakeNode {
        async fn durable_sessions(&self) -> Result<Gathered<NodeDurable>> {
            let sessions = StoredSessions {
                enabled: true,
                sessions: 3,
                log_bytes: 4096,
                waiting: 1,
                waiting_ms: 20,
                replica: None,
            };
            let items = vec![
                NodeDurable { node: self.own_name(), sessions },
                NodeDurable { node: "emqx@s2.emqx.io".into(), sessions: StoredSessions::default() },
            ];
            Ok(Gathered { items, silent: vec!["emqx@s3.emqx.io".into()] })
        }

        async fn adopt_sessions(&self) -> Result<Adoption> {
            Ok(Adoption { left: 0, has_quorum: true, silent: Vec::new() })
        }

        async fn found_sessions(&self) -> bool {
            false
        }
    }

    #[test]
    fn every_endpoint_answers() {
        check_endpoints(&endpoints(), json!({}));
    }

    #[test]
    fn the_figures_of_a_node_are_beside_its_name() {
        let answer = Server::start(FakeNode::default()).get("/api/v4/durable_sessions");
        let first = &answer["data"][0];
        assert_eq!((&first["sessions"], &first["enabled"]), (&json!(3), &json!(true)));
        assert_eq!(answer["meta"]["silent"], json!(["emqx@s3.emqx.io"]));
    }
}
