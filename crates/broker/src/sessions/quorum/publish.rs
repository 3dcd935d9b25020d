//! Sends the messages of clients to the Raft log, and delays their acknowledgements until a quorum has them.

use mqtt::session::{AckTicket, Burst, Session};
use mqtt::{MessageRef, Now, Reason};

use crate::clients::client::{Client, State};
use crate::drops::DropReason;
use crate::effects::{Effects, Ticket};
use crate::replica::request::{Extension, Publisher};
use crate::routing::frame::{self, FrameHeader, FrameRecipients};
use crate::sessions::allowance::SPARED_MAX;
use crate::sessions::quorum::attachment::Attachment;
use crate::sessions::quorum::wait::AfterCommit;
use crate::shard::Shard;

impl Shard {
    /// Delays the acknowledgement of a PUBLISH if the Raft log has to commit it first, and then returns true. `staged` is
    /// the `staged_count` of the outbox before the message was dispatched.
    #[inline(never)]
    #[allow(clippy::too_many_arguments, reason = "a client, its answer, and its ticket")]
    pub(in crate::sessions) fn log_publish(
        &mut self,
        slot: u32,
        ack: AckTicket,
        reason: Reason,
        ticket: Option<Ticket>,
        staged: u64,
        now: Now,
        fx: &mut impl Effects,
    ) -> bool {
        let (client, is_staged) = (&mut self.clients[slot], self.sessions.outbox.staged_count != staged);
        let by = match (ack.qos2_packet_id(), self.sessions.outbox.attachment_mut(slot)) {
            (Some(id), Some(attachment)) => Publisher::Once(client.serial, attachment.handle, id),
            _ if is_staged => publisher_for_log(client),
            _ => return false,
        };
        let State::Connected { conn, session } = &mut client.state else { return false };
        let conn = *conn;
        if !is_staged {
            self.sessions.outbox.flush_staged();
        }
        let weight = self.sessions.outbox.weight_of_staged();
        let refusal = self.sessions.outbox.refusal_of_staged();
        let refusal = refusal.filter(|_| {
            !self.sessions.outbox.admits_weight(weight)
                || !use_shortage_allowance(session, self.sessions.outbox.attachment_mut(slot))
        });
        if refusal.is_some() || !self.sessions.outbox.publish(by) {
            self.sessions.outbox.discard_staged();
            self.record_drops(Some(slot), 1, refusal.unwrap_or(DropReason::NoCapacity), fx);
            self.refuse_publish(slot, conn, ack, fx);
            return true;
        }
        session.defer_ack(ack);
        if let Publisher::Once(_, handle, id) = by
            && let Some(last) = self.sessions.outbox.attachment_mut(slot).map(|own| own.last_published)
            && last.id == id
        {
            self.sessions.outbox.push_lazy_extension(&Extension::Fingerprint(handle, last));
        }
        self.sessions.outbox.slow_down(client.serial, weight);
        let ticket = self.tickets.add_hold(ticket);
        self.defer_ack_to_ticket(slot, conn, ack, reason, ticket, fx);
        self.answer_after_log(slot, AfterCommit::Publish { ack, ticket }, now, fx);
        true
    }

    /// Sends a burst of QoS 1 messages to the Raft log, and delays their PUBACKs. `ack` and `first` belong to the first
    /// message.
    #[inline(never)]
    pub(in crate::sessions) fn log_burst(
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
        if !self.sessions.outbox.publish_all(by, head, burst.payloads()) {
            self.record_drops(Some(slot), ack.message_count(), DropReason::NoCapacity, fx);
            return self.refuse_publish(slot, conn, ack, fx);
        }
        let weight = self.sessions.outbox.fan_out_weight(first.topic);
        self.sessions.outbox.add_weight(weight * ack.message_count() as u64);
        self.sessions.outbox.slow_down(client.serial, weight);
        let ticket = self.tickets.add_hold(None);
        self.defer_ack_to_ticket(slot, conn, ack, Reason::Success, ticket, fx);
        self.answer_after_log(slot, AfterCommit::Publish { ack, ticket }, now, fx);
    }
}

/// True if a consumer with unacknowledged messages may publish a few messages despite a shortage. Before MQTT 5.0 a refusal
/// closes the connection, and the client resends its PUBLISH first, so it could never empty its queue.
fn use_shortage_allowance(session: &Session, attachment: Option<&mut Attachment>) -> bool {
    let is_consuming =
        |own: &Attachment| !session.version().is_v5() && (session.inflight_count() > 0 || own.feed.is_some());
    attachment.filter(|own| is_consuming(own) && own.spared < SPARED_MAX).map(|own| own.spared += 1).is_some()
}

/// Identifies the publisher to the Raft log, for a message whose packet identifier no replicated session records.
fn publisher_for_log(client: &Client) -> Publisher {
    // Never withdraw the message of a persistent MQTT 5.0 session, whose connection stays open after a refusal. The client
    // may miss the refusal and resend the message, and later messages must not overtake it.
    let outlives = client.expiry > 0 && client.info.version.is_v5();
    if outlives { Publisher::Any } else { Publisher::Connection(client.serial) }
}
