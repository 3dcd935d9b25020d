//! Drives [`broker::sessions::handoff::holders::Holders`], which tracks the persistent sessions behind each route: sends its changes to the
//! peers, and tells the shards about abandoned routes of silent peers.

use broker::sessions::handoff::holders::{ClientMove, HolderAnnouncement, HolderChange};
use cluster::NodeId;

use super::tables::Tables;
use super::{Control, Driver};
use crate::wire_ids::{CAST_MOVES, HOLDERS, PERSISTENT_GROUPS, ROUTES};

/// Maximum number of moved clients that one message to a peer reports.
const MOVES_A_CAST: usize = 4_096;

impl<D: Driver> Control<D> {
    pub(super) fn apply_subscriber_table_change(&mut self, change: HolderChange) {
        match self.fx.holders.apply_shard_change(change) {
            Some(HolderAnnouncement::Entry { key, was, is }) => {
                self.node.record_table_change(HOLDERS, &key, was.as_ref().map(|b| &b[..]), is.as_ref().map(|b| &b[..]));
            }
            Some(HolderAnnouncement::Move(bytes)) => self.fx.deferred.moves.extend_from_slice(&bytes),
            None => {}
        }
    }

    /// Tells the peers which clients of silent nodes have moved here, and withdraws routes that no session needs any more.
    pub(super) fn flush_client_moves(&mut self, now: cluster::Now) {
        let moves = std::mem::take(&mut self.fx.deferred.moves);
        if !moves.is_empty() {
            // Send pending table changes first: a peer must get a new session's route before the old route is withdrawn.
            self.node.expire(now, &mut self.fx);
            for peer in self.fx.peers.ids() {
                for cast in moves.chunks(MOVES_A_CAST * ClientMove::BYTES) {
                    // Ignore errors: a peer that is not told of a client's move buffers needless messages, but loses none.
                    let _ = self.node.cast_bulk(peer, CAST_MOVES, cast);
                }
            }
        }
        for change in self.fx.holders.take_abandoned_routes(mqtt::Now(now.at)) {
            self.fx.queue_route(change);
        }
    }
}

impl<D: Driver> Tables<D> {
    /// Counts the persistent sessions behind each route of a peer that has become silent.
    pub(super) fn count_persistent_subscribers(&mut self, node: NodeId) {
        let Some(peer) = self.peers.get(node) else { return };
        let filters = peer.tables.keys(ROUTES).chain(peer.tables.keys(PERSISTENT_GROUPS));
        self.holders.begin_absence(peer.destination, filters, self.now());
    }
}
