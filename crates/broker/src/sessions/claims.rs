//! The client ids that this node claims among its peers, and the removal of a client from its shard.

use std::sync::Arc;

use cluster::Stamp;
use consensus::codec;
use model::Settings;
use model::ending::NEVER;
use model::ownership::OwnerIdentity;
use model::timing::shard::SUPERSEDED_MS;
use mqtt::Now;

use crate::clients::client::{Client, State};
use crate::routing::subscriptions::Subscriptions;
use crate::sessions::ShardSessions;
use crate::sessions::handoff::owners::AnnouncedOwner;
use crate::sessions::handoff::registry::ClaimRegistry;
use crate::{Directory, Effects, Shard};

impl Shard {
    /// True if this node or a reachable peer has the client id.
    pub fn is_claimed(&self, id: &str) -> bool {
        self.clients.find(id).is_some() || self.sessions.registry.owner(id).is_some()
    }
}

impl Directory {
    /// Tells the peers who owns a session that is not replicated. They forget it when its client id is released.
    #[inline(never)]
    pub(super) fn announce_owner(&self, slot: u32, settings: &Settings, fx: &mut impl Effects) {
        if settings.registry {
            let (client, mut bytes) = (&self[slot], Vec::with_capacity(64));
            let (names, is_stored) = (OwnerIdentity::from(client), false);
            codec::put(
                &mut bytes,
                &AnnouncedOwner { names, is_anonymous_device: names.is_anonymous_device, is_stored },
            );
            fx.announce_owner(&client.id, &bytes);
        }
    }

    /// Undoes `expire_soon_if_superseded`.
    pub(super) fn restore_expiry(&mut self, slot: u32, now: Now, fx: &impl Effects) {
        let client = &mut self[slot];
        if let State::Disconnected(kept) = &mut client.state {
            let left_ms = kept.left_of(client.expiry, fx.steady_epoch());
            kept.ends_at = (client.expiry != NEVER).then(|| now.plus(left_ms));
        }
    }
}

impl ClaimRegistry {
    /// Claims the client id again for a new connection, with a timestamp that is later than the claims of all other nodes.
    pub(super) fn renew_claim(&self, slot: u32, clients: &mut Directory, settings: &Settings, fx: &mut impl Effects) {
        self.renew_claim_at(slot, fx.next_stamp(), clients, settings, fx);
    }

    /// The same for a connection that has arrived at `since`.
    pub(super) fn renew_claim_at(
        &self,
        slot: u32,
        since: Stamp,
        clients: &mut Directory,
        settings: &Settings,
        fx: &mut impl Effects,
    ) {
        let client = &mut clients[slot];
        let claimed = self.owner(&client.id).map(|(_, stamp)| stamp).unwrap_or_default();
        client.stamp = since.advanced_past(claimed.max(client.stamp));
        let (id, stamp) = (Arc::clone(&client.id), client.stamp);
        claim(settings, &id, Some(stamp), fx);
    }

    /// Limits how long a disconnected session waits for a handoff request, if another node claims its client id.
    pub(super) fn expire_soon_if_superseded(&self, slot: u32, now: Now, clients: &mut Directory) {
        let client = &mut clients[slot];
        if let State::Disconnected(kept) = &mut client.state
            && self.reconnected_to(&client.id, client.stamp).is_some()
        {
            let until = now.plus(SUPERSEDED_MS);
            kept.ends_at = Some(kept.ends_at.map_or(until, |at| at.min(until)));
        }
    }
}

impl ShardSessions {
    /// Removes a client and its subscriptions. Other destinations are told only that the subscriptions have ended.
    pub(super) fn remove_client(
        &mut self,
        slot: u32,
        clients: &mut Directory,
        index: &mut Subscriptions,
        fx: &mut impl Effects,
    ) -> Client {
        debug_assert!(self.outbox.attachment_mut(slot).is_none(), "a replicated session is detached first");
        let client = &mut clients[slot];
        if let Some(subscriptions) = client.subscriptions.take() {
            for ended in subscriptions.as_slice() {
                index.remove_from_index(slot, client, *ended, fx);
            }
            client.announce_lifetime(fx);
        }
        self.dedup.forget(slot);
        clients.remove(slot)
    }
}

/// Claims a client id for this node; `None` releases it.
pub(super) fn claim(settings: &Settings, client: &Arc<str>, stamp: Option<Stamp>, fx: &mut impl Effects) {
    if settings.registry {
        fx.claim_client_id(client, stamp);
    }
}
