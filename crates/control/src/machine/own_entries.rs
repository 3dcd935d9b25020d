//! The entries that this node owns in the cluster tables: the subscriptions and client ids of all its shards.

use std::collections::BTreeMap;
use std::ops::Bound::{self, Excluded, Unbounded};
use std::sync::Arc;

use broker::collections::sorted::SortedSet;
use broker::routing::routes::{GroupCount, RouteDemand};
use broker::sessions::handoff::owners::OwnerTable;
use cluster::{Stamp, TableId, VisitEntries};

use crate::wire_ids::{CLIENTS, GROUPS, OWNERS, PERSISTENT, PERSISTENT_GROUPS, ROUTES};

/// Value of a route with [`RouteDemand::Qos0`].
pub const QOS0_ONLY: &[u8] = &[2];

/// Sorted routes, shared subscription groups and client ids of this node. The key strings are shared with the shards.
#[derive(Default)]
pub struct OwnEntries {
    /// Filters that each shard subscribes to. Most filters belong to one shard only, and sets of filters take a third less
    /// memory than a map from filters to shards.
    routes: Vec<SortedSet<Arc<str>>>,
    /// Like `routes`, for the filters of which a shard wants only QoS 0. No shard has a filter in both sets.
    qos0_routes: Vec<SortedSet<Arc<str>>>,
    /// Plain and shared filters of the persistent sessions of each shard.
    persistent: Vec<SortedSet<Arc<str>>>,
    /// Shared filter → members by shard.
    groups: BTreeMap<Arc<str>, Vec<(usize, GroupCount)>>,
    clients: SortedSet<(Arc<str>, Stamp)>,
    pub(super) owners: OwnerTable,
}

/// Value of an entry before and after a change; `None` if there is no entry.
type EntryChange<'a> = (Option<&'a [u8]>, Option<&'a [u8]>);

