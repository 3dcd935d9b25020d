//! Writes the records of observers to the Raft log. The acknowledgement of their message waits for that write (ADR 0043).

use std::sync::atomic::Ordering;
use std::time::Duration;

use mqtt::packet::Publish;
use mqtt::session::AckTicket;
use mqtt::{Epoch, MessageRef, Now, QoS};

use crate::clients::client::{ConnId, State};
use crate::drops::DropReason;
use crate::effects::{Effects, Ticket};
use crate::observers::event::{Event, Profile};
use crate::replica::notice::ReplicaMode;
use crate::replica::records::{Buffer, PublishOrigin, RecordTrigger, RecordingOutcome, Records};
use crate::replica::short_wait_ms;
use crate::shard::Shard;
use crate::shard::dispatch::{ObserverOutcome, Recipients};

/// Functions that the driver of the shard calls.
impl Shard {
    /// False if [`Shard::backpressure`] returns `None` for every buffer.
    pub fn has_backpressure(&self) -> bool {
        !self.outbox.full_buffers.is_empty() || self.outbox.scarcity.is_active() || self.log_backpressure().is_some()
    }

    /// The reason why a message with a record for this buffer has to wait.
    pub fn backpressure(&self, buffer: &Buffer) -> Option<DropReason> {
        self.outbox
            .full_buffers
            .contains(&buffer.id)
            .then_some(DropReason::BufferFull)
            .or(self.log_backpressure())
            .or(self.outbox.scarcity.refuses_buffer(&buffer.id).then_some(DropReason::NoCapacity))
    }

    /// True if a PUBLISH that has met back-pressure at `since` may keep waiting. `setting` is `session_quorum_wait`.
    pub fn may_wait_for_buffer(&self, setting: Option<Duration>, since: Now, now: Now) -> bool {
        match self.log_backpressure() {
            Some(_) => self.may_wait_for_log(setting, since, now),
            None => now.since(since) < short_wait_ms(setting),
        }
    }

    /// All records so far are in the Raft log once this batch [is logged](Shard::is_logged).
    pub fn latest_record_batch(&self) -> u64 {
        self.outbox.latest_batch()
    }

    fn log_backpressure(&self) -> Option<DropReason> {
        if self.outbox.mode != ReplicaMode::Ready {
            return Some(DropReason::NoQuorum);
        }
        self.outbox.needs_backpressure().then_some(DropReason::NoCapacity)
    }

