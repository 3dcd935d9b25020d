//! A node that stops or leaves hands over its replicated sessions to the other nodes.

use std::time::Duration;

use futures_channel::oneshot;

use super::driver::LifecycleDriver;
use crate::replica::{LeaveProgress, ReplicaMessage};
use crate::shard_task::ShardTask;

/// Time limit for the hand-over before a leave. In a divided cluster it is `MOVE_PATIENCE`, from the last progress on.
const HAND_OVER_LIMIT: Duration = Duration::from_secs(10);
const MOVE_PATIENCE: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Departure {
    /// The remaining voters must form a quorum. The stop sets the time limit.
    Stop,
    /// No journal may be left to import, and the replicas must have moved.
    Leave,
}

impl Departure {
    /// Tells the other replicas that this node is about to go. Returns `None` if its own replica has ended.
    pub async fn announce(self, node: &impl LifecycleDriver) -> Option<LeaveProgress> {
        if self == Departure::Leave {
            return node.ask_replica(|reply| ReplicaMessage::SetLeaving(true, reply)).await;
        }
        let is_done = node.ask_replica(|reply| ReplicaMessage::SetStopping(true, reply)).await?;
        Some(LeaveProgress { is_done, ..LeaveProgress::default() })
    }

    /// Waits until the other nodes can continue without this one. Returns `None` if that takes too long.
    pub async fn hand_over(self, node: &impl LifecycleDriver) -> Option<()> {
        let (mut last, mut since) = (LeaveProgress::default(), node.now());
        while let progress = self.announce(node).await?
            && !progress.is_done
        {
            let (limit, pause_ms) = match self {
                Departure::Stop => (Duration::MAX, 5),
                Departure::Leave if node.facts().await.is_divided => {
                    if progress != last {
                        (last, since) = (progress, node.now());
                    }
                    (MOVE_PATIENCE, 50)
                }
                Departure::Leave => (HAND_OVER_LIMIT, 5),
            };
            if node.since(since) >= limit {
                return None;
            }
            node.sleep(Duration::from_millis(pause_ms)).await;
        }
        Some(())
    }
}

/// Hands over the replicas, and then runs `command`, which leaves the cluster. Returns `None` if the hand-over takes too long.
pub async fn leave<T>(node: &impl LifecycleDriver, command: impl Future<Output = T>) -> Option<T> {
    let _leaving = Leaving(node);
    Departure::Leave.hand_over(node).await?;
    Some(command.await)
}

/// Keeps the replicas of a node away until it is dropped. A node that is still a member then takes its share again.
struct Leaving<'a, D: LifecycleDriver>(&'a D);

impl<D: LifecycleDriver> Drop for Leaving<'_, D> {
    fn drop(&mut self) {
        self.0.tell_replica(ReplicaMessage::SetLeaving(false, oneshot::channel().0));
    }
}

/// Starts replicating all persistent sessions of this node. Returns the number of sessions that are not replicated yet.
pub async fn replicate_all_sessions(node: &impl LifecycleDriver) -> usize {
    node.tell_replica(ReplicaMessage::Want);
    let mut left = 0;
    for shard in 0..node.shard_count() {
        left += node.ask_shard(shard, ShardTask::ReplicateAll).await.unwrap_or(0);
    }
    left
}

/// Replicates the in-memory sessions if the node is being restarted to switch to `quorum`, because they would be lost. The
/// switch is detected from the configuration files, or from another node that already runs with that setting.
pub(super) async fn replicate_before_mode_switch(node: &impl LifecycleDriver, limit: Duration) {
    let deadline = node.after(limit);
    if node.ask_replica(ReplicaMessage::IsWantedByOthers).await != Some(true)
        && node.timeout(node.until(deadline), node.will_replicate()).await != Some(true)
    {
        return;
    }
    while let sessions @ 1.. = replicate_all_sessions(node).await {
        if node.now() >= deadline {
            return tracing::error!(
                sessions,
                "sessions are not replicated yet, and those in memory end with this node: run `emqx_ctl durable adopt` before the next \
                 node stops"
            );
        }
        node.sleep(Duration::from_millis(20)).await;
    }
}
