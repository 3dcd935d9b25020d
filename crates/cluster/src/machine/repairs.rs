//! Chooses the one peer from which a large map is repaired at a time. All peers would send the same records otherwise.

use std::collections::BTreeMap;

use crate::NodeId;
use crate::effects::MapId;

/// A map with fewer records is quick to send, and is repaired with all peers at once.
const LARGE_RECORDS: u64 = 2_000;
/// Milliseconds without a chunk after which a repair counts as done. Each peer sends a digest within that time.
const QUIET_MS: u64 = 1_200;

/// For each large map: the peer of its last repair, and the time at which that repair ends.
#[derive(Default)]
pub(super) struct MapRepairs(BTreeMap<MapId, Option<(NodeId, u64)>>);

impl MapRepairs {
    /// Records the size of a map, as this node or any peer has it.
    pub fn record_map_size(&mut self, map: MapId, records: u64) {
        if records >= LARGE_RECORDS {
            self.0.entry(map).or_default();
        }
    }

    /// Returns true if a map repair with this peer may begin. The peer of the last repair must wait longer than the others.
    pub fn try_begin(&mut self, map: MapId, peer: NodeId, now: u64) -> bool {
        let Some(last) = self.0.get_mut(&map) else { return true };
        let is_free = last.is_none_or(|(other, until)| now >= until + if other == peer { QUIET_MS } else { 0 });
        if is_free {
            *last = Some((peer, now + QUIET_MS));
        }
        is_free
    }

    /// Extends the deadline of a repair, because a chunk of it has arrived.
    pub fn extend(&mut self, map: MapId, peer: NodeId, now: u64) {
        if let Some(Some((other, until))) = self.0.get_mut(&map)
            && *other == peer
        {
            *until = now + QUIET_MS;
        }
    }
}
