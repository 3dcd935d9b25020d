//! A node that stops or leaves hands over its replicated sessions to the other nodes.

use std::time::Duration;

use consensus::StopRisk;
use futures_channel::oneshot;

use super::driver::LifecycleDriver;
use super::hand_over::{FLUSH_LIMIT, flush, hand_over_clients};
use super::phase::LifecyclePhase;
use crate::replica::{LeaveProgress, ReplicaMessage};
use crate::shard_task::ShardTask;

/// Time limit for the hand-over before a leave. In a divided cluster it is `MOVE_PATIENCE`, from the last progress on.
const HAND_OVER_LIMIT: Duration = Duration::from_secs(10);
const MOVE_PATIENCE: Duration = Duration::from_secs(30);

/// Tells the other replicas that this node stops. Returns whether the hand-over has ended, and what an exit would cost now.
pub(super) async fn announce_stop(node: &impl LifecycleDriver) -> (bool, StopRisk) {
    node.ask_replica(ReplicaMessage::Stop).await.unwrap_or((true, StopRisk::None))
}

/// Waits while a group needs this stopping node for its quorum or for a copy.
pub(super) async fn wait_for_copies(node: &impl LifecycleDriver) {
    while matches!(announce_stop(node).await, (false, risk) if risk != StopRisk::None) {
        node.sleep(Duration::from_millis(20)).await;
    }
}

/// Waits up to `limit` until the other nodes let this one stop. Returns what its exit costs them.
pub(super) async fn wait_for_consent(node: &impl LifecycleDriver, limit: Duration) -> StopRisk {
    // Without an answer, only an undivided node knows that each other one has a copy.
    let mut last = (false, if node.facts().await.is_divided { StopRisk::NoCopy } else { StopRisk::None });
    let poll = async {
        last = announce_stop(node).await;
        while !last.0 {
            node.sleep(Duration::from_millis(5)).await;
            last = announce_stop(node).await;
        }
    };
    let is_late = node.timeout(limit, poll).await.is_none();
    let (_, risk) = last;
    if is_late && risk == StopRisk::None {
        tracing::warn!(
            "the node stops before the other nodes have confirmed its last steps. Its replicated sessions keep what was \
             acknowledged. If `flockmq durable status` shows no quorum on a node that stays, start this node again"
        );
    } else if is_late {
        tracing::error!(
            "the other nodes have not taken over the replicated sessions in time. If `flockmq durable status` shows no quorum there, \
             start this node again and wait until they have caught up"
        );
    }
    risk
}

/// Waits until no journal is left to import, and the replicas have moved. Returns `None` if that takes too long, if the node stops,
/// or if no member runs that could take its sessions.
async fn move_replicas(node: &impl LifecycleDriver) -> Option<()> {
    let (mut last, mut since) = (LeaveProgress::default(), node.now());
    while node.service().phase() != LifecyclePhase::Stopping {
        let progress = node.ask_replica(|reply| ReplicaMessage::SetLeaving(true, reply)).await?;
        if progress.is_last && (progress.has_sessions || has_own_sessions(node).await) {
            tracing::warn!(
                "the node stays in its cluster, because no member runs that could take its sessions. Start one, or remove them \
                 with `flockmq cluster force-leave`"
            );
            return None;
        }
        if progress.is_done {
            return Some(());
        }
        let is_divided = node.facts().await.is_divided;
        if is_divided && progress != last {
            (last, since) = (progress, node.now());
        }
        let (limit, pause_ms) = if is_divided { (MOVE_PATIENCE, 50) } else { (HAND_OVER_LIMIT, 5) };
        if node.since(since) >= limit {
            break;
        }
        node.sleep(Duration::from_millis(pause_ms)).await;
    }
    None
}

/// Hands over replicas and sessions, and then runs `command`, which leaves the cluster. Returns `None` if the hand-over takes too long.
pub async fn leave<T>(node: &impl LifecycleDriver, command: impl Future<Output = T>) -> Option<T> {
    let _leaving = Leaving(node);
    move_replicas(node).await?;
    if has_own_sessions(node).await {
        node.service().is_leaving = true;
        let cause = hand_over_clients(node, node.facts().await.stop.timeout, &|_| {}).await;
        if cause.is_some() && has_own_sessions(node).await {
            tracing::warn!(cause, "the node stays in its cluster, because sessions could not move to another node");
            return None;
        }
        flush(node, FLUSH_LIMIT).await;
        // The ends of the connections are further requests for the Raft log.
        move_replicas(node).await?;
    }
    Some(command.await)
}

/// True if the node has persistent sessions in memory.
async fn has_own_sessions(node: &impl LifecycleDriver) -> bool {
    node.query_shards(|shard| shard.directory().sessions_in_memory() > 0).await.contains(&true)
}

/// Keeps the replicas of a node away until it is dropped. A node that is still a member then takes its share again.
struct Leaving<'a, D: LifecycleDriver>(&'a D);

impl<D: LifecycleDriver> Drop for Leaving<'_, D> {
    fn drop(&mut self) {
        self.0.service().is_leaving = false;
        self.0.tell_replica(ReplicaMessage::SetLeaving(false, oneshot::channel().0));
        // That message also withdraws a stop.
        if self.0.service().phase() == LifecyclePhase::Stopping {
            self.0.tell_replica(ReplicaMessage::Stop(oneshot::channel().0));
        }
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
                "sessions are not replicated yet, and those in memory end with this node: run `flockmq durable adopt` before the next \
                 node stops"
            );
        }
        node.sleep(Duration::from_millis(20)).await;
    }
}
