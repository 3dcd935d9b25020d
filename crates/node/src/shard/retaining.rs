//! Batches the disk writes of a shard's retained and delayed messages: one wake-up of the disk thread and one answer per loop iteration. The
//! messages of many quiet clients also share their syncs, in rounds on a grid of the wall clock
//! (decisions/sessions.md#receipts-for-retained-messages-and-access-changes).

use broker::Ticket;
use mqtt::{Epoch, Now, Reason};
use platform::disk::{Callback, Disk};

use super::message::{ShardHandle, ShardInput, ShardMessage, ShardNotification};

/// Minimum milliseconds between two wake-ups of the disk thread for messages that need no acknowledgement.
const WAIT_MS: u64 = 2;
/// Milliseconds between two rounds. With receipts they are twice as long, as a round then syncs two disks.
const ROUND_MS: u64 = 2;

/// The retained messages that were queued since the disk thread was last woken.
#[derive(Default)]
pub(super) struct RetainedWriteBatch {
    has_messages: bool,
    tickets: Vec<Ticket>,
    woken_at: Now,
    /// The acknowledgements that wait for a sync.
    pub unsynced: Vec<Ticket>,
    /// The notifications of the messages that need a receipt.
    pub notes: Vec<ShardNotification>,
    round_at: Option<Now>,
}

impl RetainedWriteBatch {
    /// Records that a retained message was queued for the disk. `ticket` identifies the acknowledgement that waits for it,
    /// if any.
    pub(super) fn add(&mut self, ticket: Option<Ticket>) {
        self.has_messages = true;
        self.tickets.extend(ticket);
    }

    /// Returns the latest time at which the next turn must end.
    pub(super) fn due_at(&self) -> Option<Now> {
        self.has_messages.then(|| self.woken_at.plus(WAIT_MS)).into_iter().chain(self.round_at).min()
    }

    /// True if messages wait for a sync, and need not wait for others any longer.
    #[inline]
    pub(super) fn is_round_due(&mut self, is_quiet: impl FnOnce() -> bool, now: Now, epoch: Epoch) -> bool {
        if self.unsynced.is_empty() && self.notes.is_empty() {
            return false;
        }
        let interval = if self.notes.is_empty() { ROUND_MS } else { 2 * ROUND_MS };
        self.round_at.get_or_insert(now.plus(interval - epoch.0 % interval));
        self.round_at.take_if(|at| *at <= now || !is_quiet()).is_some()
    }

    /// Asks the disk thread for a sync, and the control thread for receipts.
    pub(super) fn begin_round(&mut self, disk: &Disk, shard: &ShardHandle, notes: &mut Vec<ShardNotification>) {
        notes.append(&mut self.notes);
        if !self.unsynced.is_empty() {
            disk.sync(release(&mut self.unsynced, shard));
        }
    }

    /// Wakes the disk thread if the batch is due. `shard` is told to release the acknowledgements once the batch is
    /// committed.
    pub(super) fn end_turn(&mut self, disk: &Disk, shard: &ShardHandle, now: Now) {
        if !self.tickets.is_empty() {
            disk.when_written(release(&mut self.tickets, shard));
        } else if self.has_messages && self.woken_at.plus(WAIT_MS) <= now {
            disk.commit_retained();
        } else {
            return;
        }
        (self.has_messages, self.woken_at) = (false, now);
    }
}

fn release(tickets: &mut Vec<Ticket>, shard: &ShardHandle) -> Callback {
    let (input, sender) = (ShardInput::Retained(std::mem::take(tickets), Reason::Success), shard.sender.clone());
    Box::new(move || sender.send(ShardMessage::Control(input)))
}
