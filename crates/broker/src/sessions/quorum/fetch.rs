//! Delivers messages from the Raft log. A connection that keeps up gets each message when its log entry is applied. A slower
//! connection gets only disk addresses, and the messages are read from disk as its mailbox empties.

use model::access::SessionRights;
use model::routing::frame::PublicationId;
use model::routing::groups::PassStep;
use model::timing::shard::CLOCK_SKEW_MS;
use model::{DropReason, Options};
use mqtt::session::InflightEntry;
use replica::SessionGroup;
use replica::notice::{BacklogSummary, FetchPurpose};
use replica::queues::item::{Delivery, QueueItem};
use replica::queues::queue::{HORIZON, packet_id, position_of};
use replica::request::{Extension, SessionUpdate};
use streams::log::Failure;

use crate::clients::client::State;
use crate::clients::mailbox::QueuedMessage;
use crate::routing::assignments::Via;
use crate::sessions::quorum::feed::{DeliveryFeed, FetchRequester, first_missing_blobs};
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::sessions::quorum::qos0::state::OverlapStep;
use crate::shard::deliver::{OUTPUT_HIGH_BYTES, to_delivery_options};
use crate::{Directory, Effects, EventKind, OwnedProfile, Pressure, Shard};

/// Mailbox size in bytes above which further messages stay on disk.
const MAILBOX_BYTES: usize = 128 << 10;
/// Replaces `MAILBOX_BYTES` in zones with `mqueue_priorities`, because priorities reorder only the messages in the mailbox.
const RANKED_BYTES: usize = 32 << 20;
/// A new message is kept in memory only if at most this many earlier messages must still be read from disk.
const UNREAD_FEW: usize = 256;
/// Maximum number of bytes of new QoS 0 messages that wait behind older messages.
const LATE_BYTES_MAX: usize = 8 << 20;
/// Placeholder publication id for a message that has bypassed the Raft log, in the mailbox of a replicated session.
pub(in crate::sessions) const LIVE: PublicationId = PublicationId(u64::MAX);

impl Shard {
    pub(super) fn deliver_from_raft_log(&mut self, slot: u32, serial: u64, mut next: Delivery, fx: &mut impl Effects) {
        let Some(attachment) = self.sessions.outbox.attachment_mut(slot).filter(|a| a.serial == serial) else {
            return self.sessions.outbox.unopened.get_mut(&serial).map_or((), |unopened| unopened.items.push(next));
        };
        attachment.received = next.item.position + 1;
        attachment.is_member |= next.item.group != 0;
        let (bytes, unread) =
            (self.clients[slot].mailbox.bytes(), attachment.feed.as_ref().map(|feed| feed.unread.len()));
        if attachment.switch.is_some() && self.sessions.outbox.skips_item_during_switch(slot, &next.item) {
            return;
        }
        let is_behind =
            bytes > MAILBOX_BYTES || unread > Some(UNREAD_FEW) || (bytes > 0 && fx.pressure() > Pressure::None);
        if is_behind && next.item.qos() > 0 {
            next.message = None;
        }
        if unread.is_none() && next.message.is_some() && next.item.qos() > 0 {
            return self.enqueue_from_raft_log(slot, next, fx);
        }
        if let Some(feed) = self.sessions.outbox.ensure_delivery_feed(slot) {
            if next.item.qos() == 0 && next.item.group == 0 {
                if feed.overlap.as_ref().and_then(|it| it.skips_from).is_some_and(|first| first <= next.item.position) {
                    self.sessions.outbox.mark_item_skipped(slot, &next.item);
                    return self.sessions.outbox.schedule_mailbox_refill(slot);
                }
                feed.late_until = feed.late_until.max(next.item.position + 1);
            }
            feed.unread.push_back(next);
        }
        self.sessions.outbox.schedule_mailbox_refill(slot);
    }

    /// Refills the mailboxes of the connections that have got new messages, with one disk read for each connection.
    pub(super) fn feed_touched_mailboxes(&mut self, fx: &mut impl Effects) {
        std::mem::take(&mut self.sessions.outbox.touched).into_iter().for_each(|slot| self.feed_mailbox(slot, fx));
    }

