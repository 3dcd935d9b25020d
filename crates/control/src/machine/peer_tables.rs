//! Passes the table entries that peers own (routes, client ids) to the shards and to the exclusive subscription state.

use std::sync::Arc;

use broker::Stamp;
use broker::routing::routes::{Change, Destination, GroupCount, RouteDemand};
use cluster::{NodeId, NodeName, TableId};

use super::exclusive::ExclusiveFilters;
use super::own_entries::QOS0_ONLY;
use super::tables::Tables;
use super::{Control, Driver};
use crate::messages::{ShardInput, home_shard_index};
use crate::wire_ids::{CLIENTS, EXCLUSIVE, GROUPS, PERSISTENT, PERSISTENT_GROUPS, ROUTES};

/// The filter of a route and the name of the node that owns it; `None` means this node.
pub type RouteOwner = (Arc<str>, Option<Arc<NodeName>>);

impl<D: Driver> Tables<D> {
    /// Forwards a changed table entry of a peer: a filter to all shards, a client id to its home shard. `None` removes it.
    pub(super) fn forward_peer_entry(
        &mut self,
        destination: Destination,
        table: TableId,
        key: Arc<str>,
        value: Option<&[u8]>,
    ) {
        match table {
            ROUTES => {
                let Some(value) = value else {
                    return self.queue_route(Change::Remove { destination, filter: key });
                };
                let demand = if value == QOS0_ONLY { RouteDemand::Qos0 } else { RouteDemand::All };
                self.queue_route(Change::for_route(destination, Arc::clone(&key), Some(demand)));
                if value == PERSISTENT {
                    self.queue_route(Change::Persistent { destination, key, on: true });
                }
            }
            PERSISTENT_GROUPS => self.queue_route(Change::Persistent { destination, key, on: value.is_some() }),
            GROUPS => {
                let count = value.map(GroupCount::from_bytes).unwrap_or_default();
                self.queue_route(Change::Members { destination, key, count });
            }
            EXCLUSIVE => {
                let ExclusiveFilters { claims, effects, .. } = &mut self.exclusive;
                claims.update_peer_claim(destination, &key, value, effects);
            }
            CLIENTS => {
                let (shard, stamp) = (home_shard_index(&key, self.shards), value.and_then(Stamp::decode));
                self.tell_shard(shard, ShardInput::Claim { peer: destination, client: key, stamp });
            }
            _ => {}
        }
    }

    /// Removes a node that is no longer a member, with its tables.
    pub(super) fn forget_node(&mut self, node: NodeId) {
        let Some(peer) = self.peers.remove(node) else { return };
        for table in [ROUTES, GROUPS] {
            for filter in peer.tables.keys(table) {
                self.sys_filters.adjust_count(filter, -1);
            }
        }
        self.exclusive.claims.remove_peer(peer.destination);
        self.holders.remove_peer(peer.destination);
        self.announce_has_peers();
        self.queue_route(Change::Forget { destination: peer.destination });
        self.tell_shards(&ShardInput::Forgotten(peer.destination));
    }
}

impl<D: Driver> Control<D> {
    /// Returns the entries that this node has in a table.
    pub fn own_entries(&self, table: TableId) -> Vec<(Vec<u8>, Vec<u8>)> {
        let mut entries = Vec::new();
        self.fx.visit_own(table, None, &mut |key, value| {
            entries.push((key.to_vec(), value.to_vec()));
            true
        });
        entries
    }

    /// Returns the keys of the shared groups of all nodes that are up.
    pub fn shared_groups(&self) -> Vec<Arc<str>> {
        let own = self.fx.own.groups().cloned();
        own.chain(self.fx.peers.running().flat_map(|peer| peer.tables.keys(GROUPS).cloned())).collect()
    }

    /// Returns the routes of all nodes that are up, unordered. There may be millions, and the links are not served during
    /// this call, so the filter strings are shared instead of copied.
    pub fn routes(&self) -> Vec<RouteOwner> {
        let mut all: Vec<_> = self.fx.own.filters().map(|filter| (filter.clone(), None)).collect();
        for peer in self.fx.peers.running() {
            let name = peer.name.clone().map(Arc::new);
            for table in [ROUTES, GROUPS] {
                all.extend(peer.tables.keys(table).map(|filter| (filter.clone(), name.clone())));
            }
        }
        all
    }
}
