//! A *stand-in* keeps the plain subscriptions of a connection that has ended. The next CONNECT of its client waits for it.
//!
//! 1. All nodes learn that the Raft log wants the QoS 0 messages of the session.
//! 2. The direct messages that they have sent until then arrive. If there are none, the stand-in ends.
//! 3. A flush brings those into the queue that have also gone to the Raft log.
//! 4. The Raft log gets all of them, and inserts those that the queue lacks.

use std::sync::Arc;

use model::routing::frame::PublicationId;
use model::routing::linked;
use model::routing::subscription::Target;
use model::timing::replica::{LAG_MS, SHORT_WAIT_MS};
use model::{DropReason, Options};
use mqtt::session::EncodeCache;
use mqtt::{MessageRef, Now};
use replica::SessionGroup;
use replica::request::{CheckedMessageBytes, Extension, MissedMessages};

use super::state::{FlushWaiter, OverlapStep, STAND_IN_SLOTS, StandIn};
use crate::clients::mailbox::QueuedMessage;
use crate::routing::subscriptions::Subscriptions;
use crate::sessions::durability::Durability;
use crate::sessions::handoff::registry::ClaimRegistry;
use crate::sessions::quorum::fetch::{LIVE, queued_message_bytes};
use crate::sessions::quorum::order::WaitLimit;
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::sessions::quorum::wait::{AfterCommit, CommitWait};
use crate::sessions::state::ShardSessions;
use crate::sessions::transit::Transit;
use crate::{Directory, Effects, Shard};

/// Maximum bytes of the messages of all stand-ins of a shard. The Raft log gets a copy for each session.
const BYTES_MAX: usize = 8 << 20;

impl Shard {
    /// All messages that took only the direct path have arrived.
    pub(in crate::sessions) fn close_stand_in(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        let Some(own) = self.sessions.outbox.paths.stand_ins.get_mut(&slot) else { return };
        if own.messages.is_empty() {
            return self.end_stand_in(slot, now, fx);
        }
        own.subscriptions.drain(..).for_each(|ended| self.subscriptions.remove_stand_in(slot, ended, fx));
        let id = Arc::clone(&own.id);
        let group = self.sessions.outbox.group_of(&id);
        let waiters = vec![FlushWaiter::StandIn(slot)];
        self.sessions.outbox.await_flush(group, waiters, now, &mut self.clients);
    }

    /// Drops the messages that a stand-in still has, and lets the next CONNECT go on.
    pub(in crate::sessions) fn end_stand_in(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        let outbox = &mut self.sessions.outbox;
        let Some(StandIn { id, subscriptions, messages, .. }) = outbox.paths.stand_ins.remove(&slot) else {
            return;
        };
        outbox.paths.ids.remove(&id);
        subscriptions.into_iter().for_each(|ended| self.subscriptions.remove_stand_in(slot, ended, fx));
        // The queue may have these messages, so they do not count as dropped.
        outbox.paths.bytes -= messages.iter().map(|(_, queued)| queued_message_bytes(queued)).sum::<usize>();
        if outbox.releasing.get(&id).is_some_and(|release| release.is_over()) {
            let group = self.sessions.outbox.group_of(&id);
            self.sessions.outbox.release_claim(group, &id, 0, &self.clients, &self.settings, fx);
        }
        let is_attaching =
            |slot: &u32| matches!(self.clients[*slot].state.transit(), Some(Transit::Attaching(it)) if it.is_deferred);
        if let Some(slot) = self.clients.find(&id).filter(is_attaching) {
            self.send_attach_request(slot, now, fx);
        }
    }
}

impl ShardSessions {
    /// Leaves a stand-in for a client that is detached in the same batch, if its session keeps QoS 0 messages.
    pub(in crate::sessions) fn leave_stand_in(
        &mut self,
        slot: u32,
        now: Now,
        clients: &mut Directory,
        index: &mut Subscriptions,
        fx: &mut impl Effects,
    ) {
        let (client, outbox) = (&clients[slot], &mut self.outbox);
        let (group, id) = (outbox.group_of(&client.id), Arc::clone(&client.id));
        let subscriptions = Vec::from_iter(client.subscriptions().iter().copied().filter(|own| own.group().is_none()));
        let is_wanted = client.expiry > 0 && client.zone.mqueue_store_qos0 && !subscriptions.is_empty();
        let stays = client.durability.0 == (Durability::Quorum { wants_copies: false }) && !outbox.is_switching_back();
        let is_possible = outbox[group].is_ready() && !outbox.paths.has_stand_in(&id);
        let Some(own) = outbox.attachment_mut(slot).filter(|_| is_wanted && stays && is_possible) else { return };
        let feed = own.feed.as_deref_mut().map(std::mem::take).unwrap_or_default();
        let step = feed.overlap.as_ref().map(|overlap| overlap.step);
        if step == Some(OverlapStep::Logged) {
            return;
        }
        // A CONNECT that waits must still be in time for its session and its will.
        let delay = client.will.as_ref().map(|will| will.delay).filter(|delay| *delay > 0).unwrap_or(u32::MAX);
        let limit = LAG_MS.min(u64::from(client.expiry.min(delay)) * 1_000 / 2);
        let (mut position, taken) = (own.sent, feed.unread.front().map_or(own.received, |first| first.item.position));
        let mut stand_in = StandIn {
            id: Arc::clone(&id),
            attached_in: own.handle.entry_index(),
            upgrades_qos: client.zone.upgrade_qos,
            subscriptions,
            messages: Vec::new(),
            taken,
            logged: feed.overlap.map(|overlap| overlap.logged).unwrap_or_default(),
            end: own.received.max(own.backlog.end),
            give_up_at: now.plus(limit),
            had_unreachable_peer: self.registry.has_unreachable_peer(),
        };
        let mut unsent = Vec::new();
        for queued in client.mailbox.iter() {
            match queued.publication {
                LIVE => unsent.push((position, queued.clone())),
                PublicationId(own) => position = position.max(own + 1),
            }
        }
        let least = if step == Some(OverlapStep::Ending) { stand_in.end } else { taken };
        let late = feed.late.into_iter().filter(|(_, queued)| stand_in.logged.admits_direct(&queued.message));
        unsent.extend(late.map(|(until, queued)| (until.max(least), queued)));
        let slot = STAND_IN_SLOTS + (clients.next_serial() % u64::from(STAND_IN_SLOTS)) as u32;
        stand_in.subscriptions.iter().for_each(|own| index.add_stand_in(slot, *own, fx));
        outbox.paths.stand_ins.insert(slot, stand_in);
        outbox.paths.ids.insert(id);
        unsent.into_iter().for_each(|(position, queued)| outbox.keep_missed(slot, position, queued));
        self.outbox.run_when_applied_by_all(group, slot, AfterCommit::StandIn, WaitLimit::LAG, now, clients);
    }

