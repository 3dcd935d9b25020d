//! Selects the clients of this node that a page of clients or subscriptions needs (decisions/management.md#pages-of-long-lists).
//!
//! A node may have a million clients. So the shards first return only client ids, some at a time, and only near the page. The complete
//! entries are made and sent for the requested page only. The control thread, which also serves the links to peers, does not sort.

use std::collections::HashMap;
use std::sync::Arc;

use broker::list_index::{BucketCounts, ListItem, Sieve, bucket_of};
use futures_util::future::join_all;
use node::{Node, ShardView};

use super::paging::ListRange;

/// A condition on a client. It must be quick, as it is checked for all clients.
pub type ClientCondition = Arc<dyn Fn(&broker::ClientListFields<'_>) -> bool + Send + Sync>;

/// Number of clients in one query to the shards, when all clients are examined.
pub const STEP: usize = 256;
/// The whole list of a node with more clients is in the order of their buckets. All other lists are sorted by client id.
pub const SORTED_MAX: usize = 2_000;

/// The clients whose items are in the requested [`ListRange`] of a list.
#[derive(Debug, Default)]
pub struct SelectedClients {
    /// Number of items in the whole list.
    pub count: usize,
    pub ids: Arc<[Arc<str>]>,
    /// Number of the first client's items that are before the requested range.
    pub skip: usize,
}

/// Client ids, each with the number of its subscriptions.
type Index = Vec<(Arc<str>, usize)>;

/// Selects the clients that a list includes.
pub enum ClientSelector {
    All,
    ClientId(String),
    /// The sieve must pass all that fulfil the condition.
    Matching(Option<Sieve>, ClientCondition),
}

/// Selects the clients of this node that have items in the requested range of a list.
pub async fn select_clients(node: &Node, chosen: ClientSelector, item: ListItem, part: ListRange) -> SelectedClients {
    if let ClientSelector::All = chosen {
        let (clients, subscriptions) = count_items(node).await;
        let counts = if item == ListItem::Clients { &clients } else { &subscriptions };
        if part.limit == 0 || part.skip >= counts.total() {
            return SelectedClients { count: counts.total(), ..SelectedClients::default() };
        } else if clients.total() > SORTED_MAX {
            return select_by_bucket(node, counts, item, part).await;
        }
    }
    let mut index = build_client_index(node, chosen).await;
    let selected = platform::task::spawn_blocking(move || {
        if item == ListItem::Clients {
            sort_range(&mut index, part.skip, part.limit);
        } else {
            index.sort_unstable();
        }
        select_range(&index, item, part.skip, part.limit)
    });
    // The task only fails if the node is stopping.
    selected.await.unwrap_or_default()
}

async fn select_by_bucket(node: &Node, counts: &BucketCounts, item: ListItem, part: ListRange) -> SelectedClients {
    let (buckets, before) = counts.locate(part.skip..part.skip.saturating_add(part.limit));
    let sieve = Sieve::Buckets(buckets);
    let mut index = in_steps(node, move |view, from| view.sift_clients(from, &sieve, None)).await;
    let selected = platform::task::spawn_blocking(move || {
        index.sort_by_cached_key(|(id, _)| (bucket_of(id), id.clone()));
        select_range(&index, item, part.skip - before, part.limit)
    });
    SelectedClients { count: counts.total(), ..selected.await.unwrap_or_default() }
}

/// Brings the items that the shards have returned for some clients into the order of their ids.
pub fn sort_like<T>(ids: &[Arc<str>], items: &mut [T], id_of: impl Fn(&T) -> &str) {
    let mut rest = ids.iter().peekable();
    let follows = |item: &T| {
        while rest.next_if(|id| ***id != *id_of(item)).is_some() {}
        rest.peek().is_some()
    };
    if items.iter().all(follows) {
        return;
    }
    let positions = HashMap::<&str, usize>::from_iter(ids.iter().map(|id| &**id).zip(0..));
    items.sort_by_cached_key(|item| positions.get(id_of(item)).copied());
}

/// True if this node lists the client. That includes an offline client with a replicated session, which no shard has.
pub async fn is_client_listed(node: &Node, id: &str) -> bool {
    !build_client_index(node, ClientSelector::ClientId(id.to_owned())).await.is_empty()
}

/// Counts all clients, and their subscriptions.
async fn count_items(node: &Node) -> (BucketCounts, BucketCounts) {
    let of_shards =
        node.query_all_shards(|view| [ListItem::Clients, ListItem::Subscriptions].map(|it| view.bucket_counts(it)));
    let mut sums = (BucketCounts::default(), BucketCounts::default());
    for [clients, subscriptions] in of_shards.await {
        sums.0.add_all(&clients);
        sums.1.add_all(&subscriptions);
    }
    sums
}

/// Returns client ids with their numbers of subscriptions. The shards scan in batches, and do other work in between.
async fn build_client_index(node: &Node, chosen: ClientSelector) -> Vec<(Arc<str>, usize)> {
    let (sieve, matches): (_, ClientCondition) = match chosen {
        ClientSelector::All => (None, Arc::new(|_| true)),
        ClientSelector::Matching(sieve, matches) => (sieve, matches),
        ClientSelector::ClientId(id) => {
            let entries = node.query_all_shards(move |view| view.index_entry(&id)).await;
            return entries.into_iter().flatten().take(1).collect();
        }
    };
    match sieve {
        None => in_steps(node, move |view, from| view.scan_clients(from, &*matches)).await,
        Some(sieve) => in_steps(node, move |view, from| view.sift_clients(from, &sieve, Some(&*matches))).await,
    }
}

/// Runs a search on all shards.
async fn in_steps<Cursor: Default + Send + 'static>(
    node: &Node,
    step: impl Fn(ShardView<'_>, Cursor) -> (Index, Option<Cursor>) + Clone + Send + Sync + 'static,
) -> Index {
    let step = &step;
    let of_shard = |shard| async move {
        let (mut all, mut next) = (Vec::new(), Some(Cursor::default()));
        while let Some(from) = next {
            let step = step.clone();
            // A shard that is stopping has no answer.
            let (part, further) = node.query_shard(shard, move |view| step(view, from)).await.unwrap_or_default();
            all.extend(part);
            next = further;
        }
        all
    };
    join_all((0..node.shard_count()).map(of_shard)).await.into_iter().flatten().collect()
}

/// Partially sorts an index: only the `limit` entries from `skip` on are sorted and at their final positions.
pub fn sort_range(index: &mut [impl Ord], skip: usize, limit: usize) {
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

fn select_range(index: &[(Arc<str>, usize)], item: ListItem, mut skip: usize, mut limit: usize) -> SelectedClients {
    let index =
        index.iter().map(|(id, subscriptions)| (id, if item == ListItem::Clients { 1 } else { *subscriptions }));
    let count = index.clone().map(|(_, items)| items).sum();
    let (mut ids, mut skip_in_first) = (Vec::new(), 0);
    for (id, items) in index {
        if limit == 0 {
            break;
        }
        if skip >= items {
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
    SelectedClients { count, ids: ids.into(), skip: skip_in_first }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_may_begin_and_end_within_the_items_of_a_client() {
        let index: Index = [("a", 2), ("b", 0), ("c", 3), ("d", 1)].map(|(id, items)| (id.into(), items)).into();
        for (skip, limit, ids, skip_in_first) in [
            (0, 0, "", 0),
            (0, 1, "a", 0),
            (1, 2, "ac", 1),
            (2, 3, "c", 0),
            (4, 9, "cd", 2),
            (5, 1, "d", 0),
            (6, 5, "", 0),
        ] {
            let selected = select_range(&index, ListItem::Subscriptions, skip, limit);
            assert_eq!((selected.ids.concat(), selected.skip), (ids.to_owned(), skip_in_first), "{skip} {limit}");
            assert_eq!(selected.count, 6);
        }
    }

    #[test]
    fn only_the_requested_part_is_sorted() {
        let sorted: Index = (0..500).map(|number| (format!("{number:03}").into(), 1)).collect();
        for (skip, limit) in [(0, 10), (100, 1), (490, 100), (499, 1), (500, 5), (0, usize::MAX)] {
            let mut index: Index = (0..500).map(|number| sorted[number * 7 % 500].clone()).collect();
            sort_range(&mut index, skip, limit);
            let end = skip.saturating_add(limit).min(500);
            assert_eq!(index.get(skip..end), sorted.get(skip..end), "{skip} {limit}");
        }
    }
}
