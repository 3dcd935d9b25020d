//! The subscriptions of all destinations of the cluster, written by the control thread and read by the shards.

use broker::Ticket;
use broker::routes::{Change, Interest};
use broker::shrink::Shrink;
use platform::double_buffer::DoubleBuffer;

use crate::shard::message::{ShardHandle, ShardMessage};

/// The only writer of [`Interest`].
pub(super) struct InterestWriter {
    buffer: DoubleBuffer<Interest, Change>,
    /// Shards that wait until every shard sees an edition.
    waiting: Vec<(u64, usize, Ticket)>,
}

impl InterestWriter {
    pub(super) fn new(buffer: DoubleBuffer<Interest, Change>) -> InterestWriter {
        InterestWriter { buffer, waiting: Vec::new() }
    }

    /// Queues a change for the next [`InterestWriter::publish`].
    pub(super) fn change(&mut self, change: Change) {
        self.buffer.change(change);
    }

    /// See [`DoubleBuffer::latest`].
    pub(super) fn latest(&self) -> u64 {
        self.buffer.latest()
    }

    /// See [`DoubleBuffer::seen`].
    pub(super) fn seen(&mut self) -> u64 {
        self.buffer.seen()
    }

    /// Answers the ticket of a shard when every shard sees all changes queued so far.
    pub(super) fn answer_when_seen(&mut self, shard: usize, ticket: Ticket) {
        self.waiting.push((self.buffer.latest(), shard, ticket));
    }

    /// Makes the queued changes visible, and answers the tickets whose edition every shard sees. A shard in the middle of a long
    /// turn still uses an earlier edition.
    pub(super) fn publish(&mut self, shards: &[ShardHandle]) {
        self.buffer.publish();
        let seen = self.buffer.seen();
        for (_, shard, ticket) in self.waiting.extract_if(.., |(edition, ..)| *edition <= seen) {
            shards[shard].sender.send(ShardMessage::RoutesIn(ticket));
        }
    }

    /// True if a ticket waits, or if a shard uses an earlier edition.
    pub(super) fn is_behind(&mut self) -> bool {
        !self.waiting.is_empty() || self.buffer.seen() < self.buffer.latest()
    }

    /// Gives up the capacity of a peak.
    pub(super) fn shrink(&mut self) {
        self.buffer.shrink();
        self.waiting.shrink();
    }
}
