//! Request parameters that have legacy names, or are set in the resource. EMQ X 4.x merges the resource into the action.
//!
//! A value from the resource applies only if the action has none. Early stored actions contain their defaults, so
//! their requests do not change.

use std::collections::BTreeSet;

use serde_json::Value;

use super::action::{DATA_TO_WEBSERVER, compile_templates, normalize_header_name};
use crate::form::Params;
use crate::warnings::{invalid_value_warning, shorten_name};

const CONTENT_TYPE: &str = "content-type";
/// Maximum number of headers in a resource. Each header is validated together with all earlier headers.
const HEADERS_MAX: usize = 100;

/// The reason why a legacy parameter is skipped.
enum SkipReason {
    Invalid,
    Overridden,
}

/// Merges legacy and resource parameters into those of the action. Also returns a warning for each skipped parameter.
pub fn merge_legacy_params(own: &Params, resource: &Params) -> (Params, Vec<String>) {
    let Ok(mut params) = own.complete(DATA_TO_WEBSERVER.fields) else { return (own.clone(), Vec::new()) };
    let mut warnings = Vec::new();
    let mut is_set =
        BTreeSet::from_iter(["body", "method", "path"].into_iter().filter(|it| non_empty_value(own, it).is_some()));
    let mut has_default_type = non_empty_value(own, "headers").is_none();
    let mut note = |name: &str, outcome| match outcome {
        Ok(()) => {}
        Err(SkipReason::Invalid) => warnings.push(invalid_value_warning(name)),
        Err(SkipReason::Overridden) => {
            warnings.push(format!("`{}` has no effect, because the action has another value", shorten_name(name)));
        }
    };
    for (from, name, field) in [
        (own, "payload_tmpl", "body"),
        (resource, "body", "body"),
        (resource, "payload_tmpl", "body"),
        (resource, "method", "method"),
        (resource, "path", "path"),
    ] {
        if let Some(value) = non_empty_value(from, name) {
            note(name, merge_field(&mut params, field, value, &mut is_set));
        }
    }
    if let Some(value) = non_empty_value(own, "content_type") {
        note("content_type", merge_header(&mut params, CONTENT_TYPE, value, &mut has_default_type));
    }
    match non_empty_value(resource, "headers") {
        Some(Value::Object(headers)) if headers.len() <= HEADERS_MAX => {
            for (name, value) in headers {
                note(&format!("headers.{name}"), merge_header(&mut params, name, value, &mut has_default_type));
            }
        }
        // Erlang writes an empty object as an empty array.
        Some(other) if other.as_array().is_none_or(|items| !items.is_empty()) => {
            note("headers", Err(SkipReason::Invalid));
        }
        _ => {}
    }
    if let Some(value) = non_empty_value(resource, "content_type") {
        note("content_type", merge_header(&mut params, CONTENT_TYPE, value, &mut has_default_type));
    }
    (params, warnings)
}

/// Removes defaults that the user has not `written`, if they would override a legacy parameter.
pub fn remove_overriding_defaults(checked: &mut Params, written: &Params, resource: &Params) {
    let wanted = merge_legacy_params(written, resource).0;
    let is_hiding =
        |name: &&str| non_empty_value(written, name).is_none() && checked.0.get(*name) != wanted.0.get(*name);
    for name in Vec::from_iter(["method", "headers"].into_iter().filter(is_hiding)) {
        checked.0.shift_remove(name);
    }
}

fn non_empty_value<'a>(params: &'a Params, name: &str) -> Option<&'a Value> {
    params.0.get(name).filter(|value| !value.is_null() && *value != "")
}

fn merge_field<'a>(
    params: &mut Params,
    name: &'a str,
    value: &Value,
    is_set: &mut BTreeSet<&'a str>,
) -> Result<(), SkipReason> {
    let changed = with_validated_value(params, name, value.clone())?;
    if !is_set.insert(name) && params.text(name) != changed.text(name) {
        return Err(SkipReason::Overridden);
    }
    *params = changed;
    Ok(())
}

fn merge_header(params: &mut Params, name: &str, value: &Value, has_default_type: &mut bool) -> Result<(), SkipReason> {
    let (mut headers, normal) =
        (params.0["headers"].as_object().cloned().unwrap_or_default(), normalize_header_name(name));
    headers.retain(|own, text| {
        let is_replaceable = *text == *value || (normal == CONTENT_TYPE && *has_default_type);
        normalize_header_name(own) != normal || !is_replaceable
    });
    if headers.keys().any(|own| normalize_header_name(own) == normal) {
        return Err(SkipReason::Overridden);
    }
    headers.insert(name.to_owned(), value.clone());
    *params = with_validated_value(params, "headers", headers.into())?;
    *has_default_type &= normal != CONTENT_TYPE;
    Ok(())
}

/// Returns a copy of the parameters with one value replaced, if they still describe a valid request.
fn with_validated_value(params: &Params, name: &str, value: Value) -> Result<Params, SkipReason> {
    let mut changed = params.clone();
    changed.0.insert(name.into(), value);
    let checked = changed.check(DATA_TO_WEBSERVER.fields).and_then(|()| compile_templates(&changed));
    checked.map(|_| changed).map_err(|_| SkipReason::Invalid)
}
