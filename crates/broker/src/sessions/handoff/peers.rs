//! Events of other nodes that concern client ids and sessions: handoff messages, claims, and nodes that are lost or come back.

use std::sync::Arc;

use cluster::Stamp;
use model::timing::shard::RELEASED_MS;
use model::{ConnectionEndCause, Destination, Settings};
use mqtt::{Now, Reason};

use crate::clients::client::Client;
use crate::sessions::handoff::dedup::MigrationDedup;
use crate::sessions::handoff::migration::HandoffMessage;
use crate::sessions::handoff::owners::OwnerTable;
use crate::sessions::handoff::registry::{AbsenceReason, ClaimRegistry};
use crate::sessions::owner_checks::OwnerQueryTarget;
use crate::sessions::transit::{ArrivingSession, ArrivingStep, LeavingStep, SessionRequest, Transit};
use crate::{Effects, Handoff, Shard};

impl Shard {
    /// Handles a message that a peer has sent with [`crate::PeerEffects::send_handoff`], for a client id whose home is this shard.
    pub fn handle_handoff(&mut self, from: Destination, bytes: &[u8], now: Now, fx: &mut impl Effects) {
        let Some((client, request, message)) = HandoffMessage::decode(bytes) else {
            self.stats.frames_bad += 1;
            return;
        };
        let slot = self.clients.find(client);
        match (message, slot) {
            (HandoffMessage::Ask { discard, stamp, claimant: [] }, _) => {
                self.session_requested(client, SessionRequest { from, request, discard, stamp }, now, fx);
            }
            (HandoffMessage::Ask { discard, stamp, claimant }, _) => {
                let request = SessionRequest { from, request, discard, stamp };
                self.session_requested_by(client, request, claimant, now, fx);
            }
            (HandoffMessage::Admission(admission, subscriptions), _) => {
                self.sessions.owner_checks.add_subscriptions(request, subscriptions);
                self.owner_checked((client, request), OwnerQueryTarget::Peer(from), admission, now, fx);
            }
            (HandoffMessage::AskFor { key, discard, stamp }, _) => {
                // If the requesting node has left the cluster meanwhile, it needs no answer.
                if let Some(from) = fx.interest().find_by_node_key(key) {
                    self.session_requested(client, SessionRequest { from, request, discard, stamp }, now, fx);
                }
            }
            (HandoffMessage::Give(session), Some(slot)) => {
                self.receive_session(slot, from, request, session, now, fx);
            }
            (HandoffMessage::Storing, slot) => {
                if let Some(slot) = slot.filter(|slot| self.clients.is_leaving_for(*slot, from, request))
                    && let Some(waiting) = self.clients[slot].await_new_node(now)
                {
                    self.reporter().refuse_waiting(waiting, Reason::ServerUnavailable, fx);
                }
            }
            (HandoffMessage::Settled, Some(slot)) if self.clients.is_leaving_for(slot, from, request) => {
                self.session_settled(slot, now, fx)
            }
            // This node has given up the handoff, so no late messages will follow.
            (HandoffMessage::Settled, _) => HandoffMessage::Give(None).send(from, client, request, fx),
            (HandoffMessage::Late(unsent), Some(slot)) if self.clients.is_leaving_for(slot, from, request) => {
                self.clients[slot].restore_unsent_qos2(unsent);
            }
            (HandoffMessage::Late(messages), slot) => {
                let is_expected = |slot: &u32| {
                    let arriving = self.clients[*slot].arriving.as_ref();
                    arriving.is_some_and(|arriving| (arriving.from, arriving.request) == (from, request))
                };
                match slot.filter(is_expected) {
                    Some(slot) => self.finish_incoming_handoff(slot, messages, now, fx),
                    // The session has ended, or no longer waits for messages that reached its old node late.
                    None => messages.iter().for_each(|queued| {
                        self.return_message_to_group(queued, fx);
                    }),
                }
            }
            (HandoffMessage::Offer(offer), _) => self.handoff().session_offered(from, client, offer, now, fx),
            (HandoffMessage::OfferDeclined, Some(slot)) => self.sessions.pushes.mark_declined(slot, from),
            (HandoffMessage::Will { due_in_ms, header }, _) => {
                self.handoff().will_offered(from, client, header, now.plus(due_in_ms), fx)
            }
            (HandoffMessage::WillAnswer { is_taken }, _) => {
                self.sessions.held_wills.finish_transfer(client, from, is_taken)
            }
            (HandoffMessage::WillCancelled(stamp), _) => self.sessions.held_wills.cancel_held_will(client, stamp, fx),
            (HandoffMessage::WillPublished { claim, is_presumed }, slot) => {
                // Skip a replicated session if its will was published only because this node seemed lost. The Raft log
                // closes that connection itself, so that the client reconnects only once.
                let is_it = |own: &Client| own.stamp == claim && !(is_presumed && own.is_replicated());
                if let Some(slot) = slot.filter(|slot| is_it(&self.clients[*slot])) {
                    if !is_presumed {
                        self.replace_skipped_will(slot, now, fx);
                    }
                    self.will_was_published(slot, now, fx);
                }
            }
            (HandoffMessage::Give(_) | HandoffMessage::OfferDeclined, None) => {}
        }
    }

