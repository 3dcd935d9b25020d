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
    /// The local node, unless the entry is older than this process. The value may affect output, but never the replicated
    /// state.
    pub own: Option<NodeKey>,
    /// True if this process has written the entry as the leader. The value may affect output, but never the replicated
    /// state.
    pub is_author: bool,
    /// The version of the rules by which all replicas apply this entry, see [`crate::Setup::rules`].
    pub rules: u8,
    /// The address that the bytes of [`Machine::take_blobs`] get.
    pub new_blobs: u64,
}

/// The approximate size of a replicated state in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct StateSize {
    pub image: u64,
    /// Bytes of blobs. A shared blob may be counted many times.
    pub blobs: u64,
    /// Bytes of memory that become free by themselves if nothing is added.
    pub backlog: u64,
    /// Bytes of memory that the whole state uses.
    pub memory: u64,
}

/// The reasons for a checkpoint, other than the length of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WorkSinceCheckpoint {
    /// Bytes of the journal that may not be needed any more.
    pub freed: u64,
    /// The work that a restart would have to repeat, as an equivalent number of log bytes.
    pub effort: u64,
    /// True if the previous release would not replay some of this work in the same way.
    pub has_new_rules: bool,
}

impl std::ops::Add for WorkSinceCheckpoint {
    type Output = WorkSinceCheckpoint;

    fn add(self, other: WorkSinceCheckpoint) -> WorkSinceCheckpoint {
        WorkSinceCheckpoint {
            freed: self.freed + other.freed,
            effort: self.effort + other.effort,
            has_new_rules: self.has_new_rules || other.has_new_rules,
        }
    }
}

/// A snapshot of the state at one moment. The state machine keeps running while the image is read.
pub trait Image {
    /// The next piece of about 256 KiB. Its blobs are added to `live`.
    fn next_piece(&mut self, live: &mut LiveBlobSet) -> Option<Vec<u8>>;
}

/// A deterministic state machine: the same entries give the same state, even if an image replaces the first entries. Only
/// the addresses of its blobs differ between replicas.
pub trait Machine {
    type Image: Image;
    /// A state that is being put together from the pieces of an image.
    type Loader;

    /// Begins an entry, whose rules version may differ from that of the previous entry.
    fn begin(&mut self, position: EntryInfo);
    /// Applies a proposal. `seen` is the last entry that its node had applied when it made the proposal. Returns false if
    /// the work budget ends first. The same call is then repeated, and no image is taken in between.
    fn apply(&mut self, from: NodeKey, seen: u64, proposal: JournaledBytes<'_>, position: EntryInfo) -> bool;
    /// Reports that the process of a node has ended, or that the leader does not hear it. The log has all that the node has
    /// proposed before `settled`, in milliseconds since 1970. Returns false if the work budget ends first.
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
    /// The rules version of the last entry.
    fn rules(&self) -> u8;
    /// Reports that this node continues alone. Its peer may do the same, and then gets the opposite value of `is_first`.
    fn begin_fork(&mut self, is_first: bool);
    /// Reports that entries before the next entry are lost. Needs the rules of format 2.
    fn skip_entries(&mut self);
    /// Proposals that bring the urgent part of this state into a history that replaces it. The driver imports the rest.
    fn salvage(&self, fork: Fork) -> Vec<Vec<u8>>;
    /// The proposals of [`Machine::salvage`] that record the output since the fork. Only they remain of a history that no
    /// client has used.
    fn salvage_output(&self, fork: Fork) -> Vec<Vec<u8>>;
    /// True if clients of this node hold a part of the state.
    fn has_clients(&self, node: NodeKey) -> bool;

    fn take_work(&mut self) -> WorkSinceCheckpoint;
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
    fn load(loader: &mut Self::Loader, piece: &[u8], moves: &AddressMap) -> bool;
    /// Like `load`, for a checkpoint in a journal of format 1. Its pieces contain the blobs.
    fn load_format_1(loader: &mut Self::Loader, piece: JournaledBytes<'_>) -> bool;
    /// Replaces the state with the one that `loader` has built.
    fn install(&mut self, loader: Self::Loader);
}
