//! Sends messages to the Raft log and receives them from it. Also delays acknowledgements until a quorum has committed a
//! request.

use std::collections::BTreeSet;
use std::time::Duration;

use mqtt::packet::{Ack, AckKind};
use mqtt::session::{AcceptedPublish, AckTicket, Burst, Request, Session};
use mqtt::{Message, MessageRef, Now, QoS, Reason};

use crate::clients::client::{Client, State};
use crate::clients::pending::PendingAction;
use crate::drops::DropReason;
use crate::effects::{Effects, RouteSyncScope, Ticket};
use crate::observers::event::ConnectionEndCause;
use crate::replica::notice::{AttachAnswer, CountedSessionEvent, Notice, ReplicaMode, ResyncedSession};
use crate::replica::queue::packet_id;
use crate::replica::request::{self, ConnAddress, Extension, Publisher, SessionUpdate};
use crate::replica::unreleased::Fingerprint;
use crate::replica::{Notices, RequestBatch, short_wait_ms};
use crate::routing::frame::{self, FrameHeader, FrameRecipients};
use crate::routing::subscription::Subscription;
use crate::routing::targets::Targets;
use crate::sessions::quorum::attachment::{Attachment, UnopenedSession};
use crate::sessions::quorum::wait::{AfterCommit, CommitWait};
use crate::shard::events::report_replicated_event;
use crate::shard::publish::SPARED_MAX;
use crate::shard::{Shard, count_ack};

/// Functions that the driver of the shard calls.
impl Shard {
    /// The requests of this turn, for [`crate::replica::Replica::submit`].
    pub fn take_batch(&mut self, now: Now) -> Option<RequestBatch> {
        let batch = self.outbox.take_batch(self.subscriptions.destination.number(), now);
        self.stats.messages_dropped += std::mem::take(&mut self.outbox.dropped);
        batch
    }

