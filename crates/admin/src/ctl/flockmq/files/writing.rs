//! Writes a manifest as YAML: an entry without nested objects in one line, so that a diff shows whole entries.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write};

use management::manifest::document;
use management::manifest::owners::Section;
use platform::format::read_seconds;
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};

use super::typing::{PLAIN, TIMES, split_source};

/// The end of 9999. RFC 3339 has no later year.
const SECONDS_MAX: u64 = 253_402_300_799;

/// Writes the sections of a manifest entry by entry, as YAML or as JSON.
pub fn write_dump(sections: BTreeMap<Section, &RawValue>, as_json: bool, out: &mut dyn Write) -> io::Result<()> {
    let (mut out, is_empty) = (BufWriter::with_capacity(1 << 16, out), sections.is_empty());
    for (at, (section, json)) in sections.into_iter().enumerate() {
        let name = json!(section);
        // Only resources and rules have parameters.
        let whole = match section {
            Section::Settings | Section::Resources | Section::Rules => {
                Some(with_plain_names(json.get().parse()?, false))
            }
            _ => None,
        };
        match whole {
            None if as_json && matches!(section, Section::Bans | Section::ApiKeys) => {
                write!(out, "{}{name}:[", if at == 0 { '{' } else { ',' })?;
                for (at, entry) in document::values(json).map(with_readable_times).enumerate() {
                    write!(out, "{}{entry}", if at == 0 { "" } else { "," })?;
                }
                write!(out, "]")?;
            }
            whole if as_json => {
                let whole = whole.map(|it| it.to_string());
                write!(out, "{}{name}:{}", if at == 0 { '{' } else { ',' }, whole.as_deref().unwrap_or(json.get()))?;
            }
            Some(whole) => {
                let mut text = String::new();
                write_fields(&Map::from_iter(name.as_str().map(|name| (name.to_owned(), whole))), ["", ""], &mut text);
                out.write_all(text.as_bytes())?;
            }
            None => {
                writeln!(out, "{}:", in_one_line(&name))?;
                let mut entries = document::values(json).map(with_readable_times);
                entries.try_for_each(|entry| out.write_all(item(&entry, "  ").as_bytes()))?;
            }
        }
    }
    write!(
        out,
        "{}",
        if !as_json {
            ""
        } else if is_empty {
            "{}\n"
        } else {
            "}\n"
        }
    )?;
    out.flush()
}

/// Writes a time as a date if its number would be refused, or read in another unit.
fn with_readable_times(mut entry: Value) -> Value {
    for name in TIMES {
        if let Some(seconds) = entry[name].as_u64().filter(|it| read_seconds(&it.to_string()) != Ok(*it)) {
            entry[name] = platform::log::rfc3339(seconds.min(SECONDS_MAX) * 1_000).into();
        }
    }
    entry
}

/// Marks the parameters and headers whose names would read as those of a variable or file.
fn with_plain_names(mut value: Value, has_parameters: bool) -> Value {
    value.as_array_mut().into_iter().flatten().for_each(|item| *item = with_plain_names(item.take(), false));
    for (name, field) in value.as_object_mut().into_iter().flatten() {
        *field = match has_parameters {
            true if split_source(name).is_some() => json!({PLAIN: field.take()}),
            true => with_plain_names(field.take(), name == "headers"),
            false => with_plain_names(field.take(), name == "config" || name == "params"),
        };
    }
    value
}

fn item(value: &Value, indent: &str) -> String {
    let mut text = String::new();
    match value.as_object().filter(|fields| fields.values().any(is_nested)) {
        Some(fields) => write_fields(fields, [&format!("{indent}- "), &format!("{indent}  ")], &mut text),
        None => text.extend([indent, "- ", &in_one_line(value), "\n"]),
    }
    text
}

/// `indents` are those of the first line, and of the others.
fn write_fields(fields: &Map<String, Value>, [first, indent]: [&str; 2], text: &mut String) {
    let inner = format!("{indent}  ");
    for (at, (name, value)) in fields.iter().enumerate() {
        *text += &format!("{}{}:", if at == 0 { first } else { indent }, scalar(name));
        match value {
            Value::Object(fields) if !fields.is_empty() => {
                text.push('\n');
                write_fields(fields, [&inner, &inner], text);
            }
            Value::Array(items) if items.iter().any(Value::is_object) => {
                text.push('\n');
                text.extend(items.iter().map(|value| item(value, &inner)));
            }
            _ => *text += &format!(" {}\n", in_one_line(value)),
        }
    }
}

fn is_nested(value: &Value) -> bool {
    value.is_object() || value[0].is_object()
}

fn in_one_line(value: &Value) -> String {
    match value {
        Value::Object(fields) => {
            let pairs = fields.iter().map(|(name, value)| format!("{}: {}", scalar(name), in_one_line(value)));
            format!("{{{}}}", Vec::from_iter(pairs).join(", "))
        }
        Value::Array(items) => format!("[{}]", Vec::from_iter(items.iter().map(in_one_line)).join(", ")),
        Value::String(text) => scalar(text),
        _ => value.to_string(),
    }
}

/// Quotes each text that any version of YAML could take for something else.
fn scalar(text: &str) -> String {
    const WORDS: [&str; 9] = ["true", "false", "yes", "no", "on", "off", "y", "n", "null"];
    let is_plain = text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '$')
        && text.bytes().all(|it| it.is_ascii_alphanumeric() || b"_-./$@+".contains(&it))
        && !WORDS.iter().any(|word| word.eq_ignore_ascii_case(text));
    let is_unprintable =
        |c: char| c.is_control() || matches!(c, '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}');
    if is_plain {
        text.to_owned()
    } else if text.contains(is_unprintable) {
        let escape = |c: char| if is_unprintable(c) { format!("\\u{:04x}", u32::from(c)) } else { c.to_string() };
        Value::from(text).to_string().chars().map(escape).collect()
    } else {
        format!("'{}'", text.replace('\'', "''"))
    }
}
