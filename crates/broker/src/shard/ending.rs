//! The end of a connection: by its client, by the node, or by a timeout.

use model::{ConnId, ConnectionEndCause, DropReason};
use mqtt::packet::{Disconnect, Packet};
use mqtt::session::CloseCause;
use mqtt::{Now, Reason};

use crate::clients::client::State;
use crate::{Directory, Effects, Shard};

impl Shard {
    /// Applies a DISCONNECT: the will is dropped unless the client wants it published, and the session expiry may change.
    pub(super) fn prepare_disconnect(
        &mut self,
        slot: u32,
        keeps_will: bool,
        session_expiry: Option<u32>,
        fx: &mut impl Effects,
    ) {
        if !keeps_will {
            self.clients[slot].will = None;
        }
        if let Some(secs) = session_expiry {
            let secs = self.clients[slot].zone.granted_session_expiry(secs);
            self.sessions.set_expiry(slot, secs, &mut self.clients, &mut self.subscriptions, &self.settings, fx);
        }
    }

    /// Ends a connection. An MQTT 5.0 client gets a DISCONNECT with the reason code.
    pub(crate) fn disconnect_with_reason(
        &mut self,
        slot: u32,
        reason: Reason,
        cause: ConnectionEndCause,
        now: Now,
        fx: &mut impl Effects,
    ) {
        if let State::Connected { conn, session } = &mut self.clients[slot].state {
            session.close(reason, fx.out(*conn));
            self.stats.packets_disconnect_sent += 1;
            self.stats.packets_sent += 1;
            self.clients[slot].count_control_packet();
            self.end_connection(slot, cause, now, fx);
        }
    }

    /// Ends a connection once its output is sent.
    pub(crate) fn end_connection(&mut self, slot: u32, cause: ConnectionEndCause, now: Now, fx: &mut impl Effects) {
        if let State::Connected { conn, .. } = self.clients[slot].state {
            fx.close(conn, cause);
            self.on_disconnected(slot, conn, cause, None, now, fx);
        }
    }

    /// Ends a connection because its client has sent DISCONNECT.
    pub(super) fn end_by_client(
        &mut self,
        slot: u32,
        conn: ConnId,
        packet: Packet<'_>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        if let Packet::Disconnect(packet) = packet {
            fx.close(conn, ConnectionEndCause::Normal);
            self.on_disconnected(slot, conn, ConnectionEndCause::Normal, Some(packet), now, fx);
        }
    }

    fn on_disconnected(
        &mut self,
        slot: u32,
        conn: ConnId,
        cause: ConnectionEndCause,
        packet: Option<Disconnect<'_>>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        self.clients.unbind_conn(conn);
        self.clients.connected -= 1;
        self.stats.client_disconnected += 1;
        self.session_disconnected(slot, cause, packet, now, fx);
    }

    /// The stream of a connection has ended.
    pub fn handle_connection_closed(&mut self, conn: ConnId, now: Now, fx: &mut impl Effects) {
        match self.clients.slot_of_conn(conn).filter(|slot| self.clients[*slot].is_connected()) {
            Some(slot) => self.on_disconnected(slot, conn, ConnectionEndCause::Lost, None, now, fx),
            None => self.sessions.forget_waiting_conn(conn, &mut self.clients),
        }
    }

    /// Ends a connection that has sent a malformed packet.
    pub fn handle_malformed_packet(&mut self, conn: ConnId, reason: Reason, now: Now, fx: &mut impl Effects) {
        let Some(slot) = self.clients.slot_of_conn(conn) else { return };
        if let State::Connected { session, .. } = &mut self.clients[slot].state {
            session.close(reason, fx.out(conn));
        }
        let too_large = (reason == Reason::PacketTooLarge).into();
        self.reporter().record_drops(Some(slot), too_large, DropReason::PacketTooLarge, fx);
        self.end_connection(slot, ConnectionEndCause::Refused(reason), now, fx);
    }

    /// Ends a connection if the protocol state has closed its output.
    #[inline(always)]
    pub(super) fn end_if_closing(&mut self, slot: u32, conn: ConnId, now: Now, fx: &mut impl Effects) {
        // An immediate answer may have ended the connection, and its session too.
        if self.clients.slot_of_conn(conn) != Some(slot) {
            return;
        }
        if let Some(close) = fx.out(conn).close_cause() {
            let cause = match close {
                CloseCause::ByClient => ConnectionEndCause::Normal,
                CloseCause::ByServer(reason) => ConnectionEndCause::Refused(reason),
            };
            self.end_connection(slot, cause, now, fx);
        }
    }
}

impl Directory {
    /// Runs the keep-alive timer of a connection, and the timers of its QoS exchanges. An expired keep-alive closes the output.
    /// Returns the number of QoS 2 messages whose PUBREL is no longer awaited.
    pub(crate) fn run_connection_timers(&mut self, slot: u32, now: Now, fx: &mut impl Effects) -> usize {
        let State::Connected { conn, session } = &mut self[slot].state else { return 0 };
        if !fx.is_being_read(*conn, now) {
            // Restart the keep-alive timer: the connection is not being read, so the client's packets may be
            // waiting. [MQTT-3.1.2-22]
            session.restart_keep_alive(now);
        }
        let unreleased = session.awaiting_rel_count();
        session.handle_timeouts(now, fx.out(*conn));
        unreleased - session.awaiting_rel_count()
    }
}
