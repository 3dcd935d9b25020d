//! The division of the undivided group into twelve subgroups (decisions/replication.md#twelve-session-groups): its requests in the Raft log, and its
//! replicated state. `replicas/dividing.rs` has the steps that each node takes.

use std::collections::{BTreeMap, BTreeSet};

use consensus::NodeKey;
use model::SessionGroup;
use serde::{Deserialize, Serialize};

/// A request in the Raft log of the undivided group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DivideStep {
    /// Makes all shards address their next requests to the subgroups. It cannot be undone.
    Begin,
    /// The shards of the proposing node have no further requests for the undivided group.
    Closed,
    /// The entry with this step is the last one that the undivided group applies.
    End,
}

/// The answer of a shard to a notice about the division.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum DivisionAck {
    #[default]
    None,
    /// The shard has sent its last requests to the undivided group.
    Dividing,
    /// The shard knows that the undivided group has ended. If a connection has lost a request with that group, the shard has also
    /// withdrawn the connection's later requests, so that they do not overtake the lost one.
    Divided,
}

/// The progress of the division in one state machine. An image contains it unless it is `Undivided`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DivisionProgress {
    #[default]
    Undivided,
    /// The set has the nodes whose [`DivideStep::Closed`] is applied.
    Closing(BTreeSet<NodeKey>),
    Ended,
    /// This state belongs to the subgroup `group`. The attachments up to `last_attachment` were made before the division.
    Subgroup {
        group: SessionGroup,
        last_attachment: u64,
    },
}

#[derive(Default)]
pub(crate) struct DivisionState {
    pub progress: DivisionProgress,
    /// The new slots of the sessions that were attached before the division, by attachment number. Their connections still name
    /// the old slots. An outdated entry does no harm, because a token is also compared with its session.
    inherited_slots: BTreeMap<u64, u32>,
}

impl DivisionState {
    pub fn has_ended(&self) -> bool {
        self.progress == DivisionProgress::Ended
    }

    /// The number of the last attachment before the division; 0 in the undivided group.
    #[inline]
    pub fn last_inherited_attachment(&self) -> u64 {
        if let DivisionProgress::Subgroup { last_attachment, .. } = self.progress { last_attachment } else { 0 }
    }

    /// The new slot of a session that got this attachment before the division. `None` for any later attachment.
    #[inline]
    pub fn slot_of(&self, attachment: u64) -> Option<u32> {
        if attachment > self.last_inherited_attachment() {
            return None;
        }
        self.inherited_slots.get(&attachment).copied()
    }

    /// Records an attached session of an image that is being loaded.
    pub fn restore_attachment(&mut self, attachment: u64, slot: u32) {
        if attachment <= self.last_inherited_attachment() {
            self.inherited_slots.insert(attachment, slot);
        }
    }
}
