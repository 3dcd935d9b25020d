//! Rolls out a change of settings in the cluster: all running nodes check it, and only then it is written (decisions/management.md#settings-of-the-cluster).

use std::collections::BTreeSet;
use std::time::Duration;

use config::cluster_values::removed_object;
use node::LifecyclePhase;
use platform::Clock;
use serde::{Deserialize, Serialize};
use serde_json::json;
use sha2::{Digest, Sha256};
use tokio::time::{Instant, sleep, timeout};

use crate::access::records;
use crate::plugins::handle::{ApplyMode, SettingsJob};
use crate::query::{self, TIMEOUT, query_nodes};
use crate::settings::edits::EditRequest;
use crate::settings::history::{Author, ChangeRecord, Edits, History, SETTINGS_CHANGES};
use crate::settings::report::{Fault, Faults, Outcome, Report, combine_outcomes};
use crate::{Admin, Scope, query_table};

/// Time limit for one node to perform one step of a change of settings.
const STEP_LIMIT: Duration = Duration::from_secs(15);
/// Time limit for a whole change of settings, including the wait for earlier changes.
const CHANGE_LIMIT: Duration = Duration::from_secs(100);
/// Polling interval while waiting for changes of settings to reach all nodes.
const POLL: Duration = Duration::from_millis(10);

query_table! {
    /// `None` while the node stops.
    "SettingsDigest" ReadDigest -> Option<[u8; 32]> = |admin| (admin.node.phase() != LifecyclePhase::Stopping).then(|| settings_history_digest(admin));
    "SettingsJob" Perform(job: SettingsJob) -> Outcome = |admin| admin.plugins.run_settings_job(job).await;
    "ChangeSettings" Coordinate(order: ChangeRequest, author: Author, mode: ApplyMode) -> Outcome = |admin| coordinate_change(admin, order, author, mode).await;
}

/// A request to edit the cluster-wide settings, or to undo an earlier change.
#[derive(Clone, Serialize, Deserialize)]
pub enum ChangeRequest {
    Edit(EditRequest),
    Undo(Option<String>),
}

/// Sends a change to the running node with the lowest name. That node serializes all changes, so checks do not race.
pub async fn submit_change(admin: &Admin, order: ChangeRequest, account: String, mode: ApplyMode) -> Outcome {
    let first = Members::query_cluster(admin, Scope::Cluster).await.require_all_answers()?.running.into_iter().min();
    let first = first.ok_or_else(|| Fault::list_of_one("the node stops"))?;
    let query = Coordinate(order, Author { node: admin.node.name().to_owned(), account }, mode);
    query::ask_one_within(admin, Scope::Node(first.clone()), CHANGE_LIMIT, query).await.map_err(|_| {
        vec![Fault::maybe_applied(format!("{first} does not answer. The history shows whether it has made the change"))]
    })?
}

/// Makes the nodes reload their configuration files, but only if the files of all of them are valid.
pub async fn reload(admin: &Admin, scope: Scope, mode: ApplyMode) -> Outcome {
    let Members { running, away, .. } = Members::query_cluster(admin, scope).await.require_all_answers()?;
    if running.is_empty() {
        return Err(Fault::list_of_one("the node stops"));
    }
    let has_two_steps = mode == ApplyMode::Apply && running.len() > 1;
    if has_two_steps {
        run_job_on_nodes(admin, &running, SettingsJob::Reload(ApplyMode::DryRun)).await?;
    }
    let report = run_job_on_nodes(admin, &running, SettingsJob::Reload(mode)).await.map_err(|mut faults| {
        faults.extend(has_two_steps.then(|| Fault::maybe_applied("The other nodes have read their files".to_owned())));
        faults
    })?;
    Ok(Report { away, dry_run: mode == ApplyMode::DryRun, ..report })
}

