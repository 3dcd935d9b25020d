//! Admission counts only the memory of the nodes that answer. So the placed groups of an absent node may together grow beyond
//! its memory. Back in the cluster, it gives up the replicas that no longer fit, and is their guest until they do (ADR 0095).
//! `install.rs` makes the same decision before a snapshot.

use super::Group;
use crate::frame::Status;
use crate::placed::CatchUp;
use crate::{Event, Machine, Now};

impl<M: Machine, T> Group<M, T> {
    pub(super) fn drop_replica_if_outgrown(&mut self, now: Now) {
        let (Some(CatchUp { index, memory_when_full, .. }), Some(engine)) = (self.placed.catch_up.take(), &self.engine)
        else {
            return;
        };
        if engine.applied >= index || engine.is_leader() {
            return;
        }
        let own = self.machine.size().memory;
        let memory_when_full = memory_when_full.or(Some(own)).filter(|_| self.capacity.memory_for_copies() == 0);
        // The replica will reach the size of the leader, perhaps through a peak that the leader has left behind.
        let expected = self.peers.recent_statuses(now.at).map(|status| status.placed.size.0).fold(own, u64::max);
        let is_outgrown = memory_when_full.is_some_and(|full| !self.capacity.allows_growth(full, expected));
        // A quorum is never ahead of so many replicas that their loss would break it.
        let is_abandoned = is_outgrown && self.is_quorum_of_others(|it| it.applied > engine.last_applied(), now);
        // The last entries may have been committed with the vote of this replica.
        if is_abandoned && self.is_quorum_of_others(|it| it.applied >= engine.last_entry_id(), now) {
            self.finish_entry(now);
            self.loads.abandon();
            self.discard_state(Event::Outgrown);
        } else {
            self.placed.catch_up = Some(CatchUp { index, memory_when_full, is_abandoned });
        }
    }

    /// True if the other voters that follow a leader of this history and have such a status are a quorum.
    fn is_quorum_of_others(&self, counts: impl Fn(&Status) -> bool, now: Now) -> bool {
        let counts = |it: &Status| it.group == self.id() && it.has_leader && counts(it);
        self.known_replicas().is_some_and(|replicas| self.peers.are_quorum(&replicas.voters, counts, now.at))
    }
}
