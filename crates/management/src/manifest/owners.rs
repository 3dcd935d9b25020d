//! The entries that each set of files owns, as replicated records (ADR 0154).

use std::collections::{BTreeMap, BTreeSet};

use node::{Node, RecordKind, RecordMap, RecordWrite};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The id of a record is `SET/PART`, and its value a JSON array of [`EntryKey`].
pub const OWNED: RecordKind = RecordKind("applied1");
const RECORD_BYTES_MAX: usize = 1 << 20;
const NAME_BYTES_MAX: usize = 100;

/// A part of a manifest. Its name is stored, so it must never change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "ManifestSection")]
pub enum Section {
    Settings,
    Tenants,
    Users,
    Acl,
    Bans,
    Accounts,
    ApiKeys,
    Resources,
    Rules,
    Queues,
    Streams,
    Schemas,
}

/// The identity of an entry: its section, its stored name, the kind of that name, and its group. The last two may be empty.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EntryKey(pub Section, pub String, pub String, pub String);

impl EntryKey {
    pub fn named(section: Section, name: &str) -> EntryKey {
        EntryKey(section, name.to_owned(), String::new(), String::new())
    }

    /// The entry as a person would name it within its section.
    pub fn title(&self) -> String {
        let EntryKey(section, stored, kind, group) = self;
        let of_tenant = mqtt::tenant::split(stored).filter(|_| {
            matches!(section, Section::Acl | Section::Bans | Section::Queues | Section::Streams | Section::Schemas)
        });
        let name = of_tenant.map_or(stored.as_str(), |(_, name)| name);
        let mut title = match (section, kind.as_str()) {
            (_, "") | (Section::Users, "username") => name.to_owned(),
            (_, "all") => "everybody".to_owned(),
            _ => format!("{kind} {name}"),
        };
        title.extend(of_tenant.map(|(tenant, _)| format!(" in {tenant}")));
        title.extend((!group.is_empty()).then(|| format!(" of the group {group}")));
        title
    }
}

pub fn check_set_name(name: &str) -> Result<(), String> {
    let is_valid = (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(|c: char| c == '/' || c.is_control());
    is_valid.then_some(()).ok_or_else(|| format!("the name of a set has 1 to {NAME_BYTES_MAX} bytes, and no /"))
}

/// The owners of all entries at one time.
pub struct Owners(RecordMap);

impl Owners {
    pub fn of_node(node: &Node) -> Owners {
        Owners(node.records(OWNED).all())
    }

    fn parts<'a>(&'a self, set: &'a str) -> impl Iterator<Item = (&'a str, &'a [u8])> {
        let is_own = move |(id, _): &(&str, _)| id.rsplit_once('/').is_some_and(|(own, _)| own == set);
        self.0.iter().map(|(id, value)| (&**id, &**value)).filter(is_own)
    }

    pub fn entries_of(&self, set: &str) -> BTreeSet<EntryKey> {
        self.parts(set).flat_map(|(_, value)| decode(value)).collect()
    }

    /// Returns the entries of all other sets, each with one of its owners.
    pub fn others(&self, set: &str) -> BTreeMap<EntryKey, String> {
        let sets = self.0.iter().filter_map(|(id, value)| Some((id.rsplit_once('/')?.0, value)));
        let others = sets.filter(|(other, _)| *other != set);
        others.flat_map(|(other, value)| decode(value).map(move |key| (key, other.to_owned()))).collect()
    }

    /// Returns the writes after which a set owns exactly these entries, which must be sorted.
    ///
    /// # Errors
    /// The names are too many or too long.
    pub fn writes<'a>(&self, set: &str, keys: impl Iterator<Item = &'a EntryKey>) -> Result<Vec<RecordWrite>, String> {
        let mut parts = BTreeMap::<u8, Vec<&EntryKey>>::new();
        keys.for_each(|key| parts.entry(Sha256::digest(&key.1)[0]).or_default().push(key));
        let encode = |(part, keys)| (format!("{set}/{part:02x}"), serde_json::to_vec(&keys).unwrap_or_default());
        let wanted = BTreeMap::from_iter(parts.into_iter().map(encode));
        if wanted.values().any(|value| value.len() > RECORD_BYTES_MAX) {
            return Err("the names of the entries are too many or too long for one set".to_owned());
        }
        let gone = self.parts(set).filter(|(id, _)| !wanted.contains_key(*id));
        let mut writes = Vec::from_iter(gone.map(|(id, _)| (OWNED.key(id), None)));
        let changed = wanted.into_iter().filter(|(id, value)| self.0.get(&**id).is_none_or(|old| **old != **value));
        writes.extend(changed.map(|(id, value)| (OWNED.key(&id), Some(value))));
        Ok(writes)
    }

    /// Returns the key and the value of a record that has its present entries and those of an export.
    pub fn merged_with(&self, id: &str, exported: &serde_json::Value) -> Option<(Vec<u8>, Vec<u8>)> {
        check_set_name(id.rsplit_once('/').filter(|(_, part)| u8::from_str_radix(part, 16).is_ok())?.0).ok()?;
        let present = self.0.get(id).into_iter().flat_map(|value| decode(value));
        let all = BTreeSet::from_iter(present.chain(decode(exported.to_string().as_bytes())));
        Some((OWNED.key(id), serde_json::to_vec(&all).ok().filter(|value| value.len() <= RECORD_BYTES_MAX)?))
    }
}

/// Leaves out the entries of sections that only a later release has.
fn decode(value: &[u8]) -> impl Iterator<Item = EntryKey> + use<> {
    let rows: Vec<serde_json::Value> = serde_json::from_slice(value).unwrap_or_default();
    rows.into_iter().filter_map(|row| serde_json::from_value(row).ok())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    fn after(owners: &Owners, set: &str, keys: &BTreeSet<EntryKey>) -> Owners {
        let mut records = (*owners.0).clone();
        for (key, value) in owners.writes(set, keys.iter()).unwrap() {
            let id = str::from_utf8(&key[OWNED.key("").len()..]).unwrap();
            drop(match value {
                Some(value) => records.insert(id.into(), value.into()),
                None => records.remove(id),
            });
        }
        Owners(Arc::new(records))
    }

    #[test]
    fn a_set_writes_only_the_parts_that_change_and_leaves_other_sets_alone() {
        let users = |count| BTreeSet::from_iter((0..count).map(|n| EntryKey::named(Section::Users, &format!("u{n}"))));
        let owners = after(&after(&Owners(Arc::default()), "a", &users(1_000)), "a.b", &users(2));
        assert_eq!((owners.entries_of("a"), owners.others("a").len()), (users(1_000), 2));
        assert_eq!(owners.writes("a", users(1_000).iter()).unwrap().len(), 0);
        assert_eq!(owners.writes("a", users(1_001).iter()).unwrap().len(), 1);
        assert_eq!(after(&owners, "a", &users(0)).0.len(), 2);
    }

    #[test]
    fn records_of_format_1_stay_readable_and_an_import_adds_to_them() {
        let stored = br#"[["users","joe","username",""],["of_tomorrow","x","",""]]"#;
        let owners = Owners(Arc::new([("s/00".into(), stored[..].into())].into()));
        let (_, merged) = owners.merged_with("s/00", &serde_json::json!([["tenants", "acme", "", ""]])).unwrap();
        assert_eq!(merged, br#"[["tenants","acme","",""],["users","joe","username",""]]"#);
        assert_eq!(owners.merged_with("no part", &serde_json::json!([])), None);
    }
}
