//! Handoff: a session moves to the node where its client has connected. No message is lost or overtaken, and none of QoS 2
//! comes twice. The *new* node is the one where the client connects, the *old* node has the session.
//!
//! | step | node | action |
//! |---|---|---|
//! | 1 claim | new | claims the client id for its connection |
//! | 2 ask | new | asks the old node for the session; the connection waits |
//! | 3 give | old | ends its own connection and gives the session away, but keeps its routes |
//! | 4 take in | new | serves the client, announces the routes, and holds back the messages that they bring |
//! | 5 settle | new | tells the old node that all nodes know the routes |
//! | 6 send late messages | old | sends the messages that have come since step 3, and forgets the session |
//! | 7 finish | new | delivers the late messages, then those that were held back, each publication once |
//!
//! Meanwhile the client may connect a third time, on the same node or on a third one, or the other node may be lost:
//!
//! | in step | third connection here | on a third node | other node lost |
//! |---|---|---|---|
//! | 2 | replaces the one that waits | that node gets the session next | a new session begins |
//! | 3, 6 | waits until step 6 is done | that node has to ask the new one | the session stays here |
//! | 4, 5 | takes over, as on one node | that node gets the session after step 7 | step 7 without late messages |
//!
//! A session that belongs in the Raft log moves there between the steps 4 and 5, while its client waits (`quorum/adopt/arrival.rs`).
//!
//! `give.rs` has steps 3 and 6. `merge.rs` handles a client that has a session on both nodes, `peers.rs` has the inputs
//! from other nodes, and `snapshot.rs` serializes and restores a session. `push.rs` begins a handoff without a client.
//! `parts.rs` has the view [`Handoff`].

mod absent;
pub(super) mod dedup;
mod give;
pub(super) mod held_wills;
pub mod holders;
mod merge;
pub(crate) mod migration;
pub mod owners;
pub(super) mod parts;
mod peers;
pub(super) mod published_wills;
mod push;
pub(super) mod pushes;
pub mod registry;
mod snapshot;

use std::sync::Arc;

use cluster::Stamp;
use config::SessionDurability;
use model::Destination;
use model::timing::shard::{FETCH_LIMIT_MS, LEAVING_LIMIT_MS, SLOW_HANDOFF_MS};
use mqtt::session::InflightState;
use mqtt::{Now, Reason};

use crate::clients::client::{Client, State};
use crate::clients::mailbox::QueuedMessage;
use crate::clients::pending_conn::{PendingConn, WaitingConn};
use crate::sessions::claims::claim;
use crate::sessions::handoff::migration::{HandoffMessage, MovingSession};
use crate::sessions::handoff::registry::ClaimRegistry;
use crate::sessions::quorum::adopt::requests::fits_adoption_requests;
use crate::sessions::step::SessionStep;
use crate::sessions::transit::{ArrivingSession, ArrivingStep, FetchingSession, LeavingStep, Transit};
use crate::{Directory, Effects, Handoff, RouteSyncScope, Shard};

/// Steps 1 and 2: the new node claims the client id and asks for the session.
impl Shard {
    /// Step 1 of a handoff: claims a client id that is unknown here, but may have a session on another node. `since` is the
    /// arrival time of the connection.
    pub(super) fn connect_unknown_client(
        &mut self,
        pending: PendingConn,
        since: Stamp,
        now: Now,
        fx: &mut impl Effects,
    ) {
        debug_assert!(self.clients.find(&pending.info.client_id).is_none(), "a shard has one client for each id");
        let id: Arc<str> = pending.info.client_id.as_str().into();
        let owner = if self.settings.registry { self.sessions.registry.owner(&id) } else { None };
        // The newer connection gets the newer claim, even if the clocks of the two nodes differ.
        let stamp = since.advanced_past(owner.map(|(_, stamp)| stamp).unwrap_or_default());
        claim(&self.settings, &id, Some(stamp), fx);
        match owner {
            Some(owner) => self.handoff().ask_for_session(owner, id, pending, stamp, now, fx),
            None => self.begin_session(id, pending, stamp, now, fx),
        }
    }

