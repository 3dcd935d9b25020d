//! The journals of the twelve groups after they were opened, and the bytes that each still needs of the files that all share.

use std::ops::Range;

use broker::replica::Sessions;
use consensus::Recovery;
use store::segments::Segments;

/// The journals of the twelve groups, as they were read from the disk.
pub struct OpenedSubgroups {
    pub(super) journals: Vec<(Segments, Recovery<Sessions>)>,
    /// After a division: the bytes that each journal needs of the files that all share.
    pub(super) needed: Vec<LiveBytes>,
}

/// The bytes that a checkpoint needs, as in [`consensus::CheckpointStep::End`].
#[derive(Default)]
pub(super) struct LiveBytes {
    pub before: u64,
    pub live: Vec<Range<u64>>,
}
