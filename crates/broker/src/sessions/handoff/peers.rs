//! Events of other nodes that concern client ids and sessions: claims, and nodes that are lost or come back.

use std::sync::Arc;

use cluster::Stamp;
use mqtt::Now;

use crate::clients::client::{ArrivingStep, LeavingStep, State};
use crate::effects::Effects;
use crate::observers::event::ConnectionEndCause;
use crate::routing::routes::Destination;
use crate::sessions::handoff::migration::HandoffMessage;
use crate::sessions::handoff::registry::AbsenceReason;
use crate::shard::Shard;

/// Milliseconds that a session is kept after the new node has released its client id: the notice of its end may be in
/// flight.
const RELEASED_MS: u64 = 1_000;
/// Milliseconds that a session waits for a handoff request after another node has claimed its client id.
const SUPERSEDED_MS: u64 = 60_000;

impl Shard {
    /// True if this node or a reachable peer has the client id.
    pub fn is_claimed(&self, id: &str) -> bool {
        self.clients.find(id).is_some() || self.registry.owner(id).is_some()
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
        self.registry.claim(peer, client, stamp);
        self.cancel_held_will(client, stamp, fx);
        self.reconcile_wills(peer, client, stamp, fx);
        self.resolve_claim_conflict(client, stamp, now, fx);
    }

    /// A peer has released a client id.
    pub fn handle_peer_release(&mut self, peer: Destination, client: &str, now: Now) {
        let released = self.registry.release(peer, client);
        // The peer was given the session, and no longer wants it. Or the session has ended there, and another message
        // follows.
        if let Some(slot) = self.clients.find(client)
            && let State::Leaving(leaving) = &mut self.clients[slot].state
            && (leaving.to, Some(leaving.stamp)) == (peer, released)
            && let LeavingStep::Given { give_up_at } = &mut leaving.step
        {
            *give_up_at = now.plus(RELEASED_MS).min(*give_up_at);
            self.clients.arm_timer(slot);
        }
    }

    /// Repeats the unanswered requests to a peer that had wrongly counted this node as down, so that messages to it were
    /// lost. Duplicate requests do no harm.
    pub fn peer_interrupted(&mut self, peer: Destination, fx: &mut impl Effects) {
        self.pushes.give_up_on(peer);
        self.held_wills.abort_transfers_to(Some(peer));
        self.resend_owner_checks(peer, fx);
        if self.registry.assign_recent_wills_to_split(fx.epoch()) {
            for (client, stamp) in self.registry.record_peer_return(peer, fx.next_stamp()) {
                self.reconcile_wills(peer, &client, stamp, fx);
            }
        }
        for (_, client) in self.clients.iter() {
            if let State::Fetching(fetching) = &client.state
                && fetching.from == peer
            {
                fetching.send_request(&client.id, fx);
            }
            let Some(arriving) = client.arriving.as_ref().filter(|a| a.from == peer) else { continue };
            let claimant = &client.encode_claimant(self.settings.session_owner);
            let message = match arriving.step {
                ArrivingStep::Asked => HandoffMessage::AskAs { discard: false, stamp: client.stamp, claimant },
                ArrivingStep::TakenIn => continue,
                ArrivingStep::Settled => HandoffMessage::Settled,
            };
            fx.send_handoff(peer, &client.id, &message.encode(&client.id, arriving.request));
        }
    }

    /// Handles a peer that no longer serves clients: its client id claims are ignored, and handoffs with it end.
    pub fn handle_peer_down(&mut self, peer: Destination, absence: AbsenceReason, now: Now, fx: &mut impl Effects) {
        self.registry.mark_absent(peer, absence);
        if absence == AbsenceReason::OutOfReach {
            self.registry.assign_recent_wills_to_split(fx.epoch());
        }
        self.pushes.give_up_on(peer);
        self.held_wills.abort_transfers_to(Some(peer));
        self.update_partition_state(now);
        for slot in self.clients.slots() {
            if absence == AbsenceReason::OutOfReach && self.clients.contains(slot) {
                self.report_client_move(slot, fx);
            }
            let Some(client) = self.clients.get_mut(slot) else { continue };
            // The peer will ask again if it still wants the session.
            if let Some(arriving) = &mut client.arriving {
                arriving.next.take_if(|request| request.from == peer);
            }
            match &mut client.state {
                State::Fetching(fetching) if fetching.from != peer => {
                    fetching.next.take_if(|request| request.from == peer);
                }
                State::Fetching(fetching) => {
                    let request = fetching.request;
                    self.receive_session(slot, peer, request, None, now, fx);
                }
                State::Leaving(leaving) if leaving.to == peer => {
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
    pub fn handle_peer_back(&mut self, peer: Destination, now: Now, fx: &mut impl Effects) {
        for (client, stamp) in self.registry.mark_reachable(peer, fx.next_stamp()) {
            if let Some((ended, claimant)) = self.registry.take_ended_since(&client, stamp) {
                // The client's newest session has ended here, so the older session on the peer has to end too.
                let message = HandoffMessage::AskAs { discard: true, stamp: ended, claimant: &claimant };
                fx.send_handoff(peer, &client, &message.encode(&client, self.rng.next()));
            }
            self.reconcile_wills(peer, &client, stamp, fx);
            self.resolve_claim_conflict(&client, stamp, now, fx);
        }
        self.update_partition_state(now);
        self.serve_group_backlog(now, fx);
    }

    /// A peer has left the cluster.
    pub fn handle_peer_left(&mut self, peer: Destination, now: Now, fx: &mut impl Effects) {
        self.handle_peer_down(peer, AbsenceReason::Ended, now, fx);
        self.registry.remove_peer(peer);
        self.unreported_bytes.remove(&peer);
    }

    /// Handles another node's claim of a client id. If that claim is newer, the local connection ends, and the session waits
    /// for a handoff request. Otherwise this node requests the other session.
    fn resolve_claim_conflict(&mut self, client: &str, stamp: Stamp, now: Now, fx: &mut impl Effects) {
        let Some(slot) = self.clients.find(client) else { return };
        if self.clients[slot].stamp >= stamp {
            return self.merge_next_older_session(slot, None, now, fx);
        }
        self.close_taken_over(slot, ConnectionEndCause::TakenOver, now, fx);
        let Some(slot) = self.clients.find(client) else { return };
        self.expire_soon_if_superseded(slot, now);
        if let State::Fetching(fetching) = &mut self.clients[slot].state {
            let waiting = fetching.waiting.take();
            self.refuse_replaced(waiting, fx);
        }
        self.clients.arm_timer(slot);
    }

    /// Limits how long a disconnected session waits for a handoff request, if another node claims its client id.
    pub(crate) fn expire_soon_if_superseded(&mut self, slot: u32, now: Now) {
        let client = &mut self.clients[slot];
        if let State::Disconnected(kept) = &mut client.state
            && self.registry.reconnected_to(&client.id, client.stamp).is_some()
        {
            let until = now.plus(SUPERSEDED_MS);
            kept.ends_at = Some(kept.ends_at.map_or(until, |at| at.min(until)));
        }
    }

    /// Tells the deduplication whether the cluster is partitioned, after a peer is lost, is back, or has left.
    fn update_partition_state(&mut self, now: Now) {
        if self.registry.has_unreachable_peer() {
            self.dedup.on_split_started();
        } else {
            self.dedup.on_split_healed(now);
            self.registry.forget_ended();
        }
    }
}
