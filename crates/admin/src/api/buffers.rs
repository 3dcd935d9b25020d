//! The buffers of actions, the web hook, bridges and hook servers. A buffer has the same name as in alarms and metrics.

use integration::delivery::{QueueMetrics, RelayAnswer, RelayPart};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{bridges, web_hook};
use crate::rest::paging::{self, ListRange, ListSlice};
use crate::rest::{Answer, Endpoint, Listing, Refusal, Request, Result, Scope, endpoint_table, query, query_table};
use crate::state::Admin;

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/buffers" list, "Lists the buffers of each running node, with backlog, delay and last error." -> Listing<NodeBuffer>;
    GET "/api/v4/buffers/{name}" show, "Returns a buffer on each running node that has it." -> Vec<NodeBuffer>;
    DELETE "/api/v4/buffers/{name}" delete, "Deletes the replicated buffer of a removed bridge or web hook, with its dead letters." -> DeletedRecords;
};

query_table! {
    "Buffers" List(part: ListRange) -> ListSlice<NodeBuffer> = |admin| local_buffers_slice(admin, part);
    "Buffer" Find(name: String) -> Option<NodeBuffer> = |admin| local_buffers(admin).find(|it| it.name == name);
    /// A node that drains or leaves sends this query.
    "TakeRecords1" TakeRecords(part: RelayPart) -> RelayAnswer = |admin| admin.integration.delivery.take_over(part).await;
}

/// A buffer on one node.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct NodeBuffer {
    pub node: String,
    /// `RULE/ACTION`, `sql:RULE`, `web_hook`, `bridge:NAME` or `exhook:NAME`.
    pub name: String,
    /// Of a rule's buffer: its action and its rule, as their author has named them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    #[serde(flatten)]
    pub metrics: QueueMetrics,
}

#[derive(Serialize, JsonSchema)]
struct DeletedRecords {
    /// Waiting records and dead letters.
    count: usize,
}

async fn list(admin: &Admin, request: Request) -> Result<Answer> {
    let page = request.page()?;
    Answer::list(&paging::collect_page(admin, Scope::Cluster, page, List).await?, page)
}

async fn show(admin: &Admin, request: Request) -> Result<Answer> {
    Answer::data(&find_buffer(admin, &request.path_part("name")).await?)
}

async fn delete(admin: &Admin, request: Request) -> Result<Answer> {
    let name = request.path_part("name");
    if let Some(node) = find_user(admin, &name).await? {
        let why = format!("{node} still uses the buffer {name}: remove its settings or unload its plugin first");
        return Err(Refusal::bad_parameter(why));
    }
    let wanted = name.clone();
    let deleted = admin.integration.delivery.delete_replicated(move |other| other == wanted).await;
    let count = deleted.map_err(Refusal::no_quorum)?;
    if count > 0 {
        tracing::warn!(buffer = name, records = count, "A buffer is deleted with its records");
    }
    Answer::data(&DeletedRecords { count })
}

/// Returns a running node that has the bridge or the web hook of a buffer. Fails if one of them does not answer.
async fn find_user(admin: &Admin, name: &str) -> Result<Option<String>> {
    let bridge = name.strip_prefix("bridge:").filter(|bridge| !bridge.contains('/'));
    if bridge.is_none() && name != "web_hook" {
        return Err(Refusal::bad_parameter(
            "the name must be bridge:NAME or web_hook. The buffers of a rule go with that rule",
        ));
    }
    for node in query::nodes_in(&admin.node, Scope::Cluster).await {
        let scope = Scope::Node(node.clone());
        let is_user = match bridge {
            Some(bridge) => {
                query::ask_one(admin, scope, bridges::ListBridges).await?.iter().any(|it| it.name == bridge)
            }
            None => {
                let status = query::ask_one(admin, scope, web_hook::ReadStatus).await?;
                status.active || status.error.is_some()
            }
        };
        if is_user {
            return Ok(Some(node));
        }
    }
    Ok(None)
}

/// Returns the named buffer of each running node that has it. Fails if no running node has it.
pub(crate) async fn find_buffer(admin: &Admin, name: &str) -> Result<Vec<NodeBuffer>> {
    let found: Vec<_> = query::ask_cluster(admin, Find(name.to_owned())).await?.into_iter().flatten().collect();
    if found.is_empty() { Err(Refusal::not_found(format!("there is no buffer {name}"))) } else { Ok(found) }
}

fn local_buffers(admin: &Admin) -> impl Iterator<Item = NodeBuffer> {
    let (queues, mut titles) = (admin.integration.delivery.queues(), admin.integration.delivery.titles());
    queues.into_iter().map(move |(name, metrics)| NodeBuffer {
        node: admin.node.name().to_owned(),
        title: titles.remove(&name),
        name,
        metrics,
    })
}

fn local_buffers_slice(admin: &Admin, part: ListRange) -> ListSlice<NodeBuffer> {
    let mut all: Vec<_> = local_buffers(admin).collect();
    all.sort_by(|a, b| a.name.cmp(&b.name));
    let count = all.len();
    ListSlice::new(all.into_iter().skip(part.skip).take(part.limit).collect(), count, part)
}