    /// The client connects again while its session is being fetched: the older connection is refused.
    pub(super) fn wait_for_incoming_session(
        &mut self,
        slot: u32,
        pending: PendingConn,
        now: Now,
        fx: &mut impl Effects,
    ) {
        // Renew the ownership claim, because the client may have connected to a third node between its two connections here.
        let since = pending.backdate(fx.next_stamp(), fx.epoch(), now);
        self.sessions.registry.renew_claim_at(slot, since, &mut self.clients, &self.settings, fx);
        let (conn, client) = (pending.conn, &mut self.clients[slot]);
        let Some(Transit::Fetching(fetching)) = client.state.transit_mut() else { return };
        let last = fetching.waiting.replace(WaitingConn { pending, since: client.stamp });
        let (id, outdated) = (Arc::clone(&client.id), fetching.next.take());
        fx.pause(conn);
        self.clients.bind_conn(conn, slot);
        self.reporter().refuse_replaced(last, fx);
        // Refuse the waiting request of a third node, because this node may next have to request the session from that node.
        if let Some(request) = outdated {
            self.decline_session_request(id, request, now, fx);
        }
    }

    /// Ends a handoff whose old node does not answer, and refuses the waiting connection. The client may try again.
    pub(super) fn abort_session_fetch(&mut self, slot: u32, fx: &mut impl Effects) {
        let client = self.sessions.remove_client(slot, &mut self.clients, &mut self.subscriptions, fx);
        claim(&self.settings, &client.id, None, fx);
        let Some(Transit::Fetching(fetching)) = client.state.into_transit() else { return };
        let FetchingSession { waiting, next, .. } = fetching;
        if let Some(waiting) = waiting {
            self.reporter().refuse_waiting(waiting, Reason::ServerUnavailable, fx);
        }
        if let Some(request) = next {
            request.refuse(&client.id, fx);
        }
    }
}

impl Handoff<'_> {
    /// Step 2 of a handoff: requests the session. A client with a clean start waits too, as the old session has to end
    /// first.
    fn ask_for_session(
        &mut self,
        (from, old_stamp): (Destination, Stamp),
        id: Arc<str>,
        pending: PendingConn,
        stamp: Stamp,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let conn = pending.conn;
        fx.pause(conn);
        let fetching = FetchingSession {
            from,
            request: self.rng.next_u64(),
            stamp,
            discard: pending.clean_start,
            may_be_stored: true,
            waiting: None,
            give_up_at: now.plus(FETCH_LIMIT_MS),
            next: None,
            asked: vec![(from, old_stamp)],
            offered: None,
        };
        let mut client = Client::new(id, &pending, stamp, Transit::Fetching(fetching).into_state(), fx.epoch());
        // Record the session's owner now, because the connection may end before the session arrives.
        client.names = pending.login_attributes().map(Box::new);
        if let Some(Transit::Fetching(fetching)) = client.state.transit_mut() {
            fetching.waiting = Some(WaitingConn { pending, since: stamp });
            fetching.send_request(&client.id, fx);
        }
        let slot = self.clients.add(client);
        self.clients.bind_conn(conn, slot);
        self.clients.arm_timer(slot);
    }
}

impl FetchingSession {
    /// The claim of the node to ask after the last one has given no session. `stamp` is the client's present claim.
    fn next_source(&self, id: &str, stamp: Stamp, registry: &ClaimRegistry) -> Option<(Destination, Stamp)> {
        if self.stamp < stamp {
            // The refusal was for an older connection, and the client has reconnected here since.
            return registry.owner(id);
        }
        let (peer, claimed) = registry.newest_claim_except(id, &self.asked)?;
        let has_moved = peer != self.from && self.asked.iter().any(|(_, old)| old.time == claimed.time);
        // The asked node may itself have waited in vain for the session. If it is lost, an older node would pass the request on to it.
        let may_be_left_behind = !self.discard
            && claimed < stamp
            && registry.is_reachable(self.from)
            && self.waiting.as_ref()?.pending.info.zone.session_durability != SessionDurability::Quorum;
        (has_moved || may_be_left_behind).then_some((peer, claimed))
    }
}

