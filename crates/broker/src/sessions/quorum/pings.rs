//! The delayed PINGRESP that a waking client of a gateway relies on (ADR 0055).

use mqtt::Now;
use mqtt::packet::Packet;

use crate::clients::client::State;
use crate::effects::Effects;
use crate::sessions::quorum::wait::DeferredPings;
use crate::shard::Shard;

/// A replicated session may get its next message from the Raft log long after the client has acknowledged the previous one.
/// The PINGRESP waits for that message, because a PINGRESP makes the gateway send its client back to sleep.
impl Shard {
    #[cold]
    pub(in crate::sessions) fn defer_pingresp(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        let (client, outbox) = (&self.clients[slot], &mut self.sessions.outbox);
        let group = outbox.group_of(&client.id);
        outbox.mark_urgent(group.into());
        let position = outbox.latest_position(group.into());
        let until = now.plus(replica::short_wait_ms(client.zone.session_quorum_wait));
        let first = DeferredPings { slot, position, until, count: 0 };
        let earlier = self.sessions.outbox.pings.remove(&client.serial).unwrap_or(first);
        self.answer_or_defer_pings(
            client.serial,
            DeferredPings { position, count: earlier.count + 1, ..earlier },
            now,
            fx,
        );
    }

    #[inline]
    pub(super) fn answer_pings(&mut self, now: Now, fx: &mut impl Effects) {
        if !self.sessions.outbox.pings.is_empty() {
            for (serial, pings) in std::mem::take(&mut self.sessions.outbox.pings) {
                self.answer_or_defer_pings(serial, pings, now, fx);
            }
        }
    }

    #[cold]
    fn answer_or_defer_pings(&mut self, serial: u64, pings: DeferredPings, now: Now, fx: &mut impl Effects) {
        let Some(client) = self.clients.get_mut(pings.slot).filter(|client| client.serial == serial) else {
            return;
        };
        let State::Connected { conn, session } = &mut client.state else { return };
        let group = self.sessions.outbox.group_of(&client.id);
        let may_get_more = session.has_inflight_capacity()
            && (client.mailbox.total_queued() > 0 || !self.sessions.outbox.is_committed(pings.position));
        if may_get_more && self.sessions.outbox[group].is_ready() && now < pings.until {
            self.sessions.outbox.pings.insert(serial, pings);
            return;
        }
        for _ in 0..pings.count {
            session.receive(Packet::Pingreq, now, fx.out(*conn));
        }
    }
}
