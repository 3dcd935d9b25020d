//! The coordinator of a rebalance. In each round it sends its order to all nodes of the rebalance, and they reply with their loads.

use std::sync::Arc;
use std::time::Instant;

use platform::log::NOTICE;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::nodes::{ReadBroker, why_closed};
use crate::draining::donor::ROUND;
use crate::draining::options::RebalanceOptions;
use crate::draining::progress::{Load, Order, Progress};
use crate::draining::rebalance::Rebalance;
use crate::rest::query::{self, Query};
use crate::rest::{Scope, query_table};
use crate::state::Admin;

/// The alarm about the last rebalance of this coordinator.
pub const FAILED: &str = "rebalance_failed";
/// Errors with the words of EMQX. All others are sentences.
pub const ALREADY_STARTED: &str = "already_started";
pub const NOT_STARTED: &str = "not_started";
pub const NOTHING_TO_BALANCE: &str = "nothing_to_balance";

query_table! {
    "DrainReport" ReadReport -> Report = |admin| local_report(admin).await;
    "EnlistDonor" Enlist(id: u64, order: Order) -> bool = |admin| admin.donor.enlist(id, order).await;
    /// The reply is `None` if the node can no longer play its part.
    "RebalanceRound" Round(id: u64, order: Order) -> Option<Load> = |admin| take_part(admin, id, order).await;
    "ReleaseDonor" Release(id: u64) -> () = |admin| admin.donor.release(id);
}

/// The load of a node, and its part in evacuations and rebalances.
#[derive(Serialize, Deserialize)]
pub(super) struct Report {
    pub load: Load,
    pub is_open: bool,
    pub as_donor: Option<Progress>,
    pub as_coordinator: Option<Progress>,
}

async fn local_report(admin: &Admin) -> Report {
    Report {
        load: admin.donor.load().await,
        is_open: why_closed(&admin.node).is_none(),
        as_donor: admin.donor.progress(),
        as_coordinator: admin.rebalance.borrow().as_ref().map(|(_, it)| it.order(Instant::now()).progress),
    }
}

/// The reports of all nodes that answer. A node of an earlier release is not asked, because it would never reply.
pub(super) async fn reports(admin: &Admin) -> Vec<(String, Report)> {
    let brokers = query::all(admin, Scope::Cluster, ReadBroker).await.unwrap_or_default();
    let nodes: Vec<String> =
        brokers.into_iter().filter(|(_, it)| it.can_drain).map(|(node, _)| node).collect();
    let replies = ask(admin, &nodes, ReadReport).await;
    nodes.into_iter().zip(replies).filter_map(|(node, report)| Some((node, report?))).collect()
}

/// Checks the nodes that the option `field` names.
pub(super) async fn check_nodes(admin: &Admin, field: &str, nodes: &[String]) -> Result<(), String> {
    let members = admin.node.status().await;
    let is_member = |node| members.running_nodes.contains(node) || members.stopped_nodes.contains(node);
    if let Some(node) = nodes.iter().find(|node| !is_member(*node)) {
        return Err(format!("invalid {field}: {node} is not a member of this cluster"));
    }
    for (node, reply) in nodes.iter().zip(ask(admin, nodes, ReadBroker).await) {
        let fault = match reply {
            None => "does not answer",
            Some(reply) if !reply.can_drain => "runs an earlier release",
            Some(reply) if reply.is_closed => "takes no clients now",
            Some(_) => continue,
        };
        return Err(format!("invalid {field}: {node} {fault}"));
    }
    Ok(())
}

/// Returns when all donors answer their health checks with 503.
pub(super) async fn start(admin: &Admin, options: RebalanceOptions) -> Result<(), String> {
    let is_named = |node: &String| options.nodes.is_empty() || options.nodes.contains(node);
    let reports = reports(admin).await;
    let mut others =
        reports.iter().filter_map(|(_, report)| report.as_coordinator.as_ref()?.rebalance.as_ref());
    if others.any(|sides| sides.donors.iter().chain(&sides.recipients).any(is_named)) {
        return Err(ALREADY_STARTED.into());
    }
    check_nodes(admin, "nodes", &options.nodes).await?;
    let open = reports.into_iter().filter(|(node, report)| is_named(node) && report.is_open);
    let loads = open.map(|(node, report)| (node, report.load)).collect();
    let rebalance =
        Rebalance::new(options, admin.node.name.clone(), loads, Instant::now()).ok_or(NOTHING_TO_BALANCE)?;

    // If the caller goes away from here on, the leases of the donors run out.
    let (id, donors) = (u64::from_ne_bytes(platform::random::bytes()), rebalance.donors().to_vec());
    let replies = ask(admin, &donors, Enlist(id, rebalance.order(Instant::now()))).await;
    let install = |slot: &mut Option<_>| slot.is_none() && slot.replace((id, rebalance)).is_none();
    if replies.iter().all(|reply| *reply == Some(true)) && admin.rebalance.send_if_modified(install) {
        admin.node.control.deactivate(FAILED);
        tracing::warn!(target: NOTICE, donors = donors.join(","), "a rebalance has started");
        return Ok(());
    }
    ask(admin, &donors, Release(id)).await;
    let silent = donors.iter().zip(replies).find(|(_, reply)| reply.is_none());
    Err(silent.map_or(ALREADY_STARTED.into(), |(node, _)| format!("{node} does not answer")))
}

