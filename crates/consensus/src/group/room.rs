//! Room on disk and in memory. The user of the group stops adding to the state while a checkpoint still fits, as only a checkpoint
//! gives the space of the log back.

use super::Group;
use crate::{Machine, NodeKey, Now, Size};

/// The state is measured again after a millisecond for so many of its bytes, within these limits.
const BYTES_A_MS: usize = 100_000;
const MEASURE_MS: std::ops::RangeInclusive<u64> = 50..=3_000;
/// Bytes that stay free while an image is written.
pub(super) const SLACK_BYTES: usize = 2 << 20;
/// Obsolete bytes of the journal that are worth a checkpoint on a short disk, at least.
const OBSOLETE_BYTES_MIN: usize = 1 << 20;

/// The resources of this node.
#[derive(Clone, Copy, Debug)]
pub struct Room {
    pub disk_free: usize,
    /// Bytes that stay free beside a checkpoint, for the entries that shrink the state.
    pub disk_reserve: usize,
    /// While memory is short: the [`Size::backlog`] from which the machine counts as the cause.
    pub backlog_max: Option<usize>,
}

impl Default for Room {
    fn default() -> Room {
        Room { disk_free: usize::MAX, disk_reserve: 0, backlog_max: None }
    }
}

/// The reason why the state must not grow, with the node that lacks the room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shortage {
    Disk(NodeKey),
    Memory(NodeKey),
}

/// The size of the state at some time.
#[derive(Clone, Copy)]
pub(super) struct Measured {
    size: Size,
    /// [`crate::journal::Journal::all_turn_bytes`] at that time.
    turn_bytes: usize,
    again_at: u64,
}

impl<M: Machine, T> Group<M, T> {
    pub fn set_room(&mut self, room: Room) {
        self.room = room;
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
        let with_room = statuses().filter(|status| !status.lacks_disk && !status.is_stuck).count();
        let has_quorum = 2 * (with_room + usize::from(voters.contains(&self.replica))) > voters.len();
        (!has_quorum).then_some(Shortage::Disk(short.replica.node()))
    }

    pub(super) fn lacks_disk(&self) -> bool {
        let written = if self.checkpoint.is_under_way() { self.journal.image_bytes } else { 0 };
        // Without the margin the next estimate would end the shortage, and its alarm would come and go.
        let margin = if self.lacked_disk { self.room.disk_reserve / 4 } else { 0 };
        self.room.disk_free < self.room.disk_reserve + margin + self.image_bytes_max().saturating_sub(written)
    }

    pub(super) fn lacks_memory(&self) -> bool {
        self.room.backlog_max.zip(self.measured).is_some_and(|(max, measured)| measured.size.backlog > max)
    }

    /// True if the rest of a checkpoint fits, of which so many bytes are written.
    pub(super) fn checkpoint_fits(&self, written: usize) -> bool {
        self.room.disk_free >= SLACK_BYTES + self.image_bytes_max().saturating_sub(written)
    }

    /// True if the disk is short, and a checkpoint would give a good part of the journal back.
    pub(super) fn checkpoint_makes_room(&self) -> bool {
        let image = self.image_bytes_max();
        self.lacks_disk() && self.journal.bytes() - image > OBSOLETE_BYTES_MIN.max(image / 4)
    }

    /// Walks through the state now and then, but only while its size decides anything.
    pub(super) fn measure(&mut self, now: Now) {
        self.lacked_disk = self.lacks_disk();
        let Room { disk_free, disk_reserve, backlog_max } = self.room;
        if disk_free >= 2 * (disk_reserve + self.journal.bytes()) && backlog_max.is_none() {
            self.measured = None;
        } else if self.measured.is_none_or(|measured| now.at >= measured.again_at) {
            let size = self.machine.size();
            let pause = ((size.all / BYTES_A_MS) as u64).clamp(*MEASURE_MS.start(), *MEASURE_MS.end());
            self.measured =
                Some(Measured { size, turn_bytes: self.journal.all_turn_bytes, again_at: now.at + pause });
        }
    }

    fn image_bytes_max(&self) -> usize {
        let grown =
            |measured: Measured| measured.size.all + self.journal.all_turn_bytes - measured.turn_bytes;
        self.measured.map_or(usize::MAX, grown).min(self.journal.bytes())
    }
}
