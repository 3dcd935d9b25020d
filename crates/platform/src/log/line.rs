//! The text of an event: time, level, message and fields, in one line.

use std::fmt::{Debug, Write};

use tracing::field::{Field, Visit};

use super::Level;

/// Maximum number of characters of one log field. Clients choose the length of their ids and topics, and could otherwise
/// fill all log files within seconds.
const FIELD_CHARS_MAX: usize = 1024;

/// The message and the fields of an event, or the fields of a span.
#[derive(Debug, Default, Clone)]
pub(super) struct Fields {
    message: String,
    values: Vec<(&'static str, Value)>,
}

#[derive(Debug, Clone)]
enum Value {
    Text(String),
    /// A number or a boolean, which JSON writes without quotes.
    Bare(String),
}

impl Fields {
    /// Adds the fields of an enclosing span. If the event has a field of the same name, the event's value is kept.
    pub(super) fn add_context(&mut self, outer: &Fields) {
        for (name, value) in &outer.values {
            if !self.values.iter().any(|(known, _)| known == name) {
                self.values.push((name, value.clone()));
            }
        }
    }

    fn put(&mut self, field: &Field, value: Value) {
        match value {
            Value::Text(text) if field.name() == "message" => self.message = text,
            value => match self.values.iter_mut().find(|(name, _)| *name == field.name()) {
                Some(known) => known.1 = value,
                None => self.values.push((field.name(), value)),
            },
        }
    }
}

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        self.put(field, Value::Text(format!("{value:?}")));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.put(field, Value::Text(value.to_owned()));
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.put(field, Value::Bare(value.to_string()));
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.put(field, Value::Bare(value.to_string()));
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.put(field, Value::Bare(value.to_string()));
    }
}

/// Formats an event: `2026-11-25T03:31:52.123Z [warning] the message, peer=emqx@h tries=3`. Only debug lines name their
/// module.
pub(super) fn format_text(level: Level, target: &str, fields: &Fields, chars_limit: Option<usize>) -> String {
    let mut body = escape_control_chars(&fields.message);
    for (i, (name, value)) in fields.values.iter().enumerate() {
        let comma = if i == 0 && !body.is_empty() { "," } else { "" };
        let (Value::Text(value) | Value::Bare(value)) = value;
        let value = if value.is_empty() || value.contains([' ', '"', '=', ',']) || value.contains(char::is_control) {
            format!("{value:?}")
        } else {
            value.clone()
        };
        // Writing into a String cannot fail.
        let _ = write!(body, "{comma} {name}={}", truncate_chars(value, Some(FIELD_CHARS_MAX)));
    }
    let module = if level <= Level::Debug { format!("{target}: ") } else { String::new() };
    format!("{} [{}] {module}{}\n", now_as_rfc3339(), level_name(level), truncate_chars(body, chars_limit))
}

/// Formats an event as a JSON object on one line.
pub(super) fn format_json(level: Level, target: &str, fields: &Fields, chars_limit: Option<usize>) -> String {
    let mut object = serde_json::Map::new();
    object.insert("time".into(), now_as_rfc3339().into());
    object.insert("level".into(), level_name(level).into());
    object.insert("where".into(), target.into());
    object.insert("msg".into(), truncate_chars(fields.message.clone(), chars_limit).into());
    let field_limit = chars_limit.map_or(FIELD_CHARS_MAX, |limit| limit.min(FIELD_CHARS_MAX));
    for (name, value) in &fields.values {
        let value = match value {
            Value::Text(text) => truncate_chars(text.clone(), Some(field_limit)).into(),
            Value::Bare(text) => serde_json::from_str(text).unwrap_or_else(|_| text.clone().into()),
        };
        object.entry(*name).or_insert(value);
    }
    format!("{}\n", serde_json::Value::Object(object))
}

fn level_name(level: Level) -> &'static str {
    // `all` is a threshold, not the level of an event.
    if level == Level::All { Level::Debug.as_str() } else { level.as_str() }
}

/// Escapes line breaks and other control characters. Clients choose some of the texts, and must not be able to forge log lines.
pub fn escape_control_chars(text: &str) -> String {
    if !text.contains(char::is_control) {
        return text.to_owned();
    }
    text.chars().flat_map(|c| if c.is_control() { c.escape_default().collect::<Vec<_>>() } else { vec![c] }).collect()
}

fn truncate_chars(text: String, chars_limit: Option<usize>) -> String {
    match chars_limit {
        Some(limit) if text.chars().count() > limit => text.chars().take(limit).chain("...".chars()).collect(),
        _ => text,
    }
}

/// Returns the present time in the format of RFC 3339: UTC, with milliseconds.
pub fn now_as_rfc3339() -> String {
    rfc3339(crate::Clock::epoch().0)
}

/// Formats milliseconds since 1970 in UTC.
pub fn rfc3339(milliseconds: u64) -> String {
    format!("{:.3}Z", crate::format::to_utc(milliseconds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_rfc_3339() {
        assert_eq!(rfc3339(0), "1970-01-01T00:00:00.000Z");
        assert_eq!(rfc3339(951_782_399_999), "2000-02-28T23:59:59.999Z");
        assert_eq!(rfc3339(951_782_400_000), "2000-02-29T00:00:00.000Z");
        assert_eq!(rfc3339(1_795_577_512_123), "2026-11-25T03:31:52.123Z");
    }

    #[test]
    fn a_message_with_a_line_break_is_still_one_line() {
        let fields = Fields {
            message: "a\nb".into(),
            values: vec![("id", Value::Text("x\ny z".into())), ("n", Value::Bare("3".into()))],
        };
        let line = format_text(Level::Warning, "here", &fields, None);
        assert!(line.ends_with(" [warning] a\\nb, id=\"x\\ny z\" n=3\n"), "{line}");
        let line = format_json(Level::Error, "here", &fields, None);
        assert_eq!(line.matches('\n').count(), 1);
        let value: serde_json::Value = serde_json::from_str(&line).unwrap();
        assert_eq!(value["msg"], "a\nb");
        assert_eq!(value["n"], 3);
        assert_eq!(value["level"], "error");
    }

    #[test]
    fn long_fields_are_cut() {
        let long = Value::Text("\u{80} ".repeat(30_000));
        let fields = Fields { message: "m".into(), values: vec![("a", long.clone()), ("b", long)] };
        for line in
            [format_text(Level::Warning, "here", &fields, None), format_json(Level::Warning, "here", &fields, None)]
        {
            assert!(line.chars().count() < 2 * FIELD_CHARS_MAX + 100 && line.contains("b"), "{}", line.len());
        }
    }

    #[test]
    fn a_cut_text_ends_with_dots() {
        assert_eq!(truncate_chars("abcdef".into(), Some(3)), "abc...");
        assert_eq!(truncate_chars("abc".into(), Some(3)), "abc");
    }
}
