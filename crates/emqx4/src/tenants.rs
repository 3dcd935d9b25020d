//! Tenants in an export. All their records are in one list that older releases ignore (ADR 0136).

use std::collections::BTreeSet;

use auth::{Account, AccountKind, Lists, Tenant, TenantRecord, TenantState, User};
use serde_json::{Value, from_value, json};

use crate::{ImportedData, Record};

/// The name of the list, with the number of its format.
pub(crate) const TENANT_RECORDS: &str = "tenant_records1";
/// The same for the list of the deleted tenants. Each row is a name, and the times at which tenants of that name were created.
pub(crate) const DELETED_TENANTS: &str = "deleted_tenants1";

/// The tenants of an export. A tenant that is being deleted is left out.
#[derive(Default)]
pub struct ExportedTenants {
    names: BTreeSet<String>,
    records: Vec<(String, Vec<u8>, Vec<u8>)>,
    pub deleted: Vec<(String, Vec<u64>)>,
}

impl ExportedTenants {
    /// Splits the keys and values of records into the lists of the platform and the tenants.
    pub fn split<'a>(records: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> (Lists, ExportedTenants) {
        let (mut lists, mut tenants) = (Lists::default(), ExportedTenants::default());
        for (key, value) in records {
            let Some((name, content)) = TenantRecord::parse(key, value) else {
                lists.apply(key, Some(value));
                continue;
            };
            let stays = |tenant: Tenant| tenant.state != TenantState::Deleting;
            if content == TenantRecord::Tenant && serde_json::from_slice(value).is_ok_and(stays) {
                tenants.names.insert(name.clone());
            }
            tenants.records.push((name, key.to_vec(), value.to_vec()));
        }
        tenants.records.retain(|(name, ..)| tenants.names.contains(name));
        (lists, tenants)
    }

    pub fn record_count(&self) -> usize {
        self.records.len()
    }

    /// True for a topic of the platform or of an exported tenant.
    pub(crate) fn covers(&self, topic: &str) -> bool {
        mqtt::tenant::of(topic).is_none_or(|name| self.names.contains(name))
    }

    pub(crate) fn rows(&self) -> impl Iterator<Item = (TenantRecord, Value)> {
        self.records.iter().filter_map(|(_, key, value)| {
            let words = Vec::from_iter(str::from_utf8(key).ok()?.split('\0'));
            let row = json!({"key": words, "value": serde_json::from_slice::<Value>(value).ok()?});
            Some((TenantRecord::parse(key, value)?.1, row))
        })
    }
}

pub(crate) fn parse_record(row: &Value) -> Option<Vec<Record>> {
    let key = from_value::<Vec<String>>(row["key"].clone()).ok()?.join("\0").into_bytes();
    let value = row["value"].clone();
    if Lists::is_obsolete_record(&key, value.to_string().as_bytes()) {
        return Some(Vec::new());
    }
    // Logins are encoded again, as an edited file may have `hash` in place of `tenant_hash`.
    let (kind, value) = match TenantRecord::parse(&key, value.to_string().as_bytes())?.1 {
        TenantRecord::Tenant => {
            ("tenants", json!(from_value::<Tenant>(value).ok().filter(|it| it.state != TenantState::Deleting)?))
        }
        TenantRecord::User => ("users", json!(from_value::<User>(value).ok()?)),
        TenantRecord::Account(AccountKind::User) => ("dashboard users", json!(from_value::<Account>(value).ok()?)),
        TenantRecord::Account(AccountKind::Application) => ("applications", json!(from_value::<Account>(value).ok()?)),
        TenantRecord::Ban => ("bans", value),
        TenantRecord::Acl(0) => ("", value),
        TenantRecord::Acl(_) => ("rights", value),
    };
    Some(vec![Record::new(kind, key, value)])
}

impl ImportedData {
    /// Returns the names of the tenants that the data brings.
    pub fn tenants(&self) -> BTreeSet<String> {
        let records = self.more_records.iter().filter(|record| record.kind == "tenants");
        records.filter_map(|record| Some(TenantRecord::parse(&record.key, &record.value)?.0)).collect()
    }

    /// Returns the tenants that the data brings, with their records.
    pub fn tenant_records(&self) -> Vec<(String, Tenant)> {
        let parse =
            |it: &Record| Some((TenantRecord::parse(&it.key, &it.value)?.0, serde_json::from_slice(&it.value).ok()?));
        self.more_records.iter().filter(|record| record.kind == "tenants").filter_map(parse).collect()
    }

    /// Keeps those of `more_records` and of the retained messages whose tenant is wanted. `None` stands for the platform.
    pub fn retain_tenants(&mut self, is_wanted: impl Fn(Option<&str>) -> bool) {
        self.more_records
            .retain(|it| is_wanted(TenantRecord::parse(&it.key, &it.value).map(|(name, _)| name).as_deref()));
        self.declared.retain(|id, _| is_wanted(id.split_once(' ').and_then(|(_, name)| mqtt::tenant::of(name))));
        self.latches.retain(|name| is_wanted(name.strip_prefix("acl/")));
        self.schemas.retain(|name, _| is_wanted(mqtt::tenant::of(name)));
        self.retained.retain(|message| is_wanted(mqtt::tenant::of(message.view().topic)));
    }

    /// Puts the tenants before their records, so that an interrupted import leaves no record without its tenant. Fails with the
    /// name of a tenant that has records, but is missing.
    pub(crate) fn sort_tenants_first(&mut self) -> Result<(), String> {
        self.more_records.sort_by_key(|record| record.kind != "tenants");
        let known = self.tenants();
        let mut owners = self.more_records.iter().filter_map(|record| TenantRecord::parse(&record.key, &record.value));
        owners.find(|(name, _)| !known.contains(name)).map_or(Ok(()), |(name, _)| Err(name))
    }
}