    pub fn receive_notices(&mut self, notices: Notices, now: Now, fx: &mut impl Effects) {
        for notice in notices.0 {
            match notice {
                Notice::Mode(mode) => self.change_mode(mode, now, fx),
                Notice::History { has_rules_3, is_alone } => {
                    (self.outbox.has_rules_3, self.outbox.is_alone) = (has_rules_3, is_alone)
                }
                Notice::Outlook(outlook) => self.outbox.patience.set_outlook(outlook, now),
                Notice::Scarcity(scarcity) => self.outbox.scarcity = scarcity,
                Notice::Weights(weights) => self.outbox.weights = weights,
                Notice::Allowance(allowance) => self.outbox.allowance = allowance,
                Notice::Reset => {
                    self.outbox.disturbed_at = now;
                    self.resync_with_replica(Vec::new(), now, fx)
                }
                Notice::Resync(held) => self.resync_with_replica(held, now, fx),
                Notice::Confirmed(batch) => {
                    self.outbox.mark_confirmed(batch);
                    while let Some(wait) = self.outbox.waits.pop_front_if(|wait| wait.batch <= batch) {
                        self.finish_committed_wait(wait, now, fx);
                    }
                }
                Notice::Routed(batch) => {
                    while let Some(wait) = self.outbox.unrouted.pop_front_if(|wait| wait.batch <= batch) {
                        self.finish_routed_wait(wait, now, fx);
                    }
                }
                Notice::Answer(ConnAddress { slot, serial, .. }, AttachAnswer::Attached(attached)) => {
                    self.outbox.unopened.insert(serial, UnopenedSession { slot, attached, items: Vec::new() });
                }
                Notice::Answer(to, answer) => self.on_attach_answer(to.slot, to.serial, answer, now, fx),
                Notice::Owner(serial, facts) => self.receive_owner_from_replica(serial, &facts, now, fx),
                Notice::Inherits(to) => self.allow_inherited(to.slot),
                Notice::Deliver(to, item) => self.deliver_from_raft_log(to.slot, to.serial, item, fx),
                Notice::Displaced(to, cause) => {
                    self.open_session_by_serial(to.serial, now, fx);
                    if self.outbox.attachment(to.slot).is_some_and(|attachment| attachment.serial == to.serial) {
                        let reason = if cause == ConnectionEndCause::NoQuorum {
                            Reason::ServerBusy
                        } else {
                            Reason::SessionTakenOver
                        };
                        self.disconnect_with_reason(to.slot, reason, cause, now, fx);
                    }
                }
                Notice::Will(mut will) => {
                    self.source.will_of = will.owner.take();
                    self.deliver_will(*will, now, fx);
                    self.source.will_of = None;
                }
                Notice::QueuedWill(to, client, end) => self.record_queued_will(to, client, end),
                Notice::Event(client, event) => report_replicated_event(client.view(), &event, fx),
                Notice::Backlog(to, backlog) => self.update_backlog(to.slot, to.serial, backlog),
                Notice::Moved(to, end) => self.record_inflight_moved(to.slot, to.serial, end),
                Notice::Fetched(number, contents) => self.handle_fetch_result(number, contents, fx),
                Notice::Refusing(filter, refuses) => self.outbox.set_refusing(filter, refuses, self.rng.next()),
                Notice::FullBuffers(ids) => self.outbox.full_buffers = ids,
                Notice::Expired(count) => self.record_drops(None, count as usize, DropReason::Expired, fx),
                Notice::Count(CountedSessionEvent::TakenOver) => self.stats.session_takeovered += 1,
                Notice::Count(CountedSessionEvent::Discarded) => self.stats.session_discarded += 1,
                Notice::Count(CountedSessionEvent::Terminated) => self.stats.session_terminated += 1,
                Notice::Errand(errand) => self.run_or_queue_errand(errand.0, errand.1, fx),
                Notice::RenewWills => self.schedule_all_will_copies(),
                Notice::WillPublished(id, stamp) => {
                    let is_copy = |slot: &u32| self.outbox.wills.stamps.get(slot) == Some(&stamp);
                    if let Some(slot) = self.clients.find(&id).filter(is_copy) {
                        self.will_was_published(slot, now, fx);
                    }
                }
                Notice::Offer { key, is_in_charge } => {
                    self.request_group_messages(&key, fx);
                    if is_in_charge {
                        self.abandon_memberless_queue(&key, fx);
                    }
                }
                Notice::Unwanted(is_unwanted) => self.outbox.switch_back.is_wanted = is_unwanted,
                Notice::Flush { index, shards } => {
                    let shard = self.subscriptions.destination.number();
                    self.outbox.push_extension(&Extension::Flushed { index, shard, shards });
                }
                Notice::Flushed(round, queued) => self.finish_switch_back_flush(round, &queued, now, fx),
                Notice::Ids(ids) => self.outbox.ids = ids,
            }
        }
        self.feed_touched_mailboxes(fx);
        self.answer_pings(now, fx);
    }

    fn change_mode(&mut self, mode: ReplicaMode, now: Now, fx: &mut impl Effects) {
        match (self.outbox.is_ready(), mode == ReplicaMode::Ready) {
            (true, false) => self.outbox.wills.outage = (now, None),
            (false, true) => self.outbox.wills.outage.1 = Some(now),
            _ => {}
        }
        (self.outbox.mode, self.outbox.disturbed_at) = (mode, now);
        if self.outbox.wills.started == Default::default() {
            (self.outbox.wills.started, self.outbox.wills.outage.0) = (fx.next_stamp(), now);
        }
    }

