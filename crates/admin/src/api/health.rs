//! Readiness of this node and the problems of the cluster, both from the list in `problems.rs` (decisions/cluster.md#one-list-of-problems).

use std::time::{Duration, Instant};

use axum::http::StatusCode;
use management::Admin;
use node::AlarmKind;
use node::alarms::problems::{ProblemKind, ROWS, problem_kind_of};
use node::status::Impact;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::alarms::{AlarmFilter, AlarmJson, ListAlarms};
use super::nodes::{ReadBroker, unavailable_reason};
use crate::rest::schema::Text;
use crate::rest::{Answer, Endpoint, Request, Result, Scope, endpoint_table, query};

/// The problem name for a member that is down or does not answer.
pub(super) const NO_ANSWER: &str = "no_answer";
const GROUP_NO_QUORUM: &str = AlarmKind::SessionsGroupNoQuorum.name();
/// Time limit for the query for the alarms of other members.
pub(super) const ALARMS_LIMIT: Duration = Duration::from_secs(1);
/// Time limit for the queries of `/ready` to other members. Load balancers often give up after a second.
const COMPARISON_LIMIT: Duration = Duration::from_millis(400);
/// Time for which `/ready` caches its comparison with other members, so that it causes little traffic between the nodes.
const COMPARISON_AGE_MAX: Duration = Duration::from_millis(500);

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/ready" ready, "Tells a load balancer whether the node should get new clients: 200 or 503, and its problems as text. With `?ignore=cluster` a node that only waits for other members is ready." -> Text where ["ignore", "listener"];
};

/// An active alarm that affects clients or data, or a member whose state is unknown.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    pub node: String,
    /// The name of the alarm; `no_answer` for a member that is down or silent.
    pub name: String,
    pub impact: Impact,
    pub message: String,
}

