//! Metrics for Prometheus under the names of version 5, as text or as JSON. The node's further metrics keep their names.

mod objects;

use management::Admin;
use observe::metrics::{Kind, Labels, Metric, Values, prometheus_text};
use serde_json::{Value, json};

use super::listeners::short_id;
use super::metrics::{
    aggregate, cache_misses, cluster_sessions, counters_by_node, latest_load, renamed, stats_by_node,
};
use super::{Error, Reply, Request, Result, Route, route_table};
use crate::api::listeners::ListListeners;
use crate::api::metrics::{group_of, json_number};
use crate::rest::{Scope, query};
use objects::{access_control, data_integration};

pub(super) const ROUTES: &[Route] = route_table! {
    GET "prometheus/stats" Metrics stats, "Returns the metrics of this node as text, or as JSON for `Accept: application/json`. `mode` may be all_nodes_aggregated or all_nodes_unaggregated.";
    GET "prometheus/auth" Metrics access_control, "Returns the state and counters of authenticators and ACL sources in the same way.";
    GET "prometheus/data_integration" Metrics data_integration, "Returns those of rules, actions and connectors.";
};

/// The nodes whose values a page has.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    ThisNode,
    Sums,
    EachNode,
}

impl Mode {
    fn of(request: &Request) -> Result<Mode> {
        match request.query("mode") {
            None | Some("node") => Ok(Mode::ThisNode),
            Some("all_nodes_aggregated") => Ok(Mode::Sums),
            Some("all_nodes_unaggregated") => Ok(Mode::EachNode),
            Some(_) => Err(Error::bad_request("mode must be node, all_nodes_aggregated or all_nodes_unaggregated")),
        }
    }
}

async fn stats(admin: &Admin, request: Request) -> Result<Reply> {
    let mode = Mode::of(&request)?;
    let mut all = local_metrics(admin).await?;
    if mode != Mode::ThisNode {
        add_other_nodes(admin, mode, &mut all).await?;
    }
    if request.accepts_json() { Reply::ok(&grouped_json(&all)) } else { Reply::text(prometheus_text(&all)) }
}

async fn local_metrics(admin: &Admin) -> Result<Vec<Metric>> {
    let mut all = admin.metrics.all().await;
    all.iter_mut().for_each(|metric| metric.name = renamed(&metric.name).to_owned().into());
    // The sessions of peers come from the load history, so that a peer that hangs does not delay a scrape.
    let running = admin.node.cluster_status().await.running_nodes;
    let is_peer = |name: &str| name != admin.node.name() && running.iter().any(|node| node == name);
    let value = |name: &str| match all.iter().find(|metric| metric.name == name).map(|metric| &metric.values) {
        Some(Values::One(value)) => *value as u64,
        _ => 0,
    };
    let [count, highest] = cluster_sessions(admin, value("sessions.count") + latest_load(admin, "sessions", is_peer));
    let further = [
        (count, Kind::Stat, "Sessions on all running nodes."),
        (highest, Kind::Stat, "The highest number of sessions on all running nodes that this node has reported."),
        (("authorization.cache_miss", cache_misses(value)), Kind::Counter, "ACL decisions without the cache."),
    ];
    all.extend(further.map(|((name, value), kind, help)| Metric::new(name, kind, help, Values::One(value as f64))));
    all.extend(listener_metrics(admin).await?);
    Ok(all)
}

async fn listener_metrics(admin: &Admin) -> Result<[Metric; 2]> {
    let labels = |identifier: &str| -> Option<Labels> {
        let (kind, name) = short_id(identifier)?.split_once(':')?;
        Some(vec![("listener_type", kind.to_owned()), ("listener_name", name.to_owned())])
    };
    let mut reasons = Vec::new();
    for listener in query::ask_scope(admin, Scope::ThisNode, ListListeners).await?.into_iter().flat_map(|(_, all)| all)
    {
        let Some(of_listener) = labels(&listener.identifier) else { continue };
        for (reason, count) in listener.shutdown_count {
            reasons.push(([&of_listener[..], &[("reason", reason)]].concat(), Values::One(count as f64)));
        }
    }
    let certificates = admin.node.listeners().certificates();
    let ends =
        certificates.iter().filter_map(|it| Some((labels(&it.listener)?, Values::One((it.not_after / 1_000) as f64))));
    Ok([
        Metric::new("client.disconnected.reason", Kind::Counter, "Ended connections.", Values::Series(reasons)),
        Metric::new(
            "cert.expiry_at",
            Kind::Gauge,
            "End of a certificate, in seconds since 1970.",
            Values::Series(ends.collect()),
        ),
    ])
}

/// Puts in the gauges and counters that all nodes report. The other metrics stay those of this node, and get its label.
async fn add_other_nodes(admin: &Admin, mode: Mode, all: &mut [Metric]) -> Result<()> {
    let of_nodes = [stats_by_node(admin).await?, counters_by_node(admin).await?].concat();
    let sums = aggregate(&of_nodes);
    let of_node = |node: &str, values: Values| (vec![("node", node.to_owned())], values);
    for metric in all {
        let name = &*metric.name;
        metric.values = match sums.get(name) {
            Some(sum) if mode == Mode::Sums => Values::One(*sum as f64),
            Some(_) => {
                let each = of_nodes.iter().filter_map(|(node, values)| Some((node, *values.get(name)?)));
                Values::Series(each.map(|(node, value)| of_node(node, Values::One(value as f64))).collect())
            }
            None => Values::Series(vec![of_node(admin.node.name(), metric.values.clone())]),
        };
    }
    Ok(())
}

/// Formats the metrics without labels as JSON, in the groups of version 5. A group with the label `node` is a list.
fn grouped_json(all: &[Metric]) -> Value {
    let mut json = json!({"olp": {}, "certs": [], "cluster_rpc": {}});
    for metric in all {
        let group = match metric.name.split('.').next() {
            Some("authorization") => "acl",
            Some("authentication") => "authn",
            Some("cluster") => "cluster",
            Some("cert") => "certs",
            _ => match group_of(metric) {
                Some(group) => group,
                None => continue,
            },
        };
        if metric.name != "client.disconnected.reason" {
            add_to_group(&mut json[group], &metric.prometheus_name(), &Labels::new(), &metric.values);
        }
    }
    json
}

/// Adds values to an object, or with labels to the item of a list that has these labels.
fn add_to_group(group: &mut Value, name: &str, labels: &Labels, values: &Values) {
    match values {
        Values::One(value) if labels.is_empty() && !group.is_array() => group[name] = json_number(*value),
        Values::One(value) if !group.is_object() => {
            if group.is_null() {
                *group = json!([]);
            }
            let Some(items) = group.as_array_mut() else { return };
            let has_labels = |item: &Value| labels.iter().all(|(label, text)| item[*label] == *text);
            let at = items.iter().position(has_labels).unwrap_or_else(|| {
                items.push(labels.iter().map(|(label, text)| (*label, text.as_str())).collect());
                items.len() - 1
            });
            items[at][name] = json_number(*value);
        }
        Values::Series(series) => {
            series.iter().for_each(|(own, values)| add_to_group(group, name, &[&labels[..], own].concat(), values));
        }
        _ => {}
    }
}