    /// Publishes messages that [`Shard::rewrite_all`] has prepared. Returns the number of the batch that takes some of them
    /// to the Raft log, if any. Appends the tickets of retained and delayed messages to `writes`.
    pub fn publish_all(
        &mut self,
        messages: &[Message],
        writes: &mut Vec<Ticket>,
        fx: &mut impl Effects,
    ) -> Option<u64> {
        let staged = self.outbox.staged_count;
        for message in messages {
            let write = self.publish_rewritten(&message.view(), None, fx);
            // Another shard may have filled the store of delayed messages meanwhile.
            if write.is_none() && self.would_delay(message) {
                self.recording.failure = Some(DropReason::Delayed);
            }
            writes.extend(write);
            self.publish_follow_ups(None, fx);
        }
        (self.outbox.staged_count != staged).then(|| self.outbox.next_batch())
    }

    /// True if a message would be put into the store of delayed messages.
    pub fn would_delay(&self, message: &Message) -> bool {
        let message = message.view();
        self.is_delayed(message.topic) && !crate::delayed::is_malformed(message.topic, message.created)
    }

    /// True if a batch is committed, which means that it is on a quorum of disks.
    pub fn is_batch_committed(&self, batch: u64) -> bool {
        self.outbox.is_confirmed(batch)
    }

    /// True if a request that has waited for the Raft log from `since` may keep waiting. `setting` is `session_quorum_wait`.
    pub fn may_wait_for_log(&self, setting: Option<Duration>, since: Now, now: Now) -> bool {
        now.since(since) < short_wait_ms(setting)
            || (setting.is_none() && self.outbox.patience.may_wait_longer(since, now))
    }

    /// False while too many requests wait for the Raft log.
    pub fn log_has_capacity(&self) -> bool {
        !self.outbox.needs_backpressure()
    }

    /// True if disk or memory is short, so that the replicated sessions refuse some messages.
    pub fn is_log_short_of_space(&self) -> bool {
        self.outbox.scarcity.is_active()
    }

    /// True if the replicated sessions have to keep a message, but disk or memory do not allow that now.
    pub fn lacks_capacity_for(&self, message: &Message, fx: &impl Effects) -> bool {
        self.outbox.lacks_capacity_for(message.view().topic) && self.is_for_log(message, fx)
    }

    /// True if these messages together would go to more replicated queues than the Raft log accepts now.
    pub fn exceed_fan_out_limit(&self, messages: &[Message], fx: &impl Effects) -> bool {
        let weight = |message: &Message| {
            Some(self.outbox.weight_of(message.view().topic))
                .filter(|weight| *weight > 0 && self.is_for_log(message, fx))
        };
        !self.outbox.admits_weight(messages.iter().filter_map(weight).sum())
    }

    /// True if the replicated sessions have to keep a message, but a disk, a memory or a queue is full.
    pub fn is_refused_by_log(&self, message: &Message, fx: &impl Effects) -> bool {
        if self.is_delayed(message.view().topic) {
            return self.refuses_delayed(None, &message.view());
        }
        self.outbox.refusal_reason(message.view().topic).is_some() && self.is_for_log(message, fx)
    }

    /// True if the replicated sessions have to keep a message.
    pub fn is_for_log(&self, message: &Message, fx: &impl Effects) -> bool {
        let (mut targets, view) = (Targets::default(), message.view());
        self.subscriptions.look_up(&mut targets, view.topic, fx.interest());
        view.qos > QoS::AtMostOnce && targets.has_log
    }

    /// The number of connections that wait for the Raft log, and the longest wait in milliseconds.
    pub fn log_wait_stats(&self, now: Now) -> (u64, u64) {
        let waits = self.outbox.waits.iter().filter(|wait| {
            !matches!(
                wait.then,
                AfterCommit::Release(_)
                    | AfterCommit::ReleaseApplied(_)
                    | AfterCommit::Read(_)
                    | AfterCommit::Adopt
                    | AfterCommit::Retained
            )
        });
        let serials: BTreeSet<u64> = waits.clone().map(|wait| wait.serial).collect();
        (serials.len() as u64, waits.map(|wait| now.since(wait.since)).max().unwrap_or(0))
    }

