//! Runs the timers of a session that are due, and those of the waits that belong to no client.

use model::timing::shard::STORING_NOTICE_MS;
use model::{ConnectionEndCause, DropReason, SessionChange};
use mqtt::{Now, Reason};
use replica::request::SessionUpdate;

use crate::clients::client::State;
use crate::sessions::handoff::migration::HandoffMessage;
use crate::sessions::transit::{ArrivingStep, LeavingStep, Transit};
use crate::{Effects, ReviewResult, Shard};

impl Shard {
    /// Runs the timers that belong to no client of the directory.
    pub(crate) fn expire_session_waits(&mut self, now: Now, fx: &mut impl Effects) {
        self.sessions.dedup.expire(now);
        self.expire_waits(now, fx);
        while self.sessions.outbox.holds.check_at.is_some_and(|at| at <= now)
            && let Some((packet, held)) =
                self.sessions.outbox.next_released((&self.clients, &self.subscriptions), now, fx)
        {
            self.resume_publish(packet, held, ReviewResult::Keep, now, fx);
            let is_connected = self.clients.conn_with_serial(packet.slot, packet.serial).is_some();
            if is_connected && !self.sessions.outbox.holds.has_publisher(packet.serial) {
                self.resume_after_ack(packet.slot, packet.conn, now, fx);
            }
        }
        self.advance_switch_back(now, fx);
        self.advance_relays(now, fx);
        self.expire_owner_checks(now, fx);
        self.publish_held_wills(now, now, fx);
        self.ask_about_due_wills(now, fx);
        self.ask_about_stale_wills(now, fx);
    }

    /// Runs all timers of a client that are due.
    pub(crate) fn expire_session(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        let client = &mut self.clients[slot];
        match client.arriving.as_mut().filter(|a| a.give_up_at <= now) {
            Some(arriving) if arriving.step == ArrivingStep::TakenIn => {
                arriving.give_up_at = now.plus(STORING_NOTICE_MS);
                HandoffMessage::Storing.send(arriving.from, &client.id, arriving.request, fx);
            }
            Some(_) => self.finish_incoming_handoff(slot, Vec::new(), now, fx),
            None => {}
        }
        let Some(client) = self.clients.get(slot) else { return };
        if client.is_here() && client.is_overfull() {
            self.stats.session_discarded += 1;
            self.reporter().report_session_drops(slot, DropReason::ForceShutdown, fx);
            self.disconnect_with_reason(slot, Reason::QuotaExceeded, ConnectionEndCause::Overfull, now, fx);
            if self.clients.contains(slot) {
                self.end_session(slot, SessionChange::Terminated(ConnectionEndCause::Overfull.name()), now, fx);
            }
            return;
        }
        match &client.state {
            State::Connected { .. } if client.login_deadline().is_some_and(|at| at <= now) => {
                let cause = ConnectionEndCause::Refused(Reason::NotAuthorized);
                self.disconnect_with_reason(slot, Reason::NotAuthorized, cause, now, fx);
            }
            State::Connected { session, .. } => {
                let logged = if client.is_replicated() { session.awaiting_rel_ids() } else { Vec::new() };
                self.expire_connected(slot, logged, now, fx);
            }
            State::Disconnected(_) => self.expire_disconnected(slot, SessionChange::EXPIRED, now, fx),
            State::InTransit(_) => self.expire_transit(slot, now, fx),
        }
    }

    /// Runs the timers of a connection. `logged` has the packet identifiers for which the Raft log awaits a PUBREL.
    fn expire_connected(&mut self, slot: u32, logged: Vec<u16>, now: Now, fx: &mut impl Effects) {
        let given_up = self.clients.run_connection_timers(slot, now, fx);
        self.reporter().record_drops(Some(slot), given_up, crate::DropReason::NotReleased, fx);
        let State::Connected { conn, session } = &self.clients[slot].state else { return };
        for id in logged.into_iter().filter(|id| !session.awaits_pubrel(*id)) {
            self.sessions.outbox.push_session_change(slot, SessionUpdate::Released(id));
        }
        if fx.out(*conn).close_cause().is_some() {
            self.end_connection(slot, ConnectionEndCause::KeepAlive, now, fx);
        }
    }

    fn expire_transit(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        match self.clients[slot].state.transit().filter(|transit| transit.deadline().is_some_and(|at| at <= now)) {
            Some(Transit::Fetching(_)) => self.abort_session_fetch(slot, fx),
            Some(Transit::Leaving(leaving)) => match leaving.step {
                LeavingStep::Given { .. } => self.handle_settle_timeout(slot, now, fx),
                LeavingStep::Settled { .. } => self.finish_outgoing_handoff(slot, now, fx),
            },
            Some(Transit::Adopting(_)) => self.flush_for_adoption(slot, now, fx),
            Some(Transit::Attaching(_)) | None => {}
        }
    }
}
