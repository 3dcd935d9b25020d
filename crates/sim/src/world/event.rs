//! The events of the world, and their order.

use control::ShardNotification;

use crate::network::{End, Segment};
use crate::replicated::ReplicaInput;
use crate::retained::DiskRecord;
use crate::shard_io::ShardMessage;
use crate::sink_task::SinkInput;

pub enum Event {
    /// A segment arrives at end `to` of a stream.
    Arrive { stream: u64, to: usize, segment: Segment },
    /// One end notices that its stream has broken.
    Broken { stream: u64, end: End },
    /// A step of a procedure, on the control thread or in a shard.
    Call { host: usize, run: u64, shard: Option<usize>, call: super::tasks::Call },
    /// A timer of a node may be due.
    Wake { host: usize, run: u64 },
    /// Messages of a shard reach control.
    ToControl { host: usize, run: u64, shard: usize, messages: Vec<ShardNotification> },
    /// A message of control or of a sibling reaches a shard.
    ToShard { host: usize, run: u64, shard: usize, message: ShardMessage },
    /// A message of another thread reaches the replica.
    ToReplica { host: usize, run: u64, input: ReplicaInput },
    /// An answer of the replica or of the sink reaches the consumer of the buffer.
    ToSinkTask { host: usize, run: u64, input: SinkInput },
    /// Records are on disk. The tickets are those of the shards that wait for them. A delayed message asks for a sync.
    Stored { host: usize, run: u64, records: Vec<DiskRecord>, tickets: Vec<(usize, ShardMessage)>, is_synced: bool },
    /// The sync that the control machine has asked for has ended. It follows the records that it covers.
    RecordsSynced { host: usize, run: u64 },
    /// Bytes of a client reach its node; `end` closes the connection.
    ToNode { attempt: u64, bytes: Vec<u8>, end: bool },
    /// Bytes of a node reach a client; `end` closes the connection.
    ToClient { attempt: u64, bytes: Vec<u8>, end: bool },
}

/// Orders events of the same millisecond.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Priority {
    /// The event has waited for a paused process or a busy shard since then.
    Deferred {
        since: u64,
    },
    Normal,
}

/// Time, priority and number of an event.
pub(super) type EventKey = (u64, Priority, u64);
