//! The endpoints of tenants (decisions/tenants.md#deleting-a-tenant).

use auth::{Tenant, TenantLimits, TenantState};
use management::tenants::changes::{self, TenantChange, TenantDeletion, check_not_deleting};
use management::tenants::find;
use management::{Admin, Policy};
use schemars::JsonSchema;
use serde::Serialize;

use super::tenant_usage::{Usage, usage_of};
use crate::rest::{Answer, Endpoint, Listing, Refusal, Request, Result, endpoint_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/tenants" list, "Lists the tenants with their limits and usage." -> Listing<TenantJson> where ["_like_name"];
    POST "/api/v4/tenants" add, "Adds a tenant. Fields: name, description, limits." (TenantChange) -> TenantJson;
    GET "/api/v4/tenants/{name}" [Tenants] one, "Returns a tenant." -> TenantJson;
    PUT "/api/v4/tenants/{name}" update, "Changes the given fields of a tenant: description, limits. A limit of null is removed." (TenantChange) -> TenantJson;
    POST "/api/v4/tenants/{name}/suspend" set_state(TenantState::Suspended), "Disconnects and refuses the clients and accounts of a tenant. Its data stays." -> TenantJson;
    POST "/api/v4/tenants/{name}/resume" set_state(TenantState::Active), "Ends the suspension of a tenant." -> TenantJson;
    DELETE "/api/v4/tenants/{name}" delete, "Deletes a tenant with all its data. With `dry_run=true` it only counts that data." -> TenantDeletion where ["dry_run"];
};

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
    write(admin, change.name.clone().unwrap_or_default(), change, Policy::Add).await
}

async fn update(admin: &Admin, request: Request) -> Result<Answer> {
    let change: TenantChange = request.body()?;
    if change.name.as_ref().is_some_and(|name| *name != request.path_part("name")) {
        return Err(Refusal::bad_parameter("the name of a tenant cannot change"));
    }
    write(admin, named_by(admin, &request)?.0, change, Policy::Change).await
}

async fn set_state(admin: &Admin, state: TenantState, request: Request) -> Result<Answer> {
    request.check_filters(&[])?;
    let change = TenantChange { state: Some(state), ..TenantChange::default() };
    write(admin, named_by(admin, &request)?.0, change, Policy::Change).await
}

async fn write(admin: &Admin, name: String, change: TenantChange, policy: Policy) -> Result<Answer> {
    let tenant = changes::write_one(admin, &name, change, policy).await?;
    Answer::data(&TenantJson::new(admin, name, tenant))
}

async fn delete(admin: &Admin, request: Request) -> Result<Answer> {
    let (mode, (name, _)) = (is_dry_run(&request)?.into(), named_by(admin, &request)?);
    let (deletion, warnings) = changes::delete(admin, &name, mode, request.consent).await?;
    Ok(Answer::data(&deletion)?.with_warnings(&warnings))
}

/// Refuses each request that may be a mistyped dry run.
fn is_dry_run(request: &Request) -> Result<bool> {
    request.check_filters(&["dry_run"])?;
    match request.query("dry_run") {
        None if matches!(request.bytes.trim_ascii(), b"" | b"{}") => Ok(false),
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
        None => Err(changes::no_such_tenant()),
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
        let known = management::tenants::find(&admin.node, name);
        check_not_deleting(name, &known.ok_or_else(|| Refusal::not_found(format!("there is no tenant {name:.64}")))?)?;
    }
    Ok(fields.into())
}