/// Step 4: the new node restores the session and announces its routes. Step 5 waits for the driver, see `calls/steps.rs`.
impl Shard {
    /// Handles the answer of the old node to a session request. `session` is `None` if that node has no session.
    fn receive_session(
        &mut self,
        slot: u32,
        from: Destination,
        request: u64,
        session: Option<&[u8]>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let arriving = self.clients[slot].arriving.as_ref().map(|it| (it.from, it.request, it.step));
        if session.is_none() && arriving == Some((from, request, ArrivingStep::Settled)) {
            // The old node has taken the session back. A merge brings the messages that its copy has got since.
            self.finish_incoming_handoff(slot, Vec::new(), now, fx);
            return self.handoff().merge_next_older_session(slot, None, now, fx);
        }
        if self.clients.awaits_merge(slot, request) {
            return match session.and_then(MovingSession::decode) {
                Some(older) => self.merge_older_session(slot, from, request, older, now, fx),
                None => self.finish_incoming_handoff(slot, Vec::new(), now, fx),
            };
        }
        let client = &mut self.clients[slot];
        let Some(Transit::Fetching(fetching)) = client.state.transit_mut() else { return };
        // `from` is not checked: the node that was asked may have passed the request on.
        if fetching.request != request {
            return;
        }
        if session.is_none()
            && let Some(waiting) = &fetching.waiting
            && let Some((owner, claimed)) = fetching.next_source(&client.id, client.stamp, &self.sessions.registry)
        {
            fetching.asked.push((owner, claimed));
            (fetching.discard, fetching.stamp) = (waiting.pending.clean_start, client.stamp);
            (fetching.from, fetching.request) = (owner, self.rng.next_u64());
            return fetching.send_request(&client.id, fx);
        }
        let (waiting, next) = (fetching.waiting.take(), fetching.next.take());
        let (id, stamp) = (Arc::clone(&client.id), client.stamp);
        let session = session.and_then(|bytes| {
            let session = MovingSession::decode(bytes);
            self.stats.frames_bad += u64::from(session.is_none());
            session
        });
        let discards = waiting.as_ref().is_some_and(|waiting| waiting.pending.clean_start);
        match (session, waiting) {
            (Some(_), Some(waiting)) if discards => {
                // A newer connection with a clean start has arrived meanwhile. The session ends on the old node, which
                // publishes its will and returns messages to their shared groups.
                let message = HandoffMessage::Ask { discard: true, stamp, claimant: &[] };
                message.send(from, &id, self.rng.next_u64(), fx);
                self.accept_waiting_connection(slot, waiting, None, now, fx);
            }
            (Some(session), waiting) => self.restore_incoming_session(slot, from, request, session, waiting, now, fx),
            (None, Some(waiting)) => self.accept_waiting_connection(slot, waiting, None, now, fx),
            (None, None) => {
                self.sessions.remove_client(slot, &mut self.clients, &mut self.subscriptions, fx);
                claim(&self.settings, &id, None, fx);
                if let Some(request) = next {
                    request.refuse(&id, fx);
                }
                return;
            }
        }
        if let Some(request) = next {
            match self.clients.get_mut(slot).and_then(|client| client.arriving.as_mut()) {
                Some(arriving) => arriving.next = Some(request),
                // No handoff is running, so handle the other node's queued request now. The client may be gone.
                None => self.session_requested(&id, request, now, fx),
            }
        }
    }

