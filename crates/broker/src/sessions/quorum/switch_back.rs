//! Moves replicated sessions back into memory when no node is configured for `quorum` any more (decisions/replication.md#crowds-of-absent-sessions).
//! Clients stay connected.
//!
//! Each message of a plain subscription can come twice: through the Raft log, and as a *live copy* from its publisher's shard. A replicated
//! session needs no live copies of QoS 1 and 2. A round asks for them, and changes some clients from the one way to the other:
//!
//! 1. The shard records the messages of the Raft log, until the live copies of all earlier ones have arrived.
//! 2. It holds the live copies too, until the Raft log has applied all requests that any shard had made before. With twelve
//!    groups that takes two flushes: one until all groups have relayed these messages, and one until the targets have applied them.
//! 3. It ignores the Raft log, until the live copies of all recorded messages have arrived.
//! 4. The sessions are in memory, and get the held copies that were not recorded. When all nodes know that, the Raft log releases them.
//!
//! A connection that ends before the last step leaves its session complete in the Raft log.

use std::collections::BTreeSet;
use std::sync::Arc;

use config::SessionDurability;
use model::routing::subscription::Subscription;
use model::timing::shard::{FLUSH_LIMIT_MS, SHARD_HOP_MS, SWITCH_BACK_PAUSE_MS};
use model::{ConnectionEndCause, Options};
use mqtt::session::EncodeCache;
use mqtt::{MessageRef, Now, Reason};
use replica::queues::item::QueueItem;
use replica::request::Extension;
use replica::{SessionGroup, SessionGroups};

use crate::clients::mailbox::QueuedMessage;
use crate::routing::subscriptions::Subscriptions;
use crate::sessions::durability::Durability;
use crate::sessions::quorum::attachment::Attachment;
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::sessions::quorum::switch_back_state::{SwitchBackStep, SwitchedSession};
use crate::sessions::step::SessionStep;
use crate::{Directory, Effects, RouteSyncScope, Shard};

/// Maximum number of clients whose sessions move from the Raft log back into memory together, and of slots scanned.
const CLIENTS_MAX: usize = 1_000;
const SLOTS_MAX: u32 = 16_384;
const HELD_BYTES_MAX: usize = 64 << 20;

impl Shard {
    /// Runs the next step of moving replicated sessions back into memory, if that step is due.
    pub(in crate::sessions) fn advance_switch_back(&mut self, now: Now, fx: &mut impl Effects) {
        if self.sessions.outbox.switch_back_at().is_none_or(|at| now < at) {
            return;
        }
        match self.sessions.outbox.switch_back.step {
            SwitchBackStep::Idle => self.begin_switch_back(now, fx),
            SwitchBackStep::Recorded => {
                let outbox = &mut self.sessions.outbox;
                let slots = outbox.switch_back.slots.clone();
                let of_sessions = slots.into_iter().filter_map(|slot| Some(outbox.attachment_mut(slot)?.group));
                outbox.switch_back.flush_again = of_sessions.filter(|group| group.is_subgroup()).collect();
                outbox.switch_back.queued.clear();
                self.sessions.outbox.flush_groups(self.sessions.outbox.groups(), now);
            }
            SwitchBackStep::Flushing => {
                let slots = std::mem::take(&mut self.sessions.outbox.switch_back.slots);
                slots.into_iter().for_each(|slot| self.stay_replicated(slot, fx));
                self.sessions.outbox.switch_back.step = SwitchBackStep::Idle;
            }
            SwitchBackStep::Drained => {
                self.sessions.outbox.switch_back.step = SwitchBackStep::Idle;
                let slots = std::mem::take(&mut self.sessions.outbox.switch_back.slots);
                let switched =
                    slots.into_iter().filter_map(|slot| self.move_session_to_memory(slot, now, fx)).collect();
                self.after_routes_synced(RouteSyncScope::Cluster, SessionStep::Release(switched), now, fx);
            }
            SwitchBackStep::Recording | SwitchBackStep::Draining => {}
        }
    }

