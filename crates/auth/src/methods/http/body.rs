//! Parses the body of a response with status 200. In EMQ X 4.4 the status decides; a service for EMQX 5 puts its verdict in
//! the body.
//!
//! The content type is ignored, as many services send a wrong one. A body can deny a client, but cannot overrule a denying
//! status.

use net::http::BODY_BYTES_MAX;
use serde_json::{Map, Value};

/// The fields of a response body that is a JSON object or a form. Any other body has no fields.
pub(super) struct Body {
    fields: Map<String, Value>,
    /// Whether the body is a JSON object that was truncated because it exceeds the size limit.
    pub is_cut_json: bool,
}

/// The meaning of the field `result`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// The client is allowed. Also used for a missing or unknown value: services for 4.4 send `{"result": "ok"}` or similar.
    Allow,
    Deny,
    /// The next source decides.
    Ignore,
}

const RESULT: &str = "result";
const IS_SUPERUSER: &str = "is_superuser";
/// Fields that services written for other brokers set to `false` to deny a client.
const FLAGS: [&str; 6] = ["allow", "allowed", "authenticated", "authorized", "ok", "success"];
/// Values of `result` that deny a client. Numbers are not included, as 0 can mean both "false" and "no error".
const DENIALS: &str =
    "deny denied false no reject rejected refuse refused forbidden unauthorized fail failed failure error";

impl Body {
    pub fn parse(bytes: &[u8]) -> Body {
        let text = match bytes {
            [0xFF, 0xFE, ..] | [_, 0, _, 0, ..] => String::from_utf16le_lossy(bytes).into(),
            [0xFE, 0xFF, ..] | [0, _, 0, ..] => String::from_utf16be_lossy(bytes).into(),
            _ => String::from_utf8_lossy(bytes),
        };
        let text = text.trim_start_matches(|it: char| it == '\u{feff}' || it.is_whitespace()).trim_end();
        // Some web frameworks wrap the JSON text that a handler returns in a JSON string, so unwrap it.
        let inner = text.starts_with('"').then(|| serde_json::from_str::<String>(text).ok()).flatten();
        let fields = match inner.as_deref().map_or(text, str::trim) {
            text if text.starts_with('{') && inner.is_none() => {
                serde_json::from_str(text).unwrap_or_else(|_| fields_of_broken_json(text))
            }
            word if decision_for_word(word) != Decision::Allow => Map::from_iter([(RESULT.to_owned(), word.into())]),
            text => {
                fields_of_form(text).filter(|fields| !fields.is_empty()).unwrap_or_else(|| fields_in_mixed_output(text))
            }
        };
        Body { fields, is_cut_json: bytes.len() > BODY_BYTES_MAX && text.starts_with('{') }
    }

    pub fn decision(&self) -> Decision {
        let result = self.fields.iter().find(|(name, _)| name.eq_ignore_ascii_case(RESULT));
        match result.map(|(_, value)| value) {
            Some(Value::String(word)) if word.trim().eq_ignore_ascii_case("allow") => Decision::Allow,
            Some(Value::String(word)) if decision_for_word(word) != Decision::Allow => decision_for_word(word),
            Some(Value::Bool(false)) => Decision::Deny,
            // Open Policy Agent puts its decision in an object under `result`.
            Some(Value::Object(inner)) if has_false_flag(inner) => Decision::Deny,
            _ if has_false_flag(&self.fields) => Decision::Deny,
            _ => Decision::Allow,
        }
    }

    /// Returns whether this response to a superuser request makes the client a superuser.
    pub fn grants_superuser(&self) -> bool {
        let is_no = |value: &Value| match value {
            Value::String(word) => ["false", "0", "null", ""].contains(&&*word.trim().to_ascii_lowercase()),
            _ => value.is_null() || *value == false || value.as_f64() == Some(0.0),
        };
        self.decision() == Decision::Allow && !self.fields.get(IS_SUPERUSER).is_some_and(is_no)
    }

    pub fn field(&self, name: &str) -> Option<&Value> {
        self.fields.get(name)
    }

    pub fn mountpoint(&self) -> Option<&str> {
        self.fields.get("mountpoint")?.as_str()
    }
}

fn decision_for_word(word: &str) -> Decision {
    let is = |other: &str| word.trim().eq_ignore_ascii_case(other);
    match DENIALS.split(' ').any(is) {
        true => Decision::Deny,
        false if is("ignore") => Decision::Ignore,
        false => Decision::Allow,
    }
}

fn has_false_flag(fields: &Map<String, Value>) -> bool {
    fields.iter().any(|(name, value)| {
        FLAGS.iter().any(|flag| name.eq_ignore_ascii_case(flag))
            && (*value == false || value.as_str().is_some_and(|word| word.eq_ignore_ascii_case("false")))
    })
}

/// Finds the verdict in a JSON object that is truncated or followed by other output, such as a framework's warning.
fn fields_of_broken_json(text: &str) -> Map<String, Value> {
    if let Some(Ok(fields)) = serde_json::Deserializer::from_str(text).into_iter().next() {
        return fields;
    }
    let is_filler = |it: char| it.is_whitespace() || it == '"' || it == '\'';
    let field = |name: &str| {
        let mut behind = text.split(name).skip(1).map(|rest| rest.trim_start_matches(is_filler));
        let value = behind.find_map(|rest| rest.strip_prefix(':'))?.trim_start_matches(is_filler);
        Some((name.to_owned(), value.split(|it: char| !it.is_alphanumeric()).next()?.into()))
    };
    [RESULT, IS_SUPERUSER].into_iter().chain(FLAGS).filter_map(field).collect()
}