    /// Moves the loaded messages of a connection to its mailbox, and requests the next messages from disk.
    #[inline(never)]
    pub(in crate::sessions) fn feed_mailbox(&mut self, slot: u32, fx: &mut impl Effects) {
        let Some(attachment) = self.sessions.outbox.attachment_mut(slot) else { return };
        let group = attachment.group;
        let (mut fed, backlog, serial, mut feed) =
            (attachment.received, attachment.backlog, attachment.serial, attachment.feed.take());
        if let Some(feed) = &mut feed {
            let end = if backlog.len == 0 { u64::MAX } else { fed };
            let next = |feed: &DeliveryFeed| feed.unread.front().map_or(end, |first| first.item.position);
            loop {
                let next = next(feed);
                self.release_late_messages(slot, feed, next, fx);
                if !self.deliver_next_from_feed(slot, feed, fx) {
                    break;
                }
            }
            fed = feed.unread.front().map_or(fed, |first| first.item.position);
            if (1..=next(feed)).contains(&feed.late_until) {
                feed.late_until = 0;
                // Retained messages were held back too, so resume sending from the mailbox.
                self.clients[slot].mailbox.set_raft_log_backlog(0, false);
                self.send_from_mailbox(slot, fx);
            }
            if !feed.is_fetching
                && feed.unread.front().and_then(Delivery::missing_blob).is_some()
                && self.sessions.outbox.may_fetch_more(slot, &self.clients, fx)
            {
                feed.is_fetching = true;
                let source = self.sessions.outbox.source_of(group);
                self.sessions.outbox[source].reads.waiting.push_back(FetchRequester::Connection { slot, serial });
            }
        }
        let is_over =
            feed.take_if(|feed| feed.unread.is_empty() && !feed.delays_direct() && !feed.is_fetching).is_some();
        if is_over {
            self.sessions.outbox.fetches.end_feed();
        }
        let (unread, holds_qos0) = feed.as_ref().map_or((0, false), |feed| (feed.unread.len(), feed.late_until > 0));
        if backlog.len > 0 && backlog.end > HORIZON && unread == 0 {
            self.sessions.outbox.watch_for_used_up_ids(slot, serial, fed, &self.clients);
        }
        let mailbox = &mut self.clients[slot].mailbox;
        mailbox.set_raft_log_backlog(unread + backlog.len as usize, holds_qos0);
        let Some(attachment) = self.sessions.outbox.attachment_mut(slot) else { return };
        attachment.feed = feed;
        if !mailbox.has_qos0_in_memory() && std::mem::take(&mut attachment.has_qos0) {
            let passed = Extension::Passed(attachment.handle, fed);
            self.sessions.outbox.push_extension(group, &passed);
        }
        self.sessions.outbox.start_fetches(group, &self.clients);
    }

    /// Delivers the direct messages that have waited for the queue position `next`.
    fn release_late_messages(&mut self, slot: u32, feed: &mut DeliveryFeed, next: u64, fx: &mut impl Effects) {
        if feed.held_by.is_some() || feed.overlap.as_ref().is_some_and(|overlap| overlap.step < OverlapStep::Direct) {
            return;
        }
        // A queue with large gaps, as after a merge, gives its items later positions. Their direct copies have to stay behind them.
        if let Some(overlap) = &mut feed.overlap
            && next < feed.late_until
            && feed.late.front().is_some_and(|(until, _)| (1..next).contains(until))
        {
            let end = feed.late_until;
            feed.late.iter_mut().for_each(|(until, _)| *until = end);
            if let OverlapStep::Arrived(until) = &mut overlap.step {
                *until = end;
            }
        }
        while let Some((_, queued)) = feed.late.pop_front_if(|(until, _)| *until <= next) {
            feed.late_bytes -= queued_message_bytes(&queued);
            if feed.overlap.as_mut().is_none_or(|overlap| overlap.logged.admits_direct(&queued.message)) {
                self.enqueue_held_message(slot, queued, fx);
            }
        }
        if feed.overlap.take_if(|overlap| matches!(overlap.step, OverlapStep::Arrived(end) if end <= next)).is_some() {
            self.clients[slot].mailbox.set_has_two_paths(false);
        }
    }

