//! Waits until all running nodes act on the writes of a run.

use std::time::Duration;

use auth::Kind;
use node::{Node, RecordKind};
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::access::records;
use crate::access::removed_users::disconnect_users;
use crate::{Admin, Result, Scope, query, query_table};

/// A node writes a random number under its name after a run. Peers get writes in their order, so they then have all.
const MARKS: RecordKind = RecordKind("apply_mark1");
const MARK_WAIT: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(10);
/// Size of the names in one query. A single name may be longer.
const NAMES_BYTES_MAX: usize = 16 << 10;

query_table! {
    "AwaitApply1" AwaitMark(writer: String, mark: u64) -> bool = |admin| await_mark(&admin.node, &writer, mark).await;
    "DisconnectUsers1" Disconnect(users: Vec<(Kind, String)>) -> bool = |admin| disconnect_users(&admin.node, users).await;
}

/// Waits until the running members have the records that this node has written, and then disconnects the clients of these users.
/// Returns the members that have not done both.
pub async fn settle(admin: &Admin, mut users: Vec<(Kind, String)>) -> Result<Vec<String>> {
    let (node, mark) = (&admin.node, u64::from_ne_bytes(platform::random::bytes()));
    records::write(node, vec![(MARKS.key(node.name()), Some(json!(mark)))]).await?;
    let mut missing = node.cluster_status().await.stopped_nodes;
    let wait = AwaitMark(node.name().to_owned(), mark);
    let mut replies = query::query_scope_outcomes(admin, Scope::Cluster, 2 * MARK_WAIT, wait).await?;
    while !users.is_empty() {
        let (mut part, mut bytes) = (Vec::new(), 0);
        while let Some(user) = users.pop_if(|_| bytes < NAMES_BYTES_MAX) {
            bytes += user.1.len() + 16;
            part.push(user);
        }
        // A node that has failed once would cost a time-out for each part.
        missing.extend(replies.extract_if(.., |(_, reply)| !matches!(reply, Ok(true))).map(|(name, _)| name));
        let nodes = Vec::from_iter(replies.into_iter().map(|(name, _)| name));
        let outcomes = query::query_nodes(admin, &nodes, MARK_WAIT, Disconnect(part)).await;
        replies = outcomes.into_iter().map(|(name, reply)| (name, Ok(reply.unwrap_or(false)))).collect();
    }
    missing.extend(replies.into_iter().filter(|(_, reply)| !matches!(reply, Ok(true))).map(|(name, _)| name));
    missing.sort();
    missing.dedup();
    Ok(missing)
}

async fn await_mark(node: &Node, writer: &str, mark: u64) -> bool {
    let arrival = async {
        while node.records(MARKS).get(writer).as_deref() != Some(mark.to_string().as_bytes()) {
            sleep(POLL).await;
        }
    };
    timeout(MARK_WAIT, arrival).await.is_ok()
}
