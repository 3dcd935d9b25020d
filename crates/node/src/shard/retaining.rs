//! Batches the disk writes of a shard's retained messages: one wake-up of the disk thread and one answer per loop iteration.

use broker::Ticket;
use mqtt::Now;
use platform::disk::Disk;

use super::message::{ShardHandle, ShardMessage};

/// Minimum milliseconds between two wake-ups of the disk thread for messages that need no acknowledgement.
const WAIT_MS: u64 = 2;

/// The retained messages that were queued since the disk thread was last woken.
#[derive(Default)]
pub(super) struct RetainedWriteBatch {
    has_messages: bool,
    tickets: Vec<Ticket>,
    woken_at: Now,
}

impl RetainedWriteBatch {
    /// Records that a retained message was queued for the disk. `ticket` identifies the acknowledgement that waits for it,
    /// if any.
    pub(super) fn add(&mut self, ticket: Option<Ticket>) {
        self.has_messages = true;
        self.tickets.extend(ticket);
    }

    /// Returns the latest time at which [`RetainedWriteBatch::end_turn`] must be called.
    pub(super) fn due_at(&self) -> Option<Now> {
        self.has_messages.then(|| self.woken_at.plus(WAIT_MS))
    }

    /// Wakes the disk thread if the batch is due. `shard` is told to release the acknowledgements once the batch is
    /// committed.
    pub(super) fn end_turn(&mut self, disk: &Disk, syncs: impl FnOnce() -> bool, shard: &ShardHandle, now: Now) {
        if !self.tickets.is_empty() {
            let (tickets, sender) = (std::mem::take(&mut self.tickets), shard.sender.clone());
            let release = Box::new(move || sender.send(ShardMessage::Retained(tickets)));
            if syncs() { disk.sync(release) } else { disk.when_written(release) }
        } else if self.due_at().is_some_and(|at| at <= now) {
            disk.commit_retained();
        } else {
            return;
        }
        (self.has_messages, self.woken_at) = (false, now);
    }
}
