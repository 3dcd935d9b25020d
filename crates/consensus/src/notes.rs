//! Metadata that a node keeps in its journal in addition to the Raft log (decisions/replication.md#stops-and-damaged-or-copied-journals).

use serde::{Deserialize, Serialize};

use crate::frame::Status;
use crate::id::{GroupId, ReplicaId};
use crate::{MemberState, NodeKey, Uptime};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct JournalNotes {
    pub written: ClockReadings,
    pub heard: ReportedProgress,
}

/// One moment by the clock of the log and by both clocks of the host.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ClockReadings {
    pub time: u64,
    pub unix: u64,
    pub uptime: Uptime,
}

impl ClockReadings {
    /// A lower bound for the Raft log's clock after a restart. The wall clock alone is not trusted: it may be hours ahead.
    pub fn earliest_log_time(self, unix: u64, uptime: Uptime) -> u64 {
        self.time.saturating_add(uptime.since(self.uptime).min(unix.saturating_sub(self.unix)))
    }
}

/// The progress that the other nodes have reported.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReportedProgress(Vec<ReplicaProgress>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReplicaProgress {
    pub group: Option<GroupId>,
    pub replica: ReplicaId,
    /// The highest entry that the replica has ever applied, and so must have had on its disk.
    pub applied: u64,
    /// The latest state machine version that the replica supports, see [`crate::Setup::machine_version`].
    pub machine_version: u8,
}

/// The value of [`ReplicaProgress::applied`] for a node that is written off.
const WRITTEN_OFF: u64 = u64::MAX;
/// The same for a retired member. The entry names no history, so no release compares this number with a log.
const RETIRED: u64 = u64::MAX - 1;
/// The same in a second entry, which a replicant has. Release 0.6 reads only the first entry of a node.
const REPLICANT: u64 = u64::MAX - 2;

impl ReportedProgress {
    pub fn record_status(
        &mut self,
        &Status { group, replica, applied: (_, applied), machine_version, tail, .. }: &Status,
    ) {
        let new = ReplicaProgress { group, replica, applied, machine_version };
        match self.0.iter_mut().find(|old| old.replica.node() == replica.node()) {
            Some(old) if (old.group, old.replica) == (group, replica) && old.applied != RETIRED => {
                *old = ReplicaProgress { applied: applied.max(old.applied), ..new };
            }
            Some(old) => *old = new,
            None => self.0.push(new),
        }
        match (self.is_replicant(replica.node()), tail.is_replicant) {
            (false, true) => self.0.push(ReplicaProgress { group: None, applied: REPLICANT, ..new }),
            (true, false) => self.0.retain(|it| (it.replica.node(), it.applied) != (replica.node(), REPLICANT)),
            _ => {}
        }
    }

    pub fn is_replicant(&self, node: NodeKey) -> bool {
        self.0.iter().any(|it| (it.replica.node(), it.applied) == (node, REPLICANT))
    }

    pub fn progress_of(&self, node: NodeKey) -> Option<&ReplicaProgress> {
        self.0.iter().find(|progress| progress.replica.node() == node)
    }

    /// Notes that autoclean had removed the node of this id before the backup from which the journal was restored
    /// (decisions/replication.md#stops-and-damaged-or-copied-journals).
    pub fn write_off(&mut self, replica: ReplicaId) {
        if !self.is_written_off(replica.node()) {
            self.0.push(ReplicaProgress {
                group: None,
                replica,
                applied: WRITTEN_OFF,
                machine_version: crate::MACHINE_VERSION_MIN,
            });
        }
    }

    pub fn is_written_off(&self, node: NodeKey) -> bool {
        self.progress_of(node).is_some_and(|progress| progress.applied == WRITTEN_OFF)
    }

    /// Notes that the node of this id has retired. The arguments count only if that node was never heard.
    pub fn retire(&mut self, replica: ReplicaId, machine_version: u8) {
        match self.0.iter_mut().find(|old| old.replica.node() == replica.node()) {
            Some(old) => (old.group, old.applied) = (None, RETIRED),
            None => self.0.push(ReplicaProgress { group: None, replica, applied: RETIRED, machine_version }),
        }
    }

    pub fn is_retired(&self, node: NodeKey) -> bool {
        self.progress_of(node).is_some_and(|progress| progress.applied == RETIRED)
    }

    /// Keeps the progress of members. A node stays written off until it returns.
    pub fn retain(&mut self, state_of: impl Fn(NodeKey) -> MemberState) {
        self.0.retain(|progress| match state_of(progress.replica.node()) {
            state if progress.applied == WRITTEN_OFF => state == MemberState::Absent,
            state => state.is_member(),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_downtime_counts_only_as_far_as_both_clocks_of_the_host_show_it() {
        let moment = ClockReadings { time: 500, unix: 10_000, uptime: Uptime { boot: 7, ms: 3_000 } };
        let at = |unix, boot, ms| moment.earliest_log_time(unix, Uptime { boot, ms });
        assert_eq!(at(12_000, 7, 5_000), 2_500);
        assert_eq!(at(28_812_000, 7, 5_000), 2_500, "the wall clock is ahead");
        assert_eq!(at(9_000, 7, 5_000), 500, "the wall clock is behind");
        assert_eq!(at(28_812_000, 8, 99_000_000), 500, "another boot, or another host");
    }
}
