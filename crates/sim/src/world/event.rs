//! The events of the world, and their order.

use crate::network::{End, Segment};
use crate::replicated::ReplicaInput;
use crate::retained::DiskRecord;
use crate::shard_io::ShardMessage;

pub enum Event {
    /// A segment arrives at end `to` of a stream.
    Arrive { stream: u64, to: usize, segment: Segment },
    /// One end notices that its stream has broken.
    Broken { stream: u64, end: End },
    /// An input reaches a node, unless that run of its process has ended.
    ToProcess { host: usize, run: u64, input: Input },
    /// Bytes of a client reach its node; `end` closes the connection.
    ToNode { attempt: u64, bytes: Vec<u8>, end: bool },
    /// Bytes of a node reach a client; `end` closes the connection.
    ToClient { attempt: u64, bytes: Vec<u8>, end: bool },
}

pub enum Input {
    /// A step on the control thread, or in this shard.
    Call(Option<usize>, super::tasks::Call),
    /// A timer may be due.
    Wake,
    /// A message of control or of a sibling for this shard.
    Shard(usize, ShardMessage),
    /// A message of another thread for the replica.
    Replica(ReplicaInput),
    /// Records are on disk. The tickets are those of the shards that wait for them. A delayed message asks for a sync.
    Stored { records: Vec<DiskRecord>, tickets: Vec<(usize, ShardMessage)>, is_synced: bool },
    /// The sync that the control machine has asked for has ended. It follows the records that it covers.
    RecordsSynced,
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
