//! Sessions on the disks of the nodes.

use std::future::Future;
use std::sync::Arc;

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

/// Sessions on disk, and clients whose requests are acknowledged when they are there too.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoredSessions {
    /// Some zone of the node stores its sessions: `mqtt.session_durability`.
    pub enabled: bool,
    /// Sessions that are on the disk of this node only.
    pub sessions: u64,
    /// Size of their log.
    pub log_bytes: u64,
    /// Clients that wait for the disk.
    pub waiting: u64,
    /// The longest wait, in milliseconds.
    pub waiting_ms: u64,
    /// Its copy of the sessions on a quorum of disks, if the cluster has those.
    #[serde(default)]
    pub replica: Option<ReplicaStatus>,
}

/// One node's copy of the replicated sessions, and their group as that node sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ReplicaStatus {
    pub role: Role,
    /// Clients of this node can use the sessions.
    pub has_quorum: bool,
    pub leader: Option<String>,
    pub voters: Vec<String>,
    /// Voters that answer, whose disks work, and that are at most a second behind.
    #[serde(default)]
    pub copies: Vec<String>,
    /// `mqtt.session_replicas`, or the number of members if that is less.
    #[serde(default)]
    pub copies_wanted: u64,
    /// Persistent sessions of this node wait for a leader or for a copy.
    #[serde(default)]
    pub is_waiting: bool,
    /// Nodes that do not answer.
    pub unheard: Vec<String>,
    /// Grows when nodes go on after the loss of a quorum. 0: the node has no copy yet.
    pub generation: u32,
    /// Grows with each election.
    pub term: u64,
    /// The last entry of the log that the node has applied, and the number of later ones.
    pub applied: u64,
    pub lag: u64,
    /// Bytes that have come of a new copy, while one is under way.
    pub snapshot_bytes: Option<u64>,
    pub journal_bytes: u64,
    pub is_disk_stuck: bool,
    pub sessions: u64,
    /// Messages that wait in the sessions or are not acknowledged.
    pub queued: u64,
    /// Messages that the full queues of absent clients have dropped while this process was the leader.
    pub dropped: u64,
    /// Size of the queued messages. A message counts for each queue that has it.
    #[serde(default)]
    pub queued_bytes: u64,
    /// Up to ten queues with most bytes, the largest first. With many sessions the list is some seconds old.
    #[serde(default)]
    pub largest_queues: Vec<QueueStatus>,
    /// The queue with the oldest message.
    #[serde(default)]
    pub oldest_queue: Option<QueueStatus>,
    /// Queues that have reached 75 % of `max_mqueue_bytes`, or refuse publishers.
    #[serde(default)]
    pub queues_high: u64,
    /// Free space on the disk of the journal, if it is known.
    #[serde(default)]
    pub disk_free_bytes: Option<u64>,
    /// Size of the new copy that is under way, if it is known.
    #[serde(default)]
    pub snapshot_total_bytes: Option<u64>,
    /// Size of a new copy for which the disk has no room.
    #[serde(default)]
    pub unfit_snapshot_bytes: Option<u64>,
    /// The node adds the sessions that it had before a join or during a split.
    #[serde(default)]
    pub import: Option<ImportProgress>,
    /// This node goes on without the other one of two: `mqtt.session_alone_after`.
    #[serde(default)]
    pub is_alone: bool,
    /// A member runs an earlier release: limits in bytes, work queues, going on alone and surviving wills are off.
    #[serde(default)]
    pub has_old_rules: bool,
}

/// The queue of a replicated session or of a shared group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct QueueStatus {
    /// A client id, or the filter of a shared group.
    pub name: String,
    pub messages: u64,
    pub bytes: u64,
    /// `max_mqueue_bytes`; 0 is no limit.
    pub bytes_max: u64,
    /// When it is full, it refuses publishers and does not drop its oldest message: `mqueue_overflow`.
    pub refuses: bool,
    /// Age of its first message, in milliseconds.
    pub age_ms: u64,
}

/// The progress of an import, in messages. Both numbers are 0 while the node reads its files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ImportProgress {
    pub done: u64,
    pub total: u64,
}

/// A learner has a copy but no vote. A waiting node has neither.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "ReplicaRole")]
pub enum Role {
    Leader,
    Voter,
    Learner,
    #[default]
    Waiting,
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
