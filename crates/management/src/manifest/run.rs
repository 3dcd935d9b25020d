//! A run: it plans all sections of a manifest, and then writes them in a safe order.

use std::sync::Arc;

use auth::passwords::LegacyHash;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::Mutex;

use super::entries::Manifest;
use super::owners::{Owners, Section, check_set_name};
use super::plan::{ChangeKind, Plan, Report};
use super::progress;
use super::sections::rules::Entries;
use super::sections::{self, accounts, acl, bans, declared, schemas, settings, tenants, users};
use super::settling::settle;
use crate::access::records;
use crate::refusal::run_blocking;
use crate::settings::changes;
use crate::settings::edits::EditRequest;
use crate::{Admin, Code, Refusal, Requester, Result};

/// Locked during a run, whose writes depend on its comparison.
static TURN: Mutex<()> = Mutex::const_new(());
const CONSEQUENCES_MAX: usize = 50;

/// A mistyped `dry_run` must not make the change, so unknown fields are refused.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "ApplyRequest")]
pub struct Run {
    /// The name of the set, which owns the entries from now on.
    pub name: String,
    pub manifest: Manifest,
    #[serde(default)]
    pub dry_run: bool,
    /// Also removes the entries that the set owns and no longer has.
    #[serde(default)]
    pub prune: bool,
    /// Allows the consequences that a dry run lists in `needs_yes`.
    #[serde(default)]
    pub yes: bool,
}

/// The writes of all sections.
struct Writes {
    tenants: tenants::Writes,
    settings: Option<EditRequest>,
    rules: sections::rules::Writes,
    declared: declared::Writes,
    acl: acl::Writes,
    bans: bans::Writes,
    users: users::Writes,
    accounts: accounts::Writes,
}

/// Finds the mistakes that need no cluster.
pub fn check(mut manifest: Manifest) -> Plan {
    let mut plan = Plan::default();
    tenants::check(&manifest.tenants, &mut plan);
    settings::check(&manifest.settings, &mut plan);
    let named = manifest.settings.get("auth.mnesia.password_hash").and_then(|word| LegacyHash::parse(word));
    users::check(std::mem::take(&mut manifest.users), named.unwrap_or(LegacyHash::Sha256), &mut plan);
    acl::check(&manifest.acl, &mut plan);
    bans::check(&manifest.bans, &mut plan);
    accounts::check(&manifest.accounts, &manifest.api_keys, &mut plan);
    declared::check(&manifest.queues, &manifest.streams, &manifest.tenants, &mut plan);
    let Manifest { resources, rules, schemas, settings, .. } = manifest;
    sections::rules::check(Entries { resources: &resources, rules: &rules, schemas, settings: &settings }, &mut plan);
    plan
}

pub async fn apply(admin: &Admin, run: Run, requester: &Requester) -> Result<Report> {
    check_set_name(&run.name).map_err(Refusal::bad_parameter)?;
    let _turn = TURN.lock().await;
    let outcome = plan_and_write(admin, run, requester).await;
    progress::begin_step("", 0);
    outcome
}

/// Ends the ownership of a set, and leaves its entries as they are.
pub async fn forget(admin: &Admin, name: &str) -> Result<()> {
    let _turn = TURN.lock().await;
    let writes = Owners::of_node(&admin.node).writes(name, std::iter::empty()).map_err(Refusal::bad_parameter)?;
    if writes.is_empty() {
        return Err(Refusal::not_found(format!("no set has the name {name}")));
    }
    records::write_many(&admin.node, writes).await
}

async fn plan_and_write(admin: &Admin, run: Run, requester: &Requester) -> Result<Report> {
    let (node, Run { name, manifest, dry_run, prune, yes }) = (&admin.node, run);
    progress::begin_step("comparing", 0);
    let (owners, set) = (Owners::of_node(node), name.clone());
    let (owned, of_others) = run_blocking(move || (owners.entries_of(&set), owners.others(&set))).await?;
    let report = Report { name: name.clone(), dry_run, ..Report::default() };
    let mut plan = Plan { report, owned, of_others, prunes: prune, ..Plan::default() };
    let writes = plan_sections(admin, manifest, requester, &mut plan).await?;
    if !plan.problems.is_empty() {
        plan.problems.sort_by_key(|problem| (problem.section, problem.index));
        let lines = Vec::from_iter(plan.problems.iter().map(|problem| problem.message.as_str()));
        let message = format!("{}\nNothing has changed.", lines.join("\n"));
        return Err(
            Refusal::new(Code::BadRequest, "invalid_manifest", message).with_field("problems", json!(plan.problems))
        );
    }
    plan.report.changes.sort_by_key(|change| change.section);
    let has_removals = plan.report.changes.iter().any(|change| change.action == ChangeKind::Remove);
    if has_removals && plan.owned.is_disjoint(&plan.declared) {
        plan.report.needs_yes.push(format!("the files have none of the entries of the set {name}, so all are removed"));
    }
    if plan.report.needs_yes.len() > CONSEQUENCES_MAX {
        let more = plan.report.needs_yes.drain(CONSEQUENCES_MAX..).len();
        plan.report.needs_yes.push(format!("{more} more such consequences"));
    }
    let claim =
        Owners::of_node(node).writes(&name, plan.owned.union(&plan.declared)).map_err(Refusal::bad_parameter)?;
    if dry_run {
        return Ok(plan.report);
    }
    if !yes && !plan.report.needs_yes.is_empty() {
        let message = format!("This needs --yes: {}. Nothing has changed.", plan.report.needs_yes.join("; "));
        return Err(Refusal::new(Code::BadRequest, "needs_yes", message).with_field("needs_yes", plan.report.needs_yes));
    }
    records::write_many(node, claim).await?;
    let has_changes = plan.report.changes.iter().any(|change| change.action != ChangeKind::Orphan);
    let missing = write_sections(admin, writes, has_changes, yes, requester).await.map_err(|refusal| Refusal {
        message: format!("{}\nA part of the changes may be made. The next run makes the rest.", refusal.message),
        ..refusal
    })?;
    if !missing.is_empty() {
        plan.warn(format!(
            "{} did not confirm the changes, and may keep removed users connected until the next run",
            missing.join(", ")
        ));
    }
    if prune {
        // The next run repeats the disconnects for the nodes that have missed them.
        plan.owned.retain(|key| key.0 == Section::Users && !missing.is_empty());
        let release = Owners::of_node(node).writes(&name, plan.owned.union(&plan.declared));
        records::write_many(node, release.map_err(Refusal::bad_parameter)?).await?;
    }
    Ok(plan.report)
}

