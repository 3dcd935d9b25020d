//! The interface of the replicated state machine.

use std::collections::BTreeSet;

use crate::{Blob, Draft, Fork, Live, Moves, NodeKey, Written};

/// The entry that is being applied.
#[derive(Clone, Copy, Debug, Default)]
pub struct Position {
    pub index: u64,
    /// Milliseconds by the clock of the log. It never goes back, and does not jump with the wall clocks of running nodes.
    pub time: u64,
    /// Milliseconds since 1970 by the clock of the leader.
    pub unix: u64,
    /// This node, unless the entry is older than its process. It may decide about output, but not about the state.
    pub own: Option<NodeKey>,
    /// This process has written the entry. The same holds for it.
    pub is_author: bool,
    /// The version of the rules by which all replicas apply this entry, see [`crate::Setup::rules`].
    pub rules: u8,
    /// The address that the bytes of [`Machine::take_blobs`] get.
    pub new_blobs: u64,
}

/// The bytes of a state, roughly.
#[derive(Clone, Copy, Debug, Default)]
pub struct Size {
    pub image: u64,
    /// A blob may count many times.
    pub blobs: u64,
    /// The memory that becomes free by itself if nothing is added.
    pub backlog: u64,
    /// All its memory.
    pub memory: u64,
}

/// The reasons for a checkpoint beside the length of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Work {
    /// Bytes of the journal that may not be needed any more.
    pub freed: u64,
    /// Work that a start would have to repeat, like so many bytes of log.
    pub effort: u64,
    /// The last release would not repeat some of it.
    pub has_new_rules: bool,
}

impl std::ops::Add for Work {
    type Output = Work;

    fn add(self, other: Work) -> Work {
        Work {
            freed: self.freed + other.freed,
            effort: self.effort + other.effort,
            has_new_rules: self.has_new_rules || other.has_new_rules,
        }
    }
}

/// The state at one moment. The machine goes on while it is read.
pub trait Image {
    /// The next piece of about 256 KiB. Its blobs are added to `live`.
    fn next_piece(&mut self, live: &mut Live) -> Option<Vec<u8>>;
}

/// A deterministic state: the same entries give the same state, also if an image takes the place of the first ones. Only the addresses
/// of its blobs differ between replicas.
pub trait Machine {
    type Image: Image;
    /// A state that is being put together from the pieces of an image.
    type Loader;

    /// Begins an entry, whose rules may differ from those of the last one.
    fn begin(&mut self, position: Position);
    /// Applies a proposal. `seen`: the last entry that its node had applied when it was made. Returns false if the budget has ended
    /// first. The same call then follows, and no image is taken before.
    fn apply(&mut self, from: NodeKey, seen: u64, proposal: Written<'_>, position: Position) -> bool;
    /// The process of a node has ended, or the leader does not hear it. The log has all that the node has proposed before `settled`,
    /// in milliseconds since 1970. The result is that of [`Machine::apply`].
    fn lose(&mut self, node: NodeKey, settled: Option<u64>, position: Position) -> bool;
    /// Limits the work of the next calls, see [`crate::Setup::slice`]. There is no limit at first, and none changes the resulting state.
    fn set_budget(&mut self, steps: u64);
    fn has_budget(&self) -> bool;
    /// Ends an entry, and does what is due. The result is that of [`Machine::apply`].
    fn finish(&mut self, position: Position) -> bool;
    /// The bytes of the new blobs that are not part of the entry. Called at its end, and at each interruption.
    fn take_blobs(&mut self) -> Vec<u8>;
    /// The time of the log at which the machine needs an entry.
    fn due_at(&self) -> Option<u64>;
    /// The rules of the last entry.
    fn rules(&self) -> u8;
    /// This node goes on alone, and the other one may do the same. They have different values of `is_first`.
    fn fork(&mut self, is_first: bool);
    /// Entries are lost before the next one. Needs the rules of format 2.
    fn skip_entries(&mut self);
    /// Proposals that bring the urgent part of this state into a history that replaces it. The driver imports the rest.
    fn salvage(&self, fork: Fork) -> Vec<Vec<u8>>;
    /// The part of those that tells of output since the fork. It is all that remains of a history that no client has used.
    fn salvage_output(&self, fork: Fork) -> Vec<Vec<u8>>;
    /// True if clients of this node hold a part of the state.
    fn has_clients(&self, node: NodeKey) -> bool;

    fn take_work(&mut self) -> Work;
    /// Called in each turn.
    fn size(&self) -> Size;
    /// Finds blobs of the state by their checksums. `hint` names a part of the state that has them.
    fn locate(&self, hint: Option<u32>, sums: BTreeSet<u64>) -> Vec<Blob>;
    /// The lowest address of the blobs that have left the state, but may still be loaded.
    fn first_lent(&self) -> Option<u64>;

    fn image(&self) -> Self::Image;
    /// Needs rules below [`crate::FORMAT_2_RULES`].
    fn image_of_format_1(&self) -> Box<dyn Iterator<Item = Draft> + Send>;
    /// Begins an empty state.
    fn loader(&self) -> Self::Loader;
    /// Adds the next piece of an image. Returns false if it is malformed.
    fn load(loader: &mut Self::Loader, piece: &[u8], moves: &Moves) -> bool;
    fn load_format_1(loader: &mut Self::Loader, piece: Written<'_>) -> bool;
    /// Replaces the state.
    fn install(&mut self, loader: Self::Loader);
}
