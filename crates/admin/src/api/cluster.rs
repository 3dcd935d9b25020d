//! Membership of the cluster, automatic discovery, and the diagnosis of connections between nodes.

use std::time::Duration;

use cluster::{Cause, ClusterId, Command, NodeName, Outcome};
use discovery::DiscoveryAnswer;
use management::losses::departure::{self, Holdings};
use management::{Admin, Losses, losses};
use node::Node;
use node::doctor::Finding;
use node::status::ClusterStatus;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::doctor::{discovery_strategy, examine};
use super::health::{Problem, problems};
use crate::rest::{Answer, Code, Endpoint, Refusal, Request, Result, endpoint_table};

/// Time limit for connecting to all members after a join, and for telling the former cluster that this node has left.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/cluster" status, "Lists the members of the cluster, running and stopped, and the problems of all of them. With `?problems=false` no other node is asked." -> ClusterReport where ["problems"];
    POST "/api/v4/cluster/join" join, "Joins the cluster of another node. Fields: node, dry_run." (TargetBody) -> JoinAnswer;
    GET "/api/v4/cluster/join" join_progress, "Returns how much a joining node has received so far." -> JoinProgress;
    POST "/api/v4/cluster/leave" leave, "Leaves the cluster." -> ClusterChange;
    POST "/api/v4/cluster/force-leave" force_leave, "Removes another member permanently. Fields: node." (TargetBody) -> ClusterChange;
    GET "/api/v4/cluster/losses" holdings, "Counts the data that only one node has (`?node=`), and that it hands over or loses when it leaves." -> Holdings where ["node"];
    POST "/api/v4/cluster/invite" invite, "Lets a node without the secret of the cluster join once, within a day, from the address of its name. Fields: node." (TargetBody) -> ClusterChange;
    POST "/api/v4/cluster/heal" heal, "Merges the sides of a partition if autoheal is off." -> ClusterChange;
    GET "/api/v4/cluster/discovery" discovery, "Returns the state of automatic discovery." -> Discovery;
    PUT "/api/v4/cluster/discovery" switch_discovery, "Switches automatic discovery on or off. Fields: enabled." (SwitchBody) -> Discovery;
    GET "/api/v4/cluster/doctor" doctor, "Examines the connection to one node (`?node=`) or to all members." -> Vec<Finding> where ["node"];
};

/// `GET /cluster/join`.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct JoinProgress {
    /// The retained messages of this node.
    pub retained: u64,
    /// While a copy of the replicated sessions comes: its bytes so far, and all.
    pub session_bytes: Option<u64>,
    pub session_bytes_total: Option<u64>,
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

/// The answer to a join, a leave, a force-leave, an invitation or a heal.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterChange {
    /// `ok`, or `ignored` if there was nothing to do.
    pub result: String,
    /// The members after the change.
    #[serde(flatten)]
    pub status: Option<ClusterStatus>,
    /// The members of the former cluster, if none of them has confirmed the notice that this node left.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub untold_nodes: Vec<String>,
    /// Records of actions with `best_effort` that this node has dropped with its rules, as their receivers did not take them in 5 s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dropped_records: Option<u64>,
    /// Sentences about the other data that is lost, each with its number.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lost: Vec<String>,
}

impl ClusterChange {
    fn done(status: ClusterStatus, untold_nodes: Vec<String>) -> ClusterChange {
        ClusterChange { result: "ok".into(), status: Some(status), untold_nodes, ..ClusterChange::default() }
    }

    /// Sets `dropped_records`, after waiting for the buffers of the rules that were removed when the node changed cluster.
    async fn with_dropped_records(self, admin: &Admin) -> ClusterChange {
        admin.rules.apply().await;
        let count = admin.integration.engine.records_lost_with_cluster().await;
        ClusterChange { dropped_records: Some(count).filter(|count| *count > 0), ..self }
    }

    fn with_losses(self, losses: Losses) -> ClusterChange {
        let lost = if self.status.is_some() { losses.0 } else { Vec::new() };
        lost.iter().for_each(|loss| tracing::warn!(loss, "data is lost with a change of the members"));
        ClusterChange { lost, ..self }
    }

