//! The wait for the records that are on their way from the shards of this node into the Raft log.

use std::time::Duration;

use futures_util::future::join_all;
use node::Node;
use node::shard::message::ShardHandle;
use tokio::time::{Instant, sleep, timeout};

/// It is below the time for an answer to a peer.
const LIMIT: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(5);

/// Returns when all records so far are in the Raft log, or after 3 s.
pub(super) async fn wait_for_log(node: &Node) {
    let began = Instant::now();
    let _ = timeout(LIMIT, join_all(node.shards.iter().map(is_logged))).await;
    // The other replicas and the consumers get them a little later. After a short wait the recent stamps cover that time.
    sleep(began.elapsed() / 4).await;
}

async fn is_logged(shard: &ShardHandle) -> Option<()> {
    let batch = shard.query(|view| view.shard.batch_of_records()).await.ok()?;
    while !shard.query(move |view| view.shard.is_logged(batch)).await.ok()? {
        sleep(POLL).await;
    }
    Some(())
}
