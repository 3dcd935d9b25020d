//! Tells the node what its shards do while a peer is unreachable: which clients of that peer have connected here, and how many
//! bytes wait for it. [`super::holders`] decides from that how long messages are buffered.

use model::Settings;
use model::ownership::{Claimant, OwnerIdentity, TakeoverDecision, TakeoverRestriction};

use crate::clients::client::Client;
use crate::routing::subscriptions::Subscriptions;
use crate::sessions::handoff::holders::{ClientIdHash, ClientMove, HolderChange, HolderKey};
use crate::sessions::handoff::registry::ClaimRegistry;
use crate::{Directory, Effects};

impl ClaimRegistry {
    /// Reports a session that replaces older sessions on unreachable peers, with its subscriptions.
    #[cold]
    pub(in crate::sessions) fn report_client_move(
        &self,
        slot: u32,
        clients: &Directory,
        subscriptions: &Subscriptions,
        settings: &Settings,
        fx: &mut impl Effects,
    ) {
        let client = &clients[slot];
        if client.is_replicated() || !client.is_here() || !self.has_unreachable_claim(&client.id) {
            return;
        }
        let holder = ClientIdHash::from_client_id(&client.id);
        self.report_persistent_session_move(client, holder.session_key(), client.info.discards_older, settings, fx);
        for subscription in client.subscriptions() {
            self.report_persistent_session_move(
                client,
                holder.subscription_key(&subscriptions.filter_text(*subscription)),
                false,
                settings,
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
        clients: &Directory,
        settings: &Settings,
        fx: &mut impl Effects,
    ) {
        if self.has_unreachable_peer() {
            let client = &clients[slot];
            let shared = group.map(|name| model::routing::groups::shared_key(name, filter));
            let key = ClientIdHash::from_client_id(&client.id).subscription_key(shared.as_deref().unwrap_or(filter));
            self.report_persistent_session_move(client, key, false, settings, fx);
        }
    }

    /// Reports the end of a session that replaced older sessions on unreachable peers. The older sessions end when their
    /// nodes are back.
    #[cold]
    pub(in crate::sessions) fn report_moved_session_end(
        &self,
        client: &Client,
        settings: &Settings,
        fx: &mut impl Effects,
    ) {
        let key = ClientIdHash::from_client_id(&client.id).session_key();
        self.report_persistent_session_move(client, key, true, settings, fx);
    }

    fn report_persistent_session_move(
        &self,
        client: &Client,
        key: HolderKey,
        ends_older: bool,
        settings: &Settings,
        fx: &mut impl Effects,
    ) {
        // An older session whose owner is unknown may belong to another user, and then still needs its messages.
        let restriction = client.takeover_restriction(settings.session_owner);
        let claimant = Claimant::without_session(OwnerIdentity::from(client), restriction);
        let decision = self.owners_on_absent_peers(&client.id).map(|owner| claimant.decide_takeover(owner)).max();
        if restriction != TakeoverRestriction::None && decision != Some(TakeoverDecision::Admit) {
            return;
        }
        for destination in self.unreachable_older_claimants(&client.id, client.stamp) {
            let node_key = fx.interest().node_key(destination);
            fx.holders_changed(HolderChange::Moved(ClientMove { node_key, key, ends_older }));
        }
    }
}
