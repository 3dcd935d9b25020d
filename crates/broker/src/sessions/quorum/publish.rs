//! Sends the messages of clients to the Raft log, and delays their acknowledgements until a quorum has them.

use model::DropReason;
use model::routing::frame::{self, FrameHeader, FrameRecipients};
use mqtt::session::{AckTicket, Burst, Session};
use mqtt::{MessageRef, Now, Reason};
use replica::SessionGroups;
use replica::request::{Extension, Publisher};

use crate::clients::client::{Client, State};
use crate::clients::tickets::DeferredAck;
use crate::sessions::allowance::SPARED_MAX;
use crate::sessions::quorum::attachment::Attachment;
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::sessions::quorum::relay_order::encode_publish_once;
use crate::{Directory, Effects, Shard, Ticket};

impl Shard {
    /// Delays the acknowledgement of a PUBLISH if the Raft log has to commit it first, and then returns true. `staged_message` is
    /// the `staged_count` of the outbox before the message was dispatched.
    #[inline(never)]
    #[allow(clippy::too_many_arguments, reason = "a client, its answer, and its ticket")]
    pub(in crate::sessions) fn log_publish(
        &mut self,
        slot: u32,
        ack: AckTicket,
        reason: Reason,
        mut ticket: Option<Ticket>,
        staged: u64,
        now: Now,
        fx: &mut impl Effects,
    ) -> bool {
        let (client, outbox) = (&mut self.clients[slot], &mut self.sessions.outbox);
        let is_staged = outbox.staged_count != staged;
        let (by, source) = match (ack.qos2_packet_id(), outbox.attachment_mut(slot)) {
            (Some(id), Some(own)) => (Publisher::Once(client.serial, own.handle, id), Some(own.group)),
            _ if is_staged => (publisher_for_log(client), None),
            _ => return false,
        };
        let State::Connected { conn, .. } = client.state else { return false };
        if !is_staged {
            outbox.flush_staged();
        }
        let relayed = source.map(|source| (source, outbox.staged().groups().without(source.into())));
        let relayed = relayed.filter(|(_, targets)| !targets.is_empty());
        let refusal = outbox.refusal_of_staged().or_else(|| match relayed {
            Some((source, targets)) => self.sessions.outbox.relay_refusal(source, targets, now),
            None => ack.qos2_packet_id().and_then(|_| self.sessions.outbox.refusal_of_partial_commit(now)),
        });
        let (client, outbox) = (&mut self.clients[slot], &mut self.sessions.outbox);
        let State::Connected { session, .. } = &mut client.state else { return false };
        let refusal = refusal.filter(|reason| {
            *reason == DropReason::NoQuorum
                || !outbox.admits_weight_of_staged()
                || !use_shortage_allowance(session, outbox.attachment_mut(slot))
        });
        let is_taken = refusal.is_none()
            && match source {
                Some(source) => outbox.publish_in(source, staged, |out, all| encode_publish_once(out, by, source, all)),
                None => outbox.publish(by, staged),
            };
        if !is_taken {
            self.sessions.outbox.trace_refusal_of_staged(
                refusal.unwrap_or(DropReason::NoCapacity),
                &self.subscriptions,
                fx,
            );
            self.sessions.outbox.discard_staged();
            self.sessions.outbox.missed.forget_since(staged);
            self.sessions.relays.held = None;
            self.reporter().record_drops(Some(slot), 1, refusal.unwrap_or(DropReason::NoCapacity), fx);
            self.clients.refuse_publish(slot, conn, ack, fx);
            return true;
        }
        session.defer_ack(ack);
        if let (Publisher::Once(_, handle, id), Some(source)) = (by, source)
            && let Some(last) = outbox.attachment_mut(slot).map(|own| own.last_published)
            && last.id == id
        {
            outbox.push_lazy_extension(source, &Extension::Fingerprint(handle, last));
        }
        let lagging = outbox.slow_down(client.serial);
        let mut groups = outbox.groups_since(staged);
        if !outbox.missed.is_empty() {
            let answer = DeferredAck { slot, serial: client.serial, ack, reason };
            let hold = || *ticket.insert(self.tickets.add_hold(ticket));
            groups = groups.union(outbox.missed.delay_answer(staged, answer, hold));
        }
        if let Some(held) = &mut self.sessions.relays.held {
            held.answer = Some((publisher_for_log(client), ack, *ticket.insert(self.tickets.add_hold(ticket))));
        }
        if self.sessions.outbox.is_divided() {
            self.sessions.await_relayed_records(slot, &mut ticket, now, &mut self.clients, &mut self.tickets);
        }
        self.answer_publish_after_log(slot, groups, ack, reason, ticket, now, fx);
        if !lagging.is_empty() {
            self.sessions.outbox.pause_until_applied_in(slot, lagging, now, &mut self.clients, fx);
        }
        if let Some(source) = source {
            let of_follow_ups = std::mem::take(&mut self.sessions.relays.follow_up_targets);
            let targets = relayed.map_or(of_follow_ups, |(_, targets)| targets.union(of_follow_ups));
            self.quorum().slow_down_for_relays(slot, source, targets, now, fx);
        }
        true
    }