    pub(crate) fn expire_waits(&mut self, now: Now, fx: &mut impl Effects) {
        if self.outbox.start_sweep_if_due(now) {
            let overdue = self.outbox.take_overdue(now);
            // These waits have left the outbox, and the first refusal may end the connection. So forget their QoS 2 ids
            // first.
            for wait in &overdue {
                self.clients.get_mut(wait.slot).into_iter().for_each(|client| forget_uncommitted_qos2(client, [wait]));
            }
            for wait in overdue {
                self.refuse_overdue(wait, now, fx);
            }
            self.answer_pings(now, fx);
            self.let_pings_pass(now, fx);
            self.send_will_copies(now, fx);
            self.start_next_adoptions(now, fx);
        }
    }
}

/// Requests to the Raft log, and the handling of their commit or timeout.
impl Shard {
    /// Lets a PINGRESP overtake delayed acknowledgements after half of the keep-alive. Otherwise the client would
    /// disconnect.
    fn let_pings_pass(&self, now: Now, fx: &mut impl Effects) {
        for wait in self.outbox.waits.iter().filter(|wait| now.since(wait.since) >= 500) {
            if let Some(conn) = self.clients.conn_with_serial(wait.slot, wait.serial)
                && (1..=now.since(wait.since) / 500).contains(&self.clients[wait.slot].info.keepalive.into())
            {
                fx.let_pings_pass(conn);
            }
        }
    }

    /// Runs `then` when all Raft requests so far are on a quorum of disks.
    pub(crate) fn wait_for_log(&mut self, slot: u32, serial: u64, then: AfterCommit, now: Now) {
        let setting = self.clients[slot].zone.session_quorum_wait;
        // These waits only block a client id or a connection. Their timeout refuses no client.
        let is_hold = matches!(
            then,
            AfterCommit::Release(_) | AfterCommit::ReleaseApplied(_) | AfterCommit::Read(_) | AfterCommit::Adopt
        );
        let is_patient = setting.is_none() && !is_hold;
        let (batch, until) = (self.outbox.next_batch(), now.plus(short_wait_ms(setting)));
        self.outbox.push_wait(CommitWait { batch, slot, serial, since: now, until, is_patient, then });
    }

    /// Delays an answer to a client until the Raft log has committed. Back-pressure: the client is not read while too much
    /// waits.
    pub(crate) fn answer_after_log(&mut self, slot: u32, then: AfterCommit, now: Now, fx: &mut impl Effects) {
        self.wait_for_log(slot, self.clients[slot].serial, then, now);
        if let State::Connected { conn, session } = &self.clients[slot].state
            && (self.outbox.needs_backpressure()
                || session.has_many_pending_acks()
                || self.outbox.is_slowed(self.clients[slot].serial))
        {
            fx.pause(*conn);
        }
    }

    /// Delays the acknowledgement of a PUBLISH if the Raft log has to commit it first, and then returns true. `staged` is
    /// the `staged_count` of the outbox before the message was dispatched.
    #[inline(never)]
    #[allow(clippy::too_many_arguments, reason = "a client, its answer, and its ticket")]
    pub(crate) fn log_publish(
        &mut self,
        slot: u32,
        ack: AckTicket,
        reason: Reason,
        ticket: Option<Ticket>,
        staged: u64,
        now: Now,
        fx: &mut impl Effects,
    ) -> bool {
        let (client, is_staged) = (&mut self.clients[slot], self.outbox.staged_count != staged);
        let by = match (ack.qos2_packet_id(), self.outbox.attachment(slot)) {
            (Some(id), Some(attachment)) => Publisher::Once(client.serial, attachment.handle, id),
            _ if is_staged => publisher_for_log(client),
            _ => return false,
        };
        let State::Connected { conn, session } = &mut client.state else { return false };
        let conn = *conn;
        if !is_staged {
            self.outbox.flush_staged();
        }
        let weight = self.outbox.weight_of_staged();
        let refusal = self.outbox.refusal_of_staged();
        let refusal = refusal.filter(|_| {
            !self.outbox.admits_weight(weight) || !use_shortage_allowance(session, self.outbox.attachment(slot))
        });
        if refusal.is_some() || !self.outbox.publish(by) {
            self.outbox.discard_staged();
            self.record_drops(Some(slot), 1, refusal.unwrap_or(DropReason::NoCapacity), fx);
            self.refuse_publish(slot, conn, ack, fx);
            return true;
        }
        session.defer_ack(ack);
        if let Publisher::Once(_, handle, id) = by
            && let Some(last) = self.outbox.attachment(slot).map(|own| own.last_published)
            && last.id == id
        {
            self.outbox.push_lazy_extension(&Extension::Fingerprint(handle, last));
        }
        self.outbox.slow_down(client.serial, weight);
        let ticket = self.tickets.add_hold(ticket);
        self.await_ticket(slot, conn, ack, reason, ticket, fx);
        self.answer_after_log(slot, AfterCommit::Publish { ack, ticket }, now, fx);
        true
    }

