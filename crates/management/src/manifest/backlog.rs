//! Finds out whether a change would delete waiting records.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::Admin;
use crate::rule_engine::buffers::find_buffer;

/// Time in which a working receiver takes the records that wait when a run begins.
const FLOW_WAIT: Duration = Duration::from_secs(3);
/// Time in which a buffer without new records must become empty.
const DRAIN_WAIT: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(50);

#[derive(Clone)]
pub struct Buffer {
    pub name: String,
    /// True if it is in the Raft log, so that each node knows all its records.
    pub is_replicated: bool,
}

/// Describes the buffers that have dead letters, or records that their receivers do not take at once.
pub async fn stuck(admin: &Admin, buffers: &[Buffer]) -> Vec<String> {
    let began = Instant::now();
    wait(admin, buffers, FLOW_WAIT, |oldest| oldest >= began.elapsed()).await
}

/// Waits until the buffers are empty, and describes the others.
pub async fn drain(admin: &Admin, buffers: &[Buffer]) -> Vec<String> {
    wait(admin, buffers, DRAIN_WAIT, |_| true).await
}

/// Waits while a buffer has a record whose age `counts`.
async fn wait(admin: &Admin, buffers: &[Buffer], limit: Duration, counts: impl Fn(Duration) -> bool) -> Vec<String> {
    let (end, mut found) = (Instant::now() + limit, Vec::new());
    let is_complete = buffers.is_empty() || admin.node.cluster_status().await.stopped_nodes.is_empty();
    for Buffer { name, is_replicated } in buffers {
        loop {
            let nodes = find_buffer(admin, name).await.unwrap_or_default();
            let all = || nodes.iter().map(|node| &node.metrics);
            let waits = all().any(|it| it.queued > 0 && counts(Duration::from_millis(it.oldest_ms)));
            let has_dead_letters = all().any(|it| it.dead_letters > 0);
            if waits && !has_dead_letters && Instant::now() < end {
                sleep(POLL).await;
                continue;
            }
            let has_all_answers = is_complete && crate::silent::missing_nodes().is_empty();
            if waits || has_dead_letters {
                found.push(format!("the buffer {name} has {}", if waits { "waiting records" } else { "dead letters" }));
            } else if if *is_replicated && admin.node.has_raft_log() { nodes.is_empty() } else { !has_all_answers } {
                found.push(format!("the buffer {name} may have waiting records on a node that cannot be asked"));
            }
            break;
        }
    }
    found
}
