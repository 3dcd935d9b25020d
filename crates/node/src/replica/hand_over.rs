//! Sessions and votes go to the other nodes before this one stops or leaves.

use std::time::Duration;

use config::Settings;
use tokio::time::{Instant, timeout_at};

use super::{ReplicaMessage, ask, is_wanted, until};
use crate::shard::message::{ShardCommand, ShardHandle, ShardMessage};

/// Has all persistent sessions of this node replicated from now on. Returns the number that are not yet.
pub async fn adopt_all(shards: &[ShardHandle]) -> usize {
    shards[0].sender.send(ShardMessage::Replica(ReplicaMessage::Want));
    let mut left = 0;
    for shard in shards {
        left += shard.ask(ShardCommand::AdoptAll).await.unwrap_or(0);
    }
    left
}

/// A node that is restarted to switch to `quorum` would lose the sessions in its memory. Its file has the new setting then, or
/// another node runs with it.
pub async fn adopt_if_switching(shards: &[ShardHandle], settings: &Settings, deadline: Instant) {
    if is_wanted(settings)
        || !(ask(shards, ReplicaMessage::IsWantedByOthers).await == Some(true)
            || is_wanted_by_files(settings, deadline).await)
    {
        return;
    }
    loop {
        let sessions = adopt_all(shards).await;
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

/// The control thread must not read the files, as it keeps the links to the other nodes alive.
async fn is_wanted_by_files(settings: &Settings, deadline: Instant) -> bool {
    let root = settings.root.clone();
    let read =
        move || config::load(&root, &config::Environment::of_process()).is_ok_and(|next| is_wanted(&next));
    matches!(timeout_at(deadline, tokio::task::spawn_blocking(read)).await, Ok(Ok(true)))
}

/// Waits until the voters that stay are a quorum without this node.
pub async fn before_stop(shards: &[ShardHandle], deadline: Instant) {
    let handed_over = until(shards, |reply| ReplicaMessage::SetStopping(true, reply));
    if timeout_at(deadline, handed_over).await.is_err() {
        tracing::error!(
            "the other nodes have not taken over the replicated sessions in time. If `emqx_ctl durable status` shows no quorum there, \
             start this node again and wait until they have caught up"
        );
    }
}
