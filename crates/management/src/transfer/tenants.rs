//! Checks an import against the tenants of the cluster, before anything is written.

use std::sync::Arc;

use auth::{Account, AccountKind, Tenant, TenantRecord, TenantState, User};
use emqx4::{ImportedData, Record};
use node::{Node, RecordSnapshot};
use tokio::runtime::Handle;

use super::Failure;
use super::import::ImportContent;
use crate::tenants::references::{self, names_tenant};
use crate::tenants::{TENANTS_MAX, TOMBSTONES, Tombstone, check_capacity, find};

/// Says which tenants of a file an import takes (ADR 0148).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TenantChoice {
    /// Takes this tenant alone, and nothing of the platform.
    pub only: Option<String>,
    /// Also takes the tenants that this cluster has deleted.
    pub restores_deleted: bool,
}

impl TenantChoice {
    pub(super) fn apply(&self, node: &Node, content: ImportContent) -> Result<ImportContent, Failure> {
        let mut data = match (content, &self.only) {
            (ImportContent::Export(data), None) => data,
            (ImportContent::Export(data), Some(name)) if data.tenants().contains(name) => {
                let ImportedData { more_records, retained, declared, schemas, latches, .. } = *data;
                let mut own = ImportedData { more_records, retained, declared, schemas, latches, ..Default::default() };
                own.retain_tenants(|owner| owner == Some(name));
                Box::new(own)
            }
            (_, Some(name)) => return Err(Failure::import(format!("the file has no tenant {name}"))),
            (backup, None) => return Ok(backup),
        };
        for (name, tenant) in data.tenant_records() {
            let Some(tombstone) = Tombstone::find(node, &name) else { continue };
            let present = find(node, &name).map(|it| it.created_at);
            let is_deleted = tombstone.covers(tenant.created_at, present);
            if is_deleted && !self.restores_deleted {
                if self.only.is_some() {
                    return Err(Failure::import(format!("this cluster has deleted that tenant {name}; {OVERRIDE}")));
                }
                skip_deleted(&mut data, &name);
            } else if let (None, false, Some(why)) =
                (present, is_deleted, references::obstacle(&name, references::find(node, &name)))
            {
                return Err(Failure::import(why));
            } else if present.is_none()
                && !is_deleted
                && let Some(why) = tombstone.missed_by(&name, &Handle::current().block_on(node.cluster_status()))
            {
                return Err(Failure::import(why));
            }
        }
        Ok(ImportContent::Export(data))
    }
}

const OVERRIDE: &str = "--restore-deleted or restore_deleted imports it anyway, also into a new tenant of that name";

/// Removes a tenant from the data, with the rules, resources and settings that name it.
fn skip_deleted(data: &mut ImportedData, name: &str) {
    data.retain_tenants(|owner| owner != Some(name));
    let mut skipped = vec![name.to_owned()];
    for (kind, rows) in [("rule", &mut data.rule_rows.rules), ("resource", &mut data.rule_rows.resources)] {
        let removed = rows.extract_if(.., |row| names_tenant(&row.to_string(), name));
        skipped.extend(removed.map(|row| format!("{kind} {}", row["id"].as_str().unwrap_or_default())));
    }
    // A bridge without its mount point would mix the messages into those of the platform, so all its settings go.
    let owner = |key: &str| Vec::from_iter(key.split('.').take(3)).join(".");
    let owners =
        Vec::from_iter(data.settings.iter().filter(|(_, value)| names_tenant(value, name)).map(|(key, _)| owner(key)));
    data.settings.retain(|key, _| !owners.contains(&owner(key)));
    skipped.extend(owners);
    data.others
        .entry(format!("tenants that this cluster has deleted, and what names them ({OVERRIDE})"))
        .or_default()
        .extend(skipped);
}

/// Returns the reason why the data cannot be imported. This blocks.
pub(super) fn check_import(node: &Node, data: &ImportedData) -> Result<(), String> {
    let lists = || node.access_control().lists();
    let mut added = 0;
    for name in data.tenants() {
        match lists().tenant(&name).map(|tenant| tenant.state) {
            Some(TenantState::Deleting) => return Err(format!("the tenant {name} is being deleted")),
            Some(_) => {}
            None => added += 1,
        }
    }
    if added > 0 {
        check_capacity(node, added)?;
    }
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
pub(super) fn add_tombstones(node: &Node, data: &mut ImportedData) {
    let deleted =
        data.deleted_tenants.drain(..).filter(|(name, times)| mqtt::tenant::is_valid_name(name) && !times.is_empty());
    for (name, times) in deleted.take(TENANTS_MAX) {
        let mut tombstone = Tombstone::find(node, &name).unwrap_or_default();
        // An early tombstone, which lists no tenants, covers all earlier ones.
        if tombstone.at == 0 || !tombstone.created.is_empty() {
            tombstone.add_creations(times);
            data.more_records.push(Record::new("", TOMBSTONES.key(&name), serde_json::json!(tombstone)));
        }
    }
}