    /// Sends a burst of QoS 1 messages to the Raft log, and delays their PUBACKs. `ack` and `first` belong to the first
    /// message.
    #[inline(never)]
    pub(in crate::sessions) fn log_burst(
        &mut self,
        slot: u32,
        ack: AckTicket,
        (burst, first): (&Burst<'_>, &MessageRef<'_>),
        groups: SessionGroups,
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
        if !self.sessions.outbox.publish_all(groups, by, first.topic, ack.message_count(), head, burst.payloads()) {
            self.reporter().record_drops(Some(slot), ack.message_count(), DropReason::NoCapacity, fx);
            return self.clients.refuse_publish(slot, conn, ack, fx);
        }
        let lagging = self.sessions.outbox.slow_down(client.serial);
        self.answer_publish_after_log(slot, groups, ack, Reason::Success, None, now, fx);
        if !lagging.is_empty() {
            self.sessions.outbox.pause_until_applied_in(slot, lagging, now, &mut self.clients, fx);
        }
    }
}

impl RaftOutbox {
    /// The reason why [`Shard::log_publish`] would refuse a message of a replicated session for the plain subscribers in `groups`.
    pub(in crate::sessions) fn certain_refusal(
        &mut self,
        slot: u32,
        groups: SessionGroups,
        topic: &str,
        clients: &Directory,
    ) -> Option<DropReason> {
        let reason = self.refusal_reason(groups, topic)?;
        let State::Connected { session, .. } = &clients[slot].state else { return None };
        (!has_shortage_allowance(session, self.attachment_mut(slot)?)).then_some(reason)
    }
}

/// True if a consumer with unacknowledged messages may publish a few messages despite a shortage. Before MQTT 5.0 a refusal
/// closes the connection, and the client resends its PUBLISH first, so it could never empty its queue.
fn has_shortage_allowance(session: &Session, own: &Attachment) -> bool {
    !session.version().is_v5() && (session.inflight_count() > 0 || own.feed.is_some()) && own.spared < SPARED_MAX
}

fn use_shortage_allowance(session: &Session, attachment: Option<&mut Attachment>) -> bool {
    attachment.filter(|own| has_shortage_allowance(session, own)).map(|own| own.spared += 1).is_some()
}

/// Identifies the publisher to the Raft log, for a message whose packet identifier no replicated session records.
fn publisher_for_log(client: &Client) -> Publisher {
    // Never withdraw the message of a persistent MQTT 5.0 session, whose connection stays open after a refusal. The client
    // may miss the refusal and resend the message, and later messages must not overtake it.
    let outlives = client.expiry > 0 && client.info.version.is_v5();
    if outlives { Publisher::Any } else { Publisher::Connection(client.serial) }
}
