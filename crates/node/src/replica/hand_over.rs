//! Hands sessions and Raft votes over to the other nodes before this node stops or leaves.

use std::time::Duration;

use config::Settings;
use tokio::time::{Instant, timeout_at};

use super::{ReplicaMessage, ask_replica, is_replication_enabled, poll_replica_until_true};
use crate::shard::message::{ShardCommand, ShardHandle, ShardMessage};

/// Starts replicating all persistent sessions of this node. Returns the number of sessions that are not replicated yet.
pub async fn replicate_all_sessions(shards: &[ShardHandle]) -> usize {
    shards[0].sender.send(ShardMessage::Replica(ReplicaMessage::Want));
    let mut left = 0;
    for shard in shards {
        left += shard.ask(ShardCommand::AdoptAll).await.unwrap_or(0);
    }
    left
}

/// Replicates the in-memory sessions if the node is being restarted to switch to `quorum`, because they would be lost. The
/// switch is detected from the configuration files, or from another node that already runs with that setting.
pub async fn replicate_before_mode_switch(shards: &[ShardHandle], settings: &Settings, deadline: Instant) {
    if is_replication_enabled(settings)
        || !(ask_replica(shards, ReplicaMessage::IsWantedByOthers).await == Some(true)
            || is_enabled_in_config_files(settings, deadline).await)
    {
        return;
    }
    loop {
        let sessions = replicate_all_sessions(shards).await;
        if sessions == 0 {
            return;
        }
        if Instant::now() >= deadline {
            return tracing::error!(
                sessions,
                "sessions are not replicated yet, and those in memory end with this node: run `emqx_ctl durable adopt` before the next \
                 node stops"
            );
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Returns whether the configuration files enable replication. They are read on another thread, so that peer links stay
/// alive.
async fn is_enabled_in_config_files(settings: &Settings, deadline: Instant) -> bool {
    let root = settings.root.clone();
    let read = move || {
        config::load(&root, &config::Environment::from_process()).is_ok_and(|next| is_replication_enabled(&next))
    };
    matches!(timeout_at(deadline, tokio::task::spawn_blocking(read)).await, Ok(Ok(true)))
}

/// Waits until the remaining voters form a quorum without this node.
pub async fn hand_over_vote(shards: &[ShardHandle], deadline: Instant) {
    let handed_over = poll_replica_until_true(shards, |reply| ReplicaMessage::SetStopping(true, reply));
    if timeout_at(deadline, handed_over).await.is_err() {
        tracing::error!(
            "the other nodes have not taken over the replicated sessions in time. If `emqx_ctl durable status` shows no quorum there, \
             start this node again and wait until they have caught up"
        );
    }
}
