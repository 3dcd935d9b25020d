//! The old node of a handoff gives its session away, and then sends the late messages: steps 3 and 6 of `handoff.rs`.

use std::sync::Arc;

use mqtt::Now;

use super::Shard;
use super::handoff::LEAVING_LIMIT_MS;
use crate::client::{Leaving, LeavingStep, SessionRequest, State};
use crate::effects::{Effects, Extent};
use crate::event::{Cause, SessionChange};
use crate::migration::HandoffMessage;
use crate::pending::Pending;
use crate::pending_conn::{PendingConn, WaitingConn};
use crate::registry::{Absence, pushed_claim};
use crate::routes::Destination;

/// Milliseconds after which a frame that was sent by the old routes has surely reached the session's shard.
const LATE_MS: u64 = 100;

/// Step 3: the old node gives the session.
impl Shard {
    /// A node asks for a session.
    pub(super) fn session_requested(
        &mut self,
        client: &str,
        request: SessionRequest,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let Some(slot) = self.clients.find(client) else { return self.refuse_session(client, request, fx) };
        let known = &mut self.clients[slot];
        if known.stamp >= request.stamp {
            let id = Arc::clone(&known.id);
            return self.decline(id, request, now, fx);
        }
        if known.arriving.is_some() || matches!(known.state, State::Fetching(_) | State::Adopting(_)) {
            return self.queue_request(slot, request, now, fx);
        }
        let mut waiting = None;
        if let State::Leaving(leaving) = &mut known.state {
            if leaving.to != request.from {
                // The new node has the session by now, or will have it.
                return request.pass_on(leaving.to, client, fx);
            }
            if leaving.request == request.request {
                // The link was interrupted, and the new node repeats its request.
                return self.give(slot, request, fx);
            }
            if matches!(leaving.step, LeavingStep::Settled { .. }) {
                // The session had arrived, and has ended there since.
                self.finish_leaving(slot, now, fx);
                return request.refuse(client, fx);
            }
            // The new node did not get the session, or has given it up: the handoff starts over.
            waiting = leaving.next.take();
            self.take_back(slot, None, now, fx);
        }
        self.end_and_give(slot, client, request, now, fx);
        match (waiting, self.clients.find(client)) {
            (Some(waiting), Some(slot)) => self.connect_returned(slot, waiting, now, fx),
            (Some(waiting), None) => self.connect_again(waiting, now, fx),
            (None, _) => {}
        }
    }

    /// Ends the connection of a client and gives its session away, or discards it.
    fn end_and_give(
        &mut self,
        slot: u32,
        client: &str,
        request: SessionRequest,
        now: Now,
        fx: &mut impl Effects,
    ) {
        // After a split the request may come before the claim of its connection.
        self.reconcile_wills(request.from, client, request.stamp, fx);
        self.displace(slot, if request.discard { Cause::Discarded } else { Cause::TakenOver }, now, fx);
        match self.clients.find(client) {
            Some(slot) if request.discard => {
                self.discard_session(slot, now, fx);
                request.refuse(client, fx);
            }
            Some(slot) => {
                let State::Disconnected(kept) = &mut self.clients[slot].state else { return };
                let leaving = Leaving {
                    to: request.from,
                    request: request.request,
                    stamp: request.stamp,
                    kept: std::mem::take(&mut **kept),
                    late: Default::default(),
                    step: LeavingStep::Given { give_up_at: now.plus(LEAVING_LIMIT_MS) },
                    next: None,
                };
                self.clients[slot].state = State::Leaving(Box::new(leaving));
                self.stats.session_takeovered += 1;
                self.report_session(slot, SessionChange::TakenOver, fx);
                self.give(slot, request, fx);
                self.clients.arm(slot);
            }
            None => self.refuse_session(client, request, fx),
        }
    }

    fn give(&self, slot: u32, request: SessionRequest, fx: &mut impl Effects) {
        let id = &self.clients[slot].id;
        fx.send_session(request.from, id, self.snapshot(slot, fx.epoch()).give(id, request.request));
    }

    /// A third node asks for a session that is still in transit here. It gets the session later, unless another node has the
    /// newer claim.
    fn queue_request(&mut self, slot: u32, request: SessionRequest, now: Now, fx: &mut impl Effects) {
        let client = &mut self.clients[slot];
        let id = Arc::clone(&client.id);
        let outdated = match (&mut client.state, &mut client.arriving) {
            (State::Fetching(fetching), _) => {
                let (outdated, waiting) = (request.replace(&mut fetching.next), fetching.waiting.take());
                self.refuse_replaced(waiting, fx);
                outdated
            }
            (State::Adopting(adopting), _) => request.replace(&mut adopting.asked),
            (_, Some(arriving)) => {
                let outdated = request.replace(&mut arriving.next);
                self.displace(slot, Cause::TakenOver, now, fx);
                outdated
            }
            _ => None,
        };
        if let Some(outdated) = outdated {
            self.decline(id, outdated, now, fx);
        }
    }

