//! Messages out of the Raft log. A connection that keeps up gets each with its entry. Any other one gets addresses, and has the
//! messages read from the disk as its mailbox empties.

use consensus::Contents;
use mqtt::session::Entry;

use super::Shard;
use super::deliver::{OUTPUT_HIGH_BYTES, delivery};
use crate::client::State;
use crate::drops::DropReason;
use crate::effects::{Effects, Pressure};
use crate::event::EventKind;
use crate::frame::Publication;
use crate::mailbox::QueuedMessage;
use crate::profile::OwnedProfile;
use crate::replicated::feed::{Feed, Reader, complete, first_missing};
use crate::replicated::item::{Delivery, Item};
use crate::replicated::notice::{Backlog, Errand};
use crate::replicated::queue::{packet_id, position_of};
use crate::replicated::request::{Change, Extension};
use crate::subscription::{Options, Subscription};

/// Bytes in a mailbox from which on further messages are left on the disk.
const MAILBOX_BYTES: usize = 128 << 10;
/// The same with `mqueue_priorities`, which order only the mailbox.
const RANKED_BYTES: usize = 32 << 20;
/// Unread messages behind which a new one keeps its bytes.
const UNREAD_FEW: usize = 256;
/// Bytes of new QoS 0 messages that wait for older ones.
const LATE_BYTES_MAX: usize = 8 << 20;
/// The publication of a message that has passed by the Raft log, in the mailbox of a replicated session.
pub(super) const LIVE: Publication = Publication(u64::MAX);

impl Shard {
    pub(super) fn deliver_logged(
        &mut self,
        slot: u32,
        serial: u64,
        mut next: Delivery,
        fx: &mut impl Effects,
    ) {
        let Some(attachment) = self.outbox.attachment(slot).filter(|a| a.serial == serial) else {
            return self.outbox.unopened.get_mut(&serial).map_or((), |unopened| unopened.items.push(next));
        };
        attachment.received = next.item.position + 1;
        attachment.is_member |= next.item.group != 0;
        let (bytes, unread) =
            (self.clients[slot].mailbox.bytes(), attachment.feed.as_ref().map(|feed| feed.unread.len()));
        if attachment.switch.is_some() && self.skips_logged(slot, &next.item) {
            return;
        }
        let is_behind = bytes > MAILBOX_BYTES
            || unread > Some(UNREAD_FEW)
            || (bytes > 0 && fx.pressure() > Pressure::None);
        if is_behind && next.item.qos() > 0 {
            next.message = None;
        }
        if unread.is_none() && next.message.is_some() && next.item.qos() > 0 {
            return self.accept_logged(slot, next, fx);
        }
        if let Some(feed) = self.outbox.open_feed(slot) {
            if next.item.qos() == 0 && next.item.group == 0 {
                feed.late_until = feed.late_until.max(next.item.position + 1);
            }
            feed.unread.push_back(next);
        }
        self.outbox.touch(slot);
    }

    pub(super) fn note_backlog(&mut self, slot: u32, serial: u64, backlog: Backlog) {
        if let Some(attachment) = self.outbox.attachment(slot).filter(|a| a.serial == serial) {
            attachment.backlog = backlog;
            if backlog.has_qos0 {
                self.outbox.hold_live_until(slot, backlog.end);
            }
            self.outbox.touch(slot);
            self.outbox.hurry();
        } else if let Some(unopened) = self.outbox.unopened.get_mut(&serial) {
            unopened.attached.backlog = backlog;
        }
    }

    /// Messages that are in flight have got positions before `end`. They must not count as unsent, or be sent again.
    pub(super) fn note_moved(&mut self, slot: u32, serial: u64, end: u64) {
        if let Some(attachment) = self.outbox.attachment(slot).filter(|a| a.serial == serial) {
            (attachment.received, attachment.sent) = (attachment.received.max(end), attachment.sent.max(end));
        }
    }

