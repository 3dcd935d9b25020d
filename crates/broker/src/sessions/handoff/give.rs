//! The side of the old node in a handoff: it sends its session to the new node, and then the messages that have arrived late.

use std::sync::Arc;

use model::ending::NEVER;
use model::timing::shard::{LEAVING_LIMIT_MS, SHARD_HOP_MS};
use model::{ConnectionEndCause, SessionChange};
use mqtt::Now;

use crate::clients::client::{Client, State};
use crate::clients::pending_conn::{PendingConn, WaitingConn};
use crate::sessions::claims::claim;
use crate::sessions::handoff::migration::HandoffMessage;
use crate::sessions::handoff::registry::{AbsenceReason, claim_for_pushed_session};
use crate::sessions::step::SessionStep;
use crate::sessions::transit::{LeavingSession, LeavingStep, SessionRequest, Transit};
use crate::{Effects, Handoff, RouteSyncScope, Shard};

/// Step 3: the old node gives the session.
impl Shard {
    /// Handles the request of another node for a session.
    pub(in crate::sessions) fn session_requested(
        &mut self,
        client: &str,
        request: SessionRequest,
        now: Now,
        fx: &mut impl Effects,
    ) {
        if self.sessions.will_checks.defer_for_due_will(client, request, now, &self.settings, &self.permissions, fx) {
            return;
        }
        let Some(slot) = self.clients.find(client) else {
            return self.sessions.outbox.refuse_session(client, request, fx);
        };
        let known = &mut self.clients[slot];
        if known.stamp >= request.stamp {
            let id = Arc::clone(&known.id);
            return self.decline_session_request(id, request, now, fx);
        }
        if known.arriving.is_some()
            || matches!(known.state.transit(), Some(Transit::Fetching(_) | Transit::Adopting(_)))
        {
            return self.queue_session_request(slot, request, now, fx);
        }
        let mut waiting = None;
        if let Some(Transit::Leaving(leaving)) = known.state.transit_mut() {
            if leaving.to != request.from {
                // The session was given to another node, so pass the request on to that node.
                leaving.forwarded = Some(request);
                return request.forward_to(leaving.to, client, fx);
            }
            if leaving.request == request.request {
                // The link was interrupted, and the new node repeats its request.
                return self.send_session_snapshot(slot, request, fx);
            }
            if matches!(leaving.step, LeavingStep::Settled { .. }) {
                // The requesting node got the session in an earlier handoff, and the session has ended there.
                self.finish_outgoing_handoff(slot, now, fx);
                return request.refuse(client, fx);
            }
            // The new node did not get the session, or has given it up: the handoff starts over.
            waiting = leaving.next.take();
            self.cancel_outgoing_handoff(slot, None, now, fx);
        }
        self.disconnect_and_hand_off(slot, client, request, now, fx);
        match (waiting, self.clients.find(client)) {
            (Some(waiting), Some(slot)) => self.connect_to_kept_session(slot, waiting, now, fx),
            (Some(waiting), None) => self.connect_after_handoff(waiting, now, fx),
            (None, _) => {}
        }
    }

    /// Ends the connection of a client and gives its session away, or discards it.
    fn disconnect_and_hand_off(
        &mut self,
        slot: u32,
        client: &str,
        request: SessionRequest,
        now: Now,
        fx: &mut impl Effects,
    ) {
        // After a network split, a session request may precede the client id claim, so reconcile the wills here too.
        self.sessions.reconcile_wills(request.from, client, request.stamp, &mut self.clients, fx);
        if self.clients[slot].is_connected() {
            let registry = &mut self.sessions.registry;
            registry.stamp_will_end_before(slot, Some(request.stamp), &mut self.clients, &self.subscriptions, fx);
        }
        self.close_taken_over(
            slot,
            if request.discard { ConnectionEndCause::Discarded } else { ConnectionEndCause::TakenOver },
            now,
            fx,
        );
        if self.sessions.will_checks.defer_for_due_will(client, request, now, &self.settings, &self.permissions, fx) {
            return;
        }
        match self.clients.find(client) {
            Some(slot) if request.discard => {
                self.discard_session(slot, now, fx);
                if !self.sessions.will_checks.defer_for_due_will(
                    client,
                    request,
                    now,
                    &self.settings,
                    &self.permissions,
                    fx,
                ) {
                    request.refuse(client, fx);
                }
            }
            Some(slot) => {
                let State::Disconnected(kept) = &mut self.clients[slot].state else { return };
                let leaving = LeavingSession {
                    to: request.from,
                    request: request.request,
                    stamp: request.stamp,
                    kept: std::mem::take(&mut **kept),
                    late: Default::default(),
                    forwarded: None,
                    step: LeavingStep::Given { give_up_at: now.plus(LEAVING_LIMIT_MS) },
                    next: None,
                };
                self.clients[slot].state = Transit::Leaving(leaving).into_state();
                self.stats.session_takeovered += 1;
                self.clients.report_session(slot, SessionChange::TakenOver, &self.subscriptions, fx);
                // A session in memory moves without waiting for the Raft log, so its will is not late.
                self.sessions.outbox.releasing.get_mut(client).into_iter().for_each(|it| it.has_will = false);
                self.send_session_snapshot(slot, request, fx);
                self.clients.arm_timer(slot);
            }
            None => self.sessions.outbox.refuse_session(client, request, fx),
        }
    }

