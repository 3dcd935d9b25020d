//! The observers of a published message: their follow-up messages, their records, and their hold on its acknowledgement.

use mqtt::session::AckTicket;
use mqtt::{MessageRef, Now, QoS};
use replica::PublishOrigin;

use super::dispatch::{ObserverOutcome, Recipients};
use crate::clients::client::State;
use crate::sessions::{PublishAnswer, PublishMark};
use crate::{Effects, Shard, Ticket};

impl Shard {
    /// Reports a published message to the observers. For a client's message, also publishes the messages derived from it,
    /// and returns whether there were any. As in EMQ X 4.4 these go first, so the acknowledgement waits for their commit
    /// too.
    #[inline(never)]
    pub(crate) fn observe_published(
        &mut self,
        from: Option<u32>,
        message: &MessageRef<'_>,
        is_retained: bool,
        fx: &mut impl Effects,
    ) -> (ObserverOutcome, bool) {
        self.clients.report_published(from, message, is_retained, &self.subscriptions, &self.source, fx);
        if from.is_none() {
            fx.drain_records(|records| self.log_records(records));
            return (ObserverOutcome::Done, false);
        }
        let qos = if self.clients.is_qos_lowered(from, message, &self.source) { self.source.qos } else { message.qos };
        self.source.follow_up_ticket = None;
        let follow_up = |shard: &mut Shard| {
            shard.sessions.keep_records_with_packet_id(from, qos, &mut shard.source);
            shard.publish_follow_ups(from, fx)
        };
        match self.with_records_required(PublishOrigin::Client(qos), follow_up) {
            Ok(has_published) if self.source.recording.wants_hold => (ObserverOutcome::Held, has_published),
            Ok(_) if self.source.follow_up_ticket.is_some() => (ObserverOutcome::Retained, true),
            Ok(has_published) => (ObserverOutcome::Done, has_published),
            Err(reason) => {
                self.reporter().record_drop(from, message, reason, fx);
                (ObserverOutcome::Refused, false)
            }
        }
    }

    /// Answers a PUBLISH with QoS 1 or 2 as its observers demand.
    #[cold]
    #[inline(never)]
    #[allow(clippy::too_many_arguments, reason = "a client, its answer, and its ticket")]
    pub(super) fn answer_observed_publish(
        &mut self,
        slot: u32,
        ack: AckTicket,
        recipients: &Recipients,
        mut ticket: Option<Ticket>,
        mark: PublishMark,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let State::Connected { conn, session } = &self.clients[slot].state else { return };
        let (conn, has_many) = (*conn, session.has_many_pending_acks());
        if matches!(recipients.observed, ObserverOutcome::Held | ObserverOutcome::Retained) {
            ticket = self.tickets.join(self.source.follow_up_ticket.take(), ticket);
        }
        match recipients.observed {
            ObserverOutcome::Done | ObserverOutcome::Retained => {}
            ObserverOutcome::Refused => return self.clients.refuse_publish(slot, conn, ack, fx),
            ObserverOutcome::Held => fx.pass_ticket_to_observers(*ticket.insert(self.tickets.add_hold(ticket))),
        }
        let reason = recipients.reason(ack.qos());
        self.answer_when_kept(PublishAnswer { slot, conn, ack, reason, ticket, mark }, now, fx);
        if has_many && recipients.observed != ObserverOutcome::Done {
            fx.pause(conn);
        }
    }

    /// Logs the records of the observers, and publishes the messages of [`crate::ObserverEffects::next_follow_up`]. Returns true if any
    /// message was published. The driver passes `None` as `client`.
    #[inline(never)]
    pub fn publish_follow_ups(&mut self, client: Option<u32>, fx: &mut impl Effects) -> bool {
        let cause = client.and_then(|slot| match self.clients[slot].state {
            State::Connected { conn, .. } => Some(conn),
            _ => None,
        });
        let mut has_published = false;
        fx.drain_records(|records| self.log_records(records));
        while let Some(message) = fx.next_follow_up(cause) {
            let (mark, message) = (self.sessions.publish_mark(), message.view());
            if let (true, Some(slot), PublishOrigin::Client(qos)) = (message.retain, client, self.source.recording.root)
                && qos.min(message.qos) > QoS::AtMostOnce
            {
                self.source.follow_up_wait = Some(self.sessions.retained_wait(&self.clients[slot], qos, fx));
            }
            self.publish_local(&message, fx);
            self.source.follow_up_wait = None;
            self.sessions.keep_follow_up_with_packet_id(mark, &self.clients, &mut self.source);
            fx.drain_records(|records| self.log_records(records));
            has_published = true;
        }
        has_published
    }
}
