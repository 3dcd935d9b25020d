//! Writes a manifest as YAML: an entry without nested objects in one line, so that a diff shows whole entries.

use serde_json::{Map, Value};

pub fn to_yaml(manifest: &Value) -> String {
    let mut text = String::new();
    write_fields(manifest.as_object().unwrap_or(&Map::new()), ["", ""], &mut text);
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
                for item in items {
                    match item.as_object().filter(|fields| fields.values().any(is_nested)) {
                        Some(fields) => write_fields(fields, [&format!("{inner}- "), &format!("{inner}  ")], text),
                        None => *text += &format!("{inner}- {}\n", in_one_line(item)),
                    }
                }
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
