//! A run: it plans all sections of a manifest, and then writes them in a safe order.

use auth::passwords::LegacyHash;
use bytes::Bytes;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::Mutex;

use super::document::Document;
use super::entries::Manifest;
use super::keys::{Slot, State};
use super::owners::{OWNED, Owners, Section, check_set_name};
use super::plan::{ChangeKind, Plan, Report};
use super::progress;
use super::sections::rules::Entries;
use super::sections::{self, accounts, acl, bans, declared, settings, tenants, users};
use super::settling::settle;
use super::source::Source;
use crate::access::records;
use crate::consent::{Consent, Losses};
use crate::settings::changes;
use crate::settings::edits::EditRequest;
use crate::{Admin, Code, Refusal, Requester, Result};

/// Locked during a run, whose writes depend on its comparison.
static TURN: Mutex<()> = Mutex::const_new(());

/// A mistyped `dry_run` must not make the change, so unknown fields are refused.
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "ApplyRequest")]
pub struct Run<M = Manifest> {
    /// The name of the set, which owns the entries from now on.
    pub name: String,
    pub manifest: M,
    #[serde(default)]
    pub dry_run: bool,
    /// Also removes the entries that the set owns and no longer has.
    #[serde(default)]
    pub prune: bool,
    /// Allows the consequences that a dry run lists in `needs_yes`.
    #[serde(default)]
    pub yes: bool,
}

/// A run, and the plan with the mistakes in its secrets.
pub type Parsed = (Run<Document>, Plan);