    /// Queues the request of a third node for a session whose handoff is still running here. That node gets the session
    /// later, unless another node has a newer claim.
    fn queue_session_request(&mut self, slot: u32, request: SessionRequest, now: Now, fx: &mut impl Effects) {
        let client = &mut self.clients[slot];
        let id = Arc::clone(&client.id);
        let outdated = match (client.state.transit_mut(), &mut client.arriving) {
            (Some(Transit::Fetching(fetching)), _) => {
                let (outdated, waiting) = (request.store_if_newer(&mut fetching.next), fetching.waiting.take());
                self.reporter().refuse_replaced(waiting, fx);
                outdated
            }
            (Some(Transit::Adopting(adopting)), _) => request.store_if_newer(&mut adopting.asked),
            (_, Some(arriving)) => {
                let outdated = request.store_if_newer(&mut arriving.next);
                self.close_taken_over(slot, ConnectionEndCause::TakenOver, now, fx);
                outdated
            }
            _ => None,
        };
        if let Some(outdated) = outdated {
            self.decline_session_request(id, outdated, now, fx);
        }
    }

    /// Refuses a session request, because a newer connection has the session. The answer waits until the requesting node
    /// knows the newer claim: otherwise that node would begin a new session.
    pub(in crate::sessions) fn decline_session_request(
        &mut self,
        client: Arc<str>,
        request: SessionRequest,
        now: Now,
        fx: &mut impl Effects,
    ) {
        self.after_routes_synced(RouteSyncScope::Cluster, SessionStep::Decline { client, request }, now, fx);
    }

    /// Cancels a handoff and keeps the session here, because the new node no longer wants the session, or is lost.
    pub(super) fn cancel_outgoing_handoff(
        &mut self,
        slot: u32,
        absence: Option<AbsenceReason>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let client = &mut self.clients[slot];
        let Some(Transit::Leaving(leaving)) = client.state.transit_mut() else { return };
        let (late, mut waiting) = (std::mem::take(&mut leaving.late), leaving.next.take());
        // The claim of a lost node still shows that the client has left the waiting connection.
        let claimed = self.sessions.registry.claim_of(leaving.to, &client.id);
        let replaced = waiting.take_if(|it| claimed > Some(it.since));
        // If the new node has claimed the session only for an offline move, no client has got any of its messages there.
        let had_no_client = absence == Some(AbsenceReason::Ended)
            && self.sessions.registry.claim_of(leaving.to, &client.id) == Some(claim_for_pushed_session(client.stamp));
        // The claim of the new node has shortened the expiry.
        let left = leaving.kept.left_of(client.expiry, fx.steady_epoch());
        leaving.kept.ends_at = (client.expiry != NEVER).then(|| now.plus(left));
        client.state = State::Disconnected(Box::new(std::mem::take(&mut leaving.kept)));
        if let Some(absence) = absence.filter(|_| !had_no_client) {
            let lost = self.sessions.dedup.mark_qos2_in_doubt(slot, client, absence);
            self.reporter().record_drops(Some(slot), lost, crate::DropReason::NodeLost, fx);
        }
        for queued in late {
            self.enqueue(slot, queued.clear_id_if_shared(), fx);
        }
        self.sessions.registry.expire_soon_if_superseded(slot, now, &mut self.clients);
        self.clients.arm_timer(slot);
        self.reporter().refuse_replaced(replaced, fx);
        if let Some(waiting) = waiting {
            self.connect_to_kept_session(slot, waiting, now, fx);
        }
    }

    /// Connects a client that has waited for a handoff of its session, after the handoff was cancelled.
    fn connect_to_kept_session(&mut self, slot: u32, waiting: WaitingConn, now: Now, fx: &mut impl Effects) {
        if self.sessions.registry.owner(&self.clients[slot].id).is_some_and(|(_, claimed)| claimed > waiting.since) {
            return self.reporter().refuse_replaced(Some(waiting), fx);
        }
        let conn = waiting.pending.conn;
        self.clients.unbind_conn(conn);
        fx.resume(conn);
        self.connect_known(slot, waiting.pending, now, fx);
    }