    /// Delivers or drops the connection's next message from the Raft log. Returns false if that message has to wait.
    fn deliver_next_from_feed(&mut self, slot: u32, feed: &mut DeliveryFeed, fx: &mut impl Effects) -> bool {
        let (State::Connected { conn, session }, Some(first)) = (&self.clients[slot].state, feed.unread.front()) else {
            return false;
        };
        let (item, is_repeated) = (first.item, first.item.position < feed.repeats_until || first.item.stored.is_none());
        // A delivery that may have begun is completed [MQTT-3.3.2-5].
        let has_begun = item.position < feed.tried_until || (is_repeated && item.qos() == 2);
        if item.expires_at() <= fx.epoch().0 && !has_begun {
            self.reporter().record_drops(Some(slot), 1, DropReason::Expired, fx);
            if self.subscriptions.wants_event(EventKind::DroppedOnDisk) {
                let task = FetchPurpose::Dropped(OwnedProfile::from_client(&self.clients[slot]), DropReason::Expired);
                let group = self.sessions.outbox.group_of(&self.clients[slot].id);
                self.sessions.outbox.queue_fetch_task(group, task, item.into());
            }
            self.sessions.outbox.trace_expired_item(slot, item, &self.clients, &self.subscriptions);
            if item.group != 0 && self.subscriptions.streams.catalog.has_queues() {
                self.sessions.outbox.reject_job(slot, packet_id(item.position), Failure::Expired);
            }
            self.sessions.outbox.skip_item(slot, &item, &mut self.clients);
            return feed.unread.pop_front().is_some();
        }
        if is_repeated
            && item.stored.is_some()
            && (!session.has_inflight_capacity() || fx.out(*conn).len() > OUTPUT_HIGH_BYTES)
        {
            // The Receive Maximum applies only to PUBLISH packets, so PUBRELs are sent at once [MQTT-3.3.4-10].
            if std::mem::take(&mut feed.has_pubrels) {
                let pubrels;
                (pubrels, feed.unread) = feed.unread.drain(..).partition(|next| next.item.stored.is_none());
                pubrels.into_iter().for_each(|pubrel| self.resend_inflight(slot, pubrel, fx));
            }
            return false;
        }
        let Some(next) = feed.unread.pop_front_if(|first| first.missing_blob().is_none()) else {
            return false;
        };
        if let (Some(overlap), Some(message)) = (&mut feed.overlap, &next.message)
            && item.group == 0
            && item.position >= overlap.first
        {
            overlap.logged.record(message, item.qos());
        }
        if is_repeated {
            self.resend_inflight(slot, next, fx);
        } else {
            // The Raft log has already applied the queue limits, so the mailbox may exceed its own limit.
            self.clients.raise_mailbox_limit(slot);
            self.enqueue_from_raft_log(slot, next, fx);
        }
        true
    }

    fn resend_inflight(&mut self, slot: u32, next: Delivery, fx: &mut impl Effects) {
        let is_stale = next.message.as_ref().is_some_and(|it| !self.subscriptions.streams.seeks.admits(slot, it));
        let Delivery { item, mut message } = next.with_gap_told();
        // With QoS 2 the client gets the PUBREL that frees the packet identifier.
        if message.take_if(|_| is_stale).is_some() && item.qos() < 2 {
            return self.sessions.outbox.skip_item(slot, &item, &mut self.clients);
        }
        let options = Options::unpack(item.options);
        let rights = self.sessions.outbox.attachment_mut(slot).map_or(SessionRights::Kept, |own| own.rights);
        if let Some(reason) = message.as_ref().and_then(|it| {
            self.acl().reason_not_to_resend(slot, it, options.qos, Via::from_tag(item.group), rights, fx)
        }) && let Some(denied) = message.take()
        {
            if options.qos < 2 {
                let step = PassStep::after(PassStep::from_affinity(item.affinity));
                self.withhold(slot, &QueuedMessage::new(denied, options, item.group), reason, step, fx);
                return self.sessions.outbox.skip_item(slot, &item, &mut self.clients);
            }
            // The client may have got the message, so it gets the PUBREL that frees the packet identifier.
            self.reporter().record_drop(Some(slot), &denied.view(), reason, fx);
        }
        let State::Connected { conn, session } = &mut self.clients[slot].state else { return };
        let entry = InflightEntry::new(
            packet_id(item.position),
            message,
            &to_delivery_options(options, &[options.identifier], item.group),
        );
        if options.qos == 0 || !session.retransmit(entry, fx.epoch(), fx.out(*conn)) {
            self.sessions.outbox.skip_item(slot, &item, &mut self.clients);
        } else if self.subscriptions.wants_event(EventKind::Delivered) {
            self.clients.report_resent(slot, 1, fx);
        }
    }