/// Waits until this node has applied the changes of settings that the running members know, but at most a few seconds.
pub async fn catch_up_with_settings(admin: &Admin) {
    const FIRST_LINK_LIMIT: Duration = Duration::from_millis(300);
    const LIMIT: Duration = Duration::from_secs(3);
    let first_link = async {
        loop {
            let status = admin.node.cluster_status().await;
            if status.stopped_nodes.is_empty() || status.running_nodes.len() > 1 {
                break;
            }
            sleep(POLL).await;
        }
    };
    // The timeout is ignored, because the first node of a cluster has no other node to connect to.
    let _ = timeout(FIRST_LINK_LIMIT, first_link).await;
    if timeout(LIMIT, Members::query_until_in_sync(admin)).await.is_err() {
        tracing::warn!("clients are let in although other nodes may have newer settings");
    }
    apply_received_changes(admin).await;
}

/// Applies the changes of settings that this node has received.
pub async fn apply_received_changes(admin: &Admin) {
    // The error is ignored here, because an alarm reports it.
    let _ = admin.plugins.run_settings_job(SettingsJob::Confirm(Edits::new())).await;
}

async fn coordinate_change(admin: &Admin, order: ChangeRequest, author: Author, mode: ApplyMode) -> Outcome {
    let turn = timeout(2 * STEP_LIMIT, admin.settings_turn.lock()).await;
    let _turn = turn.map_err(|_| Fault::list_of_one("other changes are in progress: try again"))?;
    let Members { running, away, digests, .. } = Members::query_until_in_sync(admin).await.require_all_answers()?;
    if digests.len() > 1 {
        return Err(Fault::list_of_one("the nodes still exchange earlier changes: try again"));
    }
    let history = History::of_node(&admin.node);
    let (undoes, edits) = match &order {
        ChangeRequest::Edit(request) => (None, request.to_edits(&history.values(), &admin.node.settings())?),
        ChangeRequest::Undo(id) => {
            history.plan_undo(id.as_deref()).map(|(id, edits)| (Some(id), edits)).map_err(Fault::list_of_one)?
        }
    };
    let checked = run_job_on_nodes(admin, &running, SettingsJob::Check(edits.clone())).await?;
    if let ChangeRequest::Edit(request) = &order {
        check_removed_names_exist(request, &edits, &checked)?;
    }
    let expiring = checked.expiring.filter(|_| mode == ApplyMode::DryRun);
    let report = Report { away, dry_run: mode == ApplyMode::DryRun, expiring, ..checked };
    if report.dry_run || edits.is_empty() {
        return Ok(report);
    }
    let record = history.new_record(Clock::epoch().0, author, undoes, edits);
    let report = commit(admin, record, report).await?;
    let obsolete: Vec<_> = history.obsolete_ids().into_iter().map(|id| (SETTINGS_CHANGES.key(id), None)).collect();
    // If deleting the obsolete records fails, the next change repeats it.
    let _ = records::write(&admin.node, obsolete).await;
    Ok(report)
}

/// Refuses the removal of a listener or zone that no node has: its name is probably mistyped.
fn check_removed_names_exist(request: &EditRequest, edits: &Edits, report: &Report) -> Result<(), Faults> {
    let is_known = |name: &str| {
        report.changes.iter().any(|change| config::cluster_values::object_prefix(&change.name) == Some(name))
    };
    let mut removed = edits.keys().filter_map(|key| removed_object(key));
    let unknown = removed.find(|object| {
        request.remove.iter().any(|name| removed_object(name).unwrap_or(name.as_str()) == *object) && !is_known(object)
    });
    unknown.map_or(Ok(()), |object| Err(Fault::list_of_one(format!("no running node has {object}"))))
}