    /// Calls `look` with the event that a PUBLISH would cause, without publishing. `topic` is already rewritten.
    pub fn preview_publish_event<T>(
        &self,
        conn: ConnId,
        topic: &str,
        publish: &Publish<'_>,
        created: Epoch,
        look: impl FnOnce(&Event<'_>) -> Option<T>,
    ) -> Option<T> {
        let client = Profile(&self.clients[self.clients.slot_of_conn(conn)?]);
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

    /// Runs `publish` and returns its result. Fails if the Raft log has refused a record of a QoS 1 or 2 message.
    pub fn with_records_required<T>(
        &mut self,
        root: PublishOrigin,
        publish: impl FnOnce(&mut Shard) -> T,
    ) -> Result<T, DropReason> {
        self.recording = RecordingOutcome { root, ..RecordingOutcome::default() };
        let result = publish(self);
        self.recording.root = PublishOrigin::Unknown;
        self.recording.failure.map_or(Ok(result), Err)
    }

    /// Queues records for the Raft log, and returns [their batch](Shard::latest_record_batch). `None` if a buffer has
    /// back-pressure.
    pub fn log_all_records(&mut self, records: &mut Records) -> Option<u64> {
        if records.buffers().any(|buffer| self.backpressure(buffer).is_some()) {
            return None;
        }
        self.with_records_required(PublishOrigin::Feature(QoS::AtLeastOnce), |shard| shard.log_records(records))
            .ok()?;
        Some(self.latest_record_batch())
    }

    /// Queues records for their sink buffers in the Raft log.
    pub fn log_records(&mut self, records: &mut Records) {
        self.recording.wants_hold |= std::mem::take(&mut records.wants_hold);
        // If the records of a message are too large, none of them is logged, because the client will repeat the message.
        let is_too_much = self.outbox.is_full() || records.has_overflowed();
        records.drain(|buffer, trigger, message, is_refused| {
            let is_of_message = trigger != RecordTrigger::Event;
            // Subscribers get a will or the message of a feature in any case, so its records may exceed the buffer limit.
            let (is_refusable, is_last_copy) = match (self.recording.root, trigger) {
                (_, RecordTrigger::Event) => (false, false),
                (PublishOrigin::Client(qos), _) => (qos > QoS::AtMostOnce, false),
                (PublishOrigin::Feature(qos), _) | (PublishOrigin::Unknown, RecordTrigger::Published(qos)) => {
                    (false, qos > QoS::AtMostOnce)
                }
            };
            let outbox = &mut self.outbox;
            // Observers learn a little later than the shard that the dead letters are below their limit again.
            let is_refused = is_refused && outbox.full_buffers.contains(&buffer.dead_id);
            let failure = match message {
                _ if outbox.mode == ReplicaMode::Off || (is_refusable && outbox.mode != ReplicaMode::Ready) => {
                    DropReason::NoQuorum
                }
                _ if !is_last_copy && (is_refused || outbox.full_buffers.contains(&buffer.id)) => {
                    DropReason::BufferFull
                }
                _ if is_too_much || outbox.scarcity.refuses_buffer(&buffer.id) => DropReason::NoCapacity,
                _ if outbox.needs_backpressure() && !is_last_copy && !is_refusable => DropReason::NoCapacity,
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
    /// Reports a published message. For a client's message, also publishes the follow-up messages of observers, and returns
    /// whether there were any. As in EMQ X 4.4 they go out first, so the acknowledgement waits for their quorum too.
    #[inline(never)]
    pub(crate) fn observe_published(
        &mut self,
        from: Option<u32>,
        message: &MessageRef<'_>,
        is_retained: bool,
        fx: &mut impl Effects,
    ) -> (ObserverOutcome, bool) {
        self.report_published(from, message, is_retained, fx);
        if from.is_none() {
            fx.drain_records(|records| self.log_records(records));
            return (ObserverOutcome::Done, false);
        }
        let qos = if self.is_qos_lowered(from, message) { self.source.qos } else { message.qos };
        match self.with_records_required(PublishOrigin::Client(qos), |shard| shard.publish_follow_ups(from, fx)) {
            Ok(has_published) if self.recording.wants_hold => (ObserverOutcome::Held, has_published),
            Ok(has_published) => (ObserverOutcome::Done, has_published),
            Err(reason) => {
                self.record_drop(from, message, reason, fx);
                (ObserverOutcome::Refused, false)
            }
        }
    }

    /// Answers a PUBLISH with QoS 1 or 2 as its observers demand. `staged` is as for [`Shard::log_publish`].
    #[cold]
    #[inline(never)]
    #[allow(clippy::too_many_arguments, reason = "a client, its answer, and its ticket")]
    pub(crate) fn answer_observed_publish(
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
            ObserverOutcome::Done => {}
            ObserverOutcome::Refused => return self.refuse_publish(slot, conn, ack, fx),
            ObserverOutcome::Held => fx.pass_ticket_to_observers(*ticket.insert(self.tickets.add_hold(ticket))),
        }
        let reason = recipients.reason(ack.qos());
        if !self.log_publish(slot, ack, reason, ticket, staged, now, fx) {
            self.answer_publish(slot, conn, ack, reason, ticket, fx);
        }
        if has_many && recipients.observed == ObserverOutcome::Held {
            fx.pause(conn);
        }
    }
}
