//! Membership of the cluster, automatic discovery, and the examination of connections between nodes.

use std::fmt;
use std::future::Future;
use std::sync::Arc;

use discovery::DiscoveryAnswer;
pub use node::status::ClusterStatus;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::answer::Answer;
use super::endpoint::{Endpoint, endpoint_table};
use super::health::{Health, Problem};
use super::refusal::{Code, Refusal, Result};
use super::request::Request;
use node::doctor::Finding;

pub(super) fn endpoints<N: Cluster + Health>() -> Vec<Endpoint<N>> {
    endpoint_table! {
        GET "/api/v4/cluster" status, "Lists the members of the cluster, running and stopped, and the problems of all of them. With `?problems=false` no other node is asked." -> ClusterReport where ["problems"];
        POST "/api/v4/cluster/join" join, "Joins the cluster of another node. Fields: node, dry_run." (TargetBody) -> JoinAnswer;
        POST "/api/v4/cluster/leave" leave, "Leaves the cluster." -> ClusterChange;
        POST "/api/v4/cluster/force-leave" force_leave, "Removes another member permanently. Fields: node." (TargetBody) -> ClusterChange;
        POST "/api/v4/cluster/heal" heal, "Merges the sides of a partition if autoheal is off." -> ClusterChange;
        GET "/api/v4/cluster/discovery" discovery, "Returns the state of automatic discovery." -> Discovery;
        PUT "/api/v4/cluster/discovery" switch_discovery, "Switches automatic discovery on or off. Fields: enabled." (SwitchBody) -> Discovery;
        GET "/api/v4/cluster/doctor" doctor, "Examines the connection to one node (`?node=`) or to all members." -> Vec<Finding> where ["node"];
    }
}

/// Names of nodes have the form `Name@Host`.
pub trait Cluster: Send + Sync + 'static {
    /// The members of the cluster, as this node sees them.
    fn cluster_status(&self) -> impl Future<Output = ClusterStatus> + Send;

    /// Makes this node a member of the target's cluster.
    fn cluster_join(&self, target: String) -> impl Future<Output = Result<MembershipChange>> + Send;

    /// Returns the consequences of a join, without joining. `None` if the target is this node.
    fn cluster_join_plan(&self, target: String) -> impl Future<Output = Result<Option<JoinPlan>>> + Send;

    fn cluster_leave(&self) -> impl Future<Output = Result<MembershipChange>> + Send;

    /// Removes another member permanently.
    fn cluster_force_leave(&self, target: String) -> impl Future<Output = Result<MembershipChange>> + Send;

    /// Merges the sides of a partition whose network works again. For clusters with `cluster.autoheal = off`.
    fn cluster_heal(&self) -> impl Future<Output = Result<ClusterStatus>> + Send;

    /// Returns the state of automatic discovery. `Some` switches it on or off first.
    fn cluster_discovery(&self, switch: Option<bool>) -> impl Future<Output = Result<Discovery>> + Send;

    /// Examines the connection to a node, which need not be a member. `None` examines all members. Takes up to 10 s.
    fn cluster_doctor(&self, target: Option<String>) -> impl Future<Output = Vec<Finding>> + Send;
}

/// `GET /cluster`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterReport {
    #[serde(flatten)]
    pub status: ClusterStatus,
    /// No member has a problem.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub healthy: Option<bool>,
    /// The most urgent first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problems: Option<Vec<Problem>>,
}

/// The result of a join, a leave or a force-leave.
#[derive(Debug, Clone, PartialEq)]
pub enum MembershipChange {
    Done {
        status: ClusterStatus,
        /// The members of the former cluster, if none of them has confirmed the notice that this node left.
        untold_nodes: Vec<String>,
    },
    /// The named node is this one.
    Ignored,
}

/// The answer to a join, a leave, a force-leave or a heal.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterChange {
    /// `ok`, or `ignored` if there was nothing to do.
    pub result: String,
    /// The members after the change.
    #[serde(flatten)]
    pub status: Option<ClusterStatus>,
    /// The members of the former cluster, if none of them has confirmed the notice that this node left.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub untold_nodes: Vec<String>,
}

impl ClusterChange {
    fn done(status: ClusterStatus, untold_nodes: Vec<String>) -> ClusterChange {
        ClusterChange { result: "ok".into(), status: Some(status), untold_nodes }
    }

