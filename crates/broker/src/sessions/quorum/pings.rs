//! The delayed PINGRESP that a waking client of a gateway relies on (decisions/gateways.md#gateways-are-clients-of-the-node).

use mqtt::Now;
use mqtt::packet::Packet;

use crate::clients::client::State;
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::sessions::quorum::wait::DeferredPings;
use crate::{Directory, Effects};

impl RaftOutbox {
    #[cold]
    pub(in crate::sessions) fn defer_pingresp(
        &mut self,
        slot: u32,
        now: Now,
        clients: &mut Directory,
        fx: &mut impl Effects,
    ) {
        let client = &clients[slot];
        let group = self.group_of(&client.id);
        self.mark_urgent(group.into());
        let position = self.latest_position(group.into());
        let until = now.plus(replica::short_wait_ms(client.zone.session_quorum_wait));
        let first = DeferredPings { slot, position, until, count: 0 };
        let earlier = self.pings.remove(&client.serial).unwrap_or(first);
        self.answer_or_defer_pings(
            client.serial,
            DeferredPings { position, count: earlier.count + 1, ..earlier },
            now,
            clients,
            fx,
        );
    }

    #[inline]
    pub(super) fn answer_pings(&mut self, now: Now, clients: &mut Directory, fx: &mut impl Effects) {
        if !self.pings.is_empty() {
            for (serial, pings) in std::mem::take(&mut self.pings) {
                self.answer_or_defer_pings(serial, pings, now, clients, fx);
            }
        }
    }

    #[cold]
    fn answer_or_defer_pings(
        &mut self,
        serial: u64,
        pings: DeferredPings,
        now: Now,
        clients: &mut Directory,
        fx: &mut impl Effects,
    ) {
        let Some(client) = clients.get_mut(pings.slot).filter(|client| client.serial == serial) else {
            return;
        };
        let State::Connected { conn, session } = &mut client.state else { return };
        let group = self.group_of(&client.id);
        let may_get_more = session.has_inflight_capacity()
            && (client.mailbox.total_queued() > 0 || !self.is_committed(pings.position));
        if may_get_more && self[group].is_ready() && now < pings.until {
            self.pings.insert(serial, pings);
            return;
        }
        for _ in 0..pings.count {
            session.receive(Packet::Pingreq, now, fx.out(*conn));
        }
    }
}
