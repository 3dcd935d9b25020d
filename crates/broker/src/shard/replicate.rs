//! Messages into the Raft log and out of it, and the answers that wait until a quorum of disks has a request.

use std::collections::BTreeSet;
use std::time::Duration;

use mqtt::packet::{Ack, AckKind};
use mqtt::session::{AckTicket, Burst, Published, Request, Session};
use mqtt::{Message, MessageRef, Now, QoS, Reason};

use super::events::report_of_log;
use super::publish::SPARED_MAX;
use super::{Shard, count_ack};
use crate::client::{Client, State};
use crate::drops::DropReason;
use crate::effects::{Effects, Extent, Ticket};
use crate::event::Cause;
use crate::frame::{self, Head, Reach};
use crate::pending::Pending;
use crate::replicated::attachment::{Attachment, Unopened};
use crate::replicated::notice::{Answer, Counted, Held, Mode, Notice};
use crate::replicated::queue::packet_id;
use crate::replicated::request::{self, Address, Change, Extension, Publisher};
use crate::replicated::unreleased::Fingerprint;
use crate::replicated::wait::{Then, Wait};
use crate::replicated::{Batch, Notices, short_wait_ms};
use crate::subscription::Subscription;
use crate::targets::Targets;

/// The side of the driver.
impl Shard {
    /// The requests of this turn, for [`crate::replicated::Replica::submit`].
    pub fn take_batch(&mut self, now: Now) -> Option<Batch> {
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
                Notice::Outlook(outlook) => self.outbox.patience.set(outlook, now),
                Notice::Scarcity(scarcity) => self.outbox.scarcity = scarcity,
                Notice::Weights(weights) => self.outbox.weights = weights,
                Notice::Allowance(allowance) => self.outbox.allowance = allowance,
                Notice::Reset => {
                    self.outbox.disturbed_at = now;
                    self.resync(Vec::new(), now, fx)
                }
                Notice::Resync(held) => self.resync(held, now, fx),
                Notice::Confirmed(batch) => {
                    self.outbox.confirmed(batch);
                    while let Some(wait) = self.outbox.waits.pop_front_if(|wait| wait.batch <= batch) {
                        self.confirm(wait, now, fx);
                    }
                }
                Notice::Routed(batch) => {
                    while let Some(wait) = self.outbox.unrouted.pop_front_if(|wait| wait.batch <= batch) {
                        self.routed(wait, now, fx);
                    }
                }
                Notice::Answer(Address { slot, serial, .. }, Answer::Attached(attached)) => {
                    self.outbox.unopened.insert(serial, Unopened { slot, attached, items: Vec::new() });
                }
                Notice::Answer(to, answer) => self.log_answered(to.slot, to.serial, answer, now, fx),
                Notice::Owner(serial, facts) => self.owner_in_replica(serial, &facts, now, fx),
                Notice::Inherits(to) => self.allow_inherited(to.slot),
                Notice::Deliver(to, item) => self.deliver_logged(to.slot, to.serial, item, fx),
                Notice::Displaced(to, cause) => {
                    self.open_now(to.serial, now, fx);
                    if self
                        .outbox
                        .attachment(to.slot)
                        .is_some_and(|attachment| attachment.serial == to.serial)
                    {
                        let reason = if cause == Cause::NoQuorum {
                            Reason::ServerBusy
                        } else {
                            Reason::SessionTakenOver
                        };
                        self.dismiss(to.slot, reason, cause, now, fx);
                    }
                }
                Notice::Will(mut will) => {
                    self.source.will_of = will.owner.take();
                    self.deliver_will(*will, now, fx);
                    self.source.will_of = None;
                }
                Notice::QueuedWill(to, client, end) => self.note_queued_will(to, client, end),
                Notice::Event(client, event) => report_of_log(client.view(), &event, fx),
                Notice::Backlog(to, backlog) => self.note_backlog(to.slot, to.serial, backlog),
                Notice::Moved(to, end) => self.note_moved(to.slot, to.serial, end),
                Notice::Fetched(number, contents) => self.fetched(number, contents, fx),
                Notice::Refusing(filter, refuses) => {
                    self.outbox.set_refusing(filter, refuses, self.rng.next())
                }
                Notice::FullBuffers(ids) => self.outbox.full_buffers = ids,
                Notice::Expired(count) => self.dropped_many(None, count as usize, DropReason::Expired, fx),
                Notice::Count(Counted::TakenOver) => self.stats.session_takeovered += 1,
                Notice::Count(Counted::Discarded) => self.stats.session_discarded += 1,
                Notice::Count(Counted::Terminated) => self.stats.session_terminated += 1,
                Notice::Errand(errand) => self.take_errand(errand.0, errand.1, fx),
                Notice::RenewWills => self.renew_wills(),
                Notice::WillPublished(id, stamp) => {
                    let is_copy = |slot: &u32| self.outbox.wills.stamps.get(slot) == Some(&stamp);
                    if let Some(slot) = self.clients.find(&id).filter(is_copy) {
                        self.will_was_published(slot, now, fx);
                    }
                }
                Notice::Offer { key, is_in_charge } => {
                    self.take_work(&key, fx);
                    if is_in_charge {
                        self.end_orphaned_work(&key, fx);
                    }
                }
                Notice::Unwanted(is_unwanted) => self.outbox.switch_back.is_wanted = is_unwanted,
                Notice::Flush { index, shards } => {
                    let shard = self.subscriptions.destination.number();
                    self.outbox.extension(&Extension::Flushed { index, shard, shards });
                }
                Notice::Flushed(round, queued) => self.flushed(round, &queued, now, fx),
                Notice::Ids(ids) => self.outbox.ids = ids,
            }
        }
        self.feed_touched(fx);
        self.answer_pings(now, fx);
    }

    fn change_mode(&mut self, mode: Mode, now: Now, fx: &mut impl Effects) {
        match (self.outbox.is_ready(), mode == Mode::Ready) {
            (true, false) => self.outbox.wills.outage = (now, None),
            (false, true) => self.outbox.wills.outage.1 = Some(now),
            _ => {}
        }
        (self.outbox.mode, self.outbox.disturbed_at) = (mode, now);
        if self.outbox.wills.started == Default::default() {
            (self.outbox.wills.started, self.outbox.wills.outage.0) = (fx.stamp(), now);
        }
    }

    /// Publishes messages of [`Shard::rewrite_all`]. Returns the batch that brings some of them to the Raft log, if any.
    /// `writes` gets the tickets of retained and delayed messages.
    pub fn publish_all(
        &mut self,
        messages: &[Message],
        writes: &mut Vec<Ticket>,
        fx: &mut impl Effects,
    ) -> Option<u64> {
        let staged = self.outbox.staged_count;
        for message in messages {
            let write = self.publish_rewritten(&message.view(), None, fx);
            // Another shard may have taken the last place in the store.
            if write.is_none() && self.would_delay(message) {
                self.recording.failure = Some(DropReason::Delayed);
            }
            writes.extend(write);
            self.publish_follow_ups(None, fx);
        }
        (self.outbox.staged_count != staged).then(|| self.outbox.next_batch())
    }

    /// True if a message needs a place in the store of delayed messages.
    pub fn would_delay(&self, message: &Message) -> bool {
        let message = message.view();
        self.is_delayed(message.topic) && !crate::delayed::is_malformed(message.topic, message.created)
    }

    /// True if a batch is on a quorum of disks.
    pub fn is_logged(&self, batch: u64) -> bool {
        self.outbox.is_confirmed(batch)
    }

    /// True if a request that has waited for the Raft log since that time may wait on. `setting` is `session_quorum_wait`.
    pub fn may_wait(&self, setting: Option<Duration>, since: Now, now: Now) -> bool {
        now.since(since) < short_wait_ms(setting)
            || (setting.is_none() && self.outbox.patience.extends(since, now))
    }

    /// False while too much waits for the Raft log.
    pub fn log_has_capacity(&self) -> bool {
        !self.outbox.is_crowded()
    }

    /// True if disk or memory is short, so that the replicated sessions refuse some messages.
    pub fn is_log_short(&self) -> bool {
        self.outbox.scarcity.is_any()
    }

    /// True if the replicated sessions have to keep a message, but disk or memory do not allow that now.
    pub fn lacks_capacity_for(&self, message: &Message, fx: &impl Effects) -> bool {
        self.outbox.lacks_capacity_for(message.view().topic) && self.is_for_log(message, fx)
    }

    /// True if these messages together are for more queues than the Raft log takes now.
    pub fn are_too_heavy(&self, messages: &[Message], fx: &impl Effects) -> bool {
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
        self.outbox.refusal(message.view().topic).is_some() && self.is_for_log(message, fx)
    }

    /// True if the replicated sessions have to keep a message.
    pub fn is_for_log(&self, message: &Message, fx: &impl Effects) -> bool {
        let (mut targets, view) = (Targets::default(), message.view());
        self.subscriptions.look_up(&mut targets, view.topic, fx.interest());
        view.qos > QoS::AtMostOnce && targets.has_log
    }

    /// The number of connections that wait for the Raft log, and the longest wait in milliseconds.
    pub fn log_waits(&self, now: Now) -> (u64, u64) {
        let waits = self.outbox.waits.iter().filter(|wait| {
            !matches!(
                wait.then,
                Then::Release(_) | Then::ReleaseApplied(_) | Then::Read(_) | Then::Adopt | Then::Retained
            )
        });
        let serials: BTreeSet<u64> = waits.clone().map(|wait| wait.serial).collect();
        (serials.len() as u64, waits.map(|wait| now.since(wait.since)).max().unwrap_or(0))
    }

    pub(super) fn expire_waits(&mut self, now: Now, fx: &mut impl Effects) {
        if self.outbox.begins_sweep(now) {
            let overdue = self.outbox.take_overdue(now);
            // The first refusal may end the connection, and these waits are not in the outbox any more.
            for wait in &overdue {
                self.clients
                    .get_mut(wait.slot)
                    .into_iter()
                    .for_each(|client| forget_unlogged(client, [wait]));
            }
            for wait in overdue {
                self.refuse_overdue(wait, now, fx);
            }
            self.answer_pings(now, fx);
            self.let_pings_pass(now, fx);
            self.send_wills(now, fx);
            self.adopt_some(now, fx);
        }
    }
}

