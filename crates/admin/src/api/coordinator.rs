//! The coordinator of a rebalance. In each round it sends instructions to all nodes involved, and gets their loads back.

use std::sync::Arc;
use std::time::Instant;

use management::Admin;
use management::draining::donor::ROUND;
use management::draining::options::RebalanceOptions;
use management::draining::progress::{DonorInstructions, Load, Progress};
use management::draining::rebalance::Rebalance;
use management::query::{self, Query};
use node::AlarmKind;
use platform::log::NOTICE;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::nodes::{ReadBroker, unavailable_reason};
use crate::rest::{Scope, query_table};

/// The error codes that EMQX has too. All other errors of a rebalance are full sentences.
pub const ALREADY_STARTED: &str = "already_started";
pub const NOT_STARTED: &str = "not_started";
pub const NOTHING_TO_BALANCE: &str = "nothing_to_balance";

query_table! {
    "DrainReport" ReadReport -> NodeLoadReport = |admin| local_report(admin).await;
    "EnlistDonor" Enlist(id: u64, order: DonorInstructions) -> bool = |admin| admin.donor.join_rebalance(id, order).await;
    /// The reply is `None` if the node can no longer play its part.
    "RebalanceRound" Round(id: u64, order: DonorInstructions) -> Option<Load> = |admin| handle_rebalance_round(admin, id, order).await;
    "ReleaseDonor" Release(id: u64) -> () = |admin| admin.donor.leave_rebalance(id);
}

/// The load of a node, and its role in evacuations and rebalances.
#[derive(Serialize, Deserialize)]
pub struct NodeLoadReport {
    pub load: Load,
    pub is_open: bool,
    pub as_donor: Option<Progress>,
    pub as_coordinator: Option<Progress>,
}

async fn local_report(admin: &Admin) -> NodeLoadReport {
    NodeLoadReport {
        load: admin.donor.measure_load().await,
        is_open: unavailable_reason(&admin.node).is_none(),
        as_donor: admin.donor.progress(),
        as_coordinator: admin.rebalance.borrow().as_ref().map(|(_, it)| it.donor_instructions(Instant::now()).progress),
    }
}

/// Collects the load reports of all nodes that answer.
pub(super) async fn collect_load_reports(admin: &Admin) -> Vec<(String, NodeLoadReport)> {
    query::ask_scope(admin, Scope::Cluster, ReadReport).await.unwrap_or_default()
}

/// Checks that `nodes` are members that answer and accept clients. Errors name the option `field`.
pub(super) async fn check_nodes(admin: &Admin, field: &str, nodes: &[String]) -> Result<(), String> {
    let members = admin.node.cluster_status().await;
    let is_member = |node| members.running_nodes.contains(node) || members.stopped_nodes.contains(node);
    if let Some(node) = nodes.iter().find(|node| !is_member(*node)) {
        return Err(format!("invalid {field}: {node} is not a member of this cluster"));
    }
    for (node, reply) in nodes.iter().zip(query_nodes(admin, nodes, ReadBroker).await) {
        let fault = match reply {
            None => "does not answer",
            Some(reply) if reply.is_closed => "takes no clients now",
            Some(_) => continue,
        };
        return Err(format!("invalid {field}: {node} {fault}"));
    }
    Ok(())
}

/// Starts a rebalance. Returns when all donor nodes answer their health checks with 503.
pub(super) async fn start(admin: &Admin, options: RebalanceOptions) -> Result<(), String> {
    let is_named = |node: &String| options.nodes.is_empty() || options.nodes.contains(node);
    let reports = collect_load_reports(admin).await;
    let mut others = reports.iter().filter_map(|(_, report)| report.as_coordinator.as_ref()?.rebalance.as_ref());
    if others.any(|sides| sides.donors.iter().chain(&sides.recipients).any(is_named)) {
        return Err(ALREADY_STARTED.into());
    }
    check_nodes(admin, "nodes", &options.nodes).await?;
    let open = reports.into_iter().filter(|(node, report)| is_named(node) && report.is_open);
    let loads = open.map(|(node, report)| (node, report.load)).collect();
    let rebalance =
        Rebalance::new(options, admin.node.name().to_owned(), loads, Instant::now()).ok_or(NOTHING_TO_BALANCE)?;

    // If the request is cancelled from here on, the donor nodes leave the rebalance by themselves when their leases expire.
    let (id, donors) = (u64::from_ne_bytes(platform::random::bytes()), rebalance.donors().to_vec());
    let replies = query_nodes(admin, &donors, Enlist(id, rebalance.donor_instructions(Instant::now()))).await;
    let install = |slot: &mut Option<_>| slot.is_none() && slot.replace((id, rebalance)).is_none();
    if replies.iter().all(|reply| *reply == Some(true)) && admin.rebalance.send_if_modified(install) {
        admin.node.alarms().deactivate(AlarmKind::RebalanceFailed);
        tracing::warn!(target: NOTICE, donors = donors.join(","), "a rebalance has started");
        return Ok(());
    }
    query_nodes(admin, &donors, Release(id)).await;
    let silent = donors.iter().zip(replies).find(|(_, reply)| reply.is_none());
    Err(silent.map_or(ALREADY_STARTED.into(), |(node, _)| format!("{node} does not answer")))
}

