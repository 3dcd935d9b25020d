//! Messages to the replica, and its view of the cluster.

use std::sync::Arc;

use broker::replica::{
    BufferAnswer, BufferQuery, DelayedCopyAnswer, DelayedCopyQuery, DivisionRefusal, ImportScope, RequestBatch,
    SessionGroup, SurvivingQueues,
};
use broker::routing::routes::Destination;
use consensus::{Bytes, Fork, MemberState, NodeKey};

use super::journal::OpenedParts;
use crate::shard::message::Reply;

/// The cluster as the control thread sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterView {
    pub own: NodeKey,
    pub name: String,
    pub incarnation: u64,
    pub others: Vec<OtherNode>,
}

/// Another current or former member of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherNode {
    pub key: NodeKey,
    pub name: String,
    pub standing: MemberState,
    pub destination: Option<Destination>,
}

/// Iterator over routes: each is a topic filter with the name of a node.
pub type Routes = Box<dyn Iterator<Item = (Arc<str>, String)> + Send>;

/// A message to the replica.
pub enum ReplicaMessage {
    Batch(RequestBatch),
    View(Box<ClusterView>),
    /// The journal is synced up to this address. This variant and the next two report the results of disk effects.
    Synced(SessionGroup, u64),
    WasRead(SessionGroup, u64, Vec<Bytes>),
    CheckpointWritten(SessionGroup, u64, bool),
    /// The journals that a division has made, and the number of wipes before it began.
    Divided(Box<OpenedParts>, u64),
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
    /// Sets whether the node is about to stop. Replies true if the other nodes can continue without this node.
    SetStopping(bool, Reply<bool>),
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

/// A function that sends a message to the replica.
pub type ReplicaSender = Arc<dyn Fn(ReplicaMessage) + Send + Sync>;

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
}
