//! The disk space and memory that a node has left.

use crate::NodeKey;

/// The resources of this node.
#[derive(Clone, Copy, Debug)]
pub struct Capacity {
    pub disk_free: u64,
    pub disk_size: u64,
    /// Bytes of all files of the journal.
    pub journal_bytes: u64,
    /// The last write has not failed.
    pub is_writable: bool,
    /// Bytes that stay free beside a checkpoint, for the entries that shrink the state.
    pub disk_reserve: u64,
    /// While memory is short: the [`crate::Size::backlog`] from which the machine counts as the cause.
    pub backlog_max: Option<u64>,
    /// Bytes that the state may grow before the node has to refuse clients. Memory is short before they are used up.
    pub memory_free: u64,
    /// The part of these that heavy proposals leave to the others.
    pub memory_reserve: u64,
    /// A state that was set aside is in memory. A snapshot has to wait for that.
    pub holds_old_state: bool,
}

impl Capacity {
    pub(crate) fn memory_for_heavy(&self) -> u64 {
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
            backlog_max: None,
            memory_free: u64::MAX,
            memory_reserve: 0,
            holds_old_state: false,
        }
    }
}

/// The reason why the largest parts of the state must not grow, with the node that lacks the capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    Disk(NodeKey),
    Memory(NodeKey),
}