    fn ignored() -> ClusterChange {
        ClusterChange { result: "ignored".into(), status: None, untold_nodes: Vec::new() }
    }
}

impl From<MembershipChange> for ClusterChange {
    fn from(change: MembershipChange) -> ClusterChange {
        match change {
            MembershipChange::Done { status, untold_nodes } => ClusterChange::done(status, untold_nodes),
            MembershipChange::Ignored => ClusterChange::ignored(),
        }
    }
}

/// `POST /cluster/join` with `dry_run`: the consequences of a join for this node.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
pub struct JoinPlan {
    /// The node to join.
    pub node: String,
    /// Other members of the cluster that this node would leave.
    pub leaves: Vec<String>,
    /// Clients that would be disconnected.
    pub clients: u64,
    /// Sessions that would be deleted.
    pub sessions: u64,
    /// Retained messages that would be deleted.
    pub retained: u64,
    /// Delayed messages that would be deleted before their publication.
    pub delayed: u64,
    /// The directory for a backup of the deleted data.
    pub backup: String,
}

/// The answer to a join, or its consequences.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
enum JoinAnswer {
    Plan(JoinPlan),
    Change(ClusterChange),
}

/// The reason why the cluster did not change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClusterCause {
    /// No node of that name answers.
    NodeDown,
    /// The cookies differ.
    BadCookie,
    /// The node is already a member of this cluster.
    AlreadyInCluster,
    /// Another node answers at that address, or another node of this name is running.
    NameMismatch,
    /// The nodes have no protocol version in common.
    IncompatibleVersion,
    /// The TLS handshake failed.
    BadCertificate,
    /// The other node is joining a cluster itself.
    JoinInProgress,
    /// This node is not in a cluster with others, or the named node is not a member.
    NodeNotInCluster,
    /// This node failed, for instance because of its disk.
    Failed,
}

impl ClusterCause {
    /// The word for programs, in texts and in JSON.
    pub fn word(self) -> &'static str {
        match self {
            ClusterCause::NodeDown => "node_down",
            ClusterCause::BadCookie => "bad_cookie",
            ClusterCause::AlreadyInCluster => "already_in_cluster",
            ClusterCause::NameMismatch => "name_mismatch",
            ClusterCause::IncompatibleVersion => "incompatible_version",
            ClusterCause::BadCertificate => "bad_certificate",
            ClusterCause::JoinInProgress => "join_in_progress",
            ClusterCause::NodeNotInCluster => "node_not_in_cluster",
            ClusterCause::Failed => "failed",
        }
    }
}

/// A change of the cluster that failed. Converts into a [`Refusal`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterError {
    pub cause: ClusterCause,
    /// The other node. `None` if the error is about this one.
    pub node: Option<String>,
}

impl ClusterError {
    /// An error about another node.
    pub fn about(cause: ClusterCause, node: impl Into<String>) -> ClusterError {
        ClusterError { cause, node: Some(node.into()) }
    }

    /// An error about this node.
    pub fn here(cause: ClusterCause) -> ClusterError {
        ClusterError { cause, node: None }
    }
}

impl fmt::Display for ClusterError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let node = self.node.as_deref().unwrap_or("this node");
        match self.cause {
            ClusterCause::NodeDown => write!(f, "{node} cannot be reached, or does not run"),
            ClusterCause::BadCookie => write!(f, "{node} has another cookie (node.cookie)"),
            ClusterCause::AlreadyInCluster => write!(f, "{node} is already in the cluster"),
            ClusterCause::NameMismatch => {
                write!(f, "{node} is the name of another running node, or another node answers there")
            }
            ClusterCause::IncompatibleVersion => {
                write!(f, "{node} runs a version that this one cannot talk to")
            }
            ClusterCause::BadCertificate => {
                write!(f, "TLS with {node} failed: its certificate or ours was refused")
            }
            ClusterCause::JoinInProgress => {
                write!(f, "{node} is joining another node; try again when it has ended")
            }
            ClusterCause::NodeNotInCluster => write!(f, "{node} is not in a cluster with others"),
            ClusterCause::Failed => write!(f, "{node} could not do it"),
        }
    }
}

impl From<ClusterError> for Refusal {
    fn from(error: ClusterError) -> Refusal {
        let code = match error.cause {
            ClusterCause::NodeDown => Code::RpcFailed,
            _ => Code::Unknown,
        };
        let message = error.to_string();
        Refusal { code, error: error.cause.word().into(), message, node: error.node }
    }
}

