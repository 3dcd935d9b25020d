//! Hands the messages that were read from a journal to their readers: a connection, the relay, or a read task. A *read task* is
//! a task on a queued message that belongs to no connection.

use std::collections::BTreeMap;

use consensus::BlobContents;
use model::DropReason;
use mqtt::Message;
use replica::SessionGroup;
use replica::notice::{FetchPurpose, UNREAD_DROPS_MAX};
use replica::queues::item::Delivery;

use super::feed::{FetchRequester, fill_in_message};
use super::outbox::RaftOutbox;
use crate::{Effects, OwnedProfile, Shard};

impl Shard {
    pub(super) fn run_or_queue_read_task(
        &mut self,
        group: SessionGroup,
        task: FetchPurpose<OwnedProfile>,
        next: Delivery,
        fx: &mut impl Effects,
    ) {
        // A step of a trace gets its time when it is reported, so it does not wait for the reads of other read tasks.
        let is_next = self.sessions.outbox[group].reads.tasks.is_empty() || matches!(task, FetchPurpose::Traced(_));
        if is_next && next.missing_blob().is_none() {
            return self.run_read_task(group, task, next, fx);
        }
        self.sessions.outbox.queue_fetch_task(group, task, next);
        self.sessions.outbox.start_fetches(group, &self.clients);
    }

    pub(super) fn handle_fetch_result(
        &mut self,
        group: SessionGroup,
        number: u64,
        contents: BlobContents,
        fx: &mut impl Effects,
    ) {
        if let Some((reader, blobs)) = self.sessions.outbox[group].reads.finish(number) {
            let read = self.sessions.outbox.fetches.share_messages(&blobs, contents);
            match reader {
                FetchRequester::Connection { slot, serial } => self.fill_delivery_feed(slot, serial, read, fx),
                FetchRequester::ReadTasks => self.run_loaded_read_tasks(group, &BTreeMap::from_iter(read), fx),
                FetchRequester::Relay(number) => {
                    self.sessions.relays.on_relay_read(group, number, &BTreeMap::from_iter(read))
                }
            }
        }
        self.sessions.outbox.start_fetches(group, &self.clients);
    }

    fn fill_delivery_feed(&mut self, slot: u32, serial: u64, read: Vec<(u64, Option<Message>)>, fx: &mut impl Effects) {
        let attachment = self.sessions.outbox.attachment_mut(slot).filter(|own| own.serial == serial);
        let Some(feed) = attachment.and_then(|attachment| attachment.feed.as_mut()) else { return };
        let (mut lost, mut read) = (Vec::new(), read.into_iter());
        feed.is_fetching = false;
        // The read has the order of the feed, which may have lost items meanwhile. An item that is not found is read again.
        feed.unread.retain_mut(|next| {
            let found = next.missing_blob().and_then(|blob| read.find(|(sum, _)| *sum == blob.sum));
            let Some((_, message)) = found else { return true };
            next.message = message;
            if next.message.is_none() {
                lost.push(next.item);
            }
            next.message.is_some()
        });
        lost.iter().for_each(|item| self.sessions.outbox.mark_item_skipped(slot, item));
        self.reporter().record_drops(Some(slot), lost.len(), DropReason::Damaged, fx);
        self.feed_mailbox(slot, fx);
    }

    fn run_loaded_read_tasks(
        &mut self,
        group: SessionGroup,
        read: &BTreeMap<u64, Option<Message>>,
        fx: &mut impl Effects,
    ) {
        let is_due = |(_, next): &mut (_, Delivery)| !fill_in_message(next, read) || next.missing_blob().is_none();
        while let Some((task, next)) = self.sessions.outbox[group].reads.tasks.pop_front_if(is_due) {
            self.run_read_task(group, task, next, fx);
        }
        let reads = &mut self.sessions.outbox[group].reads;
        reads.waiting.extend(reads.tasks.front().map(|_| FetchRequester::ReadTasks));
    }
}

impl RaftOutbox {
    /// Queues a task on a message of a group until that message has been read from disk.
    pub(crate) fn queue_fetch_task(&mut self, group: SessionGroup, task: FetchPurpose<OwnedProfile>, next: Delivery) {
        let source = self.source_of(group);
        let reads = &mut self[source].reads;
        if reads.tasks.is_empty() {
            reads.waiting.push_back(FetchRequester::ReadTasks);
        }
        if reads.tasks.len() < UNREAD_DROPS_MAX || !task.is_for_observers() {
            reads.tasks.push_back((task, next));
        }
    }
}
