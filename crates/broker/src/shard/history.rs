//! Subscriptions to streams (ADR 0155). Such a subscription is an ordinary one with a *reader*, which asks the driver for batches.

use std::borrow::Cow;
use std::sync::Arc;

use model::access::Verdict;
use model::routing::linked;
use model::{DropReason, Options};
use mqtt::topic::ParsedFilter;
use mqtt::{Message, Now, Properties, Reason};
use streams::catalog::{Admission, Catalog, Subscriber, has_prefix};
use streams::cursor::Cursor;
use streams::readers::Batch;

use super::subscribe::filter_for_event;
use crate::clients::client::State;
use crate::clients::mailbox::RetainedReplay;
use crate::routing::stream_reads::READERS_MAX;
use crate::{Effects, Shard};

impl Shard {
    /// Checks a subscription against the catalog. Returns the cursor of a new reader, if it is one to a stream.
    #[inline]
    pub(super) fn check_declared(
        &mut self,
        slot: u32,
        subscribed: ParsedFilter<'_>,
        qos: u8,
        properties: Properties<'_>,
        fx: &mut impl Effects,
    ) -> Result<Option<Cursor>, Reason> {
        if self.subscriptions.streams.catalog.is_empty() && !has_prefix(subscribed.filter()) {
            return Ok(None);
        }
        let (client, streams) = (&self.clients[slot], &mut self.subscriptions.streams);
        let subscriber = Subscriber {
            mount: client.mountpoint(),
            is_persistent: client.expiry > 0,
            outlives_node: self.sessions.outlives_node(client),
        };
        let now = fx.epoch();
        let mut log = |cause: &str| fx.log_idle_subscription(&client.id, &filter_for_event(subscribed), cause);
        let (reason, cause) = match streams.catalog.admit(subscriber, (subscribed, qos), properties, now) {
            Admission::Ordinary(advice) => {
                advice.inspect(|it| log(it));
                streams.early.extend(has_prefix(subscribed.filter()).then_some(slot));
                return Ok(None);
            }
            Admission::Reader(new) if client.is_barred_from(&new.filter) => return Err(Reason::NotAuthorized),
            Admission::Reader(new) => {
                if streams.cursors_of(slot, client).iter().filter(|it| !it.reads_same(&new)).count() < READERS_MAX {
                    return Ok(Some(new));
                }
                (Reason::QuotaExceeded, format!("a client may have {READERS_MAX} subscriptions to streams"))
            }
            Admission::Refused(reason, cause) => (reason, cause),
        };
        log(&cause);
        Err(reason)
    }

    /// Gives a subscription its reader. A repeated SUBSCRIBE keeps the position, and one with another START ends the former.
    #[cold]
    pub(super) fn begin_reader(&mut self, slot: u32, new: Cursor, fx: &mut impl Effects) {
        let mut cursor = new.clone();
        for old in self.subscriptions.streams.cursors_of(slot, &self.clients[slot]) {
            if old.subscription != new.subscription && !old.reads_same(&new) {
                continue;
            }
            let repeated = old.repeated_by(&new);
            let successor = repeated.is_none().then_some(&*new.subscription);
            self.subscriptions.streams.resumptions.claim(slot, &old, successor, fx.epoch());
            cursor = repeated.unwrap_or(cursor);
            if old.subscription != new.subscription
                && let Some(key) = self.subscriptions.subscription_key(None, &old.subscription)
            {
                self.end_subscription(slot, key, Properties::NONE, fx);
            }
        }
        let client = &mut self.clients[slot];
        self.subscriptions.streams.cancel(slot, &cursor.subscription, fx);
        client.mailbox.end_replays(&cursor.subscription);
        self.sessions.queue_history(slot, client, Vec::new(), &cursor);
        client.mailbox.replays_mut().push_back(RetainedReplay::from_cursor(&cursor));
    }

