//! New limits for a session. `replica/shortage/rezoning.rs` requests them for absent clients, and a shard for a client that goes to sleep.
//! The leader also sets the room of all queues with the limit `auto`.

use super::Sessions;
use super::queues::QueueFill;
use crate::queues::room::QueueRoom;
use crate::request::QueueRules;

impl Sessions {
    /// Sets new limits and expiry for a session. A queue that is above a new limit is not shortened.
    pub(super) fn set_limits(&mut self, id: &str, attached_in: u64, queue: QueueRules, expiry: u32) {
        let Some(slot) = self.table.find(id).filter(|slot| self.table[*slot].attached_in == attached_in) else {
            return;
        };
        let limits = self.update_session(slot, |session| {
            if session.set_queue_rules(queue) {
                session.rules.expiry = expiry;
            }
            session.queue_limits()
        });
        self.change_queue(slot, |editor| editor.queue.limits = limits);
    }

    /// `choose` gets the present room, and the bytes of the largest queue that depends on it.
    pub(crate) fn set_room(&mut self, choose: impl FnOnce(QueueRoom, u64) -> QueueRoom) {
        let owners = std::iter::successors(self.next_queue_owner(None), |last| self.next_queue_owner(Some(last)));
        let automatic = Vec::from_iter(owners.filter_map(|owner| {
            let bytes = self.queue_of(&owner).filter(|(_, queue)| queue.limits.is_automatic())?.1.bytes();
            (bytes > 0).then_some((owner, bytes))
        }));
        let before = self.counters.room;
        self.counters.room = choose(before, automatic.iter().map(|(_, bytes)| *bytes).max().unwrap_or(0));
        for (owner, _) in automatic {
            let Some((_, queue)) = self.queue_of(&owner) else { continue };
            let [old, new] = [before, self.counters.room].map(|room| QueueFill::from_queue(&queue, room));
            self.account_queue_change(&owner, old, new, 0);
        }
    }
}