    /// Fingerprints a QoS 2 message. If it repeats an in-doubt message that the Raft log already has, answers it and returns
    /// true.
    #[inline(never)]
    pub(crate) fn answer_if_qos2_duplicate(
        &mut self,
        slot: u32,
        published: &AcceptedPublish<'_>,
        now: Now,
        fx: &mut impl Effects,
    ) -> bool {
        let (ack, staged) = (published.ticket, self.outbox.staged_count);
        let Some((id, own)) = ack.qos2_packet_id().zip(self.outbox.attachment(slot)) else { return false };
        own.last_published = Fingerprint::new(id, published);
        let is_repeated = published.dup && own.doubtful.contains(&own.last_published);
        if own.doubtful.iter().any(|old| old.id == id) {
            own.doubtful = own.doubtful.iter().filter(|old| old.id != id).copied().collect();
        }
        // Log only the packet identifier, without the message. The identifier is then no longer in doubt.
        is_repeated && self.log_publish(slot, ack, Reason::Success, None, staged, now, fx)
    }

    /// Sends a burst of QoS 1 messages to the Raft log, and delays their PUBACKs. `ack` and `first` belong to the first
    /// message.
    #[inline(never)]
    pub(crate) fn log_burst(
        &mut self,
        slot: u32,
        ack: AckTicket,
        burst: &Burst<'_>,
        first: &MessageRef<'_>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let client = &mut self.clients[slot];
        let by = publisher_for_log(client);
        let State::Connected { conn, session } = &mut client.state else { return };
        let (conn, ack) = (*conn, session.defer_burst_acks(ack, burst));
        let (publication, head) = (self.publications.last_id(), &mut self.buffers.frame);
        frame::write_header(
            head,
            FrameHeader {
                publication,
                reach: FrameRecipients::Everyone,
                retained: None,
                is_burst: false,
                is_ordered: false,
            },
        );
        first.encode_head(head);
        if !self.outbox.publish_all(by, head, burst.payloads()) {
            self.record_drops(Some(slot), ack.message_count(), DropReason::NoCapacity, fx);
            return self.refuse_publish(slot, conn, ack, fx);
        }
        let weight = self.outbox.weight_of(first.topic);
        self.outbox.add_weight(weight * ack.message_count() as u64);
        self.outbox.slow_down(client.serial, weight);
        let ticket = self.tickets.add_hold(None);
        self.await_ticket(slot, conn, ack, Reason::Success, ticket, fx);
        self.answer_after_log(slot, AfterCommit::Publish { ack, ticket }, now, fx);
    }

    /// Handles an acknowledgement from a client with a replicated session. After a PUBACK, also handles the PUBACKs at the
    /// start of `rest`, and returns their length in bytes.
    #[inline(never)]
    pub(crate) fn log_acks(&mut self, slot: u32, ack: &Ack<'_>, rest: &[u8], now: Now, fx: &mut impl Effects) -> usize {
        self.log_ack(slot, ack, now, fx);
        let is_puback = |next: &Ack<'_>| next.kind == AckKind::Puback && ack.kind == AckKind::Puback;
        let mut used = 0;
        while let Some(next) = Ack::decode_plain(&rest[used..]).filter(is_puback) {
            used += Ack::PLAIN_BYTES;
            self.stats.packets_received += 1;
            self.clients[slot].info.counts.packets_in += 1;
            self.apply_replicated_ack(slot, &next, now, fx);
        }
        used
    }

