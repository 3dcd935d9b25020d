//! Frees the memory that the control thread allocated during a load peak. [`crate::reclaim`] decides when.

use platform::allocator::{release_free_memory, release_free_memory_of_libc};

use super::Control;
use crate::shard::message::{BufferPoolPolicy, ShardCommand};

impl Control {
    pub(super) fn release_spare_memory(&mut self, pools: BufferPoolPolicy) {
        self.machine.shrink();
        self.machine.driver_mut().interest.shrink();
        // The first thread to call this returns the free pages of all threads to the OS. That is slow, so call it here
        // before the shards do.
        release_free_memory();
        release_free_memory_of_libc();
        self.io().shards.iter().for_each(|shard| shard.tell(ShardCommand::Shrink(pools)));
    }
}