    /// Keeps a direct message if the target is a stand-in. Returns false if it is a feature.
    #[cold]
    #[inline(never)]
    pub(crate) fn deliver_to_stand_in(
        &mut self,
        target: Target,
        is_ordered: bool,
        message: &MessageRef<'_>,
        cache: &mut EncodeCache,
    ) -> bool {
        let (outbox, options) = (&mut self.outbox, target.options());
        let Some(own) = outbox.paths.stand_ins.get_mut(&target.session()) else { return false };
        let qos =
            if own.upgrades_qos { options.qos.max(message.qos as u8) } else { options.qos.min(message.qos as u8) };
        let is_logged = qos > 0 || (is_ordered && options.qos > 0);
        let is_unwanted = options.no_local && linked::is_own_message(message, &own.id);
        if !is_logged && !is_unwanted && own.logged.admits_direct(cache.shared_message(message)) {
            let options =
                Options { qos, retain_as_published: options.retain_as_published && message.retain, ..options };
            let (end, queued) = (own.end, QueuedMessage::new(cache.shared_message(message).clone(), options, 0));
            outbox.keep_missed(target.session(), end, queued);
        }
        true
    }
}

impl RaftOutbox {
    pub(super) fn queue_missed_messages(
        &mut self,
        slot: u32,
        now: Now,
        clients: &mut Directory,
        registry: &ClaimRegistry,
    ) {
        // The flush has not waited for a peer that was lost meanwhile, so its messages could still be queued.
        let is_complete = |own: &&mut StandIn| own.had_unreachable_peer || !registry.has_unreachable_peer();
        let Some(own) = self.paths.stand_ins.get_mut(&slot).filter(is_complete) else { return };
        let (id, attached_in, taken, all) =
            (Arc::clone(&own.id), own.attached_in, own.taken, std::mem::take(&mut own.messages));
        let (group, mut messages) = (self.group_of(&id), Vec::new());
        let is_crowded = self[group].needs_backpressure().then_some(DropReason::NoCapacity);
        for (position, queued) in &all {
            self.paths.bytes -= queued_message_bytes(queued);
            // The flush has not waited for the relay queue of a group without a leader.
            let MessageRef { topic, publisher, .. } = queued.message.view();
            let may_come_again = !self[SessionGroup::for_key(publisher, self.is_divided())].is_ready();
            match self[group].refusal_reason(topic).or(is_crowded).or(may_come_again.then_some(DropReason::NoQuorum)) {
                Some(reason) => self.count_missed(&id, reason),
                None => messages.push((*position, queued.options, CheckedMessageBytes(queued.message.as_bytes()))),
            }
        }
        self.push_extension(group, &Extension::MissedQos0(MissedMessages { id: &id, attached_in, taken, messages }));
        let (batch, serial, until) = (self.next_batch(), clients.next_serial(), now.plus(SHORT_WAIT_MS));
        self.releasing.entry(Arc::clone(&id)).or_default().await_in(group, serial);
        let then = AfterCommit::Release(id);
        self.push_wait(group, CommitWait { batch, slot, serial, since: now, until, is_patient: false, then });
    }

    fn keep_missed(&mut self, slot: u32, position: u64, queued: QueuedMessage) {
        let Some(own) = self.paths.stand_ins.get_mut(&slot) else { return };
        if self.paths.bytes + queued_message_bytes(&queued) > BYTES_MAX {
            let id = Arc::clone(&own.id);
            return self.count_missed(&id, DropReason::NoCapacity);
        }
        self.paths.bytes += queued_message_bytes(&queued);
        own.messages.push((position, queued));
    }

    fn count_missed(&mut self, id: &str, reason: DropReason) {
        self.drops.add(id, reason, 1);
        self.dropped += 1;
    }
}
