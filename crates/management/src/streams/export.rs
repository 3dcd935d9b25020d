//! The definitions of streams and queues in an export. It has none of their messages.

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::Tenant;
use node::{Node, RecordSnapshot};
use serde_json::{Value, json};
use streaming::records::{DECLARED, decode_records};

use super::entries::Entry;
use super::writer::{Writer, check_tenant_limit};
use crate::Consent;
use crate::transfer::import::Imported;

/// Returns the entries of all or of one tenant, by the ids of their records.
pub fn rows(snapshot: &RecordSnapshot, tenant: Option<&str>) -> BTreeMap<String, Value> {
    let all = decode_records(&snapshot.records(DECLARED)).into_values().filter_map(|record| record.declaration);
    let own = all.filter(|it| tenant.is_none() || mqtt::tenant::of(&it.name) == tenant);
    own.map(|it| (it.id()[1..].to_owned(), json!(Entry::from_declaration(&it)))).collect()
}

/// The streams and queues of a file that the cluster lacks. An older limit could delete messages, so the others stay as they are.
#[derive(Default)]
pub struct ImportPlan {
    writer: Option<Writer>,
    /// The cause and the name of each one that is not imported.
    skipped: Vec<(String, String)>,
}

impl ImportPlan {
    /// Checks the rows of a file, and the limits that its tenants get. It writes nothing.
    pub async fn new(
        node: &Arc<Node>,
        rows: BTreeMap<String, Value>,
        tenants: &BTreeMap<String, Tenant>,
    ) -> Result<ImportPlan, String> {
        for (name, tenant) in tenants {
            let checked = check_tenant_limit(node, name, tenant.limits.max_stored_bytes, None);
            checked.map_err(|(_, why)| format!("the tenant {name}: {why}"))?;
        }
        let (mut plan, mut all) = (ImportPlan::default(), Vec::new());
        for (id, row) in rows {
            let entry = serde_json::from_value::<Entry>(row).map_err(|why| format!("the {id}: {why}"))?;
            let new = entry.to_declaration().map_err(|(_, why)| format!("the {id}: {why}"))?;
            if new.id()[1..] != id || mqtt::tenant::of(&new.name).is_some_and(|name| !tenants.contains_key(name)) {
                return Err(format!("the {id} has another name, or the file lacks its tenant"));
            }
            all.push(new);
        }
        if all.is_empty() {
            return Ok(plan);
        }
        let mut writer = Writer::open(node, all.iter().map(|it| it.id()).collect()).await;
        tenants.iter().for_each(|(name, tenant)| writer.assume_tenant(name, tenant.limits.max_stored_bytes));
        let mut skip =
            |id: &str, why: &str| plan.skipped.push((format!("streams and queues ({why})"), id[1..].to_owned()));
        for new in all {
            match writer.find(&new.id()) {
                Some(old) if (&old.filter, old.terms) == (&new.filter, new.terms) => {}
                Some(_) => skip(&new.id(), "they exist with another filter or other limits"),
                None => writer.put(new),
            }
        }
        writer.take_mistakes().iter().for_each(|(id, (_, why))| skip(id, why));
        Ok(ImportPlan { writer: Some(writer), ..plan })
    }

    /// Creates them, and notes the outcome. A failure does not stop the rest of the import.
    pub async fn write(self, done: &mut Imported) {
        self.skipped.into_iter().for_each(|(kind, name)| done.skip(&kind, [name]));
        let Some(writer) = self.writer else { return };
        let count = writer.edit_count();
        match writer.write(Consent::Missing).await {
            Ok(()) => done.count("streams and queues", count),
            Err(why) => done.skip("streams and queues", [why.message]),
        }
    }
}