    /// Goes on with the connections that have got something, so that one read serves all their new messages.
    pub(super) fn feed_touched(&mut self, fx: &mut impl Effects) {
        std::mem::take(&mut self.outbox.touched).into_iter().for_each(|slot| self.feed(slot, fx));
    }

    /// Moves the messages of a connection on as far as they are read, and asks for more.
    #[inline(never)]
    pub(super) fn feed(&mut self, slot: u32, fx: &mut impl Effects) {
        let Some(attachment) = self.outbox.attachment(slot) else { return };
        let (mut fed, backlog, serial, mut feed) =
            (attachment.received, attachment.backlog, attachment.serial, attachment.feed.take());
        if let Some(feed) = &mut feed {
            let end = if backlog.len == 0 { u64::MAX } else { fed };
            let next = |feed: &Feed| feed.unread.front().map_or(end, |first| first.item.position);
            loop {
                let next = next(feed);
                while let Some((_, queued)) = feed.late.pop_front_if(|(until, _)| *until <= next) {
                    feed.late_bytes -= late_bytes(&queued);
                    self.accept_waited(slot, queued, fx);
                }
                if !self.feed_next(slot, feed, fx) {
                    break;
                }
            }
            fed = feed.unread.front().map_or(fed, |first| first.item.position);
            if (1..=next(feed)).contains(&feed.late_until) {
                feed.late_until = 0;
                // Retained messages have waited too.
                self.clients[slot].mailbox.set_elsewhere(0, false);
                self.pump_mailbox(slot, fx);
            }
            if !feed.is_fetching
                && feed.unread.front().and_then(Delivery::missing).is_some()
                && self.has_appetite(slot, fx)
            {
                feed.is_fetching = true;
                self.outbox.fetches.waiting.push_back(Reader::Connection { slot, serial });
            }
        }
        let is_over = feed
            .take_if(|feed| feed.unread.is_empty() && feed.late_until == 0 && !feed.is_fetching)
            .is_some();
        if is_over {
            self.outbox.fetches.end_feed();
        }
        let (unread, holds_qos0) =
            feed.as_ref().map_or((0, false), |feed| (feed.unread.len(), feed.late_until > 0));
        let mailbox = &mut self.clients[slot].mailbox;
        mailbox.set_elsewhere(unread + backlog.len as usize, holds_qos0);
        let Some(attachment) = self.outbox.attachment(slot) else { return };
        attachment.feed = feed;
        if !mailbox.has_own_qos0() && std::mem::take(&mut attachment.has_qos0) {
            let passed = Extension::Passed(attachment.handle, fed);
            self.outbox.extension(&passed);
        }
        self.start_fetches();
    }

    /// Returns false if the first message has to wait.
    fn feed_next(&mut self, slot: u32, feed: &mut Feed, fx: &mut impl Effects) -> bool {
        let (State::Connected { conn, session }, Some(first)) =
            (&self.clients[slot].state, feed.unread.front())
        else {
            return false;
        };
        let (item, is_repeated) =
            (first.item, first.item.position < feed.repeats_until || first.item.stored.is_none());
        // A delivery that may have begun is completed [MQTT-3.3.2-5].
        let has_begun = item.position < feed.tried_until || (is_repeated && item.qos() == 2);
        if item.expires_at() <= fx.epoch().0 && !has_begun {
            self.dropped_many(Some(slot), 1, DropReason::Expired, fx);
            if self.wants(EventKind::DroppedOnDisk) {
                let errand = Errand::Dropped(OwnedProfile::of(&self.clients[slot]), DropReason::Expired);
                self.queue_errand(errand, item.into());
            }
            self.skip_logged(slot, &item);
            return feed.unread.pop_front().is_some();
        }
        if is_repeated
            && item.stored.is_some()
            && (!session.has_capacity() || fx.out(*conn).len() > OUTPUT_HIGH_BYTES)
        {
            // The limit holds only for PUBLISH packets [MQTT-3.3.4-10].
            if std::mem::take(&mut feed.has_pubrels) {
                let pubrels;
                (pubrels, feed.unread) = feed.unread.drain(..).partition(|next| next.item.stored.is_none());
                pubrels.into_iter().for_each(|pubrel| self.repeat(slot, pubrel, fx));
            }
            return false;
        }
        let Some(next) = feed.unread.pop_front_if(|first| first.missing().is_none()) else { return false };
        if is_repeated {
            self.repeat(slot, next, fx);
        } else {
            // The Raft log has applied the limits of the queue.
            self.allow_inherited(slot);
            self.accept_logged(slot, next, fx);
        }
        true
    }

