//! Creates, changes, suspends and deletes tenants (ADR 0136).

use std::time::Duration;

use auth::{Tenant, TenantLimits, TenantState};
use node::Node;
use platform::Clock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use super::sweep::TenantData;
use super::{Tombstone, check_capacity, deletion, find, references, suspension};
use crate::access::records;
use crate::plugins::handle::ApplyMode;
use crate::streams::writer::check_tenant_limit;
use crate::{Admin, Code, Consent, Refusal, Result, Scope, query, query_table, silent};

const DESCRIPTION_BYTES_MAX: usize = 1_024;
/// The largest value of a limit. JavaScript holds it exactly.
const LIMIT_MAX: u64 = 1_000_000_000_000_000;
/// Time for which a node waits for the changed record of a tenant.
const RECORD_WAIT: Duration = Duration::from_secs(2);
/// Time after which a request leaves a deletion to the background.
const DELETION_WAIT: Duration = Duration::from_secs(8);
const POLL_EVERY: Duration = Duration::from_millis(10);

/// Locked between the read of a tenant and the write that depends on it.
pub(super) static TURN: Mutex<()> = Mutex::const_new(());

query_table! {
    /// Replies true once the state of a tenant is in force on the node.
    "ApplyTenant1" ApplyState(name: String, state: Option<TenantState>) -> bool = |admin| apply_local_state(&admin.node, &name, state).await;
}

/// A misspelt field is refused, as it would leave a tenant without its limit.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TenantChange {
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
        for (name, mut value) in self.limits.unwrap_or_default() {
            if limits.get(&name).is_none() {
                let known = Vec::from_iter(limits.as_object().into_iter().flat_map(Map::keys).cloned()).join(", ");
                return Err(Refusal::bad_parameter(format!("there is no limit {name}; the limits are {known}")));
            }
            if let Some(text) = value.as_str().filter(|_| name.contains("bytes")) {
                value =
                    config::human::size(text).map_err(|why| Refusal::bad_parameter(format!("{name}: {why}")))?.into();
            }
            if !value.is_null() && !value.as_u64().is_some_and(|number| (1..=LIMIT_MAX).contains(&number)) {
                let why = format!("{name} must be a whole number from 1 to {LIMIT_MAX}, or null for no limit");
                return Err(Refusal::bad_parameter(why));
            }
            limits[name] = value;
        }
        Ok(Tenant {
            description,
            limits: serde_json::from_value(limits).map_err(|why| Refusal::bad_parameter(why.to_string()))?,
            ..tenant
        })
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

pub fn check_name(name: &str) -> Result<()> {
    let why =
        "the name of a tenant has 1 to 64 lower-case letters, digits, -, _ or ., and begins with a letter or digit";
    mqtt::tenant::is_valid_name(name).then_some(()).ok_or_else(|| Refusal::bad_parameter(why))
}

/// Refuses the name of a deleted tenant while something may still belong to that one.
pub async fn check_reuse(admin: &Admin, name: &str) -> Result<()> {
    let Some(tombstone) = Tombstone::find(&admin.node, name) else { return Ok(()) };
    if let Some(why) = references::obstacle(name, deletion::find_references(admin, name).await) {
        return Err(Refusal::new(Code::BadRequest, "still_named", why));
    }
    tombstone.missed_by(name, &admin.node.cluster_status().await).map_or(Ok(()), |why| Err(not_ready(why)))
}

/// Adds a tenant, and returns it with its time of creation.
pub async fn create(admin: &Admin, name: &str, tenant: Tenant) -> Result<Tenant> {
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

pub async fn edit(admin: &Admin, name: &str, change: impl FnOnce(Tenant) -> Result<Tenant>) -> Result<Tenant> {
    let checked = |before| {
        let tenant = change(before)?;
        let fits = check_tenant_limit(&admin.node, name, tenant.limits.max_stored_bytes, None);
        fits.map(|()| tenant).map_err(|(field, why)| Refusal::of_field(field, why))
    };
    edit_planned(admin, name, checked).await
}

/// Like [`edit`], for a plan that has checked the limit against the streams that it leaves.
pub async fn edit_planned(admin: &Admin, name: &str, change: impl FnOnce(Tenant) -> Result<Tenant>) -> Result<Tenant> {
    let turn = TURN.lock().await;
    let before = existing(&admin.node, name)?;
    check_not_deleting(name, &before)?;
    let tenant = change(before)?;
    write(&admin.node, name, &tenant).await?;
    drop(turn);
    apply_state(admin, name, Some(tenant.state)).await?;
    Ok(tenant)
}

/// Returns the data that goes, and warnings.
pub async fn delete(
    admin: &Admin,
    name: &str,
    mode: ApplyMode,
    consent: Consent,
) -> Result<(TenantDeletion, Vec<String>)> {
    let (node, dry_run) = (&admin.node, mode == ApplyMode::DryRun);
    existing(node, name)?;
    let (data, losses) = deletion::count(admin, name).await?;
    let staying = deletion::find_references(admin, name).await.into_iter();
    let warnings =
        Vec::from_iter(staying.map(|it| format!("This stays, and keeps the name from being used again: {it}")));
    if dry_run {
        return Ok((TenantDeletion { dry_run, is_deleted: false, data }, warnings));
    }
    let turn = TURN.lock().await;
    let tenant = existing(node, name)?;
    if tenant.state != TenantState::Deleting {
        losses.allow(consent)?;
        write(node, name, &Tenant { state: TenantState::Deleting, ..tenant }).await?;
    }
    drop(turn);
    let is_deleted = silent::missing_nodes().is_empty() && await_state(node, name, None, DELETION_WAIT).await;
    apply_state(admin, name, (!is_deleted).then_some(TenantState::Deleting)).await?;
    Ok((TenantDeletion { dry_run, is_deleted, data }, warnings))
}

pub fn check_not_deleting(name: &str, tenant: &Tenant) -> Result<()> {
    if tenant.state != TenantState::Deleting {
        return Ok(());
    }
    Err(Refusal::new(
        Code::BadRequest,
        "deleting",
        format!("the tenant {name} is being deleted, which needs all members"),
    ))
}

fn not_ready(why: String) -> Refusal {
    Refusal::new(Code::BadRequest, "cluster_not_ready", why)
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

fn existing(node: &Node, name: &str) -> Result<Tenant> {
    find(node, name).ok_or_else(no_such_tenant)
}

pub fn no_such_tenant() -> Refusal {
    Refusal::new(Code::NotFound, "not_found", "there is no such tenant")
}
