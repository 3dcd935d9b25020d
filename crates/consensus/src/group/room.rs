//! Decides which replicas fit into the memory and the disk of a node (decisions/memory.md#a-node-gives-up-replicas-that-do-not-fit). Admission does
//! not count the memory of an absent node, or a disk that the quorum can do without. So the groups of a node may outgrow it.

use std::cmp::Reverse;

use super::Group;
use super::shortage::SLACK_BYTES;
use crate::capacity::{Fit, SMALL_REPLICA_SHARE};
use crate::frame::Status;
use crate::{Capacity, Event, Machine, NodeKey, Now};

/// Chooses the fewest replicas that a node has to give up. Each node has one for all its groups.
#[derive(Default)]
pub struct ReplicaBudget {
    /// The size of all replicas at the time when the memory for copies ran out. A measurement shows freed memory too late, so the
    /// replicas that catch up share this amount.
    memory_max: Option<u64>,
    /// The memory by which the remaining replicas will still grow.
    promised: u64,
}

/// The needs of one group.
struct Demand<'a, M: Machine, T> {
    group: &'a mut Group<M, T>,
    journal_bytes: u64,
    /// The present size of the replica, and its size when it has caught up.
    memory: u64,
    expected: u64,
    fit: Fit,
}

impl ReplicaBudget {
    /// Judges all groups of a node, each with the size of its journal. The caller may instead reset the budget to its default
    /// while no group [needs it](Group::needs_budget).
    pub fn update<'a, M: Machine + 'a, T: 'a>(
        &mut self,
        groups: impl Iterator<Item = (&'a mut Group<M, T>, u64)>,
        capacity: &Capacity,
        now: Now,
    ) {
        let mut all = Vec::from_iter(groups.map(|(group, journal_bytes)| {
            let memory = group.machine.size().memory;
            // A replica will reach the size of its leader, perhaps through a peak that the leader has left behind.
            let sizes = group.peers.recent_statuses(now.at).map(|status| status.placed.size.0);
            let expected = sizes.filter(|_| group.has_missed_entries()).fold(memory, u64::max);
            let is_unfit = group.placed.catch_up.is_some_and(|it| it.needs_unfit_snapshot);
            let fit = if is_unfit && group.is_left_behind(now) { Fit::Outgrown } else { Fit::Fits };
            Demand { group, journal_bytes, memory, expected, fit }
        }));
        self.share_memory(&mut all, capacity, now);
        share_disk(&mut all, capacity, now);
        self.promised = all.iter().filter(|it| it.fit != Fit::Outgrown).map(|it| it.expected - it.memory).sum();
        for Demand { group, fit, .. } in all {
            if std::mem::replace(&mut group.fit, fit) != fit && fit == Fit::Outgrown {
                // The other replicas go on, and need the room at once.
                group.tick_at = 0;
            }
        }
    }

    /// See [`Capacity::memory_promised`].
    pub fn memory_promised(&self) -> u64 {
        self.promised
    }

    fn share_memory<M: Machine, T>(&mut self, all: &mut [Demand<'_, M, T>], capacity: &Capacity, now: Now) {
        let (used, free) = (all.iter().map(|it| it.memory).sum::<u64>(), capacity.memory_for_copies());
        // Sizes are estimates, which are far too high for broadcasts. So only a measurement makes a replica go.
        self.memory_max = match self.memory_max {
            _ if free > 0 || !all.iter().any(|it| it.group.has_missed_entries()) => None,
            Some(max) if capacity.memory_free == 0 => Some(max.min(used)),
            earlier => earlier.or(Some(used)),
        };
        let small = capacity.memory_reserve / SMALL_REPLICA_SHARE;
        let limit = self.memory_max.unwrap_or(used).saturating_add(free).saturating_add(small * all.len() as u64);
        let mut needed: u64 = all.iter().filter(|it| it.fit == Fit::Fits).map(|it| it.expected).sum();
        all.sort_by_key(|it| Reverse((it.group.fit == Fit::Outgrown, it.expected)));
        for it in all.iter_mut().filter(|it| it.fit == Fit::Fits && it.expected > small) {
            if needed > limit && it.group.is_left_behind(now) {
                it.fit = if self.memory_max.is_some() { Fit::Outgrown } else { Fit::Doubtful };
                needed -= it.expected;
            }
        }
    }
}

/// Gives up the largest journals of a full disk, if that ends its shortage.
fn share_disk<M: Machine, T>(all: &mut [Demand<'_, M, T>], capacity: &Capacity, now: Now) {
    let Capacity { disk_free, disk_size, disk_reserve, .. } = *capacity;
    let checkpoints: u64 = all.iter().map(|it| it.group.disk_use().checkpoint).sum();
    let is_full = all.iter().any(|Demand { group, .. }| {
        // A guest still serves its clients, so a placed replica goes before they are refused. The only replica of an undivided
        // node stays until no checkpoint can ever free its disk.
        let least = if group.setup.is_placed { disk_reserve - disk_reserve / 8 + checkpoints } else { SLACK_BYTES };
        group.lacks_disk() && (disk_free < least || !group.capacity.is_writable || group.fit == Fit::Outgrown)
    });
    let wanted = (disk_reserve + disk_reserve / 4).max(SLACK_BYTES);
    if !is_full || disk_size < wanted {
        return;
    }
    let gain = |it: &Demand<'_, M, T>| it.journal_bytes + it.group.disk_use().checkpoint;
    let is_freed = |it: &Demand<'_, M, T>| {
        it.fit == Fit::Outgrown || !(it.group.has_replica() || it.group.is_receiving_snapshot())
    };
    let freed: u64 = all.iter().filter(|it| is_freed(it)).map(gain).sum();
    let mut lacking = (wanted + checkpoints).saturating_sub(disk_free.saturating_add(freed));
    let mut spare = Vec::from_iter(all.iter_mut().filter(|it| !is_freed(it) && it.group.have_others_disk_space(now)));
    if spare.iter().map(|it| gain(it)).sum::<u64>() >= lacking {
        spare.sort_by_key(|it| Reverse((it.group.fit == Fit::Outgrown, it.journal_bytes)));
        for it in spare {
            if lacking > 0 {
                (lacking, it.fit) = (lacking.saturating_sub(gain(it)), Fit::Outgrown);
            }
        }
    }
}

impl<M: Machine, T> Group<M, T> {
    /// True if [`ReplicaBudget::update`] may have something to decide.
    pub fn needs_budget(&self) -> bool {
        self.placed.catch_up.is_some() || self.lacked_disk || self.fit != Fit::Fits
    }

