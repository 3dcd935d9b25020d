//! Readiness of this node and the problems of the cluster, both from the table in `problems.rs` (ADR 0026).
//!
//! Other members are asked for their alarms, which nodes of every version answer.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use crate::api::Scope;
use crate::api::alarms::{AlarmJson, Which};
use crate::api::health::{Health, Impact, Problem, Readiness};
use serde::Deserialize;

use super::Operator;
use super::alarms::AlarmsQuestion;
use super::nodes::NodesQuestion;
use node::Phase;
use node::alarms::problems::{ROWS, row_of};

/// The name of the problem of a member whose alarms are unknown.
pub(super) const NO_ANSWER: &str = "no_answer";
/// Time limit for the alarms of other members.
const ALARMS_LIMIT: Duration = Duration::from_secs(1);
/// The same for `/ready`. Load balancers often give up after a second.
const COMPARISON_LIMIT: Duration = Duration::from_millis(400);
/// Time for which `/ready` uses a comparison again, so that its callers cause little traffic between the nodes.
const COMPARISON_AGE_MAX: Duration = Duration::from_millis(500);

/// The state of the other members at the last look.
#[derive(Clone, Copy)]
pub(super) struct Comparison {
    at: Instant,
    /// Another member is open to clients, and would serve them better.
    is_other_better: bool,
}

/// The part of the answer to [`NodesQuestion::Broker`] that tells whether a node lets clients in.
#[derive(Deserialize)]
struct Admission {
    node_status: String,
    /// Earlier versions do not send it.
    #[serde(default)]
    is_closed: bool,
}

impl Health for Operator {
    async fn readiness(&self, listener: Option<&str>) -> Readiness {
        if listener.is_some_and(|id| !self.listeners.each().any(|(it, is_open)| is_open && *it.id == id)) {
            return Readiness::Unready(vec!["no listener of that name is open".into()]);
        }
        if let Some(reason) = self.why_closed() {
            return Readiness::Unready(vec![reason.into()]);
        }
        let rows = self.problems.rows();
        let texts = rows.iter().map(|row| format!("{} ({})", row.summary, row.alarm)).collect();
        match rows.first().map(|row| row.impact) {
            Some(Impact::Unavailable) => Readiness::AwaitsCluster(texts),
            // If all members are full, the consumer that could empty them has to get in somewhere.
            Some(Impact::RefusesClients | Impact::RefusesMessages) if self.is_other_better().await => {
                Readiness::Unready(texts)
            }
            _ => Readiness::Ready(texts),
        }
    }

    async fn problems(&self) -> Vec<Problem> {
        let unknown = |node: String, why: &str| Problem {
            message: format!("{node} {why}, so the state of its clients and data is unknown"),
            node,
            name: NO_ANSWER.into(),
            impact: Impact::AtRisk,
        };
        let stopped = self.status().await.stopped_nodes;
        let mut all: Vec<Problem> =
            stopped.into_iter().map(|node| unknown(node, "is down or out of reach")).collect();
        for (node, alarms) in self.active_alarms(ALARMS_LIMIT).await {
            let Some(alarms) = alarms else {
                all.push(unknown(node, "does not answer"));
                continue;
            };
            all.extend(alarms.into_iter().filter_map(|AlarmJson { name, message, .. }| {
                Some(Problem { node: node.clone(), impact: row_of(&name)?.impact, name, message })
            }));
        }
        let rank = |problem: &Problem| ROWS.iter().position(|row| Some(row) == row_of(&problem.name));
        all.sort_by_cached_key(|problem| rank(problem).unwrap_or(ROWS.len()));
        all
    }
}

impl Operator {
    /// The reason why this node lets no client in, apart from its problems.
    pub(super) fn why_closed(&self) -> Option<&'static str> {
        match self.phase() {
            Phase::Starting => Some("the node starts, and its listeners are not open yet"),
            Phase::Stopping => Some("the node stops"),
            Phase::Running if self.is_closed.load(Ordering::Acquire) => {
                Some("the node has not finished joining its cluster")
            }
            Phase::Running if !self.listeners.each().any(|(_, is_open)| is_open) => {
                Some("all listeners are closed")
            }
            Phase::Running => None,
        }
    }

    /// The active alarms of each running member; `None` if it has not answered in time.
    async fn active_alarms(&self, limit: Duration) -> Vec<(String, Option<Vec<AlarmJson>>)> {
        let answers = self.ask_within(limit, Scope::Cluster, AlarmsQuestion::Alarms(Which::Active)).await;
        answers.unwrap_or_default().into_iter().map(|(node, alarms)| (node, alarms.ok())).collect()
    }

    /// See [`Comparison::is_other_better`]. Callers that come at the same time share one round of questions.
    async fn is_other_better(&self) -> bool {
        let mut last = self.comparison.lock().await;
        if let Some(last) = last.filter(|last| last.at.elapsed() < COMPARISON_AGE_MAX) {
            return last.is_other_better;
        }
        let found = tokio::time::timeout(COMPARISON_LIMIT + COMPARISON_LIMIT / 4, self.compare()).await;
        last.insert(Comparison { at: Instant::now(), is_other_better: found == Ok(Some(true)) })
            .is_other_better
    }

    /// A member that does not answer in time would not serve a client better.
    async fn compare(&self) -> Option<bool> {
        let admissions =
            self.ask_within::<Admission>(COMPARISON_LIMIT, Scope::Cluster, NodesQuestion::Broker);
        let (admissions, alarms) = tokio::join!(admissions, self.active_alarms(COMPARISON_LIMIT));
        let open = admissions.ok()?.into_iter().filter(|(node, admission)| {
            *node != self.name
                && admission.as_ref().is_ok_and(|it| it.node_status == "Running" && !it.is_closed)
        });
        let alarms_of = |node: &str| alarms.iter().find(|(name, _)| name == node)?.1.as_deref();
        let own = alarms_of(&self.name)?;
        let is_better = |other| worst_beyond(own, other) > worst_beyond(other, own).max(Impact::Loss);
        Some(open.filter_map(|(node, _)| alarms_of(&node)).any(is_better))
    }
}

/// The worst impact of the alarms that the other node lacks. A listener that is stopped everywhere must not hide a full disk.
fn worst_beyond(alarms: &[AlarmJson], other: &[AlarmJson]) -> Impact {
    let own = alarms.iter().filter(|alarm| other.iter().all(|it| it.name != alarm.name));
    own.filter_map(|alarm| row_of(&alarm.name)).map(|row| row.impact).max().unwrap_or(Impact::AtRisk)
}