    /// A peer has claimed a client id whose home is this shard.
    pub fn handle_peer_claim(
        &mut self,
        peer: Destination,
        client: &Arc<str>,
        stamp: Stamp,
        now: Now,
        fx: &mut impl Effects,
    ) {
        self.sessions.registry.claim(peer, client, stamp);
        self.sessions.held_wills.cancel_held_will(client, stamp, fx);
        self.sessions.reconcile_wills(peer, client, stamp, &mut self.clients, fx);
        self.resolve_claim_conflict(client, stamp, now, fx);
        self.sessions.will_checks.hurry_due_wills(client, stamp, now, &self.settings, &self.permissions, fx);
    }

    /// Repeats the unanswered requests to a peer that had wrongly counted this node as down, so that messages to it were
    /// lost. Duplicate requests do no harm.
    pub fn resend_requests_to_peer(&mut self, peer: Destination, now: Now, fx: &mut impl Effects) {
        self.sessions.outbox.hold_direct_messages(self.sessions.outbox.groups(), now, &mut self.clients);
        self.sessions.pushes.give_up_on(peer);
        self.sessions.held_wills.abort_transfers_to(Some(peer));
        self.sessions.owner_checks.resend_owner_checks(peer, &self.settings, fx);
        if self.sessions.published_wills.assign_recent_to_split(fx.epoch()) {
            for (client, stamp) in self.sessions.registry.record_peer_return(peer, fx.next_stamp()) {
                self.sessions.reconcile_wills(peer, &client, stamp, &mut self.clients, fx);
            }
        }
        for (_, client) in self.clients.iter() {
            if let Some(Transit::Fetching(fetching)) = client.state.transit()
                && fetching.from == peer
            {
                fetching.send_request(&client.id, fx);
            }
            if let Some(Transit::Leaving(leaving)) = client.state.transit()
                && let Some(request) = leaving.forwarded.filter(|_| leaving.to == peer)
            {
                request.forward_to(peer, &client.id, fx);
            }
            if let Some(arriving) = client.arriving.as_ref().filter(|a| a.from == peer) {
                repeat_arrival_step(&self.settings, client, arriving, fx);
            }
        }
    }

    /// Handles a peer that no longer serves clients: its client id claims are ignored, and handoffs with it end.
    pub fn handle_peer_down(&mut self, peer: Destination, absence: AbsenceReason, now: Now, fx: &mut impl Effects) {
        self.sessions.registry.mark_absent(peer, absence);
        if absence == AbsenceReason::OutOfReach {
            self.sessions.published_wills.assign_recent_to_split(fx.epoch());
        }
        self.sessions.pushes.give_up_on(peer);
        self.sessions.held_wills.abort_transfers_to(Some(peer));
        self.sessions.dedup.update_partition_state(now, &mut self.sessions.registry);
        for slot in self.clients.slots() {
            if absence == AbsenceReason::OutOfReach && self.clients.contains(slot) {
                self.sessions.registry.report_client_move(slot, &self.clients, &self.subscriptions, &self.settings, fx);
            }
            let Some(client) = self.clients.get_mut(slot) else { continue };
            // The peer will ask again if it still wants the session.
            if let Some(arriving) = &mut client.arriving {
                arriving.next.take_if(|request| request.from == peer);
            }
            match client.state.transit_mut() {
                Some(Transit::Fetching(fetching)) if fetching.from != peer => {
                    fetching.next.take_if(|request| request.from == peer);
                }
                Some(Transit::Fetching(fetching)) => {
                    let request = fetching.request;
                    self.receive_session(slot, peer, request, None, now, fx);
                }
                Some(Transit::Leaving(leaving)) if leaving.to == peer => {
                    self.cancel_outgoing_handoff(slot, Some(absence), now, fx)
                }
                _ => {}
            }
            let Some(client) = self.clients.get_mut(slot) else { continue };
            if client.arriving.as_ref().is_some_and(|a| a.from == peer) {
                self.finish_incoming_handoff(slot, Vec::new(), now, fx);
            }
        }
        self.repeat_owner_checks(peer, now, fx);
    }

    /// Handles a peer that is reachable again: its claims are valid again, and local sessions yield to its newer sessions.
    pub fn handle_peer_back(&mut self, peer: Destination, incarnation: u64, now: Now, fx: &mut impl Effects) {
        self.sessions.registry.starts.insert(peer, incarnation);
        self.sessions.outbox.hold_direct_messages(
            self.sessions.outbox.groups_out_of_touch(now),
            now,
            &mut self.clients,
        );
        for (client, stamp) in self.sessions.registry.mark_reachable(peer, fx.next_stamp()) {
            if let Some((ended, claimant)) = self.sessions.registry.take_ended_since(&client, stamp) {
                // The client's newest session has ended here, so the older session on the peer has to end too.
                let message = HandoffMessage::Ask { discard: true, stamp: ended, claimant: &claimant };
                message.send(peer, &client, self.rng.next_u64(), fx);
            }
            self.sessions.reconcile_wills(peer, &client, stamp, &mut self.clients, fx);
            self.resolve_claim_conflict(&client, stamp, now, fx);
        }
        self.sessions.dedup.update_partition_state(now, &mut self.sessions.registry);
        self.serve_group_backlog(now, fx);
    }

