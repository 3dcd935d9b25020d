//! Delays messages while a buffer of a sink has no capacity for their records (decisions/rules.md#buffers-in-the-raft-log).

use broker::{ConnId, DropReason, Event};
use config::SessionDurability;
use mqtt::packet::Packet;
use mqtt::{Frame, Message, Now, QoS, Version};

use super::Worker;
use crate::shard::message::FullQueuePolicy;

/// After a message was refused, the connection's next messages do not wait for buffer capacity for this many milliseconds,
/// because they have already waited behind it.
const REFUSING_MS: u64 = 1_000;

/// The state of a connection whose message is blocked by a full buffer in the Raft log.
#[derive(Clone, Copy)]
pub(super) enum BufferWaitState {
    WaitsSince(Now),
    RefusedUntil(Now),
}

impl Worker {
    /// Returns whether a PUBLISH must wait for buffer capacity. After `session_quorum_wait` the broker refuses it instead.
    #[inline(never)]
    pub(super) fn must_wait_for_buffer(&mut self, at: u32, version: Version, frame: &Frame<'_>, now: Now) -> bool {
        // Without replicated sessions the buffers are on disk, and only their observers know whether they are full.
        let is_possible = self.shard.raft_log().has_backpressure()
            || self.conns[at as usize].listener.zone.session_durability != SessionDurability::Quorum;
        let backpressure = is_possible.then(|| self.backpressure_for_publish(ConnId(at), version, frame)).flatten();
        let backpressure = backpressure
            .filter(|it| *it != DropReason::BufferFull || !self.shard.quorum().holds_at_full_buffer(ConnId(at)));
        self.shard.refuse_next_publish(backpressure);
        let next = match (self.blocked.get(&at).copied(), backpressure) {
            (Some(BufferWaitState::RefusedUntil(end)), _) if now < end => return false,
            (_, None) => {
                self.blocked.remove(&at);
                return false;
            }
            (Some(BufferWaitState::WaitsSince(since)), _) => {
                let setting = self.conns[at as usize].listener.zone.session_quorum_wait;
                match self.shard.raft_log().may_wait_for_buffer(setting, since, now) {
                    true => BufferWaitState::WaitsSince(since),
                    false => BufferWaitState::RefusedUntil(now.plus(REFUSING_MS)),
                }
            }
            _ => BufferWaitState::WaitsSince(now),
        };
        self.blocked.insert(at, next);
        // Refresh the keep-alive: the client's PINGREQ may be stuck behind this packet.
        self.shard.directory_mut().handle_partial_packet(ConnId(at), now);
        let BufferWaitState::WaitsSince(since) = next else { return false };
        self.stalled.insert(at, since);
        true
    }

    #[cold]
    fn backpressure_for_publish(&mut self, conn: ConnId, version: Version, frame: &Frame<'_>) -> Option<DropReason> {
        let Ok(Packet::Publish(publish)) = Packet::decode_from_client(version, frame) else { return None };
        (publish.qos > QoS::AtMostOnce).then_some(())?;
        let (shard, epoch) = (&self.shard, self.effects.epoch);
        let topic = shard.subscriptions().effective_topic(conn, &publish, shard.directory(), &self.effects)?;
        shard.directory().preview_publish_event(conn, &topic, &publish, epoch, |event| {
            self.effects
                .observers
                .preview(event, epoch, &|buffer, key| shard.raft_log().backpressure(buffer, key))
                .err()
        })
    }

    /// Returns whether a message published by a feature must wait because a buffer in the Raft log applies back-pressure.
    pub(super) fn is_blocked_by_buffer(&self, message: &Message, admission: FullQueuePolicy) -> bool {
        let (observers, message) = (&self.effects.observers, &message.view());
        let may_wait = observers.have_buffers
            && message.qos > QoS::AtMostOnce
            && (admission == FullQueuePolicy::New || self.shard.raft_log().is_short_of_space());
        let event =
            Event::Published { client: None, message, is_retained: message.retain, is_dup: false, is_lowered: false };
        let log = self.shard.raft_log();
        may_wait
            && log.has_backpressure()
            && observers.preview(&event, self.effects.epoch, &|buffer, key| log.backpressure(buffer, key)).is_err()
    }
}
