//! Completes the deletion of tenants. The state `deleting` is its only memory, so it goes on after any crash (decisions/tenants.md#deleting-a-tenant).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use auth::{Tenant, TenantState};
use node::{LifecyclePhase, Node};
use platform::Clock;
use platform::log::NOTICE;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::changes::TURN;
use crate::access::records;
use crate::query::{self, Query};
use crate::tenants::sweep::{Found, Sweep, SweepMode, TenantData};
use crate::tenants::{TENANTS, TENANTS_MAX, TOMBSTONES, Tombstone, find, references};
use crate::{Admin, Losses, Refusal, Result, Scope, losses, query_table, silent};

/// Maximum number of tenants in one round.
const BATCH: usize = 1_000;
/// Pause between two rounds. The wills of ended sessions arrive meanwhile.
const PAUSE: Duration = Duration::from_millis(250);
/// The pause grows up to this one while no deletion completes.
const PAUSE_MAX: Duration = Duration::from_secs(10);
const SWEEP_LIMIT: Duration = Duration::from_secs(60);

query_table! {
    /// Returns those of the tenants that are being deleted.
    "DeletingTenants1" SelectDeleting(names: Vec<String>) -> Vec<String> = |admin| only_deleting(&admin.node, names);
    "TenantReferences1" FindReferences(name: String) -> Vec<String> = |admin| references::find(&admin.node, &name);
    /// Returns those of the tenants that the settings name.
    "NamedTenants1" SelectNamed(names: Vec<String>) -> Vec<String> = |admin| references::named_by_settings(&admin.node, names);
    "TenantData1" CountData(name: String) -> Option<TenantData> = |admin| {
        losses::catch_up(&admin.node).await?;
        Some(Sweep::all(&admin.node, vec![name], SweepMode::Count).await?.into_values().next().unwrap_or_default())
    };
    "SweepTenants1" RemoveData(names: Vec<String>) -> Option<Found> = |admin| remove_local_data(&admin.node, names).await;
}
/// Counts the data of a tenant on all running nodes, and returns it with the losses by its deletion.
pub async fn count(admin: &Admin, name: &str) -> Result<(TenantData, Losses)> {
    losses::require_quorum(&admin.node).await?;
    let (mut all, mut uncounted) = (None::<TenantData>, losses::absent_holders(&admin.node).await);
    for (node, outcome) in
        query::query_scope_outcomes(admin, Scope::Cluster, SWEEP_LIMIT, CountData(name.to_owned())).await?
    {
        match (outcome.ok().flatten(), &mut all) {
            (None, _) => uncounted.push(node),
            (Some(data), Some(all)) => all.add_node(&data),
            (first, None) => all = first,
        }
    }
    silent::record_missing_nodes(uncounted.iter().cloned());
    let data = all.ok_or_else(Refusal::stopping)?;
    let counts = [
        (data.queued_messages, "waiting"),
        (data.retained_messages, "retained"),
        (data.delayed_messages, "delayed"),
        (data.stored_messages, "stored"),
    ];
    let add = |losses: Losses, (count, kind)| losses.count(count, &format!("{kind} message(s) of the tenant {name}"));
    Ok((data, counts.into_iter().fold(Losses::default(), add).uncounted(uncounted)))
}

/// Runs until the future is dropped.
pub async fn run(admin: Arc<Admin>) {
    let changed = admin.node.watch_records(&[TENANTS]);
    let (mut pause, mut were_empty) = (PAUSE, Vec::new());
    loop {
        let names = next_batch(&admin.node);
        if names.is_empty() {
            (pause, were_empty) = (PAUSE, Vec::new());
            changed.notified().await;
        } else {
            let (empty, nodes) = run_round(&admin, names).await.unwrap_or_default();
            pause = if empty.is_empty() { PAUSE_MAX.min(pause * 3 / 2) } else { PAUSE };
            // A session or will that moves between nodes can escape one round.
            let (done, once) = empty.into_iter().partition(|name| were_empty.contains(name));
            were_empty = once;
            finish(&admin, done, nodes).await;
            timeout(pause - PAUSE, changed.notified()).await.unwrap_or(());
        }
        sleep(PAUSE).await;
    }
}

fn next_batch(node: &Node) -> Vec<String> {
    let lists = node.access_control().lists();
    let deleting = lists.tenants().filter(|(_, tenant)| tenant.state == TenantState::Deleting);
    deleting.take(BATCH).map(|(name, _)| name.to_string()).collect()
}

fn only_deleting(node: &Node, mut names: Vec<String>) -> Vec<String> {
    names.retain(|name| find(node, name).is_some_and(|tenant| tenant.state == TenantState::Deleting));
    names
}

/// Lets the running members remove data, if this node is the first of them. If all members have answered, returns the tenants
/// without data, and the members.
async fn run_round(admin: &Admin, mut names: Vec<String>) -> Option<(Vec<String>, Vec<String>)> {
    let status = admin.node.cluster_status().await;
    let nodes = status.running_nodes;
    // A node that was away may still see a deletion although the name has a new tenant. So it never acts on its own view.
    if nodes.iter().min()? != admin.node.name() || nodes.len() < status.stopped_nodes.len() {
        return None;
    }
    for agreed in ask_each(admin, &nodes, query::TIMEOUT, SelectDeleting(names.clone())).await? {
        names.retain(|name| agreed.contains(name));
    }
    let found = remove_data(admin, &nodes, &names).await?;
    names.retain(|name| !found.contains_key(name));
    status.stopped_nodes.is_empty().then_some((names, nodes))
}

