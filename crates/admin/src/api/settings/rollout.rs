//! Takes a change of settings through the cluster: all running nodes check it, and only then it is written (ADR 0047).

use std::collections::BTreeSet;
use std::time::Duration;

use auth::DefinitionKind;
use config::cluster_values::removed_object;
use node::Phase;
use platform::Clock;
use serde::{Deserialize, Serialize};
use serde_json::json;
use sha2::{Digest, Sha256};
use tokio::time::{Instant, sleep, timeout};

use crate::access::records;
use crate::api::nodes::ReadBroker;
use crate::plugins::handle::{Mode, SettingsJob};
use crate::rest::query::{self, Query, Responder, TIMEOUT};
use crate::rest::{Scope, query_table};
use crate::settings::edits::EditRequest;
use crate::settings::history::{Author, Edits, History, Record};
use crate::settings::report::{Fault, Faults, Outcome, Report, combine};
use crate::state::Admin;

/// Time limit of one node for one step.
const STEP_LIMIT: Duration = Duration::from_secs(15);
/// Time limit of a change, with its wait for earlier ones.
const CHANGE_LIMIT: Duration = Duration::from_secs(100);
/// Pause between two looks at records that are in flight.
const POLL: Duration = Duration::from_millis(10);

query_table! {
    /// `None` while the node stops.
    "SettingsDigest" ReadDigest -> Option<[u8; 32]> = |admin| (admin.node.phase() != Phase::Stopping).then(|| digest(admin));
    "SettingsJob" Perform(job: SettingsJob) -> Outcome = |admin| admin.plugins.settings(job).await;
    "ChangeSettings" Coordinate(order: Order, author: Author, mode: Mode) -> Outcome = |admin| coordinate(admin, order, author, mode).await;
}

pub const RESPONDERS: &[Responder] = QUERIES;

/// A change of the cluster's values.
#[derive(Clone, Serialize, Deserialize)]
pub enum Order {
    Edit(EditRequest),
    Undo(Option<String>),
}

/// Makes a change. The running node with the first name makes all of them, one at a time, so each check knows the changes before it.
pub async fn change(admin: &Admin, order: Order, account: String, mode: Mode) -> Outcome {
    let first = Members::survey(admin, Scope::Cluster).await.complete()?.running.into_iter().min();
    let first = first.ok_or_else(|| Fault::only("the node stops"))?;
    let query = Coordinate(order, Author { node: admin.node.name.clone(), account }, mode);
    let reply = ask(admin, std::slice::from_ref(&first), CHANGE_LIMIT, query)
        .await
        .pop()
        .and_then(|(_, reply)| reply);
    reply.ok_or_else(|| {
        vec![Fault::late(format!(
            "{first} does not answer. The history shows whether it has made the change"
        ))]
    })?
}

/// Has nodes read their files again, if the files of all of them are valid.
pub async fn reload(admin: &Admin, scope: Scope, mode: Mode) -> Outcome {
    let Members { running, away, .. } = Members::survey(admin, scope).await.complete()?;
    if running.is_empty() {
        return Err(Fault::only("the node stops"));
    }
    let has_two_steps = mode == Mode::Apply && running.len() > 1;
    if has_two_steps {
        perform(admin, &running, SettingsJob::Reload(Mode::DryRun)).await?;
    }
    let report = perform(admin, &running, SettingsJob::Reload(mode)).await.map_err(|mut faults| {
        faults.extend(has_two_steps.then(|| Fault::late("The other nodes have read their files".to_owned())));
        faults
    })?;
    Ok(Report { away, dry_run: mode == Mode::DryRun, ..report })
}

