//! Pages of a list that consists of the lists of several nodes, one node after the other.

use serde::{Deserialize, Serialize};

use super::page::{Listing, Page};
use super::query::{self, Query, REPLY_BYTES_MAX};
use super::refusal::Result;
use super::request::Scope;
use super::silent;
use crate::state::Admin;

/// The requested part of a node's list.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Part {
    /// Number of items before the part.
    pub skip: usize,
    pub limit: usize,
    /// Limit for the JSON of the items. A single item may be longer.
    pub bytes: usize,
}

/// A node's answer to the request for a [`Part`].
#[derive(Debug, Serialize, Deserialize)]
pub struct Slice<T> {
    items: Vec<T>,
    /// Number of items in the whole list.
    count: usize,
}

impl<T: Serialize> Slice<T> {
    /// Cuts the items off at the part's limit of bytes.
    pub fn new(mut items: Vec<T>, count: usize, part: Part) -> Slice<T> {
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
        Slice { items, count }
    }
}

/// Collects a page. If the part of a node exceeds [`REPLY_BYTES_MAX`], further queries fetch the rest.
pub async fn collect<T, Q: Query<Reply = Slice<T>>>(
    admin: &Admin,
    scope: Scope,
    page: Page,
    query: impl Fn(Part) -> Q,
) -> Result<Listing<T>> {
    let is_cluster = scope == Scope::Cluster;
    let mut listing = Listing { items: Vec::new(), count: 0 };
    for node in query::nodes_in(&admin.node, scope).await {
        let bytes = if node == admin.node.name { usize::MAX } else { REPLY_BYTES_MAX };
        let before = listing.items.len();
        loop {
            let skip = (page.skip() + listing.items.len()).saturating_sub(listing.count);
            let part = Part { skip, limit: page.limit - listing.items.len(), bytes };
            let Slice { items, count } = match query::one(admin, Scope::Node(node.clone()), query(part)).await
            {
                Err(_) if is_cluster => {
                    listing.items.truncate(before);
                    silent::note([node]);
                    break;
                }
                reply => reply?,
            };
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
            let slice = Slice::new(items(), 9, Part { skip: 0, limit: 9, bytes });
            assert_eq!((slice.items.len(), slice.count), (expected, 9), "{bytes}");
        }
    }
}