impl OwnEntries {
    /// Sets or removes the route of a shard. Returns the change of the node's entry, if it changes.
    pub fn set_route(
        &mut self,
        shard: usize,
        filter: &Arc<str>,
        demand: Option<RouteDemand>,
    ) -> Option<EntryChange<'static>> {
        if self.routes.len() <= shard {
            self.routes.resize_with(shard + 1, SortedSet::default);
            self.qos0_routes.resize_with(shard + 1, SortedSet::default);
        }
        let own = |was_in: bool, demand: RouteDemand| was_in.then_some(demand);
        let had_all = replace_filter(&mut self.routes[shard], filter, demand == Some(RouteDemand::All));
        let had_qos0 = replace_filter(&mut self.qos0_routes[shard], filter, demand == Some(RouteDemand::Qos0));
        let others = self.demand(filter, Some(shard));
        let (was, is) =
            (others.max(own(had_all, RouteDemand::All)).max(own(had_qos0, RouteDemand::Qos0)), others.max(demand));
        let value = |demand: Option<RouteDemand>| demand.map(|demand| self.route_value(filter, demand));
        (was != is).then(|| (value(was), value(is)))
    }

    /// The greatest demand for a filter among the shards other than `except`.
    fn demand(&self, filter: &str, except: Option<usize>) -> Option<RouteDemand> {
        let has = |all: &[SortedSet<Arc<str>>]| {
            (0..).zip(all).any(|(shard, filters)| Some(shard) != except && filters.get(filter.as_bytes()).is_some())
        };
        if has(&self.routes) { Some(RouteDemand::All) } else { has(&self.qos0_routes).then_some(RouteDemand::Qos0) }
    }

    /// The plain filters of all shards in order, from a bound on.
    fn plain_filters<'a>(&'a self, from: Bound<&'a [u8]>) -> impl Iterator<Item = &'a Arc<str>> {
        merge_sorted(self.routes.iter().chain(&self.qos0_routes).map(move |part| part.iter_from(from)))
    }

    /// Records whether a shard has persistent sessions with a plain or shared filter. Returns the change of the filter's
    /// route or, for a shared filter, the change of its entry in [`PERSISTENT_GROUPS`].
    pub fn set_persistent(&mut self, shard: usize, key: &Arc<str>, on: bool) -> EntryChange<'static> {
        if self.persistent.len() <= shard {
            self.persistent.resize_with(shard + 1, SortedSet::default);
        }
        let demand = self.demand(key, None);
        let is_group = broker::routing::routes::split_shared_filter(key).is_some();
        let value = |own: &OwnEntries| match (own.route_value(key, demand.unwrap_or(RouteDemand::All)), is_group) {
            (PERSISTENT, true) => Some(&[][..]),
            (_, true) => None,
            (value, false) => demand.map(|_| value),
        };
        let was = value(self);
        replace_filter(&mut self.persistent[shard], key, on);
        (was, value(self))
    }

    fn route_value(&self, filter: &str, demand: RouteDemand) -> &'static [u8] {
        match demand {
            _ if self.persistent.iter().any(|of_shard| of_shard.get(filter.as_bytes()).is_some()) => PERSISTENT,
            RouteDemand::Qos0 => QOS0_ONLY,
            RouteDemand::All => &[],
        }
    }

    /// Sets the number of members that a group has in a shard. Returns the node's count before and after.
    pub fn set_group_members(
        &mut self,
        shard: usize,
        key: &Arc<str>,
        count: GroupCount,
    ) -> (Option<[u8; 8]>, Option<[u8; 8]>) {
        let parts = self.groups.entry(Arc::clone(key)).or_default();
        let was = total_group_count(parts);
        parts.retain(|(of, _)| *of != shard);
        if count.members > 0 {
            parts.push((shard, count));
        }
        let is = total_group_count(parts);
        if parts.is_empty() {
            self.groups.remove(key);
        }
        (was.map(GroupCount::to_bytes), is.map(GroupCount::to_bytes))
    }

    /// Claims a client id for this node, or releases it (`None`). Returns the stamp before and after.
    pub fn set_claim(&mut self, client: Arc<str>, stamp: Option<Stamp>) -> (Option<Stamp>, Option<Stamp>) {
        let was = match stamp {
            Some(stamp) => self.clients.replace((client, stamp)),
            None => self.clients.take(client.as_bytes()),
        };
        (was.map(|(_, stamp)| stamp), stamp)
    }

    /// Scans a table by ascending key, starting after `after`.
    pub fn visit_table(&self, table: TableId, after: Option<&[u8]>, visit: &mut VisitEntries<'_>) {
        let after = after.map(|key| String::from_utf8_lossy(key).into_owned());
        let from = after.as_deref().map_or(Unbounded, Excluded);
        match table {
            ROUTES => {
                let value = |key: &str| self.route_value(key, self.demand(key, None).unwrap_or(RouteDemand::All));
                let _ = self.plain_filters(from.map(str::as_bytes)).all(|key| visit(key.as_bytes(), value(key)));
            }
            PERSISTENT_GROUPS => {
                let parts = self.persistent.iter().map(|part| part.iter_from(from.map(str::as_bytes)));
                let mut groups =
                    merge_sorted(parts).filter(|key| broker::routing::routes::split_shared_filter(key).is_some());
                let _ = groups.all(|key| visit(key.as_bytes(), &[]));
            }
            GROUPS => {
                let _ = self.groups.range::<str, _>((from, Unbounded)).all(|(key, parts)| {
                    total_group_count(parts).is_none_or(|count| visit(key.as_bytes(), &count.to_bytes()))
                });
            }
            OWNERS => {
                let _ = self.owners.range::<str, _>((from, Unbounded)).all(|(key, owner)| visit(key.as_bytes(), owner));
            }
            CLIENTS => {
                let _ = self
                    .clients
                    .iter_from(from.map(str::as_bytes))
                    .all(|(key, stamp)| visit(key.as_bytes(), &stamp.encode()));
            }
            _ => {}
        }
    }

    /// All shared filters in order.
    pub fn groups(&self) -> impl Iterator<Item = &Arc<str>> {
        self.groups.keys()
    }

    /// All filters in order, then all shared filters in order.
    pub fn filters(&self) -> impl Iterator<Item = &Arc<str>> {
        self.plain_filters(Unbounded).chain(self.groups.keys())
    }
}

/// Adds or removes a filter. Returns whether the set had it.
fn replace_filter(filters: &mut SortedSet<Arc<str>>, filter: &Arc<str>, on: bool) -> bool {
    if on { filters.replace(Arc::clone(filter)).is_some() } else { filters.take(filter.as_bytes()).is_some() }
}

/// Merges ordered lists into one, without duplicates.
fn merge_sorted<'a, L>(lists: impl Iterator<Item = L>) -> impl Iterator<Item = &'a Arc<str>>
where
    L: Iterator<Item = &'a Arc<str>>,
{
    let mut heads: Vec<_> = lists.map(Iterator::peekable).collect();
    std::iter::from_fn(move || {
        let least = heads.iter_mut().filter_map(|list| list.peek().copied()).min()?;
        for list in &mut heads {
            list.next_if(|text| *text == least);
        }
        Some(least)
    })
}

