//! The types of actions, resources and events, with the descriptions of their parameters for input forms.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use integration::catalog::{self, ACTION_TYPES, RESOURCE_TYPES};
use integration::component::{ActionType, ResourceType};
use integration::form::{Field, FieldKind, Label};
use management::Admin;
use rules::{Column, EventType};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};

use crate::rest::{Answer, Code, Endpoint, Refusal, Request, Result, endpoint_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/actions" actions, "Lists the types of actions with their parameters." -> Vec<ActionForm> where ["for"];
    GET "/api/v4/actions/{name}" action, "Returns a type of action." -> ActionForm;
    GET "/api/v4/resource_types" resource_types, "Lists the types of resources with their parameters." -> Vec<ResourceForm>;
    GET "/api/v4/resource_types/{name}" resource_type, "Returns a type of resource." -> ResourceForm;
    GET "/api/v4/rule_events" events, "Lists the events that rules can select, with their columns." -> Vec<EventForm>;
    GET "/api/v4/rule_functions" functions, "Lists the functions of rules with their parameters." -> Vec<String>;
};

#[derive(Serialize, JsonSchema)]
struct ActionForm {
    name: &'static str,
    app: &'static str,
    category: &'static str,
    r#for: &'static str,
    /// The types of resources that it can use.
    types: &'static [&'static str],
    title: Translations,
    description: Translations,
    params: BTreeMap<&'static str, Value>,
}

#[derive(Serialize, JsonSchema)]
struct ResourceForm {
    name: &'static str,
    provider: &'static str,
    title: Translations,
    description: Translations,
    params: BTreeMap<&'static str, Value>,
}

#[derive(Serialize, JsonSchema)]
struct EventForm {
    event: &'static str,
    title: Translations,
    description: Translations,
    columns: Vec<&'static str>,
    /// An example for `ctx` of a test.
    test_columns: Value,
    sql_example: &'static str,
}

#[derive(Serialize, JsonSchema)]
struct Translations {
    en: &'static str,
    zh: &'static str,
}

fn to_translations([en, zh]: Label) -> Translations {
    Translations { en, zh }
}

async fn actions(_: &Admin, request: Request) -> Result<Answer> {
    let fits = |row: &&ActionType| request.query("for").is_none_or(|event| ["$any", event].contains(&row.for_events));
    let mut all: Vec<_> = ACTION_TYPES.iter().copied().filter(fits).map(action_form).collect();
    all.sort_by_key(|form| form.name);
    Answer::data(&all)
}

async fn action(_: &Admin, request: Request) -> Result<Answer> {
    answer_or_not_found(&request, catalog::action_type(&request.path_part("name")).map(action_form))
}

async fn resource_types(_: &Admin, _: Request) -> Result<Answer> {
    Answer::items(RESOURCE_TYPES.iter().copied().map(resource_form))
}

async fn resource_type(_: &Admin, request: Request) -> Result<Answer> {
    answer_or_not_found(&request, catalog::resource_type(&request.path_part("name")).map(resource_form))
}

/// Answers with the found type. On the HTTP ports an unknown name gives HTTP 404 like an unknown path, as in 4.4.
fn answer_or_not_found(request: &Request, found: std::result::Result<impl Serialize, String>) -> Result<Answer> {
    match found {
        Ok(form) => Answer::data(&form),
        Err(_) if request.needs_emqx4_format() => Ok(Answer::Text(StatusCode::NOT_FOUND, "Not found.".into())),
        Err(why) => Err(Refusal::new(Code::NotFound, "not_found", why)),
    }
}

async fn events(_: &Admin, _: Request) -> Result<Answer> {
    Answer::data(&EventType::ALL.map(|event| {
        let mut example = Vec::new();
        event.test_columns().write_json(&mut example);
        EventForm {
            event: event.topic(),
            title: to_translations(event.title()),
            description: to_translations(event.description()),
            columns: event.example_columns().into_iter().map(Column::name).collect(),
            test_columns: serde_json::from_slice(&example).expect("a value writes valid JSON"),
            sql_example: event.sql_example(),
        }
    }))
}

async fn functions(_: &Admin, _: Request) -> Result<Answer> {
    Answer::items(rules::signatures())
}

fn action_form(row: &ActionType) -> ActionForm {
    // Position 0 belongs to the field `$resource`, so an action without a resource starts at 1.
    let positions = usize::from(row.resource_types.is_empty())..;
    ActionForm {
        name: row.name,
        app: row.app,
        category: row.category,
        r#for: row.for_events,
        types: row.resource_types,
        title: to_translations(row.title),
        description: to_translations(row.description),
        params: catalog::all_action_fields(row).zip(positions).map(field_form).collect(),
    }
}

fn resource_form(&ResourceType { name, provider, title, description, fields, .. }: &ResourceType) -> ResourceForm {
    let params = fields.iter().zip(1..).map(field_form).collect();
    ResourceForm { name, provider, title: to_translations(title), description: to_translations(description), params }
}

