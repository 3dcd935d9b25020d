//! Peer status that a starting or stopping node needs: whether the peers' tables have arrived, and whether peers accept
//! sessions.

use std::time::Duration;

use broker::routing::routes::Destination;
use cluster::{Cause, DownReason, LinkState, MemberLink};
use futures_channel::oneshot;
use futures_util::future::join_all;

use super::driver::HandoffStatus;
use super::peers::LaneState;
use super::{Control, Driver};
use crate::wire_ids::REQUEST_HANDOFF_STATUS;

/// Timeout for a peer to report its handoff status.
const LIMIT: Duration = Duration::from_secs(2);

/// A cluster member with its handoff status, which says whether it accepts sessions.
#[derive(Clone, Debug)]
pub struct PeerHandoffStatus {
    pub name: String,
    pub destination: Destination,
    pub handoff_status: HandoffStatus,
}

/// The progress of a newly started node in learning the routes and the client ids of its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CatchUpProgress {
    /// A member has neither answered nor refused a connection yet.
    Connecting,
    /// The tables of a running member are still being copied to this node.
    Copying,
    Done,
}

impl<D: Driver> Control<D> {
    /// Asks each member that may be running for its handoff status. An answer also proves that all earlier frames on the
    /// link have arrived.
    pub fn ask_handoff_statuses(&mut self) -> impl Future<Output = Vec<PeerHandoffStatus>> + use<D> {
        let mut asked = Vec::new();
        for link in self.node.member_links(self.fx.driver.now()).into_iter().filter(may_be_running) {
            let (sender, answer) = oneshot::channel();
            let reply = |body: Result<&[u8], _>| _ = sender.send(HandoffStatus::decode(body.unwrap_or_default()));
            self.request(link.id, REQUEST_HANDOFF_STATUS, &[], LIMIT, Box::new(reply));
            let (name, destination) = (link.name.to_string(), self.fx.peer(link.id).destination);
            asked.push(async move {
                PeerHandoffStatus { name, destination, handoff_status: answer.await.unwrap_or(HandoffStatus::NotNow) }
            });
        }
        join_all(asked)
    }

    pub fn catch_up_progress(&self) -> CatchUpProgress {
        let links = self.node.member_links(self.fx.driver.now());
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
