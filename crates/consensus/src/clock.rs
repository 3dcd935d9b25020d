//! The clock of the Raft log.

use crate::Now;

/// The Raft log time as this node would write it: the time of the latest entry, plus the monotonic time since.
#[derive(Default)]
pub(crate) struct LogClock {
    time: u64,
    set_at: u64,
    /// Raft log entries up to this index were written before this clock was last set.
    pub index: u64,
}

impl LogClock {
    pub fn new(index: u64, time: u64, now: Now) -> LogClock {
        LogClock { time, set_at: now.at, index }
    }

    pub fn read(&self, now: Now) -> u64 {
        self.time.saturating_add(now.at.saturating_sub(self.set_at))
    }
}
