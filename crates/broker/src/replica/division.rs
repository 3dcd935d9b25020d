//! The division of the whole into twelve session groups (ADR 0087): its steps in the Raft log, and its replicated state.
//! `replicas/dividing.rs` has the part of each node.

use std::collections::{BTreeMap, BTreeSet};

use consensus::NodeKey;
use serde::{Deserialize, Serialize};

use crate::common::session_group::SessionGroup;

/// A request in the Raft log of the whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DivideStep {
    /// Makes all shards sort their next requests into the parts. It cannot be undone.
    Begin,
    /// The shards of the proposing node have no further requests for the whole.
    Closed,
    /// The entry with this step is the last one that the whole applies.
    End,
}

/// The answer of a shard to a notice about the division.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum DivisionAck {
    #[default]
    None,
    /// The shard has sent its last requests to the whole.
    Dividing,
    /// The shard has withdrawn the requests to the parts that would pass a void request to the whole.
    Divided,
}

/// The progress of the division in one state machine. An image contains it unless it is `Undivided`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum DivisionProgress {
    #[default]
    Undivided,
    /// The set has the nodes whose [`DivideStep::Closed`] is applied.
    Closing(BTreeSet<NodeKey>),
    Ended,
    /// The state is that of a part. The attachments up to this number were made in the whole.
    Part {
        group: SessionGroup,
        last_attachment: u64,
    },
}

#[derive(Default)]
pub(super) struct DivisionState {
    pub progress: DivisionProgress,
    /// The slots of the sessions that were attached in the whole, by attachment number. Their tokens name the slot in the
    /// whole. An entry may outlive its attachment, because a token is also compared with the session.
    inherited_slots: BTreeMap<u64, u32>,
}

impl DivisionState {
    pub fn has_ended(&self) -> bool {
        self.progress == DivisionProgress::Ended
    }

    /// The number of the last attachment that the whole has made; 0 unless the state is that of a part.
    #[inline]
    pub fn last_inherited_attachment(&self) -> u64 {
        if let DivisionProgress::Part { last_attachment, .. } = self.progress { last_attachment } else { 0 }
    }

    /// The slot in this part of an attachment that the whole has made.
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
