//! Effects that a group asks its driver to carry out, in their order.

use bytes::Bytes;

use crate::NodeKey;

#[derive(Debug, PartialEq, Eq)]
pub enum Effect {
    /// Sends a frame to [`crate::Group::receive`] on another node. Frames may be lost, but keep their order.
    Send(NodeKey, Vec<u8>),
    /// Writes a record of the journal, which comes in pieces. The numbers have no gaps.
    Append(u64, Vec<Bytes>),
    /// Calls [`crate::Group::synced`] with this number when the records before it survive a power cut.
    Sync(u64),
    /// Removes the records before this one. Some may stay, unless it is behind the last one.
    Trim(u64),
    Event(Event),
}

/// An event for operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// This node has begun the log of its cluster.
    Founded,
    /// These voters are gone for good, and the others were no quorum. This node has the longest log, and goes on with it.
    Recovered { gone: Vec<NodeKey> },
    /// The journal lacks records. The replica has no vote until it has caught up.
    Damaged,
    /// The journal is a copy, or older than other nodes have seen it. The same holds.
    OldCopy,
    /// The leader lacks entries that this node has applied. The node has dropped its state, and proposes [`crate::Machine::salvage`].
    Diverged,
    /// A snapshot of the leader has replaced the state of this node. `is_sequel`: it is a later state of the same history.
    Installed { bytes: usize, is_sequel: bool },
    /// This node has become the leader.
    Elected { term: u64 },
}