    fn repeat(&mut self, slot: u32, Delivery { item, message }: Delivery, fx: &mut impl Effects) {
        let State::Connected { conn, session } = &mut self.clients[slot].state else { return };
        let options = Options::unpack(item.options);
        let entry = Entry::new(
            packet_id(item.position),
            message,
            &delivery(options, &[options.identifier], item.group),
        );
        if options.qos == 0 || !session.repeat(entry, fx.epoch(), fx.out(*conn)) {
            self.skip_logged(slot, &item);
        } else if self.wants(EventKind::Delivered) {
            self.report_repeated(slot, 1, fx);
        }
    }

    /// In the mailbox of a replicated session, the publication of a message is its position.
    fn accept_logged(&mut self, slot: u32, next: Delivery, fx: &mut impl Effects) {
        let (Some(queued), Some(attachment)) = (next.into_queued(), self.outbox.attachment(slot)) else {
            return;
        };
        attachment.has_qos0 |= queued.options().qos == 0;
        let is_subscribed = |s: &Subscription| {
            mqtt::topic::matches(self.subscriptions.index.filter(s.filter), queued.message.view().topic)
        };
        if attachment.has_lost_permission && !self.clients[slot].subscriptions().iter().any(is_subscribed) {
            return self.log_dropped(slot, &queued);
        }
        self.stats.messages_delivered += 1;
        self.send_or_enqueue(slot, queued, fx);
    }

    pub(super) fn accept_waited(&mut self, slot: u32, queued: QueuedMessage, fx: &mut impl Effects) {
        self.allow_inherited(slot);
        self.send_or_enqueue(slot, queued, fx);
    }

    /// A client does not get a message of its replicated session.
    pub(super) fn log_dropped(&mut self, slot: u32, queued: &QueuedMessage) {
        self.skip_logged(
            slot,
            &Item { position: queued.publication.0, options: queued.options, ..Item::default() },
        );
    }

    fn skip_logged(&mut self, slot: u32, item: &Item) {
        match self.outbox.attachment(slot) {
            Some(attachment) if item.qos() == 0 => attachment.has_qos0 = true,
            _ => self.outbox.change(slot, Change::Taken(packet_id(item.position))),
        }
    }

    /// Keeps a message of QoS 0 that has passed by the Raft log.
    pub(super) fn hold_live(&mut self, slot: u32, queued: QueuedMessage, fx: &mut impl Effects) {
        let (queued, client) = (QueuedMessage { publication: LIVE, ..queued }, &mut self.clients[slot]);
        // It must not displace an acknowledged message.
        client.mailbox.allow_inherited();
        let fits = client.mailbox.bytes() < RANKED_BYTES + LATE_BYTES_MAX
            && client.mailbox.has_capacity(queued.message.view().topic, &client.zone);
        match self.outbox.feed(slot).filter(|feed| feed.late_until > 0) {
            None if fits => self.enqueue(slot, queued, fx),
            Some(feed) if feed.late_bytes < LATE_BYTES_MAX => {
                feed.late_bytes += late_bytes(&queued);
                feed.late.push_back((feed.late_until, queued));
                self.feed_touched(fx);
            }
            _ => self.dropped(Some(slot), &queued.message.view(), DropReason::SlowReader, fx),
        }
    }

