//! Hides the secrets of resources and actions in answers, and restores them in a request that sends such an answer back.

mod json_body;

use std::collections::HashMap;
use std::ops::Range;

use config::secrets::{HIDDEN, is_secret_name};
use integration::defaults::{action_fields, resource_fields};
use integration::definition::{Resource, Rule, SharedAction, for_each_action_mut};
use integration::engine::ActionPreview;
use integration::form::{Field, FieldKind, Params};
use serde_json::Value;

/// The parameters that determine which server receives the secrets, in addition to the scheme and host of `url`.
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

pub fn mask_resource_secrets(mut resource: Resource) -> Resource {
    hide(&mut resource.config, resource_fields(&resource.type_name));
    resource
}

pub fn mask_rule_secrets(mut rule: Rule) -> Rule {
    for_each_action_mut(&mut rule.actions, &mut |action| hide(&mut action.params, &action_fields(&action.name)));
    rule
}

pub fn mask_shared_action_secrets(mut action: SharedAction) -> SharedAction {
    hide(&mut action.params, &action_fields(&action.name));
    action
}

/// Masks the headers and URL query parameters whose names suggest a secret, in the preview records of a rule test.
pub fn mask_preview_secrets(actions: &mut [ActionPreview]) {
    for action in actions {
        let mut found = Vec::new();
        for (name, part) in action.sends.iter_mut().flat_map(|sent| &mut sent.details) {
            collect_secrets(name.clone(), part, false, &mut found);
        }
        found.into_iter().for_each(TextWithSecrets::hide);
        mask_preview_secrets(&mut action.fallbacks);
    }
}

/// Replaces each mask `******` in a resource with the stored secret.
pub fn restore_resource_secrets(resource: &mut Resource, stored: Option<&Resource>) -> Result<(), String> {
    let stored = stored.filter(|stored| stored.type_name == resource.type_name);
    restore(&mut resource.config, stored.map(|stored| &stored.config), resource_fields(&resource.type_name))
}

/// Replaces each mask `******` in a rule with the secret of the stored action that has the same id.
pub fn restore_rule_secrets(rule: &mut Rule, stored: Option<&Rule>) -> Result<(), String> {
    let mut outcomes = Vec::new();
    for_each_action_mut(&mut rule.actions, &mut |action| {
        let stored = stored.and_then(|rule| rule.all_actions().find(|stored| stored.id == action.id));
        outcomes.push(restore(&mut action.params, stored.map(|stored| &stored.params), &action_fields(&action.name)));
    });
    outcomes.into_iter().collect()
}

/// Replaces each mask `******` in a shared action with the stored secret.
pub fn restore_shared_action_secrets(action: &mut SharedAction, stored: Option<&SharedAction>) -> Result<(), String> {
    restore(&mut action.params, stored.map(|stored| &stored.params), &action_fields(&action.name))
}

fn hide(params: &mut Params, fields: &[Field]) {
    find_secrets(params, fields).into_iter().for_each(TextWithSecrets::hide);
}

/// Replaces masks with stored secrets. Fails if the server address has changed: that would send the secret to a new server.
fn restore(params: &mut Params, stored: Option<&Params>, fields: &[Field]) -> Result<(), String> {
    let mut stored = stored
        .filter(|stored| server_address(stored, fields) == server_address(params, fields))
        .cloned()
        .unwrap_or_default();
    let mut kept: HashMap<String, Vec<String>> = HashMap::new();
    for TextWithSecrets { text, parts } in find_secrets(&mut stored, fields) {
        parts.into_iter().for_each(|(name, range)| kept.entry(name).or_default().push(text[range].to_owned()));
    }
    // A name may occur several times in a list. Iterating backwards also keeps the byte ranges valid during replacement.
    for TextWithSecrets { text, parts } in find_secrets(params, fields).into_iter().rev() {
        for (name, range) in parts.into_iter().rev() {
            let secret = kept.get_mut(&name).and_then(Vec::pop);
            if text[range.clone()] == *HIDDEN {
                let lost = || {
                    format!("{name}: {HIDDEN} keeps a stored secret only for the same address; enter the secret again")
                };
                text.replace_range(range, &secret.ok_or_else(lost)?);
            }
        }
    }
    // The answers for viewers have masks in further places.
    match ["url", "path", "base_path"].into_iter().find(|name| params.text(name).contains(HIDDEN)) {
        Some(name) => Err(format!("{name} has asterisks in place of a secret: enter it again")),
        None => Ok(()),
    }
}

fn server_address(params: &Params, fields: &[Field]) -> ([String; ADDRESS.len()], String) {
    let params = params.complete(fields).unwrap_or_else(|_| params.clone());
    let (scheme, rest) = params.text("url").split_once("://").unwrap_or_default();
    let host = rest.split(['/', '?', '#']).next().and_then(|authority| authority.rsplit('@').next());
    (ADDRESS.map(|name| params.scalar(name)), format!("{scheme}://{}", host.unwrap_or_default()))
}

