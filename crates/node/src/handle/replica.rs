//! The replicated sessions: their status, and their hand-over to the other nodes before this node stops or leaves.

use std::sync::atomic::Ordering;
use std::time::Duration;

use config::Settings;
use control::replica::{AskReplica, LeaveProgress, ReplicaMessage, Routes, is_replication_enabled};
use tokio::time::{Instant, timeout_at};

use super::Node;
use crate::shard::message::{ShardCommand, ShardHandle, ShardMessage};
use crate::status::StoredSessions;

/// Time limit for the hand-over before a leave. In a divided cluster it is `MOVE_PATIENCE`, from the last progress on.
const HAND_OVER_LIMIT: Duration = Duration::from_secs(10);
const MOVE_PATIENCE: Duration = Duration::from_secs(30);

/// Keeps the replicas of a node away until it is dropped. A node that is still a member then takes its share again.
pub struct HandOver(ShardHandle);

impl Drop for HandOver {
    fn drop(&mut self) {
        let (reply, _) = futures_channel::oneshot::channel();
        self.0.sender.send(ShardMessage::Replica(ReplicaMessage::SetLeaving(false, reply)));
    }
}

impl Node {
    /// True if the replicated sessions are in twelve groups, of which this node may have only some.
    pub fn is_divided(&self) -> bool {
        self.shared.is_divided.load(Ordering::Relaxed)
    }

    /// Begins to divide the replicated sessions of the cluster into twelve groups, unless that has begun. The status shows its end.
    ///
    /// # Errors
    /// The reason why the division cannot begin now.
    pub async fn divide_sessions(&self) -> Result<(), String> {
        let answer = self.ask_replica(ReplicaMessage::Divide).await;
        answer.unwrap_or_else(|| Err("this node is stopping".into()))
    }

    /// Returns the reason why the replica of this node would refuse a division now.
    pub async fn division_refusal(&self) -> Option<broker::replica::DivisionRefusal> {
        self.ask_replica(ReplicaMessage::CheckDivision).await?
    }

    /// Returns the sessions on the disk of this node, with the status of its replica; `None` if the node stops.
    pub async fn stored_sessions(&self) -> Option<StoredSessions> {
        self.ask_all(ShardCommand::DurableSessions).await.into_iter().reduce(|mut all, shard| {
            all.enabled |= shard.enabled;
            all.replica = all.replica.or(shard.replica);
            all.sessions += shard.sessions;
            all.log_bytes += shard.log_bytes;
            all.waiting += shard.waiting;
            all.waiting_ms = all.waiting_ms.max(shard.waiting_ms);
            all
        })
    }

    /// Returns the routes that only the replicated sessions have. In a divided cluster each node has a part of them.
    pub async fn replicated_routes(&self) -> Option<Routes> {
        self.shards[0].ask(ShardCommand::ReplicatedRoutes).await.ok()?
    }

    /// True if a Raft log exists and all members support the current version of its state machine rules.
    pub fn has_current_log(&self) -> bool {
        self.shared.has_current_log.load(Ordering::Relaxed)
    }

    /// Returns whether this node leads the Raft log; `None` while there is no leader, or if the node stops.
    pub async fn is_raft_leader(&self) -> Option<bool> {
        self.ask_replica(ReplicaMessage::IsLeader).await?
    }

    /// Lets the node create a Raft log although its seeds do not answer. Returns false if it was not waiting for them.
    pub async fn force_new_raft_log(&self) -> bool {
        self.ask_replica(ReplicaMessage::Found).await == Some(true)
    }

    /// Waits until the replica is ready for clients.
    pub async fn wait_for_replica(&self) {
        self.poll_replica_until_true(ReplicaMessage::IsReady).await;
    }

    /// Tells the other replicas whether this node is about to stop.
    pub async fn set_replica_stopping(&self, is_stopping: bool) {
        self.ask_replica(|reply| ReplicaMessage::SetStopping(is_stopping, reply)).await;
    }

    /// Waits until no journal is left to import, and the other nodes have taken over the replicas of this one. Returns `None` if
    /// that takes too long.
    pub async fn hand_over_replicas(&self) -> Option<HandOver> {
        let hand_over = HandOver(self.shards[0].clone());
        let (mut last, mut since) = (LeaveProgress::default(), Instant::now());
        loop {
            let progress = self.ask_replica(|reply| ReplicaMessage::SetLeaving(true, reply)).await?;
            if progress.is_done {
                return Some(hand_over);
            }
            let is_divided = self.is_divided();
            if is_divided && progress != last {
                (last, since) = (progress, Instant::now());
            }
            if since.elapsed() >= if is_divided { MOVE_PATIENCE } else { HAND_OVER_LIMIT } {
                return None;
            }
            tokio::time::sleep(Duration::from_millis(if is_divided { 50 } else { 5 })).await;
        }
    }

    /// Starts replicating all persistent sessions of this node. Returns the number of sessions that are not replicated yet.
    pub async fn replicate_all_sessions(&self) -> usize {
        self.shards[0].sender.send(ShardMessage::Replica(ReplicaMessage::Want));
        let mut left = 0;
        for shard in &self.shards {
            left += shard.ask(ShardCommand::AdoptAll).await.unwrap_or(0);
        }
        left
    }

    /// Replicates the in-memory sessions if the node is being restarted to switch to `quorum`, because they would be lost. The
    /// switch is detected from the configuration files, or from another node that already runs with that setting.
    pub async fn replicate_before_mode_switch(&self, settings: &Settings, deadline: Instant) {
        if is_replication_enabled(settings)
            || !(self.ask_replica(ReplicaMessage::IsWantedByOthers).await == Some(true)
                || is_enabled_in_config_files(settings, deadline).await)
        {
            return;
        }
        loop {
            let sessions = self.replicate_all_sessions().await;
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

    /// Waits until the remaining voters form a quorum without this node. Returns false if they do not by the deadline.
    pub async fn hand_over_vote(&self, deadline: Instant) -> bool {
        let handed_over = self.poll_replica_until_true(|reply| ReplicaMessage::SetStopping(true, reply));
        let is_in_time = timeout_at(deadline, handed_over).await.is_ok();
        if !is_in_time {
            tracing::error!(
                "the other nodes have not taken over the replicated sessions in time. If `emqx_ctl durable status` shows no quorum there, \
             start this node again and wait until they have caught up"
            );
        }
        is_in_time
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
