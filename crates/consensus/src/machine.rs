//! The interface of the replicated state machine.

use crate::NodeKey;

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
}

/// The bytes of a state, roughly.
#[derive(Clone, Copy, Debug, Default)]
pub struct Size {
    /// An image has no more.
    pub all: usize,
    /// The part that goes by itself if nothing is added.
    pub backlog: usize,
}

/// A deterministic state: the same entries give the same state, also if an image takes the place of the first ones.
pub trait Machine {
    /// The state at one moment, in pieces of about 256 KiB. The machine goes on while they are taken.
    type Image: Iterator<Item = Vec<u8>>;
    /// A state that is being put together from such pieces.
    type Loader;

    /// Applies a proposal. `seen`: the last entry that its node had applied when it was made.
    fn apply(&mut self, from: NodeKey, seen: u64, proposal: &[u8], position: Position);
    /// The process of a node has ended, or the leader does not hear it.
    fn lose(&mut self, node: NodeKey, position: Position);
    /// Does what is due. Called at the end of each entry.
    fn expire(&mut self, position: Position);
    /// The time of the log at which the machine needs an entry.
    fn due_at(&self) -> Option<u64>;
    /// Counts towards the next checkpoint, like so many bytes of log: state that has gone since the last call, and work that a start
    /// would have to repeat.
    fn take_work(&mut self) -> usize;

    /// Takes a walk through the state.
    fn size(&self) -> Size;
    /// Proposals that bring the contents of this state into another one, from which its history has diverged.
    fn salvage(&self) -> Vec<Vec<u8>>;

    fn image(&self) -> Self::Image;
    /// Begins an empty state.
    fn loader(&self) -> Self::Loader;
    /// Adds the next piece of an image. Returns false if it is malformed.
    fn load(loader: &mut Self::Loader, piece: &[u8]) -> bool;
    /// Replaces the state.
    fn install(&mut self, loader: Self::Loader);
}
