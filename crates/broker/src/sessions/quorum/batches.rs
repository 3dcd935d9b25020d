//! Collects the requests of a shard, other than messages, in one batch for each session group, and hands the batches to the
//! driver.

use std::collections::VecDeque;
use std::sync::Arc;

use consensus::{Blob, codec};
use mqtt::{Message, MessageRef, Now};
use replica::records::{self};
use replica::request::{
    CheckedMessageBytes, ConnAddress, DeclaredRequest, Extension, Request, SessionProbe, SessionUpdate,
};
use replica::run::encode_taken_series;
use replica::{Buffer, LogPosition, RequestBatch, SessionGroup, SessionGroups};
use streams::log::Failure;

use super::attachment::Attachment;
use super::feed::FetchRequester;
use super::group_outbox::GroupOutbox;
use super::outbox::{RaftOutbox, SlowedUntil};
use super::wait::{AfterCommit, CommitWait};
use crate::routing::targets::Targets;

/// Requests.
impl RaftOutbox {
    /// The outbox of a group, for a request that is about to enter its batch. `None` if the group takes no more requests.
    #[inline]
    pub(super) fn open_batch(&mut self, group: SessionGroup) -> Option<&mut GroupOutbox> {
        if !self.groups().contains(group) {
            return None;
        }
        let (next, outbox) = (self.next_batch(), &mut self[group]);
        outbox.opened_in.get_or_insert(next);
        Some(outbox)
    }

    /// Like `open_batch`, for a request that has to follow the staged message.
    #[inline]
    fn open_batch_after_staged(&mut self, group: SessionGroup) -> Option<&mut GroupOutbox> {
        self.flush_staged();
        self.open_batch(group)
    }

    pub(crate) fn push_request(&mut self, group: SessionGroup, request: &Request<'_>) {
        let Some(outbox) = self.open_batch_after_staged(group) else { return };
        // Acknowledgements are not urgent: if one is lost, its message is only delivered again.
        outbox.is_urgent |= !matches!(request, Request::Session(_, SessionUpdate::Taken(_)));
        codec::put(&mut outbox.batch.requests, request);
    }

    /// Sends `group` a request that names its session only by a token. If that group has been divided, all subgroups get the
    /// request, and those without the session ignore it.
    pub(super) fn push_to_heirs(&mut self, group: SessionGroup, request: &Request<'_>) {
        self.resolve(group.into()).iter().for_each(|heir| self.push_request(heir, request));
    }

    pub(crate) fn push_extension(&mut self, group: SessionGroup, extension: &Extension<'_>) {
        let Some(outbox) = self.open_batch_after_staged(group) else { return };
        outbox.is_urgent = true;
        extension.encode_into(&mut outbox.batch.requests);
    }

    /// Adds an extension request that may be delayed, to be batched with later requests.
    pub(crate) fn push_lazy_extension(&mut self, group: SessionGroup, extension: &Extension<'_>) {
        let Some(outbox) = self.open_batch_after_staged(group) else { return };
        extension.encode_into(&mut outbox.batch.requests);
    }

    /// Adds a request that appends a record to a sink buffer; it is never withdrawn. Each batch also creates the buffers
    /// that it uses, because it may be applied in another Raft history that lacks them.
    pub(crate) fn append_record(&mut self, group: SessionGroup, buffer: &Buffer, message: &[u8]) {
        // Flush first, so that an earlier staged message is not mistaken for the message that waits for this record.
        let Some(outbox) = self.open_batch_after_staged(group) else { return };
        if !outbox.used_buffers.contains(&buffer.id) {
            outbox.used_buffers.insert(buffer.id.clone());
            records::encode_create_buffer(&mut outbox.batch.requests, &buffer.id);
        }
        records::encode_append_record(&mut outbox.batch.requests, &buffer.id, message);
        outbox.is_urgent = true;
    }

    /// Makes the requests so far leave for these groups without a batching delay.
    pub(crate) fn mark_urgent(&mut self, groups: SessionGroups) {
        for group in self.resolve(groups).iter() {
            let outbox = &mut self[group];
            outbox.is_urgent |= !outbox.batch.requests.is_empty();
        }
    }

    /// Requests a change of a client's session, if that is replicated.
    pub(crate) fn push_session_change(&mut self, slot: u32, change: SessionUpdate<'_>) {
        if let Some(&mut Attachment { group, handle, backlog, is_member, .. }) = self.attachment_mut(slot) {
            // The change is urgent if further messages wait for the acknowledgements.
            self[group].is_urgent |= backlog.len > 0 || is_member;
            self.push_request(group, &Request::Session(handle, change));
        }
    }