    fn send_session_snapshot(&self, slot: u32, request: SessionRequest, fx: &mut impl Effects) {
        let Shard { sessions, clients, subscriptions, publications, .. } = self;
        let id = &clients[slot].id;
        let snapshot = sessions.dedup.snapshot_session(slot, fx.epoch(), clients, subscriptions, publications);
        fx.send_session(request.from, id, snapshot.encode_as_handoff(id, request.request));
    }
}

impl Client {
    /// Keeps a session whose new node still waits for a data lane or its disk. Its client cannot get it back meanwhile, so this
    /// returns the waiting connection.
    pub(super) fn await_new_node(&mut self, now: Now) -> Option<WaitingConn> {
        let Some(Transit::Leaving(leaving)) = self.state.transit_mut() else { return None };
        leaving.step = LeavingStep::Given { give_up_at: now.plus(LEAVING_LIMIT_MS) };
        leaving.next.take()
    }
}

impl Handoff<'_> {
    /// Pauses a new connection of a client whose session is being handed off, until the session has left this node. Returns
    /// the connection that has waited before.
    pub(in crate::sessions) fn wait_for_leaving(
        &mut self,
        slot: u32,
        pending: PendingConn,
        now: Now,
        fx: &mut impl Effects,
    ) -> Option<WaitingConn> {
        let (conn, client) = (pending.conn, &mut self.clients[slot]);
        let Some(Transit::Leaving(leaving)) = client.state.transit_mut() else { return None };
        let claimed = self.registry.owner(&client.id).map(|(_, stamp)| stamp).unwrap_or_default();
        let since = pending.backdate(fx.next_stamp(), fx.epoch(), now).advanced_past(claimed.max(leaving.stamp));
        let last = leaving.next.replace(WaitingConn { pending, since });
        fx.pause(conn);
        self.clients.bind_conn(conn, slot);
        last
    }
}

/// Step 6: the old node sends late messages and forgets the session.
impl Shard {
    /// Handles the new node's report that all nodes know its routes. Messages in flight are still accepted briefly.
    pub(super) fn session_settled(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        let client = &mut self.clients[slot];
        let Some(Transit::Leaving(leaving)) = client.state.transit_mut() else { return };
        leaving.step = LeavingStep::Settled { done_at: now.plus(SHARD_HOP_MS) };
        if client.subscriptions().is_empty() {
            // Without subscriptions, no message can be in flight to the session.
            self.finish_outgoing_handoff(slot, now, fx);
        }
        self.clients.arm_timer(slot);
    }

    /// Step 6 of a handoff: sends the late messages to the new node, and removes the session.
    pub(in crate::sessions) fn finish_outgoing_handoff(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        let client = self.sessions.remove_client(slot, &mut self.clients, &mut self.subscriptions, fx);
        let Some(Transit::Leaving(leaving)) = client.state.into_transit() else { return };
        let LeavingSession { to, request, late, next, .. } = leaving;
        HandoffMessage::Late(late.into()).send(to, &client.id, request, fx);
        claim(&self.settings, &client.id, None, fx);
        if let Some(waiting) = next {
            self.connect_after_handoff(waiting, now, fx);
        }
    }

    /// Handles a new node that has not confirmed a handoff in time. If that node claims the client id, it has the session
    /// and gets the messages that have arrived here since.
    pub(in crate::sessions) fn handle_settle_timeout(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        let Some(Transit::Leaving(leaving)) = client.state.transit() else { return };
        let owner = self.sessions.registry.owner(&client.id);
        if owner.is_some_and(|(destination, stamp)| destination == leaving.to && stamp > client.stamp) {
            self.finish_outgoing_handoff(slot, now, fx);
        } else {
            self.cancel_outgoing_handoff(slot, None, now, fx);
        }
    }

    /// Connects a client that has waited until its session left this node. A new handoff begins with step 1.
    pub(in crate::sessions) fn connect_after_handoff(&mut self, waiting: WaitingConn, now: Now, fx: &mut impl Effects) {
        let WaitingConn { pending, since } = &waiting;
        if self.sessions.registry.owner(&pending.info.client_id).is_some_and(|(_, claimed)| claimed > *since) {
            return self.reporter().refuse_replaced(Some(waiting), fx);
        }
        self.clients.unbind_conn(pending.conn);
        fx.resume(pending.conn);
        // Claim the client id with the connection's arrival time, not the current time: the client may since have connected
        // to another node.
        self.connect_unknown_client(waiting.pending, waiting.since, now, fx);
    }
}
