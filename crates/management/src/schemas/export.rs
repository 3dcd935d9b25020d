//! The schemas in an export.

use std::collections::{BTreeMap, BTreeSet};

use emqx4::Record;
use integration::definition::Rule;
use integration::schemas::SCHEMAS;
use node::{Node, RecordSnapshot};
use serde_json::{Value, json};

use super::draft::SchemaDraft;
use super::{SchemaEntry, entries};
use crate::rule_engine::records::{Definition, DefinitionTable};

/// Returns the entries of all or of one tenant, by their qualified names.
pub fn rows(snapshot: &RecordSnapshot, tenant: Option<&str>) -> BTreeMap<String, Value> {
    let all = snapshot.records(SCHEMAS);
    let own = entries(&all).filter(|(name, _)| tenant.is_none() || mqtt::tenant::of(name) == tenant);
    own.map(|(name, entry)| (name.to_owned(), json!(entry))).collect()
}

/// Checks the schemas of an import that has these tenants and rules, and returns their records. This blocks.
pub fn records(
    node: &Node,
    rows: BTreeMap<String, Value>,
    tenants: &BTreeSet<String>,
    rules: &[Record],
) -> Result<Vec<Record>, String> {
    let (mut draft, mut stored) = (SchemaDraft::new(node), DefinitionTable::<Rule>::default());
    if !rows.is_empty() {
        stored.update(node.records(Rule::KIND).all());
    }
    let replaced = BTreeSet::from_iter(rules.iter().map(|record| &record.key));
    let kept = Vec::from_iter(stored.by_id.values().filter(|rule| !replaced.contains(&Rule::KIND.key(&rule.id))));
    for (id, row) in rows {
        let located = |why| format!("the schema {id}: {why}");
        let entry = serde_json::from_value::<SchemaEntry>(row).map_err(|why| located(why.to_string()))?;
        let (name, schema) = entry.compile().map_err(|(_, why)| located(why))?;
        if name != id || mqtt::tenant::of(&name).is_some_and(|own| !tenants.contains(own)) {
            return Err(format!("the schema {id} has another name, or the file lacks its tenant"));
        }
        draft.set(&name, Some(&schema), kept.iter().copied()).map_err(located)?;
    }
    draft.check_limits().map_err(|(id, why)| format!("the schema {id}: {why}"))?;
    let record = |(key, value): node::RecordWrite| Record {
        kind: "schemas",
        key,
        value: value.unwrap_or_default(),
        written_at: 0,
    };
    Ok(draft.into_writes().into_iter().map(record).collect())
}
