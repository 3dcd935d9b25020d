//! The state of the peers for a node that starts or stops: whether their tables are here, and whether they take sessions.

use std::time::Duration;

use cluster::bus::handshake::Peer;
use cluster::{Cause, DownReason, LinkState, MemberLink};
use tokio::sync::oneshot;

use super::Control;
use super::message::{CatchUp, PeerStance};
use super::peers::LaneState;
use super::wire_ids::{CAN_TAKE_OFFERS, REQUEST_STANCE, REQUEST_SYNC};
use crate::availability::{Phase, Stance};
use crate::shard::message::{Reply, answer};

/// Time for a peer to tell its stance.
const LIMIT: Duration = Duration::from_secs(2);

impl Control {
    pub(super) fn note_release(&mut self, peer: &Peer) {
        if peer.capabilities & CAN_TAKE_OFFERS == 0 {
            self.outdated.insert(peer.id);
        } else {
            self.outdated.remove(&peer.id);
        }
    }

    /// Asks each member that may run. Its answer also shows that all earlier frames of the link have arrived, so an earlier release gets
    /// a request too, of a kind that it knows.
    pub(super) fn ask_stances(&mut self, reply: Reply<Vec<PeerStance>>) {
        let (now, mut asked) = (self.fx.clock.cluster_now(), Vec::new());
        for link in self.node.member_links(now).into_iter().filter(may_run) {
            let is_outdated = self.outdated.contains(&link.id);
            let kind = if is_outdated { REQUEST_SYNC } else { REQUEST_STANCE };
            let (sender, response) = oneshot::channel();
            if let Ok(request) = self.node.request(link.id, kind, &[], LIMIT, now) {
                self.fx.requests.insert(request, sender);
            }
            asked.push((link.name.to_string(), self.fx.peer(link.id).destination, is_outdated, response));
        }
        tokio::task::spawn_local(async move {
            let mut peers = Vec::new();
            for (name, destination, is_outdated, response) in asked {
                let stance = match response.await {
                    _ if is_outdated => Stance::Outdated,
                    Ok(Ok(body)) => Stance::decode(&body),
                    _ => Stance::NotNow,
                };
                peers.push(PeerStance { name, destination, stance });
            }
            answer(reply, peers);
        });
    }

    pub(super) fn answer_stance_requests(&mut self) {
        for request in std::mem::take(&mut self.fx.deferred.stance_requests) {
            let phase = self.shared.service.read().phase;
            let stance = match phase {
                Phase::Stopping => Stance::Stopping,
                _ if self.shared.takes_offer(0) => Stance::Recipient,
                _ => Stance::NotNow,
            };
            self.node.respond(request, Ok(&stance.encode()));
        }
    }

    pub(super) fn catch_up(&self) -> CatchUp {
        let links = self.node.member_links(self.fx.clock.cluster_now());
        let lacks_tables = |link: &MemberLink| {
            link.state == LinkState::Connected && self.node.held_sequence(link.id).is_none()
        };
        let is_unknown = |link: &MemberLink| {
            link.state != LinkState::Connected && link.failure.is_none() && !link.is_apart
        };
        let lacks_lanes =
            self.fx.peers.up().flat_map(|peer| &peer.lanes).any(|lane| *lane != LaneState::Connected);
        if links.iter().any(lacks_tables) {
            CatchUp::Copying
        } else if lacks_lanes || links.iter().any(is_unknown) {
            CatchUp::Connecting
        } else {
            CatchUp::Done
        }
    }
}

/// A member that was silent counts as down also while its new link is being set up.
fn may_run(link: &MemberLink) -> bool {
    let may_return =
        link.down == Some(DownReason::Silent) && link.failure != Some(Cause::NodeDown) && !link.is_apart;
    link.state != LinkState::Down || may_return
}
