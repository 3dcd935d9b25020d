//! The answers of the driver, for which a SUBSCRIBE, a PUBLISH or a session has waited.

use model::ConnId;
use mqtt::{Now, Properties, Reason};

use super::subscribe::should_send_retained;
use crate::clients::client::State;
use crate::clients::pending::{ExclusiveSubscribe, PendingAction};
use crate::{AllowedPackets, Effects, Shard, SubscribeDetails, Ticket};

impl Shard {
    /// Continues the action that has waited for [`crate::PeerEffects::await_route_sync`] with this ticket.
    pub fn on_routes_synced(&mut self, ticket: Ticket, now: Now, fx: &mut impl Effects) {
        match self.pending.take(ticket) {
            Some(PendingAction::Subscribe { slot, serial, packet_id, codes }) => {
                self.finish_subscribe(slot, serial, packet_id, &codes, now, fx)
            }
            Some(PendingAction::Session(step)) => self.continue_session_step(step, now, fx),
            Some(PendingAction::Exclusive(_) | PendingAction::KeepExclusive { .. }) | None => {}
        }
    }

    /// Ends one wait that delays the acknowledgement with this ticket. An error in `reason` refuses the message, for
    /// which no receipt has come in time.
    pub fn on_hold_released(&mut self, ticket: Ticket, reason: Reason, now: Now, fx: &mut impl Effects) {
        if let Some((slot, conn)) = self.end_ack_wait(ticket, reason, fx) {
            if reason.is_error() {
                self.reporter().record_drops(Some(slot), 1, model::DropReason::NoQuorum, fx);
            }
            self.resume_after_ack(slot, conn, now, fx);
        }
    }

    /// Resumes reading from a client after an acknowledgement was sent, unless other answers or back-pressure prevent it.
    pub(crate) fn resume_after_ack(&mut self, slot: u32, conn: ConnId, now: Now, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        if let State::Connected { session, .. } = &client.state
            && !self.pending.has_suback(client.serial)
            && !session.has_many_pending_acks()
            && !self.sessions.is_slowed(client.serial)
        {
            fx.resume(conn);
            if session.has_pending_acks() {
                fx.hold_back_input(conn, AllowedPackets::Messages);
            }
        }
        self.end_if_closing(slot, conn, now, fx);
    }

    /// Handles the answer to [`crate::PeerEffects::request_exclusive`]. `granted` tells for each filter whether it is granted.
    pub fn on_exclusive_answered(&mut self, ticket: Ticket, granted: &[bool], now: Now, fx: &mut impl Effects) {
        match self.pending.take(ticket) {
            Some(PendingAction::Exclusive(answer)) => self.subscribe_exclusive(*answer, ticket, granted, now, fx),
            Some(PendingAction::KeepExclusive { filters }) => {
                for (filter, _) in filters.iter().zip(granted).filter(|(_, granted)| !**granted) {
                    self.end_exclusive_subscription(ticket, filter, fx);
                }
            }
            Some(PendingAction::Subscribe { .. } | PendingAction::Session(_)) | None => {}
        }
    }

    fn subscribe_exclusive(
        &mut self,
        mut answer: ExclusiveSubscribe,
        ticket: Ticket,
        granted: &[bool],
        now: Now,
        fx: &mut impl Effects,
    ) {
        let (slot, serial) = (answer.slot, answer.serial);
        let conn = self.clients.conn_with_serial(slot, serial);
        for (wanted, granted) in std::mem::take(&mut answer.wanted).into_iter().zip(granted) {
            if !granted {
                self.stats.packets_subscribe_error += 1;
                answer.codes[wanted.at] = Reason::QuotaExceeded.code();
                continue;
            }
            // During the wait, the client may have disconnected or lost its permission to subscribe.
            let is_allowed = conn.is_some() && {
                let filter = self.clients[slot].strip_mountpoint(&wanted.filter).to_owned();
                self.acl().still_may_subscribe(slot, wanted.options.acl_operation(), &filter, now, fx)
            };
            if !is_allowed {
                fx.release_exclusive(&wanted.filter, ticket);
                answer.codes[wanted.at] = Reason::NotAuthorized.code();
                continue;
            }
            let client = &mut self.clients[slot];
            let added = self.subscriptions.add(slot, client, None, &wanted.filter, wanted.options, fx);
            self.subscriptions.mark_exclusive(slot, &wanted.filter, ticket);
            let (retain_handling, properties) =
                (wanted.retain_handling, Properties::from_trusted_bytes(&wanted.properties));
            let request = SubscribeDetails { is_new: added.is_new, retain_handling, properties };
            self.announce_subscription(slot, None, &wanted.filter, wanted.options, request, fx);
            answer.is_announced |= added.is_announced;
            if should_send_retained(wanted.retain_handling, added) {
                self.clients.schedule_retained_replay(slot, &wanted.filter, wanted.options, &self.settings);
            }
        }
        self.pending.remove_suback(serial);
        let Some(conn) = conn else { return };
        if !self.delay_suback(&mut answer, |_| {}, now, fx) {
            self.pending.resume_reading(slot, conn, &self.clients, fx);
            self.answer_subscribe(slot, conn, answer.packet_id, &answer.codes, fx);
            self.end_if_closing(slot, conn, now, fx);
        }
    }
}
