//! The work that a shard has done, and whether it has room for more.

use super::*;

impl Worker {
    pub(super) fn total_work_units(&self) -> u64 {
        let stats = self.shard.stats();
        BulkScheduler::work_units(stats.messages_received + stats.messages_sent, self.effects.traffic.bytes_received)
    }

    /// Returns whether messages of the node itself may be published now. They wait while a sibling is too far behind,
    /// or memory is short.
    pub(super) fn can_publish_own_messages(&self) -> bool {
        self.effects.accepts_client_messages()
            && self.shard.raft_log().log_has_capacity()
            && self.shared.memory.pressure() < Pressure::Refuse
    }

    /// Returns whether a message of this topic may have to go into a lane that is full.
    pub(super) fn would_use_full_lane(&mut self, topic: &str) -> bool {
        let (shard, fx) = (&mut self.shard, &self.effects);
        !fx.lanes.have_capacity()
            && shard.destinations_of(topic, fx).iter().any(|destination| fx.lanes.is_full_to(*destination))
    }
}