    /// Drops a replica that the budget has given up, as soon as that is safe. Call it before each turn.
    pub fn drop_replica_if_outgrown(&mut self, now: Now) {
        if !self.has_missed_entries() {
            self.placed.catch_up = None;
        }
        let Some(engine) = self.engine.as_ref().filter(|_| self.is_paused()) else { return };
        // The first statuses of the leader after a silence may be old ones.
        let told = || self.applied_by_others_as_told(now).filter(|_| now.at >= self.placed.calm_at);
        let Some(others) = self.applied_by_quorum(None, self.setup.node, now).or_else(told) else { return };
        // A quorum is never ahead of so many paused replicas that their loss would break it. And the last entries may have been
        // committed with the vote of this replica.
        if others > engine.last_applied() && others >= engine.last_entry_id() {
            self.finish_entry(now);
            self.loads.abandon();
            self.discard_state(Event::Outgrown);
        } else if self.proposals.waiting.is_empty() {
            // An idle group needs an entry to get ahead.
            self.proposals.push(None, 0, Vec::new(), false);
        }
    }

    /// True if this replica has missed entries, and a quorum of the other voters is ahead of it.
    pub(super) fn is_left_behind(&self, now: Now) -> bool {
        self.engine.as_ref().filter(|_| self.has_missed_entries()).is_some_and(|engine| {
            let others = self.applied_by_quorum(None, self.setup.node, now);
            others.or_else(|| self.applied_by_others_as_told(now)) > Some(engine.last_applied())
        })
    }

    /// The last entry that a quorum of reliable voters has applied, `without` one node. This node counts by its `own` status.
    pub(super) fn applied_by_quorum(&self, own: Option<&Status>, without: NodeKey, now: Now) -> Option<(u64, u64)> {
        let voters = &self.known_replicas()?.voters;
        let counts = |it: &&Status| {
            voters.contains(&it.replica) && it.replica.node() != without && it.is_reliable() && self.follows_too(it)
        };
        let applied = || self.peers.recent_statuses(now.at).chain(own).filter(counts).map(|it| it.applied);
        applied().filter(|entry| 2 * applied().filter(|other| other >= entry).count() > voters.len()).max()
    }

    /// A node that returns may hear the leader long before the other voters.
    fn applied_by_others_as_told(&self, now: Now) -> Option<(u64, u64)> {
        let statuses = self.peers.recent_statuses(now.at).filter(|it| self.follows_too(it));
        statuses.max_by_key(|it| it.placed.leads)?.tail.room.applied_by_others
    }

    fn has_missed_entries(&self) -> bool {
        let both = self.placed.catch_up.zip(self.engine.as_ref());
        both.is_some_and(|(catch_up, engine)| engine.applied < catch_up.index && !engine.is_leader())
    }

    /// True if other voters that are far from a full disk are a quorum. If all disks fill, the queues have to shrink instead.
    fn have_others_disk_space(&self, now: Now) -> bool {
        // A voter that pauses for its memory may wait for this one.
        let has_room = |it: &Status| !(it.lacks_disk || it.tail.room.is_disk_nearly_full || it.tail.room.is_unfit);
        let counts = |it: &Status| self.follows_too(it) && has_room(it);
        let is_quorum = self.known_replicas().is_some_and(|it| self.peers.are_quorum(&it.voters, counts, now.at));
        is_quorum && self.has_replica() && !self.is_over()
    }

    /// True if the node with this status follows a leader of this node's history.
    fn follows_too(&self, status: &Status) -> bool {
        status.group == self.id() && status.has_leader
    }
}
