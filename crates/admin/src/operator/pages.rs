//! Pages of long lists of clients and their subscriptions, sorted by client id, one node after the other.
//!
//! A node may have a million clients. So the shards first return only client ids, some at a time, and only where the page begins or
//! ends. The complete entries are made and sent for the requested page only. The control thread, which also serves the links to
//! peers, does not sort.

use std::sync::Arc;

use crate::api::{Listing, Page, Result, Scope};
use broker::stats::Gauges;
use serde::{Deserialize, Serialize};

use super::Operator;
use super::ask::Question;
use node::shard::message::{ClientCondition, ShardCommand, ShardHandle};

/// Limit for the answer of another node, in bytes. The rest is requested with further questions.
pub(super) const ANSWER_BYTES_MAX: usize = 1 << 20;

/// Clients that the shards are asked for at a time when all are examined.
pub(super) const STEP: usize = 256;

/// The requested part of a node's list.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Part {
    /// Number of items before the part.
    pub skip: usize,
    pub limit: usize,
    /// Limit for the JSON of the items. A single item may be longer.
    pub bytes: usize,
}

/// A node's answer to the request for a [`Part`].
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Slice<T> {
    items: Vec<T>,
    /// Number of items in the whole list.
    count: usize,
}

impl<T: Serialize> Slice<T> {
    /// Cuts the items off at the part's limit of bytes.
    pub fn new(mut items: Vec<T>, count: usize, part: Part) -> Slice<T> {
        let mut bytes = 0;
        let fits = |item: &T| {
            let has_room = bytes < part.bytes;
            bytes += serde_json::to_string(item).map_or(0, |text| text.len());
            has_room
        };
        if part.bytes < usize::MAX {
            let fitting = items.iter().map(fits).take_while(|fits| *fits).count();
            items.truncate(fitting);
        }
        Slice { items, count }
    }
}

/// The clients that have items in a [`Part`].
#[derive(Debug, Default)]
pub(super) struct Selected {
    /// Number of items in the whole list.
    pub count: usize,
    pub ids: Arc<[Arc<str>]>,
    /// Number of the first client's items that are before the part.
    pub skip: usize,
}

/// Client ids, with the number of items that each has in the list.
type Index = Vec<(Arc<str>, usize)>;

/// The clients of a list.
pub(super) enum Chosen {
    All,
    ClientId(String),
    Matching(ClientCondition),
}

/// The items of a list.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Items {
    Clients,
    Subscriptions,
}

impl Items {
    /// Returns the number of items of a client with so many subscriptions.
    fn of(self, subscriptions: usize) -> usize {
        if self == Items::Clients { 1 } else { subscriptions }
    }
}

impl Operator {
    /// Collects a page of the lists of several nodes.
    pub(super) async fn page<T: for<'de> Deserialize<'de>, Q: Question>(
        &self,
        scope: Scope,
        page: Page,
        question: impl Fn(Part) -> Q,
    ) -> Result<Listing<T>> {
        let is_cluster = scope == Scope::Cluster;
        let mut listing = Listing { items: Vec::new(), count: 0, silent: Vec::new() };
        for node in self.nodes_in(scope).await {
            let bytes = if node == self.name { usize::MAX } else { ANSWER_BYTES_MAX };
            let before = listing.items.len();
            loop {
                let skip = (page.skip() + listing.items.len()).saturating_sub(listing.count);
                let part = Part { skip, limit: page.limit - listing.items.len(), bytes };
                let answer = match self.ask_nodes(Scope::Node(node.clone()), question(part)).await {
                    Err(_) if is_cluster => {
                        listing.items.truncate(before);
                        listing.silent.push(node.clone());
                        break;
                    }
                    answer => answer?.pop(),
                };
                let Some((_, Slice::<T> { items, count })) = answer else { break };
                let is_complete =
                    items.is_empty() || skip + items.len() >= count || items.len() == part.limit;
                listing.items.extend(items);
                if is_complete {
                    listing.count += count;
                    break;
                }
            }
        }
        Ok(listing)
    }

    /// Selects the clients of this node that have items in a part.
    pub(super) async fn select_clients(&self, chosen: Chosen, items: Items, part: Part) -> Selected {
        if let Chosen::All = chosen {
            let count = self.count(items).await;
            if part.limit == 0 || part.skip >= count {
                return Selected { count, ..Selected::default() };
            }
        }
        let index = self.index(chosen).await;
        let selected = tokio::task::spawn_blocking(move || {
            let mut index: Index =
                index.into_iter().map(|(id, subscriptions)| (id, items.of(subscriptions))).collect();
            if items == Items::Clients {
                sort_part(&mut index, part.skip, part.limit);
            } else {
                index.sort_unstable();
            }
            select(&index, part.skip, part.limit)
        });
        // The task only fails if the node is stopping.
        selected.await.unwrap_or_default()
    }