    /// Refuses a session to a node, as a newer connection has it. That node is answered when it knows the newer claim: otherwise
    /// it would begin a new session.
    pub(super) fn decline(
        &mut self,
        client: Arc<str>,
        request: SessionRequest,
        now: Now,
        fx: &mut impl Effects,
    ) {
        self.when_routes_in(Extent::Cluster, Pending::Decline { client, request }, now, fx);
    }

    /// The client connects here again while its session is leaving: the connection waits until the session has left.
    pub(super) fn wait_for_leaving(&mut self, slot: u32, pending: PendingConn, fx: &mut impl Effects) {
        let (conn, client) = (pending.conn, &mut self.clients[slot]);
        let State::Leaving(leaving) = &mut client.state else { return };
        let claimed = self.registry.owner(&client.id).map(|(_, stamp)| stamp).unwrap_or_default();
        let since = fx.stamp().after(claimed.max(leaving.stamp));
        let last = leaving.next.replace(WaitingConn { pending, since });
        fx.pause(conn);
        self.clients.bind(conn, slot);
        self.refuse_replaced(last, fx);
    }

    /// The new node does without the session, or is lost: the session stays here.
    pub(super) fn take_back(&mut self, slot: u32, absence: Option<Absence>, now: Now, fx: &mut impl Effects) {
        let client = &mut self.clients[slot];
        let State::Leaving(leaving) = &mut client.state else { return };
        let (late, waiting) = (std::mem::take(&mut leaving.late), leaving.next.take());
        // A client gets no message before all nodes know the claim of its connection.
        let had_no_client = absence == Some(Absence::Ended)
            && self.registry.claim_of(leaving.to, &client.id) == Some(pushed_claim(client.stamp));
        client.state = State::Disconnected(Box::new(std::mem::take(&mut leaving.kept)));
        self.clients.note_change(slot);
        if let Some(absence) = absence.filter(|_| !had_no_client) {
            self.keep_given_in_doubt(slot, absence, fx);
        }
        for queued in late {
            self.enqueue(slot, queued.for_mailbox(), fx);
        }
        self.limit_if_superseded(slot, now);
        self.clients.arm(slot);
        if let Some(waiting) = waiting {
            self.connect_returned(slot, waiting, now, fx);
        }
    }

    /// Connects a client that has waited for its session to leave, which has stayed.
    fn connect_returned(&mut self, slot: u32, waiting: WaitingConn, now: Now, fx: &mut impl Effects) {
        let conn = waiting.pending.conn;
        self.clients.unbind(conn);
        fx.resume(conn);
        self.connect_known(slot, waiting.pending, now, fx);
    }
}

/// Step 6: the old node sends late messages and forgets the session.
impl Shard {
    /// The new node has settled. Frames that were sent by the old routes are still accepted for a moment.
    pub(super) fn session_settled(
        &mut self,
        slot: u32,
        from: Destination,
        request: u64,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let client = &mut self.clients[slot];
        let State::Leaving(leaving) = &mut client.state else { return };
        if (leaving.to, leaving.request) != (from, request) {
            return;
        }
        leaving.step = LeavingStep::Settled { done_at: now.plus(LATE_MS) };
        if client.subscriptions().is_empty() {
            // Nothing can be in flight to it.
            self.finish_leaving(slot, now, fx);
        }
        self.clients.arm(slot);
    }

    /// Step 6, send late messages.
    pub(super) fn finish_leaving(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        let client = self.remove_client(slot, fx);
        let State::Leaving(leaving) = client.state else { return };
        let Leaving { to, request, late, next, .. } = *leaving;
        fx.send_handoff(to, &client.id, &HandoffMessage::Late(late.into()).encode(&client.id, request));
        self.claim(&client.id, None, fx);
        if let Some(waiting) = next {
            self.connect_again(waiting, now, fx);
        }
    }

    /// The new node has not settled in time. If it claims the client id, it has the session and gets the late messages.
    pub(super) fn give_up_settling(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        let State::Leaving(leaving) = &client.state else { return };
        let owner = self.registry.owner(&client.id);
        if owner.is_some_and(|(destination, stamp)| destination == leaving.to && stamp > client.stamp) {
            self.finish_leaving(slot, now, fx);
        } else {
            self.take_back(slot, None, now, fx);
        }
    }

    /// Connects a client that has waited for its session to leave: it begins with step 1.
    pub(super) fn connect_again(&mut self, waiting: WaitingConn, now: Now, fx: &mut impl Effects) {
        let WaitingConn { pending, since } = &waiting;
        if self.registry.owner(&pending.info.client_id).is_some_and(|(_, claimed)| claimed > *since) {
            return self.refuse_replaced(Some(waiting), fx);
        }
        self.clients.unbind(pending.conn);
        fx.resume(pending.conn);
        // The time of its arrival counts: the client may have connected to another node since, which is not known here yet.
        self.connect_unknown(waiting.pending, waiting.since, now, fx);
    }
}