    fn ignored() -> ClusterChange {
        ClusterChange { result: "ignored".into(), ..ClusterChange::default() }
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
    /// Sessions that would be deleted, and their messages. Replicated ones come along.
    pub sessions: u64,
    #[serde(default)]
    pub messages: u64,
    /// Retained messages that would be deleted.
    pub retained: u64,
    /// Delayed messages that would be deleted before their publication.
    pub delayed: u64,
    /// Waiting records that only this node has. It would drop them unless their receivers take them in 5 s.
    #[serde(default)]
    pub records: u64,
    /// A sentence for each replicated buffer whose records would come along without their rule.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unsent: Vec<String>,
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
    fn full_name(&self, own_name: &str) -> Result<NodeName> {
        let name = full_node_name(&self.node, own_name);
        if self.node.is_empty() || name.len() > 255 {
            return Err(Refusal::bad_parameter("that is not a node name"));
        }
        NodeName::parse(&name).map_err(|_| membership_refusal(Cause::NodeDown, Some(&name)))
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

async fn status(admin: &Admin, request: Request) -> Result<Answer> {
    let problems = if request.query("problems") == Some("false") { None } else { Some(problems(admin).await) };
    let healthy = problems.as_ref().map(Vec::is_empty);
    Answer::data(&ClusterReport { status: admin.node.cluster_status().await, healthy, problems })
}

async fn join(admin: &Admin, request: Request) -> Result<Answer> {
    let (node, body) = (&admin.node, request.body::<TargetBody>()?);
    let target = body.full_name(node.name())?;
    let own = NodeName::parse(node.name()).ok();
    let warning =
        |others: &[String]| Vec::from_iter(own.as_ref().and_then(|it| discovery::loopback_warning(it, others)));
    if body.dry_run {
        let warnings = warning(&[target.to_string()]);
        return Ok(Answer::data(&plan_join(admin, target).await?)?.with_warnings(&warnings));
    }
    // A join that is going to fail moves no data.
    if node.has_peers() && matches!(plan_join(admin, target.clone()).await, Ok(JoinAnswer::Plan(_))) {
        departure::hand_over(admin).await;
    }
    // The records are counted after their last chance to be sent.
    let mut losses = Holdings { records: 0, ..Holdings::of_this_node(admin).await }.losses();
    // A former cluster keeps its retained messages and replicated records.
    if !is_member(node).await {
        losses = losses.and_retained(losses::count_retained(node, |_| true).await);
        losses.0.extend(departure::stranded_by_join(admin));
    }
    let change = change_membership(node, target, Command::Join).await?.with_losses(losses);
    management::rule_engine::rollout::admit_clients_after_join(admin).await;
    node.wait_for_replica().await;
    let status = node.cluster_status().await;
    let warnings = warning(&[status.running_nodes, status.stopped_nodes].concat());
    warnings.iter().for_each(|text| tracing::warn!("{text}"));
    Ok(Answer::data(&change.with_dropped_records(admin).await)?.with_warnings(&warnings))
}

async fn join_progress(admin: &Admin, _: Request) -> Result<Answer> {
    let replica = admin.node.stored_sessions().await.ok_or_else(Refusal::stopping)?.replica;
    let (session_bytes, session_bytes_total) =
        replica.map(|replica| (replica.snapshot_bytes, replica.snapshot_total_bytes)).unwrap_or_default();
    let retained = admin.node.retained().len() as u64;
    Answer::data(&JoinProgress { retained, session_bytes, session_bytes_total })
}

async fn plan_join(admin: &Admin, target: NodeName) -> Result<JoinAnswer> {
    let node = &admin.node;
    let plan = match node.change_membership(Command::JoinDryRun(target.clone())).await {
        Outcome::WouldJoin(plan) => plan,
        Outcome::Ignored => return Ok(JoinAnswer::Change(ClusterChange::ignored())),
        Outcome::Failed(cause) => return Err(target_refusal(cause, target.as_str(), node.name())),
        Outcome::Done => return Err(node_failure(Some(target.as_str()))),
    };
    let (backup, held) = (node.backup_dir().await, Holdings::of_this_node(admin).await);
    Ok(JoinAnswer::Plan(JoinPlan {
        node: target.to_string(),
        leaves: plan.leaves.iter().map(|name| name.to_string()).collect(),
        clients: held.clients,
        sessions: losses::count_here(node, |it| !it.is_replicated).await.ok_or_else(Refusal::stopping)?.sessions,
        messages: held.messages,
        retained: losses::count_retained(node, |_| true).await,
        delayed: held.delayed,
        records: held.records,
        unsent: if is_member(node).await { Vec::new() } else { departure::stranded_by_join(admin) },
        backup: backup.display().to_string(),
    }))
}

async fn leave(admin: &Admin, _: Request) -> Result<Answer> {
    let node = &admin.node;
    let former = node.cluster_id().await;
    let _hand_over = admin.integration.delivery.begin_hand_over();
    if is_member(node).await && !admin.integration.delivery.wait_until_handed_over().await {
        let text =
            "no other node has taken over the waiting records of the rules: see `flockmq buffers list`, and try again";
        return Err(Refusal::new(Code::Unknown, "busy", text));
    }
    // The node leaves only after all its sessions have moved.
    let losses = Holdings { delayed: Holdings::of_this_node(admin).await.delayed, ..Holdings::default() }.losses();
    match node.leave_cluster().await {
        None => {
            let text = "the other nodes have not taken over the sessions yet: see `flockmq durable status` and the log, and try again. \
                        If no other member runs, start one, or remove them with `force-leave`";
            Err(Refusal::new(Code::Unknown, "busy", text))
        }
        Some(Outcome::Failed(cause)) => Err(membership_refusal(cause, None)),
        _ => Answer::data(
            &wait_for_membership_change(node, former).await.with_losses(losses).with_dropped_records(admin).await,
        ),
    }
}

async fn force_leave(admin: &Admin, request: Request) -> Result<Answer> {
    let target = request.body::<TargetBody>()?.full_name(admin.node.name())?;
    let losses = departure::before_removal(admin, target.as_str()).await;
    Answer::data(&change_membership(&admin.node, target, Command::ForceLeave).await?.with_losses(losses))
}

async fn holdings(admin: &Admin, request: Request) -> Result<Answer> {
    Answer::data(&Holdings::of(admin, request.scope_of_node(request.query("node"))).await?)
}

async fn is_member(node: &Node) -> bool {
    node.has_peers() || !node.cluster_status().await.stopped_nodes.is_empty()
}

async fn invite(admin: &Admin, request: Request) -> Result<Answer> {
    let (node, body) = (&admin.node, request.body::<TargetBody>()?);
    let name = body.full_name(node.name()).map_err(|_| Refusal::bad_parameter("that is not a node name"))?;
    match node.change_membership(Command::Invite(name)).await {
        Outcome::Done if node.settings().node.cookie.is_some() => {
            Err(Refusal::bad_parameter("this cluster has a node.cookie, and admits each node that has the same"))
        }
        Outcome::Done => Answer::data(&ClusterChange::done(node.cluster_status().await, Vec::new())),
        Outcome::Ignored => Answer::data(&ClusterChange::ignored()),
        _ => Err(node_failure(None)),
    }
}

async fn heal(admin: &Admin, _: Request) -> Result<Answer> {
    let node = &admin.node;
    match node.change_membership(Command::Heal).await {
        Outcome::Failed(cause) => Err(membership_refusal(cause, None)),
        _ => Answer::data(&ClusterChange::done(node.cluster_status().await, Vec::new())),
    }
}

async fn discovery(admin: &Admin, _: Request) -> Result<Answer> {
    discovery_state(admin, admin.discovery.last_answer()).await
}

#[derive(Deserialize, JsonSchema)]
struct SwitchBody {
    enabled: bool,
}

async fn switch_discovery(admin: &Admin, request: Request) -> Result<Answer> {
    let SwitchBody { enabled } = request.body()?;
    // Reads the last discovery result before switching, because a round that this request starts has no result yet.
    let answer = admin.discovery.last_answer();
    let command = if enabled { Command::DiscoveryOn } else { Command::DiscoveryOff };
    if let Outcome::Failed(cause) = admin.node.change_membership(command).await {
        return Err(membership_refusal(cause, None));
    }
    admin.discovery.start_round();
    discovery_state(admin, answer).await
}

async fn discovery_state(admin: &Admin, answer: Option<DiscoveryAnswer>) -> Result<Answer> {
    let switch = admin.node.discovery_mode().await;
    let (is_on, strategy) = (switch == cluster::DiscoveryMode::On, discovery_strategy(&admin.node));
    Answer::data(&Discovery { enabled: is_on && strategy != "manual", strategy, answer: answer.filter(|_| is_on) })
}

async fn doctor(admin: &Admin, request: Request) -> Result<Answer> {
    let target = request.filled_query("node");
    let target = target.map(|word| full_node_name(word, admin.node.name()));
    Answer::data(&examine(admin, target).await)
}

async fn change_membership(node: &Node, target: NodeName, command: fn(NodeName) -> Command) -> Result<ClusterChange> {
    let former = node.cluster_id().await;
    match node.change_membership(command(target.clone())).await {
        Outcome::Done => Ok(wait_for_membership_change(node, former).await),
        Outcome::Ignored => Ok(ClusterChange::ignored()),
        // As in 4.4 this error does not name the node.
        Outcome::Failed(Cause::NodeNotInCluster) => Err(membership_refusal(Cause::NodeNotInCluster, None)),
        Outcome::Failed(cause) => Err(target_refusal(cause, target.as_str(), node.name())),
        Outcome::WouldJoin(_) => Err(node_failure(Some(target.as_str()))),
    }
}

/// Waits until this node has links to all members, and until the members of its `former` cluster know that it left.
async fn wait_for_membership_change(node: &Node, former: ClusterId) -> ClusterChange {
    let deadline = tokio::time::Instant::now() + SETTLE_TIMEOUT;
    loop {
        let status = node.cluster_status().await;
        let notices = node.pending_leave_notices(former).await;
        let untold_nodes: Vec<_> = notices.iter().map(NodeName::to_string).collect();
        let is_settled = status.stopped_nodes.is_empty() && untold_nodes.is_empty();
        if is_settled || tokio::time::Instant::now() >= deadline {
            return ClusterChange::done(status, untold_nodes);
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Like [`membership_refusal`], with the command that this node needs if the target has not invited it.
fn target_refusal(cause: Cause, target: &str, own: &str) -> Refusal {
    let mut refusal = membership_refusal(cause, Some(target));
    if cause == Cause::NotInvited {
        refusal.message = format!("{}: {}", refusal.message, node::doctor::invitation_advice(own, target));
    }
    refusal
}

/// Turns a failed membership change into an API error. `other` is the node that `cause` is about; `None` is this node.
fn membership_refusal(cause: Cause, other: Option<&str>) -> Refusal {
    let node = other.unwrap_or("this node");
    let (mut code, mut error) = (Code::Unknown, cause.name());
    let message = match cause {
        Cause::BadCookie => format!("{node} has another cookie (node.cookie)"),
        Cause::NotInvited | Cause::PeerNotInvited => format!("{node} lets a new node in only by invitation"),
        Cause::RestoredCopy => format!(
            "{node} and this node have the same data, as one of them is restored from a backup. Only an empty node can join"
        ),
        Cause::AlreadyInCluster => format!("{node} is already in the cluster"),
        Cause::NameMismatch => {
            format!("{node} is the name of another running node, or another node answers there")
        }
        Cause::IncompatibleVersion => format!(
            "{node} runs a version that this one cannot talk to, such as 0.5. {}",
            node::control::UPGRADE_ADVICE
        ),
        Cause::BadCertificate => format!("TLS with {node} failed: its certificate or ours was refused"),
        Cause::JoinInProgress => format!("{node} is joining another node; try again when it has ended"),
        Cause::NodeNotInCluster => format!("{node} is not in a cluster with others"),
        Cause::NoCapacity => return node_failure(other),
        Cause::NodeDown | Cause::NotAPeer | Cause::TimedOut | Cause::Myself | Cause::Closed | Cause::NotSupported => {
            (code, error) = (Code::RpcFailed, Cause::NodeDown.name());
            format!("{node} cannot be reached, or does not run")
        }
    };
    Refusal { node: other.map(str::to_owned), ..Refusal::new(code, error, message) }
}

/// Returns the API error for an internal failure of a node, for instance of its disk.
fn node_failure(other: Option<&str>) -> Refusal {
    let message = format!("{} could not do it", other.unwrap_or("this node"));
    Refusal { node: other.map(str::to_owned), ..Refusal::failed(message) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_name_without_a_host_gets_the_host_of_this_node() {
        for (word, name) in
            [("emqx1", "emqx1@10.0.0.5"), ("a@b.c", "a@b.c"), ("a@", "a@@10.0.0.5"), ("@h", "@h@10.0.0.5")]
        {
            assert_eq!(full_node_name(word, "emqx2@10.0.0.5"), name);
        }
    }

    #[test]
    fn a_refusal_names_its_cause_and_the_other_node() {
        for (cause, other, word, message) in [
            (Cause::BadCookie, Some("a@h"), "bad_cookie", "a@h has another cookie (node.cookie)"),
            (Cause::TimedOut, Some("a@h"), "node_down", "a@h cannot be reached, or does not run"),
            (Cause::NodeNotInCluster, None, "node_not_in_cluster", "this node is not in a cluster with others"),
        ] {
            let refused = membership_refusal(cause, other);
            assert_eq!((&*refused.error, refused.node.as_deref(), &*refused.message), (word, other, message));
        }
    }
}
