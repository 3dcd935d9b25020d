//! The size that the limit `auto` stands for. The leader derives it from the smallest disk, and the Raft log has it
//! (decisions/memory.md#the-default-size-of-a-queue).

use config::AUTO_BYTES;
use serde::{Deserialize, Serialize};

/// The leader ignores a change by less than this fraction (1/N), as some file systems have no constant size.
const TOLERANCE_SHARE: u64 = 16;

/// The bytes of messages that a queue or stream with [`AUTO_BYTES`] may have. The default leaves such limits as they are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct QueueRoom(pub(crate) u64);

impl Default for QueueRoom {
    fn default() -> QueueRoom {
        QueueRoom(AUTO_BYTES)
    }
}

impl QueueRoom {
    pub(crate) fn on_disk(size: u64) -> QueueRoom {
        QueueRoom(config::queue_room(size))
    }

    /// Returns a limit in bytes, with this room for each [`AUTO_BYTES`] in it. The queue of a stream has that twice.
    #[inline]
    pub(crate) fn resolve(self, limit: u64) -> u64 {
        limit / AUTO_BYTES * self.0.min(AUTO_BYTES) + limit % AUTO_BYTES
    }

    /// Returns the room that replaces this one. It shrinks only as far as the largest queue stays half empty, so no message drops.
    pub(crate) fn towards(self, wanted: QueueRoom, largest_bytes: u64) -> QueueRoom {
        wanted.max(self.min(QueueRoom(largest_bytes.saturating_mul(2))))
    }

    pub(crate) fn is_near(self, other: QueueRoom) -> bool {
        self.0.abs_diff(other.0) <= self.0 / TOLERANCE_SHARE
    }
}
