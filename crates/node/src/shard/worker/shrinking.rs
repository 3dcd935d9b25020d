//! Frees the memory that a shard allocated during a load peak. [`crate::reclaim`] decides when.

use broker::collections::shrink::Shrink;
use mqtt::Now;
use platform::allocator::release_free_memory;

use super::Worker;
use crate::shard::message::BufferPoolPolicy;

impl Worker {
    pub(super) fn release_memory(&self) {
        self.lending.release_memory();
        release_free_memory();
    }

    pub(super) fn shrink(&mut self, pools: BufferPoolPolicy, now: Now) {
        self.shard.shrink();
        if let Some(replica) = self.host.as_mut().and_then(|host| host.driver.replicas_mut()) {
            replica.shrink();
        }
        self.effects.shrink(pools);
        self.effects.outs.shrink(now, |at| self.conns.contains(at));
        self.pending_conns.shrink();
        self.read_queue.shrink();
        self.read_pauses.shrink();
        self.asked_clients.shrink();
        self.authenticated.shrink();
        if pools == BufferPoolPolicy::Free {
            self.received_frames = Default::default();
        }
        self.release_memory();
    }
}
