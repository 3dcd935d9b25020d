//! Handles notifications from the shards: changes of their subscriptions and client ids, and their cluster requests.

use std::sync::Arc;

use super::{Control, Driver};
use crate::messages::ShardNotification;
use crate::wire_ids::{CLIENTS, GROUPS, OWNERS, PERSISTENT_GROUPS, RETAINED, ROUTES};

impl<D: Driver> Control<D> {
    pub fn handle_shard_notification(&mut self, shard: usize, note: ShardNotification) {
        match note {
            ShardNotification::Route { filter, demand } => {
                if let Some((was, is)) = self.fx.own.set_route(shard, &filter, demand) {
                    self.fx.sys_filters.adjust_count(&filter, i64::from(is.is_some()) - i64::from(was.is_some()));
                    self.node.record_table_change(ROUTES, filter.as_bytes(), was, is);
                }
                self.fx.announce_shard_route(shard, filter, demand);
            }
            ShardNotification::Members { key, count } => {
                let (was, is) = self.fx.own.set_group_members(shard, &key, count);
                self.fx.sys_filters.adjust_count(&key, i64::from(is.is_some()) - i64::from(was.is_some()));
                let (was, is) = (was.as_ref().map(|b| &b[..]), is.as_ref().map(|b| &b[..]));
                self.node.record_table_change(GROUPS, key.as_bytes(), was, is);
                self.fx.announce_group_members(shard, key, count);
            }
            ShardNotification::Lasting { key, on } => {
                let table = if broker::routing::routes::split_shared_filter(&key).is_some() {
                    PERSISTENT_GROUPS
                } else {
                    ROUTES
                };
                let (was, is) = self.fx.own.set_persistent(shard, &key, on);
                self.node.record_table_change(table, key.as_bytes(), was, is);
            }
            ShardNotification::Holders(change) => self.apply_subscriber_table_change(change),
            ShardNotification::Owner { client, owner } => {
                let was = self.fx.own.owners.get(&client);
                if was != Some(&owner) {
                    self.node.record_table_change(OWNERS, client.as_bytes(), was.map(|it| &**it), Some(&owner));
                    self.fx.own.owners.insert(client, owner);
                }
            }
            ShardNotification::Claim { client, stamp } => {
                if stamp.is_none()
                    && let Some(owner) = self.fx.own.owners.remove(&client)
                {
                    self.node.record_table_change(OWNERS, client.as_bytes(), Some(&owner), None);
                }
                let (was, is) = self.fx.own.set_claim(Arc::clone(&client), stamp);
                if was != is {
                    let (was, is) = (was.map(|s| s.encode()), is.map(|s| s.encode()));
                    let (was, is) = (was.as_ref().map(|b| &b[..]), is.as_ref().map(|b| &b[..]));
                    self.node.record_table_change(CLIENTS, client.as_bytes(), was, is);
                }
            }
            ShardNotification::Handoff { peer, bytes } => {
                if let Some(id) = self.fx.peers.node_at(peer) {
                    self.fx.handoffs.push(id, bytes);
                }
            }
            ShardNotification::Routes { extent: broker::RouteSyncScope::Node, ticket } => {
                self.fx.answer_when_routes_visible(shard, ticket);
            }
            ShardNotification::Routes { extent: broker::RouteSyncScope::Cluster, ticket } => {
                self.fx.syncs.shards.push((shard, ticket));
            }
            ShardNotification::Routes { extent: broker::RouteSyncScope::Delivered, ticket } => {
                self.fx.syncs.shards_after_delivery.push((shard, ticket));
            }
            ShardNotification::Routes { extent: broker::RouteSyncScope::Handoff, ticket } => {
                self.fx.syncs.handoffs.push((shard, ticket));
            }
            ShardNotification::LogRoutes { changes, ticket } => {
                for change in changes {
                    self.fx.sys_filters.apply_replicated_change(&change);
                    self.fx.queue_route(change);
                }
                self.fx.answer_when_routes_visible(shard, ticket);
            }
            ShardNotification::LanesFlushed(flush) => self.handle_lanes_flushed(flush),
            ShardNotification::AskExclusive { client, filters, ticket } => {
                self.request_exclusive_filters(shard, &client, filters, ticket);
            }
            ShardNotification::GiveBack { filter, ticket } => self.release_exclusive_filter(shard, &filter, ticket),
            ShardNotification::Retained { topic, stamp, waiter } => {
                self.node.announce_map_record(RETAINED, topic.as_bytes(), stamp, &mut self.fx);
                if let Some((ticket, wait)) = waiter {
                    self.add_to_round((RETAINED, false), topic.into(), wait).push((shard, ticket));
                }
            }
            ShardNotification::Quorum(quorum) => self.fx.receipts.quorum = quorum,
            ShardNotification::Alive { peer } => {
                if let Some(id) = self.fx.peers.node_at(peer) {
                    let now = self.fx.driver.now();
                    self.node.record_peer_activity(id, now);
                }
            }
            ShardNotification::LaneLost { peer } => self.reconnect_lane(shard, peer),
        }
    }
}
