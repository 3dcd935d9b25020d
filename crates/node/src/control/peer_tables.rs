//! The owned tables of other nodes, as far as the shards and the exclusive filters of this node need them.

use std::sync::Arc;

use broker::Stamp;
use broker::routes::{Change, Destination, GroupCount};
use cluster::{NodeId, TableId};

use super::effects::NodeFx;
use super::exclusive::ExclusiveFilters;
use super::message::RouteOwner;
use super::wire_ids::{CLIENTS, EXCLUSIVE, GROUPS, PERSISTENT, PERSISTENT_GROUPS, ROUTES};
use crate::shard::message::{PeerChange, ShardMessage, home, to_all};

impl NodeFx {
    /// Passes on a changed entry of a peer: filters to all shards, a client id to its home shard. `None` removes the entry.
    pub(super) fn share_peer_entry(
        &mut self,
        destination: Destination,
        table: TableId,
        key: Arc<str>,
        value: Option<&[u8]>,
    ) {
        match table {
            ROUTES => {
                let Some(value) = value else {
                    return self.interest.change(Change::Remove { destination, filter: key });
                };
                self.interest.change(Change::Add { destination, filter: Arc::clone(&key) });
                if value == PERSISTENT {
                    self.interest.change(Change::Persistent { destination, key, on: true });
                }
            }
            PERSISTENT_GROUPS => {
                self.interest.change(Change::Persistent { destination, key, on: value.is_some() })
            }
            GROUPS => {
                let count = value.map(GroupCount::from_bytes).unwrap_or_default();
                self.interest.change(Change::Members { destination, key, count });
            }
            EXCLUSIVE => {
                let ExclusiveFilters { claims, effects, .. } = &mut self.exclusive;
                claims.peer_entry(destination, &key, value, effects);
            }
            CLIENTS => {
                let shard = &self.shards[home(&key, self.shards.len())];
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
                self.sys_filters.add(filter, -1);
            }
        }
        self.exclusive.claims.forget(peer.destination);
        self.holders.forget(peer.destination);
        self.peers.note_up();
        self.interest.change(Change::Forget { destination: peer.destination });
        to_all(&self.shards, || ShardMessage::Peer(PeerChange::Forgotten(peer.destination)));
    }

    /// Returns the keys of the shared groups of all nodes that are up.
    pub(super) fn shared_groups(&self) -> Vec<Arc<str>> {
        let own = self.own.groups().cloned();
        own.chain(self.peers.up().flat_map(|peer| peer.tables.keys(GROUPS).cloned())).collect()
    }

    /// Returns the routes of all nodes that are up, in no order. There may be millions, and the links wait for this thread
    /// meanwhile: so the filters are shared, not copied.
    pub(super) fn routes(&self) -> Vec<RouteOwner> {
        let mut all: Vec<_> = self.own.filters().map(|filter| (filter.clone(), None)).collect();
        for peer in self.peers.up() {
            let name = peer.name.clone().map(Arc::new);
            for table in [ROUTES, GROUPS] {
                all.extend(peer.tables.keys(table).map(|filter| (filter.clone(), name.clone())));
            }
        }
        all
    }
}