/// Returns when this node has applied the changes that the running members know, or after a few seconds.
pub async fn catch_up(admin: &Admin) {
    const FIRST_LINK_LIMIT: Duration = Duration::from_millis(300);
    const LIMIT: Duration = Duration::from_secs(3);
    let first_link = async {
        loop {
            let status = admin.node.status().await;
            if status.stopped_nodes.is_empty() || status.running_nodes.len() > 1 {
                break;
            }
            sleep(POLL).await;
        }
    };
    // The first node of a cluster starts without any other.
    let _ = timeout(FIRST_LINK_LIMIT, first_link).await;
    if timeout(LIMIT, Members::in_step(admin)).await.is_err() {
        tracing::warn!("clients are let in although other nodes may have newer settings");
    }
    apply_known(admin).await;
}

/// Applies the changes that this node has received.
pub async fn apply_known(admin: &Admin) {
    // An alarm reports a failure.
    let _ = admin.plugins.settings(SettingsJob::Confirm(Edits::new())).await;
}

async fn coordinate(admin: &Admin, order: Order, author: Author, mode: Mode) -> Outcome {
    let turn = timeout(2 * STEP_LIMIT, admin.settings_turn.lock()).await;
    let _turn = turn.map_err(|_| Fault::only("other changes are in progress: try again"))?;
    let Members { running, away, digests, .. } = Members::in_step(admin).await.complete()?;
    if digests.len() > 1 {
        return Err(Fault::only("the nodes still exchange earlier changes: try again"));
    }
    let history = History::of_node(&admin.node);
    let (undoes, edits) = match &order {
        Order::Edit(request) => (None, request.edits(&history.values(), &admin.node.settings())?),
        Order::Undo(id) => {
            history.undo(id.as_deref()).map(|(id, edits)| (Some(id), edits)).map_err(Fault::only)?
        }
    };
    let checked = perform(admin, &running, SettingsJob::Check(edits.clone())).await?;
    if let Order::Edit(request) = &order {
        check_removed(request, &edits, &checked)?;
    }
    let report = Report { away, dry_run: mode == Mode::DryRun, ..checked };
    if report.dry_run || edits.is_empty() {
        return Ok(report);
    }
    let record = history.next(Clock::epoch().0, author, undoes, edits);
    let report = commit(admin, record, report).await?;
    let obsolete: Vec<_> =
        history.obsolete().into_iter().map(|id| (DefinitionKind::Settings.key(id), None)).collect();
    // The next change repeats a removal that is lost.
    let _ = records::write(&admin.node, obsolete).await;
    Ok(report)
}

/// Refuses the removal of a listener or zone that no node has: its name is probably mistyped.
fn check_removed(request: &EditRequest, edits: &Edits, report: &Report) -> Result<(), Faults> {
    let is_known = |name: &str| {
        report.changes.iter().any(|change| config::cluster_values::object_of(&change.name) == Some(name))
    };
    let mut removed = edits.keys().filter_map(|key| removed_object(key));
    let unknown = removed.find(|object| {
        request.remove.iter().any(|name| removed_object(name).unwrap_or(name.as_str()) == *object)
            && !is_known(object)
    });
    unknown.map_or(Ok(()), |object| Err(Fault::only(format!("no running node has {object}"))))
}

/// Writes a change, and waits until the nodes use it. A port or a file may be gone since the check: then the change is taken back.
async fn commit(admin: &Admin, record: Record, mut report: Report) -> Outcome {
    let key = DefinitionKind::Settings.key(&record.id);
    let confirm = Perform(SettingsJob::Confirm(record.edits.clone()));
    let written = records::write(&admin.node, vec![(key.clone(), Some(json!(record)))]).await;
    report.warnings.extend(written.err().map(|refusal| refusal.message));
    let Members { running, digests, .. } = Members::in_step(admin).await;
    let replies = ask(admin, &running, STEP_LIMIT, confirm.clone()).await;
    let outcomes: Vec<_> = replies.into_iter().filter_map(|(node, reply)| Some((node, reply?))).collect();
    for node in report.nodes.iter().filter(|node| outcomes.iter().all(|(other, _)| other != *node)) {
        report
            .warnings
            .insert(format!("{node} has not confirmed the change, and applies it as soon as it can"));
    }
    report
        .warnings
        .extend((digests.len() > 1).then(|| "the change has not reached all nodes yet".to_owned()));
    let Err(mut faults) = combine(outcomes) else { return Ok(Report { id: Some(record.id), ..report }) };
    let removed = records::write(&admin.node, vec![(key, None)]).await;
    Members::in_step(admin).await;
    if perform(admin, &running, confirm.0).await.is_err() || removed.is_err() {
        faults
            .push(Fault::late("The change is taken back, but not all nodes have confirmed that".to_owned()));
    }
    Err(faults)
}

