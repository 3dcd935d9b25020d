//! The routes and shared groups of replicated sessions. In a divided cluster no node has all of them, so they are collected.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker::routing::routes::split_shared_filter;
use management::Admin;
use node::Node;
use serde::{Deserialize, Serialize};

use crate::rest::{Refusal, Result, Scope, query, query_table};

/// A topic filter, and the name of a node.
type Route = (Arc<str>, Arc<str>);

query_table! {
    /// The next routes of the sessions that a node lists, in order.
    "ReplicatedRoutes" ListRoutes(selection: RouteSelection, after: Option<(String, String)>) -> RoutePage = |admin| local_page(&admin.node, selection, after).await;
}

/// Selects routes. It may select more than the caller shows.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct RouteSelection {
    /// The filter, with or without the name of a shared group.
    pub topic: Option<String>,
    pub only_shared: bool,
}

#[derive(Default, Serialize, Deserialize)]
pub struct RoutePage {
    routes: Vec<(String, String)>,
    has_more: bool,
}

impl RouteSelection {
    fn includes(&self, filter: &str) -> bool {
        let plain = split_shared_filter(filter).map(|(_, plain)| plain);
        (plain.is_some() || !self.only_shared)
            && self.topic.as_deref().is_none_or(|topic| topic == filter || Some(topic) == plain)
    }
}

/// Returns the routes that only replicated sessions have. They may repeat. The iterator may take long, and belongs on another thread.
pub(super) async fn replicated_routes(
    admin: &Admin,
    selection: RouteSelection,
) -> Result<Box<dyn Iterator<Item = Route> + Send>> {
    if !admin.node.is_divided() {
        let all = admin.node.replicated_routes(Arc::new(move |filter| selection.includes(filter))).await;
        return Ok(Box::new(all.into_iter().flatten()));
    }
    let mut pages = Vec::new();
    for (node, mut page) in query::ask_scope(admin, Scope::Cluster, ListRoutes(selection.clone(), None)).await? {
        while page.has_more {
            let next = ListRoutes(selection.clone(), page.routes.last().cloned());
            let next = query::ask_one(admin, Scope::Node(node.clone()), next).await?;
            if next.has_more && next.routes.last() <= page.routes.last() {
                return Err(Refusal::node_down(&node));
            }
            pages.push(std::mem::replace(&mut page, next).routes);
        }
        pages.push(page.routes);
    }
    Ok(Box::new(pages.into_iter().flatten().map(|(filter, node)| (filter.into(), node.into()))))
}

async fn local_page(node: &Node, selection: RouteSelection, after: Option<(String, String)>) -> RoutePage {
    let routes = node.replicated_routes(Arc::new(move |filter| selection.includes(filter))).await.into_iter().flatten();
    let select = move || select_page(routes, after, query::REPLY_BYTES_MAX - 64);
    // The task only fails if the node is stopping.
    platform::task::spawn_blocking(select).await.unwrap_or_default()
}

fn select_page(routes: impl Iterator<Item = Route>, after: Option<(String, String)>, bytes_max: usize) -> RoutePage {
    let after = after.map(|(filter, node)| (Arc::from(filter), Arc::from(node)));
    let all: BTreeSet<Route> = routes.filter(|route| Some(route) > after.as_ref()).collect();
    let routes = all.iter().map(|(filter, node)| (filter.to_string(), node.to_string()));
    let routes =
        Vec::from_iter(query::fitting(routes, bytes_max, |route| serde_json::json!(route).to_string().len() + 1));
    RoutePage { has_more: routes.len() < all.len(), routes }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_have_each_selected_route_once() {
        let routes = || ["c", "$share/g/a", "a", "b", "a"].into_iter().map(|filter| (filter.into(), "n".into()));
        for (topic, only_shared, expected) in
            [(None, false, "$share/g/a a b c"), (Some("a"), false, "$share/g/a a"), (None, true, "$share/g/a")]
        {
            let selection = RouteSelection { topic: topic.map(str::to_owned), only_shared };
            let (mut all, mut has_more) = (Vec::new(), true);
            while has_more {
                let page =
                    select_page(routes().filter(|(it, _): &Route| selection.includes(it)), all.last().cloned(), 25);
                all.extend(page.routes);
                has_more = page.has_more;
            }
            assert_eq!(all.into_iter().map(|(filter, _)| filter).collect::<Vec<_>>().join(" "), expected);
        }
    }
}
