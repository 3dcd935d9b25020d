//! Delays the readiness of a node without replicas until it has replaced the missing replicas of its subgroups. It could serve at
//! once as a guest, but operators stop the next node as soon as this one is ready.

use consensus::Now;
use model::timing::replica::{CHOICE_MS, FIRST_COPIES_MS};

use crate::instance::Replica;

#[derive(Clone, Copy)]
pub(super) struct FirstCopies {
    /// The number of groups that lack a replica, and have chosen this node for it.
    awaited: usize,
    until: u64,
}

impl FirstCopies {
    /// Returns `None` if the node has a replica already.
    pub fn begin(participants: &[Box<Replica>], now: Now) -> Option<FirstCopies> {
        let is_new = participants.iter().all(|participant| !participant.group.has_replica());
        is_new.then_some(FirstCopies { awaited: 0, until: now.at + FIRST_COPIES_MS })
    }

    /// Returns `None` when the wait is over.
    pub fn update(self, participants: &[Box<Replica>], now: Now) -> Option<FirstCopies> {
        let groups = || participants.iter().map(|participant| &participant.group);
        let lacking = || groups().filter(|group| group.lacks_copy(now));
        let awaited = lacking().filter(|group| group.is_next_voter()).count();
        let until = match awaited {
            0 if !knows_all_leaders(participants, now) => self.until,
            0 if lacking().next().is_none() => now.at,
            0 => self.until.min(now.at + CHOICE_MS),
            _ if awaited != self.awaited || groups().any(|group| group.is_receiving_snapshot()) => {
                now.at + FIRST_COPIES_MS
            }
            _ => self.until,
        };
        (now.at < until).then_some(FirstCopies { awaited, until })
    }

    pub fn are_awaited(self) -> bool {
        self.awaited > 0
    }

    /// True while the node waits for replicas, or the placement may still choose it for one.
    pub fn may_be_awaited(self, participants: &[Box<Replica>], now: Now) -> bool {
        self.are_awaited() || knows_all_leaders(participants, now)
    }
}

fn knows_all_leaders(participants: &[Box<Replica>], now: Now) -> bool {
    participants.iter().all(|participant| participant.group.leader(now).is_some())
}
