//! Effects that a group asks its driver to carry out, in their order.

use std::ops::Range;

use bytes::Bytes;

use crate::{Fork, NodeKey};

#[derive(Debug, PartialEq, Eq)]
pub enum Effect {
    /// Sends a frame to [`crate::Group::receive`] on another node. Frames may be lost, but keep their order.
    Send(NodeKey, Vec<u8>),
    /// Writes a record of the journal at this address. It comes in pieces.
    Append(u64, Vec<Bytes>),
    /// Calls [`crate::Group::synced`] with this address when the records before it survive a power cut.
    Sync(u64),
    /// Calls [`crate::Group::was_read`] with this ticket, in any order.
    Read(u64, Read),
    /// Writes intact bytes over damaged ones.
    Repair(u64, Bytes),
    /// Calls [`crate::Group::checkpoint_written`] with this ticket when the step is done or has failed.
    Checkpoint(u64, Checkpoint),
    /// Keeps a copy of the journal until its contents from this fork on have been imported.
    SetAside(Fork),
    /// Removes the checkpoint and all records.
    Clear,
    Event(Event),
}

#[derive(Debug, PartialEq, Eq)]
pub enum Read {
    /// The bytes of each range. Missing ones are zeros.
    Bytes(Vec<Range<u64>>),
    /// The intact records at these addresses.
    Records(Range<u64>),
}

#[derive(Debug, PartialEq, Eq)]
pub enum Checkpoint {
    /// The first piece of a new one. An unfinished one is dropped.
    Begin(Vec<u8>),
    Piece(Vec<u8>),
    /// It replaces the last one. Of the journal `before` this address only the `live` bytes are needed from then on.
    End {
        before: u64,
        live: Vec<Range<u64>>,
    },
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
    /// The leader lacks entries that this node has applied. The node has set its state aside.
    Diverged,
    /// The other one of two nodes has been silent for [`crate::Setup::alone_after`], and this one goes on.
    Alone { without: NodeKey },
    /// Another history has replaced that of this node, which is set aside.
    Merged,
    /// The node has dropped its outdated state, as the disk has no space for a snapshot beside it.
    Discarded,
    /// So many blobs are damaged here. The other nodes are asked for them.
    BlobsDamaged(usize),
    /// So many blobs are damaged on all nodes.
    BlobsLost(usize),
    /// A snapshot of the leader has replaced the state of this node. `is_sequel`: it is a later state of the same history.
    Installed { bytes: u64, is_sequel: bool },
    /// This node has become the leader.
    Elected { term: u64 },
}
