//! Selects the clients of this node that a page of clients or subscriptions needs, sorted by client id.
//!
//! A node may have a million clients. So the shards first return only client ids, some at a time, and only where the page begins or
//! ends. The complete entries are made and sent for the requested page only. The control thread, which also serves the links to
//! peers, does not sort.

use std::sync::Arc;

use broker::stats::Gauges;
use futures_util::future::join_all;
use node::Node;

use super::paging::ListRange;

/// A condition on a client. It must be quick, as it is checked for all clients.
pub type ClientCondition = Arc<dyn Fn(&broker::ClientListFields<'_>) -> bool + Send + Sync>;

/// Number of clients in one query to the shards, when all clients are examined.
pub const STEP: usize = 256;

/// The clients whose items are in the requested [`ListRange`] of a list.
#[derive(Debug, Default)]
pub struct SelectedClients {
    /// Number of items in the whole list.
    pub count: usize,
    pub ids: Arc<[Arc<str>]>,
    /// Number of the first client's items that are before the requested range.
    pub skip: usize,
}

/// Client ids, with the number of items that each has in the list.
type Index = Vec<(Arc<str>, usize)>;

/// Selects the clients that a list includes.
pub enum ClientSelector {
    All,
    ClientId(String),
    Matching(ClientCondition),
}

/// The kind of item that a list contains: clients or subscriptions.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ListItemKind {
    Clients,
    Subscriptions,
}

/// Selects the clients of this node that have items in the requested range of a list.
pub async fn select_clients(
    node: &Node,
    chosen: ClientSelector,
    items: ListItemKind,
    part: ListRange,
) -> SelectedClients {
    if let ClientSelector::All = chosen {
        let count = count_all_items(node, items).await;
        if part.limit == 0 || part.skip >= count {
            return SelectedClients { count, ..SelectedClients::default() };
        }
    }
    let mut index = build_client_index(node, chosen).await;
    let selected = platform::task::spawn_blocking(move || {
        if items == ListItemKind::Clients {
            index.iter_mut().for_each(|(_, count)| *count = 1);
            sort_range(&mut index, part.skip, part.limit);
        } else {
            index.sort_unstable();
        }
        select_range(&index, part.skip, part.limit)
    });
    // The task only fails if the node is stopping.
    selected.await.unwrap_or_default()
}

/// True if this node lists the client. That includes an offline client with a replicated session, which no shard has.
pub async fn is_client_listed(node: &Node, id: &str) -> bool {
    !build_client_index(node, ClientSelector::ClientId(id.to_owned())).await.is_empty()
}

/// Returns the number of items of all clients.
async fn count_all_items(node: &Node, items: ListItemKind) -> usize {
    let gauges = node.query_all_shards(|view| view.gauges()).await;
    let count = |gauges: &Gauges| match items {
        ListItemKind::Clients => gauges.sessions,
        ListItemKind::Subscriptions => gauges.subscriptions,
    };
    gauges.iter().map(count).sum::<u64>() as usize
}

/// Returns client ids with their numbers of subscriptions. The shards scan in batches, and do other work in between.
async fn build_client_index(node: &Node, chosen: ClientSelector) -> Vec<(Arc<str>, usize)> {
    let matches: ClientCondition = match chosen {
        ClientSelector::All => Arc::new(|_| true),
        ClientSelector::Matching(matches) => matches,
        ClientSelector::ClientId(id) => {
            let entries = node.query_all_shards(move |view| view.index_entry(&id)).await;
            return entries.into_iter().flatten().take(1).collect();
        }
    };
    let matches = &matches;
    let of_shard = |shard| async move {
        let (mut all, mut next) = (Vec::new(), Some(0));
        while let Some(from) = next {
            let matches = matches.clone();
            // A shard that is stopping has no answer.
            let (part, further) =
                node.query_shard(shard, move |view| view.scan_clients(from, &*matches)).await.unwrap_or_default();
            all.extend(part);
            next = further;
        }
        all
    };
    join_all((0..node.shard_count()).map(of_shard)).await.into_iter().flatten().collect()
}

/// Partially sorts an index: only the `limit` entries from `skip` on are sorted and at their final positions.
fn sort_range(index: &mut Index, skip: usize, limit: usize) {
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

fn select_range(index: &[(Arc<str>, usize)], mut skip: usize, mut limit: usize) -> SelectedClients {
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
            let selected = select_range(&index, skip, limit);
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
