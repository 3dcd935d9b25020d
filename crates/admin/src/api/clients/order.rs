//! The order of a sorted list of clients, and the first clients of this node in it.
//!
//! A node may have a million clients. It examines each once, and keeps only those that the requested page can reach.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;

use broker::{ClientFacts, ProtocolVersion};
use node::Node;
use serde::{Deserialize, Serialize};

use super::filter::ClientFilter;
use crate::rest::paging::{Part, Slice};
use crate::rest::{Refusal, Request, Result};

/// Number of clients that the pages of a sorted list reach.
pub(super) const DEPTH_MAX: usize = 10_000;

#[derive(Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Field {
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
pub struct Order {
    field: Field,
    pub is_descending: bool,
}

/// The position of a client in ascending order. The sorted field is the number or the text.
#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Rank {
    number: u128,
    text: String,
    pub id: String,
}

impl Rank {
    fn key(&self) -> (u128, &str, &str) {
        (self.number, &self.text, &self.id)
    }
}

impl Order {
    /// Reads the order of a request; `None` if it has none.
    pub(super) fn of(request: &Request) -> Result<Option<Order>> {
        let given = |name| request.query(name).filter(|text| !text.is_empty()).map(str::to_ascii_lowercase);
        let (name, is_descending) = match (given("_sort"), given("_order").as_deref()) {
            (None, None) => return Ok(None),
            (None, Some(_)) => return Err(Refusal::bad_parameter("_order needs _sort")),
            (Some(name), None | Some("asc")) => (name, false),
            (Some(name), Some("desc")) => (name, true),
            (_, Some(other)) => {
                return Err(Refusal::bad_parameter(format!("_order must be asc or desc, not {other}")));
            }
        };
        let field = serde_json::from_value(name.into())
            .map_err(|error| Refusal::bad_parameter(format!("_sort: {error}")))?;
        Ok(Some(Order { field, is_descending }))
    }

    fn value<'a>(self, node: &'a str, client: &ClientFacts<'a>) -> (u128, &'a str) {
        match self.field {
            Field::Clientid => (0, ""),
            Field::Username => (0, client.identity.username.unwrap_or_default()),
            Field::IpAddress => match client.identity.peer.ip() {
                IpAddr::V4(address) => (address.to_ipv6_mapped().into(), ""),
                IpAddr::V6(address) => (address.into(), ""),
            },
            Field::Node => (0, node),
            Field::Zone => (0, client.zone),
            Field::ProtoVer => match (client.protocol.gateway, client.protocol.version) {
                (None, ProtocolVersion::Number(level)) => (level.into(), ""),
                _ => (0, client.protocol.name()),
            },
            Field::Connected => (client.connected.into(), ""),
            Field::CreatedAt => (client.created_at.into(), ""),
            Field::ConnectedAt => (client.connected_at.into(), ""),
            Field::DisconnectedAt => (client.disconnected_at.unwrap_or(u64::MAX).into(), ""),
            Field::MqueueBytes => (client.mqueue_bytes.into(), ""),
            Field::SubscriptionsCnt => (client.subscriptions as u128, ""),
            Field::MqueueLen => (client.mqueue_len as u128, ""),
            Field::MqueueDropped => (client.mqueue_dropped.into(), ""),
        }
    }
}

/// The first `depth` of the clients that were offered so far.
struct Ranking {
    node: String,
    order: Order,
    depth: usize,
    ranks: BTreeSet<Rank>,
    offered: usize,
}

impl Ranking {
    fn offer(&mut self, client: &ClientFacts<'_>) {
        self.offered += 1;
        let ((number, text), id) = (self.order.value(&self.node, client), client.identity.client_id);
        if self.ranks.len() >= self.depth {
            let key = (number, text, id);
            match (self.order.is_descending, self.ranks.first(), self.ranks.last()) {
                (true, Some(least), _) if key > least.key() => self.ranks.pop_first(),
                (false, _, Some(greatest)) if key < greatest.key() => self.ranks.pop_last(),
                _ => return,
            };
        }
        self.ranks.insert(Rank { number, text: text.to_owned(), id: id.to_owned() });
    }
}

/// Returns a part of this node's clients in an order. The shards do other work between two steps.
pub(super) async fn local_ranks(node: &Node, filter: ClientFilter, order: Order, part: Part) -> Slice<Rank> {
    let depth = part.skip.saturating_add(part.limit).min(DEPTH_MAX);
    let mut ranking = Ranking { node: node.name.clone(), order, depth, ranks: BTreeSet::new(), offered: 0 };
    let filter = Arc::new(filter);
    for shard in node.shards.iter() {
        let mut next = Some(0);
        while let Some(from) = next {
            let filter = filter.clone();
            let step = shard.query(move |view| {
                let next = view.visit(from, |client| {
                    if filter.matches(client) {
                        ranking.offer(client);
                    }
                });
                (ranking, next)
            });
            // A shard that is stopping has no answer.
            let Ok(done) = step.await else { return Slice::new(Vec::new(), 0, part) };
            (ranking, next) = done;
        }
    }
    let mut ranks = Vec::from_iter(ranking.ranks);
    if order.is_descending {
        ranks.reverse();
    }
    Slice::new(ranks.into_iter().skip(part.skip).collect(), ranking.offered, part)
}
