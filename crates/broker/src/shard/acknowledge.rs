//! Acknowledges a PUBLISH: at once, or when all waits on its ticket have ended ([`crate::clients::tickets`]).

use model::ConnId;
use mqtt::session::AckTicket;
use mqtt::{Now, Reason};

use crate::clients::client::State;
use crate::clients::tickets::DeferredAck;
use crate::{AllowedPackets, Directory, Effects, Shard, Ticket, Tickets};

impl Shard {
    /// The tickets of deferred acknowledgements, to which the driver can add its own waits.
    pub fn tickets(&mut self) -> &mut Tickets {
        &mut self.tickets
    }

    /// Ends one of the waits (disk write, Raft commit) that delay a PUBACK or PUBREC, and sends it after the last wait.
    /// Returns the client if the acknowledgement was sent.
    #[inline]
    pub(crate) fn end_ack_wait(
        &mut self,
        ticket: Ticket,
        reason: Reason,
        fx: &mut impl Effects,
    ) -> Option<(u32, ConnId)> {
        let DeferredAck { slot, serial, ack, reason } = self.tickets.release(ticket, reason)?;
        let conn = self.clients.conn_with_serial(slot, serial)?;
        if reason.is_error() && !self.clients[slot].info.version.is_v5() {
            self.clients.refuse_publish(slot, conn, ack, fx);
        } else {
            self.answer_publish(slot, conn, ack, reason, None, fx);
        }
        Some((slot, conn))
    }

    /// Acknowledges a PUBLISH now or, if it has a ticket, when all waits on the ticket have ended.
    #[inline]
    pub(crate) fn answer_publish(
        &mut self,
        slot: u32,
        conn: ConnId,
        ack: AckTicket,
        reason: Reason,
        ticket: Option<Ticket>,
        fx: &mut impl Effects,
    ) {
        let Some(client) = self.clients.get_mut(slot) else { return };
        let State::Connected { session, .. } = &mut client.state else { return };
        let Some(ticket) = ticket else { return session.acknowledge(ack, reason, fx.out(conn)) };
        session.defer_ack(ack);
        if session.has_pending_acks() {
            self.defer_ack_to_ticket(slot, conn, ack, reason, ticket, fx);
        }
    }

    /// Answers a PUBLISH that is dropped at its arrival, behind the earlier ones that are held.
    #[cold]
    pub(super) fn answer_early(
        &mut self,
        slot: u32,
        conn: ConnId,
        ack: AckTicket,
        reason: Reason,
        fx: &mut impl Effects,
    ) {
        // An answer waits only behind a message, so the time does not matter.
        if !self.hold_publish(slot, ack, Err(reason), Now::default(), fx) {
            self.answer_publish(slot, conn, ack, reason, None, fx);
        }
    }

    /// Links a deferred PUBACK or PUBREC to its ticket. Answers to other kinds of packets must not overtake it.
    pub(crate) fn defer_ack_to_ticket(
        &mut self,
        slot: u32,
        conn: ConnId,
        ack: AckTicket,
        reason: Reason,
        ticket: Ticket,
        fx: &mut impl Effects,
    ) {
        self.tickets.attach_ack(ticket, DeferredAck { slot, serial: self.clients[slot].serial, ack, reason });
        fx.hold_back_input(conn, AllowedPackets::Messages);
    }
}

impl Directory {
    /// Refuses a message for which there is no capacity. Before 5.0 a PUBLISH cannot be refused: the connection ends, and the client
    /// sends the message again when it is back [MQTT-4.4.0-1].
    pub(crate) fn refuse_publish(&mut self, slot: u32, conn: ConnId, ack: AckTicket, fx: &mut impl Effects) {
        let client = &mut self[slot];
        let State::Connected { session, .. } = &mut client.state else { return };
        if client.info.version.is_v5() {
            session.acknowledge(ack, Reason::QuotaExceeded, fx.out(conn));
        } else {
            session.forget_publish(ack);
            session.close(Reason::QuotaExceeded, fx.out(conn));
        }
    }
}
