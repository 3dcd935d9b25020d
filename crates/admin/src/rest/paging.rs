//! Pages of a list that consists of the lists of several nodes, one node after the other.

use management::query::{Query, REPLY_BYTES_MAX};
use management::refusal::{Code, Refusal, Result};
use management::{Admin, Scope, query, silent};
use serde::{Deserialize, Serialize};

use crate::rest::page::{Listing, Page};

/// The range of a node's list that a query requests.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct ListRange {
    /// Number of items before the range.
    pub skip: usize,
    pub limit: usize,
    /// Maximum JSON size of the items, in bytes. A single item may be longer.
    pub bytes: usize,
}

/// A node's reply to the query for a [`ListRange`].
#[derive(Debug, Serialize, Deserialize)]
pub struct ListSlice<T> {
    items: Vec<T>,
    /// Number of items in the whole list.
    count: usize,
    /// The reason why the node could not read its list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

impl<T: Serialize> ListSlice<T> {
    /// Creates a reply, and drops the items beyond the byte limit of the range.
    pub fn new(mut items: Vec<T>, count: usize, part: ListRange) -> ListSlice<T> {
        let mut bytes = 0;
        let fits = |item: &T| {
            let is_below_limit = bytes < part.bytes;
            bytes += serde_json::to_string(item).map_or(0, |text| text.len());
            is_below_limit
        };
        if part.bytes < usize::MAX {
            let fitting = items.iter().map(fits).take_while(|fits| *fits).count();
            items.truncate(fitting);
        }
        ListSlice { items, count, error: None }
    }

    /// Cuts a range out of a whole list.
    pub fn cut(all: Vec<T>, part: ListRange) -> ListSlice<T> {
        let count = all.len();
        ListSlice::new(all.into_iter().skip(part.skip).take(part.limit).collect(), count, part)
    }

    pub fn failed(error: String) -> ListSlice<T> {
        ListSlice { items: Vec::new(), count: 0, error: Some(error) }
    }
}

/// Collects a page from the nodes. If a node's items exceed [`REPLY_BYTES_MAX`], further queries fetch the rest.
pub async fn collect_page<T, Q: Query<Reply = ListSlice<T>>>(
    admin: &Admin,
    scope: Scope,
    page: Page,
    query: impl Fn(ListRange) -> Q,
) -> Result<Listing<T>> {
    let is_cluster = scope == Scope::Cluster;
    let mut listing = Listing { items: Vec::new(), count: 0 };
    for node in query::nodes_in(&admin.node, scope).await {
        let bytes = if node == admin.node.name() { usize::MAX } else { REPLY_BYTES_MAX };
        let before = listing.items.len();
        loop {
            let skip = (page.skip() + listing.items.len()).saturating_sub(listing.count);
            let part = ListRange { skip, limit: page.limit - listing.items.len(), bytes };
            let ListSlice { items, count, error } =
                match query::ask_one(admin, Scope::Node(node.clone()), query(part)).await {
                    Err(_) if is_cluster => {
                        listing.items.truncate(before);
                        silent::record_missing_nodes([node]);
                        break;
                    }
                    reply => reply?,
                };
            if let Some(error) = error {
                return Err(Refusal::new(Code::Unknown, "read_failed", format!("{node}: {error}")));
            }
            let is_complete = items.is_empty() || skip + items.len() >= count || items.len() == part.limit;
            listing.items.extend(items);
            if is_complete {
                listing.count += count;
                break;
            }
        }
    }
    Ok(listing)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slice_ends_at_the_limit_of_bytes_but_has_at_least_one_item() {
        let items = || ["aaaa", "bbbb", "cccc"].map(str::to_owned).to_vec();
        for (bytes, expected) in [(1, 1), (6, 1), (7, 2), (usize::MAX, 3)] {
            let slice = ListSlice::new(items(), 9, ListRange { skip: 0, limit: 9, bytes });
            assert_eq!((slice.items.len(), slice.count), (expected, 9), "{bytes}");
        }
    }
}
