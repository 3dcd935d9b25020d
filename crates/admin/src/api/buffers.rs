//! The buffers of actions, the web hook, bridges and hook servers. A buffer has the same name as in alarms and metrics.

use integration::delivery::{RelayAnswer, RelayPart};
use management::Admin;
use management::rule_engine::backlog::{self, Census};
use management::rule_engine::buffers::{NodeBuffer, buffers_without_rule, find_buffer, local_buffers};
use management::rule_engine::risk::{AtRisk, Threat};
use management::rule_engine::rollout::apply_on_all_nodes;
use schemars::JsonSchema;
use serde::Serialize;

use super::{bridges, web_hook};
use crate::rest::paging::{self, ListRange, ListSlice};
use crate::rest::{Answer, Endpoint, Listing, Refusal, Request, Result, Scope, endpoint_table, query, query_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/buffers" list, "Lists the buffers of each running node, with backlog, delay and last error." -> Listing<NodeBuffer>;
    GET "/api/v4/buffers/{name}" show, "Returns a buffer on each running node that has it." -> Vec<NodeBuffer>;
    DELETE "/api/v4/buffers/{name}" delete, "Deletes the buffer of a removed action, bridge or web hook. Records and dead letters need yes=true." -> DeletedRecords;
};

query_table! {
    "Buffers" List(part: ListRange) -> ListSlice<NodeBuffer> = |admin| local_buffers_slice(admin, part).await;
    /// A node that drains or leaves sends this query.
    "TakeRecords1" TakeRecords(part: RelayPart) -> RelayAnswer = |admin| admin.integration.delivery.take_over(part).await;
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
    let (name, tables) = (request.path_part("name"), admin.rules.lock().await?.clone());
    if let Some(retired) = tables.find_retired(&name) {
        backlog::losses(admin, &AtRisk::with_action(&tables, retired)).await?.allow(request.consent)?;
        let (records, letters) = Census::take(admin, std::slice::from_ref(&name)).await?.totals(&name);
        backlog::delete_retired(admin, &[name]).await?;
        apply_on_all_nodes(admin).await?;
        return Answer::data(&DeletedRecords { count: (records + letters) as usize });
    }
    let lacks_rule = buffers_without_rule(admin).await.iter().any(|buffer| buffer.name == name);
    if !lacks_rule && let Some(node) = find_user(admin, &name).await? {
        let why = format!("{node} still uses the buffer {name}: remove its settings or unload its plugin first");
        return Err(Refusal::bad_parameter(why));
    }
    let at_risk = AtRisk { buffer: name.clone(), threat: Threat::Deletion, is_replicated: true };
    backlog::losses(admin, &[at_risk]).await?.allow(request.consent)?;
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
            "the name must be bridge:NAME, web_hook, or RULE/ACTION of a rule or action that is removed",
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

async fn local_buffers_slice(admin: &Admin, part: ListRange) -> ListSlice<NodeBuffer> {
    let mut all = local_buffers(admin).await;
    all.sort_by(|a, b| a.name.cmp(&b.name));
    ListSlice::cut(all, part)
}
