//! Checks an import against the tenants of the cluster, before anything is written.

use std::collections::BTreeSet;
use std::sync::Arc;

use auth::{Account, AccountKind, Tenant, TenantRecord, TenantState, User};
use emqx4::{ImportedData, Record};
use node::{Node, RecordSnapshot};
use tokio::runtime::Handle;

use super::reader::{OwnSections, owner_of};
use crate::tenants::references::{self, names_tenant};
use crate::tenants::{TENANTS_MAX, TOMBSTONES, Tombstone, check_capacity, find};

/// Says which tenants of a file an import takes (decisions/tenants.md#a-shortage-falls-on-one-tenant).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TenantChoice {
    /// Takes this tenant alone, and nothing of the platform.
    pub only: Option<String>,
    /// Also takes the tenants that this cluster has deleted.
    pub restores_deleted: bool,
}

/// The owners whose entries an import takes.
#[derive(Default)]
pub(super) struct Selection {
    only: Option<String>,
    skipped: BTreeSet<String>,
}

impl TenantChoice {
    /// Removes the other owners from the short sections of a file. This blocks.
    pub(super) fn select(
        &self,
        node: &Node,
        data: &mut ImportedData,
        own: &mut OwnSections,
    ) -> Result<Selection, String> {
        let mut selection = Selection { only: self.only.clone(), ..Selection::default() };
        if let Some(name) = &self.only {
            let tenant = own.tenants.remove_entry(name).ok_or_else(|| format!("the file has no tenant {name}"))?;
            let OwnSections { latches, streams, schemas, .. } = std::mem::take(own);
            *own = OwnSections { latches, streams, schemas, tenants: [tenant].into(), ..OwnSections::default() };
        }
        for (name, tenant) in &own.tenants {
            let Some(tombstone) = Tombstone::find(node, name) else { continue };
            let present = find(node, name).map(|it| it.created_at);
            let is_deleted = tombstone.covers(tenant.created_at, present);
            if is_deleted && !self.restores_deleted {
                if self.only.is_some() {
                    return Err(format!("this cluster has deleted that tenant {name}; {OVERRIDE}"));
                }
                selection.skipped.insert(name.clone());
            } else if present.is_none() && !is_deleted {
                let missed = || tombstone.missed_by(name, &Handle::current().block_on(node.cluster_status()));
                references::obstacle(name, references::find(node, name)).or_else(missed).map_or(Ok(()), Err)?;
            }
        }
        selection.skipped.iter().for_each(|name| skip_deleted(data, own, name));
        selection.filter(data);
        own.tenants.retain(|name, _| selection.wants(Some(name)));
        own.streams.retain(|id, _| selection.wants(id.split_once(' ').and_then(|(_, name)| mqtt::tenant::of(name))));
        own.latches.retain(|name| selection.wants(name.strip_prefix("acl/")));
        own.schemas.retain(|name, _| selection.wants(mqtt::tenant::of(name)));
        Ok(selection)
    }
}

impl Selection {
    /// `None` stands for the platform.
    pub fn wants(&self, owner: Option<&str>) -> bool {
        self.only.as_deref().is_none_or(|only| owner == Some(only)) && owner.is_none_or(|it| !self.skipped.contains(it))
    }

    pub fn filter(&self, data: &mut ImportedData) {
        if self.only.is_some() {
            let ImportedData { more_records, retained, .. } = std::mem::take(data);
            *data = ImportedData { more_records, retained, ..ImportedData::default() };
        }
        if self.only.is_some() || !self.skipped.is_empty() {
            data.more_records.retain(|record| self.wants(owner_of(record).as_deref()));
            data.retained.retain(|message| self.wants(mqtt::tenant::of(message.view().topic)));
        }
    }
}

const OVERRIDE: &str = "--restore-deleted or restore_deleted imports it anyway, also into a new tenant of that name";

/// Removes the rules, resources and settings that name a tenant.
fn skip_deleted(data: &mut ImportedData, own: &mut OwnSections, name: &str) {
    let mut skipped = vec![name.to_owned()];
    for (kind, rows) in [("rule", &mut data.rule_rows.rules), ("resource", &mut data.rule_rows.resources)] {
        let removed = rows.extract_if(.., |row| names_tenant(&row.to_string(), name));
        skipped.extend(removed.map(|row| format!("{kind} {}", row["id"].as_str().unwrap_or_default())));
    }
    // A bridge without its mount point would mix the messages into those of the platform, so all its settings go.
    let owner = |key: &str| Vec::from_iter(key.split('.').take(3)).join(".");
    let owners =
        Vec::from_iter(own.settings.iter().filter(|(_, value)| names_tenant(value, name)).map(|(key, _)| owner(key)));
    own.settings.retain(|key, _| !owners.contains(&owner(key)));
    skipped.extend(owners);
    data.others
        .entry(format!("tenants that this cluster has deleted, and what names them ({OVERRIDE})"))
        .or_default()
        .extend(skipped);
}

