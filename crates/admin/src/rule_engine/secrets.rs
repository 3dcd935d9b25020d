//! Hides the secrets of resources and actions in answers, and restores them in a request that sends such an answer back.

use std::ops::Range;

use integration::catalog;
use integration::definition::{Resource, Rule, visit};
use integration::engine::ActionPreview;
use integration::form::{Field, Kind, Params};
use serde_json::Value;

const MASK: &str = "******";

/// Parts of the names of headers and undeclared parameters that have a secret.
const SECRET_WORDS: [&str; 9] =
    ["auth", "cookie", "credential", "key", "pass", "pwd", "secret", "signature", "token"];

/// The parameters that decide who receives the secrets, beside the origin of `url`.
const ADDRESS: [&str; 11] = [
    "$resource",
    "address",
    "authentication_mechanism",
    "host",
    "https_enabled",
    "port",
    "sentinel",
    "server",
    "servers",
    "srv_record",
    "ssl",
];

pub fn hide_in_resource(mut resource: Resource) -> Resource {
    hide(&mut resource.config, resource_fields(&resource.type_name));
    resource
}

pub fn hide_in_rule(mut rule: Rule) -> Rule {
    visit(&mut rule.actions, &mut |action| hide(&mut action.params, &action_fields(&action.name)));
    rule
}

/// Hides the headers and parts of a query that have the names of secrets, in the records of a test.
pub fn hide_in_previews(actions: &mut [ActionPreview]) {
    for action in actions {
        let mut found = Vec::new();
        for (name, part) in action.sends.iter_mut().flat_map(|sent| &mut sent.details) {
            collect(name.clone(), part, false, &mut found);
        }
        found.into_iter().for_each(|Secret { text, range, .. }| text.replace_range(range, MASK));
        hide_in_previews(&mut action.fallbacks);
    }
}

/// Replaces each mask by the stored secret.
pub fn restore_in_resource(resource: &mut Resource, stored: Option<&Resource>) -> Result<(), String> {
    let stored = stored.filter(|stored| stored.type_name == resource.type_name);
    restore(&mut resource.config, stored.map(|stored| &stored.config), resource_fields(&resource.type_name))
}

/// Replaces each mask by the secret of the stored action with the same id.
pub fn restore_in_rule(rule: &mut Rule, stored: Option<&Rule>) -> Result<(), String> {
    let mut outcomes = Vec::new();
    visit(&mut rule.actions, &mut |action| {
        let stored = stored.and_then(|rule| rule.all_actions().find(|stored| stored.id == action.id));
        outcomes.push(restore(
            &mut action.params,
            stored.map(|stored| &stored.params),
            &action_fields(&action.name),
        ));
    });
    outcomes.into_iter().collect()
}

fn resource_fields(name: &str) -> &'static [Field] {
    catalog::resource_type(name).map_or(&[], |row| row.fields)
}

fn action_fields(name: &str) -> Vec<Field> {
    catalog::action_type(name).into_iter().flat_map(catalog::fields_of).copied().collect()
}

fn hide(params: &mut Params, fields: &[Field]) {
    for Secret { text, range, .. } in secrets(params, fields) {
        text.replace_range(range, MASK);
    }
}

/// A secret is never sent to a new address: that would reveal it to the author of the change.
fn restore(params: &mut Params, stored: Option<&Params>, fields: &[Field]) -> Result<(), String> {
    let mut stored = stored
        .filter(|stored| address(stored, fields) == address(params, fields))
        .cloned()
        .unwrap_or_default();
    let stored = secrets(&mut stored, fields);
    for Secret { name, text, range } in secrets(params, fields) {
        if text[range.clone()] == *MASK {
            let Some(kept) = stored.iter().find(|stored| stored.name == name) else {
                return Err(format!(
                    "{name}: {MASK} keeps a stored secret only for the same address; enter the secret again"
                ));
            };
            text.replace_range(range, &kept.text[kept.range.clone()]);
        }
    }
    Ok(())
}

fn address(params: &Params, fields: &[Field]) -> ([String; ADDRESS.len()], String) {
    let params = params.complete(fields).unwrap_or_else(|_| params.clone());
    let (scheme, rest) = params.text("url").split_once("://").unwrap_or_default();
    let host = rest.split(['/', '?', '#']).next().and_then(|authority| authority.rsplit('@').next());
    (ADDRESS.map(|name| params.scalar(name)), format!("{scheme}://{}", host.unwrap_or_default()))
}

/// A secret part of a parameter.
struct Secret<'a> {
    /// Such as `password` or `headers.authorization`.
    name: String,
    text: &'a mut String,
    range: Range<usize>,
}

