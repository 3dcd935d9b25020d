//! The parts of a request under their former names, and in the resource. EMQ X 4.x merges the resource into the action.
//!
//! The resource gives a part only where the action has none. Release 0.3 has stored the defaults too, so its actions send what they did.

use std::collections::BTreeSet;

use serde_json::Value;

use super::action::{DATA_TO_WEBSERVER, normal_name, templates};
use crate::form::Params;
use crate::warnings::{invalid, short};

const CONTENT_TYPE: &str = "content-type";
/// Each header of a resource is checked together with those before it.
const HEADERS_MAX: usize = 100;

/// The reason for which a value is left out.
enum Unused {
    Invalid,
    Overridden,
}

/// Returns the parameters with these parts, and a warning for each one that is left out.
pub fn apply(own: &Params, resource: &Params) -> (Params, Vec<String>) {
    let Ok(mut params) = own.complete(DATA_TO_WEBSERVER.fields) else { return (own.clone(), Vec::new()) };
    let mut warnings = Vec::new();
    let mut is_set =
        BTreeSet::from_iter(["body", "method", "path"].into_iter().filter(|it| given(own, it).is_some()));
    let mut has_default_type = given(own, "headers").is_none();
    let mut note = |name: &str, outcome| match outcome {
        Ok(()) => {}
        Err(Unused::Invalid) => warnings.push(invalid(name)),
        Err(Unused::Overridden) => {
            warnings.push(format!("`{}` has no effect, because the action has another value", short(name)));
        }
    };
    for (from, name, field) in [
        (own, "payload_tmpl", "body"),
        (resource, "body", "body"),
        (resource, "payload_tmpl", "body"),
        (resource, "method", "method"),
        (resource, "path", "path"),
    ] {
        if let Some(value) = given(from, name) {
            note(name, take_field(&mut params, field, value, &mut is_set));
        }
    }
    if let Some(value) = given(own, "content_type") {
        note("content_type", take_header(&mut params, CONTENT_TYPE, value, &mut has_default_type));
    }
    match given(resource, "headers") {
        Some(Value::Object(headers)) if headers.len() <= HEADERS_MAX => {
            for (name, value) in headers {
                note(
                    &format!("headers.{name}"),
                    take_header(&mut params, name, value, &mut has_default_type),
                );
            }
        }
        // Erlang writes an empty object as an empty array.
        Some(other) if other.as_array().is_none_or(|items| !items.is_empty()) => {
            note("headers", Err(Unused::Invalid));
        }
        _ => {}
    }
    if let Some(value) = given(resource, "content_type") {
        note("content_type", take_header(&mut params, CONTENT_TYPE, value, &mut has_default_type));
    }
    (params, warnings)
}

/// Removes the defaults that the check of an action has added to the `written` parameters where they would hide such a part.
pub fn remove_hiding_defaults(checked: &mut Params, written: &Params, resource: &Params) {
    let wanted = apply(written, resource).0;
    let is_hiding =
        |name: &&str| given(written, name).is_none() && checked.0.get(*name) != wanted.0.get(*name);
    for name in Vec::from_iter(["method", "headers"].into_iter().filter(is_hiding)) {
        checked.0.shift_remove(name);
    }
}

fn given<'a>(params: &'a Params, name: &str) -> Option<&'a Value> {
    params.0.get(name).filter(|value| !value.is_null() && *value != "")
}

fn take_field<'a>(
    params: &mut Params,
    name: &'a str,
    value: &Value,
    is_set: &mut BTreeSet<&'a str>,
) -> Result<(), Unused> {
    let changed = with(params, name, value.clone())?;
    if !is_set.insert(name) && params.text(name) != changed.text(name) {
        return Err(Unused::Overridden);
    }
    *params = changed;
    Ok(())
}

fn take_header(
    params: &mut Params,
    name: &str,
    value: &Value,
    has_default_type: &mut bool,
) -> Result<(), Unused> {
    let (mut headers, normal) =
        (params.0["headers"].as_object().cloned().unwrap_or_default(), normal_name(name));
    headers.retain(|own, text| {
        let is_replaceable = *text == *value || (normal == CONTENT_TYPE && *has_default_type);
        normal_name(own) != normal || !is_replaceable
    });
    if headers.keys().any(|own| normal_name(own) == normal) {
        return Err(Unused::Overridden);
    }
    headers.insert(name.to_owned(), value.clone());
    *params = with(params, "headers", headers.into())?;
    *has_default_type &= normal != CONTENT_TYPE;
    Ok(())
}

/// Returns the parameters with another value, if they still make a request.
fn with(params: &Params, name: &str, value: Value) -> Result<Params, Unused> {
    let mut changed = params.clone();
    changed.0.insert(name.into(), value);
    let checked = changed.check(DATA_TO_WEBSERVER.fields).and_then(|()| templates(&changed));
    checked.map(|_| changed).map_err(|_| Unused::Invalid)
}
