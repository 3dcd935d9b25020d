//! Subscriptions to streams (decisions/streams.md#a-stream-is-a-session-without-a-client). Such a subscription is an ordinary one with a *reader*,
//! which asks the driver for batches.

use model::access::Verdict;
use model::routing::linked;
use model::routing::routes::Member;
use model::routing::subscription::Subscription;
use model::{DropReason, Options};
use mqtt::topic::{ParsedFilter, intersection};
use mqtt::{Message, Now, Properties, Reason};
use streams::catalog::{Admission, Subscriber, has_prefix, is_routed_group};
use streams::cursor::Cursor;
use streams::readers::Batch;

use super::subscribe::filter_for_event;
use crate::clients::client::Client;
use crate::clients::mailbox::RetainedReplay;
use crate::routing::stream_reads::{READERS_MAX, StreamReads};
use crate::sessions::ShardSessions;
use crate::{Effects, Shard};

impl StreamReads {
    /// Checks a subscription against the catalog. Returns the cursor of a new reader, if it is one to a stream.
    #[inline]
    pub(super) fn check_declared(
        &mut self,
        (slot, client, sessions): (u32, &Client, &ShardSessions),
        (subscribed, qos): (ParsedFilter<'_>, u8),
        properties: Properties<'_>,
        fx: &mut impl Effects,
    ) -> Result<Option<Cursor>, Reason> {
        if self.catalog.is_empty() && !has_prefix(subscribed.filter()) {
            return Ok(None);
        }
        let (mount, outlives_node) = (client.mountpoint(), sessions.outlives_node(client));
        let subscriber = Subscriber { mount, is_persistent: client.expiry > 0, outlives_node };
        let others = |new: &Cursor| self.cursors_of(slot, client).iter().filter(|it| !it.reads_same(new)).count();
        let (outcome, cause) = match self.catalog.admit(subscriber, (subscribed, qos), properties, fx.epoch()) {
            Admission::Ordinary(advice) => (Ok(None), advice),
            Admission::Reader(new, _) if client.is_barred_from(&new.filter) => (Err(Reason::NotAuthorized), None),
            Admission::Reader(ref new, _) if others(new) >= READERS_MAX => {
                (Err(Reason::QuotaExceeded), Some(format!("a client may have {READERS_MAX} subscriptions to streams")))
            }
            Admission::Reader(new, advice) => (Ok(Some(new)), advice),
            Admission::Refused(reason, cause) => (Err(reason), Some(cause)),
        };
        cause.inspect(|it| fx.log_idle_subscription(&client.id, &filter_for_event(subscribed), it));
        self.early.extend((outcome == Ok(None) && has_prefix(subscribed.filter())).then_some(slot));
        outcome
    }
}

impl Shard {
    /// Gives a subscription its reader. A repeated SUBSCRIBE keeps the position, and one with another START ends the former.
    #[cold]
    pub(super) fn begin_reader(&mut self, slot: u32, new: Cursor, fx: &mut impl Effects) {
        let (client, index) = (&self.clients[slot], &self.subscriptions.index);
        let (former, others): (Vec<_>, Vec<_>) = (self.subscriptions.streams.cursors_of(slot, client).into_iter())
            .partition(|it| it.subscription == new.subscription || it.reads_same(&new));
        let plain = client.subscriptions().iter().map(|it| index.filter(it.filter));
        let mut filters =
            plain.filter(|it| !has_prefix(client.strip_mountpoint(it))).chain(others.iter().map(|it| &*it.filter));
        let is_alone = !former.is_empty() && filters.all(|it| intersection(it, &new.filter).is_none());
        let repeated = former.iter().find_map(|old| old.repeated_by(&new));
        let cursor = repeated.clone().unwrap_or_else(|| former.iter().fold(new, Cursor::replacing));
        for old in former {
            match repeated {
                Some(_) => _ = self.subscriptions.streams.seeks.claim(slot, &old, fx.epoch()),
                None => self.subscriptions.streams.seeks.seek(slot, [&old, &cursor], is_alone, fx.epoch()),
            }
            let key = self.subscriptions.subscription_key(None, &old.subscription);
            if let Some(key) = key.filter(|_| old.subscription != cursor.subscription) {
                self.end_subscription(slot, key, Properties::NONE, fx);
            }
        }
        let (client, streams) = (&mut self.clients[slot], &mut self.subscriptions.streams);
        for stale in client.mailbox.extract(|it| streams.seeks.is_stale(slot, &it.message)) {
            streams.seeks.admits(slot, &stale.message);
            self.sessions.dropped_from_mailbox(slot, &stale);
        }
        streams.cancel(slot, &cursor.subscription, fx);
        client.mailbox.end_replays(&cursor.subscription);
        self.sessions.queue_history(slot, client, Vec::new(), &cursor);
        client.mailbox.replays_mut().push_back(RetainedReplay::from_cursor(&cursor));
    }

