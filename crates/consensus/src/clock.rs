//! The clock of the Raft log.

use crate::Now;

/// The time of the log as this node would write it: that of the latest entry, and the monotonic time since.
#[derive(Default)]
pub(crate) struct Clock {
    time: u64,
    set_at: u64,
    /// Entries up to this one are older than the setting.
    pub index: u64,
}

impl Clock {
    pub fn new(index: u64, time: u64, now: Now) -> Clock {
        Clock { time, set_at: now.at, index }
    }

    pub fn read(&self, now: Now) -> u64 {
        self.time.saturating_add(now.at.saturating_sub(self.set_at))
    }
}