    /// Sends or queues a message from the Raft log. In a replicated session, its queue position serves as its publication
    /// id.
    fn enqueue_from_raft_log(&mut self, slot: u32, next: Delivery, fx: &mut impl Effects) {
        let item = next.item;
        if next.message.as_ref().is_some_and(|it| !self.subscriptions.streams.seeks.admits(slot, it)) {
            return self.sessions.outbox.skip_item(slot, &item, &mut self.clients);
        }
        let (Some(queued), Some(attachment)) =
            (QueuedMessage::from_delivery(next.with_gap_told()), self.sessions.outbox.attachment_mut(slot))
        else {
            return;
        };
        attachment.has_qos0 |= queued.options().qos == 0;
        let rights = attachment.rights;
        let is_checked = queued.publication.0 < attachment.checked_until
            || self.clients[slot].is_barred_from_message(&queued.message);
        if is_checked && self.drops_at_resume_check(slot, &queued, rights, fx) {
            return self.sessions.outbox.skip_item(slot, &item, &mut self.clients);
        }
        if !self.clients[slot].verdicts.reads_all
            && self.acl().denies_delivery(
                slot,
                queued.message.view().topic,
                queued.options().qos,
                Via::from_tag(queued.group),
                fx,
            )
        {
            self.pass_on_denied(Some(slot), &queued, PassStep::after(PassStep::from_affinity(item.affinity)), fx);
            return self.sessions.outbox.skip_item(slot, &item, &mut self.clients);
        }
        self.stats.messages_delivered += 1;
        self.send_or_enqueue(slot, queued, fx);
    }

    /// Counts a message from the Raft log as dropped and returns true, if it has to be withheld.
    #[cold]
    #[inline(never)]
    fn drops_at_resume_check(
        &mut self,
        slot: u32,
        queued: &QueuedMessage,
        rights: SessionRights,
        fx: &mut impl Effects,
    ) -> bool {
        let message = queued.message.view();
        let is_new = message.created.0 > self.clients[slot].info.connected_at + CLOCK_SKEW_MS;
        if rights == SessionRights::Kept && is_new && !self.clients[slot].is_barred_from(message.topic) {
            return false;
        }
        let reason = self.acl().withholding_reason(slot, &queued.message, queued.options().qos, rights, fx);
        reason.inspect(|reason| self.reporter().record_drop(Some(slot), &message, *reason, fx)).is_some()
    }

    pub(super) fn enqueue_held_message(&mut self, slot: u32, queued: QueuedMessage, fx: &mut impl Effects) {
        self.clients.raise_mailbox_limit(slot);
        self.send_or_enqueue(slot, queued, fx);
    }

    /// Queues a QoS 0 message that has bypassed the Raft log, behind older messages from the log.
    pub(in crate::sessions) fn enqueue_live_qos0(&mut self, slot: u32, queued: QueuedMessage, fx: &mut impl Effects) {
        let (queued, client) = (QueuedMessage { publication: LIVE, ..queued }, &mut self.clients[slot]);
        // Raise the mailbox limit, because a QoS 0 message must not displace a QoS 1 or 2 message.
        client.mailbox.raise_limit_by_one();
        let fits = client.mailbox.bytes() < RANKED_BYTES + LATE_BYTES_MAX
            && client.mailbox.has_capacity(queued.message.view().topic, &client.zone);
        match self.sessions.outbox.delivery_feed_mut(slot).filter(|feed| feed.delays_direct()) {
            None if fits => self.enqueue(slot, queued, fx),
            Some(feed) if feed.late_bytes < LATE_BYTES_MAX => {
                feed.late_bytes += queued_message_bytes(&queued);
                feed.late.push_back((feed.late_until, queued));
                if feed.late_until == 0 {
                    self.sessions.outbox.schedule_mailbox_refill(slot);
                }
                self.feed_touched_mailboxes(fx);
            }
            _ => self.reporter().record_drop(Some(slot), &queued.message.view(), DropReason::SlowReader, fx),
        }
    }

    /// Sends a message from the Raft log at once if nothing is queued before it, and queues it otherwise.
    fn send_or_enqueue(&mut self, slot: u32, queued: QueuedMessage, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        let State::Connected { conn, session } = &client.state else { return };
        if client.mailbox.is_empty() && session.has_inflight_capacity() && fx.out(*conn).len() <= OUTPUT_HIGH_BYTES {
            return self.send_message(slot, &queued, fx);
        }
        self.enqueue(slot, queued, fx);
        self.send_from_mailbox(slot, fx);
    }
}

impl RaftOutbox {
    pub(super) fn update_backlog(&mut self, slot: u32, serial: u64, backlog: BacklogSummary) {
        if let Some(attachment) = self.attachment_mut(slot).filter(|a| a.serial == serial) {
            attachment.backlog = backlog;
            let group = attachment.group;
            if backlog.has_qos0 {
                self.delay_direct_messages_until(slot, backlog.end);
            }
            self.schedule_mailbox_refill(slot);
            self.mark_urgent(group.into());
        } else if let Some(unopened) = self.unopened.get_mut(&serial) {
            unopened.attached.backlog = backlog;
        }
    }

