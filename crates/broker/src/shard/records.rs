//! The records of observers go into the Raft log, and the answer to their message waits for them (ADR 0043).

use std::sync::atomic::Ordering;
use std::time::Duration;

use mqtt::packet::Publish;
use mqtt::session::AckTicket;
use mqtt::{Epoch, MessageRef, Now, QoS};

use super::Shard;
use super::dispatch::{Observed, Recipients};
use crate::client::{ConnId, State};
use crate::drops::DropReason;
use crate::effects::{Effects, Ticket};
use crate::event::{Event, Profile};
use crate::replicated::notice::Mode;
use crate::replicated::records::{Buffer, Recording, Records, Root, Trigger};
use crate::replicated::short_wait_ms;

/// The side of the driver.
impl Shard {
    /// False if [`Shard::blockage`] has nothing for any buffer.
    pub fn has_blockage(&self) -> bool {
        !self.outbox.full_buffers.is_empty() || self.outbox.scarcity.is_any() || self.log_blockage().is_some()
    }

    /// The reason why a message with a record for this buffer has to wait.
    pub fn blockage(&self, buffer: &Buffer) -> Option<DropReason> {
        self.outbox
            .full_buffers
            .contains(&buffer.id)
            .then_some(DropReason::BufferFull)
            .or(self.log_blockage())
            .or(self.outbox.scarcity.refuses_buffer(&buffer.id).then_some(DropReason::NoCapacity))
    }

    /// True if a PUBLISH that has met a blockage at that time may wait on. `setting` is `session_quorum_wait`.
    pub fn may_wait_for_buffer(&self, setting: Option<Duration>, since: Now, now: Now) -> bool {
        match self.log_blockage() {
            Some(_) => self.may_wait(setting, since, now),
            None => now.since(since) < short_wait_ms(setting),
        }
    }

    /// All records so far are in the Raft log once this batch [is logged](Shard::is_logged).
    pub fn batch_of_records(&self) -> u64 {
        self.outbox.latest_batch()
    }

    fn log_blockage(&self) -> Option<DropReason> {
        if self.outbox.mode != Mode::Ready {
            return Some(DropReason::NoQuorum);
        }
        self.outbox.is_crowded().then_some(DropReason::NoCapacity)
    }

