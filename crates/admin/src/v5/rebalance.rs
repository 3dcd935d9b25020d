//! Evacuation and rebalancing, which EMQX 5 has in its Enterprise edition, and the view of nodes that makes its operator use them.

use std::sync::Arc;

use axum::http::StatusCode;
use management::Admin;
use serde_json::{Map, Value, json};

use super::nodes::no_such_node;
use super::{Error, Reply, Request, Result, Route, route_table};
use crate::api::nodes::{outage, unavailable_reason};

/// The API key that EMQX's operator creates for itself.
const OPERATOR_KEY: &str = "emqx-operator-controller";

pub(super) const ROUTES: &[Route] = route_table! {
    GET "load_rebalance/availability_check" Open availability, "Returns whether the node takes clients: 200 or 503.";
    GET "load_rebalance/status" Viewer status, "Returns the progress of this node if it is evacuated or is a donor.";
    GET "load_rebalance/global_status" Viewer global_status, "Lists the evacuations and rebalances of the cluster.";
    POST "load_rebalance/{node}/evacuation/start" Administrator change("evacuation/start"), "Moves all clients and sessions of a node to others.";
    POST "load_rebalance/{node}/evacuation/stop" Administrator change("evacuation/stop"), "Ends the evacuation of a node.";
    POST "load_rebalance/{node}/start" Administrator change("start"), "Starts a rebalance that this node coordinates.";
    POST "load_rebalance/{node}/stop" Administrator change("stop"), "Ends a rebalance.";
};

pub(super) fn is_operator(request: &Request) -> bool {
    request.is_api_key() && request.caller.name == OPERATOR_KEY
}

/// Adapts the objects of nodes if the caller is EMQX's operator (decisions/cluster.md#retiring-members-and-replicants).
pub(super) fn adapt_for_operator(mut nodes: Vec<Value>, request: &Request) -> Vec<Value> {
    if is_operator(request) {
        for node in nodes.iter_mut().filter(|node| node["node_status"] == "running") {
            // The operator evacuates only this edition. Other tools would ask it for a licence.
            node["edition"] = "Enterprise".into();
            // The operator deletes a pod when this is 0. The sessions of offline clients outlast the pod.
            node["connections"] = node["live_connections"].clone();
        }
    }
    nodes
}

async fn availability(admin: &Admin, _: Request) -> Result<Reply> {
    match unavailable_reason(&admin.node).or_else(|| outage(&admin.node)) {
        Some(reason) => Err(Error::new(StatusCode::SERVICE_UNAVAILABLE, "NODE_EVACUATING", reason)),
        None => Reply::ok(&json!({})),
    }
}

async fn status(admin: &Arc<Admin>, request: Request) -> Result<Reply> {
    Reply::ok(&request.call_v4(admin, "GET load_rebalance/status", Value::Null).await?)
}

async fn global_status(admin: &Arc<Admin>, request: Request) -> Result<Reply> {
    let all = request.call_v4(admin, "GET load_rebalance/global_status", Value::Null).await?;
    Reply::ok(&json!({"evacuations": all["evacuations"], "rebalances": all["rebalances"], "purges": []}))
}

async fn change(admin: &Arc<Admin>, action: &str, request: Request) -> Result<Reply> {
    let node = request.path_part("node");
    if !admin.node.cluster_status().await.running_nodes.contains(&node) {
        return Err(no_such_node(&node));
    }
    let mut options: Map<String, Value> = if request.body.is_empty() { Map::new() } else { request.body()? };
    // Version 5 also takes these times with a unit.
    for (_, value) in options.iter_mut().filter(|(name, _)| name.starts_with("wait_")) {
        let with_unit = value.as_str().filter(|text| text.ends_with(char::is_alphabetic));
        if let Some(time) = with_unit.and_then(|text| config::value::duration(text).ok()) {
            *value = time.as_secs().max(1).into();
        }
    }
    request.call_v4(admin, &format!("POST load_rebalance/{{node}}/{action}"), options.into()).await?;
    Reply::ok(&json!({}))
}