/// Answers the readiness check of a load balancer. Takes up to half a second.
async fn ready(admin: &Admin, request: Request) -> Result<Answer> {
    let node = &admin.node;
    let unready = |why: &str| Ok(Answer::Text(StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {why}\n")));
    let is_open = |id: &str| node.listeners().all_with_status().any(|(it, is_open)| is_open && *it.id == id);
    if !request.query("listener").is_none_or(is_open) {
        return unready("no listener of that name is open");
    }
    let rows = node.problems();
    let has_lost_groups = rows.iter().any(|row| row.alarm == GROUP_NO_QUORUM);
    let groups = if has_lost_groups { groups_without_quorum(admin).await.unwrap_or_default() } else { String::new() };
    let describe = |row: &&ProblemKind| {
        format!("{}{} ({})", row.summary, if row.alarm == GROUP_NO_QUORUM { &groups } else { "" }, row.alarm)
    };
    let text = rows.iter().map(describe).collect::<Vec<_>>().join("; ");
    if let Some(reason) = unavailable_reason(node) {
        let is_donor = admin.donor.progress().is_some();
        return unready(&if is_donor && !rows.is_empty() { format!("{reason}; {text}") } else { reason.into() });
    }
    match rows.first().map(|row| row.impact) {
        None => Ok(Answer::Text(StatusCode::OK, "ready\n".into())),
        Some(Impact::Unavailable) if request.query("ignore") != Some("cluster") => unready(&text),
        // Reports "not ready" only if another member is healthier. If all nodes are full, subscribers must still be able to
        // connect, because only they can empty the queues.
        Some(Impact::RefusesClients | Impact::RefusesMessages) if is_other_member_healthier(admin).await => {
            unready(&text)
        }
        Some(_) => Ok(Answer::Text(StatusCode::OK, format!("ready, with problems: {text}\n"))),
    }
}

/// The numbers of the session groups in this node's alarm, as the end of its summary.
async fn groups_without_quorum(admin: &Admin) -> Option<String> {
    let own = query::ask_one(admin, Scope::ThisNode, ListAlarms(AlarmFilter::Active));
    let alarms = tokio::time::timeout(COMPARISON_LIMIT, own).await.ok()?.ok()?;
    let groups = alarms.iter().find(|alarm| alarm.name == GROUP_NO_QUORUM)?.details["groups"].as_array()?;
    Some(format!(": {}", groups.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")))
}

/// The problems of all members, the most urgent first. Takes up to a second.
pub(super) async fn problems(admin: &Admin) -> Vec<Problem> {
    let unknown = |node: String, why: &str| Problem {
        message: format!("{node} {why}, so the state of its clients and data is unknown"),
        node,
        name: NO_ANSWER.into(),
        impact: Impact::AtRisk,
    };
    let stopped = admin.node.cluster_status().await.stopped_nodes;
    let mut all: Vec<Problem> = stopped.into_iter().map(|node| unknown(node, "is down or out of reach")).collect();
    for (node, alarms) in active_alarms(admin, ALARMS_LIMIT).await {
        let Some(alarms) = alarms else {
            all.push(unknown(node, "does not answer"));
            continue;
        };
        all.extend(alarms.into_iter().filter_map(|AlarmJson { name, message, .. }| {
            Some(Problem { node: node.clone(), impact: problem_kind_of(&name)?.impact, name, message })
        }));
    }
    let rank = |problem: &Problem| ROWS.iter().position(|row| Some(row) == problem_kind_of(&problem.name));
    all.sort_by_cached_key(|problem| rank(problem).unwrap_or(ROWS.len()));
    all
}

/// The active alarms of each running member; `None` if it has not answered in time.
pub(super) async fn active_alarms(admin: &Admin, limit: Duration) -> Vec<(String, Option<Vec<AlarmJson>>)> {
    let answers = query::query_scope_outcomes(admin, Scope::Cluster, limit, ListAlarms(AlarmFilter::Active)).await;
    answers.unwrap_or_default().into_iter().map(|(node, alarms)| (node, alarms.ok())).collect()
}

/// True if another member is open to clients, and would serve them better. Simultaneous callers share one round of queries.
async fn is_other_member_healthier(admin: &Admin) -> bool {
    let mut last = admin.is_other_better.lock().await;
    if let Some((_, is_better)) = last.filter(|(at, _)| at.elapsed() < COMPARISON_AGE_MAX) {
        return is_better;
    }
    let found = tokio::time::timeout(COMPARISON_LIMIT + COMPARISON_LIMIT / 4, compare_with_members(admin)).await;
    last.insert((Instant::now(), found == Ok(Some(true)))).1
}

/// Returns whether another member would serve clients better than this node. Members that answer too late are ignored.
async fn compare_with_members(admin: &Admin) -> Option<bool> {
    let admissions = query::query_scope_outcomes(admin, Scope::Cluster, COMPARISON_LIMIT, ReadBroker);
    let (admissions, alarms) = tokio::join!(admissions, active_alarms(admin, COMPARISON_LIMIT));
    let open = admissions.ok()?.into_iter().filter(|(node, admission)| {
        *node != admin.node.name()
            && admission.as_ref().is_ok_and(|it| it.broker.node_status == "Running" && !it.is_closed)
    });
    let alarms_of = |node: &str| alarms.iter().find(|(name, _)| name == node)?.1.as_deref();
    let own = alarms_of(admin.node.name())?;
    let is_better =
        |other| worst_impact_of_own_alarms(own, other) > worst_impact_of_own_alarms(other, own).max(Impact::Loss);
    Some(open.filter_map(|(node, _)| alarms_of(&node)).any(is_better))
}

/// Returns the worst impact among the `alarms` that `other` does not have. Shared alarms make neither node better.
fn worst_impact_of_own_alarms(alarms: &[AlarmJson], other: &[AlarmJson]) -> Impact {
    let own = alarms.iter().filter(|alarm| other.iter().all(|it| it.name != alarm.name));
    own.filter_map(|alarm| problem_kind_of(&alarm.name)).map(|row| row.impact).max().unwrap_or(Impact::AtRisk)
}
