//! Resources: the connections that the actions of rules use.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use integration::definition::{Resource, SharedAction};
use integration::delivery::OldestStamps;
use integration::engine::ResourceStatus;
use integration::form::Params;
use integration::source::SourceReport;
use integration::warnings;
use management::Admin;
use management::rule_engine::check::Checked;
use management::rule_engine::draft::{Draft, Origin};
use management::rule_engine::fields::Fields;
use management::rule_engine::rollout::commit;
use management::rule_engine::secrets;
use management::rule_engine::tables::Tables;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

use super::rules::{already_exists, body_fields, is_test, not_found, unknown_id_refusal};
use crate::ctl::term::json_term;
use crate::rest::answer::OfNode;
use crate::rest::schema::{OptionalData, WithWarnings};
use crate::rest::{Answer, Code, Done, Endpoint, Refusal, Request, Result, Scope, endpoint_table, query, query_table};

/// Time limit for reconnecting a resource. It is longer than the usual connect timeouts.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(20);

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    POST "/api/v4/resources" create, "Creates a resource. Fields: type, config, id, description. With test=true this node only tries to connect." (ResourceBody) -> WithWarnings<OptionalData<ResourceView>> where ["test"];
    GET "/api/v4/resources" list, "Lists the resources. With status=nodes each has its status on each node." -> Vec<ResourceView> where ["status"];
    GET "/api/v4/resources/{id}" show, "Returns a resource, and checks it on each node." -> ResourceView;
    PUT "/api/v4/resources/{id}" update, "Replaces config or description of a resource. Its rules go on, and keep their waiting records." (ResourceBody) -> WithWarnings<Done>;
    POST "/api/v4/resources/{id}" reconnect, "Connects a resource again on all nodes." -> Done;
    DELETE "/api/v4/resources/{id}" delete, "Deletes a resource that no enabled rule uses. Waiting records need yes=true." -> Done;
    GET "/api/v4/resource_status/{id}" status, "Checks a resource on this node." -> ResourceStatus;
    GET "/api/v4/resource_types/{name}/resources" of_type, "Lists the resources of a type." -> Vec<ResourceView>;
};

query_table! {
    "ResourceStatuses" Statuses -> BTreeMap<String, ResourceStatus> = |admin| last_statuses(admin).await;
    "CheckResource" Check(id: String) -> Option<ResourceStatus> = |admin| admin.integration.engine.resource_status(&id).await;
    "SourceReport" PollSource(id: String, known: Option<u64>) -> SourceReport = |admin| admin.integration.engine.source_report(&id, known);
    "FirstStamps" AskGate(id: String, keys: BTreeSet<u64>) -> OldestStamps = |admin| admin.integration.delivery.oldest_pending_stamps(&id, &keys).await;
    "ReconnectResource" Reconnect(id: String) -> Option<ResourceStatus> = |admin| {
        let engine = admin.integration.engine.clone();
        // The task goes on if the request is cancelled.
        platform::task::spawn(async move { engine.reconnect(&id).await }).await.ok()?
    };
}

#[derive(JsonSchema)]
#[expect(dead_code, reason = "it describes the body that `Fields` reads")]
struct ResourceBody {
    id: Option<String>,
    r#type: Option<String>,
    config: Option<Params>,
    description: Option<String>,
    /// A disabled resource has no connection, and the records of its actions wait.
    enabled: Option<bool>,
}

#[derive(Serialize, JsonSchema)]
struct ResourceView {
    id: String,
    r#type: String,
    config: Params,
    description: String,
    enabled: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<ResourceHealth>,
    /// Probable mistakes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    warnings: Vec<String>,
}

#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
enum ResourceHealth {
    IsAliveEverywhere(bool),
    ByNode(Vec<OfNode<ResourceStatus>>),
}

