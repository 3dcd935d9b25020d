//! Listeners for MQTT. Version 5 names them `tcp:default`, without `mqtt:` in front.

use std::collections::{BTreeMap, BTreeSet};

use management::Admin;
use serde_json::{Value, json};

use super::listener_settings::switched_off;
use super::{Reply, Request, Result, Route, route_table};
use crate::api::listeners::{ListListeners, ListenerJson};
use crate::rest::{Scope, query};

pub(super) const ROUTES: &[Route] = route_table! {
    GET "listeners" Viewer list, "Lists the listeners for MQTT, with their state on each node. Filter: type.";
    GET "listeners_status" Viewer by_type, "Sums up the enabled listeners of each type.";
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
    let of_nodes = query::ask_scope(admin, Scope::Cluster, ListListeners).await?;
    let mut by_id = BTreeMap::<&str, Vec<(&str, &ListenerJson)>>::new();
    for (node, listeners) in &of_nodes {
        for (id, listener) in listeners.iter().filter_map(|it| Some((short_id(&it.identifier)?, it))) {
            by_id.entry(id).or_default().push((node, listener));
        }
    }
    let closed: Vec<_> = of_nodes.iter().map(|(node, _)| json!({"node": node, "status": status_json(&[])})).collect();
    let off = switched_off(admin).into_iter().filter(|(id, _)| !by_id.contains_key(id.as_str()));
    let off = off.filter_map(|(id, bind)| {
        let (kind, name) = id.split_once(':')?;
        Some(json!({
            "id": id, "type": kind, "name": name, "enable": false, "bind": bind, "acceptors": 0,
            "number": closed.len(), "status": status_json(&[]), "node_status": closed,
        }))
    });
    let all = by_id.iter().filter_map(|(id, copies)| listener_json(id, copies)).chain(off);
    Reply::ok(&all.filter(|it| request.query("type").is_none_or(|wanted| it["type"] == wanted)).collect::<Vec<_>>())
}

async fn by_type(admin: &Admin, _: Request) -> Result<Reply> {
    let of_nodes = query::ask_scope(admin, Scope::Cluster, ListListeners).await?;
    let mut by_kind = BTreeMap::<&str, Vec<(&str, &ListenerJson)>>::new();
    for (node, listeners) in &of_nodes {
        for (kind, listener) in
            listeners.iter().filter_map(|it| Some((short_id(&it.identifier)?.split_once(':')?.0, it)))
        {
            by_kind.entry(kind).or_default().push((node, listener));
        }
    }
    let all = by_kind.iter().map(|(kind, copies)| {
        let ids: BTreeSet<_> = copies.iter().filter_map(|(_, it)| short_id(&it.identifier)).collect();
        let nodes: Vec<_> = copies
            .chunk_by(|a, b| a.0 == b.0)
            .map(|own| json!({"node": own[0].0, "status": status_json(own)}))
            .collect();
        json!({"type": kind, "enable": true, "ids": ids, "status": status_json(copies), "node_status": nodes})
    });
    Reply::ok(&all.collect::<Vec<_>>())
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