/// A text with secrets.
struct TextWithSecrets<'a> {
    text: &'a mut String,
    /// The byte range of each secret, from left to right, with a name such as `password`, `headers.authorization` or
    /// `url?token`.
    parts: Vec<(String, Range<usize>)>,
}

impl TextWithSecrets<'_> {
    fn hide(self) {
        self.parts.into_iter().rev().for_each(|(_, range)| self.text.replace_range(range, HIDDEN));
    }
}

fn find_secrets<'a>(params: &'a mut Params, fields: &[Field]) -> Vec<TextWithSecrets<'a>> {
    let mut found = Vec::new();
    for (name, value) in &mut params.0 {
        let is_secret = match fields.iter().find(|field| field.name == name).map(|field| field.kind) {
            Some(FieldKind::File) => value.is_object() && is_secret_name(name),
            // The fields and tags of an InfluxDB point are no secrets, even if a name such as `passengers` looks like one.
            Some(FieldKind::Object) if matches!(&**name, "fields" | "tags") => continue,
            Some(kind) => kind == FieldKind::Password,
            None => is_secret_name(name),
        };
        collect_secrets(name.clone(), value, is_secret, &mut found);
    }
    found
}

fn collect_secrets<'a>(name: String, value: &'a mut Value, is_secret: bool, found: &mut Vec<TextWithSecrets<'a>>) {
    if is_secret && value.is_number() {
        *value = value.to_string().into();
    } else if let Some(list) = list_with_secrets(&name, value) {
        *value = list;
    }
    match value {
        Value::Object(pairs) => {
            for (key, value) in pairs.iter_mut().filter(|(key, _)| *key != "filename") {
                collect_secrets(format!("{name}.{key}"), value, is_secret || is_secret_name(key), found);
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| collect_item_secrets(&name, item, is_secret, found)),
        Value::String(text) => {
            let is_masked_file = name.ends_with(".file") && text == HIDDEN;
            let has_scheme = text.split_once(' ').is_some_and(|(scheme, _)| {
                ["bearer", "basic", "token", "apikey"].iter().any(|known| scheme.eq_ignore_ascii_case(known))
            });
            // A certificate file may also contain the private key.
            let is_key = text.contains("PRIVATE KEY-----");
            let mut parts =
                if is_secret || is_masked_file || is_key || (is_header(&name) && (has_scheme || text == HIDDEN)) {
                    vec![(name, 0..text.len())]
                } else if name == "body" && text.trim_start().starts_with(['{', '[']) {
                    json_body::find_secrets(&name, text)
                } else {
                    let login = password_range_in_url(text).map(|range| (name.clone(), range));
                    login.into_iter().chain(secrets_in_query(&name, text)).collect()
                };
            parts.retain(|(_, range)| !range.is_empty());
            found.extend((!parts.is_empty()).then_some(TextWithSecrets { text, parts }));
        }
        _ => {}
    }
}

/// Finds the secrets in a list item, which may be `{"key": NAME, "value": VALUE}` or `[NAME, VALUE]`. NAME stays visible.
fn collect_item_secrets<'a>(list: &str, item: &'a mut Value, is_secret: bool, found: &mut Vec<TextWithSecrets<'a>>) {
    let label = item["key"].as_str().or(item["name"].as_str()).filter(|_| item.get("value").is_some());
    let pair = item[0].as_str().filter(|_| item.as_array().is_some_and(|pair| pair.len() == 2));
    let Some(label) = label.or(pair).map(str::to_owned) else {
        return collect_secrets(list.to_owned(), item, is_secret, found);
    };
    let value = if item.is_array() { &mut item[1] } else { &mut item["value"] };
    let is_secret = is_secret || (is_secret_name(&label) && !value.as_str().is_some_and(is_placeholder));
    collect_secrets(format!("{list}.{label}"), value, is_secret, found);
}

fn is_header(name: &str) -> bool {
    name.contains("header")
}

/// Web forms may send a list of headers as JSON text. Returns the parsed list if it contains secrets.
fn list_with_secrets(name: &str, value: &Value) -> Option<Value> {
    let text = value.as_str().filter(|text| is_header(name) && text.trim_start().starts_with(['[', '{']))?;
    let list: Value = serde_json::from_str(text).ok()?;
    let (mut copy, mut found) = (list.clone(), Vec::new());
    collect_secrets(name.to_owned(), &mut copy, false, &mut found);
    (!found.is_empty()).then_some(list)
}

fn is_placeholder(text: &str) -> bool {
    text.strip_prefix("${").and_then(|rest| rest.strip_suffix('}')).is_some_and(|inner| !inner.contains('}'))
}

