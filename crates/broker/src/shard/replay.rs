//! Retained messages for new subscriptions. They are fetched in batches, so that few are in memory while a client reads
//! slowly, and one client cannot take up a whole turn of the event loop.

use model::retained::RetainedSearch;
use model::routing::linked;
use model::{DropReason, Options, Settings};

use super::deliver::delivery_qos;
use crate::clients::mailbox::RetainedReplay;
use crate::{Directory, Effects, Shard};

/// Number of retained messages that are fetched at a time for a new subscription.
const REPLAY_BATCH: usize = 64;
/// Maximum number of retained topics that are searched for one client in one event loop iteration: about 1 ms of work.
const LOOKS_MAX: usize = 2_000;

impl Shard {
    /// Begins to send the scheduled retained messages of new subscriptions.
    pub(super) fn start_retained_replay(&mut self, slot: u32, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        if !self.pending.has_suback(client.serial) && client.mailbox.replays().next().is_some() {
            // Queue up to a batch of retained messages before any newly published message. Otherwise the client would take
            // an older value for the latest one [MQTT-4.6.0-6].
            while self.clients.has_capacity_for_batch(slot) && self.fetch_retained_batch(slot, fx) {}
        }
        self.send_queued(slot, fx);
    }

    /// Moves the next retained messages of a new subscription into the mailbox. Returns false if there are no more, or if the
    /// search has to go on in the next turn, so that other clients are served too.
    pub(super) fn fetch_retained_batch(&mut self, slot: u32, fx: &mut impl Effects) -> bool {
        if self.searching.contains(&slot) || self.sessions.delays_retained(slot) {
            return false;
        }
        let client = &mut self.clients[slot];
        if client.mailbox.awaits_qos0_from_log() {
            return false;
        }
        let limit = client.zone.max_mqueue_len.map_or(REPLAY_BATCH, |max| REPLAY_BATCH.min(max));
        let is_link = linked::is_cluster_link(&client.id);
        let mut batch = std::mem::take(&mut self.buffers.retained);
        let (mut looks_left, mut found, mut denied, mut banned) = (LOOKS_MAX, false, 0, 0);
        while let Some(replay) = client.mailbox.replays_mut().front_mut()
            && looks_left > 0
            && !found
        {
            if let Some(cursor) = replay.cursor() {
                client.mailbox.replays_mut().pop_front();
                self.subscriptions.streams.ask(self.subscriptions.destination.number(), slot, client, cursor, fx);
                continue;
            }
            batch.clear();
            let after = replay.after.take();
            let mut search = RetainedSearch { filter: &replay.filter, after, messages_left: limit, looks_left };
            let more = fx.search_retained(&mut search, &mut batch);
            looks_left = search.looks_left;
            replay.after = search.after;
            let options = Options { retain_as_published: true, ..replay.options };
            let is_assigned = self.subscriptions.is_filter_assigned(slot, &replay.filter);
            if !more {
                client.mailbox.replays_mut().pop_front();
            }
            for message in batch.drain(..) {
                if options.no_local && linked::is_own_message(&message.view(), &client.id) {
                    continue;
                }
                if self.settings.rechecks_publishers && fx.is_publisher_banned(&message.view()) {
                    banned += 1;
                    continue;
                }
                let message = if is_link { linked::with_retained_at(&message.view()) } else { message };
                let qos = delivery_qos(options.qos, message.view().qos, &client.zone);
                if client.is_barred_from_message(&message)
                    || (!is_assigned
                        && self.permissions.denies_delivery(
                            client,
                            &self.subscriptions,
                            message.view().topic,
                            qos,
                            fx.epoch(),
                        ))
                {
                    denied += 1;
                    continue;
                }
                self.sessions.queue_retained(slot, client, message, Options { qos, ..options });
                found = true;
            }
            found |= !client.mailbox.is_empty();
        }
        if looks_left == 0 {
            self.searching.push(slot);
        }
        self.buffers.retained = batch;
        self.reporter().record_drops(Some(slot), denied, DropReason::DeliveryNotAuthorized, fx);
        self.reporter().record_drops(Some(slot), banned, DropReason::PublisherBanned, fx);
        found
    }
}

impl Directory {
    /// Schedules the retained messages for a new subscription. The search starts only when all nodes know the subscription,
    /// because until then a newer message could be retained without reaching the client.
    pub(super) fn schedule_retained_replay(&mut self, slot: u32, filter: &str, options: Options, settings: &Settings) {
        // Send nothing while the retainer is disabled: stored messages cannot be replaced then, and may be outdated.
        if !settings.retains {
            return;
        }
        let replay = RetainedReplay { filter: filter.into(), options, after: None };
        let client = &mut self[slot];
        let subscriptions = client.subscriptions().len();
        client.mailbox.add_replay(replay, subscriptions);
    }

    /// True if the mailbox has room for a batch of retained messages without dropping any queued message.
    fn has_capacity_for_batch(&self, slot: u32) -> bool {
        let client = &self[slot];
        let len = client.mailbox.len();
        let fits = |max: usize| len + REPLAY_BATCH.min(max) <= max;
        len < REPLAY_BATCH && client.zone.max_mqueue_len.is_none_or(fits)
    }
}
