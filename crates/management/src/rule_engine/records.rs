//! Rules, resources and shared actions as replicated records (decisions/rules.md#rules-are-replicated-records), and their limits.

use std::collections::BTreeSet;
use std::sync::Arc;

use integration::defaults::HasParams;
use integration::definition::{Resource, Rule, SharedAction};
use node::{RecordKind, RecordMap};
use rpds::RedBlackTreeMapSync;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

/// The version of the stored format. Version 1 is a subset of it. A node ignores a record with a later version.
const FORMAT: u64 = 2;
/// The parameters that a node of 0.6 gives another default. A record has ours, and lists them in `implied`.
const SPELT_OUT: [&str; 2] = ["verify", "sql_insert_null"];
const ID_BYTES_MAX: usize = 256;

/// A rule, a resource or a shared action.
pub trait Definition: Clone + Serialize + DeserializeOwned + HasParams {
    const KIND: RecordKind;
    const COUNT_MAX: usize = 10_000;
    /// Maximum JSON size of one rule or resource, in bytes.
    const BYTES_MAX: usize = 128 << 10;

    fn id(&self) -> &str;

    /// Changes the definition into the form that is stored.
    fn prepare_for_storing(&mut self) {}
}

impl Definition for Rule {
    const KIND: RecordKind = integration::record_kinds::RULES;

    fn id(&self) -> &str {
        &self.id
    }

    fn prepare_for_storing(&mut self) {
        self.collapse();
    }
}

impl Definition for SharedAction {
    const KIND: RecordKind = RecordKind("action");

    fn id(&self) -> &str {
        &self.id
    }
}

impl Definition for Resource {
    const KIND: RecordKind = integration::record_kinds::RESOURCES;
    const COUNT_MAX: usize = 1_000;
    /// Large enough for an uploaded bundle of all public certificate authorities.
    const BYTES_MAX: usize = 512 << 10;

    fn id(&self) -> &str {
        &self.id
    }

    fn prepare_for_storing(&mut self) {
        self.collapse();
    }
}

/// Encodes a rule or resource as the value of a record. `others` is the number of other records of the same kind.
///
/// # Errors
/// A text that names the limit that the rule or resource exceeds.
pub fn encode<T: Definition>(definition: &T, others: usize) -> Result<Value, String> {
    let (id, kind) = (definition.id(), T::KIND.0);
    if id.is_empty() || id.len() > ID_BYTES_MAX || id.contains(char::is_control) {
        return Err(format!("id must have 1 to {ID_BYTES_MAX} bytes, and no control characters"));
    }
    if others >= T::COUNT_MAX {
        return Err(format!("a cluster has at most {} {kind}s", T::COUNT_MAX));
    }
    let record = to_record(definition);
    if record.to_string().len() > T::BYTES_MAX {
        return Err(format!("a {kind} has at most {} KB", T::BYTES_MAX >> 10));
    }
    // The JSON parser limits the nesting depth. Test with four more levels, because an export adds some.
    if json!([[[[record]]]]).to_string().parse::<Value>().is_err() {
        return Err(format!("the {kind} is nested too deeply"));
    }
    Ok(record)
}

pub(super) fn to_record<T: Definition>(definition: &T) -> Value {
    let mut stored = definition.clone();
    stored.prepare_for_storing();
    let mut implied = Vec::new();
    stored.for_each_params(&mut |params, fields| {
        implied.push(params.add_defaults(fields.iter().filter(|field| SPELT_OUT.contains(&field.name))));
    });
    let mut record = json!(stored);
    record["format"] = FORMAT.into();
    record["implied"] = json!(implied);
    record
}

pub fn decode<T: Definition>(record: &[u8]) -> Option<T> {
    let record: Value = serde_json::from_slice(record).ok()?;
    record["format"].as_u64().filter(|format| (1..=FORMAT).contains(format))?;
    let mut definition = T::deserialize(&record).ok()?;
    match record["implied"].as_array().map(|lists| lists.iter()) {
        Some(mut lists) => definition.for_each_params(&mut |params, _| {
            let names = lists.next().and_then(Value::as_array).into_iter().flatten();
            names.filter_map(Value::as_str).for_each(|name| drop(params.0.shift_remove(name)));
        }),
        None => definition.keep_former_texts(),
    }
    Some(definition)
}

/// The decoded records of one kind.
#[derive(Clone, Default)]
pub struct DefinitionTable<T> {
    records: RecordMap,
    pub by_id: RedBlackTreeMapSync<String, T>,
    /// The ids that were written or removed since [`DefinitionTable::unchanged`].
    pub changed: BTreeSet<String>,
}

impl<T: Definition> DefinitionTable<T> {
    /// Decodes the records that have changed since the last call. Returns true if there are any.
    pub fn update(&mut self, records: RecordMap) -> bool {
        if Arc::ptr_eq(&records, &self.records) {
            return false;
        }
        let earlier = std::mem::replace(&mut self.records, records.clone());
        earlier.keys().filter(|id| !records.contains_key(*id)).for_each(|id| self.set(id, None));
        for (id, record) in records.iter().filter(|(id, record)| earlier.get(*id) != Some(record)) {
            self.set(id, decode(record));
            if !self.by_id.contains_key(&**id) {
                tracing::error!(kind = T::KIND.0, %id, "a record of a later version does not run on this node");
            }
        }
        true
    }

