//! Continues a waiting step of a session when the driver has answered: the routes are known, or the session is on disk.

use model::timing::shard::{ARRIVING_LIMIT_MS, SHARD_HOP_MS, STORING_NOTICE_MS};
use mqtt::Now;

use crate::clients::pending::PendingAction;
use crate::sessions::handoff::migration::HandoffMessage;
use crate::sessions::step::{OpaqueStep, SessionStep};
use crate::sessions::transit::{ArrivingStep, Transit};
use crate::{Completion, Directory, Effects, RouteSyncScope, Shard};

impl Shard {
    /// Takes a step whose wait has ended.
    pub(crate) fn continue_session_step(&mut self, step: OpaqueStep, now: Now, fx: &mut impl Effects) {
        match step.0 {
            SessionStep::Settle { slot, request } => self.settle_when_stored(slot, request, now, fx),
            SessionStep::SettleStored { slot, request } => self.announce_settled(slot, request, now, fx),
            SessionStep::Decline { client, request } => request.refuse(&client, fx),
            SessionStep::Adopt { slot, serial } => self.clients.on_adoption_routes_synced(slot, serial, now),
            SessionStep::Overlap { slot, serial } => self.advance_overlap(slot, serial, now, fx),
            SessionStep::StandIn(slot) => self.close_stand_in(slot, now, fx),
            SessionStep::LateWill(client) => {
                self.sessions.published_wills.report_late_will(&client, &self.sessions.registry, fx)
            }
            SessionStep::LiveCopies => self.sessions.outbox.on_direct_messages_arrived(now),
            SessionStep::Release(switched) => self.sessions.outbox.release_switched_sessions(switched),
        }
    }

    /// Takes `step` once the destinations in `extent` know all routes of this shard.
    pub(in crate::sessions) fn after_routes_synced(
        &mut self,
        extent: RouteSyncScope,
        step: SessionStep,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let (ticket, step) = (self.pending.next_ticket(), OpaqueStep(step));
        match fx.await_route_sync(extent, ticket) {
            Completion::Over => self.continue_session_step(step, now, fx),
            Completion::Later => self.pending.insert(ticket, PendingAction::Session(step)),
        }
    }

    /// Confirms a handoff (step 5) once a stored session is on disk here, as the old node then deletes its own copy.
    fn settle_when_stored(&mut self, slot: u32, request: u64, now: Now, fx: &mut impl Effects) {
        if self.clients.get(slot).is_some_and(|client| client.is_stored()) {
            let ticket = self.pending.next_ticket();
            if fx.await_sessions_stored(ticket) == Completion::Later {
                if let Some(arriving) = self.clients[slot].arriving.as_mut().filter(|a| a.request == request) {
                    arriving.give_up_at = now.plus(STORING_NOTICE_MS);
                    self.clients.arm_timer(slot);
                }
                return self
                    .pending
                    .insert(ticket, PendingAction::Session(OpaqueStep(SessionStep::SettleStored { slot, request })));
            }
        }
        self.announce_settled(slot, request, now, fx);
    }

    /// Step 5 of a handoff: tells the old node that all nodes know the new routes.
    fn announce_settled(&mut self, slot: u32, request: u64, now: Now, fx: &mut impl Effects) {
        // A stopping node does not confirm the handoff, so that the old node keeps the session.
        let Some(client) = self.clients.get_mut(slot).filter(|_| !self.is_stopping) else { return };
        if let Some(arriving) = client.arriving.as_mut().filter(|a| a.request == request) {
            (arriving.step, arriving.give_up_at) = (ArrivingStep::Settled, now.plus(ARRIVING_LIMIT_MS));
            fx.send_handoff(arriving.from, &client.id, &HandoffMessage::Settled.encode(&client.id, request));
        }
    }
}

impl Directory {
    /// All messages that bypassed the Raft log have reached this node. The adoption is completed after a delay in which they
    /// reach this shard.
    fn on_adoption_routes_synced(&mut self, slot: u32, serial: u64, now: Now) {
        if let Some(Transit::Adopting(adopting)) = self.get_mut(slot).and_then(|client| client.state.transit_mut())
            && adopting.serial == serial
        {
            adopting.done_at = Some(now.plus(SHARD_HOP_MS));
            self.arm_timer(slot);
        }
    }
}
