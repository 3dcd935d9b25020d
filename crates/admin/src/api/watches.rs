//! Watches: samples of the live traffic below a topic filter, from all nodes (decisions/management.md#the-topic-tree).

use std::time::Duration;

use management::Admin;
use management::query::{self, Query};
use management::watches::Watch;
use management::watches::traffic::Traffic;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rest::{Answer, Code, Done, Endpoint, Refusal, Request, Result, Scope, endpoint_table, query_table, silent};

/// Time limit for the reply of a node. It is far below the lease, so that a frozen node does not end a watch.
const TIMEOUT: Duration = Duration::from_secs(2);

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/messages/watches" [Tenants] list, "Lists the topic filters whose live traffic is watched." -> Vec<WatchedFilter>;
    POST "/api/v4/messages/watches" [Tenants] start, "Starts to watch live traffic. The watch ends 10 seconds after its last read. Field: topic (a filter)." (WatchedFilter) -> StartedWatch;
    GET "/api/v4/messages/watches/{id}" [Tenants] read, "Returns the rates and the latest messages since the last read. `focus` names a topic to keep in more detail." -> Traffic where ["focus"];
    DELETE "/api/v4/messages/watches/{id}" [Tenants] end, "Ends a watch." -> Done;
};

query_table! {
    /// It starts the watch on a node that lacks it.
    "ReadWatch1" ReadWatch(watch: Watch, focus: Option<String>) -> Option<Traffic> = |admin| admin.watches.read(&admin.node, &admin.integration.schemas, &watch, focus).await;
    "EndWatch1" EndWatch(id: String) -> () = |admin| admin.watches.end(&id);
}

/// The subject of a watch.
#[derive(Serialize, Deserialize, JsonSchema)]
struct WatchedFilter {
    /// A topic filter.
    topic: String,
}

/// `POST /messages/watches`.
#[derive(Serialize, JsonSchema)]
struct StartedWatch {
    id: String,
}

async fn list(admin: &Admin, request: Request) -> Result<Answer> {
    let own = admin.watches.list().into_iter().filter(|watch| request.namespace.includes(watch.namespace.tenant()));
    let shown = |watch: Watch| WatchedFilter { topic: request.namespace.show(&watch.namespace.qualify(&watch.filter)) };
    Answer::data(&Vec::from_iter(own.map(shown)))
}

async fn start(admin: &Admin, request: Request) -> Result<Answer> {
    let WatchedFilter { topic } = request.body()?;
    if !mqtt::topic::valid_filter(&topic, None) || broker::routing::routes::split_shared_filter(&topic).is_some() {
        return Err(Refusal::bad_topic("that is not a plain topic filter"));
    }
    let id = format!("{:032x}", u128::from_be_bytes(platform::random::bytes()));
    let watch = Watch { id: id.clone(), namespace: request.namespace, filter: topic };
    if !admin.watches.start(&admin.node, &watch) {
        return Err(Refusal::new(Code::Unknown, "too_many_watches", "the limit of watches is reached"));
    }
    ask_members(admin, ReadWatch(watch, None)).await;
    Answer::data(&StartedWatch { id })
}

async fn read(admin: &Admin, request: Request) -> Result<Answer> {
    let watch = find(admin, &request)?;
    // A focus outside the filter would show messages that the audit log does not name.
    let is_inside = |topic: &String| !topic.contains(['+', '#']) && mqtt::topic::matches(&watch.stored_filter(), topic);
    let focus = request.filled_query("focus");
    let focus = focus.map(|topic| request.namespace.qualify(topic)).filter(is_inside);
    let mut all = Traffic::default();
    for (node, reply) in ask_members(admin, ReadWatch(watch, focus)).await {
        match reply {
            Some(traffic) => all.merge(traffic),
            None => silent::record_missing_nodes([node]),
        }
    }
    Answer::data(&all)
}

async fn end(admin: &Admin, request: Request) -> Result<Answer> {
    ask_members(admin, EndWatch(find(admin, &request)?.id)).await;
    Answer::ok()
}

fn find(admin: &Admin, request: &Request) -> Result<Watch> {
    let is_named = |watch: &Watch| watch.id == request.path_part("id") && watch.namespace == request.namespace;
    admin.watches.list().into_iter().find(is_named).ok_or_else(|| Refusal::not_found("there is no such watch"))
}

async fn ask_members<Q: Query>(admin: &Admin, query: Q) -> Vec<(String, Q::Reply)> {
    let mut nodes = query::nodes_in(&admin.node, Scope::Cluster).await;
    // This node reads its part at the same time as the others, not after the wait for a silent one.
    nodes.sort_by_key(|node| node != admin.node.name());
    query::ask_nodes(admin, nodes, TIMEOUT, query).await
}
