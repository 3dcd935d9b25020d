//! The history of the load, and slow subscriptions.

use std::collections::BTreeMap;
use std::num::NonZeroU64;
use std::sync::Arc;

use management::Admin;
use management::load_history::{NodeMonitor, SPAN_MS_MAX};
use platform::Clock;
use serde_json::{Value, json};

use super::metrics::Numbers;
use super::nodes::no_such_node;
use super::{Reply, Request, Result, Route, route_table};

pub(super) const ROUTES: &[Route] = route_table! {
    GET "monitor" Viewer history, "Lists the load of the cluster in the last 7 days, or in the `latest` seconds.";
    GET "monitor/nodes/{node}" Viewer history, "Lists the same for one node.";
    GET "slow_subscriptions" Viewer slow, "Lists the subscriptions that get their messages late, the slowest first.";
    DELETE "slow_subscriptions" Administrator forget_slow, "Empties that list on all nodes.";
};

/// The fields of a sample, and our series. Version 5 counts absent sessions as connections.
const FIELDS: [(&str, &str); 8] = [
    ("connections", "sessions"),
    ("live_connections", "connections"),
    ("subscriptions", "subscriptions"),
    ("subscriptions_ram", "subscriptions"),
    ("topics", "topics"),
    ("received", "received"),
    ("sent", "sent"),
    ("dropped", "dropped"),
];

async fn history(admin: &Admin, request: Request) -> Result<Reply> {
    let span_ms = request.query_as::<NonZeroU64>("latest")?.map_or(u64::MAX, |it| it.get().saturating_mul(1_000));
    let (node, now) = (request.optional_path_part("node"), Clock::epoch().0);
    let all = admin.load.lock().read(node.as_deref(), now.saturating_sub(span_ms.min(SPAN_MS_MAX)), now);
    match node {
        Some(node) if all.is_empty() => Err(no_such_node(&node)),
        _ => Reply::ok(&samples(&all)),
    }
}

/// Adds up the nodes for each step, the oldest first. A step that no node has measured is left out.
fn samples(all: &[NodeMonitor]) -> Vec<Numbers> {
    let mut by_time = BTreeMap::<u64, Numbers>::new();
    for (node, (field, series)) in all.iter().flat_map(|node| FIELDS.map(|row| (node, row))) {
        let is_rate = ["received", "sent", "dropped"].contains(&field);
        let factor = if is_rate { node.step as f64 / 1_000.0 } else { 1.0 };
        for (age, value) in (0_u64..).zip(node.series.get(series).into_iter().flatten().rev()) {
            let Some(value) = value.map(|value| (value * factor).round() as u64) else { continue };
            let at = node.end.saturating_sub(age * node.step);
            let sample = by_time.entry(at).or_insert_with(|| Numbers::from([("time_stamp".to_owned(), at)]));
            let total = sample.entry(field.to_owned()).or_default();
            // Each node knows all topics.
            *total = if field == "topics" { value.max(*total) } else { total.saturating_add(value) };
        }
    }
    by_time.into_values().collect()
}

async fn slow(admin: &Arc<Admin>, request: Request) -> Result<Reply> {
    let is_on = admin.measurements.slow_subscriptions().await.is_some();
    let all: Vec<Value> = if is_on { request.read_v4(admin, "GET slow_subscriptions").await? } else { Vec::new() };
    Reply::ok(&json!({"data": all}))
}

async fn forget_slow(admin: &Arc<Admin>, request: Request) -> Result<Reply> {
    if admin.measurements.slow_subscriptions().await.is_some() {
        request.call_v4(admin, "DELETE slow_subscriptions", Value::Null).await?;
    }
    Reply::no_content()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_steps_of_nodes_are_joined_by_their_time() {
        let node = |end, values: &[Option<f64>]| {
            let series = ["sent", "topics", "sessions"].map(|name| (name.to_owned(), values.to_vec())).into();
            NodeMonitor { node: String::new(), step: 10_000, end, series }
        };
        let all = [node(30_000, &[None, Some(2.0), Some(1.0)]), node(20_000, &[Some(3.0)])];
        let expected = json!([
            {"time_stamp": 20_000, "sent": 50, "topics": 3, "connections": 5},
            {"time_stamp": 30_000, "sent": 10, "topics": 1, "connections": 1},
        ]);
        assert_eq!(json!(samples(&all)), expected);
    }
}
