//! Liveness: heartbeats, and members that count as down after a silence.

use super::peer::Peer;
use super::*;

/// Time without input after which [`Event::Quiet`] reports a link, in milliseconds.
const QUIET_AFTER: u64 = 600;
/// Time without input after which a link is replaced although its node is alive, in milliseconds.
const LINK_SILENCE_MAX: u64 = 12_000;
/// Minimum delay of a tick at which this process is assumed to have been suspended, in milliseconds.
const SUSPENSION_MIN: u64 = 300;

impl Machine {
    /// Reports that a peer was heard on another connection, such as a data lane. The peer is alive, whatever the state of
    /// its control link.
    pub fn record_peer_activity(&mut self, id: NodeId, now: Now) {
        if let Some(peer) = self.peers.get_mut(&id) {
            peer.record_activity(now.at);
        }
    }

    pub(super) fn send_heartbeats(&mut self) {
        let at = self.now.at;
        let is_due = |peer: &&mut Peer| at >= peer.sent_at + HEARTBEAT || at >= peer.heartbeat_at + 2 * HEARTBEAT;
        for peer in self.peers.values_mut().filter(|peer| peer.lane.is_up()).filter(is_due) {
            peer.heartbeat_at = at;
            // A full lane needs no heartbeat, because it is sending other frames.
            let _ = peer.lane.push(frame::HEARTBEAT, &at.to_be_bytes());
        }
    }

    /// Reports quiet links, and counts silent members as down.
    pub(super) fn mark_silent_peers_down(&mut self, fx: &mut dyn Effects) {
        let at = self.now.at;
        let silent = |(id, peer): (&NodeId, &Peer)| peer.is_silent(at, self.swim.is_alive(*id)).then_some(*id);
        for (id, peer) in &self.peers {
            if peer.running && at.saturating_sub(peer.heard_at) > QUIET_AFTER {
                fx.report_event(Event::Quiet(*id));
            }
        }
        for id in self.peers.iter().filter_map(silent).collect::<Vec<_>>() {
            self.mark_down(id, DownReason::Silent, fx);
            self.link_lost(id, fx);
            self.forget_if_unrelated(id);
        }
    }

    /// Closes the links of nodes that are alive but from which nothing arrives any more. They are dialled again.
    pub(super) fn close_dead_links(&mut self, fx: &mut dyn Effects) {
        let at = self.now.at;
        let dead = |peer: &Peer| peer.link.is_some() && at.saturating_sub(peer.link_heard_at) > LINK_SILENCE_MAX;
        let dead: Vec<_> = self.peers.iter().filter(|(_, peer)| dead(peer)).map(|(id, _)| *id).collect();
        for id in dead {
            self.close_link(id, fx);
            self.link_lost(id, fx);
            self.topology_changed = true;
        }
    }

    /// Closes the links to nodes that are neither members nor about to join.
    pub(super) fn close_idle_links(&mut self, fx: &mut dyn Effects) {
        let is_idle = |(id, peer): (&NodeId, &Peer)| {
            let has_purpose = self.local.members.find(*id).is_some_and(|m| !m.state.is_final())
                || self.phase.join_target() == Some(&peer.name)
                || self.join_grants.contains_key(&peer.name);
            (peer.link.is_some() && !has_purpose && peer.linger_until <= self.now.at).then_some(*id)
        };
        for id in self.peers.iter().filter_map(is_idle).collect::<Vec<_>>() {
            self.close_link(id, fx);
            self.forget_if_unrelated(id);
        }
    }

    /// Counts a member as down.
    pub(super) fn mark_down(&mut self, id: NodeId, how: DownReason, fx: &mut dyn Effects) {
        self.close_link(id, fx);
        let epoch = self.new_lane_epoch();
        let Some(peer) = self.peers.get_mut(&id) else { return };
        peer.reset_lane(epoch);
        peer.lost_at = self.now.at;
        self.topology_changed = true;
        if peer.running {
            self.report_down(id, how, fx);
            self.update_partition(fx);
        }
    }

    /// Ends the time in which a peer counts as running, and fails the requests to it.
    pub(super) fn report_down(&mut self, id: NodeId, how: DownReason, fx: &mut dyn Effects) {
        let Some(peer) = self.peers.get_mut(&id).filter(|peer| peer.running) else { return };
        (peer.running, peer.down_reason, peer.has_ended) = (false, Some(how), false);
        let name = peer.name.clone();
        fx.node_down(id, how);
        fx.report_event(Event::Down { id, name, how });
        self.fail_requests_to(id, fx);
    }

    /// Restarts the silence timers of the peers after this process was suspended, because it could not hear them meanwhile.
    pub(super) fn discount_suspension(&mut self, now: Now) {
        let slept = now.at.saturating_sub(self.now.at);
        if slept > TICK + SUSPENSION_MIN {
            for peer in self.peers.values_mut() {
                peer.heard_at += slept;
                peer.link_heard_at = (peer.link_heard_at + slept).min(now.at);
                peer.lost_at = peer.lost_at.saturating_add(slept);
                peer.heard_at = peer.heard_at.min(now.at);
                peer.lost_at = peer.lost_at.min(now.at);
            }
            self.name_conflicts.values_mut().for_each(|conflict| conflict.since = now.at);
        }
    }
}
