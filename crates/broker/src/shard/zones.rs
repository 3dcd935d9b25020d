//! New zones for the clients and sessions that the shard has already (ADR 0048).

use std::ops::Range;
use std::sync::Arc;

use config::Zone;

use super::Shard;
use crate::client::{ConnId, State};
use crate::effects::Effects;

impl Shard {
    /// The zone of a connected client.
    pub fn zone_at(&self, conn: ConnId) -> Option<&Zone> {
        let client = &self.clients[self.clients.at(conn)?];
        client.is_connected().then_some(&*client.zone)
    }

    /// True if the Raft log has the limits of the connection's session, or is about to get them.
    pub fn is_replicated_at(&self, conn: ConnId) -> bool {
        self.clients.at(conn).map(|slot| &self.clients[slot]).is_some_and(|client| {
            client.is_replicated || (matches!(client.state, State::Attaching(_)) && client.expiry > 0)
        })
    }

    /// Replaces the zone of a connection by one from [`Zone::for_connection`]. Cached ACL verdicts stay until
    /// [`Shard::set_access`].
    pub fn set_zone(&mut self, conn: ConnId, zone: Arc<Zone>, fx: &mut impl Effects) {
        let Some(slot) = self.clients.at(conn) else { return };
        let client = &mut self.clients[slot];
        if let Some(Some(waiting)) = client.waiting_mut() {
            waiting.pending.info.zone = zone;
        } else if let State::Connected { session, .. } = &mut client.state {
            session.change_zone(&client.zone, &zone, fx.epoch(), fx.out(conn));
            let has_other_window = client.zone.max_inflight != zone.max_inflight;
            self.change_zone(slot, zone);
            if has_other_window {
                self.pump(slot, fx);
            }
        }
    }

    /// Gives the absent sessions in some slots the zones of their names. A session whose zone is gone keeps it. Returns true if there
    /// are higher slots.
    pub fn set_zones_of_absent(&mut self, slots: Range<u32>) -> bool {
        for slot in slots.clone() {
            if let Some(client) = self.clients.get(slot)
                && !matches!(client.state, State::Connected { .. } | State::Attaching(_))
                && let Some(zone) = self.settings.zones.get(&client.zone.name)
                // They differ if its listener has changed the zone during its last connection.
                && zone.session_durability == client.zone.session_durability
            {
                self.change_zone(slot, zone.clone());
            }
        }
        slots.end < self.clients.slot_end()
    }

    fn change_zone(&mut self, slot: u32, zone: Arc<Zone>) {
        let client = &mut self.clients[slot];
        let before = std::mem::replace(&mut client.zone, zone);
        let has_other_order = before.mqueue_priorities != client.zone.mqueue_priorities
            || before.mqueue_default_priority != client.zone.mqueue_default_priority;
        if has_other_order {
            client.mailbox.fix_order();
        }
        if has_other_order || before.name != client.zone.name {
            self.clients.note_change(slot);
        }
        self.clients.arm(slot);
    }
}
