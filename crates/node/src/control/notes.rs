//! Notes of the shards: changes of their subscriptions and client ids, and their requests to the cluster.

use std::sync::Arc;

use super::Control;
use super::wire_ids::{CLIENTS, GROUPS, PERSISTENT_GROUPS, RETAINED, ROUTES};
use crate::shard::message::Note;

impl Control {
    pub(super) fn handle_note(&mut self, shard: usize, note: Note) {
        match note {
            Note::Route { filter, on } => {
                if let Some((was, is)) = self.fx.own.set_route(shard, &filter, on) {
                    self.fx.sys_filters.add(&filter, if on { 1 } else { -1 });
                    self.node.changed(ROUTES, filter.as_bytes(), was, is);
                }
                self.fx.share_route(shard, filter, on);
            }
            Note::Members { key, count } => {
                let (was, is) = self.fx.own.set_members(shard, &key, count);
                self.fx.sys_filters.add(&key, i64::from(is.is_some()) - i64::from(was.is_some()));
                let (was, is) = (was.as_ref().map(|b| &b[..]), is.as_ref().map(|b| &b[..]));
                self.node.changed(GROUPS, key.as_bytes(), was, is);
                self.fx.share_members(shard, key, count);
            }
            Note::Lasting { key, on } => {
                let table = if broker::routes::shared(&key).is_some() { PERSISTENT_GROUPS } else { ROUTES };
                let (was, is) = self.fx.own.set_persistent(shard, &key, on);
                self.node.changed(table, key.as_bytes(), was, is);
            }
            Note::Holders(change) => self.change_holders(change),
            Note::Claim { client, stamp } => {
                let (was, is) = self.fx.own.set_claim(Arc::clone(&client), stamp);
                if was != is {
                    let (was, is) = (was.map(|s| s.encode()), is.map(|s| s.encode()));
                    let (was, is) = (was.as_ref().map(|b| &b[..]), is.as_ref().map(|b| &b[..]));
                    self.node.changed(CLIENTS, client.as_bytes(), was, is);
                }
            }
            Note::Handoff { peer, bytes } => {
                if let Some(id) = self.fx.peers.node_at(peer) {
                    self.fx.handoffs.push(id, bytes);
                }
            }
            Note::Routes { extent: broker::Extent::Node, ticket } => {
                self.fx.interest.answer_when_seen(shard, ticket);
            }
            Note::Routes { extent: broker::Extent::Cluster, ticket } => {
                self.fx.syncs.shards.push((shard, ticket));
            }
            Note::Routes { extent: broker::Extent::Delivered, ticket } => {
                self.fx.syncs.shards_after_delivery.push((shard, ticket));
            }
            Note::LogRoutes { changes, ticket } => {
                for change in changes {
                    self.fx.sys_filters.change_replicated(&change);
                    self.fx.interest.change(change);
                }
                self.fx.interest.answer_when_seen(shard, ticket);
            }
            Note::LanesFlushed(flush) => self.lanes_flushed(flush),
            Note::AskExclusive { client, filters, ticket } => {
                self.ask_exclusive(shard, &client, filters, ticket);
            }
            Note::GiveBack { filter, ticket } => self.release_exclusive(shard, &filter, ticket),
            Note::Retained { topic, stamp } => {
                self.node.written(RETAINED, topic.as_bytes(), stamp, &mut self.fx);
            }
            Note::Alive { peer } => {
                if let Some(id) = self.fx.peers.node_at(peer) {
                    let now = self.fx.clock.cluster_now();
                    self.node.heard(id, now);
                }
            }
            Note::LaneLost { peer } => self.lane_lost(shard, peer),
        }
    }
}