    /// Returns the number of items of all clients.
    async fn count(&self, items: Items) -> usize {
        let gauges = self.ask_all(ShardCommand::Gauges).await;
        let count = |gauges: &Gauges| match items {
            Items::Clients => gauges.sessions,
            Items::Subscriptions => gauges.subscriptions,
        };
        gauges.iter().map(count).sum::<u64>() as usize
    }

    /// Returns client ids with the number of their subscriptions. The shards do other work between two parts.
    async fn index(&self, chosen: Chosen) -> Vec<(Arc<str>, usize)> {
        let matches: ClientCondition = match chosen {
            Chosen::All => Arc::new(|_| true),
            Chosen::Matching(matches) => matches,
            Chosen::ClientId(id) => {
                let entries =
                    self.ask_all(|reply| ShardCommand::IndexEntry { client: id.clone(), reply }).await;
                return entries.into_iter().flatten().take(1).collect();
            }
        };
        let mut all = Vec::new();
        let mut next: Vec<Option<u32>> = vec![Some(0); self.shards.len()];
        while next.iter().any(Option::is_some) {
            let ask = |(shard, next): (&ShardHandle, &Option<u32>)| {
                let (from, matches) = ((*next)?, matches.clone());
                Some(shard.ask(|reply| ShardCommand::Index { from, matches, reply }))
            };
            let asked: Vec<_> = self.shards.iter().zip(&next).map(ask).collect();
            for (next, answer) in next.iter_mut().zip(asked) {
                // A shard that is stopping has no answer.
                let Some(Ok((part, further))) = (match answer {
                    Some(answer) => Some(answer.await),
                    None => None,
                }) else {
                    *next = None;
                    continue;
                };
                all.extend(part);
                *next = further;
            }
        }
        all
    }
}

/// Sorts an index as far as it is needed for the entries from `skip` on: these are in their places, and in order.
fn sort_part(index: &mut Index, skip: usize, limit: usize) {
    if skip >= index.len() {
        return;
    }
    index.select_nth_unstable(skip);
    let rest = &mut index[skip..];
    if limit < rest.len() {
        rest.select_nth_unstable(limit);
    }
    let end = limit.min(rest.len());
    rest[..end].sort_unstable();
}

fn select(index: &[(Arc<str>, usize)], mut skip: usize, mut limit: usize) -> Selected {
    let count = index.iter().map(|(_, items)| items).sum();
    let (mut ids, mut skip_in_first) = (Vec::new(), 0);
    for (id, items) in index {
        if limit == 0 {
            break;
        }
        if skip >= *items {
            skip -= items;
            continue;
        }
        if ids.is_empty() {
            skip_in_first = skip;
        }
        limit = limit.saturating_sub(items - skip);
        skip = 0;
        ids.push(id.clone());
    }
    Selected { count, ids: ids.into(), skip: skip_in_first }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_may_begin_and_end_within_the_items_of_a_client() {
        let index: Index =
            [("a", 2), ("b", 0), ("c", 3), ("d", 1)].map(|(id, items)| (id.into(), items)).into();
        for (skip, limit, ids, skip_in_first) in [
            (0, 0, "", 0),
            (0, 1, "a", 0),
            (1, 2, "ac", 1),
            (2, 3, "c", 0),
            (4, 9, "cd", 2),
            (5, 1, "d", 0),
            (6, 5, "", 0),
        ] {
            let selected = select(&index, skip, limit);
            assert_eq!(
                (selected.ids.concat(), selected.skip),
                (ids.to_owned(), skip_in_first),
                "{skip} {limit}"
            );
            assert_eq!(selected.count, 6);
        }
    }

    #[test]
    fn only_the_requested_part_is_sorted() {
        let sorted: Index = (0..500).map(|number| (format!("{number:03}").into(), 1)).collect();
        for (skip, limit) in [(0, 10), (100, 1), (490, 100), (499, 1), (500, 5), (0, usize::MAX)] {
            let mut index: Index = (0..500).map(|number| sorted[number * 7 % 500].clone()).collect();
            sort_part(&mut index, skip, limit);
            let end = skip.saturating_add(limit).min(500);
            assert_eq!(index.get(skip..end), sorted.get(skip..end), "{skip} {limit}");
        }
    }

    #[test]
    fn a_slice_ends_at_the_limit_of_bytes_but_has_at_least_one_item() {
        let items = || ["aaaa", "bbbb", "cccc"].map(str::to_owned).to_vec();
        for (bytes, expected) in [(1, 1), (6, 1), (7, 2), (usize::MAX, 3)] {
            let slice = Slice::new(items(), 9, Part { skip: 0, limit: 9, bytes });
            assert_eq!((slice.items.len(), slice.count), (expected, 9), "{bytes}");
        }
    }
}
