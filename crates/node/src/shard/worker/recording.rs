//! Messages that wait, as a buffer in the Raft log cannot take their records (ADR 0043).

use broker::{ConnId, DropReason, Event};
use mqtt::packet::Packet;
use mqtt::{Frame, Message, Now, QoS, Version};

use super::Worker;
use crate::shard::message::Admission;

/// Milliseconds after a refusal in which the next messages of the connection do not wait. They have waited behind the first one.
const REFUSING_MS: u64 = 1_000;

/// A connection that has met such a buffer.
#[derive(Clone, Copy)]
pub(super) enum Blocked {
    WaitsSince(Now),
    RefusedUntil(Now),
}

impl Worker {
    /// Returns whether a PUBLISH has to wait. After `session_quorum_wait` it goes on, and the machine refuses it.
    #[inline(never)]
    pub(super) fn awaits_buffer(&mut self, at: u32, version: Version, frame: &Frame<'_>, now: Now) -> bool {
        let blockage =
            self.shard.has_blockage().then(|| self.blockage_of(ConnId(at), version, frame)).flatten();
        self.shard.refuse_next_publish(blockage);
        let next = match (self.blocked.get(&at).copied(), blockage) {
            (Some(Blocked::RefusedUntil(end)), _) if now < end => return false,
            (_, None) => {
                self.blocked.remove(&at);
                return false;
            }
            (Some(Blocked::WaitsSince(since)), _) => {
                let setting = self.conns[at as usize].listener.zone.session_quorum_wait;
                match self.shard.may_wait_for_buffer(setting, since, now) {
                    true => Blocked::WaitsSince(since),
                    false => Blocked::RefusedUntil(now.plus(REFUSING_MS)),
                }
            }
            _ => Blocked::WaitsSince(now),
        };
        self.blocked.insert(at, next);
        // Its PINGREQ may be behind this packet.
        self.shard.hear(ConnId(at), now);
        matches!(next, Blocked::WaitsSince(_))
    }

    #[cold]
    fn blockage_of(&mut self, conn: ConnId, version: Version, frame: &Frame<'_>) -> Option<DropReason> {
        let Ok(Packet::Publish(publish)) = Packet::decode_from_client(version, frame) else { return None };
        (publish.qos > QoS::AtMostOnce).then_some(())?;
        let (shard, epoch) = (&self.shard, self.effects.epoch);
        let topic = shard.topic_of(conn, &publish, &self.effects)?;
        shard.preview(conn, &topic, &publish, epoch, |event| {
            self.effects.observers.blockage(event, epoch, &|buffer| shard.blockage(buffer))
        })
    }

    /// True if a message of a feature has to wait.
    pub(super) fn meets_blocked_buffer(&self, message: &Message, admission: Admission) -> bool {
        let (observers, message) = (&self.effects.observers, &message.view());
        let may_wait = observers.have_buffers
            && message.qos > QoS::AtMostOnce
            && (admission == Admission::New || self.shard.is_log_short());
        let event = Event::Published {
            client: None,
            message,
            is_retained: message.retain,
            is_dup: false,
            is_lowered: false,
        };
        may_wait
            && self.shard.has_blockage()
            && observers.blockage(&event, self.effects.epoch, &|buffer| self.shard.blockage(buffer)).is_some()
    }
}