/// Finds the verdict in XML, or in a JSON object that follows other output. A mountpoint in such a body is ignored, and a
/// JSON list has no verdict.
fn fields_in_mixed_output(text: &str) -> Map<String, Value> {
    if let Some((word, _)) = text.split_once("<result>").and_then(|(_, rest)| rest.split_once('<')) {
        return Map::from_iter([(RESULT.to_owned(), word.into())]);
    }
    let object = text.find('{').filter(|_| !text.starts_with("[{")).map(|start| &text[start..]);
    let mut fields = object.map(fields_of_broken_json).unwrap_or_default();
    fields.remove("mountpoint");
    fields.remove(crate::back_end::tenant_fields::IS_PLATFORM);
    fields
}

/// Parses a form body. Returns `None` for other text, such as HTML with a link. As in 4.4, only JSON sets a mountpoint.
fn fields_of_form(text: &str) -> Option<Map<String, Value>> {
    let mut fields = Map::new();
    for pair in text.split('&') {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        if name.contains(['<', '"']) {
            return None;
        }
        let name = config::percent::decode_form(name);
        if [RESULT, IS_SUPERUSER].into_iter().chain(FLAGS).any(|known| known == name.trim()) {
            fields.insert(name.trim().to_owned(), config::percent::decode_form(value).into());
        }
    }
    Some(fields)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_verdict_is_found_in_each_spelling() {
        for (word, decision) in [("deny", Decision::Deny), ("ignore", Decision::Ignore)] {
            for pattern in [
                r#"{"result":"?"}"#,
                "\u{feff} \r\n{ \"is_superuser\": true,\n \"result\" : \" ? \" }\n",
                r#"{"data":{"result":"allow"},"result":"?"}"#,
                r#"{"data":{"result":"allow"},"result":"?"}<b>Warning</b>"#,
                r#"{"result":"?","reason":"cut o"#,
                r#"<b>Deprecated</b>: in login.php on line 3 {"result":"?"}"#,
                r#"Warning: no such index {"result":"?"}"#,
                r#"{"Result":"?"}"#,
                "{'result': '?'}",
                "result=?",
                "is_superuser=true&reason=no such user&result=?\r\n",
                "%72esult=+?%20",
                "?\n",
                r#""{\"result\": \"?\"}""#,
                "<answer><result>?</result></answer>",
            ] {
                for text in [pattern.replace('?', word), pattern.replace('?', &word.to_uppercase())] {
                    let body = Body::parse(text.as_bytes());
                    assert_eq!((body.decision(), body.grants_superuser()), (decision, false), "{text}");
                }
            }
        }
        let utf16: Vec<u8> = "\u{feff}{\"result\":\"deny\"}".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [
            &utf16[..],
            b"{\"why\":\"\xb4\xed\",\"result\":\"deny\"}",
            br#"{"result":"\u0064eny"}"#,
            b"deny\n",
            b"\"deny\"",
            &utf16[2..],
            b"false",
            br#"{"result":false}"#,
            br#"{"result":false,"why":"cut o"#,
            br#"{"result":"False"}"#,
            br#"{"result":"denied"}"#,
            br#"{"result":{"allow":false}}"#,
            br#"{"Ok":false,"Error":"no such user"}"#,
            br#"{"success":false,"result":null}"#,
            b"allowed=false",
        ] {
            assert_eq!(Body::parse(bytes).decision(), Decision::Deny, "{bytes:?}");
        }
    }

    #[test]
    fn other_bodies_leave_the_decision_to_the_status() {
        for text in [
            "",
            "ok",
            "100%",
            "{",
            r#"{"result":"allow"}"#,
            r#"{"result":"ok","message":"deny"}"#,
            r#"{"result":0}"#,
            "true",
            r#"{"result":true,"ok":true}"#,
            r#"{"code":0,"result":null}"#,
            r#"{"result":"allow","authenticated":false}"#,
            r#"{"result":{"result":"deny"}}"#,
            r#"[{"result":"deny"}]"#,
            r#"{"is_superuser":true}"#,
            "result=allow&is_superuser=1",
            "last_result=deny",
            r#"<a href="/?a=1&result=deny&b">"#,
        ] {
            let body = Body::parse(text.as_bytes());
            assert_eq!((body.decision(), body.grants_superuser()), (Decision::Allow, true), "{text}");
        }
    }

    #[test]
    fn a_client_can_be_allowed_and_no_superuser() {
        let objects = ["false", "\"false\"", "0", "\"0\"", "null"].map(|no| format!("{{\"is_superuser\":{no}}}"));
        for text in objects.iter().map(String::as_str).chain(["result=allow&is_superuser=false"]) {
            let body = Body::parse(text.as_bytes());
            assert_eq!((body.decision(), body.grants_superuser()), (Decision::Allow, false), "{text}");
        }
    }
}
