//! The retained messages that a shard has queued for the disk. One wake-up of the disk thread, and one answer, serve a whole turn.

use broker::Ticket;
use mqtt::Now;
use platform::disk::Disk;

use super::message::{ShardHandle, ShardMessage};

/// Least milliseconds between two wake-ups for messages that need no acknowledgement.
const WAIT_MS: u64 = 2;

/// The messages since the last wake-up.
#[derive(Default)]
pub(super) struct Retaining {
    has_messages: bool,
    tickets: Vec<Ticket>,
    woken_at: Now,
}

impl Retaining {
    /// Notes a queued message, and the ticket that waits for it.
    pub(super) fn add(&mut self, ticket: Option<Ticket>) {
        self.has_messages = true;
        self.tickets.extend(ticket);
    }

    /// Returns when [`Retaining::end_turn`] is due at the latest.
    pub(super) fn due_at(&self) -> Option<Now> {
        self.has_messages.then(|| self.woken_at.plus(WAIT_MS))
    }

    /// Wakes the disk thread if that is due. `shard` gets the tickets back when their messages are committed.
    pub(super) fn end_turn(&mut self, disk: &Disk, shard: &ShardHandle, now: Now) {
        if !self.tickets.is_empty() {
            let (tickets, sender) = (std::mem::take(&mut self.tickets), shard.sender.clone());
            disk.when_written(Box::new(move || sender.send(ShardMessage::Retained(tickets))));
        } else if self.due_at().is_some_and(|at| at <= now) {
            disk.commit_retained();
        } else {
            return;
        }
        (self.has_messages, self.woken_at) = (false, now);
    }
}
