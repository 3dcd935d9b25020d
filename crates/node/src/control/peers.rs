//! State of each peer: its destination number for routing, its data lanes, and the keys of the tables that it owns.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use broker::collections::shrink::Shrink;
use broker::routing::routes::{Change, Destination};
use cluster::{NodeId, NodeName, TableId};
use mqtt::Now;
use slab::Slab;

use super::interest::InterestWriter;

/// All peers whose tables this node has copies of, whether they are up or down.
pub(super) struct Peers {
    by_id: HashMap<NodeId, PeerState>,
    /// The node at each destination, by the number of the destination.
    destinations: Slab<NodeId>,
    /// True if any peer is up; shared with the shards.
    has_peers: Arc<AtomicBool>,
}

/// The control thread's state for one peer.
pub(super) struct PeerState {
    pub(super) destination: Destination,
    /// The peer's current name; `None` if the peer has not been up yet.
    pub(super) name: Option<NodeName>,
    /// True between the events `Up` and `Down`. Shards have data lanes to a peer that is up.
    pub(super) is_up: bool,
    /// The state of the data lane from each local shard to the peer.
    pub(super) lanes: Vec<LaneState>,
    /// Numbers of the peer's data lanes that this node is connecting, because the peer cannot connect to this node.
    pub(super) connecting_back: BTreeSet<u16>,
    pub(super) tables: PeerTables,
}

/// The connection state of a data lane from a local shard to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LaneState {
    Connected,
    /// The lane has been disconnected since `since`. The peer was last asked to connect it at `asked_at`.
    Missing {
        since: Now,
        asked_at: Now,
    },
}

impl LaneState {
    pub(super) fn disconnected_since(now: Now) -> LaneState {
        LaneState::Missing { since: now, asked_at: now }
    }
}

impl Peers {
    pub(super) fn new(has_peers: Arc<AtomicBool>) -> Peers {
        Peers { by_id: HashMap::new(), destinations: Slab::new(), has_peers }
    }

    /// Returns the state of a peer, creating it on first use. A new peer's subscriptions are ignored until the peer is up.
    pub(super) fn entry(&mut self, node: NodeId, interest: &mut InterestWriter) -> &mut PeerState {
        self.by_id.entry(node).or_insert_with(|| {
            let destination = Destination::peer(self.destinations.insert(node) as u16);
            interest.queue_change(Change::Mask { destination });
            PeerState {
                destination,
                name: None,
                is_up: false,
                lanes: Vec::new(),
                connecting_back: BTreeSet::new(),
                tables: PeerTables::default(),
            }
        })
    }

    pub(super) fn get_mut(&mut self, node: NodeId) -> Option<&mut PeerState> {
        self.by_id.get_mut(&node)
    }

    /// Removes a peer and frees its destination.
    pub(super) fn remove(&mut self, node: NodeId) -> Option<PeerState> {
        let peer = self.by_id.remove(&node)?;
        self.destinations.try_remove(usize::from(peer.destination.number()));
        Some(peer)
    }

    /// Returns the node at a destination.
    pub(super) fn node_at(&self, destination: Destination) -> Option<NodeId> {
        self.destinations.get(usize::from(destination.number())).copied()
    }

    pub(super) fn ids(&self) -> Vec<NodeId> {
        self.by_id.keys().copied().collect()
    }

    /// The peers that are up.
    pub(super) fn running(&self) -> impl Iterator<Item = &PeerState> {
        self.by_id.values().filter(|peer| peer.is_up)
    }

    pub(super) fn running_mut(&mut self) -> impl Iterator<Item = (&NodeId, &mut PeerState)> {
        self.by_id.iter_mut().filter(|(_, peer)| peer.is_up)
    }

    /// Updates the flag that tells the shards whether any peer is up. Call this whenever a peer goes up or down.
    pub(super) fn update_has_peers_flag(&self) {
        self.has_peers.store(self.running().next().is_some(), Ordering::Relaxed);
    }

    /// Frees the spare memory that was allocated during a load peak.
    pub(super) fn shrink(&mut self) {
        self.by_id.values_mut().flat_map(|peer| peer.tables.keys.values_mut()).for_each(Shrink::shrink);
    }
}

/// Keys of the tables that a peer owns.
#[derive(Default)]
pub(super) struct PeerTables {
    keys: HashMap<TableId, HashSet<Arc<str>>>,
    /// Known keys of each table that the snapshot being received has not contained so far. They are removed at its end.
    unconfirmed: HashMap<TableId, HashSet<Arc<str>>>,
}

impl PeerTables {
    /// Adds or removes a key. Returns the copy of the key that the shards share, and whether the key was there before.
    pub(super) fn set_key_present(&mut self, table: TableId, key: &str, is_there: bool) -> (Arc<str>, bool) {
        if let Some(unconfirmed) = self.unconfirmed.get_mut(&table) {
            unconfirmed.remove(key);
        }
        let keys = self.keys.entry(table).or_default();
        let known = if is_there { keys.get(key).cloned() } else { keys.take(key) };
        let was_there = known.is_some();
        let key = known.unwrap_or_else(|| key.into());
        if is_there && !was_there {
            keys.insert(Arc::clone(&key));
        }
        (key, was_there)
    }

    /// A snapshot of a table begins: each key has to be confirmed by [`PeerTables::set_key_present`].
    pub(super) fn begin_snapshot(&mut self, table: TableId) {
        let keys = self.keys.get(&table).cloned().unwrap_or_default();
        self.unconfirmed.insert(table, keys);
    }

    /// The snapshot of a table is complete. Removes and returns the keys that it did not contain.
    pub(super) fn end_snapshot(&mut self, table: TableId) -> HashSet<Arc<str>> {
        let unconfirmed = self.unconfirmed.remove(&table).unwrap_or_default();
        if let Some(keys) = self.keys.get_mut(&table) {
            keys.retain(|key| !unconfirmed.contains(key));
        }
        unconfirmed
    }

    pub(super) fn keys(&self, table: TableId) -> impl Iterator<Item = &Arc<str>> {
        self.keys.get(&table).into_iter().flatten()
    }
}
