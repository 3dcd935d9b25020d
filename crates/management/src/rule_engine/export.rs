//! Rules and resources as the rows of an export. EMQ X 4.4 ignores the fields that it does not write itself.

use emqx4::{RuleRows, lenient};
use integration::defaults::TEMPLATES_OF_SOURCES;
use integration::definition::{Action, Resource, Rule, SharedAction};
use integration::sharing::Definitions;
use node::RecordSnapshot;
use serde::Deserialize;
use serde_json::{Value, json};

use super::fields::Fields;
use super::tables::{KINDS, Tables};

/// The key that marks the rows of this release. The actions of other rows keep the texts of EMQ X.
pub const STRICT_ROW: &str = "strict_by_default";

pub fn rows(snapshot: &RecordSnapshot) -> RuleRows {
    let mut tables = Tables::default();
    tables.update(KINDS.map(|kind| snapshot.records(kind)));
    let rule_row = |rule: &Rule| {
        let mut row = json!(rule);
        row["actions"] = action_rows(&rule.actions);
        row
    };
    let others = Definitions {
        resources: tables.resources.all(),
        shared_actions: tables.shared_actions.all(),
        rules: Vec::new(),
    };
    let mut rows =
        RuleRows { rules: tables.rules.by_id.values().map(rule_row).collect(), resources: others.resource_rows() };
    let has_templates = |row: &&mut Value| {
        row["shared_actions"].is_array() || TEMPLATES_OF_SOURCES.iter().any(|name| !row["config"][name].is_null())
    };
    rows.rules
        .iter_mut()
        .chain(rows.resources.iter_mut().filter(has_templates))
        .for_each(|row| row[STRICT_ROW] = true.into());
    rows
}

fn action_rows(actions: &[Action]) -> Value {
    let row = |Action { id, name, params, fallbacks }: &Action| json!({"id": id, "name": name, "fallbacks": action_rows(fallbacks), "args": params});
    actions.iter().map(row).collect()
}

pub fn read_rule(row: &Value) -> Result<Rule, String> {
    let fields = Fields::from_json(row, "a rule")?;
    fields.require(&["id", "rawsql", "actions"])?;
    let created_at = lenient::time(&row["created_at"]).unwrap_or(0);
    fields.apply_to_rule(Rule {
        id: fields.text("id")?.unwrap_or_default(),
        // EMQX 5 spells it so. `enabled` wins.
        enabled: row["enable"] != false,
        created_at,
        annotations: row["annotations"].as_object().cloned().unwrap_or_default(),
        ..Rule::default()
    })
}

pub fn read_resource(row: &Value) -> Result<Resource, String> {
    let fields = Fields::from_json(row, "a resource")?;
    fields.require(&["id", "type"])?;
    let created_at = lenient::time(&row["created_at"]).unwrap_or(0);
    fields.apply_to_resource(Resource {
        id: fields.text("id")?.unwrap_or_default(),
        created_at,
        disabled: row["disabled"] == true,
        annotations: row["annotations"].as_object().cloned().unwrap_or_default(),
        ..Resource::default()
    })
}

/// Reads the shared actions in the row of a resource. They use that resource.
pub fn read_shared_actions(row: &Value) -> Result<Vec<SharedAction>, String> {
    let read = Option::<Vec<SharedAction>>::deserialize(&row["shared_actions"]);
    let mut all =
        read.map_err(|_| "shared_actions must be an array of objects with id, name and params")?.unwrap_or_default();
    all.iter_mut().for_each(|action| drop(action.params.0.insert("$resource".into(), row["id"].clone())));
    Ok(all)
}
