//! Delivers shared group messages from the Raft log to members that have no replicated session (ADR 0035).

use consensus::BlobContents;

use crate::clients::mailbox::QueuedMessage;
use crate::drops::DropReason;
use crate::effects::{Effects, Pressure};
use crate::observers::event::Event;
use crate::replica::item::Delivery;
use crate::replica::notice::{FetchPurpose, UNREAD_DROPS_MAX};
use crate::replica::request::{Extension, Request, SessionUpdate};
use crate::routing::frame::HOPS_MAX;
use crate::routing::routes::split_shared_filter;
use crate::routing::subscription::Target;
use crate::sessions::quorum::feed::{FetchRequester, fill_in_message};
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::shard::Shard;
use crate::shard::deliver::delivery_qos;

impl Shard {
    pub(super) fn run_or_queue_errand(&mut self, errand: FetchPurpose, next: Delivery, fx: &mut impl Effects) {
        if self.sessions.outbox.fetches.errands.is_empty() && next.missing_blob().is_none() {
            return self.run_errand(errand, next, fx);
        }
        self.sessions.outbox.queue_fetch_task(errand, next);
        self.start_fetches();
    }

    fn run_errand(&mut self, errand: FetchPurpose, next: Delivery, fx: &mut impl Effects) {
        let Some(queued) = next.into_queued() else {
            let count = usize::from(!matches!(errand, FetchPurpose::Dropped(..)));
            return self.record_group_drops("", count, DropReason::Damaged, fx);
        };
        match errand {
            FetchPurpose::Orphan { key, hops } => self.redispatch_to_group(&key, &queued.message, hops, fx),
            FetchPurpose::Yielded(key) => match self.least_loaded_member(&key) {
                Some((member, _)) => {
                    let (view, mut options) = (queued.message.view(), member.options());
                    options.qos = delivery_qos(options.qos, view.qos, &self.clients[member.session()].zone);
                    options.retain_as_published &= view.retain;
                    self.stats.messages_delivered += 1;
                    self.enqueue_held_message(
                        member.session(),
                        QueuedMessage::new(queued.message, options, queued.group),
                        fx,
                    );
                }
                None => self.redispatch_to_group(&key, &queued.message, HOPS_MAX, fx),
            },
            FetchPurpose::Dropped(client, reason) => {
                fx.report_event(Event::DroppedOnDisk { client: client.view(), message: &queued.message.view(), reason })
            }
            FetchPurpose::Stray => _ = self.return_message_to_group(&queued, fx),
            FetchPurpose::Left(id) => {
                if let Some(key) = self.group_key(&queued, fx) {
                    self.sessions.outbox.push_request(&Request::Absent(&id, SessionUpdate::Unsubscribe(&key)));
                }
            }
        }
    }

    /// Requests messages from a shared group's queue in the Raft log, if a member without a replicated session has an empty
    /// mailbox.
    pub(super) fn request_group_messages(&mut self, key: &str, fx: &impl Effects) {
        let (last, next) = (self.sessions.outbox.last_yield, self.sessions.outbox.next_batch());
        let has_work =
            self.sessions.outbox.fetches.errands.iter().any(|(errand, _)| !matches!(errand, FetchPurpose::Dropped(..)));
        let is_idle = !has_work && (last == next || self.sessions.outbox.is_confirmed(last));
        if is_idle && fx.pressure() == Pressure::None && matches!(self.least_loaded_member(key), Some((.., 0))) {
            self.sessions.outbox.push_extension(&Extension::Yield(key, self.subscriptions.destination.number()));
            self.sessions.outbox.last_yield = next;
        }
    }

    /// Returns the connected local member of a shared group that has the fewest queued messages, and their number.
    fn least_loaded_member(&self, key: &str) -> Option<(Target, usize)> {
        let group = split_shared_filter(key).and_then(|(name, filter)| self.subscriptions.groups.find(name, filter))?;
        let members = self.subscriptions.groups.group(group)?.connected().iter();
        members
            .map(|member| (*member, self.clients[member.session()].mailbox.len()))
            .min_by_key(|(_, waiting)| *waiting)
    }

    pub(super) fn abandon_memberless_queue(&mut self, key: &str, fx: &impl Effects) {
        if self.subscriptions.group_targets_by_key(key, fx.interest()).is_some_and(|group| group.candidates.is_empty())
        {
            self.sessions.outbox.push_extension(&Extension::Abandon(key));
        }
    }

    pub(super) fn handle_fetch_result(&mut self, number: u64, contents: BlobContents, fx: &mut impl Effects) {
        match self.sessions.outbox.fetches.finish_read(number, contents) {
            Some((FetchRequester::Connection { slot, serial }, read)) => {
                let (attachment, mut lost) =
                    (self.sessions.outbox.attachment_mut(slot).filter(|a| a.serial == serial), Vec::new());
                if let Some(feed) = attachment.and_then(|attachment| attachment.feed.as_mut()) {
                    feed.is_fetching = false;
                    feed.unread.retain_mut(|next| {
                        let stays = fill_in_message(next, &read);
                        lost.extend((!stays).then_some(next.item));
                        stays
                    });
                    lost.iter().for_each(|item| self.sessions.outbox.mark_item_skipped(slot, item));
                    self.record_drops(Some(slot), lost.len(), DropReason::Damaged, fx);
                    self.feed_mailbox(slot, fx);
                }
            }
            Some((FetchRequester::Errands, read)) => {
                while let Some((errand, next)) = self
                    .sessions
                    .outbox
                    .fetches
                    .errands
                    .pop_front_if(|(_, next)| !fill_in_message(next, &read) || next.missing_blob().is_none())
                {
                    self.run_errand(errand, next, fx);
                }
                let fetches = &mut self.sessions.outbox.fetches;
                fetches.waiting.extend(fetches.errands.front().map(|_| FetchRequester::Errands));
            }
            None => {}
        }
        self.start_fetches();
    }
}

impl RaftOutbox {
    /// Queues a task on a message of the Raft log until that message has been read from disk.
    pub(crate) fn queue_fetch_task(&mut self, errand: FetchPurpose, next: Delivery) {
        let fetches = &mut self.fetches;
        if fetches.errands.is_empty() {
            fetches.waiting.push_back(FetchRequester::Errands);
        }
        if fetches.errands.len() < UNREAD_DROPS_MAX || !matches!(errand, FetchPurpose::Dropped(..)) {
            fetches.errands.push_back((errand, next));
        }
    }
}
