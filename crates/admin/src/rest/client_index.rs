//! Selects the clients of this node that a page of clients or subscriptions needs, sorted by client id.
//!
//! A node may have a million clients. So the shards first return only client ids, some at a time, and only where the page begins or
//! ends. The complete entries are made and sent for the requested page only. The control thread, which also serves the links to
//! peers, does not sort.

use std::sync::Arc;

use broker::stats::Gauges;
use node::Node;
use node::shard::message::ShardHandle;

use super::paging::Part;

/// A condition on a client. It must be quick, as it is checked for all clients.
pub type ClientCondition = Arc<dyn Fn(&broker::ClientFacts<'_>) -> bool + Send + Sync>;

/// Clients that the shards are asked for at a time when all are examined.
pub const STEP: usize = 256;

/// The clients that have items in a [`Part`].
#[derive(Debug, Default)]
pub struct Selected {
    /// Number of items in the whole list.
    pub count: usize,
    pub ids: Arc<[Arc<str>]>,
    /// Number of the first client's items that are before the part.
    pub skip: usize,
}

/// Client ids, with the number of items that each has in the list.
type Index = Vec<(Arc<str>, usize)>;

/// The clients of a list.
pub enum Chosen {
    All,
    ClientId(String),
    Matching(ClientCondition),
}

/// The items of a list.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Items {
    Clients,
    Subscriptions,
}

impl Items {
    /// Returns the number of items of a client with so many subscriptions.
    fn of(self, subscriptions: usize) -> usize {
        if self == Items::Clients { 1 } else { subscriptions }
    }
}

/// Selects the clients of this node that have items in a part.
pub async fn select_clients(node: &Node, chosen: Chosen, items: Items, part: Part) -> Selected {
    if let Chosen::All = chosen {
        let count = count(node, items).await;
        if part.limit == 0 || part.skip >= count {
            return Selected { count, ..Selected::default() };
        }
    }
    let index = index(node, chosen).await;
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
async fn count(node: &Node, items: Items) -> usize {
    let gauges = node.query(|view| view.gauges()).await;
    let count = |gauges: &Gauges| match items {
        Items::Clients => gauges.sessions,
        Items::Subscriptions => gauges.subscriptions,
    };
    gauges.iter().map(count).sum::<u64>() as usize
}

/// Returns client ids with the number of their subscriptions. The shards do other work between two parts.
async fn index(node: &Node, chosen: Chosen) -> Vec<(Arc<str>, usize)> {
    let matches: ClientCondition = match chosen {
        Chosen::All => Arc::new(|_| true),
        Chosen::Matching(matches) => matches,
        Chosen::ClientId(id) => {
            let entries = node.query(move |view| view.index_entry(&id)).await;
            return entries.into_iter().flatten().take(1).collect();
        }
    };
    let mut all = Vec::new();
    let mut next: Vec<Option<u32>> = vec![Some(0); node.shards.len()];
    while next.iter().any(Option::is_some) {
        let ask = |(shard, next): (&ShardHandle, &Option<u32>)| {
            let (from, matches) = ((*next)?, matches.clone());
            Some(shard.query(move |view| view.index(from, &*matches)))
        };
        let asked: Vec<_> = node.shards.iter().zip(&next).map(ask).collect();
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

/// Sorts an index as far as it is needed for the entries from `skip` on: these are at their final positions, and in order.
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
}
