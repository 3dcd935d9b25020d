//! Drives [`broker::holders::Holders`]: passes its changes on to the peers, and abandoned routes of silent peers to the shards.

use broker::holders::{Announcement, HolderChange, Move};
use cluster::NodeId;

use super::Control;
use super::effects::NodeFx;
use super::wire_ids::{CAST_MOVES, HOLDERS, PERSISTENT_GROUPS, ROUTES};

/// Most moves in one cast.
const MOVES_A_CAST: usize = 4_096;

impl Control {
    pub(super) fn change_holders(&mut self, change: HolderChange) {
        match self.fx.holders.change(change) {
            Some(Announcement::Entry { key, was, is }) => {
                self.node.changed(HOLDERS, &key, was.as_ref().map(|b| &b[..]), is.as_ref().map(|b| &b[..]));
            }
            Some(Announcement::Move(bytes)) => self.fx.deferred.moves.extend_from_slice(&bytes),
            None => {}
        }
    }

    /// Sends the moves of this turn, and withdraws the routes that have lost their last holder.
    pub(super) fn finish_holders(&mut self, now: cluster::Now) {
        let moves = std::mem::take(&mut self.fx.deferred.moves);
        if !moves.is_empty() {
            // The route of a new session has to arrive before the move that withdraws the old route.
            self.node.expire(now, &mut self.fx);
            for peer in self.fx.peers.ids() {
                for cast in moves.chunks(MOVES_A_CAST * Move::BYTES) {
                    // A peer that misses a move keeps more messages than it has to, and loses none.
                    let _ = self.node.cast_bulk(peer, CAST_MOVES, cast);
                }
            }
        }
        for change in self.fx.holders.take_abandoned(mqtt::Now(now.at)) {
            self.fx.interest.change(change);
        }
    }
}

impl NodeFx {
    /// Counts the holders of the routes of a peer that has become silent.
    pub(super) fn count_holders(&mut self, node: NodeId) {
        let Some(peer) = self.peers.get_mut(node) else { return };
        let filters = peer.tables.keys(ROUTES).chain(peer.tables.keys(PERSISTENT_GROUPS));
        self.holders.peer_silent(peer.destination, filters, self.clock.now());
    }
}
