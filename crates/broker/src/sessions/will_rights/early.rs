//! Queries the ACL back ends about a will before it is due. The Raft log, a restart and a stop use this early answer, because
//! they cannot wait for a back end.

use model::access::{AclAnswer, WillQuery, WillQueryKind};
use mqtt::Now;

use super::answers::{all_allow, lasting_verdict};
use crate::clients::will::WillPermission;
use crate::routing::subscriptions::Subscriptions;
use crate::sessions::ShardSessions;
use crate::sessions::calls::changes::Changed;
use crate::{Directory, Effects, Profile, Shard};

/// Maximum number of wills that are looked at in one turn.
const WILLS_A_TURN: usize = 1_024;

impl Shard {
    pub(in crate::sessions) fn ask_about_new_will(&mut self, slot: u32, fx: &mut impl Effects) {
        if self.clients[slot].will.as_ref().is_some_and(|will| will.permission == WillPermission::Unasked) {
            self.ask_early(slot, WillQueryKind::New, fx);
        }
    }

    pub(in crate::sessions) fn ask_about_stale_wills(&mut self, now: Now, fx: &mut impl Effects) {
        for _ in 0..WILLS_A_TURN {
            let Some(slot) = self.sessions.will_checks.next_stale(now) else { return };
            if self.clients.get(slot).is_some_and(|client| client.serial > 0) {
                self.ask_early(slot, WillQueryKind::Repeated, fx);
            }
        }
    }

    fn ask_early(&mut self, slot: u32, kind: WillQueryKind, fx: &mut impl Effects) {
        let client = &mut self.clients[slot];
        let Some(will) = &client.will else { return };
        let wanted = self.permissions.remote_checks_of(will, client, &self.settings);
        if wanted.is_empty() {
            return self.sessions.set_will_permission(
                slot,
                WillPermission::Unasked,
                &mut self.clients,
                &self.subscriptions,
            );
        }
        let (is_first, number) = (will.permission == WillPermission::Unasked, self.sessions.will_checks.next_number());
        client.will.iter_mut().for_each(|will| will.query = number);
        let query = self.sessions.will_checks.begin_query((client.id.clone(), number), kind);
        fx.ask_about_will(query, Profile(client), wanted);
        if is_first {
            self.sessions.set_will_permission(slot, WillPermission::Open, &mut self.clients, &self.subscriptions);
        }
    }
}

impl ShardSessions {
    /// Stores the answer to a query. A failed query is repeated.
    pub(super) fn record_early_answer(
        &mut self,
        query: &WillQuery,
        answers: &[AclAnswer],
        now: Now,
        clients: &mut Directory,
        subscriptions: &Subscriptions,
    ) {
        let is_meant = |slot: &u32| clients[*slot].will.as_ref().is_some_and(|will| will.query == query.number);
        let Some(slot) = clients.find(&query.client).filter(is_meant) else { return };
        let Some(verdict) = lasting_verdict(answers) else {
            let is_open = clients[slot].will.as_ref().is_some_and(|will| will.permission == WillPermission::Open);
            if is_open && all_allow(answers) {
                self.set_will_permission(slot, WillPermission::Provisional, clients, subscriptions);
            }
            return self.will_checks.record_failure(slot, now);
        };
        self.will_checks.record_answer();
        self.set_will_permission(slot, WillPermission::Answered(verdict), clients, subscriptions);
    }

    fn set_will_permission(
        &mut self,
        slot: u32,
        permission: WillPermission,
        clients: &mut Directory,
        subscriptions: &Subscriptions,
    ) {
        if let Some(will) = clients[slot].will.as_mut().filter(|will| will.permission != permission) {
            will.permission = permission;
            self.session_changed(slot, Changed::WillVerdict, clients, subscriptions);
        }
    }
}