    /// Requests [`SessionUpdate::Taken`] for each of these packet identifiers.
    pub(in crate::sessions) fn push_taken(&mut self, slot: u32, ids: &[u16]) {
        let Some(&Attachment { group, handle, backlog, is_member, .. }) = self.attachment(slot) else { return };
        let Some(outbox) = self.open_batch_after_staged(group) else { return };
        outbox.is_urgent |= backlog.len > 0 || is_member;
        encode_taken_series(&mut outbox.batch.requests, handle, ids);
    }

    /// Requests to queue a retained message for the connection with this serial number, as only the Raft log assigns packet
    /// identifiers.
    pub(crate) fn queue_retained(&mut self, slot: u32, serial: u64, message: &Message, options: u32) {
        let Some(since) = self.attachment(slot).map(|own| own.received.max(own.backlog.end)) else { return };
        self.delay_replays(slot, serial);
        let message = CheckedMessageBytes(message.as_bytes());
        self.push_session_change(slot, SessionUpdate::Retained { message, options, since });
    }

    /// Lets further retained messages and batches of streams wait until the current batch is committed.
    pub(crate) fn delay_replays(&mut self, slot: u32, serial: u64) {
        let Some(attachment) = self.attachment_mut(slot) else { return };
        if !std::mem::replace(&mut attachment.awaits_retained, true) {
            let (group, never, then) = (attachment.group, Now(u64::MAX), AfterCommit::Retained);
            let batch = self.next_batch();
            self.push_wait(
                group,
                CommitWait { batch, slot, serial, since: never, until: never, is_patient: false, then },
            );
        }
    }

    /// Makes a request about the jobs or the readers of a client, if its session is replicated.
    #[cold]
    pub(crate) fn push_declared<'a>(
        &mut self,
        slot: u32,
        request: impl FnOnce(&Attachment) -> Option<DeclaredRequest<'a>>,
    ) {
        if let Some((group, request)) = self.attachment(slot).and_then(|own| Some((own.group, request(own)?))) {
            self.push_extension(group, &Extension::Declared(request));
        }
    }

    /// Tells the Raft log that a message is refused, if it is the job of a declared queue.
    pub(crate) fn reject_job(&mut self, slot: u32, id: u16, cause: Failure) {
        self.push_declared(slot, |own| own.is_member.then_some(DeclaredRequest::Rejected(own.handle, id, cause)));
    }

    /// Keeps a message until this node has the routes of all earlier subscriptions.
    pub(in crate::sessions) fn keep_for_missed_groups(&mut self, message: &MessageRef<'_>, targets: &Targets) {
        let (unknown, all) = (self.resolve(targets.logs.unknown), targets.logs.plain);
        let is_refused = unknown.iter().any(|group| self[group].is_unavailable());
        if unknown.is_empty() || !self.has_raft_log() || self.is_full(all) || is_refused {
            return;
        }
        let key = self.missed.keep(message, targets, unknown, self.staged_count);
        for group in unknown.iter() {
            // No connection has this serial number, so no refusal withdraws the wait.
            let (batch, serial, never, then) =
                (self.next_batch(), u64::MAX - key.1, Now(u64::MAX), AfterCommit::MissedGroups(key));
            self.push_wait(
                group,
                CommitWait { batch, slot: 0, serial, since: never, until: never, is_patient: false, then },
            );
        }
    }

    pub(crate) fn push_probe(&mut self, address: ConnAddress, id: Arc<str>, probe: SessionProbe) {
        let group = self.group_of(&id);
        self[group].batch.probes.push((address, id, probe));
    }

    /// Requests a read of messages from the journal. `slot` is the slot of the session that has the messages.
    pub(crate) fn request_journal_read(
        &mut self,
        group: SessionGroup,
        reader: FetchRequester,
        slot: Option<u32>,
        blobs: Vec<Blob>,
    ) {
        let (number, outbox) = (self.fetches.next_number(), &mut self[group]);
        outbox.reads.begin(number, reader, &blobs);
        outbox.batch.fetches.push((number, slot, blobs));
    }

    #[inline]
    pub(crate) fn push_wait(&mut self, group: SessionGroup, wait: CommitWait) {
        debug_assert!(self[group].waits.back().is_none_or(|last| last.batch <= wait.batch), "waits are in batch order");
        if let Some(outbox) = self.open_batch(group) {
            outbox.batch.has_routes |= wait.then.waits_for_all_nodes(group);
            outbox.is_urgent = true;
        }
        self[group].waits.push_back(wait);
    }

    /// Takes all waits of these connections in one group, and withdraws their requests to it. Requests to other groups
    /// stay: they are for other sessions, so no message can overtake a withdrawn one. `serials` is sorted.
    pub(super) fn withdraw(&mut self, group: SessionGroup, serials: &[u64]) -> VecDeque<CommitWait> {
        self.slowed.retain(|(serial, of), _| *of != group || serials.binary_search(serial).is_err());
        self[group].withdraw(serials)
    }
}

