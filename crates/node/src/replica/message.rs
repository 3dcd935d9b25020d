//! Messages to the replica, and its view of the cluster.

use std::sync::Arc;

use broker::replicated::{Batch, BufferAnswer, BufferQuery, CopyAnswer, CopyQuery, Known};
use broker::routes::Destination;
use consensus::{Bytes, Fork, NodeKey, Standing};

use crate::shard::message::Reply;

/// The cluster as the control thread sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct View {
    pub own: NodeKey,
    pub name: String,
    pub incarnation: u64,
    pub others: Vec<Other>,
}

/// Another node, or a former one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Other {
    pub key: NodeKey,
    pub name: String,
    pub standing: Standing,
    pub destination: Option<Destination>,
    /// It runs a version without replicated sessions.
    pub is_old: bool,
}

/// Filters, each with the name of a node.
pub type Routes = Box<dyn Iterator<Item = (Arc<str>, String)> + Send>;

/// A message to the replica.
pub enum ReplicaMessage {
    Batch(Batch),
    View(Box<View>),
    /// The answers to effects.
    Synced(u64),
    WasRead(u64, Vec<Bytes>),
    CheckpointWritten(u64, bool),
    /// These two are answered with `None` while the Raft log takes no import. A proposal is answered when it is applied.
    BeginImport(Reply<Option<Known>>),
    Import(Vec<u8>, Reply<Option<()>>),
    ImportProgress(Option<Progress>),
    ImportDamaged(usize),
    /// The state that was set aside has left the memory.
    ImportRead,
    /// True if no import is left.
    HasImported(Reply<bool>),
    /// The node changes its cluster, and takes this part of its sessions along. Answers when the journal is empty.
    Wipe(Option<Fork>, Reply<()>),
    /// True once clients may connect.
    IsReady(Reply<bool>),
    /// The node is about to stop or leave, or is not any more. True if the others can do without it.
    SetStopping(bool, Reply<bool>),
    /// Asks for replicated sessions although the settings do not.
    Want,
    IsWantedByOthers(Reply<bool>),
    /// The node begins a Raft log although its seeds are silent. True if it was waiting for them.
    Found(Reply<bool>),
    /// These two are not answered while the node changes its cluster.
    Copies(CopyQuery, Reply<CopyAnswer>),
    Buffer(BufferQuery, Reply<BufferAnswer>),
    /// `None` without a leader.
    IsLeader(Reply<Option<bool>>),
}

/// Sends a message to the replica.
pub type Tell = Arc<dyn Fn(ReplicaMessage) + Send + Sync>;

/// Messages of a running import.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    pub done: u64,
    pub total: u64,
}
