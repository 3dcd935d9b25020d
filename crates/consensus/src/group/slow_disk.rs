//! Detects a disk that is much slower than those of a quorum. A leader applies only the entries on its own disk, and appends
//! only a few more. So a slow leader would slow the clients of all nodes, and transfers its leadership instead.

use super::Group;
use crate::id::ReplicaId;
use crate::timing::{NOTABLE_SYNC_MS, SLOW_SYNC_MS, STUCK_MS};
use crate::{Machine, Now};

/// A disk is slow if each recent sync took at least [`SLOW_SYNC_MS`], and this many times as long as those of a quorum.
const SLOW_FACTOR: u64 = 4;

/// The duration of a disk sync in milliseconds on this node, and on a quorum of the other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlowDiskSyncTimes {
    pub own_ms: u64,
    pub others_ms: u64,
    pub(crate) fastest: ReplicaId,
}

impl<M: Machine, T> Group<M, T> {
    /// The time of a sync that an election has to allow for; 0 while the disk is fast. A single stall does not count. A new
    /// replica goes by the others, but only up to [`SLOW_SYNC_MS`], as they tell their longest syncs.
    pub(super) fn usual_sync_ms(&self, now: Now) -> u64 {
        let of_others = || {
            self.peers.recent_statuses(now.at).filter_map(|status| status.sync_ms).min().map(|ms| ms.min(SLOW_SYNC_MS))
        };
        let own = self.journal.sync_times(now.at).map(|(shortest, _)| shortest);
        own.or_else(of_others).filter(|ms| *ms >= NOTABLE_SYNC_MS).map_or(0, |ms| ms.min(STUCK_MS))
    }

    pub(super) fn detect_slow_disk(&self, now: Now) -> Option<SlowDiskSyncTimes> {
        let (own_ms, _) = self.journal.sync_times(now.at).filter(|(shortest, _)| *shortest >= SLOW_SYNC_MS)?;
        let voters = &self.engine.as_ref()?.log().replicas.voters;
        let working = self
            .peers
            .recent_statuses(now.at)
            .filter(|it| voters.contains(&it.replica) && !it.is_stuck && !it.is_stopping);
        let mut times: Vec<_> = working.filter_map(|status| Some((status.sync_ms?, status.replica))).collect();
        times.sort_unstable();
        let (others_ms, _) = *times.get(voters.len() / 2)?;
        (own_ms / SLOW_FACTOR >= others_ms).then(|| SlowDiskSyncTimes { own_ms, others_ms, fastest: times[0].1 })
    }
}
