//! Messages to the replicas, and the way in which procedures send them.

use std::time::Duration;

use broker::Ticket;
use broker::replica::{
    BufferAnswer, BufferQuery, DelayedCopyAnswer, DelayedCopyQuery, DivisionRefusal, ImportScope, RequestBatch,
    SessionGroup, Sessions, SurvivingQueues,
};
use consensus::{Bytes, Fork, Recovery, StopRisk};
use futures_channel::oneshot;

use super::ClusterView;
use crate::{Reply, Timer};

/// The reserved ticket (wait id) for the confirmation of the replica's route changes. The broker's tickets start at 1.
pub const REPLICA_ROUTES: Ticket = Ticket(0);
const POLL_EVERY: Duration = Duration::from_millis(5);

/// A message to the replica.
pub enum ReplicaMessage {
    Batch(RequestBatch),
    View(Box<ClusterView>),
    /// All shards see the last changes of the routes.
    RoutesVisible,
    /// The journal is synced up to this address. This variant and the next two report the results of disk effects.
    Synced(SessionGroup, u64),
    WasRead(SessionGroup, u64, Vec<Bytes>),
    CheckpointWritten(SessionGroup, u64, bool),
    /// The journals that a division has made.
    Divided(Vec<Recovery<Sessions>>),
    /// Begins the division of the cluster. An error is a sentence for the operator.
    Divide(Reply<Result<(), String>>),
    CheckDivision(Reply<Option<DivisionRefusal>>),
    /// Starts an import. This and `Import` reply `None` while the Raft log accepts no import. `Import` replies once it is
    /// applied.
    BeginImport(Box<ImportScope>, Reply<Option<SurvivingQueues>>),
    Import(Vec<u8>, Reply<Option<()>>),
    ImportProgress(Option<ImportCounts>),
    ImportDamaged(usize),
    /// The session state that was set aside for import has been freed from memory.
    ImportRead,
    /// The node joins or leaves a cluster; the `Fork` selects the sessions to import afterwards. Replies when the journal is
    /// empty.
    Wipe(Option<Fork>, Reply<()>),
    /// Replies true once clients may connect.
    IsReady(Reply<bool>),
    /// Announces the stop of the node. Replies whether the hand-over has ended, and what an exit would cost now.
    Stop(Reply<(bool, StopRisk)>),
    /// Sets whether the node is about to leave its cluster, so that its replicas move to other nodes.
    SetLeaving(bool, Reply<LeaveProgress>),
    /// Enables replicated sessions although the settings do not.
    Want,
    IsWantedByOthers(Reply<bool>),
    /// Lets the node create a new Raft log although its seed nodes do not answer. Replies true if it was waiting for them.
    Found(Reply<bool>),
    /// `Copies` and `Buffer` queries are not answered while the node joins or leaves a cluster.
    Copies(SessionGroup, DelayedCopyQuery, Reply<DelayedCopyAnswer>),
    Buffer(BufferQuery, Reply<BufferAnswer>),
    /// Replies whether this node is the Raft leader, in a divided cluster that of the first group; `None` if there is no leader.
    IsLeader(Reply<Option<bool>>),
}

/// Progress of a running import, in numbers of messages.
#[derive(Clone, Copy, Debug)]
pub struct ImportCounts {
    pub done: u64,
    pub total: u64,
}

/// The state of a hand-over before a leave. It changes while replicas move.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaveProgress {
    /// True if the other nodes can continue without this node.
    pub is_done: bool,
    /// The voters of all groups that run on this node.
    pub votes: usize,
    /// The bytes that the moves of the cluster have copied, and the messages that this node has imported.
    pub work: u64,
    /// True if the cluster has other members, but none of them runs.
    pub is_last: bool,
    pub has_sessions: bool,
}

/// The access of a procedure to the replicas of its node.
pub trait AskReplica: Timer {
    /// Sends a message at once. Messages keep their order.
    fn tell_replica(&self, message: ReplicaMessage);

    /// Sends a query and waits for the answer. Returns `None` if the node stops, or if the replica drops the query.
    async fn ask_replica<T>(&self, query: impl FnOnce(Reply<T>) -> ReplicaMessage) -> Option<T> {
        let (reply, answer) = oneshot::channel();
        self.tell_replica(query(reply));
        answer.await.ok()
    }

    /// Repeats a query until the replica answers true or the node stops.
    async fn poll_replica_until_true(&self, query: impl Fn(Reply<bool>) -> ReplicaMessage) {
        while self.ask_replica(&query).await == Some(false) {
            self.sleep(POLL_EVERY).await;
        }
    }
}
