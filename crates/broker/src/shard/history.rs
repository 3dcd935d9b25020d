//! Subscriptions to streams (ADR 0155). Such a subscription is an ordinary one with a *reader*, which asks the driver for batches.

use std::sync::Arc;

use model::routing::groups::shared_key;
use model::routing::linked;
use model::{DropReason, Options};
use mqtt::topic::ParsedFilter;
use mqtt::{Message, Properties, Property, Reason};
use streams::catalog::{Catalog, START_PROPERTY, parse_start};
use streams::cursor::Cursor;
use streams::readers::Batch;

use crate::clients::client::Client;
use crate::clients::mailbox::RetainedReplay;
use crate::routing::stream_reads::{READERS_MAX, StreamReads};
use crate::sessions::ShardSessions;
use crate::{Effects, Shard};

impl StreamReads {
    /// Checks a subscription against the catalog. Returns the cursor of a new reader, if it is one to a stream.
    #[inline]
    pub(super) fn check_declared(
        &self,
        (slot, client): (u32, &Client),
        sessions: &ShardSessions,
        (subscribed, qos): (ParsedFilter<'_>, u8),
        properties: Properties<'_>,
        fx: &impl Effects,
    ) -> Result<Option<Cursor>, Reason> {
        let mounted = || [client.mountpoint(), subscribed.filter()].concat();
        if let ParsedFilter::Shared { group, .. } = subscribed
            && self.catalog.has_queues()
            && self.catalog.needs_persistent_workers(&shared_key(group, &mounted()))
            && (qos == 0 || !sessions.outlives_node(client))
        {
            return Err(Reason::ImplementationSpecific);
        }
        let Some(address) = self.catalog.address(client.mountpoint(), subscribed.filter()) else { return Ok(None) };
        let of_property =
            || properties.find(|it| if let Property::User((START_PROPERTY, text)) = it { Some(text) } else { None });
        // The time zone of a client is unknown.
        let now = config::human::Now { unix_ms: fx.epoch().0, utc_offset: None };
        let start = parse_start(address.start.or_else(of_property).unwrap_or("latest"), now).ok();
        let (subscription, others) = (mounted(), self.cursors_of(slot, client));
        match start.filter(|_| address.exists && matches!(subscribed, ParsedFilter::Plain(_))) {
            None => Err(Reason::TopicFilterInvalid),
            _ if client.is_barred_from(&address.filter) => Err(Reason::NotAuthorized),
            _ if client.expiry > 0 && !sessions.outlives_node(client) => Err(Reason::ImplementationSpecific),
            _ if others.iter().filter(|it| it.subscription != subscription).count() >= READERS_MAX => {
                Err(Reason::QuotaExceeded)
            }
            Some(start) => {
                let now = (client.expiry > 0).then(|| fx.epoch());
                Ok(Some(Cursor::new(subscription, address.stream, address.filter, start, now)))
            }
        }
    }

    /// Gives a subscription its reader. A repeated SUBSCRIBE keeps the position.
    #[cold]
    pub(super) fn begin_reader(&self, slot: u32, client: &mut Client, sessions: &mut ShardSessions, cursor: &Cursor) {
        if self.cursors_of(slot, client).iter().all(|it| it.subscription != cursor.subscription) {
            sessions.queue_history(slot, client, Vec::new(), cursor);
            client.mailbox.replays_mut().push_back(RetainedReplay::from_cursor(cursor));
        }
    }
}

impl Shard {
    /// Replaces the streams and declared queues that the shard knows.
    pub fn set_catalog(&mut self, catalog: Arc<Catalog>) {
        self.subscriptions.set_catalog(catalog);
    }

    /// The answer to [`crate::StorageEffects::read_stream`].
    pub fn on_stream_read(&mut self, Batch { id, messages, cursor, .. }: Batch, fx: &mut impl Effects) {
        let (slot, key) = (id.slot, self.subscriptions.subscription_key(None, &cursor.subscription));
        let Some(before) = self.subscriptions.streams.take(id) else { return };
        let client = &mut self.clients[slot];
        let Some(own) = key.and_then(|key| client.subscription(key)).map(|own| own.options()) else { return };
        let is_assigned = self.subscriptions.is_filter_assigned(slot, &cursor.subscription);
        let (mut denied, mut banned) = (0, 0);
        let with_options = |message: Message| {
            let view = message.view();
            if own.no_local && linked::is_own_message(&view, &client.id) {
                return None;
            } else if self.settings.rechecks_publishers && fx.is_publisher_banned(&view) {
                banned += 1;
                return None;
            } else if client.is_barred_from(view.topic)
                || (!is_assigned
                    && self.permissions.denies_delivery(client, &self.subscriptions, view.topic, own.qos, fx.epoch()))
            {
                denied += 1;
                return None;
            }
            let options = Options { retain_as_published: own.retain_as_published && view.retain, ..own };
            Some((options, message))
        };
        let batch = Vec::from_iter(messages.into_iter().filter_map(with_options));
        let is_taken = cursor != before && self.sessions.queue_history(slot, client, batch, &cursor);
        client.mailbox.replays_mut().push_back(RetainedReplay::from_cursor(if is_taken { &cursor } else { &before }));
        self.reporter().record_drops(Some(slot), denied, DropReason::DeliveryNotAuthorized, fx);
        self.reporter().record_drops(Some(slot), banned, DropReason::PublisherBanned, fx);
        self.send_queued(slot, fx);
    }
}
