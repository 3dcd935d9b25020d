//! The facts that the replicas need about their host.

use broker::replica::SessionGroup;
use consensus::{Capacity, Uptime};

/// Disk space to keep free: see [`Capacity::disk_reserve`]. On a small disk the reserve is a tenth of its size instead.
const RESERVE_BYTES: u64 = 128 << 20;

/// The measurements of a host.
pub trait Resources {
    /// The free disk space and memory: see [`disk_capacity`] and [`crate::memory::MemoryBudget::capacity`].
    fn capacity(&self) -> Capacity;

    /// The state of each journal, by the index of its group.
    fn journals(&self) -> [JournalState; SessionGroup::SUBGROUPS + 1];

    /// True if node discovery sees no sign of an unreachable cluster.
    fn may_found(&self) -> bool;

    /// A random seed for new replicas, and the present uptime of the host.
    fn seed_and_uptime(&mut self) -> (u64, Uptime);
}

/// The size of one journal, and whether its last write has failed.
#[derive(Clone, Copy, Default)]
pub struct JournalState {
    pub bytes: u64,
    pub is_failing: bool,
}

/// The capacity of a disk with this size and free space.
pub fn disk_capacity(disk_size: u64, disk_free: u64) -> Capacity {
    Capacity { disk_size, disk_free, disk_reserve: RESERVE_BYTES.min(disk_size / 10), ..Capacity::default() }
}
