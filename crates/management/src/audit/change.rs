//! An entry of the audit log. It has no secrets and no payloads.

use std::collections::BTreeMap;

use config::secrets::concealed_value;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Map, Value};

/// Maximum length of a text in an audit entry, in characters.
const CHARS_MAX: usize = 512;

/// Size limit of [`Details`], in bytes. Further items of a list are only counted.
const DETAILS_BYTES_MAX: usize = 4_096;

/// The request fields that the audit log keeps. All others are left out, so a new field cannot leak a secret into it.
const FIELDS: &str = "as who clientid username ip_address app_id name node filename type topic topics action access qos retain \
                      retained role status enabled expired until start_at end_at seconds interval level dry_run reason tags \
                      wait_health_check wait_takeover conn_evict_rate sess_evict_rate redirect_to migrate_to nodes \
                      abs_conn_threshold rel_conn_threshold abs_sess_threshold rel_sess_threshold \
                      conn_bytes_in conn_messages_in conn_messages_routing id test user_id is_superuser group \
                      overwrite enable expired_at purpose position tenant is_platform";

/// `GET /audit`: a request that was to change something.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Change {
    /// Milliseconds since 1970.
    pub at: u64,
    /// The node that was asked.
    pub node: String,
    /// The account on a port, the user of the host on the Unix socket.
    pub account: String,
    /// The tenant of the account, or the one inside which the platform has acted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// Address of the client, or `socket`.
    pub from: String,
    pub method: String,
    /// Without the query, which may contain a password.
    pub path: String,
    /// Status of the HTTP answer.
    pub status: u16,
    /// `code` in the answer. It is 0 if the change was made.
    pub code: Option<u16>,
    /// Missing if the path says it all, or if the request was refused before its body was read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub details: Option<Details>,
}

/// The subject of a change, such as who was banned.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Details {
    /// Fields of the request, or of each item if its body is a list.
    pub items: Vec<Map<String, Value>>,
    /// Number of items of a long list that are left out.
    pub omitted: usize,
}

impl Details {
    pub fn from_request_body(body: Value) -> Option<Details> {
        let given = match body {
            Value::Array(items) => items,
            one => vec![one],
        };
        Details::with_fields(&given, FIELDS)
    }

    /// Takes the old and new values from the answer to a change of settings. The request is not used, because it lacks the
    /// old values and may contain secrets.
    pub fn from_settings_answer(answer: &Value) -> Option<Details> {
        let report = &answer["data"];
        let mut rows = report["changes"].as_array().or(answer["problems"].as_array())?.clone();
        for row in rows.iter_mut().filter_map(Value::as_object_mut) {
            let key = row.get("name").and_then(Value::as_str).unwrap_or_default().to_owned();
            for field in ["old", "new"] {
                if let Some(Value::String(text)) = row.get_mut(field) {
                    *text = concealed_value(&key, text);
                }
            }
            row.insert("id".to_owned(), report["id"].clone());
            row.extend((report["dry_run"] == true).then(|| ("dry_run".to_owned(), true.into())));
        }
        Details::with_fields(&rows, "id name old new effect dry_run")
    }

    /// Takes the changed entries from the answer to a manifest.
    pub fn from_apply_answer(answer: &[u8]) -> Option<Details> {
        type Fields<'a> = BTreeMap<&'a str, &'a RawValue>;
        let report: Fields<'_> =
            serde_json::from_str(serde_json::from_slice::<Fields<'_>>(answer).ok()?.get("data")?.get()).ok()?;
        let mut changes = crate::manifest::document::values(report.get("changes")?);
        // Each item takes more than 16 bytes, so the details have no room for the others.
        let first = Vec::from_iter(changes.by_ref().take(DETAILS_BYTES_MAX / 16));
        let mut details = Details::with_fields(&first, "action section name")?;
        let run = serde_json::json!({"name": report.get("name"), "dry_run": report.get("dry_run")});
        details.items.insert(0, Details::with_fields(&[run], "name dry_run")?.items.pop()?);
        details.omitted += changes.count();
        Some(details)
    }

    fn with_fields(given: &[Value], names: &str) -> Option<Details> {
        let (mut items, mut bytes) = (Vec::new(), 0);
        for item in given {
            if bytes >= DETAILS_BYTES_MAX {
                break;
            }
            let field = |name: &str| Some((name.to_owned(), auditable_value(item.get(name)?)?));
            let mut fields: Map<String, Value> = names.split(' ').filter_map(field).collect();
            fields.extend(item.get("limits").map(tenant_limits).unwrap_or_default());
            bytes += serde_json::json!(fields).to_string().len();
            items.push(fields);
        }
        let omitted = given.len() - items.len();
        (omitted > 0 || items.iter().any(|fields| !fields.is_empty())).then_some(Details { items, omitted })
    }
}

/// Returns the limits of a tenant that a request sets, or removes by `null`.
fn tenant_limits(given: &Value) -> Map<String, Value> {
    let known = serde_json::json!(auth::TenantLimits::default());
    let mut limits = given.as_object().cloned().unwrap_or_default();
    limits.retain(|name, value| known.get(name).is_some() && (value.is_null() || value.is_number()));
    limits
}

/// Returns a value as the audit log stores it. Objects are left out, because their fields are unknown.
fn auditable_value(value: &Value) -> Option<Value> {
    match value {
        Value::Bool(_) | Value::Number(_) => Some(value.clone()),
        Value::String(given) => Some(sanitize_text(given).into()),
        Value::Array(all) if all.iter().all(|one| one.is_number() || one.is_string()) => {
            Some(sanitize_text(&value.to_string()).into())
        }
        _ => None,
    }
}

/// Truncates a text from a request, and escapes its control characters.
pub fn sanitize_text(given: &str) -> String {
    escape_control_characters(&given.chars().take(CHARS_MAX).collect::<String>())
}

/// Escapes control characters in texts that clients choose, such as client ids and topics. Otherwise they could move the
/// cursor of a terminal or imitate another line.
pub fn escape_control_characters(text: &str) -> String {
    // The second kind reverses the rest of a line.
    let is_control = |c: char| c.is_control() || matches!(c, '\u{202A}'..='\u{202E}' | '\u{2066}'..='\u{2069}');
    if text.bytes().all(|byte| matches!(byte, b' '..=b'[' | b']'..=b'~')) {
        return text.to_owned();
    }
    let mut plain = String::with_capacity(text.len() + 8);
    for c in text.chars() {
        match c {
            '\\' => plain.push_str("\\\\"),
            '\n' => plain.push_str("\\n"),
            '\r' => plain.push_str("\\r"),
            '\t' => plain.push_str("\\t"),
            c if is_control(c) => plain.push_str(&format!("\\x{{{:X}}}", u32::from(c))),
            c => plain.push(c),
        }
    }
    plain
}
