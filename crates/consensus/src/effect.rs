//! Effects that a Raft group asks its driver to carry out, in their order.

use std::ops::Range;

use bytes::Bytes;

use crate::{Fork, NodeKey};

#[derive(Debug, PartialEq, Eq)]
pub enum Effect {
    /// Sends a frame to [`crate::Group::receive`] on another node. Frames may be lost, but keep their order.
    Send(NodeKey, Vec<u8>),
    /// Writes a journal record, given as a list of pieces, at this address.
    Append(u64, Vec<Bytes>),
    /// Calls [`crate::Group::synced`] with this address when the records before it survive a power cut.
    Sync(u64),
    /// Reads from the journal, and calls [`crate::Group::complete_read`] with this ticket. Reads may complete in any order.
    Read(u64, JournalRead),
    /// Writes intact bytes over damaged ones.
    Repair(u64, Bytes),
    /// Writes a checkpoint step, and calls [`crate::Group::checkpoint_written`] with this ticket when it is done or has
    /// failed.
    Checkpoint(u64, CheckpointStep),
    /// Keeps a copy of the journal until its entries after this fork point have been imported into the new Raft history.
    SetAside(Fork),
    /// Removes the checkpoint and all records.
    Clear,
    Event(Event),
}

#[derive(Debug, PartialEq, Eq)]
pub enum JournalRead {
    /// Reads the bytes of each range. Missing bytes are returned as zeros.
    Bytes(Vec<Range<u64>>),
    /// Reads the intact records in this address range.
    Records(Range<u64>),
}

#[derive(Debug, PartialEq, Eq)]
pub enum CheckpointStep {
    /// The first piece of a new checkpoint. An unfinished checkpoint is dropped.
    Begin(Vec<u8>),
    Piece(Vec<u8>),
    /// The new checkpoint replaces the last one. Of the journal `before` this address, only the `live` ranges are still
    /// needed.
    End {
        before: u64,
        live: Vec<Range<u64>>,
    },
}

/// An event for operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// This node has created the Raft log of its cluster.
    Founded,
    /// These voters are permanently gone, and the remaining voters are no quorum. This node has the longest Raft log, and
    /// continues the cluster with that log. With `is_empty`, a placed group had no replica left and begins anew.
    Recovered { gone: Vec<NodeKey>, is_empty: bool },
    /// The journal lacks records. The replica has no vote until it has caught up.
    Damaged,
    /// The journal is a copy, or is older than other nodes have seen it. The replica has no vote until it has caught up.
    OldCopy,
    /// The leader lacks entries that this node has applied. The node has saved its state for an import, and starts empty.
    Diverged,
    /// The peer in a two-node cluster has been silent for [`crate::Setup::alone_after`], and this node continues alone.
    Alone { without: NodeKey },
    /// Another Raft history has replaced that of this node. The replaced state is kept for an import.
    Merged,
    /// The node has dropped its outdated state, as the disk has no space for a snapshot beside it.
    Discarded,
    /// The group has grown beyond the memory or the disk of this node. The node has dropped its replica.
    Outgrown,
    /// The cluster no longer needs this replica, and the node has cleared its journal. Pending blob loads get no answer.
    Removed,
    /// This number of blobs is damaged on this node. The other nodes are asked for intact copies.
    BlobsDamaged(usize),
    /// This number of blobs is damaged on all nodes.
    BlobsLost(usize),
    /// A snapshot of the leader has replaced this node's state. `is_sequel` is true if it continues that state.
    Installed { bytes: u64, is_sequel: bool },
    /// This node has become the leader.
    Elected { term: u64 },
}