    pub(super) fn set(&mut self, id: &str, definition: Option<T>) {
        match definition {
            Some(definition) => self.by_id.insert_mut(id.to_owned(), definition),
            None => _ = self.by_id.remove_mut(id),
        }
        self.changed.insert(id.to_owned());
    }

    pub(super) fn unchanged(&self) -> DefinitionTable<T> {
        DefinitionTable { records: self.records.clone(), by_id: self.by_id.clone(), changed: BTreeSet::new() }
    }

    pub fn digest(&self) -> [u8; 32] {
        self.records.values().fold(Sha256::new(), Digest::chain_update).finalize().into()
    }

    pub fn all(&self) -> Vec<T> {
        self.by_id.values().cloned().collect()
    }

    pub fn count_except(&self, id: &str) -> usize {
        self.by_id.size() - usize::from(self.by_id.contains_key(id))
    }

    /// Returns the wanted id, or a random id if none is wanted. `None` if the wanted id is already in use.
    pub fn choose_unused_id(&self, wanted: Option<String>) -> Option<String> {
        let is_free = |id: &String| !self.by_id.contains_key(id);
        let random = || format!("{}:{:08x}", T::KIND.0, u32::from_ne_bytes(platform::random::bytes()));
        wanted.or_else(|| std::iter::repeat_with(random).find(is_free)).filter(is_free)
    }
}

impl DefinitionTable<Resource> {
    pub fn used_by(&self, rule: &Rule) -> Vec<Resource> {
        let ids: BTreeSet<_> = rule.all_actions().filter_map(|action| action.resource()).collect();
        ids.into_iter().filter_map(|id| self.by_id.get(id).cloned()).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    const RULE: &str = r#"{"id":"r","rawsql":"s","actions":[{"id":"a","name":"inspect","params":{},"fallbacks":[]}],"enabled":true,"on_action_failed":"stop","description":"","created_at":7,"format":1}"#;

    #[test]
    fn records_of_format_1_stay_readable_and_later_formats_are_ignored() {
        let records = |text: &str| Arc::new(BTreeMap::from([("r".into(), text.as_bytes().into())]));
        let (mut table, first) = (DefinitionTable::<Rule>::default(), records(RULE));
        assert!(table.update(first.clone()) && !table.update(first));
        assert_eq!(encode(&table.by_id["r"], 0).unwrap().to_string(), RULE.replace(":1}", r#":2,"implied":[[]]}"#));
        assert!(table.update(records(&RULE.replace(":1}", ":3}"))) && table.by_id.is_empty());
        let resource = r#"{"id":"w","type":"web_hook","config":{},"description":"","created_at":7,"format":1}"#;
        assert_eq!(decode::<Resource>(resource.as_bytes()).unwrap().type_name, "web_hook");
    }

    #[test]
    fn a_default_is_in_the_record_only_for_nodes_of_0_6() {
        for config in [json!({}), json!({"verify": true}), json!({"verify": false})] {
            let params = serde_json::from_value(config.clone()).unwrap();
            let resource =
                Resource { id: "w".into(), type_name: "web_hook".into(), config: params, ..Resource::default() };
            let record = encode(&resource, 0).unwrap();
            assert_eq!(record["config"], json!({"verify": config["verify"] != false}));
            assert_eq!(decode(record.to_string().as_bytes()), Some(resource));
        }
    }

    #[test]
    fn a_rule_of_0_6_keeps_its_texts_also_after_it_is_written_again() {
        let old: Rule = decode(RULE.replace("inspect", "data_to_pgsql").as_bytes()).unwrap();
        assert_eq!(json!(old.actions[0].params), json!({"sql_insert_null": false, "strict_values": false}));
        let mut new = old.clone();
        new.actions[0].params.0.clear();
        for rule in [old, new] {
            assert_eq!(decode(encode(&rule, 0).unwrap().to_string().as_bytes()), Some(rule));
        }
    }

    #[test]
    fn only_a_source_of_0_6_with_templates_keeps_its_texts() {
        for (config, is_strict) in [(json!({"local_topic": "a/${payload.x}"}), false), (json!({}), true)] {
            let mut record = json!({"id": "s", "type": "mqtt_subscriber", "config": config, "description": ""});
            (record["created_at"], record["format"]) = (7.into(), 2.into());
            let config_of = |record: &Value| decode::<Resource>(record.to_string().as_bytes()).unwrap().config;
            assert_eq!(config_of(&record).is_strict(), is_strict);
            record["implied"] = json!([[]]);
            assert!(config_of(&record).is_strict());
        }
    }

    #[test]
    fn ids_sizes_and_numbers_have_limits() {
        let rule = |id: &str, bytes| Rule { id: id.into(), description: "x".repeat(bytes), ..Rule::default() };
        assert!(encode(&rule("规则/1", 100_000), 9_999).is_ok());
        assert_eq!(encode(&rule("r", 0), 10_000).unwrap_err(), "a cluster has at most 10000 rules");
        assert_eq!(encode(&rule("r", 140_000), 0).unwrap_err(), "a rule has at most 128 KB");
        assert!(["", "a\0b", &"x".repeat(257)].iter().all(|id| encode(&rule(id, 0), 0).is_err()));
    }
}
