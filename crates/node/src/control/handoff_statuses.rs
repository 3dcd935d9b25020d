//! Peer status that a starting or stopping node needs: whether the peers' tables have arrived, and whether peers accept
//! sessions.

use std::time::Duration;

use cluster::{Cause, DownReason, LinkState, MemberLink};
use tokio::sync::oneshot;

use super::Control;
use super::message::{CatchUpProgress, PeerHandoffStatus};
use super::peers::LaneState;
use super::wire_ids::REQUEST_HANDOFF_STATUS;
use crate::availability::{HandoffStatus, LifecyclePhase};
use crate::shard::message::{Reply, send_reply};

/// Timeout for a peer to report its handoff status.
const LIMIT: Duration = Duration::from_secs(2);

impl Control {
    /// Asks each member that may be running for its handoff status. An answer also proves that all earlier frames on the
    /// link have arrived.
    pub(super) fn ask_handoff_statuses(&mut self, reply: Reply<Vec<PeerHandoffStatus>>) {
        let (now, mut asked) = (self.fx.clock.cluster_now(), Vec::new());
        for link in self.node.member_links(now).into_iter().filter(may_be_running) {
            let (sender, response) = oneshot::channel();
            if let Ok(request) = self.node.request(link.id, REQUEST_HANDOFF_STATUS, &[], LIMIT, now) {
                self.fx.requests.insert(request, sender);
            }
            asked.push((link.name.to_string(), self.fx.peer(link.id).destination, response));
        }
        tokio::task::spawn_local(async move {
            let mut peers = Vec::new();
            for (name, destination, response) in asked {
                let handoff_status = match response.await {
                    Ok(Ok(body)) => HandoffStatus::decode(&body),
                    _ => HandoffStatus::NotNow,
                };
                peers.push(PeerHandoffStatus { name, destination, handoff_status });
            }
            send_reply(reply, peers);
        });
    }

    pub(super) fn answer_handoff_status_requests(&mut self) {
        for request in std::mem::take(&mut self.fx.deferred.handoff_status_requests) {
            let phase = self.shared.service.read().phase;
            let handoff_status = match phase {
                LifecyclePhase::Stopping => HandoffStatus::Stopping,
                _ if self.shared.accepts_offered_session(0) => HandoffStatus::Recipient,
                _ => HandoffStatus::NotNow,
            };
            self.node.respond(request, Ok(&handoff_status.encode()));
        }
    }

    pub(super) fn peer_table_copy_progress(&self) -> CatchUpProgress {
        let links = self.node.member_links(self.fx.clock.cluster_now());
        let lacks_tables = |link: &MemberLink| {
            link.state == LinkState::Connected && self.node.copied_table_sequence(link.id).is_none()
        };
        let is_unknown =
            |link: &MemberLink| link.state != LinkState::Connected && link.failure.is_none() && !link.is_apart;
        let lacks_lanes =
            self.fx.peers.running().flat_map(|peer| &peer.lanes).any(|lane| *lane != LaneState::Connected);
        if links.iter().any(lacks_tables) {
            CatchUpProgress::Copying
        } else if lacks_lanes || links.iter().any(is_unknown) {
            CatchUpProgress::Connecting
        } else {
            CatchUpProgress::Done
        }
    }
}

/// Returns whether a member may be running. A member that was silent still counts as down while its new link is set up.
fn may_be_running(link: &MemberLink) -> bool {
    let may_return = link.down == Some(DownReason::Silent) && link.failure != Some(Cause::NodeDown) && !link.is_apart;
    link.state != LinkState::Down || may_return
}
