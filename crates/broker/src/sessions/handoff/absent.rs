//! Reports to [`crate::sessions::handoff::holders`] while a peer is unreachable: its clients that have connected here, and the bytes buffered
//! for it.

use crate::clients::client::Client;
use crate::effects::Effects;
use crate::sessions::handoff::holders::{ClientIdHash, ClientMove, HolderChange, HolderKey};
use crate::shard::Shard;
use model::ownership::TakeoverRestriction;

impl Shard {
    /// Reports a session that replaces older sessions on unreachable peers, with its subscriptions.
    #[cold]
    pub(in crate::sessions) fn report_client_move(&self, slot: u32, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        if client.is_replicated() || !client.is_here() || !self.sessions.registry.has_unreachable_claim(&client.id) {
            return;
        }
        let holder = ClientIdHash::from_client_id(&client.id);
        self.report_persistent_session_move(client, holder.session_key(), client.info.discards_older, fx);
        for subscription in client.subscriptions() {
            self.report_persistent_session_move(
                client,
                holder.subscription_key(&self.subscriptions.filter_text(*subscription)),
                false,
                fx,
            );
        }
    }

    /// Reports a subscription of a session that replaces older sessions on unreachable peers, which then need no messages
    /// for the filter.
    #[inline]
    pub(in crate::sessions) fn report_subscribed(
        &self,
        slot: u32,
        group: Option<&str>,
        filter: &str,
        fx: &mut impl Effects,
    ) {
        if self.sessions.registry.has_unreachable_peer() {
            let client = &self.clients[slot];
            let shared = group.map(|name| model::routing::groups::shared_key(name, filter));
            let key = ClientIdHash::from_client_id(&client.id).subscription_key(shared.as_deref().unwrap_or(filter));
            self.report_persistent_session_move(client, key, false, fx);
        }
    }

    /// Reports the end of a session that replaced older sessions on unreachable peers. The older sessions end when their
    /// nodes are back.
    #[cold]
    pub(in crate::sessions) fn report_moved_session_end(&self, client: &Client, fx: &mut impl Effects) {
        self.report_persistent_session_move(client, ClientIdHash::from_client_id(&client.id).session_key(), true, fx);
    }

    fn report_persistent_session_move(&self, client: &Client, key: HolderKey, ends_older: bool, fx: &mut impl Effects) {
        // The older session may belong to another user, and then still needs its messages.
        if client.takeover_restriction(self.settings.session_owner) != TakeoverRestriction::None {
            return;
        }
        for destination in self.sessions.registry.unreachable_older_claimants(&client.id, client.stamp) {
            let node_key = fx.interest().node_key(destination);
            fx.holders_changed(HolderChange::Moved(ClientMove { node_key, key, ends_older }));
        }
    }
}
