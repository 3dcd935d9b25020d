//! The first start with the sessions of another broker. They are restored like `local` sessions, and then move into the Raft log.
//! Their session log stays until they are there, so a crash loses none.

use std::sync::Arc;
use std::time::{Duration, Instant};

use broker::StoredSession;

use super::Node;

/// Time without progress after which the log says why the start waits.
const WARN_AFTER: Duration = Duration::from_secs(15);

impl Node {
    /// Removes the inflight messages of the sessions that an interrupted start has already moved. The Raft log recognizes
    /// a queued message that comes again, but would deliver an inflight message twice.
    pub(super) async fn skip_adopted_inflight(&self, sessions: &mut [StoredSession]) {
        self.wait_for_replica().await;
        for part in sessions.chunks_mut(10_000) {
            let ids: Vec<Arc<str>> = part.iter().map(|session| session.client_id().into()).collect();
            let asked = self.query_shard(0, move |view| {
                ids.iter().map(|id| view.replica.is_some_and(|replica| replica.is_adopted(id))).collect::<Vec<_>>()
            });
            for (session, is_adopted) in part.iter_mut().zip(asked.await.unwrap_or_default()) {
                if is_adopted {
                    session.forget_inflight();
                }
            }
        }
    }

    /// Waits until the Raft log has all sessions that belong there. It has no time limit, as their session log is removed next.
    pub(super) async fn wait_for_adoption(&self) {
        let (mut least, mut since) = (usize::MAX, Instant::now());
        loop {
            let sessions: usize = self
                .query_all_shards(|view| view.shard.raft_log().unadopted_count(view.shard.directory()))
                .await
                .into_iter()
                .sum();
            if sessions == 0 {
                return;
            }
            if sessions < least {
                (least, since) = (sessions, Instant::now());
            } else if since.elapsed() > WARN_AFTER {
                tracing::warn!(
                    sessions,
                    "the start waits until the imported sessions are stored: check disk and memory"
                );
                since = Instant::now();
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}
