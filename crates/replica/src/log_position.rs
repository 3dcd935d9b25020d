//! A point in the requests of a shard, for callers that wait until the requests up to there are committed.

use model::SessionGroups;

/// The requests of a shard to some session groups, up to a batch. The default value has no requests.
///
/// A shard numbers the batches of all groups with one counter, so one number serves for all groups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogPosition {
    pub groups: SessionGroups,
    pub batch: u64,
}

impl LogPosition {
    /// The batch number of requests that were dropped, and so are never committed.
    pub const DROPPED: u64 = u64::MAX;

    pub fn groups(self) -> SessionGroups {
        self.groups
    }

    /// The position that includes the requests of both.
    pub fn union(self, other: LogPosition) -> LogPosition {
        LogPosition { groups: self.groups.union(other.groups), batch: self.batch.max(other.batch) }
    }
}
