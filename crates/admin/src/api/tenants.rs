//! Creates, changes, suspends and deletes tenants (ADR 0136).

pub mod deletion;

use std::time::Duration;

use auth::{Tenant, TenantLimits, TenantState};
use node::Node;
use platform::Clock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use super::tenant_usage::{Usage, usage_of};
use crate::access::records;
use crate::rest::{
    Answer, Code, Endpoint, Listing, Refusal, Request, Result, Scope, endpoint_table, query, query_table, silent,
};
use crate::state::Admin;
use crate::tenants::sweep::{Sweep, SweepMode, TenantData};
use crate::tenants::{Tombstone, check_capacity, find, references, suspension};

const DESCRIPTION_BYTES_MAX: usize = 1_024;
/// The largest value of a limit. JavaScript holds it exactly.
const LIMIT_MAX: u64 = 1_000_000_000_000_000;
/// Time for which a node waits for the changed record of a tenant.
const RECORD_WAIT: Duration = Duration::from_secs(2);
/// Time after which a request leaves a deletion to the background.
const DELETION_WAIT: Duration = Duration::from_secs(8);
const POLL_EVERY: Duration = Duration::from_millis(10);

/// Locked between the read of a tenant and the write that depends on it.
static TURN: Mutex<()> = Mutex::const_new(());

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/tenants" list, "Lists the tenants with their limits and usage." -> Listing<TenantJson> where ["_like_name"];
    POST "/api/v4/tenants" add, "Adds a tenant. Fields: name, description, limits." (TenantChange) -> TenantJson;
    GET "/api/v4/tenants/{name}" [Tenants] one, "Returns a tenant." -> TenantJson;
    PUT "/api/v4/tenants/{name}" update, "Changes the given fields of a tenant: description, limits. A limit of null is removed." (TenantChange) -> TenantJson;
    POST "/api/v4/tenants/{name}/suspend" set_state(TenantState::Suspended), "Disconnects and refuses the clients and accounts of a tenant. Its data stays." -> TenantJson;
    POST "/api/v4/tenants/{name}/resume" set_state(TenantState::Active), "Ends the suspension of a tenant." -> TenantJson;
    DELETE "/api/v4/tenants/{name}" delete, "Deletes a tenant with all its data. With `dry_run=true` it only counts that data." -> TenantDeletion where ["dry_run"];
};

query_table! {
    /// Replies true once the state of a tenant is in force on the node.
    "ApplyTenant1" ApplyState(name: String, state: Option<TenantState>) -> bool = |admin| apply_local_state(&admin.node, &name, state).await;
    "TenantData1" CountData(name: String) -> Option<TenantData> = |admin| count_local_data(admin, name).await;
}

/// A tenant.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Tenant")]
struct TenantJson {
    name: String,
    description: String,
    state: TenantState,
    /// Milliseconds since 1970.
    created_at: u64,
    limits: TenantLimits,
    usage: Usage,
}

impl TenantJson {
    fn new(admin: &Admin, name: String, tenant: Tenant) -> TenantJson {
        let Tenant { description, state, limits, created_at } = tenant;
        TenantJson { usage: usage_of(admin, &name), name, description, state, created_at, limits }
    }
}

/// A misspelt field is refused, as it would leave a tenant without its limit.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct TenantChange {
    pub name: Option<String>,
    pub description: Option<String>,
    #[schemars(with = "Option<TenantLimits>")]
    pub limits: Option<Map<String, Value>>,
}

impl TenantChange {
    pub fn apply(self, tenant: Tenant) -> Result<Tenant> {
        let description = self.description.unwrap_or(tenant.description);
        if description.len() > DESCRIPTION_BYTES_MAX {
            return Err(Refusal::bad_parameter(format!("a description has at most {DESCRIPTION_BYTES_MAX} bytes")));
        }
        let mut limits = json!(tenant.limits);
        for (name, value) in self.limits.unwrap_or_default() {
            if limits.get(&name).is_none() {
                let known = Vec::from_iter(limits.as_object().into_iter().flat_map(Map::keys).cloned()).join(", ");
                return Err(Refusal::bad_parameter(format!("there is no limit {name}; the limits are {known}")));
            }
            if !value.is_null() && !value.as_u64().is_some_and(|number| (1..=LIMIT_MAX).contains(&number)) {
                let why = format!("{name} must be a whole number from 1 to {LIMIT_MAX}, or null for no limit");
                return Err(Refusal::bad_parameter(why));
            }
            limits[name] = value;
        }
        Ok(Tenant { description, limits: crate::rest::request::parse_item(limits)?, ..tenant })
    }
}

/// The data that a deletion removes, or would.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct TenantDeletion {
    pub dry_run: bool,
    /// False while the tenant exists. A deletion goes on in the background until all members have done their part.
    pub is_deleted: bool,
    #[serde(flatten)]
    pub data: TenantData,
}