/// Requests, and the end of their waits.
impl Shard {
    /// A PINGREQ waits behind earlier answers for half of the keep-alive. A client that gets no PINGRESP would end its connection.
    fn let_pings_pass(&self, now: Now, fx: &mut impl Effects) {
        for wait in self.outbox.waits.iter().filter(|wait| now.since(wait.since) >= 500) {
            if let Some(conn) = self.clients.still_connected(wait.slot, wait.serial)
                && (1..=now.since(wait.since) / 500).contains(&self.clients[wait.slot].info.keepalive.into())
            {
                fx.let_pings_pass(conn);
            }
        }
    }

    /// Does `then` when all requests so far are on a quorum of disks.
    pub(super) fn wait_for_log(&mut self, slot: u32, serial: u64, then: Then, now: Now) {
        let setting = self.clients[slot].zone.session_quorum_wait;
        // These hold up a client id or a connection, and no client is refused at their end.
        let is_hold =
            matches!(then, Then::Release(_) | Then::ReleaseApplied(_) | Then::Read(_) | Then::Adopt);
        let is_patient = setting.is_none() && !is_hold;
        let (batch, until) = (self.outbox.next_batch(), now.plus(short_wait_ms(setting)));
        self.outbox.wait(Wait { batch, slot, serial, since: now, until, is_patient, then });
    }

