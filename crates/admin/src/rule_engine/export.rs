//! Rules and resources as the rows of an export. EMQ X 4.4 ignores the fields that it does not write itself.

use emqx4::{RuleRows, lenient};
use integration::definition::{Action, Resource, Rule};
use node::RecordSnapshot;
use serde_json::{Value, json};

use super::fields::Fields;
use super::records::{Definition, decode};

pub fn rows(snapshot: &RecordSnapshot) -> RuleRows {
    RuleRows {
        rules: rows_of(snapshot, |rule: Rule| {
            let mut row = json!(rule);
            row["actions"] = action_rows(&rule.actions);
            row
        }),
        resources: rows_of(snapshot, |resource: Resource| json!(resource)),
    }
}

fn rows_of<T: Definition>(snapshot: &RecordSnapshot, row: fn(T) -> Value) -> Vec<Value> {
    snapshot.records(T::KIND).values().filter_map(|record| decode(record)).map(row).collect()
}

fn action_rows(actions: &[Action]) -> Value {
    let row = |Action { id, name, params, fallbacks }: &Action| json!({"id": id, "name": name, "fallbacks": action_rows(fallbacks), "args": params});
    actions.iter().map(row).collect()
}

pub fn read_rule(row: &Value, now: u64) -> Result<Rule, String> {
    let fields = Fields::from_json(row, "a rule")?;
    fields.require(&["id", "rawsql", "actions"])?;
    let created_at = lenient::time(&row["created_at"]).unwrap_or(now);
    fields.apply_to_rule(Rule {
        id: fields.text("id")?.unwrap_or_default(),
        enabled: true,
        created_at,
        ..Rule::default()
    })
}

pub fn read_resource(row: &Value, now: u64) -> Result<Resource, String> {
    let fields = Fields::from_json(row, "a resource")?;
    fields.require(&["id", "type"])?;
    let created_at = lenient::time(&row["created_at"]).unwrap_or(now);
    fields.apply_to_resource(Resource { id: fields.text("id")?.unwrap_or_default(), created_at, ..Resource::default() })
}