impl ResourceView {
    fn new(resource: Resource, status: Option<ResourceHealth>) -> ResourceView {
        let warnings = warnings::for_resource(&resource);
        let resource = secrets::mask_resource_secrets(resource);
        let (config, Resource { id, type_name, description, disabled, .. }) = (resource.shown_config(), resource);
        ResourceView { id, r#type: type_name, config, description, enabled: !disabled, status, warnings }
    }
}

async fn create(admin: &Admin, request: Request) -> Result<Answer> {
    let body = request.body()?;
    let fields = body_fields(&body)?;
    let id = fields.require(&["type"]).and_then(|()| fields.text("id")).map_err(Refusal::bad_arguments)?;
    let mut draft = Draft::begin(&admin.rules, Origin::ApiV4).await?;
    if is_test(&request, &fields)? {
        let new = Resource { id: id.unwrap_or_default(), ..Resource::default() };
        let (resource, warnings) = build_checked_resource(&mut draft, &fields, new)?;
        drop(draft);
        return test_connection(admin, &request, &resource, &warnings).await;
    }
    // An empty id means no id: web forms send it that way.
    let id = draft.tables.resources.choose_unused_id(id.filter(|id| !id.is_empty())).ok_or_else(already_exists)?;
    let (resource, mut warnings) = build_checked_resource(&mut draft, &fields, Resource { id, ..Resource::default() })?;
    draft.put(resource.clone()).map_err(Refusal::bad_arguments)?;
    commit(admin, draft, request.consent).await?;
    warnings.extend(refusal_of_certificate(admin, &resource).await);
    Answer::data(&ResourceView { warnings, ..ResourceView::new(resource, None) })
}

/// Returns a warning if the server answers at once, and its certificate is refused. Unlike an outage, that does not pass by itself.
async fn refusal_of_certificate(admin: &Admin, resource: &Resource) -> Option<String> {
    const LIMIT: Duration = Duration::from_secs(2);
    integration::environment::verifies_server(&resource.config).filter(|verifies| *verifies)?;
    let cause = tokio::time::timeout(LIMIT, admin.integration.engine.test_resource(resource)).await.ok()?.err()?;
    cause.contains("verify = false").then_some(cause)
}

async fn test_connection(admin: &Admin, request: &Request, resource: &Resource, warnings: &[String]) -> Result<Answer> {
    let Err(cause) = admin.integration.engine.test_resource(resource).await else {
        return Ok(Answer::Done.with_warnings(warnings));
    };
    let message = if request.needs_emqx4_format() { "Init resource failure!" } else { &cause };
    Err(Refusal::new(Code::Unreachable, "init_resource", message)
        .with_field("fault", json!(integration::fault_kind::FaultKind::from_error_text(&cause)))
        .with_field("cause", cause)
        .with_warnings(warnings))
}

async fn update(admin: &Admin, request: Request) -> Result<Answer> {
    let (id, body, mut draft) =
        (request.path_part("id"), request.body()?, Draft::begin(&admin.rules, Origin::ApiV4).await?);
    let missing = || Refusal::new(Code::BadRequest, "not_found", format!("Resource not found:{id}"));
    let (earlier, fields) = (draft.tables.resources.by_id.get(&id).cloned().ok_or_else(missing)?, body_fields(&body)?);
    let (resource, mut warnings) = build_checked_resource(&mut draft, &fields, earlier.clone())?;
    warnings.extend(warnings::for_resource_change(draft.tables.rules.by_id.values(), &earlier, &resource));
    if resource.type_name != earlier.type_name {
        return Err(Refusal::bad_arguments("the type of a resource cannot change"));
    }
    draft.check_users_of(&resource).map_err(Refusal::bad_arguments)?;
    if is_test(&request, &fields)? {
        drop(draft);
        return test_connection(admin, &request, &resource, &warnings).await;
    }
    draft.put(resource).map_err(Refusal::bad_arguments)?;
    commit(admin, draft, request.consent).await?;
    Ok(Answer::Done.with_warnings(&warnings))
}

async fn delete(admin: &Admin, request: Request) -> Result<Answer> {
    let (id, mut draft) = (request.path_part("id"), Draft::begin(&admin.rules, Origin::ApiV4).await?);
    let tables = draft.before.clone();
    refuse_if_used(&tables, &id)?;
    let actions = tables.shared_actions.by_id.values().filter(|action| action.resource() == id);
    actions.for_each(|action| draft.remove::<SharedAction>(&action.id));
    draft.remove::<Resource>(&id);
    commit(admin, draft, request.consent).await?;
    let is_known = tables.resources.by_id.contains_key(&id);
    if is_known { Answer::ok() } else { Err(Refusal::not_found(format!("there is no resource {id}"))) }
}

/// Applies the request's fields to a resource, and checks it. Also returns warnings.
fn build_checked_resource(
    draft: &mut Draft,
    fields: &Fields<'_>,
    resource: Resource,
) -> Result<(Resource, Vec<String>)> {
    let mut resource = fields.apply_to_resource(resource).map_err(Refusal::bad_arguments)?;
    resource.complete(draft).map_err(|it| Refusal::bad_arguments(it.why))?;
    let outcome = resource.check(draft);
    let takeovers = draft.tables.takeover_warnings(&resource);
    let warnings = [fields.unknown_resource_warnings(), warnings::for_resource(&resource), takeovers].concat();
    outcome.map_err(|it| Refusal::bad_arguments(it.why).with_warnings(&warnings))?;
    Ok((resource, warnings))
}

fn refuse_if_used(tables: &Tables, id: &str) -> Result<()> {
    let sources = tables.resources.by_id.values().filter(|it| it.connection() == Some(id)).map(|it| &it.id);
    let actions = tables.shared_actions.by_id.values().filter(|it| it.resource() == id && !it.topic.is_empty());
    if let Some(user) = sources.chain(actions.map(|it| &it.id)).next() {
        return Err(Refusal::bad_arguments(format!("{user} uses this resource")));
    }
    let enabled = tables.rules.by_id.values().filter(|rule| rule.enabled);
    let users = enabled.filter(|rule| rule.all_actions().any(|action| action.resource() == Some(id)));
    let users: Vec<_> = users.map(|rule| &rule.id).collect();
    if users.is_empty() {
        return Ok(());
    }
    let message = format!("Found rules {} depends on this resource, disable them first", json_term(&json!(users)));
    Err(Refusal::new(Code::BadRequest, "dependent_rules_exists", message))
}

async fn list(admin: &Admin, request: Request) -> Result<Answer> {
    let mut all = admin.rules.lock().await?.resources.all();
    all.sort_by_key(|resource| resource.created_at);
    let replies = if all.is_empty() { Vec::new() } else { query::ask_scope(admin, Scope::Cluster, Statuses).await? };
    let view = |resource: Resource| {
        let mut by_node = replies.iter().filter_map(|(node, all)| Some(OfNode::new(node, all.get(&resource.id)?)));
        let status = match request.query("status") {
            Some("nodes") => ResourceHealth::ByNode(by_node.collect()),
            _ => ResourceHealth::IsAliveEverywhere(by_node.all(|status| status.item.is_alive)),
        };
        ResourceView::new(resource, Some(status))
    };
    Answer::items(all.into_iter().map(view))
}

/// Returns each running node with the status of its resources. With `only`, each node checks that resource now.
pub(crate) async fn statuses_by_node(
    admin: &Admin,
    only: Option<&str>,
) -> Result<Vec<(String, BTreeMap<String, ResourceStatus>)>> {
    let Some(id) = only else { return query::ask_scope(admin, Scope::Cluster, Statuses).await };
    let replies = query::ask_scope(admin, Scope::Cluster, Check(id.to_owned())).await?;
    let by_id = |status: Option<_>| BTreeMap::from_iter(status.map(|it| (id.to_owned(), it)));
    Ok(replies.into_iter().map(|(node, status)| (node, by_id(status))).collect())
}

/// Returns the last health check result of each resource. Waits briefly for the first check of new resources.
async fn last_statuses(admin: &Admin) -> BTreeMap<String, ResourceStatus> {
    let engine = &admin.integration.engine;
    let first_checks = async {
        for (id, status) in engine.resource_statuses() {
            if !status.is_alive && status.last_error.is_none() {
                engine.resource_status(&id).await;
            }
        }
    };
    let _ = tokio::time::timeout(query::TIMEOUT / 2, first_checks).await;
    engine.resource_statuses().into_iter().collect()
}

async fn of_type(admin: &Admin, request: Request) -> Result<Answer> {
    let (name, all) = (request.path_part("name"), admin.rules.lock().await?.resources.all());
    let of_type = all.into_iter().filter(|resource| resource.type_name == name);
    Answer::items(of_type.map(|resource| ResourceView::new(resource, None)))
}

async fn show(admin: &Admin, request: Request) -> Result<Answer> {
    let id = request.path_part("id");
    let resource = admin.rules.lock().await?.resources.by_id.get(&id).cloned().ok_or_else(not_found)?;
    let replies = query::ask_scope(admin, Scope::Cluster, Check(id)).await?;
    let by_node = replies.into_iter().filter_map(|(node, status)| Some(OfNode { node, item: status? }));
    Answer::data(&ResourceView::new(resource, Some(ResourceHealth::ByNode(by_node.collect()))))
}

async fn status(admin: &Admin, request: Request) -> Result<Answer> {
    let id = request.path_part("id");
    Answer::data(
        &admin.integration.engine.resource_status(&id).await.ok_or_else(|| unknown_id_refusal("Resource", &id))?,
    )
}

async fn reconnect(admin: &Admin, request: Request) -> Result<Answer> {
    reconnect_everywhere(admin, request.path_part("id")).await?;
    Answer::ok()
}

/// Connects a resource again on all nodes. Fails if a node cannot reach it.
pub(crate) async fn reconnect_everywhere(admin: &Admin, id: String) -> Result<()> {
    for (node, outcome) in
        query::query_scope_outcomes(admin, Scope::Cluster, RECONNECT_TIMEOUT, Reconnect(id.clone())).await?
    {
        let cause = match outcome {
            Ok(status) => status.ok_or_else(|| unknown_id_refusal("Resource", &id))?.last_error,
            Err(cause) => Some(cause.to_string()),
        };
        if let Some(cause) = cause {
            return Err(Refusal::bad_arguments(format!("{node}: {cause}")));
        }
    }
    Ok(())
}
