//! The interface of the replicated state machine.

use std::collections::BTreeSet;

use crate::{AddressMap, Blob, Fork, JournaledBytes, LiveBlobSet, NodeKey};

/// Describes the Raft log entry that is being applied.
#[derive(Clone, Copy, Debug, Default)]
pub struct EntryInfo {
    pub index: u64,
    /// Milliseconds by the clock of the log. It never goes back, and does not jump with the wall clocks of running nodes.
    pub time: u64,
    /// Milliseconds since 1970 by the clock of the leader.
    pub unix: u64,
    /// The key of the local node, or `None` if the entry is older than this process. The value may affect output, but never
    /// the replicated state.
    pub own: Option<NodeKey>,
    /// True if this process has written the entry as the leader. The value may affect output, but never the replicated
    /// state.
    pub is_author: bool,
    /// The state machine version with which all replicas apply this entry, see [`crate::Setup::machine_version`].
    pub machine_version: u8,
    /// The journal address at which the bytes of [`Machine::take_blobs`] will be written.
    pub new_blobs: u64,
    /// Identifies the Raft history. An index may mean other entries in another history.
    pub history: u32,
}

/// The approximate size of a replicated state in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct StateSize {
    pub image: u64,
    /// Bytes of blobs. A shared blob may be counted many times.
    pub blobs: u64,
    /// Bytes of memory for queued data, which become free as consumers catch up if nothing is added.
    pub backlog: u64,
    /// Bytes of memory that the whole state uses.
    pub memory: u64,
}

impl std::ops::Add for StateSize {
    type Output = StateSize;

    fn add(self, other: StateSize) -> StateSize {
        StateSize {
            image: self.image + other.image,
            blobs: self.blobs + other.blobs,
            backlog: self.backlog + other.backlog,
            memory: self.memory + other.memory,
        }
    }
}

/// The reasons for a checkpoint, other than the length of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WorkSinceCheckpoint {
    /// Bytes of the journal that may not be needed any more.
    pub freed: u64,
    /// The work that a restart would have to repeat, as an equivalent number of log bytes.
    pub effort: u64,
    /// True if the previous release would replay some of the entries since the last checkpoint differently.
    pub needs_new_version: bool,
}

impl std::ops::Add for WorkSinceCheckpoint {
    type Output = WorkSinceCheckpoint;

    fn add(self, other: WorkSinceCheckpoint) -> WorkSinceCheckpoint {
        WorkSinceCheckpoint {
            freed: self.freed + other.freed,
            effort: self.effort + other.effort,
            needs_new_version: self.needs_new_version || other.needs_new_version,
        }
    }
}

/// A snapshot of the state at one moment. The state machine keeps running while the image is read.
pub trait Image {
    /// Returns the next piece of the snapshot, about 256 KiB. The blobs that it refers to are added to `live`.
    fn next_piece(&mut self, live: &mut LiveBlobSet) -> Option<Vec<u8>>;
}

/// A deterministic state machine: the same entries give the same state, even if an image replaces the first entries. Only
/// the addresses of its blobs differ between replicas.
pub trait Machine {
    type Image: Image;
    /// A state that is being put together from the pieces of an image.
    type Loader;

    /// Begins to apply a Raft log entry, whose state machine version may differ from that of the previous entry.
    fn begin(&mut self, position: EntryInfo);
    /// Applies a proposal. `seen` is the last entry that its node had applied when it made the proposal. Returns false if
    /// the work budget ends first. The same call is then repeated, and no image is taken in between.
    fn apply(&mut self, from: NodeKey, seen: u64, proposal: JournaledBytes<'_>, position: EntryInfo) -> bool;
    /// Reports that a node's process has ended, or that the leader does not hear the node. The Raft log has all proposals
    /// that the node made before `settled` (milliseconds since 1970). Returns false if the work budget ends first.
    fn apply_node_loss(&mut self, node: NodeKey, settled: Option<u64>, position: EntryInfo) -> bool;
    /// Limits the work of the next calls, see [`crate::Setup::slice`]. There is no limit at first. A limit never changes the
    /// resulting state.
    fn set_budget(&mut self, steps: u64);
    fn has_budget(&self) -> bool;
    /// Ends an entry, and runs the timers that are due. Returns false if the work budget ends first.
    fn finish(&mut self, position: EntryInfo) -> bool;
    /// Takes the bytes of new blobs that are not part of the entry. Called at the end of an entry, and at each interruption.
    fn take_blobs(&mut self) -> Vec<u8>;
    /// The log time of the next timer. The state machine needs a new entry at that time.
    fn due_at(&self) -> Option<u64>;
    /// True from the first step that leads to the end of the log. No node continues alone then.
    fn is_ending(&self) -> bool {
        false
    }
    /// True once the log has ended: no entry after the current one is applied. An image has to include this fact.
    fn has_ended(&self) -> bool {
        false
    }
    /// The state machine version of the last applied entry.
    fn applied_version(&self) -> u8;
    /// Reports that this node continues without its only peer. A peer that does the same gets the opposite `is_first`.
    fn begin_fork(&mut self, is_first: bool);
    /// Reports that the Raft log entries before the next entry are lost. Needs state machine version 2.
    fn on_entries_lost(&mut self);
    /// Returns proposals that carry the urgent part of this state into a new Raft history. The driver imports the rest.
    fn salvage(&self, fork: Fork) -> Vec<Vec<u8>>;
    /// Returns only those proposals of [`Machine::salvage`] that record the output since `fork`, such as published wills.
    /// Nothing else is kept of a Raft history that no client has used.
    fn salvage_emitted_output(&self, fork: Fork) -> Vec<Vec<u8>>;
    /// True if the state has clients that are connected to `node`.
    fn has_clients(&self, node: NodeKey) -> bool;

    fn take_work_since_checkpoint(&mut self) -> WorkSinceCheckpoint;
    /// The approximate size of the state. Called in each turn.
    fn size(&self) -> StateSize;
    /// Finds blobs of the state by their checksums. `hint` names a part of the state that has them.
    fn locate_blobs(&self, hint: Option<u32>, sums: BTreeSet<u64>) -> Vec<Blob>;
    /// The lowest address of the blobs that were removed from the state, but may still be loaded.
    fn lowest_loadable_address(&self) -> Option<u64>;

    fn image(&self) -> Self::Image;
    /// Returns a loader with an empty state.
    fn loader(&self) -> Self::Loader;
    /// Adds the next piece of an image. Returns false if it is malformed.
    fn load_image_piece(loader: &mut Self::Loader, piece: &[u8], moves: &AddressMap) -> bool;
    /// Like `load`, for a checkpoint in a journal of format 1. Its pieces contain the blobs.
    fn load_format_1(loader: &mut Self::Loader, piece: JournaledBytes<'_>) -> bool;
    /// Replaces the state with the one that `loader` has built.
    fn install(&mut self, loader: Self::Loader);
}