    /// Takes a connection that has resumed a session with subscriptions.
    pub(super) fn resume_readers(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        let (client, streams) = (&self.clients[slot], &mut self.subscriptions.streams);
        streams.resumptions.begin(slot, streams.cursors_of(slot, client), fx.epoch());
        self.begin_early_readers(slot, now, fx);
    }

    /// Replaces the streams and declared queues that the shard knows.
    pub fn set_catalog(&mut self, catalog: Arc<Catalog>, now: Now, fx: &mut impl Effects) {
        self.subscriptions.set_catalog(catalog);
        for slot in std::mem::take(&mut self.subscriptions.streams.early) {
            let Some(State::Connected { conn, .. }) = self.clients.get(slot).map(|it| &it.state) else { continue };
            let conn = *conn;
            if !self.begin_early_readers(slot, now, fx)
                && let State::Connected { session, .. } = &mut self.clients[slot].state
            {
                // The SUBSCRIBE of its next connection asks the back end.
                session.close(Reason::AdministrativeAction, fx.out(conn));
            }
            self.start_retained_replay(slot, fx);
            self.end_if_closing(slot, conn, now, fx);
        }
    }

    /// Gives their readers to the subscriptions that are older than their streams. Returns false if one needs a verdict of a back end.
    fn begin_early_readers(&mut self, slot: u32, now: Now, fx: &mut impl Effects) -> bool {
        let (client, index) = (&self.clients[slot], &self.subscriptions.index);
        let plain = client.subscriptions().iter().filter(|it| it.group().is_none());
        let named = plain.map(|it| (index.filter(it.filter), it.options()));
        let early = named.filter(|(filter, _)| has_prefix(client.strip_mountpoint(filter)));
        let mut is_decided = true;
        for (filter, options) in Vec::from_iter(early.map(|(filter, options)| (filter.to_owned(), options))) {
            // The reader of an earlier filter may have replaced this one.
            let key = self.subscriptions.subscription_key(None, &filter);
            let (client, streams) = (&self.clients[slot], &mut self.subscriptions.streams);
            let is_own = key.is_some_and(|key| client.subscription(key).is_some());
            let text = client.strip_mountpoint(&filter);
            if !is_own || streams.cursors_of(slot, client).iter().any(|it| it.subscription == filter) {
                continue;
            } else if streams.catalog.address(client.mountpoint(), text).is_none_or(|it| !it.exists) {
                streams.early.insert(slot);
                continue;
            }
            let rights = Vec::from_iter(self.subscriptions.rights_at_subscribe(client, ParsedFilter::Plain(text)));
            let (is_assigned, client) = (self.subscriptions.is_filter_assigned(slot, &filter), &mut self.clients[slot]);
            let check = |it: &Cow<'_, str>| {
                self.permissions.check_locally(client, options.acl_operation(), it, now, &mut self.stats)
            };
            if let Some(verdict) =
                rights.iter().filter(|_| !is_assigned).map(check).find(|it| *it != Some(Verdict::Allow))
            {
                fx.log_idle_subscription(
                    &client.id,
                    text,
                    "it is older than its stream, and the ACL has not allowed the history",
                );
                is_decided &= verdict.is_some();
            } else if let Ok(Some(new)) =
                self.check_declared(slot, ParsedFilter::Plain(text), options.qos, Properties::NONE, fx)
            {
                self.begin_reader(slot, new.before_stream(), fx);
            }
        }
        is_decided
    }

    /// The answer to [`crate::StorageEffects::read_stream`].
    pub fn on_stream_read(&mut self, Batch { id, mut messages, cursor, .. }: Batch, fx: &mut impl Effects) {
        let (slot, key) = (id.slot, self.subscriptions.subscription_key(None, &cursor.subscription));
        let Some(before) = self.subscriptions.streams.take(id) else { return };
        self.subscriptions.streams.resumptions.omit_sent(slot, &cursor, &mut messages);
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
