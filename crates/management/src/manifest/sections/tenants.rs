//! The tenants in a manifest.

use std::collections::BTreeSet;

use auth::{Tenant, TenantState};
use futures_util::future::try_join_all;
use node::Node;
use serde_json::{Map, Value, json};

use crate::manifest::entries::{TenantAdmission, TenantEntry};
use crate::manifest::owners::{EntryKey, Section};
use crate::manifest::plan::{Plan, differing};
use crate::manifest::progress;
use crate::plugins::handle::ApplyMode;
use crate::refusal::Mistake;
use crate::tenants::changes::{self as tenants, TenantChange};
use crate::tenants::{check_capacity, find};
use crate::{Admin, Consent, Policy, Result};

const SECTION: Section = Section::Tenants;
/// Number of tenants that are deleted at the same time, and so share the rounds of a deletion.
const DELETIONS_MAX: usize = 32;

pub struct Writes {
    written: Vec<(String, Tenant)>,
    removed: Vec<EntryKey>,
}

pub fn check<'a>(entries: &'a [TenantEntry], plan: &mut Plan) -> Vec<(usize, &'a str, Tenant)> {
    let mut checked = |(index, entry): (usize, &'a TenantEntry)| {
        let outcome = plan.declare(&EntryKey::named(SECTION, &entry.name)).and_then(|()| to_tenant(entry));
        Some((index, entry.name.as_str(), plan.checked(SECTION, index, outcome)?))
    };
    entries.iter().enumerate().filter_map(&mut checked).collect()
}

fn to_tenant(TenantEntry { name, description, state, limits }: &TenantEntry) -> std::result::Result<Tenant, Mistake> {
    let state = if *state == TenantAdmission::Active { TenantState::Active } else { TenantState::Suspended };
    let (description, limits) = (Some(description.clone()), Some(limits.clone()));
    Ok(TenantChange { name: None, description, limits, state: Some(state) }.apply(name, Tenant::default())?)
}

/// Returns the `max_stored_bytes` of the valid entries, with their positions and names.
pub(super) fn stored_bytes(entries: &[TenantEntry]) -> impl Iterator<Item = (usize, &str, Option<u64>)> {
    entries.iter().enumerate().filter_map(|(at, it)| Some((at, &*it.name, to_tenant(it).ok()?.limits.max_stored_bytes)))
}

pub async fn plan(admin: &Admin, entries: &[TenantEntry], plan: &mut Plan) -> Writes {
    let (node, mut written, mut added) = (&admin.node, Vec::new(), 0);
    for (index, name, tenant) in check(entries, plan) {
        let known = find(node, name);
        let outcome = match &known {
            Some(known) => tenants::check_not_deleting(name, known),
            None => tenants::check_reuse(admin, name).await,
        };
        plan.checked(SECTION, index, outcome.map_err(|why| ("name", why.message)));
        added += usize::from(known.is_none());
        let fields = known.map(|Tenant { description, state, limits, .. }| {
            differing([
                ("description", description != tenant.description),
                ("state", state != tenant.state),
                ("limits", limits != tenant.limits),
            ])
        });
        if plan.compare(&EntryKey::named(SECTION, name), fields) {
            written.push((name.to_owned(), tenant));
        }
    }
    if let Err(why) = check_capacity(node, added) {
        plan.add_problem(SECTION, None, "", why);
    }
    let mut all = BTreeSet::from_iter(dump(node).into_iter().map(|tenant| tenant.name));
    let removed = plan.removals(SECTION, |key| all.contains(&key.1));
    for EntryKey(_, name, ..) in &removed {
        plan.report
            .needs_yes
            .push(format!("the tenant {name} is deleted with all its data and logins, also those of other sets"));
        match crate::tenants::deletion::count(admin, name).await {
            Ok((_, losses)) => plan.report.needs_yes.extend(losses.0),
            Err(refusal) => plan.add_problem(SECTION, None, "", refusal.message),
        }
        all.remove(name);
    }
    all.extend(entries.iter().map(|entry| entry.name.clone()));
    plan.tenants = Some(all);
    Writes { written, removed }
}

impl Writes {
    pub async fn write(&self, admin: &Admin) -> Result<()> {
        progress::begin_step("tenants", 0);
        let changes = self.written.iter().map(|(name, tenant)| (name.clone(), TenantChange::to(tenant.clone())));
        // The plan has checked the limits against the streams that it leaves.
        tenants::write(admin, changes.collect(), Policy::Replace, |_, _| Ok(())).await.map(drop)
    }

    pub async fn remove(&self, admin: &Admin) -> Result<()> {
        progress::begin_step("deleting tenants", self.removed.len());
        for batch in self.removed.chunks(DELETIONS_MAX) {
            try_join_all(batch.iter().map(|key| tenants::delete(admin, &key.1, ApplyMode::Apply, Consent::Given)))
                .await?;
            batch.iter().for_each(|_| progress::advance());
        }
        Ok(())
    }
}

pub fn dump(node: &Node) -> Vec<TenantEntry> {
    let entry = |(name, tenant): (&std::sync::Arc<str>, &Tenant)| {
        let state = match tenant.state {
            TenantState::Active => TenantAdmission::Active,
            TenantState::Suspended => TenantAdmission::Suspended,
            TenantState::Deleting => return None,
        };
        let mut limits: Map<String, Value> = serde_json::from_value(json!(tenant.limits)).ok()?;
        limits.retain(|_, value| !value.is_null());
        Some(TenantEntry { name: name.to_string(), description: tenant.description.clone(), state, limits })
    };
    let mut all = Vec::from_iter(node.access_control().lists().tenants().filter_map(entry));
    all.sort_by(|a, b| a.name.cmp(&b.name));
    all
}