/// Finds the secrets in the query string of a URL or path, and in a URL-encoded form body.
fn secrets_in_query(name: &str, text: &str) -> Vec<(String, Range<usize>)> {
    let is_address = name.ends_with("url") || name.ends_with("path") || text.starts_with("http");
    let is_form = name == "body" && !text.trim().contains(['"', '<', '\n']);
    let (query, mut start) = match text.split_once('?') {
        _ if is_form => (text, 0),
        Some((address, query)) if is_address => (query, address.len() + 1),
        _ => return Vec::new(),
    };
    let mut found = Vec::new();
    for pair in query.split('&') {
        if let Some((key, value)) = pair.split_once('=')
            && is_secret_name(key)
            && !key.contains([' ', ','])
            && !is_placeholder(value)
        {
            found.push((format!("{name}?{key}"), start + key.len() + 1..start + pair.len()));
        }
        start += pair.len() + 1;
    }
    found
}

/// Returns the byte range of the password in a URL. A user name without a password is treated as a secret token.
fn password_range_in_url(text: &str) -> Option<Range<usize>> {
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

    const FIELDS: &[Field] = &[CERTFILE, KEYFILE, Field::new("pin", FieldKind::Password, ["", ""], ["", ""])];

    fn params(value: Value) -> Params {
        serde_json::from_value(value).unwrap()
    }

    #[test]
    fn an_answer_has_no_secret_and_can_be_sent_back() {
        for (stored, shown) in [
            (json!({"pin": "1234", "db_password": "x"}), json!({"pin": HIDDEN, "db_password": HIDDEN})),
            (json!({"pin": "", "keyfile": "etc/k.pem"}), json!({"pin": "", "keyfile": "etc/k.pem"})),
            (
                json!({"keyfile": {"file": "k", "filename": "k.pem"}}),
                json!({"keyfile": {"file": HIDDEN, "filename": "k.pem"}}),
            ),
            (json!({"certfile": {"file": "-----BEGIN PRIVATE KEY-----"}}), json!({"certfile": {"file": HIDDEN}})),
            (json!({"url": "http://joe:p@ss@h/a@b"}), json!({"url": "http://joe:******@h/a@b"})),
            (json!({"url": "https://t0ken:@h"}), json!({"url": "https://******@h"})),
            (
                json!({"headers": {"Authorization": "x", "accept": "*"}}),
                json!({"headers": {"Authorization": HIDDEN, "accept": "*"}}),
            ),
            (json!({"body": "api_key=a&t=${payload.t}"}), json!({"body": "api_key=******&t=${payload.t}"})),
            (
                json!({"body": r#"{"api_key": "a\"b", "v": ${payload}, "token":"${t}", "n": "token", "pass" :12, "m": 1}"#}),
                json!({"body": r#"{"api_key": "******", "v": ${payload}, "token":"${t}", "n": "token", "pass" :******, "m": 1}"#}),
            ),
            (
                json!({"body": r#"[{"auth": {"id": "a", "all": ["b", ${x}], "on": true}, "é": {"pwd": "c", "t": "d"}}, "e"]"#}),
                json!({"body": r#"[{"auth": {"id": "******", "all": ["******", ${x}], "on": true}, "é": {"pwd": "******", "t": "d"}}, "e"]"#}),
            ),
            (json!({"body": r#"{"key": "cut\"#}), json!({"body": r#"{"key": "******"#})),
            (json!({"headers": {"x-site": "Bearer x"}}), json!({"headers": {"x-site": HIDDEN}})),
            (
                json!({"url": "http://j:a@h/?db=1&apikey=bb&apikey=c", "path": "/in?sig=d&key=${topic}"}),
                json!({"url": "http://j:******@h/?db=1&apikey=******&apikey=******", "path": "/in?sig=******&key=${topic}"}),
            ),
            (
                json!({"ext": [{"key": "Token", "value": "a"}, {"key": "site", "value": "7"}, ["token", "b"], {"pwd": "c"}]}),
                json!({"ext": [{"key": "Token", "value": HIDDEN}, {"key": "site", "value": "7"}, ["token", HIDDEN], {"pwd": HIDDEN}]}),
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
    fn a_secret_is_hidden_as_a_number_and_in_a_list_that_came_as_text() {
        let stored = params(json!({"pin": 1234, "ext_headers": r#"[{"key": "token", "value": "a"}]"#}));
        let mut answer = stored.clone();
        hide(&mut answer, FIELDS);
        assert_eq!(json!(answer), json!({"pin": HIDDEN, "ext_headers": [{"key": "token", "value": HIDDEN}]}));
        restore(&mut answer, Some(&stored), FIELDS).unwrap();
        assert_eq!(json!(answer), json!({"pin": "1234", "ext_headers": [{"key": "token", "value": "a"}]}));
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