    /// The same for an answer to a connected client. Back-pressure: the client is not read while too much waits.
    pub(super) fn answer_after_log(&mut self, slot: u32, then: Then, now: Now, fx: &mut impl Effects) {
        self.wait_for_log(slot, self.clients[slot].serial, then, now);
        if let State::Connected { conn, session } = &self.clients[slot].state
            && (self.outbox.is_crowded()
                || session.has_many_pending_acks()
                || self.outbox.is_slowed(self.clients[slot].serial))
        {
            fx.pause(*conn);
        }
    }

    /// Lets the answer to a PUBLISH wait if the Raft log has to know of it, and returns true then. `staged`: the count of the outbox
    /// before the message was dispatched.
    #[inline(never)]
    #[allow(clippy::too_many_arguments, reason = "a client, its answer, and its ticket")]
    pub(super) fn log_publish(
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
            _ if is_staged => publisher(client),
            _ => return false,
        };
        let State::Connected { conn, session } = &mut client.state else { return false };
        let conn = *conn;
        if !is_staged {
            self.outbox.flush_staged();
        }
        let weight = self.outbox.weight_of_staged();
        let refusal = self.outbox.refusal_of_staged();
        let refusal = refusal
            .filter(|_| !self.outbox.admits_weight(weight) || !spares(session, self.outbox.attachment(slot)));
        if refusal.is_some() || !self.outbox.publish(by) {
            self.outbox.unstage();
            self.dropped_many(Some(slot), 1, refusal.unwrap_or(DropReason::NoCapacity), fx);
            self.refuse_publish(slot, conn, ack, fx);
            return true;
        }
        session.defer_ack(ack);
        if let Publisher::Once(_, handle, id) = by
            && let Some(last) = self.outbox.attachment(slot).map(|own| own.last_published)
            && last.id == id
        {
            self.outbox.lazy_extension(&Extension::Fingerprint(handle, last));
        }
        self.outbox.slow_down(client.serial, weight);
        let ticket = self.tickets.hold(ticket);
        self.await_ticket(slot, conn, ack, reason, ticket, fx);
        self.answer_after_log(slot, Then::Publish { ack, ticket }, now, fx);
        true
    }

    /// Takes the fingerprint of a QoS 2 message. Returns true if the Raft log has the message already, under a doubtful identifier.
    #[inline(never)]
    pub(super) fn answers_repetition(
        &mut self,
        slot: u32,
        published: &Published<'_>,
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
        // The request has no message, and ends the doubt.
        is_repeated && self.log_publish(slot, ack, Reason::Success, None, staged, now, fx)
    }

    /// Requests all messages of a burst with QoS 1, and lets their answers wait. `ack` and `first` are those of the first message.
    #[inline(never)]
    pub(super) fn log_burst(
        &mut self,
        slot: u32,
        ack: AckTicket,
        burst: &Burst<'_>,
        first: &MessageRef<'_>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let client = &mut self.clients[slot];
        let by = publisher(client);
        let State::Connected { conn, session } = &mut client.state else { return };
        let (conn, ack) = (*conn, session.defer_burst(ack, burst));
        let (publication, head) = (self.publications.last(), &mut self.buffers.frame);
        frame::begin(
            head,
            Head { publication, reach: Reach::Everyone, retained: None, is_burst: false, is_ordered: false },
        );
        first.encode_head(head);
        if !self.outbox.publish_all(by, head, burst.payloads()) {
            self.dropped_many(Some(slot), ack.messages(), DropReason::NoCapacity, fx);
            return self.refuse_publish(slot, conn, ack, fx);
        }
        let weight = self.outbox.weight_of(first.topic);
        self.outbox.add_weight(weight * ack.messages() as u64);
        self.outbox.slow_down(client.serial, weight);
        let ticket = self.tickets.hold(None);
        self.await_ticket(slot, conn, ack, Reason::Success, ticket, fx);
        self.answer_after_log(slot, Then::Publish { ack, ticket }, now, fx);
    }

    /// Takes an acknowledgement of a client with a replicated session; with a PUBACK, also those at the start of `rest`. Returns their
    /// length.
    #[inline(never)]
    pub(super) fn log_acks(
        &mut self,
        slot: u32,
        ack: &Ack<'_>,
        rest: &[u8],
        now: Now,
        fx: &mut impl Effects,
    ) -> usize {
        self.log_ack(slot, ack, now, fx);
        let is_puback = |next: &Ack<'_>| next.kind == AckKind::Puback && ack.kind == AckKind::Puback;
        let mut used = 0;
        while let Some(next) = Ack::plain(&rest[used..]).filter(is_puback) {
            used += Ack::PLAIN_BYTES;
            self.stats.packets_received += 1;
            self.clients[slot].info.counts.packets_in += 1;
            self.take_ack(slot, &next, now, fx);
        }
        used
    }

    /// PUBREL and PUBCOMP let the client use a packet identifier again, so they leave only when no node can take it for the old
    /// message.
    fn log_ack(&mut self, slot: u32, ack: &Ack<'_>, now: Now, fx: &mut impl Effects) {
        let (kind, id) = (ack.kind, ack.packet_id);
        let change = match kind {
            AckKind::Pubrec if !ack.reason.is_error() => {
                self.forget_received(slot, id);
                Change::Received(id)
            }
            AckKind::Pubrel => Change::Released(id),
            _ => return self.take_ack(slot, ack, now, fx),
        };
        self.outbox.change(slot, change);
        self.answer_after_log(slot, Then::Ack { kind, id }, now, fx);
    }

    fn take_ack(&mut self, slot: u32, ack: &Ack<'_>, now: Now, fx: &mut impl Effects) {
        let client = &mut self.clients[slot];
        let State::Connected { conn, session } = &mut client.state else { return };
        let request = session.receive_ack(ack, now, fx.out(*conn));
        if count_ack(&mut self.stats, ack.kind, ack.reason, matches!(request, Some(Request::Missed))) {
            client.info.counts.released();
        }
        if matches!(request, Some(Request::Acked)) {
            self.stats.messages_acked += 1;
            self.outbox.change(slot, Change::Taken(ack.packet_id));
            if !client.mailbox.is_unused() {
                self.pump(slot, fx);
            }
        }
    }

    /// Tells the Raft log of a new or changed subscription, if the session is replicated.
    pub(super) fn log_subscription(&mut self, slot: u32, group: Option<&str>, filter: &str) {
        if self.clients[slot].is_replicated
            && let Some(own) =
                self.subscriptions.key(group, filter).and_then(|key| self.clients[slot].subscription(key))
        {
            self.outbox.change(slot, Change::Subscribe(self.subscription_for_log(slot, own)));
        }
    }

    pub(super) fn subscription_for_log(&self, slot: u32, own: Subscription) -> request::Subscription {
        request::Subscription {
            filter: self.subscriptions.text(own).into(),
            options: own.options().pack(),
            is_exclusive: own.group().is_none() && self.subscriptions.is_exclusive(slot, own.filter),
        }
    }

    fn confirm(&mut self, wait: Wait, now: Now, fx: &mut impl Effects) {
        let Wait { slot, serial, .. } = wait;
        let conn = self.clients.still_connected(slot, serial);
        match (wait.then, conn) {
            (then @ (Then::Suback { .. } | Then::Adopt | Then::ReleaseApplied(_) | Then::Read(_)), _) => {
                return self.outbox.unrouted.push_back(Wait { then, ..wait });
            }
            (Then::Release(id), _) => self.release_claim(&id, serial, fx),
            (Then::Attach, _) if self.outbox.unopened.contains_key(&serial) => {}
            (Then::Attach, _) if !self.has_log() => {
                self.log_answered(slot, serial, Answer::NoSession, now, fx)
            }
            (Then::Attach, _) => {
                // A snapshot has skipped the answer. After a reset, a second attach would publish the will of the first one.
                match self.attaching(slot, serial).map(|attaching| attaching.since) {
                    Some(since) if self.is_still_newest(slot, since, None, now) => {
                        self.log_answered(slot, serial, Answer::AskAgain { rival_at: None }, now, fx)
                    }
                    Some(_) => self.give_up_attaching(slot, Reason::ServerUnavailable, fx),
                    None => {}
                }
            }
            (Then::Publish { ticket, .. }, _) => _ = self.end_hold(ticket, Reason::Success, fx),
            (Then::Ack { kind, id }, Some(_)) => {
                self.take_ack(slot, &Ack::new(kind, id, Reason::Success), now, fx)
            }
            (Then::Unsuback { id, codes }, _) => {
                self.pending.remove_suback(serial);
                if let Some(conn) = conn {
                    self.answer_unsubscribe(slot, conn, id, &codes, fx);
                    self.pump(slot, fx);
                }
            }
            (Then::Retained, _) => self.confirm_retained(slot, serial, fx),
            (_, None) => {}
        }
        if let Some(conn) = conn {
            self.read_on(slot, conn, now, fx);
        }
    }

    fn confirm_retained(&mut self, slot: u32, serial: u64, fx: &mut impl Effects) {
        if self.clients.still_connected(slot, serial).is_some()
            && let Some(attachment) = self.outbox.attachment(slot)
        {
            attachment.awaits_retained = false;
            self.pump(slot, fx);
        }
    }

    fn routed(&mut self, Wait { slot, serial, then, .. }: Wait, now: Now, fx: &mut impl Effects) {
        match then {
            Then::Suback { id, codes } => {
                self.when_routes_in(
                    Extent::Cluster,
                    Pending::Subscribe { slot, serial, packet_id: id, codes },
                    now,
                    fx,
                );
            }
            Then::ReleaseApplied(id) => self.release_claim(&id, serial, fx),
            Then::Read(serial) => self.read_again(slot, serial, now, fx),
            _ => self.when_routes_in(Extent::Delivered, Pending::Adopt { slot, serial }, now, fx),
        }
    }

    /// No quorum has confirmed a request in time. It may still do so if the leader has got it.
    fn refuse_overdue(&mut self, Wait { slot, serial, then, .. }: Wait, now: Now, fx: &mut impl Effects) {
        match &then {
            Then::Release(id) | Then::ReleaseApplied(id) => return self.release_claim(id, serial, fx),
            Then::Read(serial) => return self.read_again(slot, *serial, now, fx),
            Then::Adopt => return self.give_up_adopting(slot, serial, now, fx),
            Then::Attach if self.attaching(slot, serial).is_some() => {
                self.give_up_attaching(slot, Reason::QuotaExceeded, fx)
            }
            Then::Suback { .. } | Then::Unsuback { .. } => self.pending.remove_suback(serial),
            Then::Retained => return self.confirm_retained(slot, serial, fx),
            _ => {}
        }
        if let Then::Publish { ack, ticket } = then {
            self.tickets.cancel(ticket);
            let client = self.clients.get(slot).filter(|client| client.serial == serial);
            self.dropped_many(client.map(|_| slot), ack.messages(), DropReason::NoQuorum, fx);
        } else {
            self.stats.durable_refused += 1;
        }
        let Some(conn) = self.clients.still_connected(slot, serial) else { return };
        let client = &mut self.clients[slot];
        client.publisher.iter_mut().for_each(|publisher| publisher.routes.trail.forget());
        match then {
            // A QoS 2 message of a replicated session comes exactly once only if the client repeats it with its packet identifier.
            Then::Publish { ack, .. }
                if client.info.version.is_v5()
                    && !(client.is_replicated && ack.qos2_packet_id().is_some()) =>
            {
                self.refuse_publish(slot, conn, ack, fx);
                self.read_on(slot, conn, now, fx);
            }
            _ => self.dismiss(slot, Reason::QuotaExceeded, Cause::NoQuorum, now, fx),
        }
    }
}

