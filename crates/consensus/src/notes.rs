//! Facts that a node keeps in its journal beside the log (ADR 0024).

use serde::{Deserialize, Serialize};

use crate::frame::Status;
use crate::id::{GroupId, ReplicaId};
use crate::{NodeKey, Uptime};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Notes {
    pub written: Moment,
    pub heard: Heard,
}

/// One moment by the clock of the log and by both clocks of the host.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Moment {
    pub time: u64,
    pub unix: u64,
    pub uptime: Uptime,
}

impl Moment {
    /// The earliest time that the log can have at a later start. A wall clock alone proves nothing: it may be hours ahead.
    pub fn time_at(self, unix: u64, uptime: Uptime) -> u64 {
        self.time.saturating_add(uptime.since(self.uptime).min(unix.saturating_sub(self.unix)))
    }
}

/// The progress that the other nodes have reported.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Heard(Vec<Progress>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Progress {
    pub group: Option<GroupId>,
    pub replica: ReplicaId,
    /// The highest entry that the replica has ever applied. It has been on its disk.
    pub applied: u64,
    /// See [`crate::Setup::rules`].
    pub rules: u8,
}

impl Heard {
    pub fn note(&mut self, &Status { group, replica, applied: (_, applied), rules, .. }: &Status) {
        let new = Progress { group, replica, applied, rules };
        match self.0.iter_mut().find(|old| old.replica.node() == replica.node()) {
            Some(old) if (old.group, old.replica) == (group, replica) => {
                *old = Progress { applied: applied.max(old.applied), ..new };
            }
            Some(old) => *old = new,
            None => self.0.push(new),
        }
    }

    pub fn of(&self, node: NodeKey) -> Option<&Progress> {
        self.0.iter().find(|progress| progress.replica.node() == node)
    }

    pub fn retain(&mut self, is_known: impl Fn(NodeKey) -> bool) {
        self.0.retain(|progress| is_known(progress.replica.node()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_downtime_counts_only_as_far_as_both_clocks_of_the_host_show_it() {
        let moment = Moment { time: 500, unix: 10_000, uptime: Uptime { boot: 7, ms: 3_000 } };
        let at = |unix, boot, ms| moment.time_at(unix, Uptime { boot, ms });
        assert_eq!(at(12_000, 7, 5_000), 2_500);
        assert_eq!(at(28_812_000, 7, 5_000), 2_500, "the wall clock is ahead");
        assert_eq!(at(9_000, 7, 5_000), 500, "the wall clock is behind");
        assert_eq!(at(28_812_000, 8, 99_000_000), 500, "another boot, or another host");
    }
}