    /// Step 4 of a handoff: restores the session, and serves the client if it still waits.
    #[allow(clippy::too_many_arguments, reason = "a session, its old node, and the connection that waits for it")]
    fn restore_incoming_session(
        &mut self,
        slot: u32,
        from: Destination,
        request: u64,
        session: MovingSession,
        waiting: Option<WaitingConn>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let give_up_at = now.plus(SLOW_HANDOFF_MS);
        let arriving = ArrivingSession::new(from, request, ArrivingStep::TakenIn, give_up_at);
        self.clients[slot].arriving = Some(Box::new(arriving));
        let (offered, may_be_stored) = match self.clients[slot].state.transit_mut() {
            Some(Transit::Fetching(fetching)) => (fetching.offered.take(), fetching.may_be_stored),
            _ => (None, false),
        };
        let inflight = self.restore_session_snapshot(slot, session, now, fx);
        let (client, outbox) = (&mut self.clients[slot], &self.sessions.outbox);
        if let Some(timers) = offered {
            client.continue_timers(timers);
        }
        if let State::Disconnected(kept) = &mut client.state {
            kept.inflight = inflight;
        }
        // A session that is too large for the Raft log is served from memory, so that its client can take the messages.
        let can_move = outbox.has_raft_log() && (waiting.is_none() || fits_adoption_requests(client));
        if may_be_stored && can_move && outbox.should_replicate(client) {
            return self.adopt_on_arrival(slot, waiting, now, fx);
        }
        match (waiting, &mut client.state) {
            (Some(waiting), State::Disconnected(kept)) => {
                let inflight = std::mem::take(&mut kept.inflight);
                self.accept_waiting_connection(slot, waiting, Some(inflight), now, fx)
            }
            _ => self.sessions.registry.expire_soon_if_superseded(slot, now, &mut self.clients),
        }
        self.clients.arm_timer(slot);
        self.after_routes_synced(RouteSyncScope::Handoff, SessionStep::Settle { slot, request }, now, fx);
    }

    /// Accepts a connection that has waited for a handoff. `inflight` is the inflight window of its session, or `None` if
    /// there is no session and a new one begins.
    fn accept_waiting_connection(
        &mut self,
        slot: u32,
        waiting: WaitingConn,
        inflight: Option<InflightState>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let pending = waiting.pending;
        let is_present = inflight.is_some();
        if !is_present {
            // The previous session has ended, so discard the QoS 2 messages that a lost node may have delivered.
            self.sessions.dedup.take_in_doubt(slot);
        }
        // Meanwhile a newer claim may have arrived from a node whose clock is ahead. This connection is still the latest
        // one, so it renews its claim.
        let client = &self.clients[slot];
        if self.sessions.registry.owner(&client.id).is_some_and(|(_, claimed)| claimed >= client.stamp) {
            self.sessions.registry.renew_claim(slot, &mut self.clients, &self.settings, fx);
        }
        if !is_present && self.sessions.outbox.has_raft_log() {
            return self.request_replicated_session(slot, pending, now, fx);
        }
        fx.resume(pending.conn);
        self.clients.open_connection(slot, &pending, inflight, now, fx);
        if is_present {
            self.stats.session_takeovered += 1;
        } else {
            self.stats.session_created += 1;
        }
        self.complete_connect(slot, &pending, is_present, now, fx);
    }
}

impl Directory {
    /// The new node returns the QoS 2 messages that it has not sent.
    pub(super) fn return_unsent_qos2(&mut self, slot: u32, fx: &mut impl Effects) {
        let client = &mut self[slot];
        if let Some(arriving) = client.arriving.as_ref().filter(|arriving| !arriving.is_merge) {
            let message = HandoffMessage::Late(client.mailbox.take_qos2());
            message.send(arriving.from, &client.id, arriving.request, fx);
        }
    }

    fn is_leaving_for(&self, slot: u32, to: Destination, request: u64) -> bool {
        matches!(self[slot].state.transit(), Some(Transit::Leaving(leaving)) if (leaving.to, leaving.request) == (to, request))
    }
}