/// `GET /cluster/discovery`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Discovery {
    /// `cluster.discovery`: `manual`, `static`, `dns`, …
    pub strategy: String,
    /// False after `cluster leave`, too.
    pub enabled: bool,
    /// The result of the last round. `None` before the first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub answer: Option<DiscoveryAnswer>,
}

#[derive(Deserialize, JsonSchema)]
struct TargetBody {
    node: String,
    #[serde(default)]
    dry_run: bool,
}

impl TargetBody {
    fn full_name(&self, own_name: &str) -> Result<String> {
        match full_node_name(&self.node, own_name) {
            name if self.node.is_empty() || name.len() > 255 => {
                Err(Refusal::bad_parameter("that is not a node name"))
            }
            name => Ok(name),
        }
    }
}

/// Completes a node name without a host: the host is then that of this node, as in 4.4. On `emqx2@10.0.0.5` the name `emqx1`
/// means `emqx1@10.0.0.5`.
fn full_node_name(word: &str, own_name: &str) -> String {
    if word.split('@').filter(|part| !part.is_empty()).count() == 2 {
        return word.to_owned();
    }
    let host = own_name.split_once('@').map_or("127.0.0.1", |(_, host)| host);
    format!("{word}@{host}")
}

async fn status<N: Cluster + Health>(node: Arc<N>, request: Request) -> Result<Answer> {
    let problems =
        if request.query("problems") == Some("false") { None } else { Some(node.problems().await) };
    let healthy = problems.as_ref().map(Vec::is_empty);
    Answer::data(&ClusterReport { status: node.cluster_status().await, healthy, problems })
}

async fn join<N: Cluster>(node: Arc<N>, request: Request) -> Result<Answer> {
    let body: TargetBody = request.body()?;
    let target = body.full_name(&request.own_name)?;
    if !body.dry_run {
        return Answer::data(&JoinAnswer::Change(node.cluster_join(target).await?.into()));
    }
    let plan = node.cluster_join_plan(target).await?;
    Answer::data(&plan.map_or_else(|| JoinAnswer::Change(ClusterChange::ignored()), JoinAnswer::Plan))
}

async fn leave<N: Cluster>(node: Arc<N>, _: Request) -> Result<Answer> {
    Answer::data(&ClusterChange::from(node.cluster_leave().await?))
}

async fn force_leave<N: Cluster>(node: Arc<N>, request: Request) -> Result<Answer> {
    let target = request.body::<TargetBody>()?.full_name(&request.own_name)?;
    Answer::data(&ClusterChange::from(node.cluster_force_leave(target).await?))
}

async fn heal<N: Cluster>(node: Arc<N>, _: Request) -> Result<Answer> {
    Answer::data(&ClusterChange::done(node.cluster_heal().await?, Vec::new()))
}

async fn discovery<N: Cluster>(node: Arc<N>, _: Request) -> Result<Answer> {
    Answer::data(&node.cluster_discovery(None).await?)
}

#[derive(Deserialize, JsonSchema)]
struct SwitchBody {
    enabled: bool,
}

async fn switch_discovery<N: Cluster>(node: Arc<N>, request: Request) -> Result<Answer> {
    let SwitchBody { enabled } = request.body()?;
    Answer::data(&node.cluster_discovery(Some(enabled)).await?)
}

