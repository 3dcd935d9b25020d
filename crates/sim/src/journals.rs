//! All Raft journals on the disk of a host: that of the whole or those of the twelve parts, and those that wait for their import.

use std::ops::{Index, IndexMut};

use broker::replica::{DivisionJob, Recoveries, SessionGroup, SessionGroups, Sessions};
use consensus::{Fork, Recovery};
use rand::rngs::StdRng;

use crate::journal::Journal;

#[derive(Clone, Default)]
pub struct Journals {
    by_group: [Journal; SessionGroup::PARTS + 1],
    pub is_divided: bool,
    /// The disk completes no sync before this time.
    pub busy_until: u64,
    /// Journals that wait for their import, the oldest first.
    pub set_aside: Vec<(Journal, Fork)>,
}

impl Journals {
    pub fn groups(&self) -> SessionGroups {
        SessionGroups::all(self.is_divided)
    }

    /// Reads the journals at a start.
    pub fn recover(&mut self, shards: usize, seed: u64) -> Recoveries {
        let mut recoveries = if self.is_divided {
            Recoveries::Parts(self.recover_parts(shards, seed))
        } else {
            Recoveries::whole(self[SessionGroup::WHOLE].recover(shards, seed))
        };
        for (old, fork) in &mut self.set_aside {
            recoveries.salvage(old.recover(1, 0), *fork);
        }
        recoveries
    }

    pub fn recover_parts(&mut self, shards: usize, seed: u64) -> Vec<Recovery<Sessions>> {
        SessionGroups::PARTS.iter().map(|part| self[part].recover(shards, seed)).collect()
    }

    /// Replaces the journal of the whole by those of the parts. On a real disk that is one rename, so no power cut comes in between.
    pub fn divide(&mut self, job: &DivisionJob) {
        let mut whole = std::mem::take(&mut self[SessionGroup::WHOLE]);
        whole.sync(whole.end());
        for part in SessionGroups::PARTS.iter() {
            self[part] = if job.keeps_journal() { whole.linked() } else { Journal::default() };
            job.checkpoint(part).for_each(|step| self[part].write_checkpoint(step));
        }
        self.is_divided = true;
    }

    /// Returns to the empty journal of a whole.
    pub fn unite(&mut self) {
        (self.by_group, self.is_divided) = Default::default();
    }

    pub fn lose_power(&mut self, rng: &mut StdRng) {
        self.by_group.iter_mut().for_each(|journal| journal.lose_power(rng));
    }

    /// See [`Journal::is_copy`].
    pub fn mark_copied(&mut self, is_copy: bool) {
        self.groups().iter().for_each(|group| self[group].is_copy = is_copy);
    }
}

impl Index<SessionGroup> for Journals {
    type Output = Journal;

    fn index(&self, group: SessionGroup) -> &Journal {
        &self.by_group[group.index()]
    }
}

impl IndexMut<SessionGroup> for Journals {
    fn index_mut(&mut self, group: SessionGroup) -> &mut Journal {
        &mut self.by_group[group.index()]
    }
}
