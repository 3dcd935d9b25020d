//! The tenants in a manifest.

use std::collections::BTreeSet;

use auth::{Tenant, TenantState};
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
use crate::{Admin, Result};

const SECTION: Section = Section::Tenants;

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
    tenants::check_name(name).map_err(|why| ("name", why.message))?;
    let state = if *state == TenantAdmission::Active { TenantState::Active } else { TenantState::Suspended };
    let change = TenantChange { name: None, description: Some(description.clone()), limits: Some(limits.clone()) };
    change.apply(Tenant { state, ..Tenant::default() }).map_err(|why| ("", why.message))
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
        progress::begin_step("tenants", self.written.len());
        for (name, tenant) in &self.written {
            if find(&admin.node, name).is_none() {
                tenants::create(admin, name, tenant.clone()).await?;
            } else {
                let replace = |old: Tenant| Ok(Tenant { created_at: old.created_at, ..tenant.clone() });
                tenants::edit_planned(admin, name, replace).await?;
            }
            progress::advance();
        }
        Ok(())
    }

    pub async fn remove(&self, admin: &Admin) -> Result<()> {
        progress::begin_step("deleting tenants", self.removed.len());
        for EntryKey(_, name, ..) in &self.removed {
            tenants::delete(admin, name, ApplyMode::Apply, crate::Consent::Given).await?;
            progress::advance();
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
