//! Publishes the messages that have waited for a full queue (`holding.rs`).

use model::timing::shard::HOLD_CHECK_MS;
use mqtt::{Message, Now};

use super::hold_state::held_bytes;
use crate::clients::client::State;
use crate::observers::review::PostponedPacket;
use crate::{Effects, ReviewResult, Shard};

/// Maximum number of publishers that one check visits.
const CHECKED_MAX: usize = 1_024;

impl Shard {
    /// Publishes the held messages that may go on, if the check is due.
    pub(in crate::sessions) fn release_held_publishes(&mut self, now: Now, fx: &mut impl Effects) {
        let holds = &mut self.sessions.outbox.holds;
        if holds.check_at.is_none_or(|at| now < at) {
            return;
        }
        let serials = Vec::from_iter(holds.publishers.range(holds.next..).map(|(serial, _)| *serial).take(CHECKED_MAX));
        holds.next = serials.get(CHECKED_MAX - 1).map_or(0, |last| last + 1);
        let mut pause_ms = HOLD_CHECK_MS;
        for serial in serials {
            while let Some((packet, message)) = self.take_released(serial, now) {
                self.resume_publish(packet, message, ReviewResult::Keep, now, fx);
                pause_ms = 1;
                let has_ended = !self.sessions.outbox.holds.publishers.contains_key(&serial);
                if has_ended && self.clients.conn_with_serial(packet.slot, serial).is_some() {
                    self.resume_after_ack(packet.slot, packet.conn, now, fx);
                }
            }
            let outbox = &mut self.sessions.outbox;
            if !outbox.log_has_capacity() && pause_ms < HOLD_CHECK_MS {
                outbox.holds.next = serial + 1;
                break;
            }
        }
        let outbox = &mut self.sessions.outbox;
        outbox.holds.check_at = (!outbox.holds.publishers.is_empty()).then_some(now.plus(pause_ms));
        outbox.update_may_postpone();
    }

    /// Takes the oldest message of a publisher if it may go on. Forgets the messages of a connection that has ended.
    fn take_released(&mut self, serial: u64, now: Now) -> Option<(PostponedPacket, Message)> {
        let outbox = &mut self.sessions.outbox;
        let (packet, message, until) = outbox.holds.publishers.get(&serial)?.messages.front()?;
        let client = self.clients.get(packet.slot).filter(|client| client.serial == serial);
        let Some(State::Connected { session, .. }) = client.map(|client| &client.state) else {
            outbox.holds.publishers.remove(&serial);
            return None;
        };
        let is_refused = now < *until && outbox.refusal_reason(outbox.groups(), message.view().topic).is_some();
        if is_refused || session.has_many_pending_acks() || outbox.is_slowed(serial) || !outbox.log_has_capacity() {
            return None;
        }
        let own = outbox.holds.publishers.get_mut(&serial)?;
        let (packet, message, _) = own.messages.pop_front()?;
        own.bytes -= held_bytes(&message);
        if own.messages.is_empty() {
            outbox.holds.publishers.remove(&serial);
        }
        Some((packet, message))
    }
}
