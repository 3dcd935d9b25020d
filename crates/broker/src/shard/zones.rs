//! Applies changed zone settings to the existing clients and sessions of a shard (ADR 0048).

use std::ops::Range;
use std::sync::Arc;

use config::Zone;
use mqtt::Now;

use super::Shard;
use crate::clients::client::{ConnId, NEVER, State};
use crate::clients::pending_conn::zone_expiry_secs;
use crate::effects::Effects;

impl Shard {
    /// The zone of a connected client.
    pub fn zone_of_connection(&self, conn: ConnId) -> Option<&Zone> {
        let client = &self.clients[self.clients.slot_of_conn(conn)?];
        client.is_connected().then_some(&*client.zone)
    }

    /// True if the Raft log stores the zone limits of the connection's session, or is about to get them.
    pub fn is_connection_replicated(&self, conn: ConnId) -> bool {
        self.clients.slot_of_conn(conn).map(|slot| &self.clients[slot]).is_some_and(|client| {
            client.is_replicated || (matches!(client.state, State::Attaching(_)) && client.expiry > 0)
        })
    }

    /// Replaces the zone of a connection by one from [`Zone::for_connection`]. Cached ACL verdicts stay until
    /// [`Shard::set_access`].
    pub fn set_zone(&mut self, conn: ConnId, zone: Arc<Zone>, fx: &mut impl Effects) {
        let Some(slot) = self.clients.slot_of_conn(conn) else { return };
        let client = &mut self.clients[slot];
        if let Some(Some(waiting)) = client.waiting_conn_mut() {
            waiting.pending.info.zone = zone;
        } else if let State::Connected { session, .. } = &mut client.state {
            session.change_zone(&client.zone, &zone, fx.epoch(), fx.out(conn));
            let has_other_window = client.zone.max_inflight != zone.max_inflight;
            self.change_zone(slot, zone);
            if has_other_window {
                self.send_queued(slot, fx);
            }
        }
    }

    /// Gives the disconnected sessions in `slots` the current settings of their zones. A session whose zone was removed
    /// keeps the old settings. Returns true if higher slots remain.
    pub fn set_zones_of_absent(&mut self, slots: Range<u32>, now: Now, fx: &mut impl Effects) -> bool {
        for slot in slots.clone() {
            if let Some(client) = self.clients.get(slot)
                && !matches!(client.state, State::Connected { .. } | State::Attaching(_))
                && let Some(zone) = self.settings.zones.get(&client.zone.name)
                // The durability differs if the listener has overridden the zone during the session's last connection.
                && zone.session_durability == client.zone.session_durability
            {
                self.change_zone(slot, zone.clone());
                self.apply_zone_expiry(slot, now, fx);
            }
        }
        slots.end < self.clients.slot_end()
    }

    /// Applies the zone's expiry to a persistent session, unless its client has set its own. Expiry counts from the
    /// disconnect.
    pub(crate) fn apply_zone_expiry(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        let client = &mut self.clients[slot];
        let (secs, gateway) = (zone_expiry_secs(&client.zone), client.info.listener.gateway);
        let is_from_client = gateway.map_or(client.info.version.is_v5(), |it| it.may_need_expiry(client.expiry, secs));
        if is_from_client || client.expiry == 0 || client.expiry == secs {
            return;
        }
        if let State::Disconnected(kept) = &mut client.state {
            let ended = Some(client.info.disconnected_at).filter(|at| *at > 0).unwrap_or(fx.epoch().0);
            let left = (ended + u64::from(secs) * 1_000).saturating_sub(fx.epoch().0);
            kept.ends_at = (secs != NEVER).then(|| now.plus(left));
            kept.will_at = kept.will_at.map(|at| at.min(kept.ends_at.unwrap_or(at)));
        }
        self.set_expiry(slot, secs, fx);
        self.clients.arm_timer(slot);
    }

    fn change_zone(&mut self, slot: u32, zone: Arc<Zone>) {
        let client = &mut self.clients[slot];
        let before = std::mem::replace(&mut client.zone, zone);
        let has_other_order = before.mqueue_priorities != client.zone.mqueue_priorities
            || before.mqueue_default_priority != client.zone.mqueue_default_priority;
        if has_other_order {
            client.mailbox.freeze_order();
        }
        if has_other_order || before.name != client.zone.name {
            self.clients.mark_changed(slot);
        }
        self.clients.arm_timer(slot);
    }
}
