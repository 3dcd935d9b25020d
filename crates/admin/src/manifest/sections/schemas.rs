//! The schemas of payloads in a manifest.

use std::sync::Arc;

use ::schemas::{Definition, Schema};
use node::{Node, RecordWrite};
use rules::Dialect;

use crate::access::records;
use crate::manifest::owners::{EntryKey, Section};
use crate::manifest::plan::{Plan, differing};
use crate::rest::Result;
use crate::rest::refusal::Mistake;
use crate::schemas::{SchemaEntry, broken_rule, check_limits, definitions, record_write};

type Compiled = std::result::Result<(String, Schema), Mistake>;

#[derive(Default)]
pub struct Writes {
    written: Vec<RecordWrite>,
    removed: Vec<RecordWrite>,
}

/// This blocks.
pub fn compile(entries: Vec<SchemaEntry>) -> Vec<Compiled> {
    entries.into_iter().map(SchemaEntry::compile).collect()
}

pub fn check(compiled: Vec<Compiled>, plan: &mut Plan) -> Vec<(usize, String, Schema)> {
    let mut all = Vec::new();
    for (index, outcome) in compiled.into_iter().enumerate() {
        let outcome = outcome.and_then(|(name, schema)| {
            plan.declare(&EntryKey::named(Section::Schemas, &name))?;
            plan.check_tenant(mqtt::tenant::of(&name)).map(|()| (index, name, schema))
        });
        all.extend(plan.checked(Section::Schemas, index, outcome));
    }
    all
}

/// `rules` has the id, the SQL and the dialect of each rule that the cluster has afterwards: the unchanged ones, and the others.
pub fn plan(
    node: &Node,
    declared: Vec<(usize, String, Schema)>,
    rules: [&[(&str, &str, Dialect)]; 2],
    plan: &mut Plan,
) -> Writes {
    let (mut all, mut writes) = (definitions(node), Writes::default());
    for EntryKey(_, name, ..) in plan.removals(Section::Schemas, |key| all.contains_key(&key.1)) {
        let broken = broken_rule(&name, None, rules.concat().into_iter());
        broken.into_iter().for_each(|why| plan.add_problem(Section::Schemas, None, "", why));
        all.remove(&name);
        writes.removed.push(record_write(&name, None));
    }
    for (index, name, schema) in declared {
        let new = &schema.definition;
        let changes = |old: &Definition| {
            differing([
                ("type", old.format != new.format),
                ("files", old.files != new.files),
                ("message", old.message != new.message),
                ("topic", old.topic != new.topic),
            ])
        };
        let is_changed = plan.compare(&EntryKey::named(Section::Schemas, &name), all.get(&name).map(changes));
        // A rule that has failed before is no mistake of these files.
        let affected = rules[usize::from(!is_changed)..].iter().copied().flatten().copied();
        let broken = broken_rule(&name, Some(&schema), affected).map_or(Ok(()), |why| Err(("", why)));
        plan.checked(Section::Schemas, index, broken);
        if is_changed {
            all.insert(name.clone(), new.clone());
            plan.checked(Section::Schemas, index, check_limits(&name, &all));
            writes.written.push(record_write(&name, Some(new)));
        }
    }
    writes
}

impl Writes {
    /// Comes before the rules, which may name the new schemas.
    pub async fn write(&mut self, node: &Arc<Node>) -> Result<()> {
        records::write_many(node, std::mem::take(&mut self.written)).await
    }

    pub async fn remove(self, node: &Arc<Node>) -> Result<()> {
        records::write_many(node, self.removed).await
    }
}

pub fn dump(node: &Node) -> Vec<SchemaEntry> {
    definitions(node).into_iter().map(|(name, definition)| SchemaEntry::new(&name, definition)).collect()
}
