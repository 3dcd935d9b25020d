//! A state machine that every node of a cluster has a replica of (decisions/replication.md#one-raft-log). Some replicas vote, the others only learn.
//! Consensus is that of the crate `raft`. This crate adds what that leaves open: who takes part, the journal, snapshots, and proposals that are
//! applied once and in order. It knows nothing of MQTT, and has no clock, sockets, threads or randomness of its own.
//!
//! [`Group`] is the main type. Its driver passes in frames, time and the members of the cluster, and carries out its
//! [`Effect`]s.
//!
//! A log can end and be divided into *placed* groups (decisions/replication.md#twelve-session-groups,
//! decisions/replication.md#placement-of-replicas). Only some nodes have a replica of such a group, as [`Placement`] decides, and the others are its guests.
#![forbid(unsafe_code)]

mod archive;
mod backup;
mod blob;
mod budget;
mod capacity;
mod clock;
pub mod codec;
mod division;
mod effect;
mod engine;
mod entry;
mod format_1;
mod frame;
mod group;
mod id;
mod journal;
mod ledger;
mod lineage;
mod log;
mod machine;
mod notes;
mod peers;
mod placed;
mod placement;
mod plan;
mod proposals;
mod recovery;
#[cfg(test)]
mod tests;
mod timing;

pub use backup::{cut_record, entries_of_record};
pub use blob::{AddressMap, Blob, BlobContents, JournaledBytes, LiveBlobSet, PendingPiece};
pub use bytes::Bytes;
pub use capacity::{Capacity, DiskUse, Shortage};
pub use division::{Division, Ending};
pub use effect::{CheckpointStep, Effect, Event, JournalRead};
pub use format_1::Format1Converter;
pub use frame::{MarkedEntryProgress, begins_snapshot};
pub use group::{
    CommitOutlook, Group, GroupReport, MoveReport, MoveStage, Placement, ReplicaBudget, ReplicaView, Role, Setup,
    SlowDiskSyncTimes,
};
pub use id::{NodeKey, Rack};
pub use journal::RECORD_HEADER_BYTES;
pub use lineage::{Fork, LogEnd};
pub use machine::{EntryInfo, Image, Machine, StateSize, WorkSinceCheckpoint};
pub use peers::MemberState;
pub use placed::{Continuity, Position, StopRisk, Transfers};
pub use proposals::ProposalTag;
pub use recovery::Recovery;
pub use timing::{PACE_MS, RESEND_MS};

/// The format of frames and entries.
const FORMAT: u8 = 1;
/// The earliest [`Setup::machine_version`] that a member can have. Only stored entries name earlier ones.
pub const MACHINE_VERSION_MIN: u8 = 5;

/// The current time by both clocks of a node, in milliseconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct Now {
    /// The monotonic clock.
    pub at: u64,
    /// The wall clock, since 1970.
    pub unix: u64,
}

/// A reading of the host's uptime clock, which cannot be set. It continues across process restarts, but not across a reboot.
#[derive(Clone, Copy, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Uptime {
    /// An id that differs for each host and each boot, or 0 if it is unknown.
    pub boot: u64,
    pub ms: u64,
}

impl Uptime {
    /// The milliseconds that have surely passed since an earlier reading.
    pub fn since(self, earlier: Uptime) -> u64 {
        if self.boot != 0 && self.boot == earlier.boot { self.ms.saturating_sub(earlier.ms) } else { 0 }
    }
}
