//! The schemas of payloads in a manifest.

use std::sync::Arc;

use ::schemas::{Definition, Schema};
use node::{Node, RecordWrite};
use rules::Statement;

use crate::Result;
use crate::access::records;
use crate::manifest::owners::{EntryKey, Section};
use crate::manifest::plan::{Plan, differing};
use crate::refusal::Mistake;
use crate::schemas::{
    Definitions, RuleText, SchemaEntry, broken_rule, check_limits, definitions, missing, record_write,
};

type Compiled = std::result::Result<(String, Arc<Schema>), Mistake>;

#[derive(Default)]
pub struct Writes {
    written: Vec<RecordWrite>,
    removed: Vec<RecordWrite>,
}

/// This blocks.
pub fn compile(entries: Vec<SchemaEntry>) -> Vec<Compiled> {
    entries.into_iter().map(|entry| entry.compile().map(|(name, schema)| (name, Arc::new(schema)))).collect()
}

pub fn check(compiled: Vec<Compiled>, plan: &mut Plan) -> Vec<(usize, String, Arc<Schema>)> {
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

/// `rules` are those that the cluster has afterwards.
pub fn plan(
    node: &Node,
    declared: Vec<(usize, String, Arc<Schema>)>,
    rules: &[RuleText<'_>],
    plan: &mut Plan,
) -> Writes {
    let (mut all, mut writes) = (definitions(node), Writes::default());
    // A schema with a mistake would count as removed.
    if plan.problems.iter().any(|problem| problem.section == Section::Schemas) {
        return writes;
    }
    for EntryKey(_, name, ..) in plan.removals(Section::Schemas, |key| all.contains_key(&key.1)) {
        let broken = broken_rule(&name, None, rules.iter().copied());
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
        let affected = rules.iter().filter(|rule| is_changed || rule.changed_at.is_some()).copied();
        let broken = broken_rule(&name, Some(&schema), affected).map_or(Ok(()), |why| Err(("", why)));
        plan.checked(Section::Schemas, index, broken);
        if is_changed {
            all.insert(name.clone(), new.clone());
            plan.checked(Section::Schemas, index, check_limits(&name, &all));
            writes.written.push(record_write(&name, Some(new)));
        }
    }
    rules.iter().for_each(|rule| check_names(rule, &all, plan));
    writes
}

/// Warns of each schema that a new rule names in vain, as a tenant may add it later. A misspelt name is a mistake.
fn check_names(rule: &RuleText<'_>, all: &Definitions, plan: &mut Plan) {
    let Some(index) = rule.changed_at.filter(|_| rule.sql.contains("schema_")) else { return };
    let Ok(statement) = Statement::compile_in(rule.dialect, rule.sql) else { return };
    for (why, is_misspelt) in statement.schemas().iter().filter_map(|(name, _)| missing(name, all.keys())) {
        if is_misspelt {
            plan.add_problem(Section::Rules, Some(index), "rawsql", why);
        } else {
            plan.warn(format!("rule {}: {why}", rule.id));
        }
    }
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
