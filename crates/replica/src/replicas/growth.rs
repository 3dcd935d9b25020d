//! Measures how much new messages have made the queues of a node grow during a shortage. Only this growth lets a leader drop
//! messages (decisions/memory.md#only-new-messages-displace-old-ones), because the use of memory or disk also rises with a start, a snapshot or
//! another program.

use consensus::{Capacity, Machine, StateSize};
use model::SessionGroup;

use crate::instance::Replica;

/// The queues may grow by these fractions (1/N) of the reserves before they are cut. That carries ordinary traffic through a
/// passing peak.
const MEMORY_RESERVE_SHARE: u64 = 2;
const DISK_RESERVE_SHARE: u64 = 4;

#[derive(Default)]
pub(super) struct QueueGrowth {
    /// The size of each group at the last update, and whether its replica was up to date.
    last: [(StateSize, bool); 1 + SessionGroup::SUBGROUPS],
    /// The growth in bytes since the queues were smallest during this shortage.
    memory: u64,
    disk: u64,
    /// True while a replica catches up, whose growth is not counted.
    is_incomplete: bool,
}

impl QueueGrowth {
    /// Counts the changes since the last update.
    pub fn update(&mut self, participants: &[Box<Replica>], capacity: Capacity) {
        self.is_incomplete = false;
        let (mut backlog, mut memory, mut disk, mut is_disk_short) = (0, 0, 0, false);
        for participant in participants {
            let (size, is_current) = (participant.sessions().size(), participant.group.is_up_to_date());
            let (last, was_current) =
                std::mem::replace(&mut self.last[participant.session_group.index()], (size, is_current));
            let most = if is_current && was_current { i64::MAX } else { 0 };
            memory += size.backlog.wrapping_sub(last.backlog).cast_signed().min(most);
            disk += size.blobs.wrapping_sub(last.blobs).cast_signed().min(most);
            self.is_incomplete |= !is_current && size.backlog > 0;
            backlog += size.backlog;
            is_disk_short |= participant.group.is_disk_nearly_full();
        }
        let is_memory_short = capacity.backlog_max.is_some_and(|max| backlog > max);
        self.memory = if is_memory_short { self.memory.saturating_add_signed(memory) } else { 0 };
        self.disk = if is_disk_short { self.disk.saturating_add_signed(disk) } else { 0 };
    }

    /// Returns the capacity that the driver has measured, completed by the growth of the queues.
    pub fn apply_to(&self, capacity: Capacity) -> Capacity {
        let left = (capacity.memory_reserve / MEMORY_RESERVE_SHARE).saturating_sub(self.memory);
        Capacity {
            // Report the allowed growth as free memory. Otherwise all messages would be refused, the queues would never grow
            // enough for a cut, and the refusals would never end.
            memory_free: capacity.memory_free.max(if self.is_incomplete { 0 } else { left }),
            has_grown_in_memory: self.memory > 0 && left == 0,
            has_grown_on_disk: self.disk > capacity.disk_reserve / DISK_RESERVE_SHARE,
            ..capacity
        }
    }
}
