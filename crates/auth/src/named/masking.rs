//! Hides the secrets in the settings of a named source, and restores them when a form sends the masks back.

use std::collections::BTreeMap;

use config::JSON_FIELDS;
use config::secrets::{HIDDEN, is_one_placeholder, is_secret_name, redacted_value};
use config::value::split_credentials;
use serde_json::Value;

/// The settings of a source, by their keys without the prefix.
pub type SourceFields = BTreeMap<String, String>;

/// The settings that decide who gets the secrets of a source.
const RECIPIENT: &str =
    "type server url jwks_url srv_record topology ssl ssl.verify ssl.cacertfile ssl.server_name_indication";
const HARMLESS_HEADERS: [&str; 6] =
    ["accept", "cache-control", "connection", "content-type", "keep-alive", "user-agent"];

/// Returns the value of a setting for display. A JSON object keeps its members that are no secrets.
pub fn mask(field: &str, value: &str) -> String {
    if !JSON_FIELDS.contains(&field) {
        return redacted_value(&format!("auth.source.a.{field}"), value);
    }
    let Ok(mut json) = serde_json::from_str::<Value>(value) else { return HIDDEN.to_owned() };
    let has_secret = match field {
        "headers" => hide_members(&mut json, false, &is_secret_header),
        _ => hide_members(&mut json, false, &is_secret_name),
    };
    if has_secret { json.to_string() } else { value.to_owned() }
}

/// Returns whether a header may carry a secret.
pub fn is_secret_header(name: &str) -> bool {
    !HARMLESS_HEADERS.contains(&&*name.to_ascii_lowercase())
}

/// Hides the constants in a secret value, or under the names that `is_hidden` selects. Returns whether there was one.
pub fn hide_members(json: &mut Value, is_secret: bool, is_hidden: &dyn Fn(&str) -> bool) -> bool {
    let mut has_secret = false;
    match json {
        Value::Object(members) => {
            for (name, value) in members {
                has_secret |= hide_members(value, is_secret || is_hidden(name), is_hidden);
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| has_secret |= hide_members(item, is_secret, is_hidden)),
        Value::String(text) if is_one_placeholder(text) => {}
        Value::String(_) | Value::Number(_) if is_secret => (*json, has_secret) = (HIDDEN.into(), true),
        _ => {}
    }
    has_secret
}

/// Returns whether a setting has a secret that the node sends to the server. The key of tokens never leaves the node.
pub fn is_sent_secret(field: &str, value: &str) -> bool {
    !["secret", "claims"].contains(&field) && mask(field, value) != value
}

/// Returns whether a setting decides who gets the secrets.
pub fn is_about_recipient(field: &str) -> bool {
    RECIPIENT.split(' ').any(|name| name == field)
}

/// Returns whether the secrets of a source would go to another server, or on a less safe way.
pub fn has_other_recipient(old: &SourceFields, new: &SourceFields) -> bool {
    let recipient = |fields: &SourceFields, field: &str| match fields.get(field) {
        Some(url) if field.ends_with("url") => {
            let start = url.find("://").map_or(0, |at| at + "://".len());
            split_credentials(&url[..url[start..].find(['/', '?']).map_or(url.len(), |end| start + end)]).0
        }
        Some(value) => value.clone(),
        // A form may send the defaults.
        None => match field {
            "ssl.verify" => "true",
            "ssl" | "srv_record" => "false",
            "topology" => "single",
            _ => "",
        }
        .to_owned(),
    };
    RECIPIENT.split(' ').any(|field| recipient(old, field) != recipient(new, field))
}

/// Replaces each mask in `new` by the secret in `old`.
///
/// # Errors
/// A mask stands for no secret, or the secret would go to another server.
pub fn unmask(mut new: SourceFields, old: &SourceFields) -> Result<SourceFields, String> {
    let is_redirected = has_other_recipient(old, &new);
    for (field, value) in &mut new {
        let known = old.get(field);
        let restored = match known {
            Some(known) if *value == mask(field, known) => Some(known.clone()),
            _ if !value.contains(HIDDEN) => continue,
            Some(known) if JSON_FIELDS.contains(&field.as_str()) => restore_json(value, known),
            _ => None,
        };
        let restored = restored.ok_or_else(|| format!("{field} has asterisks in place of a secret: enter it again"))?;
        if is_redirected && restored != *value && is_sent_secret(field, &restored) {
            return Err(format!("the server or its TLS has changed: enter the secrets in {field} again"));
        }
        *value = restored;
    }
    Ok(new)
}

fn restore_json(new: &str, old: &str) -> Option<String> {
    fn restore(new: &mut Value, old: &Value) -> Option<()> {
        match new {
            Value::Object(members) => members.iter_mut().try_for_each(|(name, value)| restore(value, &old[name])),
            Value::Array(items) => items.iter_mut().enumerate().try_for_each(|(at, item)| restore(item, &old[at])),
            _ if *new == HIDDEN => (!old.is_null()).then(|| *new = old.clone()),
            _ => Some(()),
        }
    }
    let mut new: Value = serde_json::from_str(new).ok()?;
    restore(&mut new, &serde_json::from_str(old).ok()?)?;
    Some(new.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mask_keeps_its_secret_only_for_the_same_server() {
        let old: SourceFields = [
            ("url", "http://me:s3@h/a?token=s3&u=${username}"),
            ("headers", r#"{"content-type":"application/json","x-shared":"s3"}"#),
            ("body", r#"{"password":"${password}","more":{"api_key":"s3"}}"#),
        ]
        .map(|(field, value)| (field.to_owned(), value.to_owned()))
        .into();
        let shown: SourceFields = old.iter().map(|(field, value)| (field.clone(), mask(field, value))).collect();
        assert!(!format!("{shown:?}").contains("s3") && shown["body"].contains("${password}"), "{shown:?}");
        let changed = |field: &str, value: &str| {
            unmask(shown.clone().into_iter().chain([(field.to_owned(), value.to_owned())]).collect(), &old)
        };
        assert_eq!(unmask(shown.clone(), &old), Ok(old.clone()));
        assert_eq!(
            changed("headers", r#"{"x-shared":"******","b":"c"}"#).unwrap()["headers"],
            r#"{"x-shared":"s3","b":"c"}"#
        );
        assert!(changed("url", "http://h/b").is_ok());
        for (field, value) in [("url", "http://h:1/a"), ("url", "http://h@other/a"), ("ssl.verify", "false")] {
            assert!(changed(field, value).unwrap_err().contains("has changed"), "{value}");
        }
        assert!(changed("headers", r#"{"other":"******"}"#).is_err());
    }
}