fn field_form((field, order): (&Field, usize)) -> (&'static str, Value) {
    let mut form = match field.kind {
        FieldKind::Text if field.name == "url" => json!({"type": "string", "format": "url"}),
        FieldKind::Text | FieldKind::Duration | FieldKind::Bytes => json!({"type": "string"}),
        FieldKind::LongText => json!({"type": "string", "input": "textarea"}),
        FieldKind::Password => json!({"type": "password"}),
        FieldKind::Number(..) => json!({"type": "number"}),
        FieldKind::Flag => json!({"type": "boolean"}),
        FieldKind::Choice(words) => json!({"type": "string", "enum": words}),
        FieldKind::Suggested(examples) => {
            let examples: Value = examples.parse().unwrap_or_default();
            let first = if examples[0].is_boolean() { "boolean" } else { "number" };
            json!({"type": [first, "string"], "input": "editable_select", "enum": examples})
        }
        FieldKind::Object => json!({"type": "object", "schema": {}}),
        FieldKind::Rows(fields) => {
            let schema: Value = fields.iter().zip(1..).map(field_form).collect();
            json!({"type": "array", "items": {"type": "object", "schema": schema}})
        }
        FieldKind::File => json!({"type": "file"}),
    };
    form["order"] = order.into();
    form["required"] = field.is_required.into();
    form["title"] = json!(to_translations(field.title));
    form["description"] = json!(to_translations(field.description));
    // These defaults depend on other parameters, or on the disks.
    let usual = match field.name {
        "delivery" => Some("at_least_once"),
        "max_buffer_bytes" | "max_total_bytes" => Some(""),
        _ => None,
    };
    if let Some(default) = field.default_value().or(usual.map(Value::from)) {
        form["default"] = default;
    }
    if field.is_advanced {
        form["advanced"] = true.into();
    }
    (field.name, form)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::check_reference_page;
    use management::rule_engine::metrics::Snapshot;

    const INTRODUCTION: &str = r#"# Actions and resources of rules

Generated from `crates/integration/src/catalog.rs`. `make docs` updates this page. [Rules](../guide/rules.md) has examples.

An action is `{"name": NAME, "params": {…}, "fallbacks": [ACTION, …]}`, and a resource is `{"type": TYPE, "config": {…}}`.
A file is a path on each node, or an upload that the cluster stores: `{"file": CONTENT, "filename": NAME}`.
"#;

    const METRICS: &str = "
## Metrics

[Prometheus and OpenTelemetry](../guide/monitoring.md) get these values of each node. The labels `rule`, `action`, `resource` and `buffer`
name their subject. The buffers include those of web hooks and bridges.

| name | type | meaning |
|---|---|---|
";

    fn section(heading: &str, text: &str, fields: &[Field]) -> String {
        let head =
            if fields.is_empty() { "" } else { "\n| parameter | value | default | meaning |\n|---|---|---|---|\n" };
        format!("\n## {heading}\n\n{text}\n{head}{}", fields.iter().map(row).collect::<String>())
    }

    fn row(field: &Field) -> String {
        let value = match field.kind {
            FieldKind::Number(min, max) => format!("{min} to {max}"),
            FieldKind::Choice(words) => format!("`{}`", words.join("`, `")),
            FieldKind::Suggested(_) => "value or template".into(),
            FieldKind::LongText => "text".into(),
            FieldKind::Rows(fields) => {
                format!("`[{{{}}}, …]`", Vec::from_iter(fields.iter().map(|it| it.name)).join(", "))
            }
            FieldKind::Flag => "`true`, `false`".into(),
            other => format!("{other:?}").to_lowercase(),
        };
        let default = match field.default {
            _ if field.is_required => "required".into(),
            None | Some("") => String::new(),
            Some(text) => format!("`{text}`"),
        };
        format!("| `{}` | {value} | {default} | {} |\n", field.name, field.description[0])
    }

    #[test]
    fn the_reference_page_lists_all_actions_resources_and_metrics() {
        let mut page = INTRODUCTION.to_owned();
        for row in ACTION_TYPES {
            let mut text = row.description[0].to_owned();
            if !row.resource_types.is_empty() {
                text += &format!(
                    " `$resource` is the id of a resource of the type `{}`.",
                    row.resource_types.join("` or `")
                );
            }
            page += &section(&format!("Action `{}`", row.name), &text, row.fields);
        }
        page +=
            &section("Buffer of an action", "Each action with a resource also has these parameters.", catalog::BUFFER);
        for row in RESOURCE_TYPES {
            page += &section(&format!("Resource `{}`", row.name), row.description[0], row.fields);
        }
        page += METRICS;
        for metric in Snapshot::default().metrics() {
            page += &format!("| `{}` | {} | {} |\n", metric.prometheus_name(), metric.prometheus_type(), metric.help);
        }
        check_reference_page("rule-actions.md", &page);
    }
}
