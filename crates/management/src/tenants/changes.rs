//! The one form, check and write of a tenant (decisions/tenants.md#deleting-a-tenant, decisions/management.md#one-writer-for-each-kind-of-entry).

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
use crate::{Admin, Code, Consent, Policy, Refusal, Result, Scope, query, query_table, silent};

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
#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TenantChange {
    pub name: Option<String>,
    pub description: Option<String>,
    #[schemars(with = "Option<TenantLimits>")]
    pub limits: Option<Map<String, Value>>,
    #[serde(skip)]
    pub state: Option<TenantState>,
}

impl TenantChange {
    /// Returns the change that gives a tenant all these values, and removes its other limits.
    pub fn to(Tenant { description, state, limits, .. }: Tenant) -> TenantChange {
        let limits = json!(limits).as_object().cloned();
        TenantChange { name: None, description: Some(description), limits, state: Some(state) }
    }

    /// Returns the changed tenant, or the mistake that needs no cluster.
    pub fn apply(self, name: &str, tenant: Tenant) -> Result<Tenant> {
        if !mqtt::tenant::is_valid_name(name) {
            let why = "the name of a tenant has 1 to 64 lower-case letters, digits, -, _ or ., and begins with a letter or digit";
            return Err(Refusal::of_field("name", why));
        }
        let description = self.description.unwrap_or(tenant.description);
        if description.len() > DESCRIPTION_BYTES_MAX {
            return Err(Refusal::of_field(
                "description",
                format!("a description has at most {DESCRIPTION_BYTES_MAX} bytes"),
            ));
        }
        let mut limits = json!(tenant.limits);
        for (name, value) in self.limits.unwrap_or_default() {
            if limits.get(&name).is_none() {
                let known = Vec::from_iter(limits.as_object().into_iter().flat_map(Map::keys).cloned()).join(", ");
                return Err(Refusal::of_field("limits", format!("there is no limit {name}; the limits are {known}")));
            }
            limits[&name] = read_limit(&name, &value).map_err(|why| Refusal::of_field("limits", why))?.into();
        }
        let limits = serde_json::from_value(limits).map_err(|why| Refusal::bad_parameter(why.to_string()))?;
        Ok(Tenant { description, limits, state: self.state.unwrap_or(tenant.state), ..tenant })
    }
}

fn read_limit(name: &str, value: &Value) -> std::result::Result<Option<u64>, String> {
    let number = match value {
        Value::Null => return Ok(None),
        Value::String(text) if name.contains("byte") => {
            Some(config::human::size(text).map_err(|why| format!("{name}: {why}"))?)
        }
        other => other.as_u64(),
    };
    let refusal = || format!("{name} must be a whole number from 1 to {LIMIT_MAX}, or null for no limit");
    number.filter(|number| (1..=LIMIT_MAX).contains(number)).map(Some).ok_or_else(refusal)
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

/// Refuses the name of a deleted tenant while something may still belong to that one.
pub async fn check_reuse(admin: &Admin, name: &str) -> Result<()> {
    let Some(tombstone) = Tombstone::find(&admin.node, name) else { return Ok(()) };
    if let Some(why) = references::obstacle(name, deletion::find_references(admin, name).await) {
        return Err(Refusal::new(Code::BadRequest, "still_named", why));
    }
    tombstone.missed_by(name, &admin.node.cluster_status().await).map_or(Ok(()), |why| Err(not_ready(why)))
}

/// Like [`write`] for one tenant, whose new limit must also fit its streams.
pub async fn write_one(admin: &Admin, name: &str, change: TenantChange, policy: Policy) -> Result<Tenant> {
    let fits = |name: &str, tenant: &Tenant| {
        let checked = check_tenant_limit(&admin.node, name, tenant.limits.max_stored_bytes, None);
        checked.map_err(|(field, why)| Refusal::of_field(field, why))
    };
    write(admin, vec![(name.to_owned(), change)], policy, fits).await?.pop().ok_or_else(no_such_tenant)
}

/// Writes all tenants, or none, and returns them. `fits` checks a tenant against the streams that it will have.
pub async fn write(
    admin: &Admin,
    changes: Vec<(String, TenantChange)>,
    policy: Policy,
    fits: impl Fn(&str, &Tenant) -> Result<()>,
) -> Result<Vec<Tenant>> {
    let (node, turn) = (&admin.node, TURN.lock().await);
    let (mut written, mut added) = (Vec::new(), 0);
    for (name, change) in changes {
        let known = find(node, &name);
        let new = Tenant { created_at: Clock::epoch().0, ..Tenant::default() };
        let tenant = change.apply(&name, known.clone().unwrap_or(new))?;
        known.as_ref().map_or(Ok(()), |known| check_not_deleting(&name, known))?;
        let in_own_words = |refusal: Refusal| match known {
            Some(_) => Refusal::new(Code::BadRequest, refusal.error, format!("the tenant {name} exists already")),
            None => no_such_tenant(),
        };
        if policy.admits(known.is_some(), "tenant", &name).map_err(in_own_words)? {
            fits(&name, &tenant)?;
            if known.is_none() {
                added += 1;
                check_capacity(node, added).map_err(not_ready)?;
                clear_name(admin, &name).await?;
            }
            written.push((name, tenant));
        }
    }
    records::write_many(node, written.iter().map(|(name, it)| (Tenant::key(name), records::encode(it))).collect())
        .await?;
    drop(turn);
    // A node gets the records in their order, and one suspension disconnects the clients of all.
    let earlier = written.split_last().map_or(&[][..], |(_, earlier)| earlier);
    let suspended = earlier.iter().rfind(|(_, tenant)| tenant.state == TenantState::Suspended);
    for (name, tenant) in written.last().into_iter().chain(suspended) {
        apply_state(admin, name, Some(tenant.state)).await?;
    }
    Ok(written.into_iter().map(|(_, tenant)| tenant).collect())
}

/// Makes sure that nothing of a former tenant has this name.
async fn clear_name(admin: &Admin, name: &str) -> Result<()> {
    check_reuse(admin, name).await?;
    let refusal = || not_ready(format!("a node may still have data of the former tenant {name}: try again"));
    deletion::clear_name(admin, name).await.then_some(()).ok_or_else(refusal)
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
        let record = json!(Tenant { state: TenantState::Deleting, ..tenant });
        records::write(node, vec![(Tenant::key(name), Some(record))]).await?;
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