/// Stops the rebalance that this node coordinates. Returns `false` if there is none.
pub(super) async fn stop(admin: &Admin) -> bool {
    let Some((id, rebalance)) = admin.rebalance.send_replace(None) else { return false };
    tracing::warn!(target: NOTICE, "the rebalance was stopped");
    ask(admin, rebalance.donors(), Release(id)).await;
    true
}

/// Lets the rebalance that this node coordinates fail, as the node stops.
pub async fn give_up(admin: Arc<Admin>) {
    let Some((id, rebalance)) = admin.rebalance.send_replace(None) else { return };
    report_failure(&admin, rebalance.donors(), &format!("{} no longer takes part", admin.node.name));
    ask(&admin, rebalance.donors(), Release(id)).await;
}

/// Drives each rebalance that this node coordinates.
pub async fn run(admin: Arc<Admin>) {
    let mut slot = admin.rebalance.subscribe();
    while slot.wait_for(Option::is_some).await.is_ok() {
        round(&admin).await;
        tokio::time::sleep(ROUND).await;
    }
}

async fn round(admin: &Admin) {
    let plan = |(id, it): &(u64, Rebalance)| {
        (*id, it.nodes().to_vec(), it.donors().to_vec(), it.order(Instant::now()))
    };
    let Some((id, nodes, donors, order)) = admin.rebalance.borrow().as_ref().map(plan) else { return };
    let load = |(node, reply): (&String, Option<Option<Load>>)| {
        reply
            .ok_or_else(|| format!("{node} does not answer"))?
            .ok_or_else(|| format!("{node} no longer takes part"))
    };
    let loads: Result<Vec<Load>, String> =
        nodes.iter().zip(ask(admin, &nodes, Round(id, order)).await).map(load).collect();
    let mut outcome = None;
    // An operator may have stopped this rebalance meanwhile, and started another.
    admin.rebalance.send_modify(|slot| {
        if let Some((_, rebalance)) = slot.as_mut().filter(|(present, _)| *present == id) {
            outcome = match loads {
                Ok(loads) => rebalance.advance(loads, Instant::now()).map(|end| end.map_err(String::from)),
                Err(cause) => Some(Err(cause)),
            };
        }
    });
    match outcome {
        None => return,
        Some(Ok(())) => tracing::warn!(target: NOTICE, "the rebalance is complete"),
        Some(Err(cause)) => report_failure(admin, &donors, &cause),
    }
    ask(admin, &donors, Release(id)).await;
    admin.rebalance.send_if_modified(|slot| slot.take_if(|(present, _)| *present == id).is_some());
}

fn report_failure(admin: &Admin, donors: &[String], cause: &str) {
    let message = format!("The rebalance has ended early: {cause}");
    admin.node.control.update_alarm(FAILED, json!({"donors": donors}), message);
}

async fn take_part(admin: &Admin, id: u64, order: Order) -> Option<Load> {
    let can_go_on = if order.progress.session_recipients.contains(&admin.node.name) {
        why_closed(&admin.node).is_none()
    } else {
        admin.node.phase() == node::Phase::Running && admin.donor.renew(id, order)
    };
    can_go_on.then_some(admin.donor.load().await)
}

/// The reply of each node; `None` if it has not answered.
async fn ask<Q: Query>(admin: &Admin, nodes: &[String], query: Q) -> Vec<Option<Q::Reply>> {
    let outcomes = query::try_each(admin, nodes.to_vec(), query::TIMEOUT, query).await;
    outcomes.into_iter().map(|(_, outcome)| outcome?.ok()).collect()
}
