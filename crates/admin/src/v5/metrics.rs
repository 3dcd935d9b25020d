//! Gauges and counters under the names of version 5. A value that the node does not measure is left out.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use management::Admin;
use serde_json::{Value, json};

use super::nodes::no_such_node;
use super::{Error, Reply, Request, Result, Route, route_table};
use crate::api::nodes::{ReadCounters, ReadStats, ValuesByNode, details_of_all};
use crate::rest::{Scope, query};

pub(super) const ROUTES: &[Route] = route_table! {
    GET "stats" Viewer stats, "Lists the gauges of each node, or with `aggregate=true` those of the cluster.";
    GET "nodes/{node}/stats" Viewer stats, "Returns the gauges of one node.";
    GET "metrics" Viewer counters, "Lists the counters of each node, or with `aggregate=true` their sums.";
    GET "nodes/{node}/metrics" Viewer counters, "Returns the counters of one node.";
    GET "monitor_current" Viewer monitor, "Returns the load of the cluster. Rates are per second, over the last 10 s.";
    GET "monitor_current/nodes/{node}" Viewer monitor, "Returns the load of one node.";
    GET "sessions_count" Viewer sessions_count, "Returns the number of sessions in the cluster, as text.";
};

/// Values by their names.
pub(super) type Numbers = BTreeMap<String, u64>;

/// Our names, and those of version 5.
const RENAMED: [(&str, &str); 12] = [
    ("client.auth.success", "authentication.success"),
    ("client.auth.success.anonymous", "authentication.success.anonymous"),
    ("client.auth.failure", "authentication.failure"),
    ("client.acl.allow", "authorization.allow"),
    ("client.acl.deny", "authorization.deny"),
    ("client.acl.cache_hit", "authorization.cache_hit"),
    ("client.acl.matched.allow", "authorization.matched.allow"),
    ("client.acl.matched.deny", "authorization.matched.deny"),
    ("client.acl.nomatch", "authorization.nomatch"),
    ("client.acl.superuser", "authorization.superuser"),
    ("client.check_acl", "client.authorize"),
    ("session.takeovered", "session.takenover"),
];

/// Counters of features that a node does not have, so that they never count.
const NEVER_COUNTED: [&str; 10] = [
    "messages.persisted",
    "messages.validation_failed",
    "messages.validation_succeeded",
    "messages.transformation_failed",
    "messages.transformation_succeeded",
    "overload_protection.delay.ok",
    "overload_protection.delay.timeout",
    "overload_protection.gc",
    "overload_protection.hibernation",
    "overload_protection.new_conn",
];

pub(super) fn renamed(name: &str) -> &str {
    RENAMED.iter().find(|(own, _)| *own == name).map_or(name, |(_, other)| other)
}

/// Returns the number of ACL decisions that did not come from the cache. `value` gives a counter by its name in version 5.
pub(super) fn cache_misses(value: impl Fn(&str) -> u64) -> u64 {
    (value("authorization.allow") + value("authorization.deny")).saturating_sub(value("authorization.cache_hit"))
}

