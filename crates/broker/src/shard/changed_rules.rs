//! Applies a changed ACL, and changed streams and queues, to the sessions of a shard.

use std::sync::Arc;

use model::ConnId;
use model::routing::routes::split_shared_filter;
use mqtt::{Now, Reason};
use streams::catalog::{Catalog, UNFIT_WORKER};

use crate::clients::client::{Client, State};
use crate::{Directory, Effects, Shard};

impl Shard {
    /// Ends the subscriptions that the changed ACL no longer allows, with their pending retained messages. One call checks a
    /// part of the clients. Returns true if another call has to follow.
    pub fn recheck_subscriptions(&mut self, now: Now, fx: &mut impl Effects) -> bool {
        let Some(slots) = self.permissions.next_unchecked(self.clients.slot_end()) else { return false };
        let (is_complete, secs) = (fx.has_complete_acl(), fx.epoch().0 as f64 / 1_000.0);
        let has_expired =
            |client: &Client| client.grant().and_then(|it| it.acl.as_ref()?.expires_at).is_some_and(|at| at <= secs);
        for slot in slots {
            let Some(client) = self.clients.get_mut(slot) else { continue };
            client.verdicts.reads_all = false;
            // The denials of the platform also hold for the superuser of a tenant.
            if client.grant().is_some_and(|it| it.is_superuser) && !mqtt::tenant::is_reserved(&client.id) {
                continue;
            }
            // A restored or moved session whose login is unknown or expired is checked when its client connects.
            let is_due = |client: &Client| {
                client.serial > 0
                    || (client.has_known_login() && !has_expired(client) && client.is_here() && is_complete)
            };
            if self.clients.get(slot).is_some_and(|client| client.zone.enable_acl && is_due(client)) {
                self.will_rules_changed(slot, now);
                if self.recheck_client(slot, &[], now, fx).is_none()
                    && let Some(conn) = self.clients.cut_off(slot, fx)
                {
                    self.end_if_closing(slot, conn, now, fx);
                }
            }
        }
        true
    }

    /// Replaces the streams and declared queues that the shard knows.
    pub fn set_catalog(&mut self, catalog: Arc<Catalog>, now: Now, fx: &mut impl Effects) {
        let groups = &self.subscriptions.groups;
        for key in catalog.newly_strict(&self.subscriptions.streams.catalog) {
            let group = split_shared_filter(key).and_then(|(name, filter)| groups.group(groups.find(name, filter)?));
            for member in group.into_iter().flat_map(|it| it.connected()) {
                let is_unfit = |it: &&Client| member.options().qos == 0 || !self.sessions.outlives_node(it);
                self.clients
                    .get(member.session())
                    .filter(is_unfit)
                    .inspect(|it| fx.log_idle_subscription(&it.id, key, UNFIT_WORKER));
            }
        }
        self.subscriptions.set_catalog(catalog);
        for slot in std::mem::take(&mut self.subscriptions.streams.early) {
            let Some(&State::Connected { conn, .. }) = self.clients.get(slot).map(|it| &it.state) else { continue };
            if !self.begin_early_readers(slot, now, fx) {
                // The SUBSCRIBE of its next connection asks the back end.
                self.clients.cut_off(slot, fx);
            }
            self.start_retained_replay(slot, fx);
            self.end_if_closing(slot, conn, now, fx);
        }
    }
}

impl Directory {
    /// Begins to close the connection of a client whose session keeps a denied subscription.
    pub(super) fn cut_off(&mut self, slot: u32, fx: &mut impl Effects) -> Option<ConnId> {
        let State::Connected { conn, session } = &mut self[slot].state else { return None };
        session.close(Reason::NotAuthorized, fx.out(*conn));
        Some(*conn)
    }
}
