//! State of each peer: its destination number for routing, its data lanes, and the keys of the tables that it owns.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use broker::collections::shrink::Shrink;
use broker::routing::routes::Destination;
use broker::sessions::handoff::owners::OwnerTable;
use cluster::{NodeId, NodeName, TableId};
use foldhash::fast::FixedState;
use mqtt::Now;
use slab::Slab;

/// A set of the keys of a table.
type Keys = hashbrown::HashMap<Arc<str>, (), FixedState>;

/// All peers whose tables this node has copies of, whether they are up or down.
pub(super) struct Peers {
    by_id: BTreeMap<NodeId, PeerState>,
    /// The node at each destination, by the number of the destination.
    destinations: Slab<NodeId>,
    /// Clients choose the keys of the tables, so their hashes have a secret seed.
    seed: u64,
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
    /// `None` until the peer has announced an owner. The shards share the table while the peer is down.
    pub(super) owners: Option<Arc<OwnerTable>>,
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
    pub(super) fn new(seed: u64) -> Peers {
        Peers { by_id: BTreeMap::new(), destinations: Slab::new(), seed }
    }

    /// Returns the state of a peer. A new peer gets a destination, which goes to `on_new`.
    pub(super) fn entry(&mut self, node: NodeId, on_new: impl FnOnce(Destination)) -> &mut PeerState {
        self.by_id.entry(node).or_insert_with(|| {
            let destination = Destination::peer(self.destinations.insert(node) as u16);
            on_new(destination);
            PeerState {
                destination,
                name: None,
                owners: None,
                is_up: false,
                lanes: Vec::new(),
                connecting_back: BTreeSet::new(),
                tables: PeerTables { seed: self.seed, ..PeerTables::default() },
            }
        })
    }

    pub(super) fn get(&self, node: NodeId) -> Option<&PeerState> {
        self.by_id.get(&node)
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

    /// Frees the spare memory that was allocated during a load peak.
    pub(super) fn shrink(&mut self) {
        self.by_id.values_mut().flat_map(|peer| peer.tables.keys.values_mut()).for_each(Shrink::shrink);
    }
}

/// Keys of the tables that a peer owns.
#[derive(Default)]
pub(super) struct PeerTables {
    seed: u64,
    keys: BTreeMap<TableId, Keys>,
    /// Known keys of each table that the snapshot being received has not contained so far. They are removed at its end.
    unconfirmed: BTreeMap<TableId, Keys>,
}

impl PeerTables {
    /// Adds or removes a key. Returns the copy of the key that the shards share, and whether the key was there before.
    pub(super) fn set_key_present(&mut self, table: TableId, key: &str, is_there: bool) -> (Arc<str>, bool) {
        if let Some(unconfirmed) = self.unconfirmed.get_mut(&table) {
            unconfirmed.remove(key);
        }
        let keys = self.keys.entry(table).or_insert_with(|| Keys::with_hasher(FixedState::with_seed(self.seed)));
        let known = if is_there {
            keys.get_key_value(key).map(|it| it.0.clone())
        } else {
            keys.remove_entry(key).map(|it| it.0)
        };
        let was_there = known.is_some();
        let key = known.unwrap_or_else(|| key.into());
        if is_there && !was_there {
            keys.insert(Arc::clone(&key), ());
        }
        (key, was_there)
    }

    /// A snapshot of a table begins: each key has to be confirmed by [`PeerTables::set_key_present`].
    pub(super) fn begin_snapshot(&mut self, table: TableId) {
        let keys = self.keys.get(&table).cloned().unwrap_or_default();
        self.unconfirmed.insert(table, keys);
    }

    /// The snapshot of a table is complete. Removes and returns the keys that it did not contain.
    pub(super) fn end_snapshot(&mut self, table: TableId) -> impl Iterator<Item = Arc<str>> + use<> {
        let unconfirmed = self.unconfirmed.remove(&table).unwrap_or_default();
        if let Some(keys) = self.keys.get_mut(&table) {
            keys.retain(|key, ()| !unconfirmed.contains_key(key));
        }
        unconfirmed.into_keys()
    }

    pub(super) fn keys(&self, table: TableId) -> impl Iterator<Item = &Arc<str>> {
        self.keys.get(&table).into_iter().flat_map(Keys::keys)
    }
}