    /// The client has sent a PUBREC. If that is for a message of an earlier connection, the message must not be repeated.
    pub(super) fn forget_received(&mut self, slot: u32, id: u16) {
        let Some(Feed { unread, repeats_until, .. }) = self.outbox.feed(slot) else { return };
        let position = position_of(id, unread.front().map_or(0, |first| first.item.position));
        if let Ok(at) = unread.binary_search_by_key(&position, |next| next.item.position)
            && position < *repeats_until
            && unread[at].item.qos() == 2
        {
            unread[at] = Item { stored: None, ..unread[at].item }.into();
        }
    }

    /// While memory is short, a connection gets more only when it has acknowledged all.
    fn has_appetite(&self, slot: u32, fx: &impl Effects) -> bool {
        let client = &self.clients[slot];
        match &client.state {
            State::Connected { session, .. } if fx.pressure() > Pressure::None => {
                session.inflight() == 0 && client.mailbox.is_empty()
            }
            _ => client.mailbox.bytes() < self.share_of(slot),
        }
    }

    fn share_of(&self, slot: u32) -> usize {
        let is_ranked =
            self.clients.get(slot).is_some_and(|client| !client.zone.mqueue_priorities.is_empty());
        let fetches = &self.outbox.fetches;
        if is_ranked { (RANKED_BYTES / fetches.feeds.max(1)).max(fetches.share()) } else { fetches.share() }
    }

    pub(super) fn start_fetches(&mut self) {
        while let Some(reader) = self.outbox.fetches.next_reader() {
            let (hint, blobs) = match reader {
                Reader::Errands => (
                    None,
                    first_missing(self.outbox.fetches.errands.iter().map(|(_, next)| next), MAILBOX_BYTES),
                ),
                Reader::Connection { slot, serial } => {
                    let share = self.share_of(slot);
                    let Some(attachment) = self.outbox.attachment(slot).filter(|a| a.serial == serial) else {
                        continue;
                    };
                    (
                        Some(attachment.handle.slot),
                        first_missing(attachment.feed.iter().flat_map(|feed| &feed.unread), share),
                    )
                }
            };
            self.outbox.fetch(reader, hint, blobs);
        }
    }

    pub(super) fn fetched(&mut self, number: u64, contents: Contents, fx: &mut impl Effects) {
        match self.outbox.fetches.end(number, contents) {
            Some((Reader::Connection { slot, serial }, read)) => {
                let (attachment, mut lost) =
                    (self.outbox.attachment(slot).filter(|a| a.serial == serial), Vec::new());
                if let Some(feed) = attachment.and_then(|attachment| attachment.feed.as_mut()) {
                    feed.is_fetching = false;
                    feed.unread.retain_mut(|next| {
                        let stays = complete(next, &read);
                        lost.extend((!stays).then_some(next.item));
                        stays
                    });
                    lost.iter().for_each(|item| self.skip_logged(slot, item));
                    self.dropped_many(Some(slot), lost.len(), DropReason::Damaged, fx);
                    self.feed(slot, fx);
                }
            }
            Some((Reader::Errands, read)) => {
                while let Some((errand, next)) = self
                    .outbox
                    .fetches
                    .errands
                    .pop_front_if(|(_, next)| !complete(next, &read) || next.missing().is_none())
                {
                    self.run_errand(errand, next, fx);
                }
                let fetches = &mut self.outbox.fetches;
                fetches.waiting.extend(fetches.errands.front().map(|_| Reader::Errands));
            }
            None => {}
        }
        self.start_fetches();
    }
}

fn late_bytes(queued: &QueuedMessage) -> usize {
    size_of::<QueuedMessage>() + queued.message.as_bytes().len()
}

impl Delivery {
    pub(super) fn into_queued(self) -> Option<QueuedMessage> {
        let Item { position, options, group, .. } = self.item;
        Some(QueuedMessage { publication: Publication(position), message: self.message?, options, group })
    }
}
