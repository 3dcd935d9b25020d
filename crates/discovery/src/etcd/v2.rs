//! The etcd requests of API v2, as EMQ X 4 sends them.

use std::time::Duration;

use hyper::{Method, StatusCode};
use serde_json::Value;

use super::client::Client;
use super::{Keys, LOCK_TTL, LOCK_WAIT};

/// Pause between attempts to take a lock that another node holds.
const LOCK_PAUSE: Duration = Duration::from_millis(500);

pub(super) async fn lock(client: &Client, keys: &Keys) -> Result<(), String> {
    let ttl = LOCK_TTL.as_secs().to_string();
    let free = [("ttl", ttl.as_str()), ("prevExist", "false"), ("value", &keys.node)];
    // The lock may belong to this node already: from before a crash, or because the answer to its request was lost.
    let own = [("ttl", ttl.as_str()), ("prevValue", &keys.node), ("value", &keys.node)];
    let end = tokio::time::Instant::now() + LOCK_WAIT;
    loop {
        let (status, answer) = client.request_v2(Method::PUT, &keys.lock_key(), &free).await?;
        if status != StatusCode::PRECONDITION_FAILED {
            return check_status(status, &answer);
        }
        let (status, answer) = client.request_v2(Method::PUT, &keys.lock_key(), &own).await?;
        if status.is_success() {
            return Ok(());
        }
        if tokio::time::Instant::now() >= end {
            let holder = answer["cause"].as_str().unwrap_or_default();
            return Err(format!("held by another node: {holder}"));
        }
        tokio::time::sleep(LOCK_PAUSE).await;
    }
}

pub(super) async fn unlock(client: &Client, keys: &Keys) -> Result<(), String> {
    let path = format!("{}?prevExist=true&prevValue={}", keys.lock_key(), keys.node);
    check_deleted(client.request_v2(Method::DELETE, &path, &[]).await?)
}

/// Returns the names of the registered nodes: the last parts of the keys.
pub(super) async fn list_nodes(client: &Client, keys: &Keys) -> Result<Vec<String>, String> {
    let path = format!("{}?recursive=true", keys.nodes_prefix().trim_end_matches('/'));
    let (status, answer) = client.request_v2(Method::GET, &path, &[]).await?;
    if status == StatusCode::NOT_FOUND {
        // No node has ever registered.
        return Ok(Vec::new());
    }
    check_status(status, &answer)?;
    let found = answer["node"]["nodes"].as_array().map(Vec::as_slice).unwrap_or_default();
    let name = |key: &Value| Some(key["key"].as_str()?.rsplit('/').next()?.to_owned());
    Ok(found.iter().filter_map(name).collect())
}

/// Creates or renews the key of this node.
pub(super) async fn register(client: &Client, keys: &Keys, ttl_secs: u64) -> Result<(), String> {
    let ttl = ttl_secs.to_string();
    let (status, answer) = client.request_v2(Method::PUT, &keys.own_node_key(), &[("ttl", &ttl)]).await?;
    check_status(status, &answer)
}

pub(super) async fn deregister(client: &Client, keys: &Keys) -> Result<(), String> {
    check_deleted(client.request_v2(Method::DELETE, &keys.own_node_key(), &[]).await?)
}

fn check_deleted((status, answer): (StatusCode, Value)) -> Result<(), String> {
    if status == StatusCode::NOT_FOUND { Ok(()) } else { check_status(status, &answer) }
}

fn check_status(status: StatusCode, answer: &Value) -> Result<(), String> {
    if status.is_success() {
        return Ok(());
    }
    Err(format!("{} {}", status.as_u16(), answer["message"].as_str().unwrap_or_default()))
}
