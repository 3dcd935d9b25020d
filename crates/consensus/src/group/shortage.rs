//! Shortage of disk space or memory. The user of the group stops adding to the state while a checkpoint still fits, as only a checkpoint
//! gives the space of the log back.

use super::Group;
use crate::{Capacity, Machine, Now, Shortage};

/// Bytes that stay free while a checkpoint is written.
const SLACK_BYTES: u64 = 2 << 20;

impl<M: Machine, T> Group<M, T> {
    pub fn set_capacity(&mut self, capacity: Capacity) {
        self.capacity = capacity;
    }

    /// Every node holds the whole state, so the memory of any node counts. A disk of another node counts if the quorum needs it.
    pub fn shortage(&self, now: Now) -> Option<Shortage> {
        let own = self.setup.node;
        if self.lacks_disk() {
            return Some(Shortage::Disk(own));
        }
        let other = self.peers.statuses(now.at).find(|status| status.lacks_memory);
        if let Some(node) = self.lacks_memory().then_some(own).or(other.map(|status| status.replica.node())) {
            return Some(Shortage::Memory(node));
        }
        let voters = &self.engine.as_ref()?.log().replicas.voters;
        let statuses = || voters.iter().filter_map(|id| self.peers.status(id.node(), now.at));
        let short = statuses().find(|status| status.lacks_disk)?;
        let with_capacity = statuses().filter(|status| !status.lacks_disk && !status.is_stuck).count();
        let has_quorum = 2 * (with_capacity + usize::from(voters.contains(&self.replica))) > voters.len();
        (!has_quorum).then_some(Shortage::Disk(short.replica.node()))
    }

    pub(super) fn lacks_disk(&self) -> bool {
        // Without the margin the next estimate would end the shortage, and its alarm would come and go.
        let margin = if self.lacked_disk { self.capacity.disk_reserve / 4 } else { 0 };
        self.capacity.disk_free < self.capacity.disk_reserve + margin + self.checkpoint_bytes()
    }

    pub(super) fn lacks_memory(&self) -> bool {
        self.capacity.backlog_max.is_some_and(|max| self.machine.size().backlog > max)
    }

    pub(super) fn checkpoint_fits(&self) -> bool {
        self.capacity.disk_free >= SLACK_BYTES + self.checkpoint_bytes()
    }

    /// True if a snapshot fits after so many bytes have been `freed`.
    pub(super) fn snapshot_fits(&self, bytes: u64, freed: u64) -> bool {
        self.capacity.disk_free.saturating_add(freed) >= bytes.saturating_add(SLACK_BYTES)
    }

    /// The driver writes two copies.
    fn checkpoint_bytes(&self) -> u64 {
        2 * self.machine.size().image
    }
}
