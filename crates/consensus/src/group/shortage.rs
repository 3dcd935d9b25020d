//! Shortage of disk space or memory. The user of the group stops adding to the state while a checkpoint still fits, as only a checkpoint
//! gives the space of the log back (`docs/dev/shortages.md`).

use super::Group;
use crate::capacity::EARLY_RESERVES;
use crate::frame::Status;
use crate::{Capacity, DiskUse, Machine, NodeKey, Now, Shortage};

/// Disk space in bytes that stays free while a checkpoint is written.
pub(super) const SLACK_BYTES: u64 = 2 << 20;
/// Blobs take too much space if they fill more than 1/`BLOBS_SHARE` of the disk while less than `EARLY_RESERVES` times the
/// disk reserve is free. Only a checkpoint can free them.
const BLOBS_SHARE: u64 = 10;

impl<M: Machine, T> Group<M, T> {
    pub fn set_capacity(&mut self, capacity: Capacity) {
        self.capacity = capacity;
    }

    /// The current shortage, if any. Every replica holds the whole state, so the memory of each counts; a peer's disk
    /// counts only if the quorum needs it. Guests do not count.
    pub fn shortage(&self, now: Now) -> Option<Shortage> {
        let own = self.setup.node;
        if self.lacks_disk() {
            return Some(Shortage::Disk(own));
        }
        if let Some(node) = self.find_node(self.lacks_memory(), Status::lacks_memory, now) {
            return Some(Shortage::Memory(node));
        }
        let voters = &self.known_replicas()?.voters;
        let statuses = || voters.iter().filter_map(|id| self.peers.status(id.node(), now.at));
        let short = statuses().find(|status| status.lacks_disk)?;
        let with_capacity = statuses().filter(|status| !status.lacks_disk && !status.is_stuck).count();
        let has_quorum = 2 * (with_capacity + usize::from(voters.contains(&self.replica))) > voters.len();
        (!has_quorum).then_some(Shortage::Disk(short.replica.node()))
    }

    /// A node with a replica that is short of disk space, whether or not the quorum needs it.
    pub fn node_that_lacks_disk(&self, now: Now) -> Option<NodeKey> {
        self.find_node(self.lacks_disk(), |status| status.lacks_disk, now)
    }

    /// True if a replica is [crowded out](Capacity::is_crowded_out). Its status then has neither a reserve nor a shortage.
    pub fn is_crowded_out(&self, now: Now) -> bool {
        let is_it = |status: &Status| !(status.has_reserve || status.lacks_disk || status.lacks_memory());
        self.setup.is_placed && (self.capacity.is_crowded_out || self.peers.recent_statuses(now.at).any(is_it))
    }

    /// True during a shortage in which the state must not grow at all.
    pub fn is_capacity_exhausted(&self, now: Now) -> bool {
        let is_exhausted = |status: &Status| (status.lacks_disk || status.lacks_memory()) && !status.has_reserve;
        self.shortage(now).is_some()
            && (!self.has_reserve_capacity() || self.peers.recent_statuses(now.at).any(is_exhausted))
    }

    /// Returns the resource, disk or memory, that queued messages are about to use up on some node. A shortage that other
    /// programs or clients cause is not reported here.
    pub fn backlog_shortage(&self, now: Now) -> Option<Shortage> {
        let disk = || self.find_node(self.has_too_many_blobs(), |it| it.overflows_disk, now).map(Shortage::Disk);
        self.find_node(self.lacks_memory(), Status::lacks_memory, now).map(Shortage::Memory).or_else(disk)
    }

    /// A [`Group::backlog_shortage`] of this node's disk that no checkpoint has confirmed yet.
    pub fn coming_shortage(&self) -> Option<Shortage> {
        self.may_have_too_many_blobs().then_some(Shortage::Disk(self.setup.node))
    }

    /// Returns a [`Group::backlog_shortage`] in which new messages need the room of old ones
    /// (decisions/memory.md#only-new-messages-displace-old-ones). Another node counts only if it has applied the entry `last_cut`.
    pub fn overflow(&self, last_cut: u64, now: Now) -> Option<Shortage> {
        let find = |own, of_other: fn(&Status) -> bool| {
            self.find_node(own, |it| of_other(it) && it.applied.1 >= last_cut, now)
        };
        let disk = || find(self.overflows_disk(), |it| it.overflows_disk).map(Shortage::Disk);
        find(self.overflows_memory(), |it| it.overflows_memory).map(Shortage::Memory).or_else(disk)
    }

    fn find_node(&self, is_own: bool, is_other: impl Fn(&Status) -> bool, now: Now) -> Option<NodeKey> {
        let other = || self.peers.recent_statuses(now.at).find(|status| is_other(status));
        is_own.then_some(self.setup.node).or_else(|| other().map(|status| status.replica.node()))
    }

    pub(super) fn overflows_memory(&self) -> bool {
        self.capacity.has_grown_in_memory && self.lacks_memory()
    }

    pub(super) fn overflows_disk(&self) -> bool {
        self.capacity.has_grown_on_disk && self.has_too_many_blobs()
    }

    /// True if the state grows only by new proposals, and not by a journal, a snapshot or entries that this node has missed.
    pub fn is_up_to_date(&self) -> bool {
        let applied = self.engine.as_ref().filter(|_| self.incoming.is_none()).map(|engine| engine.applied);
        self.has_caught_up_since_start() && applied >= Some(self.placed.catch_up.map_or(0, |it| it.index))
    }

    pub fn is_disk_nearly_full(&self) -> bool {
        self.capacity.disk_free < EARLY_RESERVES * self.capacity.disk_reserve + self.checkpoints_bytes()
    }