/// Returns the reason why the tenants of a file cannot be imported.
pub(super) fn check_tenants(node: &Node, own: &OwnSections) -> Result<(), String> {
    let mut added = 0;
    for name in own.tenants.keys() {
        match node.access_control().lists().tenant(name).map(|tenant| tenant.state) {
            Some(TenantState::Deleting) => return Err(format!("the tenant {name} is being deleted")),
            Some(_) => {}
            None => added += 1,
        }
    }
    if added > 0 { check_capacity(node, added) } else { Ok(()) }
}

/// Refuses a login that has another owner in the cluster.
pub(super) fn check_logins(node: &Node, data: &ImportedData) -> Result<(), String> {
    let lists = || node.access_control().lists();
    // The default accounts belong to the platform, and may have no record.
    let settings = node.settings();
    let management = &settings.management;
    let application =
        management.has_first_application.then_some((AccountKind::Application, &management.first_application));
    let defaults = application.into_iter().chain([(AccountKind::User, &management.first_user)]);
    let defaults = Vec::from_iter(defaults.map(|(kind, it)| (Account::key(kind, &it.name), it.name.as_str())));
    let users = data.users.keys().map(|(kind, name)| User::key(*kind, name));
    let of_platform = users.chain(data.accounts.keys().map(|(kind, name)| Account::key(*kind, name)));
    let others = data.more_records.iter().map(|it| (it.key.clone(), TenantRecord::parse(&it.key, &it.value)));
    for (key, parsed) in of_platform.map(|key| (key, None)).chain(others) {
        let in_file = parsed.as_ref().map(|(tenant, _)| tenant.as_str());
        let default = defaults.iter().find(|(it, _)| in_file.is_some() && *it == key).map(|(_, name)| (*name, None));
        if let Some((name, here)) = lists().foreign_login(&key, in_file).or(default) {
            let [here, in_file] =
                [here, in_file].map(|owner| owner.map_or("the platform".to_owned(), |it| format!("the tenant {it}")));
            return Err(format!(
                "the login {name} belongs to {here}, but in the file to {in_file}: delete one of them"
            ));
        }
    }
    Ok(())
}

/// Gives the tenants that exist here their present state and identity, so that a restore neither ends nor repeats a suspension.
pub(super) fn keep_states(node: &Node, data: &mut ImportedData) {
    for record in data.more_records.iter_mut().filter(|record| record.kind == "tenants") {
        if let Some((name, _)) = TenantRecord::parse(&record.key, &record.value)
            && let Some(Tenant { state, created_at, .. }) = find(node, &name)
            && let Ok(imported) = serde_json::from_slice::<Tenant>(&record.value)
        {
            record.value = serde_json::json!(Tenant { state, created_at, ..imported }).to_string().into_bytes();
        }
    }
}

/// Returns the deleted tenants for an export, so that a restored cluster knows them too.
pub(super) fn deletions_in(snapshot: &RecordSnapshot) -> Vec<(String, Vec<u64>)> {
    let row = |(name, value): (&Arc<str>, &Arc<[u8]>)| {
        Some((name.to_string(), serde_json::from_slice::<Tombstone>(value).ok()?.created))
    };
    snapshot.records(TOMBSTONES).iter().filter_map(row).collect()
}

/// Adds the records for the deleted tenants of an export. They remove nothing here.
pub(super) fn add_tombstones(node: &Node, own: &mut OwnSections, data: &mut ImportedData) {
    let deleted =
        own.deleted_tenants.drain(..).filter(|(name, times)| mqtt::tenant::is_valid_name(name) && !times.is_empty());
    for (name, times) in deleted.take(TENANTS_MAX) {
        let mut tombstone = Tombstone::find(node, &name).unwrap_or_default();
        // An early tombstone, which lists no tenants, covers all earlier ones.
        if tombstone.at == 0 || !tombstone.created.is_empty() {
            tombstone.add_creations(times);
            data.more_records.push(Record::new("", TOMBSTONES.key(&name), serde_json::json!(tombstone)));
        }
    }
}