fn secrets<'a>(params: &'a mut Params, fields: &[Field]) -> Vec<Secret<'a>> {
    let mut found = Vec::new();
    for (name, value) in &mut params.0 {
        let is_secret = match fields.iter().find(|field| field.name == name).map(|field| field.kind) {
            Some(Kind::File) => value.is_object() && is_secret_name(name),
            // The columns of a point may have names such as `passengers`.
            Some(Kind::Object) if matches!(&**name, "fields" | "tags") => continue,
            Some(kind) => kind == Kind::Password,
            None => is_secret_name(name),
        };
        collect(name.clone(), value, is_secret, &mut found);
    }
    found
}

fn collect<'a>(name: String, value: &'a mut Value, is_secret: bool, found: &mut Vec<Secret<'a>>) {
    match value {
        Value::Object(pairs) => {
            for (key, value) in pairs.iter_mut().filter(|(key, _)| *key != "filename") {
                collect(format!("{name}.{key}"), value, is_secret || is_secret_name(key), found);
            }
        }
        Value::String(text) => {
            let is_masked_file = name.ends_with(".file") && text == MASK;
            // A file of certificates may have the key too.
            let range = if is_secret || is_masked_file || text.contains("PRIVATE KEY-----") {
                Some(0..text.len())
            } else {
                login_in_url(text)
            };
            found.extend(range.filter(|range| !range.is_empty()).map(|range| Secret { name, text, range }));
        }
        _ => {}
    }
}

fn is_secret_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    SECRET_WORDS.iter().any(|word| name.contains(word))
}

/// Finds the password of a URL. A user name without a password is a token.
fn login_in_url(text: &str) -> Option<Range<usize>> {
    let (scheme, rest) =
        text.split_once("://").filter(|(scheme, _)| scheme.trim().chars().all(char::is_alphanumeric))?;
    let (login, _) = rest.split(['/', '?', '#']).next()?.rsplit_once('@')?;
    let start = scheme.len() + "://".len();
    let password = login.trim_end_matches(':').find(':').map_or(0, |colon| colon + 1);
    Some(start + password..start + login.len())
}

#[cfg(test)]
mod tests {
    use integration::environment::{CERTFILE, KEYFILE};
    use serde_json::json;

    use super::*;

    const FIELDS: &[Field] = &[CERTFILE, KEYFILE, Field::new("pin", Kind::Password, ["", ""], ["", ""])];

    fn params(value: Value) -> Params {
        serde_json::from_value(value).unwrap()
    }

    #[test]
    fn an_answer_has_no_secret_and_can_be_sent_back() {
        for (stored, shown) in [
            (json!({"pin": "1234", "db_password": "x"}), json!({"pin": MASK, "db_password": MASK})),
            (json!({"pin": "", "keyfile": "etc/k.pem"}), json!({"pin": "", "keyfile": "etc/k.pem"})),
            (
                json!({"keyfile": {"file": "k", "filename": "k.pem"}}),
                json!({"keyfile": {"file": MASK, "filename": "k.pem"}}),
            ),
            (
                json!({"certfile": {"file": "-----BEGIN PRIVATE KEY-----"}}),
                json!({"certfile": {"file": MASK}}),
            ),
            (json!({"url": "http://joe:p@ss@h/a@b"}), json!({"url": "http://joe:******@h/a@b"})),
            (json!({"url": "https://t0ken:@h"}), json!({"url": "https://******@h"})),
            (
                json!({"headers": {"Authorization": "x", "accept": "*"}}),
                json!({"headers": {"Authorization": MASK, "accept": "*"}}),
            ),
        ] {
            let mut answer = params(stored.clone());
            hide(&mut answer, FIELDS);
            assert_eq!(json!(answer), shown);
            restore(&mut answer, Some(&params(stored.clone())), FIELDS).unwrap();
            assert_eq!(json!(answer), stored);
        }
    }

    #[test]
    fn a_secret_follows_a_new_path_but_no_new_address() {
        let stored = params(json!({"url": "https://joe:pw@h/a"}));
        let changed = |url| {
            let mut given = params(json!({"url": url}));
            restore(&mut given, Some(&stored), FIELDS).map(|()| given.text("url").to_owned())
        };
        assert_eq!(changed("https://joe:******@h/b").unwrap(), "https://joe:pw@h/b");
        for url in ["https://joe:******@other/a", "http://joe:******@h/a", "https://joe:******@h:1/a"] {
            assert!(changed(url).unwrap_err().contains("enter the secret again"), "{url}");
        }
    }
}
