//! Warnings about placeholders that never have a value, or whose value is not escaped.

use rules::{Dialect, Selection, Template};
use serde_json::Value;

use super::WARNINGS_MAX;
use super::names::{most_similar_name, shorten_name};
use crate::form::{Field, FieldKind, Params};
use crate::sinks::sql;

/// The columns that the templates of a source have.
const SOURCE_COLUMNS: [&str; 7] = ["key", "value", "headers", "topic", "partition", "offset", "ts"];

pub(super) fn check_action_templates(
    action: &str,
    fields: &[Field],
    params: &Params,
    selection: &Selection,
) -> Vec<String> {
    let mut found = Vec::new();
    for Field { name, .. } in fields {
        let text = params.text(name);
        let templates = match (action, *name) {
            (_, "$resource") => continue,
            // These placeholders are optional, or read the original message.
            (_, "user_properties") if text == "${user_properties}" || text.contains("'User-Property'") => continue,
            (_, "sql") => sql::templates_in(action, text),
            // Only the key `username` must be selected by the rule. The keys `clientid` and `topic` can come from the event.
            ("data_to_kafka", "key") if text == "username" => vec!["${username}".to_owned()],
            _ => params.0.get(*name).map(strings_in_json).unwrap_or_default(),
        };
        let templates: Vec<_> = match params.dialect() {
            Dialect::Classic => templates,
            // These actions have a default for a missing QoS or flag.
            Dialect::Extended if matches!(*name, "target_qos" | "target_retain") => continue,
            Dialect::Extended => templates.iter().map(|text| in_classic_form(text)).collect(),
        };
        let bodies = match (action, *name) {
            // A MongoDB document is parsed before values are inserted, so it needs no escaping.
            ("data_to_mongo", _) => Vec::new(),
            (_, "body" | "payload_tmpl") => vec![text],
            (_, "cmd") => text.split_ascii_whitespace().filter(|word| word.contains('"')).collect(),
            _ => Vec::new(),
        };
        let missing = missing_value_warnings(&templates, selection, "is not selected by the statement");
        let all = missing.into_iter().chain(bodies.into_iter().filter_map(unescaped_value_warning));
        found.extend(all.map(|text| format!("{name}: {text}")));
    }
    found
}

/// Returns the names of all placeholders of an action.
pub(super) fn names_in_params(params: &Params) -> Vec<String> {
    let all: String = params.0.values().flat_map(strings_in_json).map(|text| in_classic_form(&text)).collect();
    Template::names_in(&all).map(str::to_owned).collect()
}

/// Rewrites the placeholders of an extended template, and removes those that always have a value.
fn in_classic_form(text: &str) -> String {
    let names = Template::names_in(text).map(|name| name.strip_prefix('.').unwrap_or(name).replace('\'', ""));
    names.filter(|name| !matches!(name.as_str(), "" | "$")).map(|name| format!("${{{name}}}")).collect()
}

pub(super) fn check_resource_templates(fields: &[Field], config: &Params) -> Vec<String> {
    let mut found = Vec::new();
    let texts = fields.iter().filter(|field| matches!(field.kind, FieldKind::Text | FieldKind::LongText));
    for field in texts.filter(|field| !matches!(field.name, "base_path" | "local_topic" | "local_payload")) {
        let takes_node = matches!(field.name, "clientid" | "mountpoint");
        if Template::names_in(config.text(field.name)).any(|name| name != "node" || !takes_node) {
            found.push(format!("`{}` is no template, so its placeholder stays as it is", field.name));
        }
    }
    for row in config.rows("topic_mapping") {
        let templates = ["mqtt_topic", "payload_tmpl"].map(|name| row.text(name).to_owned());
        let missing =
            missing_value_warnings(&templates, &Selection::new(SOURCE_COLUMNS), "is no part of a Kafka record");
        let all = missing.into_iter().chain(unescaped_value_warning(row.text("payload_tmpl")));
        found.extend(all.map(|text| format!("topic_mapping: {text}")));
    }
    found
}

/// Returns all strings in a JSON value, including object keys. The recursion is safe, as the JSON parser limits the depth.
fn strings_in_json(value: &Value) -> Vec<String> {
    match value {
        Value::String(text) => vec![text.clone()],
        Value::Array(items) => items.iter().flat_map(strings_in_json).collect(),
        Value::Object(pairs) => pairs.keys().cloned().chain(pairs.values().flat_map(strings_in_json)).collect(),
        _ => Vec::new(),
    }
}

fn missing_value_warnings(templates: &[String], selection: &Selection, cause: &str) -> Vec<String> {
    let known: Vec<_> = selection.paths().collect();
    let warning = |name: &str| {
        let shown = shorten_name(name);
        if name.split('.').any(|key| key.contains('[') && key.ends_with(']')) {
            return Some(format!("`${{{shown}}}` has an index, which a placeholder cannot have"));
        }
        if selection.can_have_value(name) {
            return None;
        }
        let hint = most_similar_name(&shown, &known).map(|other| format!("; did you mean `${{{other}}}`?"));
        Some(format!("`${{{shown}}}` {cause}, so it is always missing{}", hint.unwrap_or_default()))
    };
    templates.iter().flat_map(|text| Template::names_in(text)).filter_map(warning).take(WARNINGS_MAX).collect()
}

fn unescaped_value_warning(body: &str) -> Option<String> {
    let name = shorten_name(Template::unescaped_in_quotes(body)?);
    Some(format!("`${{{name}}}` stands in quotes in a text that is not JSON, so its value is not escaped"))
}
