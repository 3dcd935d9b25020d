//! Access to the sink buffers in the Raft log, for the features that deliver their records (decisions/rules.md#buffers-in-the-raft-log).

use broker::replica::{BufferAnswer, BufferQuery};
use futures_channel::oneshot;

use crate::replica::ReplicaMessage;
use crate::shard::message::{ShardHandle, ShardMessage};

#[derive(Clone)]
pub struct SinkBuffersHandle {
    /// The shard that drives the replica.
    pub(super) shard: ShardHandle,
}

impl SinkBuffersHandle {
    /// Sends a query immediately. No answer arrives if the node stops, or joins or leaves a cluster.
    pub fn ask(&self, query: BufferQuery) -> oneshot::Receiver<BufferAnswer> {
        let (reply, answer) = oneshot::channel();
        self.shard.sender.send(ShardMessage::Replica(ReplicaMessage::Buffer(query, reply)));
        answer
    }
}
