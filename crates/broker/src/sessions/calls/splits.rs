//! The peers that a network split keeps out of reach.

use crate::shard::Shard;
use model::routing::routes::Destination;

impl Shard {
    /// True if a peer that may still run is unreachable.
    #[inline]
    pub(crate) fn is_split(&self) -> bool {
        self.sessions.registry.has_unreachable_peer()
    }

    /// True if this peer may still run, but counts as unreachable.
    pub(crate) fn is_out_of_reach(&self, peer: Destination) -> bool {
        self.sessions.registry.is_out_of_reach(peer)
    }
}
