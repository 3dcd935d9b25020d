//! The age of a cluster, which decides the direction of a join by discovery. A wrong clock must not make a cluster
//! older, so the members also count the time for which the cluster has run (decisions/cluster.md#replaced-nodes).

use super::*;
use crate::id::{ClusterRank, RankFactors};
use crate::wire::{as_u64, fields};

/// Milliseconds after the first start in which a clock jump means that the clock was set, for example by NTP. A later jump
/// may mean that the host was suspended.
pub(super) const CLOCK_SETTLING: u64 = 600_000;
/// The running time is persisted when it has grown by this fraction, and by at least [`SKEW_MAX`].
const PERSIST_FRACTION: u64 = 8;

impl Machine {
    /// Reports whether this node holds data that a join would delete.
    pub fn set_has_data(&mut self, has_data: bool) {
        self.has_data = has_data;
    }

    /// Returns the rank of this node's cluster, which decides who joins whom when discovery finds another cluster.
    pub fn cluster_rank(&self, now: Now) -> ClusterRank {
        let is_alone = self.local.members.members().nth(1).is_none();
        let stays_out = self.replaced_member().is_some() || (is_alone && self.local.discovery != DiscoveryMode::On);
        let (cluster, ran_for) = (self.local.cluster, self.cluster_running_time(now));
        let by_clock = now.unix.saturating_sub(cluster.born_at);
        let age = if by_clock.abs_diff(ran_for) <= SKEW_MAX { by_clock } else { ran_for };
        let standing = RankFactors {
            stays_out,
            is_blank: stays_out || (is_alone && !self.has_data),
            birth_shift: cluster.creation_time_correction(age, now.unix),
        };
        ClusterRank { standing, cluster }
    }

    /// Milliseconds for which at least one member has run, as far as this node knows.
    pub(super) fn cluster_running_time(&self, now: Now) -> u64 {
        self.local.ran_for.unwrap_or(0).saturating_add(now.at.saturating_sub(self.ran_counted_at))
    }

    pub(super) fn set_cluster_running_time(&mut self, ran_for: u64) {
        (self.local.ran_for, self.ran_counted_at) = (Some(ran_for), self.now.at);
    }

    /// Adopts the cluster's running time from a peer's member set frame, if it is longer than the locally known time.
    pub(super) fn merge_cluster_running_time(&mut self, body: &[u8]) {
        let told = fields(body).find(|(number, _)| *number == 3);
        let Some(told) = told.and_then(|(_, content)| as_u64(content)) else { return };
        let own = self.cluster_running_time(self.now);
        self.persist_due |= told > own.saturating_add(SKEW_MAX);
        self.set_cluster_running_time(own.max(told));
    }

    /// Persists the cluster's running time if it has grown enough, and corrects the creation time. To be called regularly.
    pub(super) fn update_cluster_age(&mut self, fx: &mut dyn Effects) {
        let ran_for = self.cluster_running_time(self.now);
        let unsaved = ran_for.saturating_sub(self.ran_for_persisted);
        self.persist_due |= unsaved > SKEW_MAX.max(ran_for / PERSIST_FRACTION);
        self.correct_creation_time(fx);
    }

    /// Corrects the creation time of a new cluster after the clock was set. Many hosts set their clock shortly after boot,
    /// and the cluster would then claim to date from 1970. Only a cluster that no other node knows may
    /// change its creation time.
    fn correct_creation_time(&mut self, fx: &mut dyn Effects) {
        let is_known = self.local.members.all().nth(1).is_some();
        let Some(lived) = self.cluster_created_at.map(|at| self.now.at - at).filter(|_| !is_known) else {
            return;
        };
        let born_at = self.now.unix.saturating_sub(lived);
        if lived < CLOCK_SETTLING && born_at.abs_diff(self.local.cluster.born_at) > SKEW_MAX {
            self.local.cluster.born_at = born_at;
            self.persist_due = true;
            fx.report_event(Event::Identity);
        }
    }
}