async fn doctor<N: Cluster>(node: Arc<N>, request: Request) -> Result<Answer> {
    let target = request.query("node").filter(|word| !word.is_empty());
    let target = target.map(|word| full_node_name(word, &request.own_name));
    Answer::data(&node.cluster_doctor(target).await)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use discovery::DiscoveryCandidate;
    use serde_json::json;

    use super::*;
    use crate::api::fake::{FakeNode, check_endpoints};
    use node::doctor::Verdict;

    fn status_of(node: &FakeNode) -> ClusterStatus {
        let digests = BTreeMap::from([("routes".into(), "00ff".into())]);
        ClusterStatus {
            running_nodes: vec!["emqx@s1.emqx.io".into(), "emqx@s2.emqx.io".into()],
            stopped_nodes: node.stopped.clone(),
            digests: BTreeMap::from([("emqx@s1.emqx.io".into(), digests)]),
        }
    }

    fn done(status: ClusterStatus) -> MembershipChange {
        MembershipChange::Done { status, untold_nodes: Vec::new() }
    }

    /// The outcome of a change depends on the name of the target.
    impl Cluster for FakeNode {
        async fn cluster_status(&self) -> ClusterStatus {
            status_of(self)
        }

        async fn cluster_join(&self, target: String) -> Result<MembershipChange> {
            match target.as_str() {
                "emqx@s1.emqx.io" => Ok(MembershipChange::Ignored),
                "emqx@s2.emqx.io" => Ok(done(status_of(self))),
                "emqx@s4.emqx.io" => Ok(MembershipChange::Done {
                    status: status_of(self),
                    untold_nodes: vec!["emqx@s5.emqx.io".into()],
                }),
                "cookie@s1.emqx.io" => Err(ClusterError::about(ClusterCause::BadCookie, target).into()),
                _ => Err(ClusterError::about(ClusterCause::NodeDown, target).into()),
            }
        }

        async fn cluster_join_plan(&self, target: String) -> Result<Option<JoinPlan>> {
            match target.as_str() {
                "emqx@s1.emqx.io" => Ok(None),
                "emqx@s2.emqx.io" => Ok(Some(JoinPlan {
                    node: target,
                    leaves: vec!["emqx@s3.emqx.io".into()],
                    clients: 12,
                    sessions: 4,
                    retained: 3,
                    delayed: 2,
                    backup: "/srv/emqx/data/backup".into(),
                })),
                _ => Err(ClusterError::about(ClusterCause::NodeDown, target).into()),
            }
        }

        async fn cluster_leave(&self) -> Result<MembershipChange> {
            if self.stopped.is_empty() {
                let running_nodes = vec!["emqx@s1.emqx.io".into()];
                return Ok(done(ClusterStatus { running_nodes, ..ClusterStatus::default() }));
            }
            Err(ClusterError::here(ClusterCause::NodeNotInCluster).into())
        }

        async fn cluster_force_leave(&self, target: String) -> Result<MembershipChange> {
            match target.as_str() {
                "emqx@s1.emqx.io" => Ok(MembershipChange::Ignored),
                "emqx@s2.emqx.io" => Ok(done(status_of(self))),
                _ => Err(ClusterError::here(ClusterCause::NodeNotInCluster).into()),
            }
        }

        async fn cluster_heal(&self) -> Result<ClusterStatus> {
            // Takes a moment, for the tests of callers that do not wait.
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
            Ok(status_of(self))
        }

        async fn cluster_discovery(&self, switch: Option<bool>) -> Result<Discovery> {
            let candidate =
                |node: &str, outcome: &str| DiscoveryCandidate { node: node.into(), outcome: outcome.into() };
            let answer = DiscoveryAnswer {
                asked: "cluster.static.seeds".into(),
                age_ms: 3_200,
                candidates: vec![
                    candidate("emqx@s1.emqx.io", "this node"),
                    candidate("emqx@s2.emqx.io", "not joined: no answer (node_down)"),
                ],
                remarks: vec!["a remark".into()],
            };
            Ok(Discovery {
                strategy: "static".into(),
                enabled: switch.unwrap_or(true),
                answer: switch.is_none().then_some(answer),
            })
        }

        async fn cluster_doctor(&self, target: Option<String>) -> Vec<Finding> {
            let finding = |check: &str, result, found: &str, advice: &str| Finding {
                node: target.clone().unwrap_or("emqx@s2.emqx.io".into()),
                check: check.into(),
                result,
                found: found.into(),
                advice: advice.into(),
            };
            let mut findings = vec![finding("port", Verdict::Ok, "10.0.0.2:4370 accepts connections", "")];
            if target.is_some() {
                let advice = "set node.cookie to the same on both";
                findings.push(finding("cookie", Verdict::Wrong, "the cookies differ", advice));
                let skipped = "not checked, because of the above";
                findings.push(finding("way back", Verdict::Skipped, skipped, ""));
            }
            findings
        }
    }

    #[test]
    fn every_endpoint_answers() {
        check_endpoints(&endpoints(), json!({"node": "emqx@s2.emqx.io", "enabled": true}));
    }

    #[test]
    fn a_node_name_without_a_host_gets_the_host_of_this_node() {
        for (word, name) in
            [("emqx1", "emqx1@10.0.0.5"), ("a@b.c", "a@b.c"), ("a@", "a@@10.0.0.5"), ("@h", "@h@10.0.0.5")]
        {
            assert_eq!(full_node_name(word, "emqx2@10.0.0.5"), name);
        }
    }
}
