//! The definitions of streams and queues in an export. It has none of their messages.

use std::collections::BTreeMap;
use std::sync::Arc;

use emqx4::{ImportedData, Record};
use node::{Node, RecordSnapshot};
use serde_json::{Value, json};
use tokio::runtime::Handle;

use super::changes::{check, record_for};
use super::entries::Entry;
use super::log::{DECLARED, NodeLog, Overview, declarations, decode_records, record_write};

/// Returns the entries of all or of one tenant, by the ids of their records.
pub fn rows(snapshot: &RecordSnapshot, tenant: Option<&str>) -> BTreeMap<String, Value> {
    let all = decode_records(&snapshot.records(DECLARED)).into_values().filter_map(|record| record.declaration);
    let own = all.filter(|it| tenant.is_none() || mqtt::tenant::of(&it.name) == tenant);
    own.map(|it| (it.id()[1..].to_owned(), json!(Entry::from_declaration(&it)))).collect()
}

/// Adds the records of those that the cluster lacks. An older limit could delete messages, so the others stay as they are. This blocks.
pub fn add_records(
    node: &Arc<Node>,
    own: &mut crate::transfer::reader::OwnSections,
    data: &mut ImportedData,
) -> Result<(), String> {
    let (mut all, rows, tenants) = (declarations(node), std::mem::take(&mut own.streams), &own.tenants);
    let overview = (!rows.is_empty()).then(|| Handle::current().block_on(Overview::take(&NodeLog(node.clone()))));
    for (id, row) in rows {
        let entry = serde_json::from_value::<Entry>(row).map_err(|why| format!("the {id}: {why}"))?;
        let new = entry.to_declaration().map_err(|(_, why)| format!("the {id}: {why}"))?;
        if new.id()[1..] != id || mqtt::tenant::of(&new.name).is_some_and(|name| !tenants.contains_key(name)) {
            return Err(format!("the {id} has another name, or the file lacks its tenant"));
        } else if let Some(old) = all.iter().find(|old| old.id() == new.id()) {
            if (&old.filter, old.terms) != (&new.filter, new.terms) {
                let kind = "streams and queues (they exist with another filter or other limits)";
                data.others.entry(kind.to_owned()).or_default().insert(id);
            }
            continue;
        }
        let obstacle = overview.as_ref().and_then(|it| it.obstacle(node)).map(str::to_owned);
        if let Some(why) = obstacle.or_else(|| Some(check(node, &new, &all).err()?.1)) {
            data.others.entry(format!("streams and queues ({why})")).or_default().insert(id);
            continue;
        }
        let (key, value) = record_write(&new.id(), Some(&record_for(node, &new)));
        data.more_records.push(Record {
            kind: "streams and queues",
            key,
            value: value.unwrap_or_default(),
            written_at: 0,
        });
        all.push(new);
    }
    Ok(())
}
