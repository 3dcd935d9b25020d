//! Tells whether a network split keeps this shard from some of its peers.

use model::Destination;

use crate::sessions::ShardSessions;

impl ShardSessions {
    /// True if a peer that may still run is unreachable.
    #[inline]
    pub(crate) fn is_split(&self) -> bool {
        self.registry.has_unreachable_peer()
    }

    /// True if this peer may still run, but counts as unreachable.
    pub(crate) fn is_out_of_reach(&self, peer: Destination) -> bool {
        self.registry.is_out_of_reach(peer)
    }
}
