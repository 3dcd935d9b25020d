//! Applies changed zone settings to the existing clients and sessions of a shard (decisions/management.md#changes-in-two-phases).

use std::sync::Arc;

use config::Zone;
use model::ConnId;

use crate::clients::client::State;
use crate::routing::subscriptions::Subscriptions;
use crate::sessions::{Changed, ShardSessions};
use crate::{Directory, Effects, Shard};

impl Shard {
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
            let queue = |zone: &Zone| (zone.max_mqueue_len, zone.max_mqueue_bytes);
            // Only the limits of a tenant change the queue of a connected, replicated session. The request also has the expiry,
            // which the client of a gateway may have changed in the Raft log.
            let has_other_queue = queue(&client.zone) != queue(&zone) && client.info.listener.gateway.is_none();
            self.subscriptions.change_zone(slot, zone, &mut self.clients, &mut self.sessions);
            if has_other_queue {
                let changed = Changed::Expiry(self.clients[slot].expiry);
                self.sessions.session_changed(slot, changed, &mut self.clients, &self.subscriptions);
            }
            if has_other_window {
                self.send_queued(slot, fx);
            }
        }
    }
}

impl Directory {
    /// The zone of a connected client.
    pub fn zone_of_connection(&self, conn: ConnId) -> Option<&Zone> {
        let client = &self[self.slot_of_conn(conn)?];
        client.is_connected().then_some(&*client.zone)
    }
}

impl Subscriptions {
    pub(crate) fn change_zone(
        &self,
        slot: u32,
        zone: Arc<Zone>,
        clients: &mut Directory,
        sessions: &mut ShardSessions,
    ) {
        let client = &mut clients[slot];
        let before = std::mem::replace(&mut client.zone, zone);
        client.acl_cache.iter_mut().for_each(|cache| cache.reading = None);
        client.verdicts.reads_all = false;
        let has_other_order = before.mqueue_priorities != client.zone.mqueue_priorities
            || before.mqueue_default_priority != client.zone.mqueue_default_priority;
        if has_other_order {
            client.mailbox.freeze_order();
        }
        if before.name != client.zone.name && before.checks_deliveries() {
            sessions.session_changed(slot, Changed::Subject, clients, self);
        }
        clients.arm_timer(slot);
    }
}
