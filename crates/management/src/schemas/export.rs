//! The schemas in an export.

use std::collections::BTreeMap;

use emqx4::{ImportedData, Record};
use integration::schemas::SCHEMAS;
use node::{Node, RecordSnapshot};
use serde_json::{Value, json};

use super::{SchemaEntry, check_limits, decode_records, definitions, record_write};

/// Returns the entries of all or of one tenant, by their qualified names.
pub fn rows(snapshot: &RecordSnapshot, tenant: Option<&str>) -> BTreeMap<String, Value> {
    let all = decode_records(&snapshot.records(SCHEMAS)).into_iter();
    let own = all.filter(|(name, _)| tenant.is_none() || mqtt::tenant::of(name) == tenant);
    own.map(|(name, definition)| (name.clone(), json!(SchemaEntry::new(&name, definition)))).collect()
}

/// Checks the schemas of an import, and adds their records. This blocks.
pub fn add_records(node: &Node, data: &mut ImportedData) -> Result<(), String> {
    let (mut all, rows, tenants) = (definitions(node), std::mem::take(&mut data.schemas), data.tenants());
    for (id, row) in rows {
        let entry = serde_json::from_value::<SchemaEntry>(row).map_err(|why| format!("the schema {id}: {why}"))?;
        let (name, schema) = entry.compile().map_err(|(_, why)| format!("the schema {id}: {why}"))?;
        if name != id || mqtt::tenant::of(&name).is_some_and(|own| !tenants.contains(own)) {
            return Err(format!("the schema {id} has another name, or the file lacks its tenant"));
        }
        let (key, value) = record_write(&name, Some(&schema.definition));
        all.insert(name, schema.definition);
        check_limits(&id, &all).map_err(|(_, why)| format!("the schema {id}: {why}"))?;
        data.more_records.push(Record { kind: "schemas", key, value: value.unwrap_or_default(), written_at: 0 });
    }
    Ok(())
}