/// Returns the gauges for this number of sessions in the cluster, and updates their highest value.
pub(super) fn cluster_sessions(admin: &Admin, count: u64) -> [(&'static str, u64); 2] {
    let highest = admin.cluster_sessions_max.fetch_max(count, Ordering::Relaxed).max(count);
    [("cluster_sessions.count", count), ("cluster_sessions.max", highest)]
}

pub(super) async fn stats_by_node(admin: &Admin) -> Result<ValuesByNode> {
    let mut all = query::ask_scope(admin, Scope::Cluster, ReadStats).await?;
    let sessions = cluster_sessions(admin, all.iter().filter_map(|(_, stats)| stats.get("sessions.count")).sum());
    for (_, stats) in &mut all {
        stats.retain(|name, _| !name.starts_with("routes.") && !name.starts_with("memory."));
        stats.extend(sessions.map(|(name, value)| (name.to_owned(), value)));
    }
    Ok(all)
}

pub(super) async fn counters_by_node(admin: &Admin) -> Result<ValuesByNode> {
    let mut all = query::ask_scope(admin, Scope::Cluster, ReadCounters).await?;
    for (_, counters) in &mut all {
        *counters = counters.iter().map(|(name, value)| (renamed(name).to_owned(), *value)).collect();
        let misses = cache_misses(|name| counters.get(name).copied().unwrap_or(0));
        counters.insert("authorization.cache_miss".to_owned(), misses);
        counters.extend(NEVER_COUNTED.map(|name| (name.to_owned(), 0)));
    }
    Ok(all)
}

/// Adds up the values of the nodes. Gauges of data that each node has in full count once.
pub(super) fn aggregate(all: &ValuesByNode) -> Numbers {
    let mut total = Numbers::new();
    for (name, value) in all.iter().flat_map(|(_, values)| values) {
        let is_replicated = ["topics.", "retained.", "cluster_sessions."].iter().any(|start| name.starts_with(start));
        let sum = total.entry(name.clone()).or_default();
        *sum = if is_replicated { (*sum).max(*value) } else { sum.saturating_add(*value) };
    }
    total
}

/// Keeps only the node that the path names, if it names one.
fn select_node(mut all: ValuesByNode, request: &Request) -> Result<ValuesByNode> {
    let Some(wanted) = request.optional_path_part("node") else { return Ok(all) };
    all.retain(|(node, _)| *node == wanted);
    if all.is_empty() { Err(no_such_node(&wanted)) } else { Ok(all) }
}

fn reply(all: ValuesByNode, request: &Request) -> Result<Reply> {
    let all = select_node(all, request)?;
    if request.query_as("aggregate")? == Some(true) || request.optional_path_part("node").is_some() {
        return Reply::ok(&aggregate(&all));
    }
    let of_node = |(node, values): (String, Numbers)| {
        let mut json = json!(values);
        json["node"] = node.into();
        json
    };
    Reply::ok(&all.into_iter().map(of_node).collect::<Vec<Value>>())
}

async fn stats(admin: &Admin, request: Request) -> Result<Reply> {
    reply(stats_by_node(admin).await?, &request)
}

async fn counters(admin: &Admin, request: Request) -> Result<Reply> {
    reply(counters_by_node(admin).await?, &request)
}

/// Returns the sum of the latest load samples of some nodes.
pub(super) fn latest_load(admin: &Admin, series: &str, is_wanted: impl Fn(&str) -> bool) -> u64 {
    let all = admin.load.lock().latest();
    let samples = all.iter().filter(|it| is_wanted(&it.node)).filter_map(|it| *it.series.get(series)?.last()?);
    samples.sum::<f64>().round() as u64
}

async fn monitor(admin: &Admin, request: Request) -> Result<Reply> {
    let all = select_node(stats_by_node(admin).await?, &request)?;
    let stats = aggregate(&all);
    let count = |name: &str| stats.get(&format!("{name}.count")).copied().unwrap_or(0);
    let rate = |series| latest_load(admin, series, |name| all.iter().any(|(node, _)| node == name));
    let mut load = json!({
            "connections": count("connections"),
            "live_connections": count("live_connections"),
            "topics": count("topics"),
            "subscriptions": count("subscriptions"),
            "subscriptions_ram": count("subscriptions"),
            "shared_subscriptions": count("subscriptions.shared"),
            "retained_msg_count": count("retained"),
            "received_msg_rate": rate("received"),
            "sent_msg_rate": rate("sent"),
            "dropped_msg_rate": rate("dropped"),
            // The node has neither the durable storage of version 5 nor schemas, so these are exact (decisions/migration.md#measured-fields-of-version-5).
            "subscriptions_durable": 0,
            "disconnected_durable_sessions": 0,
            "persisted_rate": 0,
            "validation_succeeded_rate": 0,
            "validation_failed_rate": 0,
            "transformation_succeeded_rate": 0,
            "transformation_failed_rate": 0,
    });
    if let Some(name) = request.optional_path_part("node") {
        let all = details_of_all(admin).await?;
        load["node_uptime"] = all.iter().find(|it| it.info.node == name).map(|it| it.uptime_ms).into();
    }
    Reply::ok(&load)
}

async fn sessions_count(admin: &Admin, request: Request) -> Result<Reply> {
    if request.query("since").is_some_and(|since| since != "0") {
        return Err(Error::bad_request("since is not available, as ended sessions leave no record"));
    }
    Reply::text(details_of_all(admin).await?.iter().map(|it| it.sessions).sum::<u64>().to_string())
}