    /// Shows the event that a PUBLISH to this final topic would cause.
    pub fn preview<T>(
        &self,
        conn: ConnId,
        topic: &str,
        publish: &Publish<'_>,
        created: Epoch,
        look: impl FnOnce(&Event<'_>) -> Option<T>,
    ) -> Option<T> {
        let client = Profile(&self.clients[self.clients.at(conn)?]);
        let Publish { payload, properties, retain, dup, .. } = *publish;
        let qos = client.0.message_qos(publish.qos);
        let message = &MessageRef {
            topic,
            payload,
            properties,
            qos,
            retain,
            created,
            expiry: None,
            publisher: client.id().as_bytes(),
        };
        look(&Event::Published {
            client: Some(client),
            message,
            is_retained: retain,
            is_dup: dup,
            is_lowered: qos < publish.qos,
        })
    }

    /// Sets whether the next PUBLISH is refused, before it has any effect.
    pub fn refuse_next_publish(&mut self, reason: Option<DropReason>) {
        self.recording.refusal = reason;
    }

    /// Runs `publish`, and returns its result unless the Raft log has not taken a record of a message with QoS 1 or 2.
    pub fn with_all_records<T>(
        &mut self,
        root: Root,
        publish: impl FnOnce(&mut Shard) -> T,
    ) -> Result<T, DropReason> {
        self.recording = Recording { root, ..Recording::default() };
        let result = publish(self);
        self.recording.root = Root::Unknown;
        self.recording.failure.map_or(Ok(result), Err)
    }

    /// Requests records unless one of their buffers has a blockage, and returns [their batch](Shard::batch_of_records).
    pub fn log_all_records(&mut self, records: &mut Records) -> Option<u64> {
        if records.buffers().any(|buffer| self.blockage(buffer).is_some()) {
            return None;
        }
        self.with_all_records(Root::Feature(QoS::AtLeastOnce), |shard| shard.log_records(records)).ok()?;
        Some(self.batch_of_records())
    }

    /// Requests records for their buffers.
    pub fn log_records(&mut self, records: &mut Records) {
        self.recording.wants_hold |= std::mem::take(&mut records.wants_hold);
        // A message that is too large gets none of its records, as its client will repeat it.
        let is_too_much = self.outbox.is_full() || records.has_overflowed();
        records.drain(|buffer, trigger, message, is_refused| {
            let is_of_message = trigger != Trigger::Event;
            // Subscribers get the message of a feature or a will in any case, so its records may pass the limit.
            let (is_refusable, is_last_copy) = match (self.recording.root, trigger) {
                (_, Trigger::Event) => (false, false),
                (Root::Client(qos), _) => (qos > QoS::AtMostOnce, false),
                (Root::Feature(qos), _) | (Root::Unknown, Trigger::Published(qos)) => {
                    (false, qos > QoS::AtMostOnce)
                }
            };
            let outbox = &mut self.outbox;
            // Observers learn a little later than the shard that the dead letters are below their limit again.
            let is_refused = is_refused && outbox.full_buffers.contains(&buffer.dead_id);
            let failure = match message {
                _ if outbox.mode == Mode::Off || (is_refusable && outbox.mode != Mode::Ready) => {
                    DropReason::NoQuorum
                }
                _ if !is_last_copy && (is_refused || outbox.full_buffers.contains(&buffer.id)) => {
                    DropReason::BufferFull
                }
                _ if is_too_much || outbox.scarcity.refuses_buffer(&buffer.id) => DropReason::NoCapacity,
                _ if outbox.is_crowded() && !is_last_copy && !is_refusable => DropReason::NoCapacity,
                None => DropReason::NoCapacity,
                Some(message) => {
                    outbox.staged_count += u64::from(is_of_message);
                    return outbox.append_record(buffer, message);
                }
            };
            if is_refusable || is_last_copy {
                self.recording.failure = Some(failure);
            }
            buffer.dropped.fetch_add(u64::from(!is_refusable), Ordering::Relaxed);
        });
    }
}

impl Shard {
    /// Reports a published message. For that of a client it also publishes the follow-ups: as in 4.4 these go out before the original, so
    /// its acknowledgement waits for their quorum too. Returns whether there were any.
    #[inline(never)]
    pub(super) fn observe_published(
        &mut self,
        from: Option<u32>,
        message: &MessageRef<'_>,
        is_retained: bool,
        fx: &mut impl Effects,
    ) -> (Observed, bool) {
        self.report_published(from, message, is_retained, fx);
        if from.is_none() {
            fx.records(|records| self.log_records(records));
            return (Observed::Done, false);
        }
        let qos = if self.is_lowered(from, message) { self.source.qos } else { message.qos };
        match self.with_all_records(Root::Client(qos), |shard| shard.publish_follow_ups(from, fx)) {
            Ok(has_published) if self.recording.wants_hold => (Observed::Held, has_published),
            Ok(has_published) => (Observed::Done, has_published),
            Err(reason) => {
                self.dropped(from, message, reason, fx);
                (Observed::Refused, false)
            }
        }
    }

    /// Answers a PUBLISH with QoS 1 or 2 as its observers demand. `staged` is as for [`Shard::log_publish`].
    #[cold]
    #[inline(never)]
    #[allow(clippy::too_many_arguments, reason = "a client, its answer, and its ticket")]
    pub(super) fn answer_observed(
        &mut self,
        slot: u32,
        ack: AckTicket,
        recipients: &Recipients,
        mut ticket: Option<Ticket>,
        staged: u64,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let State::Connected { conn, session } = &self.clients[slot].state else { return };
        let (conn, has_many) = (*conn, session.has_many_pending_acks());
        match recipients.observed {
            Observed::Done => {}
            Observed::Refused => return self.refuse_publish(slot, conn, ack, fx),
            Observed::Held => fx.hand_hold(*ticket.insert(self.tickets.hold(ticket))),
        }
        let reason = recipients.reason(ack.qos());
        if !self.log_publish(slot, ack, reason, ticket, staged, now, fx) {
            self.answer_publish(slot, conn, ack, reason, ticket, fx);
        }
        if has_many && recipients.observed == Observed::Held {
            fx.pause(conn);
        }
    }
}