/// Batches and their commit.
impl RaftOutbox {
    /// The lowest number that a batch which is being filled can get.
    #[inline]
    pub(crate) fn next_batch(&self) -> u64 {
        self.last + 1
    }

    /// True if a group has closed no batch since [`RaftOutbox::next_batch`] returned `batch`.
    pub(crate) fn is_being_filled(&self, group: SessionGroup, batch: u64) -> bool {
        batch > self[group].last
    }

    /// The position that covers all requests to these groups so far, and the requests that follow in this turn.
    #[inline]
    pub(crate) fn next_position(&self, groups: SessionGroups) -> LogPosition {
        LogPosition { groups: self.resolve(groups), batch: self.next_batch() }
    }

    /// The position that covers all requests to these groups so far. During the division it also covers the undivided group.
    pub fn latest_position(&self, groups: SessionGroups) -> LogPosition {
        let groups = self.resolve(groups).union(SessionGroups::UNDIVIDED);
        let of_group = |group: SessionGroup| {
            let (outbox, is_staged) = (&self[group], self.staged.groups().contains(group));
            let batch = if is_staged || outbox.opened_in.is_some() { self.next_batch() } else { outbox.last };
            (is_staged || outbox.uncommitted_since().is_some()).then_some(LogPosition { groups: group.into(), batch })
        };
        groups.iter().filter_map(of_group).fold(LogPosition::default(), LogPosition::union)
    }

    /// True if all requests of the position are on a quorum of disks.
    #[inline]
    pub(crate) fn is_committed(&self, position: LogPosition) -> bool {
        let is_pending = |group: SessionGroup| {
            let staged = self.staged.groups().contains(group).then(|| self.next_batch());
            self[group].uncommitted_since().or(staged).is_some_and(|since| since <= position.batch)
        };
        !position.groups.iter().any(is_pending) && !self.is_lost(position)
    }

    /// Like [`RaftOutbox::is_committed`], but also for the shared groups that this node did not know when it made the requests.
    /// Only then may the source of a message forget it.
    pub fn is_committed_for_all(&self, position: LogPosition) -> bool {
        let has_missed = |group: SessionGroup| {
            let GroupOutbox { unrouted, second_commits, .. } = &self[group];
            let is_kept =
                |wait: &CommitWait| wait.batch <= position.batch && matches!(wait.then, AfterCommit::MissedGroups(_));
            (!self.missed.is_empty() && unrouted.iter().any(is_kept))
                || second_commits.front().is_some_and(|(batch, _)| *batch <= position.batch)
        };
        self.is_committed(position) && !position.groups.iter().any(has_missed)
    }

    /// Forgets the second commits that have ended.
    #[inline]
    pub(super) fn end_second_commits(&mut self) {
        for group in self.groups().union(SessionGroups::UNDIVIDED).iter() {
            while self[group].second_commits.front().is_some_and(|(_, at)| self.is_committed(*at) || self.is_lost(*at))
            {
                self[group].second_commits.pop_front();
            }
        }
    }

    /// True if requests of the position were dropped, or their Raft log has ended without confirming them. Some of them may
    /// have taken effect.
    #[inline]
    pub fn is_lost(&self, LogPosition { groups, batch }: LogPosition) -> bool {
        batch == LogPosition::DROPPED
            || self.void.iter().any(|(void, batches)| batches.contains(&batch) && groups.without(*void) != groups)
    }

    pub(super) fn mark_confirmed(&mut self, group: SessionGroup, batch: u64) {
        self[group].mark_confirmed(batch);
        self.slowed.retain(|(_, of), awaited| *of != group || *awaited > SlowedUntil::Commit(batch));
    }

    /// Closes the current batch of a group, so that later requests go into a new batch.
    pub(super) fn close_batch(&mut self, group: SessionGroup) {
        let mut last = self.last;
        self[group].close_batch(&mut last);
        self.last = last;
    }

    /// Takes the next batch that is due. The undivided group comes last: its `DivisionAck` lets the subgroups propose their
    /// waiting batches, so all withdrawals must have arrived before it.
    #[inline]
    pub(super) fn take_batch(&mut self, now: Now) -> Option<RequestBatch> {
        self.flush_staged();
        let of_subgroup = self.subgroups.iter_mut().find_map(|subgroup| subgroup.take_batch(&mut self.last, now));
        of_subgroup.or_else(|| self.undivided.take_batch(&mut self.last, now))
    }
}
