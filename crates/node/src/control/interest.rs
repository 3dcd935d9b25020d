//! The subscriptions of all destinations of the cluster, written by the control thread and read by the shards.

use broker::Ticket;
use broker::collections::shrink::Shrink;
use broker::routing::routes::{Change, Interest};
use platform::double_buffer::DoubleBuffer;

use crate::shard::message::{ShardHandle, ShardMessage};

/// The only writer of [`Interest`].
pub(super) struct InterestWriter {
    buffer: DoubleBuffer<Interest, Change>,
    /// Pending answers as (routing table version, shard, ticket). Each is sent once all shards see that version.
    waiting: Vec<(u64, usize, Ticket)>,
}

impl InterestWriter {
    pub(super) fn new(buffer: DoubleBuffer<Interest, Change>) -> InterestWriter {
        InterestWriter { buffer, waiting: Vec::new() }
    }

    /// Queues a change for the next [`InterestWriter::publish`].
    pub(super) fn queue_change(&mut self, change: Change) {
        self.buffer.queue_change(change);
    }

    /// Returns the version of the routing table that contains all queued changes. See [`DoubleBuffer::latest_version`].
    pub(super) fn latest_version(&self) -> u64 {
        self.buffer.latest_version()
    }

    /// Returns the oldest version of the routing table that any shard may still use. See
    /// [`DoubleBuffer::version_seen_by_all`].
    pub(super) fn version_seen_by_all(&mut self) -> u64 {
        self.buffer.version_seen_by_all()
    }

    /// Registers a shard's ticket, to be acknowledged once every shard sees all changes queued so far.
    pub(super) fn answer_when_routes_visible(&mut self, shard: usize, ticket: Ticket) {
        self.waiting.push((self.buffer.latest_version(), shard, ticket));
    }

    /// Makes the queued route changes visible, and answers the shards that wait for a version which every shard now sees. A
    /// shard that is in a long loop iteration still uses an earlier version.
    pub(super) fn publish(&mut self, shards: &[ShardHandle]) {
        self.buffer.publish();
        let seen = self.buffer.version_seen_by_all();
        for (_, shard, ticket) in self.waiting.extract_if(.., |(edition, ..)| *edition <= seen) {
            shards[shard].sender.send(ShardMessage::RoutesIn(ticket));
        }
    }

    /// True if a shard still waits for an answer, or if a shard still uses an earlier version of the routing table.
    pub(super) fn is_waiting_for_shards(&mut self) -> bool {
        !self.waiting.is_empty() || self.buffer.version_seen_by_all() < self.buffer.latest_version()
    }

    /// Frees the spare memory that was allocated during a load peak.
    pub(super) fn shrink(&mut self) {
        self.buffer.shrink();
        self.waiting.shrink();
    }
}
