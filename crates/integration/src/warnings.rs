//! Warnings about the parameters of actions and resources that are accepted, but do not have the effect that they suggest (ADR 0068).
//!
//! A warning names parameters and placeholders. It quotes no value, which may be a secret.

mod names;
mod placeholders;
#[cfg(test)]
mod tests;

use rules::{Selection, Statement};
use serde_json::Value;

use crate::catalog::{self, ACTION_TYPES};
use crate::component::{ActionType, Behaviour};
use crate::definition::{Action, Resource, Rule};
use crate::form::{Field, Kind, Params};
use crate::former::{self, Fate};
use crate::sinks::http;
pub(crate) use names::short;
pub use names::unknown;

/// For one rule or resource.
const WARNINGS_MAX: usize = 30;

/// Returns the warnings about the actions of a rule. `resources` are those that the actions use.
pub fn of_actions(statement: &Statement, actions: &[Action], resources: &[Resource]) -> Vec<String> {
    let mut all = Vec::new();
    let mut stack = numbered("", actions);
    while let Some((number, action)) = stack.pop() {
        stack.extend(numbered(&format!("{number}."), &action.fallbacks));
        let Ok(kind) = catalog::action_type(&action.name) else { continue };
        let resource = resources.iter().find(|resource| Some(&*resource.id) == action.resource());
        let config = resource.map(|resource| resource.config.clone()).unwrap_or_default();
        let found = of_action(kind, &action.params, &config, statement.selection());
        all.extend(found.into_iter().map(|text| format!("action {number} ({}): {text}", kind.name)));
    }
    limited(all)
}

/// Returns the actions with their numbers, the last one first.
fn numbered<'a>(prefix: &str, actions: &'a [Action]) -> Vec<(String, &'a Action)> {
    actions.iter().enumerate().rev().map(|(at, action)| (format!("{prefix}{}", at + 1), action)).collect()
}

fn of_action(kind: &ActionType, own: &Params, resource: &Params, selection: &Selection) -> Vec<String> {
    let fields: Vec<_> = catalog::fields_of(kind).copied().collect();
    let resource_types = kind.resource_types.iter().filter_map(|name| catalog::resource_type(name).ok());
    let of_resource: Vec<_> = resource_types.flat_map(|row| row.fields).map(|field| field.name).collect();
    let mut found = of_parameters(kind.name, &fields, own, ("resource", &of_resource));
    let (params, unused) = former::apply(kind, own, resource);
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
    found.extend(placeholders::of_action(kind.name, &fields, &params, &selection));
    found
}

/// Returns the warnings about the `config` of a resource.
pub fn of_resource(resource: &Resource) -> Vec<String> {
    let Ok(kind) = catalog::resource_type(&resource.type_name) else { return Vec::new() };
    let actions = ACTION_TYPES.iter().filter(|action| action.resource_types.contains(&kind.name));
    let of_action: Vec<_> =
        actions.flat_map(|action| catalog::fields_of(action)).map(|field| field.name).collect();
    let mut found = of_parameters(kind.name, kind.fields, &resource.config, ("action", &of_action));
    if kind.name == http::WEB_HOOK.name {
        found.extend(http::former::apply(&Params::default(), &resource.config).1);
    }
    found.extend(placeholders::of_resource(kind.fields, &resource.config));
    limited(found)
}

/// Returns the warnings about values of a changed resource that the actions of its rules do not take, as they have their own.
pub fn of_change<'a>(
    rules: impl Iterator<Item = &'a Rule>,
    earlier: &Resource,
    changed: &Resource,
) -> Vec<String> {
    let mut all = Vec::new();
    let general = of_resource(changed);
    for rule in rules {
        for action in rule.all_actions().filter(|action| action.resource() == Some(&changed.id)) {
            let Ok(kind) = catalog::action_type(&action.name) else { continue };
            let [before, now] =
                [earlier, changed].map(|it| former::apply(kind, &action.params, &it.config).1);
            let new = now.iter().filter(|text| !before.contains(text) && !general.contains(text));
            all.extend(new.map(|text| format!("rule {}: {text}", rule.id)));
        }
    }
    limited(all)
}

/// Returns the names in the parameters of an action or a resource that have no effect.
pub fn idle_names<'a>(type_name: &'a str, params: &'a Params) -> impl Iterator<Item = &'a str> {
    let of_action = catalog::action_type(type_name).into_iter().flat_map(catalog::fields_of);
    let of_resource = catalog::resource_type(type_name).into_iter().flat_map(|row| row.fields);
    let fields: Vec<_> = of_action.chain(of_resource).map(|field| field.name).collect();
    let idle = given(params).filter(move |(name, value)| {
        !fields.contains(name) && former::fate(type_name, name, value) != Fate::Works
    });
    idle.map(|(name, _)| name)
}

/// `partner` is the other half of an action and its resource, with the names of its parameters.
fn of_parameters(
    type_name: &str,
    fields: &[Field],
    params: &Params,
    partner: (&str, &[&str]),
) -> Vec<String> {
    let known: Vec<_> =
        fields.iter().map(|field| field.name).chain(former::working_names(type_name)).collect();
    let mut found = Vec::new();
    for (name, value) in given(params) {
        if found.len() >= WARNINGS_MAX {
            break;
        }
        match (fields.iter().find(|field| field.name == name), former::fate(type_name, name, value)) {
            (Some(field), _) => found.extend(of_value(field, params)),
            (None, Fate::Works) => {}
            (None, Fate::Ignored) => found.push(ignored(name)),
            (None, Fate::Unknown) if partner.1.contains(&name) => {
                found.push(format!("`{name}` has no effect here; it is a parameter of the {}", partner.0));
            }
            (None, Fate::Unknown) => found.push(unknown(name, &known)),
        }
    }
    found
}

fn of_value(field: &Field, params: &Params) -> Vec<String> {
    let (name, text) = (field.name, params.scalar(field.name));
    match field.kind {
        Kind::Rows(fields) => {
            let of_row = |row| of_parameters("", fields, &row, ("", &[]));
            params.rows(name).flat_map(of_row).map(|text| format!("{name}: {text}")).collect()
        }
        // The author of `120` may mean seconds, and that of `5000` does not.
        Kind::Duration if text.trim().parse().is_ok_and(|number: u64| (100..1_000).contains(&number)) => {
            vec![format!("`{name}` has no unit, so it is {} milliseconds", text.trim())]
        }
        // The form has these fields for the exports of 4.4.
        _ if field.description[0].starts_with("No effect")
            && field.default != Some(&text)
            && (name != "ciphers" || params.flag("ssl")) =>
        {
            vec![ignored(name)]
        }
        _ => Vec::new(),
    }
}

/// Forms send their empty fields too.
fn given(params: &Params) -> impl Iterator<Item = (&str, &Value)> {
    params
        .0
        .iter()
        .filter(|(_, value)| !value.is_null() && *value != "")
        .map(|(name, value)| (&**name, value))
}

fn ignored(name: &str) -> String {
    format!("`{}` has no effect in FlockMQ", short(name))
}

pub(crate) fn invalid(name: &str) -> String {
    format!("`{}` is not valid, and has no effect", short(name))
}

fn limited(all: Vec<String>) -> Vec<String> {
    let mut kept = Vec::new();
    for text in all {
        if kept.len() < WARNINGS_MAX && !kept.contains(&text) {
            kept.push(text);
        }
    }
    kept
}