async fn plan_sections(admin: &Admin, manifest: Manifest, requester: &Requester, plan: &mut Plan) -> Result<Writes> {
    let node = &admin.node;
    let is_of_accounts = |section| matches!(section, Section::Accounts | Section::ApiKeys);
    let has_accounts = !manifest.accounts.is_empty() || !manifest.api_keys.is_empty();
    if requester.is_api_key && (has_accounts || plan.owned.iter().any(|key| is_of_accounts(key.0))) {
        return Err(Refusal::bad_parameter("an API key on the port of the dashboard cannot reach accounts and keys"));
    }
    let tenants = tenants::plan(admin, &manifest.tenants, plan).await;
    let settings = settings::plan(admin, &manifest.settings, requester, plan).await;
    let users = users::plan(node, manifest.users, &manifest.settings, plan).await?;
    let (acl, bans) = (acl::plan(node, &manifest.acl, plan), bans::plan(admin, &manifest.bans, plan).await);
    let checked = accounts::declare(&manifest.accounts, &manifest.api_keys, plan);
    let accounts = accounts::plan(admin, checked, requester, plan).await?;
    let checked = declared::check_entries(&manifest.queues, &manifest.streams, plan);
    let declared = declared::plan(node, checked, &manifest.tenants, plan).await?;
    let Manifest { resources, rules, schemas, settings: values, .. } = manifest;
    let entries = Entries { resources: &resources, rules: &rules, schemas, settings: &values };
    let rules = sections::rules::plan(admin, entries, plan).await?;
    Ok(Writes { tenants, settings, rules, declared, acl, bans, users, accounts })
}

/// Returns the members that have not confirmed the changes.
async fn write_sections(
    admin: &Admin,
    writes: Writes,
    has_changes: bool,
    yes: bool,
    requester: &Requester,
) -> Result<Vec<String>> {
    let (node, Writes { tenants, settings, rules, declared, mut acl, bans, mut users, accounts }) =
        (&admin.node, writes);
    tenants.write(admin).await?;
    if let Some(edits) = settings {
        progress::begin_step("settings", 0);
        changes::apply(admin, edits, Requester { consent: yes.into(), ..requester.clone() }).await?;
    }
    // The first message of a new user finds its rules, and its rights.
    rules.write(admin, yes.into()).await?;
    declared.write(yes.into()).await?;
    progress::begin_step("ACL rules and bans", 0);
    acl.write(node).await?;
    bans.write(node).await?;
    users.write(node).await?;
    users.remove(node).await?;
    progress::begin_step("waiting for the other nodes", 0);
    let is_needed = has_changes || !users.disconnected.is_empty();
    let missing = if is_needed { settle(admin, users.disconnected).await? } else { Vec::new() };
    // The clients of a removed user must not outlive the rules that deny them topics.
    acl.remove(node).await?;
    tenants.remove(admin).await?;
    accounts.write(admin).await?;
    if has_changes {
        settle(admin, Vec::new()).await?;
    }
    Ok(missing)
}

/// Returns the entries of the cluster without their secrets.
pub async fn dump(admin: &Arc<Admin>, requester: &Requester) -> Result<Manifest> {
    let (resources, rules) = sections::rules::dump(&*admin.rules.lock().await?);
    let (accounts, api_keys) = if requester.is_api_key { Default::default() } else { accounts::dump(admin) };
    let (node, mut settings) = (admin.node.clone(), settings::dump(&admin.node));
    settings.retain(|key, _| !requester.is_api_key || crate::transfer::Accounts::Excluded.allows_setting(key));
    run_blocking(move || {
        let (tenants, users, acl, bans) =
            (tenants::dump(&node), users::dump(&node), acl::dump(&node), bans::dump(&node));
        let ((queues, streams), schemas) = (declared::dump(&node), schemas::dump(&node));
        Manifest { settings, tenants, users, acl, bans, accounts, api_keys, resources, rules, queues, streams, schemas }
    })
    .await
}
