//! The disk space and memory that a node has left.

use crate::NodeKey;

/// A node is close to a shortage if less than this multiple of a reserve is free.
pub(crate) const EARLY_RESERVES: u64 = 3;
/// A replica may always take this part of the reserve of disk or memory. All placed groups together then take less than the
/// one reserve that copies leave before a shortage.
pub(crate) const SMALL_REPLICA_SHARE: u64 = 16;

/// The free disk space and memory of this node, and their reserves.
#[derive(Clone, Copy, Debug)]
pub struct Capacity {
    pub disk_free: u64,
    pub disk_size: u64,
    /// Bytes of all files of the journal.
    pub journal_bytes: u64,
    /// True if the last write to the journal has not failed.
    pub is_writable: bool,
    /// Disk space that stays free in addition to a checkpoint, for the Raft log entries that shrink the state.
    pub disk_reserve: u64,
    /// The sum of all other groups of this node.
    pub other_groups: DiskUse,
    /// Set while memory is short. If [`crate::StateSize::backlog`] exceeds this value, the state machine is the cause.
    pub backlog_max: Option<u64>,
    /// Bytes by which the state may grow before the node has to refuse clients. A shortage is reported before that.
    pub memory_free: u64,
    /// The part of `memory_free` that proposals with a large fan-out must leave to other proposals.
    pub memory_reserve: u64,
    /// The part of `memory_free` that replicas need to catch up. No further replica may take it.
    pub memory_promised: u64,
    /// True if the backlogs of all placed groups together have used up the memory. This group must not grow then, even if it
    /// is too small to have a `backlog_max`.
    pub is_crowded_out: bool,
    /// True if new proposals have made the backlogs of this node grow while its memory was short. Nothing else justifies a cut.
    pub has_grown_in_memory: bool,
    /// The same for the blobs and the disk, if this group has one of the largest backlogs of the node.
    pub has_grown_on_disk: bool,
    /// True while the state of a replaced Raft history is in memory for import. A new snapshot waits until it is freed.
    pub holds_old_state: bool,
}

/// The bytes by which a shortage of the disk is judged, for one group or for several.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskUse {
    /// The space for the next checkpoint.
    pub(crate) checkpoint: u64,
    /// The blobs that the last checkpoint has found, and an upper bound for the present ones.
    pub(crate) measured_blobs: u64,
    pub(crate) blobs_max: u64,
}

impl DiskUse {
    /// Applies an operation to each pair of fields.
    pub fn combine(self, other: DiskUse, operation: fn(u64, u64) -> u64) -> DiskUse {
        DiskUse {
            checkpoint: operation(self.checkpoint, other.checkpoint),
            measured_blobs: operation(self.measured_blobs, other.measured_blobs),
            blobs_max: operation(self.blobs_max, other.blobs_max),
        }
    }
}

impl Capacity {
    /// True once memory is short. With a large `backlog` it is true a reserve earlier, as a shortage refuses its messages at once.
    pub fn is_memory_nearly_full(&self, backlog: u64) -> bool {
        let short = (EARLY_RESERVES - 1) * self.memory_reserve;
        self.memory_free < short + if backlog > short { self.memory_reserve } else { 0 }
    }

    /// True if a replica that catches up may grow from one size in memory to another.
    pub(crate) fn allows_growth(&self, from: u64, to: u64) -> bool {
        to.saturating_sub(from + self.memory_reserve / SMALL_REPLICA_SHARE) <= self.memory_for_copies()
    }

    /// The memory that copies of replicas may take. They must cause no shortage, in which new messages displace old ones.
    pub(crate) fn memory_for_copies(&self) -> u64 {
        self.memory_free.saturating_sub(EARLY_RESERVES * self.memory_reserve)
    }

    pub(crate) fn memory_above_reserve(&self) -> u64 {
        self.memory_free.saturating_sub(self.memory_reserve)
    }
}

impl Default for Capacity {
    fn default() -> Capacity {
        Capacity {
            disk_free: u64::MAX,
            disk_size: u64::MAX,
            journal_bytes: 0,
            is_writable: true,
            disk_reserve: 0,
            other_groups: DiskUse::default(),
            backlog_max: None,
            memory_free: u64::MAX,
            memory_reserve: 0,
            memory_promised: 0,
            is_crowded_out: false,
            has_grown_in_memory: false,
            has_grown_on_disk: false,
            holds_old_state: false,
        }
    }
}

/// The verdict of the [`crate::ReplicaBudget`] on a replica.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fit {
    Fits,
    /// The replica goes if the estimated sizes prove right.
    Doubtful,
    /// The replica hands over the lead, pauses, and is dropped.
    Outgrown,
}

/// The resource, disk or memory, that is short on some node, with that node. The largest queues must then not grow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    Disk(NodeKey),
    Memory(NodeKey),
}
