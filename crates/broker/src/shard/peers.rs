//! Events of other nodes that concern client ids and sessions: claims, and nodes that are lost or come back.

use std::sync::Arc;

use cluster::Stamp;
use mqtt::Now;

use super::Shard;
use crate::client::{ArrivingStep, LeavingStep, State};
use crate::effects::Effects;
use crate::event::Cause;
use crate::migration::HandoffMessage;
use crate::registry::Absence;
use crate::routes::Destination;

/// Milliseconds that a released session is kept: the message that it has ended on the other node may be in flight.
const RELEASED_MS: u64 = 1_000;
/// Milliseconds that a session waits to be asked for after another node has claimed its client id.
const SUPERSEDED_MS: u64 = 60_000;

impl Shard {
    /// True if this node or a reachable peer has the client id.
    pub fn is_claimed(&self, id: &str) -> bool {
        self.clients.find(id).is_some() || self.registry.owner(id).is_some()
    }

    /// A peer has claimed a client id whose home is this shard.
    pub fn peer_claim(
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
        self.yield_to(client, stamp, now, fx);
    }

    /// A peer has released a client id.
    pub fn peer_release(&mut self, peer: Destination, client: &str, now: Now) {
        let released = self.registry.release(peer, client);
        // The peer was given the session. It does without, or the session has ended there; in that case another message follows.
        if let Some(slot) = self.clients.find(client)
            && let State::Leaving(leaving) = &mut self.clients[slot].state
            && (leaving.to, Some(leaving.stamp)) == (peer, released)
            && let LeavingStep::Given { give_up_at } = &mut leaving.step
        {
            *give_up_at = now.plus(RELEASED_MS).min(*give_up_at);
            self.clients.arm(slot);
        }
    }

    /// A peer had counted this node as down, though it was running: messages to it are lost. Requests without an answer are
    /// repeated; it does no harm if the peer has got them.
    pub fn peer_interrupted(&mut self, peer: Destination, fx: &mut impl Effects) {
        self.pushes.give_up_on(peer);
        self.held_wills.take_back_from(Some(peer));
        self.resend_owner_checks(peer, fx);
        if self.registry.recall_recent_wills(fx.epoch()) {
            for (client, stamp) in self.registry.reunite(peer, fx.stamp()) {
                self.reconcile_wills(peer, &client, stamp, fx);
            }
        }
        for (_, client) in self.clients.iter() {
            if let State::Fetching(fetching) = &client.state
                && fetching.from == peer
            {
                fetching.ask(&client.id, fx);
            }
            let Some(arriving) = client.arriving.as_ref().filter(|a| a.from == peer) else { continue };
            let claimant = &client.claimant(self.settings.session_owner);
            let message = match arriving.step {
                ArrivingStep::Asked => {
                    HandoffMessage::AskAs { discard: false, stamp: client.stamp, claimant }
                }
                ArrivingStep::TakenIn => continue,
                ArrivingStep::Settled => HandoffMessage::Settled,
            };
            fx.send_handoff(peer, &client.id, &message.encode(&client.id, arriving.request));
        }
    }

    /// A peer does not serve any more: its claims do not count, and handoffs with it end.
    pub fn peer_masked(&mut self, peer: Destination, absence: Absence, now: Now, fx: &mut impl Effects) {
        self.registry.mask(peer, absence);
        if absence == Absence::OutOfReach {
            self.registry.recall_recent_wills(fx.epoch());
        }
        self.pushes.give_up_on(peer);
        self.held_wills.take_back_from(Some(peer));
        self.note_cut(now);
        for slot in self.clients.slots() {
            if absence == Absence::OutOfReach && self.clients.contains(slot) {
                self.report_move(slot, fx);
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
                    self.session_given(slot, peer, request, None, now, fx);
                }
                State::Leaving(leaving) if leaving.to == peer => self.take_back(slot, Some(absence), now, fx),
                _ => {}
            }
            let Some(client) = self.clients.get_mut(slot) else { continue };
            if client.arriving.as_ref().is_some_and(|a| a.from == peer) {
                self.finish_arrival(slot, Vec::new(), now, fx);
            }
        }
        self.repeat_owner_checks(peer, now, fx);
    }

    /// A peer can be reached again: its claims count. Sessions here give way to newer ones there.
    pub fn peer_unmasked(&mut self, peer: Destination, now: Now, fx: &mut impl Effects) {
        for (client, stamp) in self.registry.unmask(peer, fx.stamp()) {
            if let Some((ended, claimant)) = self.registry.take_ended_since(&client, stamp) {
                // The client's last session has ended here: the older one has to end too.
                let message = HandoffMessage::AskAs { discard: true, stamp: ended, claimant: &claimant };
                fx.send_handoff(peer, &client, &message.encode(&client, self.rng.next()));
            }
            self.reconcile_wills(peer, &client, stamp, fx);
            self.yield_to(&client, stamp, now, fx);
        }
        self.note_cut(now);
        self.serve_group_backlog(now, fx);
    }

    /// A peer has left the cluster.
    pub fn peer_forgotten(&mut self, peer: Destination, now: Now, fx: &mut impl Effects) {
        self.peer_masked(peer, Absence::Ended, now, fx);
        self.registry.forget(peer);
        self.unreported_bytes.remove(&peer);
    }

    /// Another node claims a client id. If its claim is the newer one, the connection here ends, and the session waits to be
    /// asked for; otherwise this node asks for the other session.
    fn yield_to(&mut self, client: &str, stamp: Stamp, now: Now, fx: &mut impl Effects) {
        let Some(slot) = self.clients.find(client) else { return };
        if self.clients[slot].stamp >= stamp {
            return self.merge_next(slot, None, now, fx);
        }
        self.displace(slot, Cause::TakenOver, now, fx);
        let Some(slot) = self.clients.find(client) else { return };
        self.limit_if_superseded(slot, now);
        if let State::Fetching(fetching) = &mut self.clients[slot].state {
            let waiting = fetching.waiting.take();
            self.refuse_replaced(waiting, fx);
        }
        self.clients.arm(slot);
    }

    /// Limits the time that a session without connection waits to be asked for, if another node claims its client id.
    pub(super) fn limit_if_superseded(&mut self, slot: u32, now: Now) {
        let client = &mut self.clients[slot];
        if let State::Disconnected(kept) = &mut client.state
            && self.registry.reconnected_to(&client.id, client.stamp).is_some()
        {
            let until = now.plus(SUPERSEDED_MS);
            kept.ends_at = Some(kept.ends_at.map_or(until, |at| at.min(until)));
        }
    }

    /// A peer is lost, is back, or has left.
    fn note_cut(&mut self, now: Now) {
        if self.registry.is_cut() {
            self.dedup.cut_begins();
        } else {
            self.dedup.cut_is_over(now);
            self.registry.forget_ended();
        }
    }
}
