//! Calls for the will of a connected client, of which the Raft log may have a copy.

use mqtt::Now;

use crate::effects::Effects;
use crate::replica::request::SessionUpdate;
use crate::sessions::calls::changes::Changed;
use crate::sessions::quorum::will_copies::has_will_copy_in_log;
use crate::shard::Shard;

impl Shard {
    /// A gateway has replaced or removed the will of its client.
    pub(crate) fn will_replaced(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        match &self.clients[slot] {
            client if client.will.is_some() => self.sessions.outbox.schedule_will_copy(slot, client),
            client => self.sessions.outbox.remove_will_copy(slot, client),
        }
        if self.clients[slot].is_replicated() {
            let will = self.will_for_log(slot, now, fx);
            self.sessions.outbox.push_session_change(slot, SessionUpdate::Will(will));
        }
        self.sessions.session_log.invalidate_header(slot);
        self.session_changed(slot, Changed::ConfirmedState);
    }

    /// The ACL has changed: sends or removes the copy of a will whose permission is different now.
    pub(crate) fn will_rules_changed(&mut self, slot: u32, now: Now) {
        if has_will_copy_in_log(&self.clients[slot])
            && self.sessions.outbox.wills.stamps.contains_key(&slot) != self.is_will_allowed(slot, now)
        {
            self.sessions.outbox.schedule_will_copy(slot, &self.clients[slot]);
        }
    }
}
