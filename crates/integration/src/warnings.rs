//! Warnings about the parameters of actions and resources that are accepted, but do not have the effect that they suggest
//! (decisions/rules.md#strict-values-and-parameters).
//!
//! A warning names parameters and placeholders. It quotes no value, which may be a secret.

mod mistakes;
mod names;
mod placeholders;
#[cfg(test)]
mod tests;

use rules::{Selection, Statement};
use serde_json::Value;

use crate::catalog::{self, ACTION_TYPES};
use crate::component::{ActionType, Behaviour};
use crate::definition::{Action, Resource, Rule};
use crate::form::{Field, FieldKind, Params};
use crate::former::{self, ParamSupport};
use crate::sinks::http;
pub use mistakes::{refuse_resource_mistakes, refuse_rule_mistakes};
pub(crate) use names::shorten_name;
pub use names::{MISSPELT, unknown_name_warning};

/// Maximum number of warnings for one rule or resource.
const WARNINGS_MAX: usize = 30;
const SWITCHED_OFF: &str =
    "the resource is disabled, so the records of its actions wait. When a buffer is full, its publishers wait too";

/// Returns the warnings about the actions of a rule. `resources` are those that the actions use.
pub fn warnings_for_actions(statement: &Statement, actions: &[Action], resources: &[Resource]) -> Vec<String> {
    let mut all = Vec::new();
    let mut stack = numbered_actions("", actions);
    while let Some((number, action)) = stack.pop() {
        stack.extend(numbered_actions(&format!("{number}."), &action.fallbacks));
        let Ok(kind) = catalog::action_type(&action.name) else { continue };
        let resource = resources.iter().find(|resource| Some(&*resource.id) == action.resource());
        let config = resource.map(|resource| resource.config.clone()).unwrap_or_default();
        let found = action_warnings(kind, &action.params, &config, statement.selection());
        all.extend(found.into_iter().map(|text| format!("action {number} ({}): {text}", kind.name)));
    }
    dedup_and_limit(all)
}

/// Returns the actions with their position numbers, in reverse order for use as a stack.
fn numbered_actions<'a>(prefix: &str, actions: &'a [Action]) -> Vec<(String, &'a Action)> {
    actions.iter().enumerate().rev().map(|(at, action)| (format!("{prefix}{}", at + 1), action)).collect()
}

fn action_warnings(kind: &ActionType, own: &Params, resource: &Params, selection: &Selection) -> Vec<String> {
    let fields: Vec<_> = catalog::all_action_fields(kind).copied().collect();
    let resource_types = kind.resource_types.iter().filter_map(|name| catalog::resource_type(name).ok());
    let of_resource: Vec<_> = resource_types.flat_map(|row| row.fields).map(|field| field.name).collect();
    let mut found = parameter_warnings(kind.name, &fields, own, ("resource", &of_resource));
    let (params, unused) = former::apply_legacy_params(kind, own, resource);
    let params = params.complete(&fields).unwrap_or(params);
    found.extend(unused);
    if kind.name == http::DATA_TO_WEBSERVER.name
        && let method @ ("GET" | "DELETE") = params.text("method")
        && !params.text("body").is_empty()
    {
        found.push(format!("`body` has no effect with `{method}`"));
    }
    if params.is_at_least_once() && !params.text("buffer_mode").is_empty() {
        found.push("`buffer_mode` has no effect with `at_least_once`".into());
    }
    let added = matches!(kind.behaviour, Behaviour::Send(_)).then_some("record_id");
    let selection = Selection::new(selection.paths().chain(added));
    found.extend(placeholders::check_action_templates(kind.name, &fields, &params, &selection));
    found
}

/// Returns the warnings about the `config` of a resource.
pub fn for_resource(resource: &Resource) -> Vec<String> {
    let Ok(kind) = catalog::resource_type(&resource.type_name) else { return Vec::new() };
    let actions = ACTION_TYPES.iter().filter(|action| action.resource_types.contains(&kind.name));
    let of_action: Vec<_> =
        actions.flat_map(|action| catalog::all_action_fields(action)).map(|field| field.name).collect();
    let mut found = parameter_warnings(kind.name, kind.fields, &resource.config, ("action", &of_action));
    if kind.name == http::WEB_HOOK.name {
        found.extend(http::former::merge_legacy_params(&Params::default(), &resource.config).1);
    }
    if resource.disabled && !of_action.is_empty() {
        found.push(SWITCHED_OFF.into());
    }
    found.extend(placeholders::check_resource_templates(kind.fields, &resource.config));
    dedup_and_limit(found)
}

