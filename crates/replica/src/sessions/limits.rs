//! New limits for a session. `replica/shortage/rezoning.rs` requests them for absent clients, and a shard for a client that goes to sleep.

use super::Sessions;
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
}