    fn begin_switch_back(&mut self, now: Now, fx: &mut impl Effects) {
        let (first, mut slots) = (self.sessions.outbox.switch_back.next_slot, Vec::new());
        let (mut slot, end) = (first, self.clients.slot_end());
        while slot < end.min(first + SLOTS_MAX) && slots.len() < CLIENTS_MAX {
            let is_for_memory =
                self.clients.get(slot).is_some_and(|it| it.zone.session_durability == SessionDurability::Memory);
            if let Some(attachment) =
                self.sessions.outbox.attachment_mut(slot).filter(|it| is_for_memory && is_drained(it))
            {
                attachment.switch = Some(Box::default());
                slots.push(slot);
                self.subscriptions.set_wants_copies(slot, true, &mut self.clients, fx);
            }
            slot += 1;
        }
        let state = &mut self.sessions.outbox.switch_back;
        (state.next_slot, state.due_at) = if slot < end { (slot, now) } else { (0, now.plus(SWITCH_BACK_PAUSE_MS)) };
        if !slots.is_empty() {
            (state.slots, state.held_bytes) = (slots, 0);
            self.await_direct_messages(SwitchBackStep::Recording, now, fx);
        }
    }

    pub(super) fn on_group_flushed(
        &mut self,
        group: SessionGroup,
        round: u64,
        mut queued: BTreeSet<Arc<str>>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let state = &mut self.sessions.outbox.switch_back;
        if (state.round, state.step) != (round, SwitchBackStep::Flushing) {
            return;
        }
        state.flushing.remove(group);
        state.queued.append(&mut queued);
        if !state.flushing.is_empty() {
            return;
        }
        match std::mem::take(&mut state.flush_again) {
            SessionGroups::NONE => self.finish_switch_back_flush(now, fx),
            again => self.sessions.outbox.flush_groups(again, now),
        }
    }

    fn await_direct_messages(&mut self, step: SwitchBackStep, now: Now, fx: &mut impl Effects) {
        (self.sessions.outbox.switch_back.step, self.sessions.outbox.switch_back.due_at) = (step, Now(u64::MAX));
        self.after_routes_synced(RouteSyncScope::Delivered, SessionStep::LiveCopies, now, fx);
    }

    /// Ends the flush step of moving sessions back into memory. A shared group member stays replicated until its groups'
    /// queues are empty, because the Raft log keeps no queue for members that are only in memory.
    fn finish_switch_back_flush(&mut self, now: Now, fx: &mut impl Effects) {
        let queued_groups = std::mem::take(&mut self.sessions.outbox.switch_back.queued);
        for slot in self.sessions.outbox.switch_back.slots.clone() {
            let is_ready =
                |own: &mut Attachment| is_drained(own) && own.switch.as_ref().is_some_and(|it| !it.is_incomplete);
            let has_queue = |own: &Subscription| {
                own.group().is_some() && queued_groups.contains(&*self.subscriptions.filter_text(*own))
            };
            if !self.sessions.outbox.attachment_mut(slot).is_some_and(is_ready)
                || self.clients[slot].subscriptions().iter().any(has_queue)
            {
                self.stay_replicated(slot, fx);
            }
        }
        self.await_direct_messages(SwitchBackStep::Draining, now, fx);
    }

    /// Cancels the move of a client's session back into memory, so that the session stays replicated.
    fn stay_replicated(&mut self, slot: u32, fx: &mut impl Effects) {
        if self.sessions.outbox.attachment_mut(slot).and_then(|own| own.switch.take()).is_some() {
            self.subscriptions.set_wants_copies(slot, false, &mut self.clients, fx);
            // Send the retained messages that were held back while the session was moving back into memory.
            self.send_queued(slot, fx);
        }
    }

