//! A state machine that every node of a cluster has a replica of (ADR 0021). Some replicas vote, the others only learn. Consensus is
//! that of the crate `raft`. This crate adds what that leaves open: who takes part, the journal, snapshots, and proposals that are
//! applied once and in order. It knows nothing of MQTT, and has no clock, sockets, threads or randomness of its own.
//!
//! [`Group`] is the machine. Its driver brings frames, time and the members of the cluster, and carries out its [`Effect`]s.
#![forbid(unsafe_code)]

mod archive;
mod blob;
mod budget;
mod capacity;
mod clock;
pub mod codec;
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
mod plan;
mod proposals;
mod recovery;

pub use blob::{Blob, Contents, Draft, Live, Moves, Written};
pub use bytes::Bytes;
pub use capacity::{Capacity, Shortage};
pub use effect::{Checkpoint, Effect, Event, Read};
pub use format_1::Conversion;
pub use frame::Marks;
pub use group::{Group, Outlook, Report, Role, Setup, SlowDisk};
pub use id::{NodeKey, Rack};
pub use journal::RECORD_HEADER_BYTES;
pub use lineage::Fork;
pub use machine::{Image, Machine, Position, Size, Work};
pub use peers::Standing;
pub use proposals::Purpose;
pub use recovery::Recovery;

/// The format of frames and entries.
const FORMAT: u8 = 1;
/// A node that knows these [`Setup::rules`] also knows the snapshots of format 2, and the frames for damaged blobs.
pub const FORMAT_2_RULES: u8 = 2;

/// A moment by both clocks of a node, in milliseconds.
#[derive(Clone, Copy, Debug, Default)]
pub struct Now {
    /// Monotonic.
    pub at: u64,
    /// Since 1970.
    pub unix: u64,
}

/// A reading of the host's clock that nobody can set. It outlives a process, but not a boot.
#[derive(Clone, Copy, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Uptime {
    /// Different for each host and each boot. 0: unknown.
    pub boot: u64,
    pub ms: u64,
}

impl Uptime {
    /// The milliseconds that have surely passed since an earlier reading.
    pub fn since(self, earlier: Uptime) -> u64 {
        if self.boot != 0 && self.boot == earlier.boot { self.ms.saturating_sub(earlier.ms) } else { 0 }
    }
}
