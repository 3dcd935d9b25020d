//! Sessions on the disks of the nodes.

use broker::replica::DivisionRefusal;
use management::Admin;
use node::Node;
use node::status::StoredSessions;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rest::schema::ClusterWideAnswer;
use crate::rest::{
    Answer, Code, Endpoint, Refusal, Request, Result, Scope, endpoint_table, query, query_table, silent,
};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/durable_sessions" durable_sessions, "Shows how many sessions each running node has on disk, the state of its replica, and whether clients wait for the disk." -> ClusterWideAnswer<NodeDurable>;
    POST "/api/v4/durable_sessions/adopt" adopt, "Has all nodes replicate all their persistent sessions until they restart, whatever their settings say. Repeat it to see the progress." -> Adoption;
    POST "/api/v4/durable_sessions/found" found, "Lets a new node begin the replicated sessions of a new cluster although some of its seeds are silent." -> Founding;
    POST "/api/v4/durable_sessions/divide" divide, "Begins to divide the replicated sessions into twelve groups. It needs all members, and cannot be undone. `durable_sessions` shows the progress." -> Division;
};

query_table! {
    "DurableSessions" CountStored -> StoredSessions = |admin| admin.node.stored_sessions().await.unwrap_or_default();
    "AdoptSessions" Adopt -> (usize, bool) = |admin| replicate_local_sessions(&admin.node).await;
    /// The reply is false if the node was not waiting for its seeds.
    "FoundLog" Found -> bool = |admin| admin.node.force_new_raft_log().await;
    "LacksDiskToDivide" LacksDiskToDivide -> bool = |admin| matches!(admin.node.division_refusal().await, Some(DivisionRefusal::LacksDisk(_)));
}

/// The progress of the replication of persistent sessions to a quorum of disks.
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

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Division {
    /// True if the sessions were divided before, or their division was under way.
    pub had_begun: bool,
    /// The running members. The division has ended when each of them shows twelve groups with a quorum.
    pub nodes: Vec<String>,
}

/// The sessions on the disk of one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeDurable {
    pub node: String,
    #[serde(flatten)]
    pub sessions: StoredSessions,
}

async fn durable_sessions(admin: &Admin, _: Request) -> Result<Answer> {
    let all = query::ask_scope(admin, Scope::Cluster, CountStored).await?.into_iter();
    Answer::from_all_nodes(all.map(|(node, sessions)| NodeDurable { node, sessions }))
}

async fn adopt(admin: &Admin, _: Request) -> Result<Answer> {
    let all = query::ask_cluster(admin, Adopt).await?;
    // Also report stopped members as missing: a member may have stopped after its reply.
    silent::record_missing_nodes(admin.node.cluster_status().await.stopped_nodes);
    Answer::data(&Adoption {
        left: all.iter().map(|(left, _)| *left as u64).sum(),
        has_quorum: all.iter().all(|(_, has_quorum)| *has_quorum),
        silent: silent::missing_nodes(),
    })
}

/// Starts to replicate all persistent sessions of this node. Returns the number left, and whether there is a quorum.
async fn replicate_local_sessions(node: &Node) -> (usize, bool) {
    let left = node.replicate_all_sessions().await;
    (left, node.stored_sessions().await.and_then(|stored| stored.replica).is_some_and(|replica| replica.has_quorum))
}

async fn divide(admin: &Admin, _: Request) -> Result<Answer> {
    let refuse = |why: String| Err(Refusal::new(Code::Unknown, "not_divided", why));
    let all = query::ask_scope(admin, Scope::Cluster, CountStored).await?;
    let members = admin.node.cluster_status().await;
    let replicas = || all.iter().filter_map(|(node, stored)| Some((node, stored.replica.as_ref()?)));
    // A request that has not reached the Raft log yet may be lost with its node, so it is repeated.
    let had_begun = replicas()
        .any(|(_, it)| !it.groups.is_empty() || it.division.as_deref().is_some_and(|stage| stage != "requested"));
    if !had_begun {
        silent::record_missing_nodes(members.stopped_nodes);
        let missing = silent::missing_nodes().join(", ");
        if !missing.is_empty() {
            return refuse(format!("the division needs all members: start or remove {missing}"));
        }
        if let Some((node, _)) = replicas().find(|(_, it)| it.import.is_some()) {
            return refuse(format!(
                "{node} still imports its earlier sessions: try again when `flockmq durable status` shows no import"
            ));
        }
        // Any other refusal has priority, and needs no query.
        if admin.node.division_refusal().await.is_none() {
            let disks = query::ask_scope(admin, Scope::Cluster, LacksDiskToDivide).await?;
            if let Some((node, _)) = disks.iter().find(|(_, is_short)| *is_short) {
                return refuse(format!(
                    "{node} has too little disk space for the division: each group keeps its own copy of a message"
                ));
            }
        }
        if let Err(why) = admin.node.divide_sessions().await {
            return refuse(why);
        }
    }
    Answer::data(&Division { had_begun, nodes: members.running_nodes })
}

async fn found(admin: &Admin, _: Request) -> Result<Answer> {
    Answer::data(&Founding { founded: query::ask_cluster(admin, Found).await.is_ok_and(|all| all.contains(&true)) })
}
