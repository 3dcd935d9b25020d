//! The schemas of payloads in a manifest.

use std::sync::Arc;

use ::schemas::{Definition, Schema};
use integration::definition::Rule;
use integration::schemas::SCHEMAS;
use node::Node;

use crate::manifest::owners::{EntryKey, Section};
use crate::manifest::plan::{Plan, differing};
use crate::refusal::Mistake;
use crate::rule_engine::records::DefinitionTable;
use crate::schemas::draft::{SchemaDraft, find_failure};
use crate::schemas::{SchemaEntry, entries, missing};

pub(super) type Compiled = Result<(String, Arc<Schema>), Mistake>;

/// This blocks.
pub(super) fn compile(entries: Vec<SchemaEntry>) -> Vec<Compiled> {
    entries.into_iter().map(|entry| entry.compile().map(|(name, schema)| (name, Arc::new(schema)))).collect()
}

/// Adds the changes to a draft. `rules` are those that the cluster has afterwards.
pub(super) fn plan(draft: &mut SchemaDraft, compiled: &[Compiled], rules: &DefinitionTable<Rule>, plan: &mut Plan) {
    let mut is_valid = true;
    for (index, outcome) in compiled.iter().enumerate() {
        let outcome = outcome.clone().and_then(|(name, schema)| add(draft, &name, &schema, rules, plan));
        is_valid &= plan.checked(Section::Schemas, index, outcome).is_some();
    }
    // A schema with a mistake would count as removed.
    if !is_valid {
        return;
    }
    for EntryKey(_, name, ..) in plan.removals(Section::Schemas, |key| draft.get(&key.1).is_some()) {
        if let Err(why) = draft.set(&name, None, rules.by_id.values()) {
            plan.add_problem(Section::Schemas, None, "", why);
        }
    }
    if let Err((name, why)) = draft.check_limits() {
        plan.add_problem(
            Section::Schemas,
            compiled.iter().position(|it| it.as_ref().is_ok_and(|it| it.0 == name)),
            "",
            why,
        );
    }
}

fn add(
    draft: &mut SchemaDraft,
    name: &str,
    schema: &Schema,
    rules: &DefinitionTable<Rule>,
    plan: &mut Plan,
) -> Result<(), Mistake> {
    let (key, new) = (EntryKey::named(Section::Schemas, name), &schema.definition);
    plan.declare(&key)?;
    plan.check_tenant(mqtt::tenant::of(name))?;
    let changes = |old: Definition| {
        differing([
            ("type", old.format != new.format),
            ("files", old.files != new.files),
            ("message", old.message != new.message),
            ("topic", old.topic != new.topic),
        ])
    };
    if plan.compare(&key, draft.get(name).map(changes)) {
        draft.set(name, Some(schema), rules.by_id.values()).map_err(|why| ("", why))?;
    }
    let mut changed = rules.changed.iter().filter_map(|id| rules.by_id.get(id));
    changed.find_map(|rule| find_failure(rule, name, Some(schema))).map_or(Ok(()), |why| Err(("", why)))
}

/// Warns of each schema that a new rule names in vain, as a tenant may add it later. A misspelt name is a mistake.
pub(super) fn check_names(draft: &SchemaDraft, index: usize, rule: &Rule, plan: &mut Plan) {
    let Some(Ok(statement)) = rule.rawsql.contains("schema_").then(|| rule.compile_statement()) else { return };
    for (why, is_misspelt) in statement.schemas().iter().filter_map(|(name, _)| missing(name, draft.names())) {
        if is_misspelt {
            plan.add_problem(Section::Rules, Some(index), "rawsql", why);
        } else {
            plan.warn(format!("rule {}: {why}", rule.id));
        }
    }
}

pub fn dump(node: &Node) -> Vec<SchemaEntry> {
    entries(&node.records(SCHEMAS).all()).map(|(_, entry)| entry).collect()
}
