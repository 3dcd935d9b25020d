//! Writes the records of observers to the Raft log. The acknowledgement of their message waits for that write (decisions/rules.md#buffers-in-the-raft-log).

use std::sync::atomic::Ordering;
use std::time::Duration;

use model::DropReason;
use mqtt::{Now, QoS};
use replica::notice::ReplicaMode;
use replica::records::PendingRecord;
use replica::relays::formats::RelayLimit;
use replica::{Buffer, LogPosition, PublishOrigin, RecordTrigger, Records, SessionGroup, SessionGroups, short_wait_ms};

use crate::Shard;
use crate::sessions::quorum::outbox::RaftOutbox;

impl Shard {
    /// Queues records for the Raft log, and returns [their position](super::batches::RaftOutbox::latest_position). `None` if a buffer has
    /// back-pressure.
    pub fn log_all_records(&mut self, records: &mut Records) -> Option<LogPosition> {
        if records
            .list()
            .iter()
            .any(|record| self.sessions.outbox.backpressure(&record.buffer, Some(record.key)).is_some())
        {
            return None;
        }
        let subgroups = records.list().iter().map(|record| Buffer::group_for(record.key, true)).collect();
        self.with_records_required(PublishOrigin::Feature(QoS::AtLeastOnce), |shard| shard.log_records(records))
            .ok()?;
        Some(self.raft_log().latest_position(subgroups))
    }

    /// Queues records for their sink buffers in the Raft log.
    pub fn log_records(&mut self, records: &mut Records) {
        self.source.recording.wants_hold |= std::mem::take(&mut records.wants_hold);
        // If the records of a message are too large, none of them is logged, because the client will repeat the message.
        let (outbox, recording) = (&mut self.sessions.outbox, &self.source.recording);
        let is_divided = outbox.is_divided();
        let publisher = recording.relayed_for.filter(|_| matches!(recording.root, PublishOrigin::Client(_)));
        let home = publisher.and_then(|slot| Some(outbox.attachment_mut(slot)?.group));
        let group_of = |key, trigger| {
            home.filter(|_| trigger != RecordTrigger::Event).unwrap_or_else(|| Buffer::group_for(key, is_divided))
        };
        let groups: SessionGroups = records.list().iter().map(|record| group_of(record.key, record.trigger)).collect();
        let full: SessionGroups = groups.iter().filter(|group| outbox.is_full((*group).into())).collect();
        let has_overflowed = records.has_overflowed();
        records.drain(|&PendingRecord { ref buffer, key, trigger, is_refused, .. }, message| {
            let group = group_of(key, trigger);
            let relayed = publisher.map(|slot| (slot, Buffer::group_for(key, true))).filter(|(_, to)| *to != group);
            let is_too_much = has_overflowed
                || full.contains(group)
                || relayed.is_some_and(|(_, to)| !self.sessions.outbox.has_room_for_relay(group, to, buffer));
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
            // Back-pressure has only checked the group of the record's key. The publisher's group slows the client down from now
            // on.
            let has_waited = is_refusable && relayed.is_none();
            let failure = match message {
                _ if outbox[group].mode == ReplicaMode::Off
                    || (has_waited && outbox[group].mode != ReplicaMode::Ready) =>
                {
                    DropReason::NoQuorum
                }
                _ if !is_last_copy && (is_refused || outbox.full_buffers.contains(&buffer.id)) => {
                    DropReason::BufferFull
                }
                _ if is_too_much || outbox[group].scarcity.refuses_buffer(&buffer.id) => DropReason::NoCapacity,
                _ if outbox[group].needs_backpressure() && !is_last_copy && !is_refusable => DropReason::NoCapacity,
                None => DropReason::NoCapacity,
                Some(message) => {
                    match relayed {
                        Some((slot, target)) => {
                            self.sessions.relays.relay_record(slot, target, buffer, message, &mut self.sessions.outbox)
                        }
                        None => outbox.append_record(group, buffer, message),
                    }
                    if is_of_message {
                        self.sessions.outbox.count_awaited(group);
                    }
                    return;
                }
            };
            if is_refusable || is_last_copy {
                self.source.recording.failure = Some(failure);
            }
            buffer.dropped.fetch_add(u64::from(!is_refusable), Ordering::Relaxed);
        });
    }
}

impl RaftOutbox {
    /// False if `RaftOutbox::backpressure` returns `None` for every sink buffer.
    pub fn has_backpressure(&self) -> bool {
        !self.full_buffers.is_empty()
            || self
                .groups()
                .iter()
                .any(|group| self[group].scarcity.is_active() || log_backpressure(self, group).is_some())
    }

    /// The reason why a message with a record for this buffer has to wait: for this order key, or with `None` for some key.
    pub fn backpressure(&self, buffer: &Buffer, key: Option<u64>) -> Option<DropReason> {
        let groups = key.map_or(self.groups(), |key| Buffer::group_for(key, self.is_divided()).into());
        let of_group = |group| {
            log_backpressure(self, group)
                .or(self[group].scarcity.refuses_buffer(&buffer.id).then_some(DropReason::NoCapacity))
        };
        self.full_buffers
            .contains(&buffer.id)
            .then_some(DropReason::BufferFull)
            .or_else(|| groups.iter().find_map(of_group))
    }

    /// True if a PUBLISH that has met back-pressure at `since` may keep waiting. `setting` is `session_quorum_wait`.
    pub fn may_wait_for_buffer(&self, setting: Option<Duration>, since: Now, now: Now) -> bool {
        let late: SessionGroups =
            self.groups().iter().filter(|group| log_backpressure(self, *group).is_some()).collect();
        let is_short = now.since(since) < short_wait_ms(setting);
        match late.is_empty() {
            true => is_short,
            // The message may wait for a full buffer, while a group that it does not need has no quorum.
            false if self.is_divided() && is_short && !self.full_buffers.is_empty() => true,
            false => self.may_wait_for_groups(late, setting, since, now),
        }
    }

    fn has_room_for_relay(&self, source: SessionGroup, target: SessionGroup, buffer: &Buffer) -> bool {
        self[source].refusal_reason(RelayLimit::Full.filter(target)).is_none()
            && !self[target].scarcity.refuses_buffer(&buffer.id)
    }
}

fn log_backpressure(outbox: &RaftOutbox, group: SessionGroup) -> Option<DropReason> {
    if outbox[group].mode != ReplicaMode::Ready {
        return Some(DropReason::NoQuorum);
    }
    outbox[group].needs_backpressure().then_some(DropReason::NoCapacity)
}
