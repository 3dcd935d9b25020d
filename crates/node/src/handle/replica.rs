//! The replicated sessions: their status, and the commands about them.

use std::sync::atomic::Ordering;
use std::time::Duration;

use broker::replica::{BufferAnswer, BufferOperation, BufferQuery, SessionGroups};
use broker::streams::log::Query;
use control::lifecycle;
use control::replica::{AskReplica, ReplicaMessage};
use tokio::time::{Instant, timeout_at};

use super::Node;
use crate::shard::message::ShardCommand;
use crate::status::StoredSessions;

/// Time limit for a read through a quorum. It covers an election.
const QUORUM_LIMIT: Duration = Duration::from_secs(5);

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
            all.waiting += shard.waiting;
            all.waiting_ms = all.waiting_ms.max(shard.waiting_ms);
            all
        })
    }

    /// True if a Raft log exists.
    pub fn has_raft_log(&self) -> bool {
        self.shared.has_raft_log.load(Ordering::Relaxed)
    }

    /// Waits until the replicas of this node have all that was committed before the call. An empty entry in each session group
    /// proves that, and changes nothing if it is committed later. Returns false without a quorum. A cluster without a Raft log
    /// needs half of its members.
    pub async fn read_through_quorum(&self) -> bool {
        if !self.has_raft_log() {
            let status = self.cluster_status().await;
            return status.running_nodes.len() >= status.stopped_nodes.len();
        }
        let (log, deadline) = (self.sink_buffers(), Instant::now() + QUORUM_LIMIT);
        let propose =
            |group| log.ask(BufferQuery { group, operation: BufferOperation::Declared(Query::Change(Vec::new())) });
        for answer in Vec::from_iter(SessionGroups::all(self.is_divided()).iter().map(propose)) {
            if !matches!(timeout_at(deadline, answer).await, Ok(Ok(BufferAnswer::Declared(_)))) {
                return false;
            }
        }
        true
    }

    /// The bytes that a queue or buffer may have by default: see [`config::queue_room`]. The value follows the nodes of the cluster.
    pub fn queue_room(&self) -> u64 {
        let known = Some(self.shared.smallest_disk.load(Ordering::Relaxed)).filter(|size| *size < u64::MAX);
        let own = || Some(platform::host::disk_space(&self.settings().node.data_dir)?.1);
        config::queue_room(known.or_else(own).unwrap_or(u64::MAX))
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

    /// Hands over the replicas, and leaves the cluster. Returns `None` if the hand-over takes too long.
    pub async fn leave_cluster(&self) -> Option<cluster::Outcome> {
        lifecycle::leave(self, self.change_membership(cluster::Command::Leave)).await
    }

    /// See [`lifecycle::replicate_all_sessions`].
    pub async fn replicate_all_sessions(&self) -> usize {
        lifecycle::replicate_all_sessions(self).await
    }
}