    /// PUBREL and PUBCOMP let the client reuse a packet identifier. So they are sent only after the commit, when no node can
    /// confuse a new message with the old one.
    fn log_ack(&mut self, slot: u32, ack: &Ack<'_>, now: Now, fx: &mut impl Effects) {
        let (kind, id) = (ack.kind, ack.packet_id);
        let change = match kind {
            AckKind::Pubrec if !ack.reason.is_error() => {
                self.cancel_resend_on_pubrec(slot, id);
                SessionUpdate::Received(id)
            }
            AckKind::Pubrel => SessionUpdate::Released(id),
            _ => return self.apply_replicated_ack(slot, ack, now, fx),
        };
        self.outbox.push_session_change(slot, change);
        self.answer_after_log(slot, AfterCommit::Ack { kind, id }, now, fx);
    }

    fn apply_replicated_ack(&mut self, slot: u32, ack: &Ack<'_>, now: Now, fx: &mut impl Effects) {
        let client = &mut self.clients[slot];
        let State::Connected { conn, session } = &mut client.state else { return };
        let request = session.receive_ack(ack, now, fx.out(*conn));
        if count_ack(&mut self.stats, ack.kind, ack.reason, matches!(request, Some(Request::Missed))) {
            client.info.counts.count_pubrel_or_pubcomp();
        }
        if matches!(request, Some(Request::Acked)) {
            self.stats.messages_acked += 1;
            self.outbox.push_session_change(slot, SessionUpdate::Taken(ack.packet_id));
            if !client.mailbox.is_unused() {
                self.send_queued(slot, fx);
            }
        }
    }

    /// Tells the Raft log of a new or changed subscription, if the session is replicated.
    pub(crate) fn log_subscription(&mut self, slot: u32, group: Option<&str>, filter: &str) {
        if self.clients[slot].is_replicated
            && let Some(own) =
                self.subscriptions.key(group, filter).and_then(|key| self.clients[slot].subscription(key))
        {
            self.outbox.push_session_change(slot, SessionUpdate::Subscribe(self.subscription_for_log(slot, own)));
        }
    }

    pub(crate) fn subscription_for_log(&self, slot: u32, own: Subscription) -> request::Subscription {
        request::Subscription {
            filter: self.subscriptions.filter_text(own).into(),
            options: own.options().pack(),
            is_exclusive: own.group().is_none() && self.subscriptions.is_exclusive(slot, own.filter),
        }
    }