impl Client {
    /// The old node replaces the QoS 2 messages of a session in handoff with the unsent ones that the new node has returned.
    fn restore_unsent_qos2(&mut self, unsent: Vec<QueuedMessage>) {
        let Some(Transit::Leaving(leaving)) = self.state.transit_mut() else { return };
        self.mailbox.take_qos2();
        leaving.kept.inflight.mark_qos2_released();
        unsent.into_iter().rev().for_each(|queued| leaving.late.push_front(queued));
        // Keep the session here when the new node has gone, even if that node had already confirmed the handoff.
        if let LeavingStep::Settled { done_at } = leaving.step {
            leaving.step = LeavingStep::Given { give_up_at: done_at.plus(LEAVING_LIMIT_MS) };
        }
    }
}

/// Step 7: the new node puts the messages in order.
impl Shard {
    /// Step 7 of a handoff: queues the late messages from the old node, if any, before the messages that were held back.
    pub(super) fn finish_incoming_handoff(
        &mut self,
        slot: u32,
        late: Vec<QueuedMessage>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let Some(arriving) = self.clients[slot].arriving.take() else { return };
        let is_merge = arriving.is_merge;
        let late = match (is_merge, arriving.resubscribed) {
            (true, _) => self.select_undelivered(slot, late, fx),
            (false, true) => {
                let late = self.return_to_left_groups(slot, late, fx);
                self.subscriptions.rematch_late_messages(slot, late, &self.clients)
            }
            (false, false) => late,
        };
        // A publication may occur several times among the old node's late messages, once for each matching subscription.
        let mut seen: Vec<_> = late.iter().filter(|l| l.group == 0).map(|l| l.publication).collect();
        seen.sort_unstable();
        let is_new = |l: &QueuedMessage| l.group != 0 || seen.binary_search(&l.publication).is_err();
        let is_wanted = |l: &QueuedMessage| is_new(l) && !(is_merge && self.clients.is_for_older_session(slot, l));
        let held: Vec<QueuedMessage> = arriving.held.into_iter().filter(is_wanted).collect();
        // An older session that is merged later may have these messages too.
        self.sessions.dedup.track_publications(slot, seen.iter().copied());
        self.sessions.dedup.finish_handoff(slot, seen, now);
        let (mut all, client) = (merge_late_and_held(late, held), &self.clients[slot]);
        let barred =
            all.extract_if(.., |it| client.is_connected() && client.is_barred_from_message(&it.message)).count();
        self.reporter().record_drops(Some(slot), barred, crate::DropReason::DeliveryNotAuthorized, fx);
        self.enqueue_all(slot, all.into_iter().map(QueuedMessage::clear_id_if_shared), fx);
        self.send_queued(slot, fx);
        self.clients.schedule_adoption_flush(slot, now);
        if let Some(request) = arriving.next {
            let id = Arc::clone(&self.clients[slot].id);
            self.session_requested(&id, request, now, fx);
        } else {
            self.handoff().merge_next_older_session(slot, Some(arriving.from), now, fx);
        }
    }
}

/// Puts the messages that reached the old node late before the messages that the new node has held back. Messages of shared
/// groups are sorted, because publishers may have picked either node during the handoff.
fn merge_late_and_held(mut late: Vec<QueuedMessage>, held: Vec<QueuedMessage>) -> Vec<QueuedMessage> {
    let is_shared = |queued: &QueuedMessage| queued.group != 0;
    let is_interleaved = late.iter().any(is_shared) && held.iter().any(is_shared);
    late.extend(held);
    if is_interleaved {
        let mut shared: Vec<_> = late.iter().filter(|queued| is_shared(queued)).cloned().collect();
        shared.sort_by_cached_key(|queued| (queued.message.view().created.0, queued.publication));
        for (place, queued) in late.iter_mut().filter(|queued| is_shared(queued)).zip(shared) {
            *place = queued;
        }
    }
    late
}
