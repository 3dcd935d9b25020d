//! Sorting of the list of clients: the sort order, and the selection of this node's first clients in that order.
//!
//! A node may have a million clients. It examines each once, and keeps only the first ones, up to the requested page.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use broker::{ClientListFields, ProtocolVersion};
use node::Node;
use serde::{Deserialize, Serialize};

use super::filter::ClientFilter;
use crate::rest::paging::{ListRange, ListSlice};
use crate::rest::{Refusal, Request, Result};

/// Maximum number of clients that all pages of a sorted list cover together.
pub(super) const DEPTH_MAX: usize = 10_000;

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum SortField {
    Clientid,
    Username,
    IpAddress,
    Node,
    Zone,
    ProtoVer,
    Connected,
    CreatedAt,
    ConnectedAt,
    DisconnectedAt,
    SubscriptionsCnt,
    MqueueLen,
    MqueueBytes,
    MqueueDropped,
}

/// `_sort` and `_order` of a request.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct SortOrder {
    field: SortField,
    pub is_descending: bool,
}

/// The sort key of a client. The sorted field is in `number` or in `text`, and the client id breaks ties.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SortKey {
    number: u128,
    text: String,
    pub id: String,
}

impl SortKey {
    fn key(&self) -> (u128, &str, &str) {
        (self.number, &self.text, &self.id)
    }
}

impl SortOrder {
    /// Reads the sort order of a request; `None` if it has none.
    pub(super) fn from_request(request: &Request) -> Result<Option<SortOrder>> {
        let given = |name| request.filled_query(name).map(str::to_ascii_lowercase);
        let (name, is_descending) = match (given("_sort"), given("_order").as_deref()) {
            (None, None) => return Ok(None),
            (None, Some(_)) => return Err(Refusal::bad_parameter("_order needs _sort")),
            (Some(name), None | Some("asc")) => (name, false),
            (Some(name), Some("desc")) => (name, true),
            (_, Some(other)) => {
                return Err(Refusal::bad_parameter(format!("_order must be asc or desc, not {other}")));
            }
        };
        let field =
            serde_json::from_value(name.into()).map_err(|error| Refusal::bad_parameter(format!("_sort: {error}")))?;
        Ok(Some(SortOrder { field, is_descending }))
    }

    fn sort_value<'a>(self, node: &'a str, client: &ClientListFields<'a>) -> (u128, &'a str) {
        match self.field {
            SortField::Clientid => (0, ""),
            SortField::Username => (0, client.identity.username.unwrap_or_default()),
            SortField::IpAddress => match client.identity.peer.ip() {
                IpAddr::V4(address) => (address.to_ipv6_mapped().into(), ""),
                IpAddr::V6(address) => (address.into(), ""),
            },
            SortField::Node => (0, node),
            SortField::Zone => (0, client.zone),
            SortField::ProtoVer => match (client.protocol.gateway, client.protocol.version) {
                (None, ProtocolVersion::Number(level)) => (level.into(), ""),
                _ => (0, client.protocol.name()),
            },
            SortField::Connected => (client.connected.into(), ""),
            SortField::CreatedAt => (client.created_at.into(), ""),
            SortField::ConnectedAt => (client.connected_at.into(), ""),
            SortField::DisconnectedAt => (client.disconnected_at.unwrap_or(u64::MAX).into(), ""),
            SortField::MqueueBytes => (client.mqueue_bytes.into(), ""),
            SortField::SubscriptionsCnt => (client.subscriptions as u128, ""),
            SortField::MqueueLen => (client.mqueue_len as u128, ""),
            SortField::MqueueDropped => (client.mqueue_dropped.into(), ""),
        }
    }
}

/// Keeps the first `depth` clients in sort order (top-k selection), among all clients that were added so far.
struct TopClients {
    node: String,
    order: SortOrder,
    depth: usize,
    ranks: BTreeSet<SortKey>,
    offered: usize,
}

impl TopClients {
    fn add_candidate(&mut self, client: &ClientListFields<'_>) {
        self.offered += 1;
        let ((number, text), id) = (self.order.sort_value(&self.node, client), client.identity.client_id);
        if self.ranks.len() >= self.depth {
            let key = (number, text, id);
            match (self.order.is_descending, self.ranks.first(), self.ranks.last()) {
                (true, Some(least), _) if key > least.key() => self.ranks.pop_first(),
                (false, _, Some(greatest)) if key < greatest.key() => self.ranks.pop_last(),
                _ => return,
            };
        }
        self.ranks.insert(SortKey { number, text: text.to_owned(), id: id.to_owned() });
    }
}

/// Returns the sort keys for a part of this node's clients. The shards scan in batches, and do other work in between.
pub(super) async fn local_sort_keys(
    node: &Node,
    filter: ClientFilter,
    order: SortOrder,
    part: ListRange,
) -> ListSlice<SortKey> {
    let depth = part.skip.saturating_add(part.limit).min(DEPTH_MAX);
    let mut ranking = TopClients { node: node.name().to_owned(), order, depth, ranks: BTreeSet::new(), offered: 0 };
    let filter = Arc::new(filter);
    for shard in 0..node.shard_count() {
        let mut next = Some(0);
        while let Some(from) = next {
            let filter = filter.clone();
            let step = node.query_shard(shard, move |view| {
                let next = view.visit_clients(from, |client| {
                    if filter.matches(client) {
                        ranking.add_candidate(client);
                    }
                });
                (ranking, next)
            });
            // A shard that is stopping has no answer.
            let Ok(done) = step.await else { return ListSlice::new(Vec::new(), 0, part) };
            (ranking, next) = done;
        }
    }
    let mut ranks = Vec::from_iter(ranking.ranks);
    if order.is_descending {
        ranks.reverse();
    }
    ListSlice::new(ranks.into_iter().skip(part.skip).collect(), ranking.offered, part)
}
