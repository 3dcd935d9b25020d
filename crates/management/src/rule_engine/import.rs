//! Reads the rules and resources of an export or of the database of EMQ X 4.4 into a draft, and returns its records.

use std::path::Path;

use config::Settings;
use emqx4::{ImportedData, Record, RuleRows, lenient};
use integration::defaults::HasParams;
use integration::environment::Environment;
use integration::form::Params;
use integration::{catalog, warnings};
use node::Node;
use serde_json::{Value, json};

use super::check::Checked;
use super::draft::{Draft, Origin};
use super::export::{STRICT_ROW, read_resource, read_rule, read_shared_actions};
use super::risk::AtRisk;
use super::tables::{KINDS, Tables};

/// One import of rules and resources. It works with or without a running node.
pub struct RuleImport(Draft);

impl RuleImport {
    /// Creates an import. Uploaded files are stored below `scratch` while they are checked.
    pub fn new(settings: &Settings, scratch: &Path) -> RuleImport {
        let mut draft = Draft::new(&Tables::default(), Environment::new(&settings.node.name, scratch), Origin::Import);
        draft.root = settings.root.clone();
        RuleImport(draft)
    }

    pub fn with_stored_definitions(mut self, node: &Node) -> RuleImport {
        self.0.before.update(node.records_of_kinds(KINDS));
        self.0.tables = self.0.before.unchanged();
        self
    }

    /// Converts the rows into records, and returns the buffers that these could harm. An invalid rule or resource is listed in
    /// [`ImportedData::others`], with the cause.
    pub fn convert(mut self, data: &mut ImportedData) -> Vec<AtRisk> {
        let RuleRows { rules, mut resources } = std::mem::take(&mut data.rule_rows);
        // A source needs the resource in its `connection`.
        resources.sort_by_key(|row| row["config"]["connection"].is_string());
        for row in &resources {
            if let Some(resource) = self.add(data, "resources", row, read_resource(row)) {
                report_ignored_params(data, "resources", &resource.id, &resource.type_name, &resource.config);
            }
            let skip = |why| note(data, "shared actions", format!("of {} ({why})", row["id"]));
            for action in read_shared_actions(row).map_err(skip).unwrap_or_default() {
                let own = json!({"id": action.id, "created_at": action.created_at, STRICT_ROW: row[STRICT_ROW]});
                self.add(data, "shared actions", &own, Ok(action));
            }
        }
        for row in &rules {
            if let Some(rule) = self.add(data, "rules", row, read_rule(row)) {
                rule.all_actions().for_each(|it| report_ignored_params(data, "rules", &rule.id, &it.name, &it.params));
            }
        }
        // The remaining records keep the buffers of the replaced actions, so they come first.
        let (at_risk, writes) = (self.0.finish(), std::mem::take(&mut self.0.writes));
        data.rule_records.splice(..0, writes.into_iter().map(|(key, value)| record("", key, value, 0)));
        at_risk
    }

    fn add<T: Checked>(
        &mut self,
        data: &mut ImportedData,
        kind: &'static str,
        row: &Value,
        read: Result<T, String>,
    ) -> Option<T> {
        let checked = read.and_then(|mut definition| {
            if row[STRICT_ROW] != true {
                HasParams::keep_former_texts(&mut definition);
            }
            definition.complete_and_check(&mut self.0)?;
            self.0.put(definition.clone()).map(|()| definition)
        });
        let skip = |why: String| {
            // Removes the list of known types from the error text, because an export may cause this error many times.
            let why = why.split(catalog::BEFORE_KNOWN).next().unwrap_or_default();
            note(data, kind, format!("{} ({why})", row["id"].as_str().unwrap_or("without an id")));
        };
        let (definition, (key, value)) = (checked.map_err(skip).ok()?, self.0.writes.pop_first()?);
        data.rule_records.push(record(kind, key, value, lenient::time(&row["created_at"]).unwrap_or(0)));
        Some(definition)
    }
}

fn record(kind: &'static str, key: Vec<u8>, value: Option<Value>, written_at: u64) -> Record {
    Record { kind, key, value: value.unwrap_or_default().to_string().into_bytes(), written_at }
}

fn note(data: &mut ImportedData, kind: &str, text: String) {
    data.others.entry(kind.to_owned()).or_default().insert(text);
}

/// Reports the parameters of an action or a resource that have no effect in FlockMQ.
fn report_ignored_params(data: &mut ImportedData, kind: &str, id: &str, type_name: &str, params: &Params) {
    for name in warnings::ineffective_param_names(type_name, params) {
        note(data, &format!("parameters of {kind}"), format!("{id} ({name})"));
    }
}