async fn remove_data(admin: &Admin, nodes: &[String], names: &[String]) -> Option<Found> {
    // This node goes first, so that the others need not remove the replicated data too.
    let mut found = remove_local_data(&admin.node, names.to_vec()).await?;
    let others = Vec::from_iter(nodes.iter().filter(|name| *name != admin.node.name()).cloned());
    for more in ask_each(admin, &others, SWEEP_LIMIT, RemoveData(names.to_vec())).await? {
        found.extend(more?);
    }
    Some(found)
}

/// Returns `None` unless each node replies.
async fn ask_each<Q: Query>(admin: &Admin, nodes: &[String], limit: Duration, query: Q) -> Option<Vec<Q::Reply>> {
    query::query_nodes(admin, nodes, limit, query).await.into_iter().map(|(_, reply)| reply).collect()
}

async fn remove_local_data(node: &Arc<Node>, names: Vec<String>) -> Option<Found> {
    // One sweep at a time: the query for a long one is repeated.
    static SWEEPING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let _turn = timeout(query::TIMEOUT, SWEEPING.lock()).await.ok()?;
    let is_in_use = names.iter().any(|name| find(node, name).is_some_and(|it| it.state != TenantState::Deleting));
    // A node that starts does not list all its sessions yet.
    if is_in_use || node.phase() != LifecyclePhase::Running {
        return None;
    }
    Sweep::all(node, names, SweepMode::Remove).await
}

/// Replaces the records of tenants with tombstones, and removes the oldest tombstones beyond the limit.
async fn finish(admin: &Admin, names: Vec<String>, nodes: Vec<String>) {
    if names.is_empty() {
        return;
    }
    let named = query::ask_nodes(admin, nodes.clone(), query::TIMEOUT, SelectNamed(names.clone())).await;
    let (node, _turn, at) = (&admin.node, TURN.lock().await, Clock::epoch().0);
    let mut old = Vec::from_iter(tombstones(node).into_iter().map(|(name, tombstone)| (tombstone.at, name)));
    old.sort_unstable();
    let mut writes = Vec::from_iter(old.iter().rev().skip(TENANTS_MAX).map(|(_, name)| (TOMBSTONES.key(name), None)));
    for tenant in only_deleting(node, names) {
        tracing::warn!(target: NOTICE, tenant, "a tenant is deleted with its data");
        let naming_nodes =
            named.iter().filter(|(_, names)| names.contains(&tenant)).map(|(node, _)| node.clone()).collect();
        let created = Tombstone::find(node, &tenant).unwrap_or_default().created;
        let mut tombstone = Tombstone { at, nodes: nodes.clone(), created, naming_nodes };
        tombstone.add_creations(find(node, &tenant).map(|it| it.created_at));
        let tombstone = json!(tombstone).to_string().into_bytes();
        writes.extend([(TOMBSTONES.key(&tenant), Some(tombstone)), (Tenant::key(&tenant), None)]);
    }
    // A failing disk has its own alarm, and the next start repeats the deletion.
    drop(records::write_many(node, writes).await);
}

fn tombstones(node: &Node) -> BTreeMap<String, Tombstone> {
    let all = node.records(TOMBSTONES).all();
    all.iter().filter_map(|(name, value)| Some((name.to_string(), serde_json::from_slice(value).ok()?))).collect()
}

/// Describes the rules, resources and settings that name a tenant. Each node has its own files.
pub(super) async fn find_references(admin: &Admin, name: &str) -> Vec<String> {
    let (status, tombstone) =
        (admin.node.cluster_status().await, Tombstone::find(&admin.node, name).unwrap_or_default());
    let replies =
        query::query_nodes(admin, &status.running_nodes, query::TIMEOUT, FindReferences(name.to_owned())).await;
    let mut found = BTreeSet::new();
    for (node, reply) in replies.into_iter().chain(status.stopped_nodes.into_iter().map(|node| (node, None))) {
        let unchecked =
            || tombstone.naming_nodes.contains(&node).then(|| format!("a setting of {node}, which does not answer"));
        found.extend(reply.unwrap_or_else(|| unchecked().into_iter().collect()));
    }
    found.into_iter().collect()
}

/// Removes the data that has arrived under the name of a deleted tenant, such as from a rule. Returns false if some may be left.
pub(super) async fn clear_name(admin: &Admin, name: &str) -> bool {
    const ROUNDS_MAX: usize = 8;
    if admin.node.records(TOMBSTONES).get(name).is_none() {
        return true;
    }
    let nodes = admin.node.cluster_status().await.running_nodes;
    for _ in 0..ROUNDS_MAX {
        match remove_data(admin, &nodes, &[name.to_owned()]).await {
            Some(found) if found.is_empty() => return true,
            Some(_) => sleep(PAUSE).await,
            None => break,
        }
    }
    false
}

/// The tenants that were deleted without this node, each with the time of that.
fn missed(node: &Node) -> BTreeMap<String, u64> {
    let missed =
        tombstones(node).into_iter().filter(|(_, it)| it.at > 0 && it.nodes.iter().all(|name| name != node.name()));
    missed.map(|(name, tombstone)| (name, tombstone.at)).collect()
}

/// Removes this node's part of the tenants that were deleted without it. Runs until the future is dropped.
pub async fn catch_up(node: Arc<Node>) {
    let changed = node.watch_records(&[TOMBSTONES]);
    loop {
        let times = missed(&node);
        if times.is_empty() {
            changed.notified().await;
        } else if node.phase() == LifecyclePhase::Running {
            match Sweep::remove_older(&node, times).await {
                Some(found) if found.is_empty() => changed.notified().await,
                _ => sleep(PAUSE_MAX).await,
            }
        }
        sleep(PAUSE).await;
    }
}
