//! The buffers of the Raft log, for the features that send their records (ADR 0043).

use broker::replicated::{BufferAnswer, BufferQuery};
use tokio::sync::oneshot;

use crate::replica::ReplicaMessage;
use crate::shard::message::{ShardHandle, ShardMessage};

#[derive(Clone)]
pub struct Buffers {
    /// The one that drives the replica.
    pub(super) shard: ShardHandle,
}

impl Buffers {
    /// Sends a query at once. It gets no answer if the node stops, or changes its cluster.
    pub fn ask(&self, query: BufferQuery) -> oneshot::Receiver<BufferAnswer> {
        let (reply, answer) = oneshot::channel();
        self.shard.sender.send(ShardMessage::Replica(ReplicaMessage::Buffer(query, reply)));
        answer
    }
}