    /// A peer has left the cluster.
    pub fn handle_peer_left(&mut self, peer: Destination, now: Now, fx: &mut impl Effects) {
        self.handle_peer_down(peer, AbsenceReason::Ended, now, fx);
        self.sessions.registry.remove_peer(peer);
        self.sessions.unreported_bytes.remove(&peer);
    }

    /// Handles another node's claim of a client id. If that claim is newer, the local connection ends, and the session waits
    /// for a handoff request. Otherwise this node requests the other session.
    fn resolve_claim_conflict(&mut self, client: &str, stamp: Stamp, now: Now, fx: &mut impl Effects) {
        let Some(slot) = self.clients.find(client) else { return };
        if self.clients[slot].stamp >= stamp {
            return self.handoff().merge_next_older_session(slot, None, now, fx);
        }
        self.close_taken_over(slot, ConnectionEndCause::TakenOver, now, fx);
        let Some(slot) = self.clients.find(client) else { return };
        self.sessions.registry.expire_soon_if_superseded(slot, now, &mut self.clients);
        if let Some(Transit::Fetching(fetching)) = self.clients[slot].state.transit_mut() {
            let waiting = fetching.waiting.take();
            self.reporter().refuse_replaced(waiting, fx);
        }
        self.clients.arm_timer(slot);
    }
}

impl Handoff<'_> {
    /// A peer has released a client id.
    pub fn handle_peer_release(&mut self, peer: Destination, client: &str, now: Now, fx: &impl Effects) {
        let released = self.registry.release(peer, client);
        // The claim may have been that of another user behind a split, whose node has never heard of this session.
        if let Some(slot) = self.clients.find(client)
            && released > Some(self.clients[slot].stamp)
            && self.registry.reconnected_to(client, self.clients[slot].stamp).is_none()
        {
            self.clients.restore_expiry(slot, now, fx);
        }
        // The peer got the session in a handoff, but has released its client id. Wait briefly before taking the session
        // back: if it has ended there, a message that says so follows.
        if let Some(slot) = self.clients.find(client)
            && let Some(Transit::Leaving(leaving)) = self.clients[slot].state.transit_mut()
            && (leaving.to, Some(leaving.stamp)) == (peer, released)
            && let LeavingStep::Given { give_up_at } = &mut leaving.step
        {
            *give_up_at = now.plus(RELEASED_MS).min(*give_up_at);
            self.clients.arm_timer(slot);
        }
    }

    /// Takes the owners of the sessions of a peer, just before [`Shard::handle_peer_down`].
    pub fn keep_peer_owners(&mut self, peer: Destination, owners: Arc<OwnerTable>) {
        self.registry.absent_owners.insert(peer, owners);
    }

    /// Tells the shard which stamps a peer makes: those with `writer` as their [`Stamp::node`].
    pub fn handle_peer_identity(&mut self, peer: Destination, writer: u64) {
        self.registry.set_writer(peer, writer);
    }

    /// All claims that a peer had at its return have arrived, or the peer is down again.
    pub fn handle_peer_claims_known(&mut self, peer: Destination, fx: &mut impl Effects) {
        self.registry.finish_return(peer);
        // A third node may have passed a request on to this peer, whose answer was then lost.
        for (_, client) in self.clients.iter() {
            if let Some(Transit::Fetching(fetching)) = client.state.transit()
                && fetching.from != peer
                && self.registry.claim_of(peer, &client.id).is_some()
            {
                fetching.send_request(&client.id, fx);
            }
            if let Some(arriving) = client.arriving.as_ref().filter(|a| a.step == ArrivingStep::Asked && a.from != peer)
                && self.registry.claim_of(peer, &client.id).is_some()
            {
                repeat_arrival_step(self.settings, client, arriving, fx);
            }
        }
    }
}

impl MigrationDedup {
    /// Tells the duplicate detection for moved sessions whether any node is unreachable. Called when a peer's state changes.
    fn update_partition_state(&mut self, now: Now, registry: &mut ClaimRegistry) {
        if registry.has_unreachable_peer() {
            self.on_split_started();
        } else {
            self.on_split_healed(now);
            registry.forget_ended();
        }
    }
}

fn repeat_arrival_step(settings: &Settings, client: &Client, arriving: &ArrivingSession, fx: &mut impl Effects) {
    let claimant = &client.encode_claimant(settings.session_owner);
    let message = match arriving.step {
        ArrivingStep::Asked => HandoffMessage::Ask { discard: false, stamp: client.stamp, claimant },
        ArrivingStep::TakenIn => return,
        ArrivingStep::Settled => HandoffMessage::Settled,
    };
    message.send(arriving.from, &client.id, arriving.request, fx);
}
