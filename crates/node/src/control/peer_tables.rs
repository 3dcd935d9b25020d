//! Passes the table entries that peers own (routes, client ids) to the shards and to the exclusive subscription state.

use std::sync::Arc;

use broker::Stamp;
use broker::routing::routes::{Change, Destination, GroupCount, RouteDemand};
use cluster::{NodeId, TableId};

use super::effects::ClusterEffects;
use super::exclusive::ExclusiveFilters;
use super::message::RouteOwner;
use super::own_entries::QOS0_ONLY;
use super::wire_ids::{CLIENTS, EXCLUSIVE, GROUPS, PERSISTENT, PERSISTENT_GROUPS, ROUTES};
use crate::shard::message::{PeerChange, ShardMessage, home_shard_index, send_to_all_shards};

impl ClusterEffects {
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
                    return self.interest.queue_change(Change::Remove { destination, filter: key });
                };
                let demand = if value == QOS0_ONLY { RouteDemand::Qos0 } else { RouteDemand::All };
                self.interest.queue_change(Change::for_route(destination, Arc::clone(&key), Some(demand)));
                if value == PERSISTENT {
                    self.interest.queue_change(Change::Persistent { destination, key, on: true });
                }
            }
            PERSISTENT_GROUPS => {
                self.interest.queue_change(Change::Persistent { destination, key, on: value.is_some() })
            }
            GROUPS => {
                let count = value.map(GroupCount::from_bytes).unwrap_or_default();
                self.interest.queue_change(Change::Members { destination, key, count });
            }
            EXCLUSIVE => {
                let ExclusiveFilters { claims, effects, .. } = &mut self.exclusive;
                claims.update_peer_claim(destination, &key, value, effects);
            }
            CLIENTS => {
                let shard = &self.shards[home_shard_index(&key, self.shards.len())];
                shard.sender.send(ShardMessage::Peer(match value.and_then(Stamp::decode) {
                    Some(stamp) => PeerChange::Claim { peer: destination, client: key, stamp },
                    None => PeerChange::Release { peer: destination, client: key },
                }));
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
        self.peers.update_has_peers_flag();
        self.interest.queue_change(Change::Forget { destination: peer.destination });
        send_to_all_shards(&self.shards, || ShardMessage::Peer(PeerChange::Forgotten(peer.destination)));
    }

    /// Returns the keys of the shared groups of all nodes that are up.
    pub(super) fn shared_groups(&self) -> Vec<Arc<str>> {
        let own = self.own.groups().cloned();
        own.chain(self.peers.running().flat_map(|peer| peer.tables.keys(GROUPS).cloned())).collect()
    }

    /// Returns the routes of all nodes that are up, unordered. There may be millions, and the links are not served during
    /// this call, so the filter strings are shared instead of copied.
    pub(super) fn routes(&self) -> Vec<RouteOwner> {
        let mut all: Vec<_> = self.own.filters().map(|filter| (filter.clone(), None)).collect();
        for peer in self.peers.running() {
            let name = peer.name.clone().map(Arc::new);
            for table in [ROUTES, GROUPS] {
                all.extend(peer.tables.keys(table).map(|filter| (filter.clone(), name.clone())));
            }
        }
        all
    }
}