    /// Gives their readers to the subscriptions that are older than their streams. Returns false if one needs a verdict of a back end.
    pub(super) fn begin_early_readers(&mut self, slot: u32, now: Now, fx: &mut impl Effects) -> bool {
        let (client, index) = (&self.clients[slot], &self.subscriptions.index);
        let is_early = |it: &&Subscription| match it.group().and_then(|it| self.subscriptions.groups.group(it)) {
            Some(group) => is_routed_group(&group.name),
            None => has_prefix(client.strip_mountpoint(index.filter(it.filter))),
        };
        let mut is_decided = true;
        for own in Vec::from_iter(client.subscriptions().iter().filter(is_early).copied()) {
            // The reader of an earlier filter may have replaced this one.
            let Some(own) = self.clients[slot].subscription(own.key()) else { continue };
            let (filter, client) = (self.subscriptions.filter_text(own), &self.clients[slot]);
            let (text, streams) = (client.strip_mountpoint(&filter), &mut self.subscriptions.streams);
            if own.group().is_some() {
                fx.log_idle_subscription(
                    &client.id,
                    &filter,
                    "it ends, as release 0.6 has made it a shared one. Subscribe again",
                );
                self.end_subscription(slot, own.key(), Properties::NONE, fx);
                continue;
            } else if streams.cursors_of(slot, client).iter().any(|it| it.subscription == filter) {
                continue;
            } else if streams.catalog.address(client.mountpoint(), text).is_none_or(|it| !it.exists) {
                streams.early.insert(slot);
                continue;
            }
            let (wanted, operation) = ((ParsedFilter::Plain(text), own.options().qos), own.options().acl_operation());
            let is_judged = !self.subscriptions.is_filter_assigned(slot, &filter);
            let rights = self.subscriptions.rights_at_subscribe(client, wanted.0).filter(|_| is_judged);
            let client = &mut self.clients[slot];
            let mut verdicts =
                rights.map(|it| self.permissions.check_locally(client, operation, &it, now, &mut self.stats));
            if let Some(verdict) = verdicts.find(|it| *it != Some(Verdict::Allow)) {
                let cause = "it is older than its stream, and the ACL has not allowed the history";
                fx.log_idle_subscription(&client.id, text, cause);
                is_decided &= verdict.is_some();
            } else if let Ok(Some(new)) =
                self.subscriptions.streams.check_declared((slot, client, &self.sessions), wanted, Properties::NONE, fx)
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
        self.subscriptions.streams.seeks.omit_sent(slot, &cursor, &mut messages);
        let client = &mut self.clients[slot];
        let Some(own) = key.and_then(|key| client.subscription(key)).map(|own| own.options()) else { return };
        let is_assigned = self.subscriptions.is_filter_assigned(slot, &cursor.subscription);
        let mut withheld = Vec::new();
        let with_options = |message: Message| {
            let view = message.view();
            if own.no_local && linked::is_own_message(&view, &client.id) {
                return None;
            } else if self.settings.rechecks_publishers && fx.is_publisher_banned(&view) {
                withheld.push((message, DropReason::PublisherBanned));
                return None;
            } else if client.is_barred_from(view.topic)
                || (!is_assigned
                    && self.permissions.denies_delivery(client, &self.subscriptions, view.topic, own.qos, fx.epoch()))
            {
                withheld.push((message, DropReason::DeliveryNotAuthorized));
                return None;
            }
            let options = Options { retain_as_published: own.retain_as_published && view.retain, ..own };
            Some((options, message))
        };
        let batch = Vec::from_iter(messages.into_iter().filter_map(with_options));
        let is_taken = cursor != before && self.sessions.queue_history(slot, client, batch, &cursor);
        client.mailbox.replays_mut().push_back(RetainedReplay::from_cursor(if is_taken { &cursor } else { &before }));
        withheld
            .iter()
            .for_each(|(message, reason)| self.reporter().record_drop(Some(slot), &message.view(), *reason, fx));
        self.send_queued(slot, fx);
    }
}
