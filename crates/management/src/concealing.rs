//! Hides all that may be a secret from viewers and operators, in the answers of both APIs.
//!
//! The handlers mask the known secrets for everybody. A key may also be any constant of a request to another server: in its
//! path, query, headers or body. Only administrators see those.

use auth::masking::{hide_members, is_secret_header};
use config::secrets::{HIDDEN, conceal_urls, concealed_url, concealed_value, is_one_placeholder};
use serde_json::Value;

/// The words in the paths of the routes that show requests to other servers, or their errors.
const TOPICS: &str = "actions alarms authentication back_ends bridges buffers connectors discovery exhooks links listeners \
                      resource_status resources rules settings sources warnings web_hook";

/// True if the answers of a route need [`conceal`]. `route` is the path in its row.
pub fn is_needed_for(route: &str) -> bool {
    let has = |word: &str| route.split('/').any(|part| part == word);
    let is_catalog = route.starts_with("/api/v4/actions");
    TOPICS.split(' ').any(has) && !has("users") && !has("built_in_database") && !is_catalog
}

/// Hides the constants of requests in a document.
pub fn conceal(document: &mut Value) {
    conceal_member("", document, Place::default());
}

/// Like [`conceal`], for the text of a document. Any other text becomes `null`.
pub fn conceal_json(text: &[u8]) -> Vec<u8> {
    let mut document = serde_json::from_slice(text).unwrap_or_default();
    conceal(&mut document);
    document.to_string().into_bytes()
}

/// Facts about the objects around a value.
#[derive(Clone, Copy, Default)]
struct Place<'a> {
    /// The nearest field `name`. In a list of settings it is the key.
    setting: &'a str,
    /// True in the parameters of a resource or an action. Elsewhere a `path` is that of a file.
    is_in_parameters: bool,
}

fn conceal_member(name: &str, value: &mut Value, place: Place<'_>) {
    match value {
        _ if ["id", "description", "default", "payload"].contains(&name) && value.is_string() => {}
        _ if is_part_of_request(name, value) => conceal_constants(name, value),
        Value::Object(members) => {
            let setting = members.get("name").and_then(Value::as_str).unwrap_or(place.setting).to_owned();
            let is_in_parameters = place.is_in_parameters || ["config", "params", "parameters"].contains(&name);
            for (name, member) in members {
                conceal_member(name, member, Place { setting: &setting, is_in_parameters });
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| conceal_member(name, item, place)),
        Value::String(text) => *text = concealed_text(name, text, place),
        _ => {}
    }
}

fn is_part_of_request(name: &str, value: &Value) -> bool {
    match name {
        "body" | "headers" | "kafka_ext_headers" => true,
        "filter" => value.as_str().is_none_or(|text| text.starts_with('{')),
        _ => false,
    }
}

fn conceal_constants(name: &str, value: &mut Value) {
    let parsed = value.as_str().and_then(|text| serde_json::from_str(text).ok()).filter(Value::is_object);
    if let Some(mut object) = parsed {
        conceal_constants(name, &mut object);
        *value = object.to_string().into();
    } else if *value != "" {
        let has_harmless_members = name == "headers" && value.is_object();
        hide_members(value, !has_harmless_members, &is_secret_header);
    }
}

fn concealed_text(name: &str, text: &str, place: Place<'_>) -> String {
    let is_constant = |path: &str| !path.is_empty() && !is_one_placeholder(path);
    match (name, text.split_once(" /")) {
        ("path" | "base_path", _) if place.is_in_parameters && is_constant(text.trim_matches('/')) => HIDDEN.to_owned(),
        // The request line of a dead letter.
        ("target", Some((method @ ("GET" | "POST" | "PUT" | "PATCH" | "DELETE"), path))) if is_constant(path) => {
            format!("{method} /{HIDDEN}")
        }
        ("value" | "in_use" | "in_files", _) if place.setting.contains('.') => concealed_value(place.setting, text),
        _ if name.contains('.') => concealed_value(name, text),
        _ if name.ends_with("url") => concealed_url(text),
        _ => conceal_urls(text),
    }
}