async fn perform(admin: &Admin, nodes: &[String], job: SettingsJob) -> Outcome {
    let may_have_changed = matches!(job, SettingsJob::Reload(Mode::Apply));
    let silent =
        || Err(vec![Fault { may_have_changed, ..Fault::from("the node does not answer".to_owned()) }]);
    let replies = ask(admin, nodes, STEP_LIMIT, Perform(job)).await;
    combine(replies.into_iter().map(|(node, reply)| (node, reply.unwrap_or_else(silent))).collect())
}

async fn ask<Q: Query>(
    admin: &Admin,
    nodes: &[String],
    limit: Duration,
    query: Q,
) -> Vec<(String, Option<Q::Reply>)> {
    let outcomes = query::try_each(admin, nodes.to_vec(), limit, query).await;
    outcomes.into_iter().map(|(node, outcome)| (node, outcome.and_then(Result::ok))).collect()
}

/// A record never changes, so the ids are enough.
fn digest(admin: &Admin) -> [u8; 32] {
    let records = admin.node.shared.access_control.lists().definitions(DefinitionKind::Settings);
    records.keys().fold(Sha256::new(), |hash, id| hash.chain_update(id.as_bytes())).finalize().into()
}

/// The members by their ability to take part in a change.
#[derive(Default)]
pub(super) struct Members {
    pub running: Vec<String>,
    /// The different digests of these nodes.
    digests: BTreeSet<[u8; 32]>,
    pub away: Vec<String>,
    pub older: Vec<String>,
    pub silent: Vec<String>,
}

impl Members {
    pub async fn survey(admin: &Admin, scope: Scope) -> Members {
        let (mut members, mut current) = (Members::default(), Vec::new());
        if scope == Scope::Cluster {
            members.away = admin.node.status().await.stopped_nodes;
        }
        let names = query::nodes_in(&admin.node, scope).await;
        // An older node never answers the queries of this file. They came with the same release as draining.
        for (name, reply) in ask(admin, &names, TIMEOUT, ReadBroker).await {
            match reply {
                Some(reply) if reply.can_drain => current.push(name),
                Some(_) => members.older.push(name),
                None => members.silent.push(name),
            }
        }
        for (name, reply) in ask(admin, &current, TIMEOUT, ReadDigest).await {
            members.digests.extend(reply.flatten());
            match reply {
                Some(Some(_)) => members.running.push(name),
                Some(None) => members.away.push(name),
                None => members.silent.push(name),
            }
        }
        members
    }

    /// Repeats the survey until all nodes have the same changes, or for some seconds.
    async fn in_step(admin: &Admin) -> Members {
        let end = Instant::now() + TIMEOUT;
        loop {
            let members = Members::survey(admin, Scope::Cluster).await;
            if members.digests.len() <= 1 || Instant::now() >= end {
                return members;
            }
            sleep(POLL).await;
        }
    }

    /// Fails if a node runs that cannot check a change.
    fn complete(self) -> Result<Members, Faults> {
        let older =
            "the node runs an older release, which cannot change settings while it runs: upgrade it first";
        let unable = [(&self.older, older), (&self.silent, "the node does not answer")];
        let fault = |(nodes, why): (&Vec<String>, &str)| Fault {
            nodes: nodes.clone(),
            ..Fault::from(why.to_owned())
        };
        let faults: Faults = unable.into_iter().filter(|(nodes, _)| !nodes.is_empty()).map(fault).collect();
        if faults.is_empty() { Ok(self) } else { Err(faults) }
    }
}