/// Returns warnings about changed values of a resource that have no effect, because actions override them.
pub fn for_resource_change<'a>(
    rules: impl Iterator<Item = &'a Rule>,
    earlier: &Resource,
    changed: &Resource,
) -> Vec<String> {
    let mut all = Vec::new();
    let general = for_resource(changed);
    for rule in rules {
        for action in rule.all_actions().filter(|action| action.resource() == Some(&changed.id)) {
            let Ok(kind) = catalog::action_type(&action.name) else { continue };
            let [before, now] =
                [earlier, changed].map(|it| former::apply_legacy_params(kind, &action.params, &it.config).1);
            let new = now.iter().filter(|text| !before.contains(text) && !general.contains(text));
            all.extend(new.map(|text| format!("rule {}: {text}", rule.id)));
        }
    }
    dedup_and_limit(all)
}

/// Returns the names of the parameters of an action or a resource that have no effect.
pub fn ineffective_param_names<'a>(type_name: &'a str, params: &'a Params) -> impl Iterator<Item = &'a str> {
    let of_action = catalog::action_type(type_name).into_iter().flat_map(catalog::all_action_fields);
    let of_resource = catalog::resource_type(type_name).into_iter().flat_map(|row| row.fields);
    let fields: Vec<_> = of_action.chain(of_resource).map(|field| field.name).collect();
    let idle = non_empty_params(params).filter(move |(name, value)| {
        !fields.contains(name) && former::param_support(type_name, name, value) != ParamSupport::Works
    });
    idle.map(|(name, _)| name)
}

/// Warns about parameters. `partner` has the parameter names of the action's resource, or of the resource's action.
fn parameter_warnings(type_name: &str, fields: &[Field], params: &Params, partner: (&str, &[&str])) -> Vec<String> {
    let known: Vec<_> =
        fields.iter().map(|field| field.name).chain(former::supported_legacy_names(type_name)).collect();
    let mut found = Vec::new();
    for (name, value) in non_empty_params(params) {
        if found.len() >= WARNINGS_MAX {
            break;
        }
        match (fields.iter().find(|field| field.name == name), former::param_support(type_name, name, value)) {
            (Some(field), _) => found.extend(value_warnings(field, params)),
            (None, ParamSupport::Works) => {}
            (None, ParamSupport::Ignored) => found.push(no_effect_warning(name)),
            (None, ParamSupport::Unknown) if partner.1.contains(&name) => {
                found.push(format!("`{name}` has no effect here; it is a parameter of the {}", partner.0));
            }
            (None, ParamSupport::Unknown) => found.push(unknown_name_warning(name, &known)),
        }
    }
    found
}

fn value_warnings(field: &Field, params: &Params) -> Vec<String> {
    let (name, text) = (field.name, params.scalar(field.name));
    match field.kind {
        FieldKind::Rows(fields) => {
            let of_row = |row| parameter_warnings("", fields, &row, ("", &[]));
            params.rows(name).flat_map(of_row).map(|text| format!("{name}: {text}")).collect()
        }
        // Warns only below 1000: a user who writes `120` may mean seconds, but `5000` surely means milliseconds.
        FieldKind::Duration if text.trim().parse().is_ok_and(|number: u64| (100..1_000).contains(&number)) => {
            vec![format!("`{name}` has no unit, so it is {} milliseconds", text.trim())]
        }
        // These fields have no effect, and exist only for compatibility with exports of EMQ X 4.4.
        _ if field.description[0].starts_with("No effect")
            && field.default != Some(&text)
            && (name != "ciphers" || params.flag("ssl")) =>
        {
            vec![no_effect_warning(name)]
        }
        _ => Vec::new(),
    }
}

/// Returns the parameters that are not empty. Forms also send their empty fields.
fn non_empty_params(params: &Params) -> impl Iterator<Item = (&str, &Value)> {
    params.0.iter().filter(|(_, value)| !value.is_null() && *value != "").map(|(name, value)| (&**name, value))
}

fn no_effect_warning(name: &str) -> String {
    format!("`{}` has no effect in FlockMQ", shorten_name(name))
}

pub(crate) fn invalid_value_warning(name: &str) -> String {
    format!("`{}` is not valid, and has no effect", shorten_name(name))
}

fn dedup_and_limit(all: Vec<String>) -> Vec<String> {
    let mut kept = Vec::new();
    for text in all {
        if kept.len() < WARNINGS_MAX && !kept.contains(&text) {
            kept.push(text);
        }
    }
    kept
}
