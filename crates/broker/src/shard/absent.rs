//! Reports to [`crate::holders`] while a peer is silent: its clients that have connected here, and the bytes that wait for it.

use mqtt::MessageRef;

use super::Shard;
use crate::client::Client;
use crate::effects::Effects;
use crate::holders::{Holder, HolderChange, Key, Move};
use crate::ownership::Restriction;
use crate::routes::Destination;

/// Bytes that wait for a silent peer before they are reported.
const REPORTED_BYTES: usize = 64 << 10;

impl Shard {
    /// Reports a session that replaces older ones on silent peers, with its subscriptions.
    #[cold]
    pub(super) fn report_move(&self, slot: u32, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        if client.is_replicated || !client.is_here() || !self.registry.is_left_behind(&client.id) {
            return;
        }
        let holder = Holder::of(&client.id);
        self.report_key(client, holder.session(), client.info.discards_older, fx);
        for subscription in client.subscriptions() {
            self.report_key(client, holder.subscription(&self.subscriptions.text(*subscription)), false, fx);
        }
    }

    /// Reports a subscription of such a session. The older ones need no more messages of that filter.
    #[inline]
    pub(super) fn report_subscribed(
        &self,
        slot: u32,
        group: Option<&str>,
        filter: &str,
        fx: &mut impl Effects,
    ) {
        if self.registry.is_cut() && !self.clients[slot].is_replicated {
            let client = &self.clients[slot];
            let shared = group.map(|name| crate::groups::shared_key(name, filter));
            let key = Holder::of(&client.id).subscription(shared.as_deref().unwrap_or(filter));
            self.report_key(client, key, false, fx);
        }
    }

    /// Reports the end of such a session. The older ones end when their nodes are back.
    #[cold]
    pub(super) fn report_ended(&self, client: &Client, fx: &mut impl Effects) {
        self.report_key(client, Holder::of(&client.id).session(), true, fx);
    }

    fn report_key(&self, client: &Client, key: Key, ends_older: bool, fx: &mut impl Effects) {
        // The older session may have another owner, and then needs its messages.
        if client.restriction(self.settings.session_owner) == Restriction::SameUserAndProtocol {
            return;
        }
        for destination in self.registry.left_behind(&client.id, client.stamp) {
            let node_key = fx.interest().node_key(destination);
            fx.holders_changed(HolderChange::Moved(Move { node_key, key, ends_older }));
        }
    }

    /// Counts a message that waits for a silent peer.
    #[cold]
    pub(super) fn count_queued(
        &mut self,
        destination: Destination,
        message: &MessageRef<'_>,
        fx: &mut impl Effects,
    ) {
        let bytes = self.unreported_bytes.entry(destination).or_default();
        *bytes += message.topic.len() + message.properties.raw().len() + message.payload.len();
        *bytes += message.publisher.len() + crate::frame::HEAD_BYTES;
        if *bytes >= REPORTED_BYTES {
            fx.holders_changed(HolderChange::Queued(destination, std::mem::take(bytes)));
        }
    }
}
