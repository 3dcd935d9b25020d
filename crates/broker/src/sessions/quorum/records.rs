//! Writes the records of observers to the Raft log. The acknowledgement of their message waits for that write (ADR 0043).

use std::sync::atomic::Ordering;
use std::time::Duration;

use mqtt::{Now, QoS};

use crate::drops::DropReason;
use crate::replica::notice::ReplicaMode;
use crate::replica::records::{Buffer, PublishOrigin, RecordTrigger, Records};
use crate::replica::short_wait_ms;
use crate::shard::Shard;

impl Shard {
    /// False if [`Shard::backpressure`] returns `None` for every sink buffer.
    pub fn has_backpressure(&self) -> bool {
        !self.sessions.outbox.full_buffers.is_empty()
            || self.sessions.outbox.scarcity.is_active()
            || self.raft_log_backpressure().is_some()
    }

    /// The reason why a message with a record for this buffer has to wait.
    pub fn backpressure(&self, buffer: &Buffer) -> Option<DropReason> {
        self.sessions
            .outbox
            .full_buffers
            .contains(&buffer.id)
            .then_some(DropReason::BufferFull)
            .or(self.raft_log_backpressure())
            .or(self.sessions.outbox.scarcity.refuses_buffer(&buffer.id).then_some(DropReason::NoCapacity))
    }

    /// True if a PUBLISH that has met back-pressure at `since` may keep waiting. `setting` is `session_quorum_wait`.
    pub fn may_wait_for_buffer(&self, setting: Option<Duration>, since: Now, now: Now) -> bool {
        match self.raft_log_backpressure() {
            Some(_) => self.may_wait_for_log(setting, since, now),
            None => now.since(since) < short_wait_ms(setting),
        }
    }

    /// All records so far are in the Raft log once this batch [is logged](Shard::is_batch_committed).
    pub fn latest_record_batch(&self) -> u64 {
        self.sessions.outbox.latest_batch()
    }

    fn raft_log_backpressure(&self) -> Option<DropReason> {
        if self.sessions.outbox.mode != ReplicaMode::Ready {
            return Some(DropReason::NoQuorum);
        }
        self.sessions.outbox.needs_backpressure().then_some(DropReason::NoCapacity)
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
        self.source.recording.wants_hold |= std::mem::take(&mut records.wants_hold);
        // If the records of a message are too large, none of them is logged, because the client will repeat the message.
        let is_too_much = self.sessions.outbox.is_full() || records.has_overflowed();
        records.drain(|buffer, trigger, message, is_refused| {
            let is_of_message = trigger != RecordTrigger::Event;
            // A will or a feature's message is delivered in any case, so its sink records may exceed the buffer limit.
            let (is_refusable, is_last_copy) = match (self.source.recording.root, trigger) {
                (_, RecordTrigger::Event) => (false, false),
                (PublishOrigin::Client(qos), _) => (qos > QoS::AtMostOnce, false),
                (PublishOrigin::Feature(qos), _) | (PublishOrigin::Unknown, RecordTrigger::Published(qos)) => {
                    (false, qos > QoS::AtMostOnce)
                }
            };
            let outbox = &mut self.sessions.outbox;
            // Ignore an observer's refusal if the dead letters are below their limit again: observers learn that late.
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
                self.source.recording.failure = Some(failure);
            }
            buffer.dropped.fetch_add(u64::from(!is_refusable), Ordering::Relaxed);
        });
    }
}
