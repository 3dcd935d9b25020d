//! The state of a shard whose replicated sessions go back into memory. `shard/switch_back.rs` has the steps.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use consensus::{Blob, NodeKey};
use mqtt::Now;

use crate::mailbox::QueuedMessage;

#[derive(Default)]
pub(crate) struct SwitchBack {
    /// See [`super::notice::Notice::Unwanted`].
    pub is_wanted: bool,
    pub round: u64,
    pub step: Step,
    /// The end of the present step, or its time limit.
    pub due_at: Now,
    /// The clients of this round, and the slot at which the search for the next ones begins.
    pub slots: Vec<u32>,
    pub next_slot: u32,
    /// Of the live copies that they hold.
    pub held_bytes: usize,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Step {
    #[default]
    Idle,
    /// Earlier live copies are still arriving.
    Recording,
    /// They have reached this node.
    Recorded,
    Flushing,
    /// From here on only the live copies count.
    Draining,
    Drained,
}

/// A shard waits until all shards of the cluster have made a request behind an entry. Only its replica knows of that.
pub(super) struct Flush {
    pub round: u64,
    pub index: u64,
    /// The shards of each node that have not made one yet.
    pub awaited: BTreeMap<NodeKey, BTreeSet<u16>>,
}

/// A session that is in memory, and still in the Raft log: see [`super::request::Extension::Release`].
pub(crate) struct Switched {
    pub id: Arc<str>,
    pub attachment: u64,
    pub received: u64,
}

/// The messages of plain subscriptions that one client has got on both ways.
#[derive(Default)]
pub(crate) struct Overlap {
    /// The number of messages from the Raft log, by their checksums.
    logged: BTreeMap<u64, u32>,
    live: Vec<QueuedMessage>,
    /// A live copy had no capacity.
    pub is_incomplete: bool,
}

impl Overlap {
    pub fn add_logged(&mut self, blob: Blob) {
        *self.logged.entry(blob.sum).or_default() += 1;
    }

    pub fn add_live(&mut self, queued: QueuedMessage) {
        self.live.push(queued);
    }

    /// The live copies of the messages that the Raft log has not delivered, in their order.
    pub fn into_missing(mut self) -> impl Iterator<Item = QueuedMessage> {
        self.live.into_iter().filter(move |queued| {
            let count = self.logged.get_mut(&Blob::new(0, queued.message.as_bytes()).sum);
            count.filter(|count| **count > 0).map(|count| *count -= 1).is_none()
        })
    }
}
