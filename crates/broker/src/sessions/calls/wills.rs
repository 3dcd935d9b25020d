//! Calls for the will of a connected client, of which the Raft log may have a copy.

use model::access::Verdict;
use mqtt::Now;
use replica::request::SessionUpdate;

use crate::clients::will::WillPermission;
use crate::sessions::calls::changes::Changed;
use crate::sessions::quorum::will_copies::has_will_copy_in_log;
use crate::sessions::state::ShardSessions;
use crate::{Effects, Shard};

impl Shard {
    /// A gateway has replaced or removed the will of its client.
    pub(crate) fn will_replaced(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        self.ask_about_new_will(slot, fx);
        match &self.clients[slot] {
            client if client.will.as_ref().is_some_and(|will| !will.lacks_consent()) => {
                self.sessions.outbox.schedule_will_copy(slot, client)
            }
            client => self.sessions.outbox.remove_will_copy(slot, client),
        }
        if self.clients[slot].is_replicated() {
            let will = self.acl().will_for_log(slot, now, fx);
            self.sessions.outbox.push_session_change(slot, SessionUpdate::Will(will));
        }
    }

    /// The ACL has changed: sends or removes the copy of a will whose permission is different now.
    pub(crate) fn will_rules_changed(&mut self, slot: u32, now: Now) {
        let (verdict, client) = (self.acl().will_verdict(slot, now), &mut self.clients[slot]);
        let (has_copy, is_replicated) = (has_will_copy_in_log(client), client.is_replicated());
        let Some(will) = &mut client.will else { return };
        // Ask the back ends if they have to decide for the first time, or if the new rules may lift their denial.
        if matches!(
            (verdict, will.permission),
            (None, WillPermission::Unasked) | (_, WillPermission::Answered(Verdict::Deny))
        ) {
            self.sessions.will_checks.stale.insert(slot);
        }
        let Some(is_denied) = verdict.map(|verdict| verdict == Verdict::Deny) else { return };
        if (has_copy && self.sessions.outbox.wills.stamps.contains_key(&slot) == is_denied)
            || (is_replicated && std::mem::replace(&mut will.is_withdrawn, is_denied) != is_denied)
        {
            self.sessions.session_changed(slot, Changed::WillVerdict, &mut self.clients, &self.subscriptions);
        }
    }
}

impl ShardSessions {
    /// The ACL sources were replaced: the wills in these slots keep their last answers until back ends give new ones.
    pub(crate) fn will_sources_changed(&mut self, slots: impl Iterator<Item = u32>) {
        self.will_checks.stale.extend(slots);
    }
}
