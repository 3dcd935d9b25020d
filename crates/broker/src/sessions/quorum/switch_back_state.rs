//! The state of a shard whose replicated sessions go back into memory. `switch_back.rs` has the steps.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use consensus::Blob;
use mqtt::Now;
use replica::SessionGroups;

use crate::clients::mailbox::QueuedMessage;

#[derive(Default)]
pub(crate) struct SwitchBack {
    /// The groups that have sent [`replica::notice::Notice::Unwanted`]. Sessions move only while all have.
    pub wanted: SessionGroups,
    /// The number of the current flush.
    pub round: u64,
    /// The groups that have yet to answer that flush, and those that are flushed again afterwards.
    pub flushing: SessionGroups,
    pub flush_again: SessionGroups,
    /// The shared groups in which the answers so far have named queued messages.
    pub queued: BTreeSet<Arc<str>>,
    pub step: SwitchBackStep,
    /// The time at which the current step ends or times out.
    pub due_at: Now,
    /// Slots of the clients whose sessions are moving back into memory. The next field is the search cursor.
    pub slots: Vec<u32>,
    pub next_slot: u32,
    /// Total bytes of the messages that these clients have got directly from publishers and hold back during the switch.
    pub held_bytes: usize,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SwitchBackStep {
    #[default]
    Idle,
    /// Earlier messages that bypass the Raft log are still arriving.
    Recording,
    /// All earlier messages that bypass the Raft log have reached this node.
    Recorded,
    Flushing,
    /// From this step on, only the messages that come directly from publishers are delivered.
    Draining,
    Drained,
}

/// A session that is in memory, and still in the Raft log: see [`replica::request::Extension::Release`].
pub(crate) struct SwitchedSession {
    pub id: Arc<str>,
    pub attachment: u64,
    pub received: u64,
}

/// The messages of non-shared subscriptions that a client has got both through the Raft log and directly from the
/// publishers.
#[derive(Default)]
pub(crate) struct DualDeliveryTracker {
    /// The number of times that each message has come from the Raft log, by its checksum.
    logged: BTreeMap<u64, u32>,
    live: Vec<QueuedMessage>,
    /// True if a message that came directly from its publisher could not be kept for lack of capacity.
    pub is_incomplete: bool,
}

impl DualDeliveryTracker {
    pub fn add_from_raft_log(&mut self, blob: Blob) {
        *self.logged.entry(blob.sum).or_default() += 1;
    }

    pub fn add_direct(&mut self, queued: QueuedMessage) {
        self.live.push(queued);
    }

    /// Returns the directly received messages that the Raft log has not delivered, in their order.
    pub fn into_missing(mut self) -> impl Iterator<Item = QueuedMessage> {
        self.live.into_iter().filter(move |queued| {
            let count = self.logged.get_mut(&Blob::new(0, queued.message.as_bytes()).sum);
            count.filter(|count| **count > 0).map(|count| *count -= 1).is_none()
        })
    }
}
