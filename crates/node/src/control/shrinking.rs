//! The control thread gives up the memory of a peak. [`crate::reclaim`] decides when.

use platform::allocator::{release_free_memory, release_free_memory_of_libc, release_gaps};

use super::Control;
use crate::shard::message::{Pools, ShardCommand};

impl Control {
    pub(super) fn shrink(&mut self, pools: Pools) {
        self.node.shrink();
        self.fx.interest.shrink();
        self.fx.peers.shrink();
        // The first thread to do this returns the free pages of all threads. That takes time, so the shards come afterwards.
        release_free_memory();
        if pools == Pools::Free {
            release_gaps();
        }
        release_free_memory_of_libc();
        self.fx.shards.iter().for_each(|shard| shard.tell(ShardCommand::Shrink(pools)));
    }
}
