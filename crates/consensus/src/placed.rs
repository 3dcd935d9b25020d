//! The state that a node has only in a placed group: the source of its output, and what it knows of the replicas.

use serde::{Deserialize, Serialize};

use crate::Now;
use crate::id::GroupId;
use crate::log::Replicas;
use crate::placement::Target;
use crate::timing::SETTLE_MS;

#[derive(Default)]
pub(crate) struct PlacedState {
    /// True while another replica feeds this node. `followed` is then the last position that the node has got.
    pub is_served: bool,
    pub followed: Option<Position>,
    /// The memory of the last replica, if this node has dropped it in order to get a new copy.
    pub former_memory: Option<u64>,
    /// The time until which this node asks for no snapshot, because it had no room for the last one.
    pub declines_until: u64,
    pub catch_up: Option<CatchUp>,
    pub roster: Option<Roster>,
    pub target: Target,
    /// The time from which a leader makes optional moves.
    pub calm_at: u64,
    pub is_leaving: bool,
    /// The journal before this address says that the last membership change is committed.
    pub membership_address: u64,
    pub copy_pace: CopyPace,
    /// The snapshots of the other groups of this node.
    pub others: Transfers,
    /// The interval of [`crate::timing::STATUS_MS`] in which the last heartbeat was due.
    pub heartbeat_interval: u64,
}

impl PlacedState {
    /// Postpones optional moves.
    pub fn unsettle(&mut self, now: Now) {
        self.calm_at = now.at + SETTLE_MS;
    }
}

/// The state in which stopping nodes would leave a group, from harmless to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum StopRisk {
    #[default]
    None,
    /// A placed group goes on with a single voter.
    OneCopy,
    NoQuorum,
    /// All running voters stop.
    NoCopy,
}

/// The speed of the copies of a group (decisions/cluster.md#a-stop-takes-its-time).
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum CopyPace {
    /// [`crate::Setup::move_rate`] applies.
    #[default]
    Limited,
    /// A stop waits for a copy.
    Full,
    /// A stop waits for a more urgent group. A running copy ends at full speed, and no learner gets a new one.
    Yielding,
}

/// A replica applies the entries that its group has committed while this node was out of touch.
#[derive(Clone, Copy, Default)]
pub(crate) struct CatchUp {
    /// The last of those entries.
    pub index: u64,
    /// True if the replica needs a snapshot for which its node has no room.
    pub needs_unfit_snapshot: bool,
}

/// The latest membership that another node has reported.
pub(crate) struct Roster {
    /// The history of that node, with the term and index of its last applied entry.
    pub applied: (GroupId, (u64, u64)),
    pub replicas: Replicas,
}

/// A point between two entries of a Raft history, with the progress of one node's proposals there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    pub(crate) history: GroupId,
    /// The last applied entry.
    pub index: u64,
    /// The latest process of the node that has made a proposal, and the number of its applied proposals.
    pub run: u64,
    pub admitted: u64,
}

impl Position {
    pub fn has_same_history(&self, other: &Position) -> bool {
        self.history == other.history
    }

    pub(crate) fn is_before(&self, other: &Position) -> bool {
        self.has_same_history(other) && self.index < other.index
    }
}

/// The relation of a new [`Position`] to the one that a node has followed so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Continuity {
    /// The position is earlier, or not of the current history. Nothing has changed.
    Refused,
    /// The position continues the last one, or is the first.
    Continued,
    /// The position is of another history, which may lack entries that the node has seen.
    Replaced,
}

/// The snapshots that a group or a node is busy with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Transfers {
    pub is_sending: bool,
    pub is_receiving: bool,
}

impl std::ops::BitOr for Transfers {
    type Output = Transfers;

    fn bitor(self, other: Transfers) -> Transfers {
        Transfers {
            is_sending: self.is_sending || other.is_sending,
            is_receiving: self.is_receiving || other.is_receiving,
        }
    }
}