    fn finish_committed_wait(&mut self, wait: CommitWait, now: Now, fx: &mut impl Effects) {
        let CommitWait { slot, serial, .. } = wait;
        let conn = self.clients.conn_with_serial(slot, serial);
        match (wait.then, conn) {
            (
                then @ (AfterCommit::Suback { .. }
                | AfterCommit::Adopt
                | AfterCommit::ReleaseApplied(_)
                | AfterCommit::Read(_)),
                _,
            ) => {
                return self.outbox.unrouted.push_back(CommitWait { then, ..wait });
            }
            (AfterCommit::Release(id), _) => self.release_claim(&id, serial, fx),
            (AfterCommit::Attach, _) if self.outbox.unopened.contains_key(&serial) => {}
            (AfterCommit::Attach, _) if !self.has_raft_log() => {
                self.on_attach_answer(slot, serial, AttachAnswer::NoSession, now, fx)
            }
            (AfterCommit::Attach, _) => {
                // A Raft snapshot has skipped the answer. After a reset, a second attach would publish the will of the first
                // attach.
                match self.attaching_state(slot, serial).map(|attaching| attaching.since) {
                    Some(since) if self.is_still_newest(slot, since, None, now) => {
                        self.on_attach_answer(slot, serial, AttachAnswer::AskAgain { rival_at: None }, now, fx)
                    }
                    Some(_) => self.give_up_attaching(slot, Reason::ServerUnavailable, fx),
                    None => {}
                }
            }
            (AfterCommit::Publish { ticket, .. }, _) => _ = self.end_hold(ticket, Reason::Success, fx),
            (AfterCommit::Ack { kind, id }, Some(_)) => {
                self.apply_replicated_ack(slot, &Ack::new(kind, id, Reason::Success), now, fx)
            }
            (AfterCommit::Unsuback { id, codes }, _) => {
                self.pending.remove_suback(serial);
                if let Some(conn) = conn {
                    self.answer_unsubscribe(slot, conn, id, &codes, fx);
                    self.send_queued(slot, fx);
                }
            }
            (AfterCommit::Retained, _) => self.confirm_retained(slot, serial, fx),
            (_, None) => {}
        }
        if let Some(conn) = conn {
            self.resume_after_ack(slot, conn, now, fx);
        }
    }

    fn confirm_retained(&mut self, slot: u32, serial: u64, fx: &mut impl Effects) {
        if self.clients.conn_with_serial(slot, serial).is_some()
            && let Some(attachment) = self.outbox.attachment(slot)
        {
            attachment.awaits_retained = false;
            self.send_queued(slot, fx);
        }
    }

    fn finish_routed_wait(
        &mut self,
        CommitWait { slot, serial, then, .. }: CommitWait,
        now: Now,
        fx: &mut impl Effects,
    ) {
        match then {
            AfterCommit::Suback { id, codes } => {
                self.after_routes_synced(
                    RouteSyncScope::Cluster,
                    PendingAction::Subscribe { slot, serial, packet_id: id, codes },
                    now,
                    fx,
                );
            }
            AfterCommit::ReleaseApplied(id) => self.release_claim(&id, serial, fx),
            AfterCommit::Read(serial) => self.resume_after_applied(slot, serial, now, fx),
            _ => self.after_routes_synced(RouteSyncScope::Delivered, PendingAction::Adopt { slot, serial }, now, fx),
        }
    }

    /// Fails a request that no quorum has confirmed in time. The request may still be committed if the leader has got it.
    fn refuse_overdue(&mut self, CommitWait { slot, serial, then, .. }: CommitWait, now: Now, fx: &mut impl Effects) {
        match &then {
            AfterCommit::Release(id) | AfterCommit::ReleaseApplied(id) => {
                return self.release_claim(id, serial, fx);
            }
            AfterCommit::Read(serial) => return self.resume_after_applied(slot, *serial, now, fx),
            AfterCommit::Adopt => return self.give_up_adopting(slot, serial, now, fx),
            AfterCommit::Attach if self.attaching_state(slot, serial).is_some() => {
                self.give_up_attaching(slot, Reason::QuotaExceeded, fx)
            }
            AfterCommit::Suback { .. } | AfterCommit::Unsuback { .. } => self.pending.remove_suback(serial),
            AfterCommit::Retained => return self.confirm_retained(slot, serial, fx),
            _ => {}
        }
        if let AfterCommit::Publish { ack, ticket } = then {
            self.tickets.cancel(ticket);
            let client = self.clients.get(slot).filter(|client| client.serial == serial);
            self.record_drops(client.map(|_| slot), ack.message_count(), DropReason::NoQuorum, fx);
        } else {
            self.stats.durable_refused += 1;
        }
        let Some(conn) = self.clients.conn_with_serial(slot, serial) else { return };
        let client = &mut self.clients[slot];
        client.publisher.iter_mut().for_each(|publisher| publisher.routes.trail.clear());
        match then {
            // A QoS 2 message of a replicated session comes exactly once only if the client repeats it with its packet identifier.
            AfterCommit::Publish { ack, .. }
                if client.info.version.is_v5() && !(client.is_replicated && ack.qos2_packet_id().is_some()) =>
            {
                self.refuse_publish(slot, conn, ack, fx);
                self.resume_after_ack(slot, conn, now, fx);
            }
            _ => self.disconnect_with_reason(slot, Reason::QuotaExceeded, ConnectionEndCause::NoQuorum, now, fx),
        }
    }
}

