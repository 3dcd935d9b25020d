//! All Raft journals on the disk of a host: that of the undivided group or those of the twelve subgroups, and those that wait for
//! their import.

use std::ops::{Index, IndexMut};

use broker::replica::{DivisionJob, Recoveries, SessionGroup, SessionGroups, Sessions};
use consensus::{Capacity, Fork, Recovery};
use control::replica::{JournalState, disk_capacity};
use rand::rngs::StdRng;

use crate::journal::Journal;

#[derive(Clone, Default)]
pub struct Journals {
    by_group: [Journal; SessionGroup::SUBGROUPS + 1],
    pub is_divided: bool,
    /// The disk completes no sync before this time.
    pub busy_until: u64,
    /// The time at which the last batch of syncs begins.
    batch_at: u64,
    /// Journals that wait for their import, the oldest first.
    pub set_aside: Vec<(Journal, Fork)>,
    /// The journals whose import has ended. They take no space.
    pub imported: Vec<(Journal, Fork)>,
}

/// The size of a disk. The replicas see its free space, but no write fails for lack of it.
#[derive(Clone, Copy, Debug, Default)]
pub struct DiskSpace {
    pub size: Option<u64>,
    /// The bytes of other programs.
    pub foreign_bytes: u64,
}

impl Journals {
    pub fn groups(&self) -> SessionGroups {
        SessionGroups::all(self.is_divided)
    }

    /// Returns the end of a sync on a disk that takes one batch at a time. A sync joins a batch that has not begun.
    pub fn sync_in_batch(&mut self, now: u64, ms: u64) -> u64 {
        if self.batch_at < now {
            self.batch_at = self.busy_until.max(now);
        }
        self.busy_until.max(self.batch_at + ms)
    }

    /// The space that all journals take.
    pub fn bytes(&self) -> u64 {
        self.by_group.iter().chain(self.set_aside.iter().map(|(journal, _)| journal)).map(Journal::size).sum()
    }

    pub fn capacity(&self, space: DiskSpace) -> Capacity {
        let disk = space.size.map(|size| disk_capacity(size, size.saturating_sub(self.bytes() + space.foreign_bytes)));
        Capacity { journal_bytes: self.by_group.iter().map(Journal::size).sum(), ..disk.unwrap_or_default() }
    }

    pub fn states(&self) -> [JournalState; SessionGroup::SUBGROUPS + 1] {
        self.by_group.each_ref().map(|journal| JournalState { bytes: journal.size(), is_failing: false })
    }

    /// Reads the journals at a start.
    pub fn recover(&mut self, shards: usize, seed: u64) -> Recoveries {
        let mut recoveries = if self.is_divided {
            Recoveries::Subgroups(self.recover_subgroups(shards, seed))
        } else {
            Recoveries::undivided(self[SessionGroup::UNDIVIDED].recover(shards, seed))
        };
        for (old, fork) in &mut self.set_aside {
            recoveries.salvage(old.recover(1, 0), *fork);
        }
        recoveries
    }

    pub fn recover_subgroups(&mut self, shards: usize, seed: u64) -> Vec<Recovery<Sessions>> {
        SessionGroups::SUBGROUPS.iter().map(|subgroup| self[subgroup].recover(shards, seed)).collect()
    }

    /// Replaces the journal of the undivided group by those of the subgroups. On a real disk that is one rename, so no power cut
    /// comes in between.
    pub fn divide(&mut self, job: &DivisionJob) {
        let mut undivided = std::mem::take(&mut self[SessionGroup::UNDIVIDED]);
        undivided.sync(undivided.end());
        for subgroup in SessionGroups::SUBGROUPS.iter() {
            self[subgroup] = if job.keeps_journal() { undivided.linked() } else { Journal::default() };
            job.checkpoint(subgroup).for_each(|step| self[subgroup].write_checkpoint(step));
        }
        self.is_divided = true;
    }

    /// Returns to the empty journal of an undivided group.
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