/// A session in memory must not confirm a QoS 2 message to its next connection that the Raft log may never get.
pub(super) fn forget_unlogged<'a>(client: &mut Client, waits: impl IntoIterator<Item = &'a Wait>) {
    let is_kept = client.is_kept_here();
    let State::Connected { session, .. } = &mut client.state else { return };
    if is_kept && session.has_pending_acks() && session.awaiting_rel() > 0 {
        for wait in waits.into_iter().filter(|wait| wait.serial == client.serial) {
            if let Then::Publish { ack, .. } = wait.then {
                session.forget_publish(ack);
            }
        }
    }
}

/// Before 5.0 a refusal ends the connection, and the client repeats its message first thing. A consumer that also publishes would
/// never get to empty its queue. So it may publish a few messages while it has some to acknowledge.
fn spares(session: &Session, attachment: Option<&mut Attachment>) -> bool {
    let is_consuming =
        |own: &Attachment| !session.version().is_v5() && (session.inflight() > 0 || own.feed.is_some());
    attachment.filter(|own| is_consuming(own) && own.spared < SPARED_MAX).map(|own| own.spared += 1).is_some()
}

/// The publisher of a client's message, unless its replicated session notes the packet identifier.
fn publisher(client: &Client) -> Publisher {
    // Such a connection outlives a refusal. Its client may miss that and repeat the message, which later ones must not overtake.
    let outlives = client.expiry > 0 && client.info.version.is_v5();
    if outlives { Publisher::Any } else { Publisher::Connection(client.serial) }
}