/// Writes a change, and waits until the nodes use it. Rolls it back if a port or file has become unavailable since the
/// check.
async fn commit(admin: &Admin, record: ChangeRecord, mut report: Report) -> Outcome {
    let key = SETTINGS_CHANGES.key(&record.id);
    let confirm = Perform(SettingsJob::Confirm(record.edits.clone()));
    let written = records::write(&admin.node, vec![(key.clone(), Some(json!(record)))]).await;
    report.warnings.extend(written.err().map(|refusal| refusal.message));
    let Members { running, digests, .. } = Members::query_until_in_sync(admin).await;
    let replies = query_nodes(admin, &running, STEP_LIMIT, confirm.clone()).await;
    let outcomes: Vec<_> = replies.into_iter().filter_map(|(node, reply)| Some((node, reply?))).collect();
    for node in report.nodes.iter().filter(|node| outcomes.iter().all(|(other, _)| other != *node)) {
        report.warnings.insert(format!("{node} has not confirmed the change, and applies it as soon as it can"));
    }
    report.warnings.extend((digests.len() > 1).then(|| "the change has not reached all nodes yet".to_owned()));
    let Err(mut faults) = combine_outcomes(outcomes) else {
        return Ok(Report { id: Some(record.id), ..report });
    };
    let removed = records::write(&admin.node, vec![(key, None)]).await;
    Members::query_until_in_sync(admin).await;
    if run_job_on_nodes(admin, &running, confirm.0).await.is_err() || removed.is_err() {
        faults.push(Fault::maybe_applied("The change is taken back, but not all nodes have confirmed that".to_owned()));
    }
    Err(faults)
}

async fn run_job_on_nodes(admin: &Admin, nodes: &[String], job: SettingsJob) -> Outcome {
    let may_have_changed = matches!(job, SettingsJob::Reload(ApplyMode::Apply));
    let silent = || Err(vec![Fault { may_have_changed, ..Fault::from("the node does not answer".to_owned()) }]);
    let replies = query_nodes(admin, nodes, STEP_LIMIT, Perform(job)).await;
    combine_outcomes(replies.into_iter().map(|(node, reply)| (node, reply.unwrap_or_else(silent))).collect())
}

/// Returns a digest of this node's settings history. A record never changes, so only the ids are hashed.
fn settings_history_digest(admin: &Admin) -> [u8; 32] {
    let records = admin.node.records(SETTINGS_CHANGES).all();
    records.keys().fold(Sha256::new(), |hash, id| hash.chain_update(id.as_bytes())).finalize().into()
}

/// The cluster members, grouped by whether they can take part in a change of settings.
#[derive(Default)]
pub struct Members {
    pub running: Vec<String>,
    /// The distinct digests of the settings histories of the running nodes.
    digests: BTreeSet<[u8; 32]>,
    pub away: Vec<String>,
    pub silent: Vec<String>,
}

impl Members {
    pub async fn query_cluster(admin: &Admin, scope: Scope) -> Members {
        let mut members = Members::default();
        if scope == Scope::Cluster {
            members.away = admin.node.cluster_status().await.stopped_nodes;
        }
        let names = query::nodes_in(&admin.node, scope).await;
        for (name, reply) in query_nodes(admin, &names, TIMEOUT, ReadDigest).await {
            members.digests.extend(reply.flatten());
            match reply {
                Some(Some(_)) => members.running.push(name),
                Some(None) => members.away.push(name),
                None => members.silent.push(name),
            }
        }
        members
    }

    /// Queries the members until all have the same settings history, but at most for a few seconds.
    async fn query_until_in_sync(admin: &Admin) -> Members {
        let end = Instant::now() + TIMEOUT;
        loop {
            let members = Members::query_cluster(admin, Scope::Cluster).await;
            if members.digests.len() <= 1 || Instant::now() >= end {
                return members;
            }
            sleep(POLL).await;
        }
    }

    /// Fails if a running node does not answer, and so cannot check a change.
    fn require_all_answers(self) -> Result<Members, Faults> {
        if self.silent.is_empty() {
            return Ok(self);
        }
        Err(vec![Fault { nodes: self.silent, ..Fault::from("the node does not answer".to_owned()) }])
    }
}