async fn list(admin: &Admin, request: Request) -> Result<Answer> {
    let (page, part) = (request.page()?, request.query("_like_name").unwrap_or_default());
    let listing = {
        let lists = admin.node.access_control().lists();
        let matching = Vec::from_iter(lists.tenants().filter(|(name, _)| name.contains(part)));
        page.select_from(matching.into_iter()).map(|(name, tenant)| (name.to_string(), tenant.clone()))
    };
    Answer::list(&listing.map(|(name, tenant)| TenantJson::new(admin, name, tenant)), page)
}

async fn one(admin: &Admin, request: Request) -> Result<Answer> {
    let (name, tenant) = named_by(admin, &request)?;
    Answer::data(&TenantJson::new(admin, name, tenant))
}

async fn add(admin: &Admin, request: Request) -> Result<Answer> {
    let change: TenantChange = request.body()?;
    let name = change.name.clone().unwrap_or_default();
    check_name(&name)?;
    let tenant = create(admin, &name, change.apply(Tenant::default())?).await?;
    Answer::data(&TenantJson::new(admin, name, tenant))
}

pub(crate) fn check_name(name: &str) -> Result<()> {
    let why =
        "the name of a tenant has 1 to 64 lower-case letters, digits, -, _ or ., and begins with a letter or digit";
    mqtt::tenant::is_valid_name(name).then_some(()).ok_or_else(|| Refusal::bad_parameter(why))
}

fn not_ready(why: String) -> Refusal {
    Refusal::new(Code::BadRequest, "cluster_not_ready", why)
}

/// Refuses the name of a deleted tenant while something may still belong to that one.
pub(crate) async fn check_reuse(admin: &Admin, name: &str) -> Result<()> {
    let Some(tombstone) = Tombstone::find(&admin.node, name) else { return Ok(()) };
    if let Some(why) = references::obstacle(name, deletion::find_references(admin, name).await) {
        return Err(Refusal::new(Code::BadRequest, "still_named", why));
    }
    tombstone.missed_by(name, &admin.node.cluster_status().await).map_or(Ok(()), |why| Err(not_ready(why)))
}

/// Adds a tenant, and returns it with its time of creation.
pub(crate) async fn create(admin: &Admin, name: &str, tenant: Tenant) -> Result<Tenant> {
    let (node, tenant) = (&admin.node, Tenant { created_at: Clock::epoch().0, ..tenant });
    let turn = TURN.lock().await;
    if let Some(known) = find(node, name) {
        check_not_deleting(name, &known)?;
        return Err(Refusal::new(Code::BadRequest, "existed", format!("the tenant {name} exists already")));
    }
    check_capacity(node, 1).map_err(not_ready)?;
    check_reuse(admin, name).await?;
    if !deletion::clear_name(admin, name).await {
        return Err(not_ready(format!("a node may still have data of the former tenant {name}: try again")));
    }
    write(node, name, &tenant).await?;
    drop(turn);
    apply_state(admin, name, Some(tenant.state)).await.map(|()| tenant)
}

async fn update(admin: &Admin, request: Request) -> Result<Answer> {
    let change: TenantChange = request.body()?;
    if change.name.as_ref().is_some_and(|name| *name != request.path_part("name")) {
        return Err(Refusal::bad_parameter("the name of a tenant cannot change"));
    }
    edit(admin, &request, |tenant| change.apply(tenant)).await
}

async fn set_state(admin: &Admin, state: TenantState, request: Request) -> Result<Answer> {
    request.check_filters(&[])?;
    edit(admin, &request, |tenant| Ok(Tenant { state, ..tenant })).await
}

pub(crate) async fn edit(
    admin: &Admin,
    request: &Request,
    change: impl FnOnce(Tenant) -> Result<Tenant>,
) -> Result<Answer> {
    let turn = TURN.lock().await;
    let (name, before) = named_by(admin, request)?;
    check_not_deleting(&name, &before)?;
    let tenant = change(before)?;
    write(&admin.node, &name, &tenant).await?;
    drop(turn);
    apply_state(admin, &name, Some(tenant.state)).await?;
    Answer::data(&TenantJson::new(admin, name, tenant))
}