    /// Records that inflight messages have got new queue positions before `end`. They must not count as unsent, or be sent
    /// again.
    pub(super) fn record_inflight_moved(&mut self, slot: u32, serial: u64, end: u64) {
        if let Some(attachment) = self.attachment_mut(slot).filter(|a| a.serial == serial) {
            (attachment.received, attachment.sent) = (attachment.received.max(end), attachment.sent.max(end));
        }
    }

    /// Handles a PUBREC. If it is for a message that an earlier connection has sent, that message must not be sent again.
    pub(super) fn cancel_resend_on_pubrec(&mut self, slot: u32, id: u16) {
        let Some(DeliveryFeed { unread, repeats_until, .. }) = self.delivery_feed_mut(slot) else {
            return;
        };
        let position = position_of(id, unread.front().map_or(0, |first| first.item.position));
        if let Ok(at) = unread.binary_search_by_key(&position, |next| next.item.position)
            && position < *repeats_until
            && unread[at].item.qos() == 2
        {
            unread[at] = QueueItem { stored: None, ..unread[at].item }.into();
        }
    }

    /// True if more messages may be read from disk for a client. While memory is short, it must first acknowledge all
    /// messages.
    fn may_fetch_more(&self, slot: u32, clients: &Directory, fx: &impl Effects) -> bool {
        let client = &clients[slot];
        match &client.state {
            State::Connected { session, .. } if fx.pressure() > Pressure::None => {
                session.inflight_count() == 0 && client.mailbox.is_empty()
            }
            _ => client.mailbox.bytes() < self.fetch_budget_bytes(slot, clients),
        }
    }

    fn fetch_budget_bytes(&self, slot: u32, clients: &Directory) -> usize {
        let is_ranked = clients.get(slot).is_some_and(|client| !client.zone.mqueue_priorities.is_empty());
        let fetches = &self.fetches;
        if is_ranked {
            (RANKED_BYTES / fetches.feeds.max(1)).max(fetches.read_ahead_per_connection())
        } else {
            fetches.read_ahead_per_connection()
        }
    }

    /// Starts the reads from a group that its limit allows.
    pub(super) fn start_fetches(&mut self, group: SessionGroup, clients: &Directory) {
        let group = self.source_of(group);
        while let Some(reader) = self[group].reads.next_waiting_requester(group) {
            let (hint, blobs) = match reader {
                FetchRequester::ReadTasks => {
                    let tasks = self[group].reads.tasks.iter();
                    (None, first_missing_blobs(tasks.map(|(_, next)| next), MAILBOX_BYTES))
                }
                FetchRequester::Connection { slot, serial } => {
                    let share = self.fetch_budget_bytes(slot, clients);
                    let Some(own) = self.attachment_mut(slot).filter(|own| own.serial == serial) else {
                        continue;
                    };
                    let hint = (!own.is_slot_outdated).then_some(own.handle.slot);
                    (hint, first_missing_blobs(own.feed.iter().flat_map(|feed| &feed.unread), share))
                }
                FetchRequester::Relay(_) => continue,
            };
            self.request_journal_read(group, reader, hint, blobs);
        }
    }

    /// Tells the Raft log that a queued message of a replicated session was dropped.
    pub(crate) fn report_drop_to_raft_log(&mut self, slot: u32, queued: &QueuedMessage) {
        self.mark_item_skipped(
            slot,
            &QueueItem { position: queued.publication.0, options: queued.options, ..QueueItem::default() },
        );
    }

    /// Tells the Raft log that the client will not get an item. If that follows a gap, the next message tells of it.
    fn skip_item(&mut self, slot: u32, item: &QueueItem, clients: &mut Directory) {
        if item.is_after_gap() {
            clients[slot].mailbox.set_gap(true);
        }
        self.mark_item_skipped(slot, item);
    }

    pub(super) fn mark_item_skipped(&mut self, slot: u32, item: &QueueItem) {
        match self.attachment_mut(slot) {
            Some(attachment) if item.qos() == 0 => attachment.has_qos0 = true,
            _ => self.push_session_change(slot, SessionUpdate::Taken(packet_id(item.position))),
        }
    }
}

pub(super) fn queued_message_bytes(queued: &QueuedMessage) -> usize {
    size_of::<QueuedMessage>() + queued.message.as_bytes().len()
}

impl QueuedMessage {
    pub(crate) fn from_delivery(Delivery { item, message }: Delivery) -> Option<QueuedMessage> {
        let QueueItem { position, options, group, .. } = item;
        Some(QueuedMessage { publication: PublicationId(position), message: message?, options, group })
    }
}
