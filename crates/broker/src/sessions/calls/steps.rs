//! Continues a waiting step of a session when the driver has answered that the routes are known.

use model::timing::shard::ARRIVING_LIMIT_MS;
use mqtt::Now;

use crate::clients::pending::PendingAction;
use crate::sessions::handoff::migration::HandoffMessage;
use crate::sessions::step::{OpaqueStep, SessionStep};
use crate::sessions::transit::ArrivingStep;
use crate::{Completion, Effects, Handoff, RouteSyncScope, Shard};

impl Shard {
    /// Takes a step whose wait has ended.
    pub(crate) fn continue_session_step(&mut self, step: OpaqueStep, now: Now, fx: &mut impl Effects) {
        match step.0 {
            SessionStep::Settle { slot, request } => self.handoff().announce_settled(slot, request, now, fx),
            SessionStep::Decline { client, request } => request.refuse(&client, fx),
            SessionStep::Adopt { slot, serial } => self.on_adoption_routed(slot, serial, now, fx),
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

    /// All nodes have applied step 1 of an adoption, and the messages that have bypassed the Raft log have reached this node.
    fn on_adoption_routed(&mut self, slot: u32, serial: u64, now: Now, fx: &mut impl Effects) {
        let Some(adopting) = self.clients.adopting_state(slot, serial) else { return };
        adopting.is_routed = true;
        match self.clients[slot].arriving.as_ref().map(|arriving| arriving.request) {
            Some(request) => {
                self.after_routes_synced(RouteSyncScope::Handoff, SessionStep::Settle { slot, request }, now, fx)
            }
            None => self.clients.schedule_adoption_flush(slot, now),
        }
    }
}

impl Handoff<'_> {
    /// Step 5 of a handoff: tells the old node that all nodes know the new routes.
    fn announce_settled(&mut self, slot: u32, request: u64, now: Now, fx: &mut impl Effects) {
        // A stopping node does not confirm the handoff, so that the old node keeps the session.
        let Some(client) = self.clients.get_mut(slot).filter(|_| !self.is_stopping) else { return };
        if let Some(arriving) = client.arriving.as_mut().filter(|a| a.request == request) {
            (arriving.step, arriving.give_up_at) = (ArrivingStep::Settled, now.plus(ARRIVING_LIMIT_MS));
            HandoffMessage::Settled.send(arriving.from, &client.id, request, fx);
        }
    }
}
