//! Nodes, the cluster and alarms.

use std::sync::Arc;

use axum::http::StatusCode;
use management::Admin;
use node::LifecyclePhase;
use platform::product::PRODUCT;
use serde_json::{Value, json};

use super::rebalance::adapt_for_operator;
use super::time::rfc3339_ms;
use super::v4::forward;
use super::{Error, Reply, Request, Result, Route, route_table};
use crate::api::alarms::{AlarmJson, NodeAlarms};
use crate::api::nodes::{NodeDetails, details_of_all, outage};
use crate::rest::request::is_kubelet;

/// The version whose API is served. Tools compare it to choose their requests, so the product's own version stands beside it.
pub(super) const API_VERSION: &str = "5.8.9";

pub(super) const ROUTES: &[Route] = route_table! {
    GET "status" Open status, "Returns whether the node runs: 200 or 503, as text or with `format=json`. It is also at `/status`.";
    GET "nodes" Viewer list, "Lists the members with version, load and connections.";
    GET "nodes/{node}" Viewer show, "Returns one member.";
    GET "cluster" Viewer cluster, "Returns the name and the members of the cluster.";
    DELETE "cluster/{node}/force_leave" Administrator force_leave, "Removes a member from the cluster.";
    GET "alarms" Viewer alarms, "Lists the active alarms, or with `activated=false` the past ones.";
    DELETE "alarms" Operator forward("DELETE alarms/deactivated"), "Deletes the past alarms.";
};

pub(super) fn no_such_node(name: &str) -> Error {
    Error::not_found(format!("Node not found: {name}"))
}

async fn status(admin: &Admin, request: Request) -> Result<Reply> {
    let name = admin.node.name();
    // The control thread answers this, so that the health check fails if that thread hangs.
    admin.node.uptime().await;
    let (status, broker, app) = match admin.node.phase() {
        // Charts also use this path for liveness, and a restart brings no quorum back.
        LifecyclePhase::Running
            if outage(&admin.node).is_some() && request.port.is_some() && !is_kubelet(&request.headers) =>
        {
            (StatusCode::SERVICE_UNAVAILABLE, "started", "not_running")
        }
        LifecyclePhase::Running => (StatusCode::OK, "started", "running"),
        LifecyclePhase::Starting => (StatusCode::SERVICE_UNAVAILABLE, "starting", "not_running"),
        LifecyclePhase::Stopping => (StatusCode::SERVICE_UNAVAILABLE, "stopping", "not_running"),
    };
    if request.query("format") == Some("json") {
        let version = format!("v{API_VERSION}");
        let json = json!({"node_name": name, "rel_vsn": version, "broker_status": broker, "app_status": app});
        return Reply::json(status, &json);
    }
    let mut reply = Reply::text(format!("Node {name} is {broker}\nemqx is {app}"))?;
    reply.status = status;
    Ok(reply)
}

fn node_json(details: &NodeDetails, cluster_sessions: u64) -> Value {
    let NodeDetails { info, uptime_ms, root, log_dir, .. } = details;
    let load = |text: &str| text.parse::<f64>().unwrap_or(0.0);
    json!({
        "node": info.node,
        "node_status": "running",
        "version": API_VERSION,
        "otp_release": format!("{PRODUCT} {}", info.version),
        "edition": "Opensource",
        "role": if details.is_replicant { "replicant" } else { "core" },
        "uptime": uptime_ms,
        "load1": load(&info.load1),
        "load5": load(&info.load5),
        "load15": load(&info.load15),
        "memory_total": info.memory_total,
        "memory_used": info.memory_used,
        "process_available": info.process_available,
        "process_used": info.process_used,
        "max_fds": info.max_fds,
        "connections": info.connections,
        "live_connections": info.live_connections,
        "cluster_sessions": cluster_sessions,
        "sys_path": root,
        "log_path": log_dir.as_deref().unwrap_or("log.file.enable is false, not logging to file."),
    })
}

/// Returns all members. One that does not answer counts as stopped.
async fn members(admin: &Admin) -> Result<Vec<Value>> {
    let running = details_of_all(admin).await?;
    let sessions = running.iter().map(|details| details.sessions).sum();
    let json = |name: String| match running.iter().find(|details| details.info.node == name) {
        Some(details) => node_json(details, sessions),
        None => json!({"node": name, "node_status": "stopped", "role": "core"}),
    };
    Ok(member_names(admin).await.into_iter().map(json).collect())
}

async fn member_names(admin: &Admin) -> Vec<String> {
    let status = admin.node.cluster_status().await;
    [status.running_nodes, status.stopped_nodes].concat()
}

async fn list(admin: &Admin, request: Request) -> Result<Reply> {
    Reply::ok(&adapt_for_operator(members(admin).await?, &request))
}

async fn show(admin: &Admin, request: Request) -> Result<Reply> {
    let name = request.path_part("node");
    let all = adapt_for_operator(members(admin).await?, &request);
    Reply::ok(all.iter().find(|member| member["node"] == name).ok_or_else(|| no_such_node(&name))?)
}

async fn cluster(admin: &Admin, _: Request) -> Result<Reply> {
    let nodes = admin.node.cluster_status().await.running_nodes;
    Reply::ok(&json!({"name": admin.node.settings().cluster.name, "nodes": nodes, "self": admin.node.name()}))
}

async fn force_leave(admin: &Arc<Admin>, request: Request) -> Result<Reply> {
    let name = request.path_part("node");
    if !member_names(admin).await.contains(&name) {
        return Err(no_such_node(&name));
    }
    if name == admin.node.name() {
        return Err(Error::bad_request("a node cannot remove itself"));
    }
    request.call_v4(admin, "POST cluster/force-leave", json!({"node": name})).await?;
    Reply::no_content()
}

async fn alarms(admin: &Arc<Admin>, request: Request) -> Result<Reply> {
    let (page, is_active) = (request.page()?, request.query_as("activated")?.unwrap_or(true));
    let endpoint = if is_active { "GET alarms/activated" } else { "GET alarms/deactivated" };
    let of_nodes: Vec<NodeAlarms> = request.read_v4(admin, endpoint).await?;
    let all: Vec<_> =
        of_nodes.iter().flat_map(|it| it.alarms.iter().map(|alarm| alarm_json(&it.node, alarm))).collect();
    Reply::page(&page.select_from(all.into_iter()), page)
}

fn alarm_json(node: &str, alarm: &AlarmJson) -> Value {
    let mut json = json!({
        "node": node,
        "name": alarm.name,
        "message": alarm.message,
        "details": alarm.details,
        "duration": alarm.duration / 1_000,
        "activate_at": rfc3339_ms(alarm.activate_at / 1_000),
    });
    if let Some(end) = alarm.deactivate_at.as_u64() {
        json["deactivate_at"] = rfc3339_ms(end / 1_000).into();
    }
    json
}