fn total_group_count(parts: &[(usize, GroupCount)]) -> Option<GroupCount> {
    if parts.is_empty() {
        return None;
    }
    Some(parts.iter().fold(GroupCount::default(), |sum, (_, count)| GroupCount {
        members: sum.members + count.members,
        online: sum.online + count.online,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALL: Option<RouteDemand> = Some(RouteDemand::All);

    #[test]
    fn a_node_wants_only_qos0_while_all_its_shards_do() {
        let (mut own, filter, qos0) = (OwnEntries::default(), &"a".into(), Some(RouteDemand::Qos0));
        assert_eq!(own.set_route(0, filter, qos0), Some((None, Some(QOS0_ONLY))));
        assert_eq!(own.set_route(1, filter, qos0), None);
        assert_eq!(own.set_route(1, filter, ALL), Some((Some(QOS0_ONLY), Some(&[][..]))));
        assert_eq!(own.set_route(1, filter, None), Some((Some(&[][..]), Some(QOS0_ONLY))));
        let mut entries = Vec::new();
        own.visit_table(ROUTES, None, &mut |key, value| {
            entries.push([key, value].concat());
            true
        });
        assert_eq!((entries, own.filters().count()), (vec![b"a\x02".to_vec()], 1));
        assert_eq!(own.set_route(0, filter, None), Some((Some(QOS0_ONLY), None)));
    }

    #[test]
    fn the_route_of_a_node_exists_while_any_shard_has_it() {
        let mut own = OwnEntries::default();
        assert_eq!(own.set_route(0, &"a".into(), ALL), Some((None, Some(&[][..]))));
        assert_eq!(own.set_route(1, &"a".into(), ALL), None);
        assert_eq!(own.set_route(0, &"a".into(), ALL), None);
        assert_eq!(own.set_route(0, &"a".into(), None), None);
        assert_eq!(own.set_route(1, &"a".into(), None), Some((Some(&[][..]), None)));
        assert_eq!(own.set_route(1, &"a".into(), None), None);
    }

    #[test]
    fn routes_of_several_shards_are_visited_in_order_and_once() {
        let mut own = OwnEntries::default();
        for (shard, filter) in [(2, "c"), (0, "a"), (1, "b"), (2, "a"), (0, "d"), (1, "d"), (2, "d")] {
            own.set_route(shard, &filter.into(), ALL);
        }
        let visited = |after: Option<&[u8]>| {
            let mut keys = Vec::new();
            own.visit_table(ROUTES, after, &mut |key, _| {
                keys.push(String::from_utf8_lossy(key).into_owned());
                true
            });
            keys.concat()
        };
        assert_eq!((visited(None), visited(Some(b"b"))), ("abcd".to_owned(), "cd".to_owned()));
        assert_eq!(own.filters().map(|filter| &**filter).collect::<String>(), "abcd");
    }

    #[test]
    fn the_value_of_a_route_tells_whether_it_has_persistent_sessions() {
        let mut own = OwnEntries::default();
        assert_eq!(own.set_persistent(0, &"a".into(), true), (None, None), "the route does not exist yet");
        assert_eq!(own.set_route(0, &"a".into(), ALL), Some((None, Some(PERSISTENT))));
        assert_eq!(own.set_persistent(1, &"a".into(), true), (Some(PERSISTENT), Some(PERSISTENT)));
        assert_eq!(own.set_persistent(0, &"a".into(), false), (Some(PERSISTENT), Some(PERSISTENT)));
        assert_eq!(own.set_persistent(1, &"a".into(), false), (Some(PERSISTENT), Some(&[][..])));
        assert_eq!(own.set_route(0, &"a".into(), None), Some((Some(&[][..]), None)));
        assert_eq!(own.set_persistent(0, &"$share/g/a".into(), true), (None, Some(&[][..])));
        let mut groups = Vec::new();
        own.visit_table(PERSISTENT_GROUPS, None, &mut |key, _| {
            groups.push(String::from_utf8_lossy(key).into_owned());
            true
        });
        assert_eq!(groups, ["$share/g/a"]);
        assert_eq!(own.set_persistent(0, &"$share/g/a".into(), false), (Some(&[][..]), None));
    }

    #[test]
    fn the_members_of_a_group_are_the_sum_over_the_shards() {
        let mut own = OwnEntries::default();
        let count = |members| GroupCount { members, online: members };
        assert_eq!(own.set_group_members(0, &"$queue/a".into(), count(2)), (None, Some(count(2).to_bytes())));
        assert_eq!(own.set_group_members(1, &"$queue/a".into(), count(3)).1, Some(count(5).to_bytes()));
        assert_eq!(own.set_group_members(0, &"$queue/a".into(), count(0)).1, Some(count(3).to_bytes()));
        assert_eq!(own.set_group_members(1, &"$queue/a".into(), count(0)).1, None);
        assert_eq!(own.filters().count(), 0);
    }
}