    /// The least [`Capacity::memory_free`] of all running replicas, without their reserves.
    pub fn memory_free(&self, now: Now) -> u64 {
        let others = self.peers.recent_statuses(now.at).filter_map(|status| status.memory_free);
        others.chain(self.own_memory_free()).min().unwrap_or(u64::MAX)
    }

    pub(super) fn own_memory_free(&self) -> Option<u64> {
        (!self.is_guest()).then(|| self.capacity.memory_above_reserve())
    }

    pub(super) fn has_reserve_capacity(&self) -> bool {
        if self.is_guest() {
            return true;
        }
        let Capacity { memory_free, is_crowded_out, .. } = self.capacity;
        self.disk_room().is_some() && (memory_free > 0 || !self.lacks_memory()) && !is_crowded_out
    }

    /// The bytes that this node can store before it has to refuse all messages; `None` if it is beyond that point.
    pub fn disk_room(&self) -> Option<u64> {
        let Capacity { disk_free, disk_reserve, .. } = self.capacity;
        disk_free.checked_sub(disk_reserve - disk_reserve / 4 + self.checkpoints_bytes())
    }

    /// The bytes that the replicas can store before one of their disks is short. The nearly full disk of a peer does not count
    /// while a quorum has room, as that peer can give up its replica.
    pub fn disk_above_reserve(&self, now: Now) -> u64 {
        let statuses = || self.peers.recent_statuses(now.at);
        let has_room = |status: &Status| !status.tail.room.is_disk_nearly_full;
        let has_quorum_room = || {
            self.known_replicas().is_some_and(|replicas| {
                let others = statuses().filter(|it| has_room(it) && replicas.voters.contains(&it.replica)).count();
                let own = !self.is_disk_nearly_full() && replicas.voters.contains(&self.replica);
                2 * (others + usize::from(own)) > replicas.voters.len()
            })
        };
        let others = statuses().filter(|it| has_room(it) || !has_quorum_room());
        others
            .filter_map(|it| it.tail.disk_above_reserve)
            .chain(self.own_disk_above_reserve())
            .min()
            .unwrap_or(u64::MAX)
    }

    pub(super) fn own_disk_above_reserve(&self) -> Option<u64> {
        let Capacity { disk_free, disk_reserve, .. } = self.capacity;
        (!self.is_guest()).then(|| disk_free.saturating_sub(disk_reserve + self.checkpoints_bytes()))
    }

    /// The size of the smallest disk among the running nodes. Guests count, as they may get a replica at any time.
    pub fn smallest_disk(&self, now: Now) -> u64 {
        self.peers.recent_statuses(now.at).filter_map(|it| it.tail.disk_size).fold(self.capacity.disk_size, u64::min)
    }

    pub fn disk_reserve(&self) -> u64 {
        self.capacity.disk_reserve
    }

    pub fn disk_use(&self) -> DiskUse {
        let measured_blobs = self.checkpoints.measured_bytes.unwrap_or(0);
        DiskUse { checkpoint: self.checkpoint_bytes(), measured_blobs, blobs_max: self.live_bytes_max() }
    }

    /// True if the blobs of all groups take too much of the disk. Only checkpoints can measure that, as many queues may share a
    /// blob.
    pub(super) fn has_too_many_blobs(&self) -> bool {
        let measured = self.checkpoints.measured_bytes.unwrap_or(0) + self.capacity.other_groups.measured_blobs;
        measured > self.capacity.disk_size / BLOBS_SHARE && self.may_have_too_many_blobs()
    }

    pub(super) fn may_have_too_many_blobs(&self) -> bool {
        self.is_disk_nearly_full()
            && self.has_replica()
            && self.live_bytes_max() + self.capacity.other_groups.blobs_max > self.capacity.disk_size / BLOBS_SHARE
    }

    /// An upper bound for the size of the blobs in the journal that are still needed.
    pub fn live_bytes_max(&self) -> u64 {
        self.machine.size().blobs.min(self.checkpoints.live_bytes_max(self.journal.end))
    }

    /// True if so many further bytes of blobs would cause no shortage of this node's disk.
    pub fn fits_more_blobs(&self, bytes: u64) -> bool {
        self.capacity.disk_free.saturating_sub(bytes) >= self.capacity.disk_reserve + self.checkpoints_bytes()
    }

    pub(super) fn lacks_disk(&self) -> bool {
        // Require a margin to end a disk shortage. Otherwise small changes of the estimate would make the alarm flap.
        let margin = if self.lacked_disk { self.capacity.disk_reserve / 4 } else { 0 };
        self.capacity.disk_free < self.capacity.disk_reserve + margin + self.checkpoints_bytes() && !self.is_guest()
    }

    pub(super) fn lacks_memory(&self) -> bool {
        self.capacity.backlog_max.is_some_and(|max| self.machine.size().backlog > max)
            && !self.is_guest()
            && !self.is_paused()
    }

    pub(super) fn checkpoint_fits(&self) -> bool {
        self.capacity.disk_free >= SLACK_BYTES + self.checkpoint_bytes()
    }

    /// True if a snapshot of `bytes` fits on the disk after `freed` bytes have been freed.
    pub(super) fn snapshot_fits(&self, bytes: u64, freed: u64) -> bool {
        self.capacity.disk_free.saturating_add(freed) >= bytes.saturating_add(SLACK_BYTES)
    }

    /// The disk space for a checkpoint of each group of this node. They may all be written at once.
    fn checkpoints_bytes(&self) -> u64 {
        self.checkpoint_bytes() + self.capacity.other_groups.checkpoint
    }

    /// The disk space for a checkpoint. The driver writes two copies of the image.
    fn checkpoint_bytes(&self) -> u64 {
        2 * self.machine.size().image
    }
}
