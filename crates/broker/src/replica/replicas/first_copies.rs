//! A node that comes without replicas could serve at once, as a guest. But operators stop the next node when this one is ready.
//! So it first gets its replicas of the groups that lack a copy.

use consensus::Now;

use super::Replicas;

/// Milliseconds without any progress after which the node is ready nevertheless.
const PATIENCE_MS: u64 = 10_000;
/// Milliseconds within which the placement chooses this node for a missing copy, if it does so at all.
const CHOICE_MS: u64 = 600;

#[derive(Clone, Copy)]
pub(super) struct FirstCopies {
    /// The number of groups whose missing copy this node is to become.
    awaited: usize,
    until: u64,
}

impl Replicas {
    /// True while a new node gets its replicas of groups that lack a copy.
    pub fn awaits_first_copies(&self) -> bool {
        self.division.first_copies.is_some_and(|it| it.awaited > 0)
    }

    /// True while a new node awaits copies, or may be about to.
    pub(super) fn may_await_first_copies(&self, now: Now) -> bool {
        self.division.first_copies.is_some_and(|it| it.awaited > 0 || self.knows_all_leaders(now))
    }

    pub(super) fn begin_first_copies(&mut self, now: Now) {
        let is_new = self.seats.iter().all(|seat| !seat.group.has_replica());
        self.division.first_copies = is_new.then_some(FirstCopies { awaited: 0, until: now.at + PATIENCE_MS });
    }

    pub(super) fn update_first_copies(&mut self, now: Now) {
        let Some(last) = self.division.first_copies else { return };
        let groups = || self.seats.iter().map(|seat| &seat.group);
        let lacking = || groups().filter(|group| group.lacks_copy(now));
        let awaited = lacking().filter(|group| group.is_next_voter()).count();
        let until = match awaited {
            0 if !self.knows_all_leaders(now) => last.until,
            0 if lacking().next().is_none() => now.at,
            0 => last.until.min(now.at + CHOICE_MS),
            _ if awaited != last.awaited || groups().any(|group| group.is_receiving_snapshot()) => now.at + PATIENCE_MS,
            _ => last.until,
        };
        self.division.first_copies = (now.at < until).then_some(FirstCopies { awaited, until });
    }

    fn knows_all_leaders(&self, now: Now) -> bool {
        self.seats.iter().all(|seat| seat.group.leader(now).is_some())
    }
}
