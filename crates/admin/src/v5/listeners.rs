//! Listeners for MQTT. Version 5 names them `tcp:default`, without `mqtt:` in front.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::{Reply, Request, Result, Route, route_table};
use crate::api::listeners::{self, ListenerJson};
use crate::rest::Scope;
use crate::state::Admin;

pub(super) const ROUTES: &[Route] = route_table! {
    GET "listeners" Viewer list, "Lists the listeners for MQTT, with their state on each node. Filter: type.";
};

/// A limit of connections from which a listener counts as unlimited. No process has that many descriptors.
const UNLIMITED: u64 = 1_000_000_000;

/// Returns the id of version 5; `None` for an HTTP port or a gateway.
pub(super) fn short_id(identifier: &str) -> Option<&str> {
    identifier
        .strip_prefix("mqtt:")
        .filter(|id| ["tcp:", "ssl:", "ws:", "wss:", "quic:"].iter().any(|it| id.starts_with(it)))
}

/// Returns a limit of connections as a number, or as `infinity`.
pub(super) fn connection_limit(limit: u64) -> Value {
    if limit >= UNLIMITED { json!("infinity") } else { json!(limit) }
}

async fn list(admin: &Admin, request: Request) -> Result<Reply> {
    let of_nodes = listeners::list(admin, Scope::Cluster).await?;
    let mut by_id = BTreeMap::<&str, Vec<(&str, &ListenerJson)>>::new();
    for (node, listeners) in &of_nodes {
        for (id, listener) in listeners.iter().filter_map(|it| Some((short_id(&it.identifier)?, it))) {
            by_id.entry(id).or_default().push((node, listener));
        }
    }
    let all = by_id.into_iter().filter_map(|(id, copies)| listener_json(id, &copies));
    Reply::ok(&all.filter(|it| request.query("type").is_none_or(|wanted| it["type"] == wanted)).collect::<Vec<_>>())
}

/// Formats a listener from its copies on the nodes.
fn listener_json(id: &str, copies: &[(&str, &ListenerJson)]) -> Option<Value> {
    let ((kind, name), (_, first)) = (id.split_once(':')?, copies.first()?);
    let of_node = |copy: &(&str, &ListenerJson)| json!({"node": copy.0, "status": status_json(&[*copy])});
    Some(json!({
        "id": id,
        "type": kind,
        "name": name,
        "enable": true,
        "bind": first.listen_on,
        "acceptors": first.acceptors,
        "number": copies.len(),
        "status": status_json(copies),
        "node_status": copies.iter().map(of_node).collect::<Vec<_>>(),
    }))
}

fn status_json(copies: &[(&str, &ListenerJson)]) -> Value {
    let all = || copies.iter().map(|(_, listener)| listener);
    let running = match all().filter(|listener| listener.running).count() {
        0 => json!(false),
        count if count == copies.len() => json!(true),
        _ => json!("inconsistent"),
    };
    json!({
        "running": running,
        "max_connections": connection_limit(all().map(|listener| listener.max_conns).fold(0, u64::saturating_add)),
        "current_connections": all().map(|listener| listener.current_conns).sum::<u64>(),
    })
}