pub(crate) async fn delete(admin: &Admin, request: Request) -> Result<Answer> {
    let (node, dry_run) = (&admin.node, is_dry_run(&request)?);
    let (name, _) = named_by(admin, &request)?;
    let data = count_data(admin, &name).await?;
    let staying = deletion::find_references(admin, &name).await.into_iter();
    let warnings =
        Vec::from_iter(staying.map(|it| format!("This stays, and keeps the name from being used again: {it}")));
    if dry_run {
        return Ok(Answer::data(&TenantDeletion { dry_run, is_deleted: false, data })?.with_warnings(&warnings));
    }
    let turn = TURN.lock().await;
    let (_, tenant) = named_by(admin, &request)?;
    if tenant.state != TenantState::Deleting {
        write(node, &name, &Tenant { state: TenantState::Deleting, ..tenant }).await?;
    }
    drop(turn);
    let is_deleted = silent::missing_nodes().is_empty() && await_state(node, &name, None, DELETION_WAIT).await;
    apply_state(admin, &name, (!is_deleted).then_some(TenantState::Deleting)).await?;
    Ok(Answer::data(&TenantDeletion { dry_run, is_deleted, data })?.with_warnings(&warnings))
}

/// Refuses each request that may be a mistyped dry run.
fn is_dry_run(request: &Request) -> Result<bool> {
    request.check_filters(&["dry_run"])?;
    match request.query("dry_run") {
        None if matches!(request.bytes().trim_ascii(), b"" | b"{}") => Ok(false),
        text => text
            .and_then(|text| text.parse().ok())
            .ok_or_else(|| Refusal::bad_parameter("dry_run is true or false, and belongs into the query")),
    }
}

/// Returns the tenant in the path. For the account of a tenant, no other one exists.
fn named_by(admin: &Admin, request: &Request) -> Result<(String, Tenant)> {
    let name = request.path_part("name");
    match find(&admin.node, &name).filter(|_| request.namespace.includes(Some(&name))) {
        Some(tenant) => Ok((name, tenant)),
        None => Err(Refusal::new(Code::NotFound, "not_found", "there is no such tenant")),
    }
}

/// Returns a body whose field `tenant` is that of the request, or names one that exists.
pub(super) fn body_with_owner(admin: &Admin, request: &Request) -> Result<serde_json::Value> {
    let mut fields = request.body::<serde_json::Map<_, _>>()?;
    if let Some(own) = request.namespace.tenant()
        && fields.insert("tenant".into(), own.into()).is_some_and(|named| named != own && !named.is_null())
    {
        return Err(Refusal::bad_parameter("tenant must be that of the request"));
    }
    if let Some(name) = fields.get("tenant").and_then(|it| it.as_str()) {
        let known = crate::tenants::find(&admin.node, name);
        check_not_deleting(name, &known.ok_or_else(|| Refusal::not_found(format!("there is no tenant {name:.64}")))?)?;
    }
    Ok(fields.into())
}

pub(crate) fn check_not_deleting(name: &str, tenant: &Tenant) -> Result<()> {
    if tenant.state != TenantState::Deleting {
        return Ok(());
    }
    Err(Refusal::new(
        Code::BadRequest,
        "deleting",
        format!("the tenant {name} is being deleted, which needs all members"),
    ))
}

async fn write(node: &Node, name: &str, tenant: &Tenant) -> Result<()> {
    records::write(node, vec![(Tenant::key(name), Some(json!(tenant)))]).await
}

/// Waits until the running members act on a state, so that the caller's next request may go to any of them.
async fn apply_state(admin: &Admin, name: &str, state: Option<TenantState>) -> Result<()> {
    let replies = query::ask_scope(admin, Scope::Cluster, ApplyState(name.to_owned(), state)).await?;
    silent::record_missing_nodes(replies.into_iter().filter(|(_, is_applied)| !is_applied).map(|(node, _)| node));
    Ok(())
}

async fn apply_local_state(node: &Node, name: &str, state: Option<TenantState>) -> bool {
    let refuses_clients = matches!(state, Some(TenantState::Suspended | TenantState::Deleting));
    await_state(node, name, state, RECORD_WAIT).await
        && (!refuses_clients || suspension::disconnect_inactive(node).await.is_some())
}

/// Returns false if the tenant does not get this state in time. `None` stands for a tenant that does not exist.
async fn await_state(node: &Node, name: &str, state: Option<TenantState>, limit: Duration) -> bool {
    let poll = async {
        while find(node, name).map(|tenant| tenant.state) != state {
            sleep(POLL_EVERY).await;
        }
    };
    timeout(limit, poll).await.is_ok()
}

async fn count_data(admin: &Admin, name: &str) -> Result<TenantData> {
    let count = CountData(name.to_owned());
    let mut all = None::<TenantData>;
    for (node, outcome) in query::query_scope_outcomes(admin, Scope::Cluster, deletion::SWEEP_LIMIT, count).await? {
        match (outcome.ok().flatten(), &mut all) {
            (None, _) => silent::record_missing_nodes([node]),
            (Some(data), Some(all)) => all.add_node(&data),
            (first, None) => all = first,
        }
    }
    all.ok_or_else(Refusal::stopping)
}

async fn count_local_data(admin: &Admin, name: String) -> Option<TenantData> {
    Some(Sweep::all(&admin.node, vec![name], SweepMode::Count).await?.into_values().next().unwrap_or_default())
}