/// Forgets the ids of uncommitted QoS 2 messages, so that a session in memory does not confirm them to its next connection.
pub(crate) fn forget_uncommitted_qos2<'a>(client: &mut Client, waits: impl IntoIterator<Item = &'a CommitWait>) {
    let is_kept = client.is_kept_here();
    let State::Connected { session, .. } = &mut client.state else { return };
    if is_kept && session.has_pending_acks() && session.awaiting_rel_count() > 0 {
        for wait in waits.into_iter().filter(|wait| wait.serial == client.serial) {
            if let AfterCommit::Publish { ack, .. } = wait.then {
                session.forget_publish(ack);
            }
        }
    }
}

/// True if a consumer may publish a few messages in spite of a shortage, because it has some to acknowledge. Before MQTT 5.0
/// a refusal ends the connection and the client repeats its PUBLISH first, so it would never empty its queue.
fn use_shortage_allowance(session: &Session, attachment: Option<&mut Attachment>) -> bool {
    let is_consuming =
        |own: &Attachment| !session.version().is_v5() && (session.inflight_count() > 0 || own.feed.is_some());
    attachment.filter(|own| is_consuming(own) && own.spared < SPARED_MAX).map(|own| own.spared += 1).is_some()
}

/// Identifies the publisher to the Raft log, for a message whose packet identifier no replicated session records.
fn publisher_for_log(client: &Client) -> Publisher {
    // A persistent MQTT 5.0 connection outlives a refusal. Its client may miss that and repeat the message, which later ones
    // must not overtake.
    let outlives = client.expiry > 0 && client.info.version.is_v5();
    if outlives { Publisher::Any } else { Publisher::Connection(client.serial) }
}

/// Delivery of messages from the Raft log.
impl Shard {
    /// Gives connections the messages that they have missed, and ends the connections that have lost their replicated
    /// session.
    fn resync_with_replica(&mut self, held: Vec<ResyncedSession>, now: Now, fx: &mut impl Effects) {
        while self.open_next_session(now, fx) {}
        let mut kept = BTreeSet::new();
        for ResyncedSession { address: ConnAddress { slot, serial, .. }, handle, expiry, items } in held {
            let Some(own) = self.outbox.attachment(slot).filter(|own| own.handle == handle) else {
                // The connection does not know that it is attached to this session, or has already detached.
                let detach = SessionUpdate::Detach { sent: u64::MAX, expiry, will: None };
                self.outbox.push_request(&request::Request::Session(handle, detach));
                // The detach has removed the will, so a second attach can safely replace the first one.
                if self.attaching_state(slot, serial).is_some_and(|attaching| attaching.waiting.is_some()) {
                    self.send_attach_request(slot, now, fx);
                }
                continue;
            };
            let received = own.received;
            kept.insert(slot);
            for item in items.into_iter().filter(|item| item.position >= received) {
                match &self.clients[slot].state {
                    State::Connected { session, .. } if session.inflight_entry(packet_id(item.position)).is_some() => {
                        self.record_inflight_moved(slot, serial, item.position + 1)
                    }
                    _ => self.deliver_from_raft_log(slot, serial, item.into(), fx),
                }
            }
        }
        for slot in self.clients.slots() {
            if self.outbox.attachment(slot).is_some() && !kept.contains(&slot) {
                self.disconnect_with_reason(slot, Reason::ServerBusy, ConnectionEndCause::NoQuorum, now, fx);
            }
        }
    }
}
