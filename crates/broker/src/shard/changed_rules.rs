//! Applies a changed ACL to the sessions of a shard.

use model::ConnId;
use mqtt::{Now, Reason};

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
}

impl Directory {
    /// Begins to close the connection of a client whose session keeps a denied subscription.
    pub(super) fn cut_off(&mut self, slot: u32, fx: &mut impl Effects) -> Option<ConnId> {
        let State::Connected { conn, session } = &mut self[slot].state else { return None };
        session.close(Reason::NotAuthorized, fx.out(*conn));
        Some(*conn)
    }
}