/// Stops the rebalance that this node coordinates. Returns `false` if there is none.
pub(super) async fn stop(admin: &Admin) -> bool {
    let Some((id, rebalance)) = admin.rebalance.send_replace(None) else { return false };
    tracing::warn!(target: NOTICE, "the rebalance was stopped");
    query_nodes(admin, rebalance.donors(), Release(id)).await;
    true
}

/// Aborts the rebalance that this node coordinates, and reports it as failed. Called when the node stops.
pub async fn abort_rebalance(admin: Arc<Admin>) {
    let Some((id, rebalance)) = admin.rebalance.send_replace(None) else { return };
    report_failure(&admin, rebalance.donors(), &format!("{} no longer takes part", admin.node.name()));
    query_nodes(&admin, rebalance.donors(), Release(id)).await;
}

/// Drives each rebalance that this node coordinates.
pub async fn run(admin: Arc<Admin>) {
    let mut slot = admin.rebalance.subscribe();
    while slot.wait_for(Option::is_some).await.is_ok() {
        run_round(&admin).await;
        tokio::time::sleep(ROUND).await;
    }
}

async fn run_round(admin: &Admin) {
    let plan = |(id, it): &(u64, Rebalance)| {
        (*id, it.nodes().to_vec(), it.donors().to_vec(), it.donor_instructions(Instant::now()))
    };
    let Some((id, nodes, donors, order)) = admin.rebalance.borrow().as_ref().map(plan) else { return };
    let load = |(node, reply): (&String, Option<Option<Load>>)| {
        reply.ok_or_else(|| format!("{node} does not answer"))?.ok_or_else(|| format!("{node} no longer takes part"))
    };
    let loads: Result<Vec<Load>, String> =
        nodes.iter().zip(query_nodes(admin, &nodes, Round(id, order)).await).map(load).collect();
    let mut outcome = None;
    // An operator may have stopped this rebalance meanwhile and started another, so compare the id.
    admin.rebalance.send_modify(|slot| {
        if let Some((_, rebalance)) = slot.as_mut().filter(|(present, _)| *present == id) {
            outcome = match loads {
                Ok(loads) => rebalance.update_with_loads(loads, Instant::now()).map(|end| end.map_err(String::from)),
                Err(cause) => Some(Err(cause)),
            };
        }
    });
    match outcome {
        None => return,
        Some(Ok(())) => tracing::warn!(target: NOTICE, "the rebalance is complete"),
        Some(Err(cause)) => report_failure(admin, &donors, &cause),
    }
    query_nodes(admin, &donors, Release(id)).await;
    admin.rebalance.send_if_modified(|slot| slot.take_if(|(present, _)| *present == id).is_some());
}

fn report_failure(admin: &Admin, donors: &[String], cause: &str) {
    let message = format!("The rebalance has ended early: {cause}");
    admin.node.alarms().update(AlarmKind::RebalanceFailed, json!({"donors": donors}), message);
}

async fn handle_rebalance_round(admin: &Admin, id: u64, order: DonorInstructions) -> Option<Load> {
    let can_go_on = if order.progress.session_recipients.iter().any(|name| name == admin.node.name()) {
        unavailable_reason(&admin.node).is_none()
    } else {
        admin.node.phase() == node::LifecyclePhase::Running && admin.donor.renew_rebalance(id, order)
    };
    can_go_on.then_some(admin.donor.measure_load().await)
}

/// Queries the nodes, and returns the reply of each; `None` for a node that has not answered.
async fn query_nodes<Q: Query>(admin: &Admin, nodes: &[String], query: Q) -> Vec<Option<Q::Reply>> {
    let outcomes = query::query_nodes(admin, nodes, query::TIMEOUT, query).await;
    outcomes.into_iter().map(|(_, reply)| reply).collect()
}