/// Reads the body of a request. The document shares its bytes.
pub fn parse(body: &Bytes) -> serde_json::Result<Parsed> {
    let (Run { name, manifest, dry_run, prune, yes }, mut plan) = (serde_json::from_slice(body)?, Plan::default());
    let manifest = Document::read(body, manifest, &mut plan)?;
    (plan.prunes, plan.report.name, plan.report.dry_run) = (prune, name.clone(), dry_run);
    Ok((Run { name, manifest, dry_run, prune, yes }, plan))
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
pub fn check((run, mut plan): Parsed) -> Plan {
    let Document { manifest, users, acl, bans, .. } = run.manifest;
    tenants::check(&manifest.tenants, &mut plan);
    if let Err(why) = crate::tenants::check_count(manifest.tenants.len()) {
        plan.add_problem(Section::Tenants, None, "", why);
    }
    settings::check(&manifest.settings, &mut plan);
    let named = manifest.settings.get("auth.mnesia.password_hash").and_then(|word| LegacyHash::parse(word));
    users::check(&users, named.unwrap_or(LegacyHash::Sha256), &mut plan);
    acl::check(&acl, &mut plan);
    bans::check(&bans, &mut plan);
    accounts::check(&manifest.accounts, &manifest.api_keys, &mut plan);
    declared::check(&manifest.queues, &manifest.streams, &manifest.tenants, &mut plan);
    let Manifest { resources, rules, schemas, settings, .. } = manifest;
    sections::rules::check(Entries { resources: &resources, rules: &rules, schemas, settings: &settings }, &mut plan);
    plan
}

/// `source` is `None` if the manifest does not come from the command.
pub async fn apply(admin: &Admin, run: Parsed, source: Option<Source>, requester: &Requester) -> Result<Report> {
    check_set_name(&run.0.name).map_err(Refusal::bad_parameter)?;
    let _turn = TURN.lock().await;
    let outcome = plan_and_write(admin, run, source, requester).await;
    progress::begin_step("", 0);
    outcome
}

/// Ends the ownership of a set, and leaves its entries as they are.
pub async fn forget(admin: &Admin, name: &str) -> Result<()> {
    let _turn = TURN.lock().await;
    let writes = Vec::from_iter(Owners::of_node(&admin.node).of_set(name).map(|(id, _)| (OWNED.key(id), None)));
    if writes.is_empty() {
        return Err(Refusal::not_found(format!("no set has the name {name}")));
    }
    records::write_many(&admin.node, writes).await
}

async fn plan_and_write(admin: &Admin, run: Parsed, source: Option<Source>, requester: &Requester) -> Result<Report> {
    let (node, (Run { name, manifest, dry_run, prune, yes }, mut plan)) = (&admin.node, run);
    progress::begin_step("comparing", 0);
    let (owners, bytes) = (Owners::of_node(node), manifest.bytes);
    let reader = owners.clone();
    plan.off_thread(move |plan| plan.keys = reader.keys_of(&plan.report.name, bytes)).await?;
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
    let reader = owners.clone();
    let sources = plan.off_thread(move |plan| review_ownership(&reader, source, plan)).await?;
    plan.report.needs_yes = Losses(plan.report.needs_yes).into_sentences();
    if dry_run {
        return Ok(plan.report);
    }
    Losses(plan.report.needs_yes.clone()).allow(Consent::from(yes))?;
    // The set owns its entries before they exist, so that the next run can finish an interrupted one.
    records::write_many(node, owners.with_sources(&name, &sources.during)).await?;
    owners.add(node, &name, &plan.keys, |it| !it.is_owned && it.state == State::Declared).await?;
    let claims = owners.add(node, &name, &plan.keys, |it| !it.is_owned && it.state == State::Written).await?;
    let has_changes = plan.report.changes.iter().any(|change| change.action != ChangeKind::Orphan);
    let outcome = write_sections(admin, writes, has_changes, yes, requester).await;
    progress::begin_step("storing the owners", 0);
    // The next run repeats the disconnects for the nodes that have missed them.
    let is_confirmed = outcome.as_ref().ok().filter(|_| prune).map(Vec::is_empty);
    let may_release = move |section| is_confirmed.is_some_and(|by_all| by_all || section != Section::Users);
    let reader = owners.clone();
    let mut removals =
        plan.off_thread(move |plan| reader.renew(&plan.report.name, &mut plan.keys, may_release)).await?;
    let renewed = owners.add(node, &name, &plan.keys, |it| it.is_renewed).await;
    if renewed.is_ok() {
        let last = sources.after_pruning.filter(|_| is_confirmed.is_some());
        removals.extend(last.into_iter().flat_map(|it| Owners::of_node(node).with_sources(&name, &[it])).chain(claims));
        records::write_many(node, removals).await?;
    }
    let missing = outcome.and_then(|missing| renewed.map(|_| missing)).map_err(|refusal| Refusal {
        message: format!("{}\nA part of the changes may be made. The next run makes the rest.", refusal.message),
        ..refusal
    })?;
    if !missing.is_empty() {
        plan.warn(format!(
            "{} did not confirm the changes, and may keep removed users connected until the next run",
            missing.join(", ")
        ));
    }
    Ok(plan.report)
}

/// The sources of a set.
struct Sources {
    during: Vec<Source>,
    /// The one that replaces several, once the entries of the others are removed.
    after_pruning: Option<Source>,
}

/// Notes the effects on other sets, and asks for consent if the files may not be the whole set.
fn review_ownership(owners: &Owners, source: Option<Source>, plan: &mut Plan) -> Sources {
    let name = plan.report.name.clone();
    if plan.keys.slots.iter().any(|it| !it.is_owned) {
        owners.mark_shared(&name, &mut plan.keys);
    }
    plan.note_other_sets();
    let (mut earlier, count) = (owners.sources(&name), plan.keys.select(|it| it.state == State::Dropped).count());
    let has_removals = plan.report.changes.iter().any(|change| change.action == ChangeKind::Remove);
    if has_removals && !plan.keys.slots.iter().filter(|it| it.is_owned).any(Slot::is_declared) {
        plan.report.needs_yes.push(format!("the files have none of the entries of the set {name}, so all are removed"));
    }
    let Some(source) = source else { return Sources { during: earlier, after_pruning: None } };
    let Some(other) = source.doubt(&earlier, &plan.keys) else {
        return Sources { during: vec![source], after_pruning: None };
    };
    let cause = format!(
        "the set {name} was applied from {}, and these files may be a part of it or another set (--name gives another name)",
        other.place
    );
    match has_removals {
        true => plan.report.needs_yes.push(format!("{cause}. They lack {count} of its entries, which are removed")),
        false => plan.warn(cause),
    }
    for it in [other, source.clone()] {
        earlier.extend(earlier.iter().all(|old| old.place != it.place).then_some(it));
    }
    Sources { during: earlier, after_pruning: Some(source) }
}

async fn plan_sections(admin: &Admin, document: Document, requester: &Requester, plan: &mut Plan) -> Result<Writes> {
    let (node, Document { manifest, users, acl, bans, .. }) = (&admin.node, document);
    let is_of_accounts = |section| matches!(section, Section::Accounts | Section::ApiKeys);
    let has_accounts = !manifest.accounts.is_empty() || !manifest.api_keys.is_empty();
    if requester.is_api_key && (has_accounts || plan.keys.slots.iter().any(|it| is_of_accounts(it.section))) {
        return Err(Refusal::bad_parameter("an API key on the port of the dashboard cannot reach accounts and keys"));
    }
    let tenants = tenants::plan(admin, &manifest.tenants, plan).await;
    let settings = settings::plan(admin, &manifest.settings, requester, plan).await;
    let (reader, values) = (node.clone(), manifest.settings.clone());
    let compare = move |plan: &mut Plan| {
        (users::plan(&reader, users, &values, plan), acl::plan(&reader, acl, plan), bans::plan(&reader, &bans, plan))
    };
    let (users, acl, mut bans) = plan.off_thread(compare).await?;
    plan.report.needs_yes.extend(bans.losses(admin).await.0);
    let checked = accounts::declare(&manifest.accounts, &manifest.api_keys, plan);
    let accounts = accounts::plan(admin, checked, requester, plan).await?;
    progress::begin_step("comparing streams, queues and rules", 0);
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
