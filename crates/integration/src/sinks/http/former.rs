//! The parts of a request under their former names, and in the resource. EMQ X 4.x merges the resource into the action.
//!
//! The resource gives a part only where the action has the default, so an action of release 0.3 keeps the values that it has set.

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
            note(name, take_field(&mut params, field, value));
        }
    }
    if let Some(value) = given(own, "content_type") {
        note("content_type", take_header(&mut params, CONTENT_TYPE, value));
    }
    match given(resource, "headers") {
        Some(Value::Object(headers)) if headers.len() <= HEADERS_MAX => {
            for (name, value) in headers {
                note(&format!("headers.{name}"), take_header(&mut params, name, value));
            }
        }
        // Erlang writes an empty object as an empty array.
        Some(other) if other.as_array().is_none_or(|items| !items.is_empty()) => {
            note("headers", Err(Unused::Invalid));
        }
        _ => {}
    }
    if let Some(value) = given(resource, "content_type") {
        note("content_type", take_header(&mut params, CONTENT_TYPE, value));
    }
    (params, warnings)
}

fn given<'a>(params: &'a Params, name: &str) -> Option<&'a Value> {
    params.0.get(name).filter(|value| !value.is_null() && *value != "")
}

fn take_field(params: &mut Params, name: &str, value: &Value) -> Result<(), Unused> {
    let changed = with(params, name, value.clone())?;
    let default =
        DATA_TO_WEBSERVER.fields.iter().find(|field| field.name == name).and_then(|field| field.default);
    if Some(params.text(name)) != default && params.text(name) != changed.text(name) {
        return Err(Unused::Overridden);
    }
    *params = changed;
    Ok(())
}

fn take_header(params: &mut Params, name: &str, value: &Value) -> Result<(), Unused> {
    let (mut headers, normal) =
        (params.0["headers"].as_object().cloned().unwrap_or_default(), normal_name(name));
    headers.retain(|own, text| {
        let is_replaceable = *text == *value || (normal == CONTENT_TYPE && *text == "application/json");
        normal_name(own) != normal || !is_replaceable
    });
    if headers.keys().any(|own| normal_name(own) == normal) {
        return Err(Unused::Overridden);
    }
    headers.insert(name.to_owned(), value.clone());
    *params = with(params, "headers", headers.into())?;
    Ok(())
}

/// Returns the parameters with another value, if they still make a request.
fn with(params: &Params, name: &str, value: Value) -> Result<Params, Unused> {
    let mut changed = params.clone();
    changed.0.insert(name.into(), value);
    let checked = changed.check(DATA_TO_WEBSERVER.fields).and_then(|()| templates(&changed));
    checked.map(|_| changed).map_err(|_| Unused::Invalid)
}
