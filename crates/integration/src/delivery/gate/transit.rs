//! Waits for the records that are in flight from the shards of this node to the Raft log.

use std::time::Duration;

use broker::replica::SessionGroups;
use futures_util::future::join_all;
use node::Node;
use tokio::time::{Instant, sleep, timeout};

/// Maximum wait for the Raft log. It is shorter than the time for which a peer waits for the answer.
const LIMIT: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(5);

/// Waits until all records created so far for these session groups are in the Raft log, for at most 3 s.
pub(super) async fn wait_for_log(node: &Node, subgroups: SessionGroups) {
    let began = Instant::now();
    let _ =
        timeout(LIMIT, join_all((0..node.shard_count()).map(|shard| wait_until_logged(node, shard, subgroups)))).await;
    // Other replicas and consumers get the records a little later. This sleep covers a part of that delay, and the list of
    // recently issued timestamps covers the rest.
    sleep(began.elapsed() / 4).await;
}

async fn wait_until_logged(node: &Node, shard: usize, subgroups: SessionGroups) -> Option<()> {
    let batch = node.query_shard(shard, move |view| view.shard.raft_log().latest_position(subgroups)).await.ok()?;
    while !node
        .query_shard(shard, move |view| {
            view.shard.raft_log().is_committed_for_all(batch) || view.shard.raft_log().is_lost(batch)
        })
        .await
        .ok()?
    {
        sleep(POLL).await;
    }
    Some(())
}