    fn move_session_to_memory(&mut self, slot: u32, now: Now, fx: &mut impl Effects) -> Option<SwitchedSession> {
        let own = self.sessions.outbox.attachment_mut(slot)?;
        let overlap = own.switch.take()?;
        // The move into memory fails if direct messages were dropped, or shared group messages may still be on disk.
        if overlap.is_incomplete || own.feed.is_some() {
            // Disconnect the client. Its next connection gets the Raft log's messages that the move has skipped.
            self.clients[slot].will = None;
            self.disconnect_with_reason(slot, Reason::ServerBusy, ConnectionEndCause::Adopted, now, fx);
            return None;
        }
        let Attachment { handle, received, .. } = self.sessions.outbox.set_attachment(slot, None)?;
        let client = &mut self.clients[slot];
        client.durability.0 = Durability::Memory;
        client.mailbox.set_raft_log_backlog(0, false);
        for queued in client.mailbox.extract(|_| true) {
            // Clear the publication id: in a replicated session, that field holds the queue position.
            client.mailbox.push_restored(QueuedMessage { publication: Default::default(), ..queued }, &client.zone);
        }
        if client.is_kept_here() {
            self.subscriptions.set_persistent(client, true, fx);
            client.announce_lifetime(fx);
        }
        self.subscriptions.make_local_group_member(slot, client, fx);
        let id = client.id.clone();
        self.clients.announce_owner(slot, &self.settings, fx);
        for queued in overlap.into_missing() {
            self.stats.messages_delivered += 1;
            self.enqueue_held_message(slot, queued, fx);
        }
        self.send_queued(slot, fx);
        Some(SwitchedSession { id, attachment: handle.attachment, received })
    }
}

impl Subscriptions {
    /// Announces the routes of a replicated session with or without a demand for live copies of QoS 1 and 2.
    fn set_wants_copies(&mut self, slot: u32, wants_copies: bool, clients: &mut Directory, fx: &mut impl Effects) {
        let client = &mut clients[slot];
        if client.durability.0 == (Durability::Quorum { wants_copies: !wants_copies }) {
            client.durability.0 = Durability::Quorum { wants_copies };
            self.set_served_by_log(client, !wants_copies, fx);
        }
    }
}

impl RaftOutbox {
    fn flush_groups(&mut self, groups: SessionGroups, now: Now) {
        let state = &mut self.switch_back;
        (state.step, state.due_at) = (SwitchBackStep::Flushing, now.plus(FLUSH_LIMIT_MS));
        (state.round, state.flushing) = (state.round + 1, groups);
        let flush = Extension::Flush { shard: self.shard, round: state.round };
        groups.iter().for_each(|group| self.push_extension(group, &flush));
    }

    /// Returns true if a client that is switching back to memory must skip this queue item of the Raft log.
    #[cold]
    pub(crate) fn skips_item_during_switch(&mut self, slot: u32, item: &QueueItem) -> bool {
        let step = self.switch_back.step;
        let overlap = self.attachment_mut(slot).and_then(|own| own.switch.as_mut());
        let is_doubled = item.group == 0 && item.qos() > 0;
        if is_doubled && step < SwitchBackStep::Draining {
            overlap.zip(item.stored).into_iter().for_each(|(overlap, stored)| overlap.add_from_raft_log(stored.blob));
        }
        is_doubled && step >= SwitchBackStep::Draining
    }

    #[cold]
    pub(crate) fn hold_direct_message(
        &mut self,
        slot: u32,
        options: Options,
        message: &MessageRef<'_>,
        cache: &mut EncodeCache,
    ) {
        let has_capacity = self.switch_back.held_bytes < HELD_BYTES_MAX;
        let Some(overlap) = self.attachment_mut(slot).and_then(|own| own.switch.as_mut()) else { return };
        overlap.is_incomplete |= !has_capacity;
        if has_capacity {
            let message = cache.shared_message(message).clone();
            let bytes = size_of::<QueuedMessage>() + message.as_bytes().len();
            overlap.add_direct(QueuedMessage::new(message, options, 0));
            self.switch_back.held_bytes += bytes;
        }
    }

    pub(crate) fn on_direct_messages_arrived(&mut self, now: Now) {
        let state = &mut self.switch_back;
        state.step =
            if state.step == SwitchBackStep::Recording { SwitchBackStep::Recorded } else { SwitchBackStep::Drained };
        state.due_at = now.plus(SHARD_HOP_MS);
    }

    pub(crate) fn release_switched_sessions(&mut self, all: Vec<SwitchedSession>) {
        for SwitchedSession { id, attachment, received } in all {
            self.push_extension(self.group_of(&id), &Extension::Release { id: &id, attachment, received });
        }
    }
}

/// True if the connection has all messages that the Raft log has for it.
fn is_drained(attachment: &Attachment) -> bool {
    attachment.feed.is_none() && attachment.backlog.len == 0 && !attachment.awaits_retained
}