/// Messages out of the Raft log.
impl Shard {
    /// Gives connections the messages that they have missed, and ends those that do not hold their session any more.
    fn resync(&mut self, held: Vec<Held>, now: Now, fx: &mut impl Effects) {
        while self.open_next(now, fx) {}
        let mut kept = BTreeSet::new();
        for Held { address: Address { slot, serial, .. }, handle, expiry, items } in held {
            let Some(own) = self.outbox.attachment(slot).filter(|own| own.handle == handle) else {
                // The connection has not heard of its session, or has given it back.
                let detach = Change::Detach { sent: u64::MAX, expiry, will: None };
                self.outbox.request(&request::Request::Session(handle, detach));
                // Without its will, that attachment can be replaced by a second one.
                if self.attaching(slot, serial).is_some_and(|attaching| attaching.waiting.is_some()) {
                    self.attach(slot, now, fx);
                }
                continue;
            };
            let received = own.received;
            kept.insert(slot);
            for item in items.into_iter().filter(|item| item.position >= received) {
                match &self.clients[slot].state {
                    State::Connected { session, .. }
                        if session.unacknowledged(packet_id(item.position)).is_some() =>
                    {
                        self.note_moved(slot, serial, item.position + 1)
                    }
                    _ => self.deliver_logged(slot, serial, item.into(), fx),
                }
            }
        }
        for slot in self.clients.slots() {
            if self.outbox.attachment(slot).is_some() && !kept.contains(&slot) {
                self.dismiss(slot, Reason::ServerBusy, Cause::NoQuorum, now, fx);
            }
        }
    }
}
