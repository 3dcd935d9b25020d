//! The client ids that this node claims among its peers, and the removal of a client from its shard.

use std::sync::Arc;

use cluster::Stamp;
use consensus::codec;
use mqtt::Now;

use crate::clients::client::{Client, State};
use crate::effects::Effects;
use crate::sessions::handoff::owners::AnnouncedOwner;
use crate::shard::Shard;
use model::ending::NEVER;
use model::ownership::OwnerIdentity;
use model::timing::shard::SUPERSEDED_MS;

impl Shard {
    /// True if this node or a reachable peer has the client id.
    pub fn is_claimed(&self, id: &str) -> bool {
        self.clients.find(id).is_some() || self.sessions.registry.owner(id).is_some()
    }

    /// Claims a client id for this node; `None` releases it.
    pub(super) fn claim(&self, client: &Arc<str>, stamp: Option<Stamp>, fx: &mut impl Effects) {
        if self.settings.registry {
            fx.claim_client_id(client, stamp);
        }
    }

    /// Tells the peers who owns a session that is not replicated. They forget it when its client id is released.
    #[inline(never)]
    pub(super) fn announce_owner(&self, slot: u32, fx: &mut impl Effects) {
        if self.settings.registry {
            let (client, mut bytes) = (&self.clients[slot], Vec::with_capacity(64));
            let (names, is_stored) = (OwnerIdentity::from(&*client), client.belongs_on_disk());
            codec::put(
                &mut bytes,
                &AnnouncedOwner { names, is_anonymous_device: names.is_anonymous_device, is_stored },
            );
            fx.announce_owner(&client.id, &bytes);
        }
    }

    /// Claims the client id again for a new connection, with a timestamp that is later than the claims of all other nodes.
    pub(super) fn renew_claim(&mut self, slot: u32, fx: &mut impl Effects) {
        self.renew_claim_at(slot, fx.next_stamp(), fx);
    }

    /// The same for a connection that has arrived at `since`.
    pub(super) fn renew_claim_at(&mut self, slot: u32, since: Stamp, fx: &mut impl Effects) {
        let client = &mut self.clients[slot];
        let claimed = self.sessions.registry.owner(&client.id).map(|(_, stamp)| stamp).unwrap_or_default();
        client.stamp = since.advanced_past(claimed.max(client.stamp));
        let (id, stamp) = (Arc::clone(&client.id), client.stamp);
        self.claim(&id, Some(stamp), fx);
    }

    /// Removes a client and its subscriptions. Other destinations are told only that the subscriptions have ended.
    pub(super) fn remove_client(&mut self, slot: u32, fx: &mut impl Effects) -> Client {
        debug_assert!(self.sessions.outbox.attachment_mut(slot).is_none(), "a replicated session is detached first");
        let client = &mut self.clients[slot];
        if let Some(subscriptions) = client.subscriptions.take() {
            for ended in subscriptions.as_slice() {
                self.subscriptions.remove_from_index(slot, client, *ended, fx);
            }
            client.announce_lifetime(fx);
        }
        self.sessions.dedup.forget(slot);
        self.sessions.session_log.mark_removed(slot, &self.clients[slot]);
        self.clients.remove(slot)
    }

    /// Undoes [`Shard::expire_soon_if_superseded`].
    pub(super) fn restore_expiry(&mut self, slot: u32, now: Now, fx: &impl Effects) {
        let client = &mut self.clients[slot];
        if let State::Disconnected(kept) = &mut client.state {
            let left_ms = kept.left_of(client.expiry, fx.steady_epoch());
            kept.ends_at = (client.expiry != NEVER).then(|| now.plus(left_ms));
        }
    }

    /// Limits how long a disconnected session waits for a handoff request, if another node claims its client id.
    pub(super) fn expire_soon_if_superseded(&mut self, slot: u32, now: Now) {
        let client = &mut self.clients[slot];
        if let State::Disconnected(kept) = &mut client.state
            && self.sessions.registry.reconnected_to(&client.id, client.stamp).is_some()
        {
            let until = now.plus(SUPERSEDED_MS);
            kept.ends_at = Some(kept.ends_at.map_or(until, |at| at.min(until)));
        }
    }
}
