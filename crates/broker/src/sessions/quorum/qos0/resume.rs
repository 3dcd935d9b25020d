//! A resumed connection changes from the Raft log to the direct path. Its CONNACK does not wait for that.
//!
//! 1. All nodes learn its routes. From then on each message has a direct copy, which waits in the feed.
//! 2. A flush brings the earlier messages into the queue.
//! 3. The Raft log stops queuing. The direct copies go on, except those that the queue has had.
//! 4. The last direct copies of queued messages arrive.
//!
//! If step 3 finds no quorum, the direct copies go on anyway, and the queue loses its new QoS 0 messages.

use model::timing::replica::LAG_MS;
use mqtt::Now;
use replica::SessionGroup;
use replica::notice::OF_RUNNING_NODES;
use replica::request::Extension;

use super::state::{FlushWaiter, GroupFlush, LoggedMessages, OverlapStep, PathOverlap};
use crate::sessions::quorum::attachment::Attachment;
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::sessions::quorum::wait::{AfterCommit, CommitWait};
use crate::{Directory, Effects, Shard};

/// The number of messages at the end of a resumed queue whose direct copies may still be in flight.
const RECENT_MAX: u64 = 4_096;

impl Shard {
    /// Takes the next step after a sync with the other nodes.
    pub(in crate::sessions) fn advance_overlap(&mut self, slot: u32, serial: u64, now: Now, fx: &mut impl Effects) {
        let Some(Attachment { group, feed: Some(feed), .. }) =
            self.sessions.outbox.attachment_with_serial(slot, serial)
        else {
            return;
        };
        let (group, Some(overlap)) = (*group, &mut feed.overlap) else { return };
        if overlap.step == OverlapStep::Logged {
            let waiters = vec![FlushWaiter::Connection { slot, serial }];
            self.sessions.outbox.await_flush(group, waiters, now, &mut self.clients);
        } else {
            overlap.step = OverlapStep::Arrived(feed.late.back().map_or(0, |(until, _)| *until));
            self.feed_mailbox(slot, fx);
        }
    }
}

impl RaftOutbox {
    /// `end` is the end of the queue.
    pub(in crate::sessions) fn begin_overlap(&mut self, slot: u32, end: u64, clients: &mut Directory) {
        if let Some(feed) = self.ensure_delivery_feed(slot) {
            let (step, first, logged) =
                (OverlapStep::Logged, end.saturating_sub(RECENT_MAX), LoggedMessages::default());
            feed.overlap = Some(PathOverlap { step, first, skips_from: None, logged });
            clients[slot].mailbox.set_has_two_paths(true);
        }
    }

    /// Waits until a group has applied the requests that any running shard has made so far.
    pub(in crate::sessions) fn await_flush(
        &mut self,
        group: SessionGroup,
        mut waiters: Vec<FlushWaiter>,
        now: Now,
        clients: &mut Directory,
    ) {
        if let Some(flush) = self.paths.flushes.get_mut(&group) {
            return flush.next.append(&mut waiters);
        }
        let (shard, round) = (self.shard, clients.next_serial() | OF_RUNNING_NODES);
        self.paths.flushes.insert(group, GroupFlush { round, give_up_at: now.plus(LAG_MS), waiters, next: Vec::new() });
        self.push_extension(group, &Extension::Flush { shard, round });
    }

    pub(in crate::sessions) fn request_direct_path(&mut self, slot: u32, serial: u64, now: Now) {
        let Some(Attachment { group, handle, feed: Some(feed), .. }) = self.attachment_with_serial(slot, serial) else {
            return;
        };
        feed.overlap.iter_mut().for_each(|overlap| overlap.step = overlap.step.max(OverlapStep::Ending));
        let (group, handle, skips_from) = (*group, *handle, feed.overlap.as_ref().and_then(|it| it.skips_from));
        skips_from.inspect(|first| self.push_extension(group, &Extension::DropQos0(handle, *first)));
        self.push_extension(group, &Extension::DirectQos0(handle));
        let until = match skips_from {
            Some(_) => Now(u64::MAX),
            None if self[group].quorum_timeout.reaches_quorum() || self[group].is_ready() => now.plus(LAG_MS),
            None => now,
        };
        let (batch, then) = (self.next_batch(), AfterCommit::DirectQos0);
        self.push_wait(group, CommitWait { batch, slot, serial, since: now, until, is_patient: false, then });
    }

    pub(in crate::sessions) fn on_direct_path_committed(&mut self, slot: u32, serial: u64) {
        if let Some(Attachment { feed: Some(feed), .. }) = self.attachment_with_serial(slot, serial) {
            feed.overlap.iter_mut().for_each(|overlap| overlap.skips_from = None);
        }
        // A snapshot may have replaced the notice.
        self.open_direct_path(slot, serial, 0);
    }

    /// Lets the direct messages go on behind the queue position `end`.
    pub(in crate::sessions) fn open_direct_path(&mut self, slot: u32, serial: u64, end: u64) {
        let Some(Attachment { feed: Some(feed), .. }) = self.attachment_with_serial(slot, serial) else { return };
        let Some(overlap) = feed.overlap.as_mut().filter(|overlap| overlap.step == OverlapStep::Ending) else { return };
        let end = feed.late_until.max(end);
        (overlap.step, feed.late_until) = (OverlapStep::Direct, end);
        feed.late.iter_mut().for_each(|(until, _)| *until = end);
        self.schedule_mailbox_refill(slot);
    }

    fn attachment_with_serial(&mut self, slot: u32, serial: u64) -> Option<&mut Attachment> {
        self.attachment_mut(slot).filter(|own| own.serial == serial)
    }

    /// Opens the direct path although the Raft log has not confirmed that it has stopped. Returns false if the connection
    /// has no feed.
    pub(in crate::sessions) fn force_direct_path(&mut self, slot: u32, serial: u64) -> bool {
        let Some(Attachment { received, backlog, feed: Some(feed), .. }) = self.attachment_with_serial(slot, serial)
        else {
            return false;
        };
        feed.overlap.iter_mut().for_each(|overlap| overlap.skips_from = Some(backlog.end.max(*received)));
        self.open_direct_path(slot, serial, 0);
        true
    }
}
